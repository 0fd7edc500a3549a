//! Descriptions of consumer groups for administrators.

use std::time::Duration;

use highwater_proto::v1;
use highwater_types::{NodeId, Offset, PartitionIndex, TimestampMs};

use super::offsets::{TopicPartition, of_assignment};
use crate::error::ClientError;

/// Assignment state of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// A new assignment is pending.
    Assigning,
    /// Partitions are moving between members.
    Reconciling,
    /// All members own exactly the partitions assigned to them.
    Stable,
    /// State reported by a newer node and unknown to this client.
    Unknown,
}

impl From<i32> for GroupState {
    fn from(state: i32) -> Self {
        match v1::GroupState::try_from(state) {
            Ok(v1::GroupState::Empty) => Self::Empty,
            Ok(v1::GroupState::Assigning) => Self::Assigning,
            Ok(v1::GroupState::Reconciling) => Self::Reconciling,
            Ok(v1::GroupState::Stable) => Self::Stable,
            Ok(v1::GroupState::Unspecified) | Err(_) => Self::Unknown,
        }
    }
}

/// Protocol that the members of a group use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GroupProtocol {
    /// The coordinator assigns the partitions (KIP-848). Used by this client.
    Consumer,
    /// One of the members assigns the partitions (Kafka's classic protocol).
    Classic,
    /// Protocol reported by a newer node and unknown to this client.
    Unknown,
}

impl From<i32> for GroupProtocol {
    fn from(protocol: i32) -> Self {
        match v1::GroupProtocol::try_from(protocol) {
            // A node that does not report the protocol supports only the consumer protocol.
            Ok(v1::GroupProtocol::Consumer | v1::GroupProtocol::Unspecified) => Self::Consumer,
            Ok(v1::GroupProtocol::Classic) => Self::Classic,
            Err(_) => Self::Unknown,
        }
    }
}

/// A consumer group in a [`GroupList`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSummary {
    /// Name of the group.
    pub group: String,
    /// Assignment state.
    pub state: GroupState,
    /// Protocol used by the members.
    pub protocol: GroupProtocol,
    /// Number of members.
    pub members: u32,
    /// Node that coordinates the group.
    pub coordinator: NodeId,
}

/// Consumer groups in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupList {
    /// The groups, ordered by name.
    pub groups: Vec<GroupSummary>,
    /// Errors for the coordinators that could not be reached. Their groups are missing from the list.
    pub errors: Vec<ClientError>,
}

/// A group with its members and partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Name of the group.
    pub group: String,
    /// Assignment state.
    pub state: GroupState,
    /// Protocol used by the members.
    pub protocol: GroupProtocol,
    /// Group epoch, incremented when the group's members or topics change.
    pub group_epoch: u32,
    /// Group epoch for which the assignment was computed.
    pub assignment_epoch: u32,
    /// Node that coordinates the group.
    pub coordinator: NodeId,
    /// Members, ordered by id.
    pub members: Vec<MemberDescription>,
    /// All partitions of subscribed topics and all partitions with a committed offset, ordered by topic name
    /// and partition.
    pub partitions: Vec<GroupPartition>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    /// Member id.
    pub member_id: String,
    /// Instance id, if the member is static.
    pub instance_id: Option<String>,
    /// Name chosen by the client.
    pub client_id: String,
    /// Epoch of the newest assignment that the member has adopted.
    pub client_host: String,
    /// Newest assignment epoch that the member has reached.
    pub member_epoch: u32,
    /// Topics to which the member subscribes.
    pub topics: Vec<String>,
    /// Partitions that the member owns, or that the coordinator has told it to take over.
    pub assignment: Vec<TopicPartition>,
    /// Revoked partitions that the member has not released yet.
    pub giving_up: Vec<TopicPartition>,
    /// Partitions that the member will own once the rebalance is complete.
    pub target: Vec<TopicPartition>,
    /// Whether the member has left temporarily. If so, its partitions remain reserved for it.
    pub is_away: bool,
}

/// A partition read by a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupPartition {
    /// The partition.
    pub partition: TopicPartition,
    /// Id of the topic.
    pub topic_id: String,
    /// Member that owns the partition or has not released it yet.
    pub member_id: Option<String>,
    /// Next offset to read. `None` if no offset is committed.
    pub committed: Option<Offset>,
    /// Time of the commit, according to the coordinator's clock.
    pub committed_at: Option<TimestampMs>,
    /// Text committed with the offset.
    pub metadata: String,
    /// Log start offset, if requested and known.
    pub log_start: Option<Offset>,
    /// High watermark (first offset not yet replicated to a majority), if requested and known.
    pub high_watermark: Option<Offset>,
    /// Number of existing records at or after the committed offset, if requested and known.
    pub lag: Option<u64>,
    /// Error from querying the partition's end offset, if any.
    pub error: Option<ClientError>,
}

/// Consumers are running and records wait, but the committed offset of a partition does not move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStall {
    /// How long the coordinator has seen the offset stand still.
    pub duration: Duration,
    /// How often another member has taken the partition over since then.
    pub restarts: u32,
    /// Whether one member after the other fails there. Otherwise, one member holds the partition and commits nothing new.
    pub is_crash_loop: bool,
}

impl From<v1::GroupStall> for GroupStall {
    fn from(v1::GroupStall { duration_ms, restarts, is_crash_loop }: v1::GroupStall) -> Self {
        Self { duration: Duration::from_millis(duration_ms), restarts, is_crash_loop }
    }
}

impl From<v1::GroupSummary> for GroupSummary {
    fn from(told: v1::GroupSummary) -> Self {
        let coordinator = NodeId(told.coordinator_node_id);
        let (state, protocol) = (told.state.into(), told.protocol.into());
        Self { group: told.group, state, protocol, members: told.members, coordinator }
    }
}

impl From<v1::DescribeGroupResponse> for GroupDescription {
    fn from(told: v1::DescribeGroupResponse) -> Self {
        Self {
            group: told.group,
            state: told.state.into(),
            protocol: told.protocol.into(),
            group_epoch: told.group_epoch,
            assignment_epoch: told.assignment_epoch,
            coordinator: NodeId(told.coordinator_node_id),
            members: told.members.into_iter().map(MemberDescription::from).collect(),
            partitions: told.partitions.into_iter().map(GroupPartition::from).collect(),
        }
    }
}

impl From<v1::GroupMember> for MemberDescription {
    fn from(told: v1::GroupMember) -> Self {
        Self {
            member_id: told.member_id,
            instance_id: some_text(told.instance_id),
            client_id: told.client_id,
            client_host: told.client_host,
            member_epoch: told.member_epoch,
            topics: told.topics,
            assignment: of_assignment(told.assignment),
            giving_up: of_assignment(told.giving_up),
            target: of_assignment(told.target),
            is_away: told.is_away,
        }
    }
}

impl From<v1::GroupPartition> for GroupPartition {
    fn from(told: v1::GroupPartition) -> Self {
        Self {
            partition: TopicPartition::new(told.topic, PartitionIndex(told.partition)),
            topic_id: told.topic_id,
            member_id: some_text(told.member_id),
            committed: told.committed_offset.map(Offset),
            committed_at: told.committed_at_ms.map(TimestampMs),
            metadata: told.metadata,
            log_start: told.log_start_offset.map(Offset),
            high_watermark: told.high_watermark.map(Offset),
            lag: told.lag,
            error: told.error.map(ClientError::from),
        }
    }
}

fn some_text(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
