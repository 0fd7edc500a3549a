//! Transactions: messages and acknowledgements that take effect when the client commits.
//!
//! The messages are stored first, then the acknowledgements. If the node fails in between, nothing is lost, but messages
//! are delivered again. Like in RabbitMQ, a transaction with several queues is not atomic.

use highwater_amqp_wire::ReplyCode;
use highwater_amqp_wire::methods::{TxCommitOk, TxRollbackOk, TxSelectOk};
use highwater_gateway::{ByteBudget, BytesPermit};
use highwater_types::limits::AMQP_TRANSACTION_BYTES_MAX;

use super::Channel;
use super::acknowledge::{Delivered, Settlement};
use super::publish::RoutedMessage;
use crate::exception::Exception;

/// Size that each message counts in addition to its body.
const MESSAGE_OVERHEAD_BYTES: usize = 1024;

/// What the client has done since its last commit.
#[derive(Default)]
pub(super) struct Transaction {
    /// Messages, and the memory that they occupy.
    messages: Vec<(RoutedMessage, BytesPermit)>,
    bytes: usize,
    /// Messages that the client has acknowledged or rejected, with their delivery tags.
    settled: Vec<(u64, Delivered, Settlement)>,
}

impl Transaction {
    /// Adds a message, which is published with the commit. `memory` is the node's budget for all transactions.
    pub(super) fn publish(&mut self, message: RoutedMessage, memory: &ByteBudget) -> Result<(), Exception> {
        let bytes = message.publication.body_bytes() + MESSAGE_OVERHEAD_BYTES;
        self.bytes += bytes;
        if self.bytes > AMQP_TRANSACTION_BYTES_MAX {
            let reason =
                format!("a transaction can have at most {AMQP_TRANSACTION_BYTES_MAX} bytes; commit more often");
            return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
        }
        // Do not wait for memory: the transactions that occupy it may be waiting too.
        let reason = "the node has no memory left for transactions; commit more often, or try again later";
        let permit = memory.try_acquire(bytes);
        let permit = permit.ok_or_else(|| Exception::new(ReplyCode::ResourceError, reason))?;
        self.messages.push((message, permit));
        Ok(())
    }

    /// Returns the messages that stay with the client until it commits.
    pub(super) fn settled(&self) -> impl Iterator<Item = &Delivered> {
        self.settled.iter().map(|(_, delivered, _)| delivered)
    }

    /// Adds acknowledged or rejected messages.
    pub(super) fn settle(&mut self, delivered: Vec<(u64, Delivered)>, settlement: Settlement) {
        self.settled.extend(delivered.into_iter().map(|(tag, delivered)| (tag, delivered, settlement)));
    }
}

impl Channel {
    /// Makes the channel transactional.
    pub(super) fn select_transactions(&mut self) -> Result<(), Exception> {
        if self.publishing.confirms.is_some() {
            let reason = "cannot switch from confirm to tx mode";
            return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
        }
        self.transaction.get_or_insert_default();
        self.reply(TxSelectOk {});
        Ok(())
    }

    /// Publishes the messages of the transaction, and then applies its acknowledgements.
    pub(super) async fn commit(&mut self) -> Result<(), Exception> {
        let Transaction { messages, settled, .. } = self.take_transaction()?;
        // Count failures like those of a client with publisher confirms.
        self.publishing.confirm();
        for (message, _memory) in messages {
            self.deliver(message).await?;
        }
        self.publishing.flush().await?;
        let confirms = self.publishing.confirms.take();
        if confirms.is_some_and(|confirms| confirms.has_failed()) {
            return Err(Exception::new(ReplyCode::PreconditionFailed, "partial tx completion"));
        }
        for (_, delivered, settlement) in settled {
            self.settle(delivered, settlement).await?;
        }
        self.catch_up().await?;
        self.reply(TxCommitOk {});
        Ok(())
    }

    /// Discards the messages of the transaction. Those that were acknowledged in it are unacknowledged again.
    pub(super) fn roll_back(&mut self) -> Result<(), Exception> {
        for (tag, delivered, _) in self.take_transaction()?.settled {
            self.unacknowledged.add(tag, delivered);
        }
        self.reply(TxRollbackOk {});
        Ok(())
    }

    /// Returns the current transaction, and begins the next one.
    fn take_transaction(&mut self) -> Result<Transaction, Exception> {
        let transaction = self.transaction.as_mut().map(std::mem::take);
        let reason = "channel is not transactional";
        transaction.ok_or_else(|| Exception::new(ReplyCode::PreconditionFailed, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_transactions_share_the_memory_of_the_node() {
        let memory = ByteBudget::new(2 * MESSAGE_OVERHEAD_BYTES);
        let (mut first, mut second) = (Transaction::default(), Transaction::default());
        let publish = |transaction: &mut Transaction| {
            let published = transaction.publish(RoutedMessage::default(), &memory);
            published.map_err(|exception| exception.code)
        };
        assert_eq!(publish(&mut first), Ok(()));
        assert_eq!(publish(&mut second), Ok(()));
        assert_eq!(publish(&mut second), Err(ReplyCode::ResourceError));
        drop(first);
        assert_eq!(publish(&mut second), Ok(()));
    }
}
