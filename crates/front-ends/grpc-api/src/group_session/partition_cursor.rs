//! Read position of one partition in a session, with retries after failures.

use std::time::Duration;

use highwater_gateway::LeaderHint;
use highwater_proto::v1;
use highwater_types::{Offset, PartitionId};
use tokio::time::Instant;

/// Minimum and maximum delay before a failed read is retried.
const RETRY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// A partition and the serial number of its assignment. The number distinguishes results for the current
/// assignment from late results for an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) partition: PartitionId,
    pub(super) serial: u64,
}

/// Read position of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CursorPosition {
    /// The committed offset is unknown.
    Unknown,
    /// The offset at which to continue, or `None` if the group has not committed an offset. The log might no
    /// longer contain this offset.
    Wanted(Option<Offset>),
    /// The next offset to read. Valid in the partition's log.
    At(Offset),
}

/// Read state of an assigned partition.
#[derive(Debug)]
pub(super) struct PartitionCursor {
    pub(super) key: Key,
    pub(super) topic: String,
    pub(super) place: CursorPosition,
    /// The leader epoch in which `place` was last valid, if that is known. It reveals that the log has lost records.
    pub(super) leader_epoch: Option<u64>,
    /// Leader as of the most recent check, or `None` if it is this node.
    pub(super) leader: Option<LeaderHint>,
    /// Whether the client has been notified that the partition is assigned.
    pub(super) is_reported: bool,
    /// Number of records that retention deleted before they were read. Reset once the loss has been reported to
    /// the client.
    pub(super) lost_records: u64,
    /// Whether a request for the position is in flight.
    pub(super) is_position_requested: bool,
    pub(super) failures: u32,
    /// Time of the next retry. `None` if no retry is scheduled.
    pub(super) retry_at: Option<Instant>,
    /// Set while the partition waits at a record above the client's message limit.
    pub(super) oversized: Option<Box<v1::StreamWarning>>,
}

impl PartitionCursor {
    pub(super) fn new(key: Key, topic: String) -> Self {
        Self {
            key,
            topic,
            place: CursorPosition::Unknown,
            leader_epoch: None,
            leader: None,
            is_reported: false,
            lost_records: 0,
            is_position_requested: false,
            failures: 0,
            retry_at: None,
            oversized: None,
        }
    }

    /// Counts a failure and schedules a retry.
    pub(super) fn fail(&mut self) {
        let wait = RETRY.0.saturating_mul(1 << self.failures.min(16)).min(RETRY.1);
        self.failures = self.failures.saturating_add(1);
        self.retry_at = Some(Instant::now() + wait);
    }

    /// Returns whether a request for the position can be sent.
    pub(super) fn needs_position(&self) -> bool {
        !self.is_position_requested && self.retry_at.is_none()
    }

    /// Returns the next offset to read, or `None` if the position is unknown or the partition has to wait.
    pub(super) fn offset(&self) -> Option<Offset> {
        match self.place {
            CursorPosition::At(offset) if self.retry_at.is_none() && self.oversized.is_none() => Some(offset),
            _ => None,
        }
    }
}
