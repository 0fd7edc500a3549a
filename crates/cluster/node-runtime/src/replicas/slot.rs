//! Lifecycle of a replica on this node.
//!
//! ```text
//! Starting ─▶ Running ─▶ Retired ─▶ data removed
//!    ▲  └───▶ Failed        └─────▶ Running, if the replica is assigned to this node again
//!    └── retry ─┘
//! ```
//!
//! `Starting` and `Retired` are claims. `claim` skips a replica in either state, and `retire` one that is starting, so
//! no other task starts the replica or removes its data. Stopping a topic drops its claims.

use highwater_consensus::RaftGroup;
use highwater_controller::TopicRecord;
use highwater_types::PartitionId;

use super::running::Running;
use super::start_failure::StartFailure;

/// State of a replica.
#[derive(Clone)]
pub(super) enum Slot {
    /// The replica is being started. Contains the reason why the previous attempt failed, if it did.
    Starting(Option<StartFailure>),
    Running(Running),
    Failed(StartFailure),
    /// The Raft group is stopped. The data will be removed, unless the metadata assigns the replica to this
    /// node again.
    Retired,
}

impl Slot {
    /// Returns the Raft group if the replica is running.
    pub(super) fn group(&self) -> Option<&RaftGroup> {
        match self {
            Self::Running(running) => Some(running.group()),
            Self::Starting(_) | Self::Failed(_) | Self::Retired => None,
        }
    }

    /// Returns true if the replica is running and is a consumer group shard.
    pub(super) fn is_shard(&self) -> bool {
        matches!(self, Self::Running(Running::Groups(..)))
    }

    /// Returns the reason why the last start failed, if it did.
    pub(super) fn failure(&self) -> Option<&StartFailure> {
        match self {
            Self::Failed(failure) | Self::Starting(Some(failure)) => Some(failure),
            Self::Starting(None) | Self::Running(_) | Self::Retired => None,
        }
    }

    /// Returns the reason why the replica is quarantined, or `None` if it is not. A replica is quarantined if
    /// its data is corrupt.
    pub(super) fn quarantine_reason(&self) -> Option<String> {
        match self {
            Self::Running(running) => running.group().status().quarantined,
            _ => self.failure().filter(|failure| !failure.is_temporary()).map(|failure| failure.reason.clone()),
        }
    }

    pub(super) fn is_to_retry(&self) -> bool {
        matches!(self, Self::Failed(failure) if failure.is_temporary())
    }

    /// Logs the outcome of a start: the first failure as an error, repeated failures at debug level, and a
    /// success only if it follows a failure.
    pub(super) fn log_start(&self, id: PartitionId, topic: &TopicRecord, is_retry: bool) {
        let topic = &topic.name;
        match self {
            Self::Running(_) if is_retry => {
                tracing::info!(partition = %id, %topic, "a partition that could not be started before is started now");
            }
            Self::Failed(failure) if is_retry => {
                tracing::debug!(partition = %id, %topic, error = failure.reason, "a partition could still not be started");
            }
            Self::Failed(failure) => {
                tracing::error!(partition = %id, %topic, error = failure.reason, "a partition could not be started");
            }
            Self::Running(_) | Self::Starting(_) | Self::Retired => {}
        }
    }
}
