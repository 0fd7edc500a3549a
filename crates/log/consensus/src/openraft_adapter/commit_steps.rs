//! Advances a follower's commit index in steps while its group is busy with small batches. The follower then applies
//! several entries with one write to its segment. Raft allows a follower to learn of a commit at any later time.
//!
//! Invariant: the leader's commit index never falls below that of the current step.

use std::time::Duration;

use highwater_storage::LogId;
use tokio::time::Instant;

/// The follower keeps a step in memory, for each of its partitions.
const STEP_BYTES_MAX: usize = 32 << 10;
/// Equals the longest delay of the heartbeat after the last write (`write_activity.rs`).
const STEP_TIME_MAX: Duration = Duration::from_secs(2);

/// The commit index that the requests of one replication stream carry.
#[derive(Default)]
pub(super) struct CommitSteps {
    /// The index of the current step, and the time at which the step began.
    told: Option<(LogId, Instant)>,
    /// Size of the entries that were sent since then.
    bytes: usize,
}

impl CommitSteps {
    /// Returns the commit index for a request with `bytes` bytes of entries. It is never above `committed`.
    pub(super) fn next(&mut self, committed: LogId, bytes: usize, is_busy: bool) -> LogId {
        debug_assert!(
            self.told.is_none_or(|(told, _)| told <= committed),
            "the commit index goes back from {:?} to {committed}",
            self.told
        );
        self.bytes += bytes;
        match self.told {
            Some((told, at)) if is_busy && self.bytes <= STEP_BYTES_MAX && at.elapsed() < STEP_TIME_MAX => {
                told.min(committed)
            }
            _ => {
                *self = Self { told: Some((committed, Instant::now())), bytes };
                committed
            }
        }
    }
}
