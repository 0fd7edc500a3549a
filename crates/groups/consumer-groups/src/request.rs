//! The requests that members and administrators send.

use std::time::Duration;

use highwater_group_member::PartitionSet;
use highwater_types::{LeaderEpoch, Offset, PartitionId};

use crate::assignor::Assignor;
use crate::ids::{Epoch, GroupName, InstanceId, MemberId, Revision};
use crate::subscription::Subscription;

/// A request to join a group (in KIP-848, a heartbeat with epoch 0). The sender owns no partitions. The
/// request can safely be retried if there is no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    /// Group to join. Created when its first member joins.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Client name, chosen by the client itself. Truncated to
    /// [`highwater_types::limits::MEMBER_TEXT_BYTES_MAX`] bytes.
    pub client_id: String,
    /// Host from which the client connects. Truncated to [`highwater_types::limits::MEMBER_TEXT_BYTES_MAX`]
    /// bytes.
    pub client_host: String,
    /// Topics that the member subscribes to.
    pub subscription: Subscription,
    /// Preferred assignor.
    pub assignor: Option<Assignor>,
    /// Time limit for releasing revoked partitions, truncated to whole milliseconds.
    pub rebalance_timeout: Duration,
    /// The member's own session timeout, in whole milliseconds. A longer one that is set for the group takes
    /// precedence. Ignored if the member has already joined.
    pub session_timeout: Option<Duration>,
}

/// A heartbeat. Shows that the member is alive and reports the partitions that it owns.
///
/// A member owns the partitions in its latest `assignment`, and any revoked partitions that it is still
/// processing. The latest assignment is the one with the highest revision received since the member joined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// Group name.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Epoch in the last response received.
    pub epoch: Epoch,
    /// Revision in the last response received.
    pub seen: Revision,
    /// Partitions owned by the member, or `None` if unchanged since the last report. The member must report
    /// every release.
    pub owned: Option<PartitionSet>,
    /// Whether the member starts processing new partitions before it reports them, as Kafka's clients do. For
    /// such a member, the coordinator revokes a partition only after the member has reported it.
    ///
    /// Without this rule, a report from before the assignment would look like a release, although the member is
    /// about to process the partition.
    pub reports_late: bool,
    /// New subscription. `None` if unchanged.
    pub subscription: Option<Subscription>,
}

/// How a member leaves a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Leave {
    /// Permanently. The member's partitions are reassigned immediately (epoch -1 in KIP-848).
    ForGood,
    /// Temporarily: a static member's process is about to restart. The member's partitions stay reserved for
    /// its next process until the session expires (epoch -2 in KIP-848).
    ForAWhile,
}

/// A request to leave a group. The sender no longer owns any partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveRequest {
    /// Group name.
    pub group: GroupName,
    /// Member id.
    pub member: MemberId,
    /// Whether the member leaves permanently or temporarily.
    pub leave: Leave,
}

/// The sender of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Committer {
    /// A member that commits offsets for partitions it owns.
    Member {
        /// Member id.
        member: MemberId,
        /// Member epoch. In a classic group, the generation.
        epoch: Epoch,
    },
    /// A member that uses Kafka's protocol. At its current epoch, it can commit offsets for any partition, as in Kafka:
    /// its work on a partition may end after it has given the partition up.
    KafkaMember {
        /// Instance id of a static member. The commit is rejected if a newer process has taken it over.
        instance: Option<InstanceId>,
        /// Member id.
        member: MemberId,
        /// Member epoch.
        epoch: Epoch,
    },
    /// A client that stores offsets in the group without joining it (in Kafka, generation -1 with an empty
    /// member id). Allowed only while the group has no members.
    Outsider,
}

/// A request to commit offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitRequest {
    /// Group name. A commit by an [`Outsider`](Committer::Outsider) creates the group if it does not exist.
    pub group: GroupName,
    /// Sender of the commit.
    pub committer: Committer,
    /// Offsets to commit.
    pub offsets: Vec<OffsetCommit>,
}

/// An offset to commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommit {
    /// Partition that the offset belongs to.
    pub partition: PartitionId,
    /// Next offset to read, or a negative number that is stored as is.
    pub offset: Offset,
    /// Leader epoch of the last record that the client has read, if known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Arbitrary text to store with the offset, at most
    /// [`highwater_types::limits::OFFSET_METADATA_BYTES_MAX`] bytes.
    pub metadata: String,
    /// Whether the commit can lower the committed offset. If not, a lower offset is treated as a late or
    /// duplicate commit: the commit succeeds but changes nothing.
    pub may_rewind: bool,
}
