//! Decides how a transaction ends, and what a late or repeated request to end it is told (T3, T4).

use highwater_types::{TransactionNumber, mutant};

use super::fencing::check_producer;
use super::{Context, Coordinator, Now};
use crate::transaction::LastEnd;
use crate::{End, Ended, Outcome, Phase, Producer, Status, TransactionError};

impl Coordinator {
    pub(crate) fn end(&mut self, context: Context<'_>, end: End) -> Result<Ended, TransactionError> {
        let Context { now, id, .. } = context;
        let status = self.status(id)?;
        if self.may_be_late(context, &status, end.producer) && !mutant!(LateEndAccepted) {
            return Ok(Ended::StaleConnection);
        }
        // Such a producer may not know whether its first batch has begun a transaction, or still will.
        let only_ends_epoch = end.ends_epoch && end.outcome == Outcome::Abort && !status.phase.is_ending();
        let takes_effect =
            end.producer == status.producer && (status.phase == Phase::Ongoing || only_ends_epoch);
        if !takes_effect {
            return repeat_answer(&status, end).map(Ended::Next);
        }
        if end.outcome == Outcome::Commit {
            self.allow_commit(now)?;
        }
        let next = if end.ends_epoch { self.next_epoch(now, end.producer) } else { end.producer };
        self.log_end(now, id, LastEnd { of: end.producer, next, outcome: end.outcome, is_forced: false });
        Ok(Ended::Next(next))
    }

    pub(crate) fn abort(
        &mut self,
        context: Context<'_>,
        number: TransactionNumber,
    ) -> Result<(), TransactionError> {
        let status = self.status(context.id)?;
        if status.number != number {
            return Err(TransactionError::NotOpen);
        }
        match status.phase {
            Phase::Empty => Err(TransactionError::NotOpen),
            Phase::Ongoing => {
                self.force_abort(context.now, context.id);
                Ok(())
            }
            Phase::Prepare(outcome) | Phase::Complete(outcome) => match outcome {
                Outcome::Abort => Ok(()),
                Outcome::Commit => Err(TransactionError::AlreadyEnded { outcome }),
            },
        }
    }

    /// Also ends the epoch. The producer would otherwise commit the rest of its transaction as a new one (T2).
    pub(super) fn force_abort(&mut self, now: Now, id: &str) {
        let Status { phase, producer, .. } = self.state.ids[id].status;
        assert_eq!(phase, Phase::Ongoing, "a decided transaction keeps its outcome");
        let next = if mutant!(TimeoutKeepsEpoch) { producer } else { self.next_epoch(now, producer) };
        self.log_end(now, id, LastEnd { of: producer, next, outcome: Outcome::Abort, is_forced: true });
    }

    /// An older client's request does not name its transaction. It is for the open one if it follows a request of that
    /// transaction on its connection, or if the connection is younger than the transaction (T3).
    fn may_be_late(&self, context: Context<'_>, status: &Status, producer: Producer) -> bool {
        let Some(connection) = context.connection else { return false };
        let has_ended_before = status.last_end.is_some_and(|last| last.of == producer);
        if status.phase != Phase::Ongoing || status.producer != producer || !has_ended_before {
            return false;
        }
        let open = &self.unfinished[context.id];
        open.connection != Some(connection.serial) && connection.opened_at <= open.since
    }

    fn log_end(&mut self, now: Now, id: &str, end: LastEnd) {
        let status = self.state.ids[id].status;
        assert_eq!(end.of, status.producer, "a fenced producer ends no transaction");
        // Without an open transaction, only the epoch ends, and nobody needs a marker.
        let phase = if status.phase == Phase::Ongoing {
            Phase::Prepare(end.outcome)
        } else {
            Phase::Complete(end.outcome)
        };
        let previous = (end.next != end.of).then_some(end.of);
        let ended = Status { producer: end.next, phase, previous, last_end: Some(end), ..status };
        self.update(now, id, ended, Vec::new());
    }
}

/// Answers a request that finds no open transaction of its producer (T4).
fn repeat_answer(status: &Status, end: End) -> Result<Producer, TransactionError> {
    if let Some(last) = status.last_end.filter(|last| last.of == end.producer) {
        // After a forced abort, an abort succeeds only if its answer can tell the client of its new epoch.
        let learns_new_epoch = end.outcome == Outcome::Abort && end.ends_epoch;
        if (last.is_forced || mutant!(RepeatedCommitRefused)) && !learns_new_epoch {
            return Err(TransactionError::Aborted { timeout_ms: status.timeout_ms });
        }
        if last.outcome == end.outcome {
            return Ok(last.next);
        }
        if last.next == status.producer {
            return Err(TransactionError::AlreadyEnded { outcome: last.outcome });
        }
    }
    check_producer(status, end.producer)?;
    Err(if status.phase.is_ending() { TransactionError::Ending } else { TransactionError::NotOpen })
}
