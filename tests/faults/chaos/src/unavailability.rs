//! Measures how long partitions were unavailable, and during which fault.
//!
//! Producers send at a constant rate, so users would notice a long gap between two acknowledgements from a
//! partition. The consumer group's checker measures the gaps between processed records in the same way.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::schedule::FaultKind;
use crate::test_partition::TestPartition;

/// Tracks the gaps between acknowledgements from each partition.
#[derive(Default)]
pub struct Unavailability {
    /// Current fault, or `None` between faults. A pause is attributed to the fault during which it ends.
    fault: Option<FaultKind>,
    newest: BTreeMap<TestPartition, Newest>,
    longest: BTreeMap<FaultKind, Duration>,
    longest_without_fault: Duration,
}

/// Newest acknowledgement from a partition.
struct Newest {
    acknowledged_at: Instant,
    /// Send time of the newest acknowledged record.
    sent_at: Instant,
}

impl Unavailability {
    /// Marks the start of a fault. Pauses that end during the fault are attributed to it.
    pub fn begin_fault(&mut self, fault: FaultKind) {
        self.fault = Some(fault);
        self.longest.entry(fault).or_default();
    }

    /// Marks the start of a period without faults.
    pub fn end_fault(&mut self) {
        self.fault = None;
    }

    /// Registers an acknowledgement received at `now`.
    pub fn acknowledged(&mut self, partition: TestPartition, sent_at: Instant, now: Instant) {
        let newest = self.newest.entry(partition).or_insert(Newest { acknowledged_at: now, sent_at });
        let pause = now.saturating_duration_since(newest.acknowledged_at);
        newest.acknowledged_at = newest.acknowledged_at.max(now);
        newest.sent_at = newest.sent_at.max(sent_at);
        let longest = match self.fault {
            Some(fault) => self.longest.entry(fault).or_default(),
            None => &mut self.longest_without_fault,
        };
        *longest = pause.max(*longest);
    }

    /// Returns the partitions that have not acknowledged any record sent after `since`.
    pub fn silent_since(&self, since: Instant) -> Vec<TestPartition> {
        let is_silent =
            |partition: &TestPartition| self.newest.get(partition).is_none_or(|newest| newest.sent_at < since);
        TestPartition::all().filter(is_silent).collect()
    }

    /// For each kind of fault, returns the longest pause of any partition.
    pub fn longest(&self) -> &BTreeMap<FaultKind, Duration> {
        &self.longest
    }

    /// Returns the longest pause of any partition while there was no fault.
    pub fn longest_without_fault(&self) -> Duration {
        self.longest_without_fault
    }
}
