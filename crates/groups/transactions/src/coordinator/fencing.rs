//! Decides which producer may use a transactional id.

use highwater_types::limits::TRANSACTIONAL_IDS_PER_SHARD_MAX;

use super::{Context, Coordinator, Now};
use crate::{Init, Outcome, Phase, Producer, Status, TransactionError, shard_of_producer};

impl Coordinator {
    pub(crate) fn init(&mut self, context: Context<'_>, init: Init) -> Result<Producer, TransactionError> {
        let Context { now, id, .. } = context;
        let Ok(mut status) = self.status(id) else { return self.create_id(context, init) };
        // Such a producer has missed the answer to its last request, or its transaction was aborted by force.
        let has_new_epoch = init.current.is_some() && init.current == status.previous;
        if !has_new_epoch && init.current.is_some_and(|current| current != status.producer) {
            return Err(TransactionError::Fenced);
        }
        if status.phase.is_ending() {
            return Err(TransactionError::Ending);
        }
        if !has_new_epoch {
            status.producer = self.next_epoch(now, status.producer);
            status.previous = init.current;
        }
        status.timeout_ms = init.timeout_ms;
        if status.phase == Phase::Ongoing {
            // An older client would take the outcome of its last transaction for that of the open one.
            status.last_end = status.last_end.filter(|last| last.of != status.writer);
            self.update(now, id, Status { phase: Phase::Prepare(Outcome::Abort), ..status }, Vec::new());
            return Err(TransactionError::Ending);
        }
        self.update(now, id, Status { phase: Phase::Empty, ..status }, Vec::new());
        Ok(status.producer)
    }

    /// Returns the producer that fences this one. It has a new id if the epochs are used up.
    pub(super) fn next_epoch(&self, now: Now, producer: Producer) -> Producer {
        let next = producer.with_next_epoch();
        if next.epoch() < Producer::LAST_EPOCH {
            return next;
        }
        Producer::after(self.state.last_producer_id, shard_of_producer(producer.id()), now.wall)
    }

    fn create_id(&mut self, context: Context<'_>, init: Init) -> Result<Producer, TransactionError> {
        let Context { now, shard, id, .. } = context;
        if self.state.ids.len() >= TRANSACTIONAL_IDS_PER_SHARD_MAX && !self.expire_longest_idle() {
            return Err(TransactionError::TooManyTransactions);
        }
        let producer = Producer::after(self.state.last_producer_id, shard, now.wall);
        assert!(Some(producer.id()) > self.state.last_producer_id, "{producer:?} was assigned before");
        let status = Status { previous: init.current, ..Status::unused(producer, init.timeout_ms) };
        self.update(now, id, status, Vec::new());
        Ok(producer)
    }
}

/// Refuses any producer but the id's present one, with the reason that tells it what became of its transaction.
pub(super) fn check_producer(status: &Status, producer: Producer) -> Result<(), TransactionError> {
    if producer == status.producer {
        Ok(())
    } else if status.last_end.is_some_and(|last| last.of == producer && last.is_forced) {
        Err(TransactionError::Aborted { timeout_ms: status.timeout_ms })
    } else if producer.id() == status.producer.id() || producer.id() == status.writer.id() {
        Err(TransactionError::Fenced)
    } else {
        Err(TransactionError::UnknownId)
    }
}
