//! Log records, which fully determine the state of a group. Sessions and deadlines are not logged, so they are
//! lost when the coordinator changes.

use std::time::Duration;

use bytes::Bytes;
use highwater_group_member::PartitionSet;
use highwater_types::{LeaderEpoch, Offset, PartitionId, TimestampMs, TopicId, TopicName};

use crate::assignor::Assignor;
use crate::classic::{ClassicMember, Generation};
use crate::current_assignment::CurrentAssignment;
use crate::ids::{Epoch, GroupName, InstanceId, MemberId};
use crate::share::LedgerChange;
use crate::subscription::Subscription;
use crate::topics::TopicPartitions;

/// A change to one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRecord {
    /// Group name.
    pub group: GroupName,
    /// Change to the group.
    pub change: GroupChange,
}

impl GroupRecord {
    /// Returns the approximate size of the encoded record, in bytes.
    pub fn approximate_bytes(&self) -> usize {
        const USUAL: usize = 100;
        let opaque = match &self.change {
            GroupChange::Member(member) => member.classic.as_ref().map_or(0, ClassicMember::bytes),
            GroupChange::ClassicAssignment { assignment, .. } => assignment.len(),
            GroupChange::Ledger { change: LedgerChange::Finished(ranges), .. } => 16 * ranges.len(),
            GroupChange::Ledger { change: LedgerChange::Returned(records), .. } => 16 * records.len(),
            GroupChange::Ledger { change: LedgerChange::Leased(leases), .. } => USUAL * leases.len(),
            GroupChange::Ledger { change: LedgerChange::Assigned { records, .. }, .. } => 16 * records.len(),
            GroupChange::Ledger {
                change: LedgerChange::Unleased(offsets) | LedgerChange::Stranded(offsets, _),
                ..
            } => 8 * offsets.len(),
            _ => 0,
        };
        USUAL + opaque
    }
}

/// Type of a group, which determines who assigns the partitions. An empty group adopts the type of the next
/// member that joins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum GroupKind {
    /// The coordinator assigns each partition to one member at a time (KIP-848). This includes groups whose
    /// clients only store offsets.
    Consumer,
    /// One member assigns the partitions or other resources (Kafka's classic protocol).
    Classic,
}

/// A change to a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupChange {
    /// The group was created, or its [`GroupHead`] changed. Either way, a new assignment is needed.
    Group(GroupHead),
    /// The group was deleted, along with its members and offsets.
    Deleted,
    /// A member joined, or its description changed.
    Member(MemberDescription),
    /// A member was removed, which freed its partitions.
    MemberRemoved(MemberId),
    /// A member has a new target for the next assignment epoch.
    Target {
        /// Member id.
        member: MemberId,
        /// All partitions that the member should hold.
        partitions: PartitionSet,
    },
    /// The targets for this assignment epoch are complete. They take effect now.
    Assigned(Epoch),
    /// A member's current assignment changed: its partitions, or its progress toward its target.
    Current {
        /// Member id.
        member: MemberId,
        /// New assignment state of the member.
        current: CurrentAssignment,
    },
    /// An offset was committed.
    Offset {
        /// Partition that the offset belongs to.
        partition: PartitionId,
        /// The offset and its metadata.
        offset: CommittedOffset,
    },
    /// The committed offset of a partition was deleted.
    OffsetDeleted(PartitionId),
    /// A topic was deleted, or the group no longer uses it. Removes the group's offsets for the topic and the
    /// stored partition count.
    TopicForgotten(TopicId),
    /// The group uses a topic for the first time. Stores the topic's current partition count, so that
    /// partitions added later are read from their first record (see [`crate::Group::resume_offset`]).
    TopicBegun(TopicPartitions),
    /// A classic group began a new generation. The generation number is the group epoch.
    Generation(Generation),
    /// The leader of a classic group changed a member's assignment. The change takes effect once the group's
    /// epoch is [assigned](Self::Assigned).
    ClassicAssignment {
        /// Member id.
        member: MemberId,
        /// Assignment computed by the leader.
        assignment: Bytes,
    },
    /// The ledger of a share group changed. Creates the group if it does not exist.
    Ledger {
        /// Partition of the ledger.
        partition: PartitionId,
        /// Change to the ledger.
        change: LedgerChange,
    },
    /// A topic that the share group reads was deleted. Deletes the group if it has no other topic.
    SharedTopicForgotten(TopicId),
}

/// Properties of a group other than its members and offsets.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GroupHead {
    /// Group type.
    pub kind: GroupKind,
    /// Group epoch. In a classic group, the generation.
    pub epoch: Epoch,
    /// Existing topics that members subscribe to, ordered by name. The assignment for this epoch is based on
    /// them. When the catalog no longer matches them, the coordinator computes a new assignment.
    pub topics: Vec<(TopicName, TopicPartitions)>,
    /// Time at which the group last became empty or was created without members. `None` while it has members.
    pub empty_since: Option<TimestampMs>,
    /// Protocol type of the last members of an empty classic group, such as `consumer`. `None` for all other
    /// groups.
    pub protocol_type: Option<String>,
}

/// A member's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MemberDescription {
    /// Member id.
    pub member: MemberId,
    /// Instance id, if the member is static.
    pub instance: Option<InstanceId>,
    /// Client name, chosen by the client itself.
    pub client_id: String,
    /// Host from which the client connects.
    pub client_host: String,
    /// Topics that the member subscribes to. Empty for a classic member that does not state its topics.
    pub subscription: Subscription,
    /// Preferred assignor. The group uses the assignor preferred by the largest number of members.
    pub assignor: Option<Assignor>,
    /// Time limit for releasing revoked partitions, in whole milliseconds. A member that exceeds it is
    /// fenced.
    pub rebalance_timeout: Duration,
    /// Session timeout, in whole milliseconds, if the member or its group has its own. Logged, because a new
    /// coordinator must not remove the member earlier than the previous one promised. `None` for classic members.
    pub session_timeout: Option<Duration>,
    /// Further properties of a member that uses the classic protocol.
    pub classic: Option<ClassicMember>,
    /// Whether the member has committed offsets in a transaction. Not noted for Kafka's clients.
    pub uses_transactions: bool,
}

impl MemberDescription {
    /// Returns whether this is a classic member that is not a consumer. The topics of such a member are
    /// unknown.
    pub(crate) fn is_opaque(&self) -> bool {
        self.classic.is_some() && self.subscription.is_empty()
    }
}

/// A committed offset and its metadata.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct CommittedOffset {
    /// Next offset to read. Some Kafka clients commit a negative offset, which lets the consumer choose where
    /// to start.
    pub offset: Offset,
    /// Leader epoch of the last record read by the group, if known.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Arbitrary text committed with the offset.
    pub metadata: String,
    /// Commit time, by the coordinator's wall clock.
    pub committed_at: TimestampMs,
    /// Whether a member has committed it with Kafka's consumer protocol (KIP-848). It then expires as in Kafka.
    pub is_of_kafka_member: bool,
}
