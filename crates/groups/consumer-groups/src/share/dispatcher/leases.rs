//! Holds leased records, and knows when their leases expire. Every rule for held records therefore applies to them.
//!
//! Invariant: no consumer but [`LEASE_HOLDER`] holds a leased record. The coordinator logs each lease that starts or
//! ends here, and a new one holds the leases in the ledger before any consumer can join.

use highwater_types::{Offset, PartitionId};

use super::Dispatcher;
use super::deliveries::Deliveries;
use crate::ids::MemberId;
use crate::share::{Ledger, runs};
use crate::time::Uptime;

/// Not the id of the worker, so that no late request of its node can release a leased record.
pub(super) const LEASE_HOLDER: &str = "leases";

impl Dispatcher {
    /// Holds records until a time, in place of whoever holds them now.
    pub(crate) fn lease(&mut self, partition: PartitionId, ledger: &Ledger, offsets: &[Offset], until: Uptime) {
        self.release(partition, runs(offsets), None);
        if let Some(deliveries) = self.partitions.get_mut(&partition) {
            deliveries.hold_leased(ledger, offsets.iter().copied());
            offsets.iter().for_each(|offset| deliveries.lease_ends.set(*offset, until));
        }
    }

    /// Releases leased records. This counts as a use of the group.
    pub(crate) fn end_leases(&mut self, partition: PartitionId, offsets: &[Offset], now: Uptime) {
        self.used_at = Some(now);
        self.release(partition, runs(offsets), None);
    }

    /// Returns when a lease expires, or `None` if this coordinator has not begun to count its time.
    pub(crate) fn lease_end(&self, partition: PartitionId, offset: Offset) -> Option<Uptime> {
        self.partitions.get(&partition)?.lease_ends.get(&offset)
    }

    pub(crate) fn next_lease_end(&self) -> Option<Uptime> {
        self.partitions.values().filter_map(|deliveries| deliveries.lease_ends.next()).min()
    }

    /// Returns the records whose leases have expired since the last call.
    pub(crate) fn pop_expired_leases(&mut self, now: Uptime) -> Vec<(PartitionId, Vec<Offset>)> {
        let mut expired = Vec::new();
        for (partition, deliveries) in &mut self.partitions {
            expired.push((*partition, std::iter::from_fn(|| deliveries.lease_ends.pop(now)).collect()));
        }
        expired
    }
}

impl Deliveries {
    pub(super) fn hold_leased(&mut self, ledger: &Ledger, offsets: impl Iterator<Item = Offset>) {
        let holder = MemberId::new(LEASE_HOLDER).expect("a valid id");
        for offset in offsets {
            self.claim(ledger, &holder, offset..offset.next());
            let held = self.held.holder(offset);
            debug_assert!(
                held.is_some_and(|held| held.consumer == holder),
                "{held:?} has the leased record {offset}"
            );
        }
    }
}
