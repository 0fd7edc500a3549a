//! A running replica, consisting of a Raft group and its state machine.

use std::sync::Arc;

use highwater_consensus::RaftGroup;
use highwater_group_coordinator::Shard;
use tokio_util::sync::DropGuard;

use highwater_partition::Partition;

/// A running replica. Clones refer to the same replica.
#[derive(Clone)]
pub(super) enum Running {
    /// A partition whose log entries are record batches.
    Records(Partition, RaftGroup),
    /// A shard whose log entries are changes to consumer groups.
    Groups(RunningShard, RaftGroup),
}

/// A running consumer group shard. Stops when the last clone is dropped.
#[derive(Clone)]
pub(super) struct RunningShard {
    pub(super) shard: Shard<RaftGroup>,
    pub(super) _stops: Arc<DropGuard>,
}

impl Running {
    pub(super) fn group(&self) -> &RaftGroup {
        match self {
            Self::Records(_, group) | Self::Groups(_, group) => group,
        }
    }

    /// Wakes long polls after the partition has been stopped. The readers then look up the partition again and
    /// get an error.
    pub(super) fn wake_waiters(&self) {
        if let Self::Records(partition, _) = self {
            partition.wake_waiters();
        }
    }
}
