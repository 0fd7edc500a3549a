//! Holds stranded records, so that deliveries, purges, expiry and length limits leave them alone.

use highwater_types::{Offset, PartitionId};

use super::Dispatcher;
use super::deliveries::Deliveries;
use crate::share::{Ledger, Stranded, stranded_member};

/// The dead letters of one attempt must be stored within a few seconds, even if they are large.
const TRIED_AT_ONCE: usize = 256;

impl Dispatcher {
    /// Nobody may hold these records.
    pub(crate) fn strand(&mut self, partition: PartitionId, ledger: &Ledger, offsets: &[Offset]) {
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.hold_stranded(ledger, offsets.iter().copied());
        }
    }

    /// See [`Coordinator::next_stranded`](crate::Coordinator::next_stranded).
    pub(crate) fn next_stranded(
        &mut self,
        partition: PartitionId,
        ledger: &Ledger,
        starts_over: bool,
    ) -> Stranded {
        let Some(Deliveries { untried, held, .. }) = self.partitions.get_mut(&partition) else {
            return Stranded::default();
        };
        if starts_over {
            held.of(&stranded_member()).into_iter().for_each(|range| untried.insert(range));
        }
        let all = untried.iter().flat_map(|range| ledger.stranded().range(range));
        let records: Vec<_> = all.map(|(offset, death)| (*offset, *death)).take(TRIED_AT_ONCE).collect();
        untried.remove(Offset(0)..records.last().map_or(Offset(i64::MAX), |(last, _)| last.next()));
        Stranded { records, epoch: ledger.epoch(), total: ledger.stranded().len() }
    }
}

impl Deliveries {
    pub(super) fn hold_stranded(&mut self, ledger: &Ledger, offsets: impl Iterator<Item = Offset>) {
        let holder = stranded_member();
        for offset in offsets {
            let claimed = self.claim(ledger, &holder, offset..offset.next());
            debug_assert_eq!(claimed, 1, "a consumer has the stranded record {offset}");
            self.untried.insert(offset..offset.next());
        }
    }
}
