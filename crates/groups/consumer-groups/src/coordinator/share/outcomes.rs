//! Stores what consumers report about their records.
//!
//! Only the consumer that holds a record can return it. Any consumer can finish a record, because it may have processed
//! the record before losing it. In an ordered queue, this would free the key while the next holder is still working, so
//! there an outcome ends only its own delivery.

use std::ops::Range;

use highwater_types::{Offset, PartitionId};

use crate::coordinator::decision_builder::DecisionBuilder;
use crate::share::{DeliveredRecords, Outcome, ShareSettle};

impl DecisionBuilder<'_> {
    pub(super) fn store_outcomes(&mut self, request: &ShareSettle) {
        let ShareSettle { group, consumer, outcomes, deliveries } = request;
        let ordered = self.queue(group).filter(|(_, rules)| rules.is_ordered).map(|(queue, _)| queue);
        // The messages of an ordered queue are rarely consecutive, and a record in the log for each would be expensive.
        let mut finished = Vec::new();
        for (records, outcome) in outcomes {
            let DeliveredRecords { partition, offsets: Range { start, end }, epoch } = records.clone();
            let Some(ledger) = self.ledger(group, partition) else { continue };
            // The log may have lost some of these records. Their offsets now belong to others.
            let end = end.min(ledger.kept_since(epoch));
            if start >= end {
                continue;
            }
            // The ledger counts too, because a new coordinator's node may not know the queue yet.
            if ordered != Some(partition) && ledger.last_assignment() == 0 {
                self.store_outcome(request, partition, start..end, *outcome);
            } else if let Some(dispatcher) = self.coordinator.shares.get(group) {
                for part in dispatcher.unfenced(partition, start..end, consumer, deliveries) {
                    match *outcome == Outcome::Finished && ordered == Some(partition) {
                        true => finished.push(part),
                        false => self.store_outcome(request, partition, part, *outcome),
                    }
                }
            }
        }
        if let Some(partition) = ordered {
            self.finish_records(group, partition, &finished);
        }
    }

    fn store_outcome(
        &mut self,
        request: &ShareSettle,
        partition: PartitionId,
        offsets: Range<Offset>,
        outcome: Outcome,
    ) {
        let group = &request.group;
        if outcome == Outcome::Finished {
            return self.finish_records(group, partition, &[offsets]);
        }
        let Some(dispatcher) = self.coordinator.shares.get_mut(group) else { return };
        let released = dispatcher.release(partition, [offsets], Some(&request.consumer));
        if let Outcome::Stranded(death) = outcome {
            return self.strand(group, partition, released, death);
        }
        if let Outcome::Returned { delay } = outcome {
            return self.give_back(
                group,
                released.into_iter().map(|offset| (partition, offset)).collect(),
                delay,
            );
        }
        released.iter().for_each(|offset| dispatcher.put_back(partition, *offset));
        self.end_assignments(group, partition, released);
    }
}
