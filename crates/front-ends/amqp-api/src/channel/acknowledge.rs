//! Messages that were delivered on a channel but not acknowledged yet.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_amqp_wire::ReplyCode;
use highwater_queues::message::{PublishedMessage, set_delivery_count};
use highwater_queues::{Held, Rejectable};
use tokio::time::Instant;

use super::Channel;
use super::timeout::Deadline;
use crate::exception::Exception;

/// Unacknowledged messages by delivery tag.
#[derive(Default)]
pub(super) struct Unacknowledged {
    last_tag: u64,
    /// Highest tag of a message that has timed out. Up to it, an unknown tag counts as a late acknowledgement.
    last_overdue_tag: u64,
    delivered: BTreeMap<u64, Delivered>,
}

/// A delivered message.
pub(super) struct Delivered {
    pub(super) held: Held,
    /// `None` for a stream.
    pub(super) rejectable: Option<Box<Rejectable>>,
    /// `None` without a consumer timeout.
    pub(super) deadline: Option<Box<Deadline>>,
}

/// What a client does with a message that it has received.
#[derive(Clone, Copy)]
pub(super) enum Settlement {
    /// Acknowledges it. The message is finished.
    Finish,
    /// Rejects it, so that it is delivered again.
    Requeue,
    /// Rejects it, so that it becomes a dead letter.
    Reject,
}

impl Settlement {
    /// Returns the settlement for a rejected message.
    pub(super) fn rejected(requeue: bool) -> Self {
        if requeue { Self::Requeue } else { Self::Reject }
    }
}

impl Unacknowledged {
    /// Returns the tag for the next delivery.
    pub(super) fn next_tag(&mut self) -> u64 {
        self.last_tag += 1;
        self.last_tag
    }

    pub(super) fn count(&self) -> usize {
        self.delivered.len()
    }

    /// Adds a delivered message.
    pub(super) fn add(&mut self, tag: u64, delivered: Delivered) {
        self.delivered.insert(tag, delivered);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Delivered> {
        self.delivered.values()
    }

    /// Returns the messages whose deadlines have passed to their queues.
    pub(super) fn return_overdue(&mut self, now: Instant) {
        for (tag, delivered) in std::mem::take(&mut self.delivered) {
            if delivered.deadline.as_ref().is_some_and(|deadline| deadline.at <= now) {
                self.last_overdue_tag = self.last_overdue_tag.max(tag);
                delivered.held.give_back(Duration::ZERO);
            } else {
                self.add(tag, delivered);
            }
        }
    }

    /// Removes the message with the given tag, and returns it with its tag. If `multiple` is set, removes all messages up
    /// to and including that tag, or all messages if the tag is 0.
    fn take(&mut self, tag: u64, multiple: bool) -> Result<Vec<(u64, Delivered)>, Exception> {
        let taken: Vec<(u64, Delivered)> = match (tag, multiple) {
            (0, true) => std::mem::take(&mut self.delivered).into_iter().collect(),
            (tag, true) if tag <= self.last_tag => {
                let rest = self.delivered.split_off(&(tag + 1));
                std::mem::replace(&mut self.delivered, rest).into_iter().collect()
            }
            (tag, false) => self.delivered.remove_entry(&tag).into_iter().collect(),
            _ => Vec::new(),
        };
        let may_be_unknown = if tag == 0 { multiple } else { tag <= self.last_overdue_tag };
        match taken.is_empty() && !may_be_unknown {
            true => Err(Exception::new(ReplyCode::PreconditionFailed, format!("unknown delivery tag {tag}"))),
            false => Ok(taken),
        }
    }
}

impl Channel {
    /// Handles the client's answer to the message with this tag, immediately or with its next commit. With `multiple`,
    /// the answer includes all earlier messages.
    pub(super) async fn acknowledge(
        &mut self,
        tag: u64,
        multiple: bool,
        settlement: Settlement,
    ) -> Result<(), Exception> {
        let taken = self.unacknowledged.take(tag, multiple)?;
        if let Some(transaction) = &mut self.transaction {
            transaction.settle(taken, settlement);
            return Ok(());
        }
        for (_, delivered) in taken {
            self.settle(delivered, settlement).await?;
        }
        Ok(())
    }

    /// Removes a message from its queue, or returns it to the queue.
    pub(super) async fn settle(
        &mut self,
        delivered: Delivered,
        settlement: Settlement,
    ) -> Result<(), Exception> {
        let Delivered { held, rejectable, .. } = delivered;
        match (settlement, rejectable) {
            (Settlement::Requeue, _) => held.give_back(Duration::ZERO),
            (Settlement::Reject, Some(rejected)) => {
                let returns = self.deliverer.shown_returns_of(&rejected);
                let amend = |message: &mut PublishedMessage| {
                    set_delivery_count(&mut message.content.properties, returns)
                };
                self.deliverer.reject(&rejected, held, None, amend).await?;
            }
            (Settlement::Finish, _) => held.acknowledged().finish(),
            (Settlement::Reject, None) => held.finish(),
        }
        Ok(())
    }

    /// Returns all unacknowledged messages to their queues.
    pub(super) async fn recover(&mut self, requeue: bool) -> Result<(), Exception> {
        if !requeue {
            return Err(Exception::not_implemented("requeue=false"));
        }
        for (_, delivered) in self.unacknowledged.take(0, true)? {
            self.settle(delivered, Settlement::Requeue).await?;
        }
        Ok(())
    }
}
