//! Decides when a transaction begins, and which participants it may get.

use std::collections::BTreeSet;

use highwater_types::limits::TRANSACTION_PARTITIONS_MAX;
use highwater_types::{PartitionId, TransactionNumber, mutant};

use super::fencing::check_producer;
use super::{Context, Coordinator, Now};
use crate::{Enlist, Phase, Status, TransactionError};

impl Coordinator {
    pub(crate) fn enlist(
        &mut self,
        context: Context<'_>,
        enlist: &Enlist,
    ) -> Result<TransactionNumber, TransactionError> {
        let Context { now, id, connection, .. } = context;
        let mut status = self.status(id)?;
        check_producer(&status, enlist.producer)?;
        let known = &self.state.ids[id].participants;
        let new: BTreeSet<_> =
            enlist.participants.iter().filter(|new| !known.contains(*new)).copied().collect();
        let is_open = status.phase == Phase::Ongoing;
        if !is_open || !new.is_empty() {
            if enlist.only_verifies {
                return Err(TransactionError::NotEnlisted);
            }
            self.check_addition(id, &new)?;
            if !is_open {
                status = begin(now, status);
            }
            self.update(now, id, status, new.into_iter().collect());
        }
        let open = self.unfinished.get_mut(id).expect("an open transaction is unfinished");
        if let Some(connection) = connection {
            open.connection = Some(connection.serial);
        }
        Ok(status.number)
    }

    fn check_addition(&self, id: &str, new: &BTreeSet<PartitionId>) -> Result<(), TransactionError> {
        let known = &self.state.ids[id];
        if known.status.phase.is_ending() && !mutant!(MarkersNotAwaited) {
            return Err(TransactionError::Ending);
        }
        // This transaction's marker would otherwise also end the records of the earlier one (T7).
        if self.state.owed.concern(known.status.producer.id(), new) {
            return Err(TransactionError::Ending);
        }
        if known.participants.len() + new.len() > TRANSACTION_PARTITIONS_MAX {
            return Err(TransactionError::TooLarge);
        }
        Ok(())
    }
}

fn begin(now: Now, status: Status) -> Status {
    Status {
        phase: Phase::Ongoing,
        number: status.number.next(),
        writer: status.producer,
        began_at: now.latest,
        // The producer has just shown that it knows its epoch.
        previous: None,
        ..status
    }
}
