//! Errors returned by this crate: reasons for rejecting a request, and decoding failures. A rejected request
//! changes nothing.

use highwater_group_member::UnsupportedAssignor;
use highwater_types::limits::GROUP_MEMBERS_MAX;
use highwater_types::{ErrorCode, LeaderEpoch, PartitionId, TopicId};

use crate::ids::{Epoch, GroupName, InstanceId, MemberId};

/// Reason for rejecting a request, record or snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupsError {
    /// A name or an id is empty or too long.
    #[error("{}", wrong_name(what, *bytes, *max))]
    Name {
        /// Kind of name or id, for the error message.
        what: &'static str,
        /// Length in bytes.
        bytes: usize,
        /// Maximum length in bytes.
        max: usize,
    },
    /// A subscription has no topics, or too many.
    #[error("a member must subscribe to 1 to {max} topics, not {topics}")]
    SubscriptionSize {
        /// Number of topics in the subscription.
        topics: usize,
        /// Maximum number of topics in a subscription.
        max: usize,
    },
    /// The requested assignor does not exist (`UNSUPPORTED_ASSIGNOR`).
    #[error(transparent)]
    UnsupportedAssignor(#[from] UnsupportedAssignor),
    /// The rebalance timeout is 0 or too long.
    #[error("the rebalance timeout must be between 1 and {max} ms, not {requested} ms")]
    RebalanceTimeout {
        /// Requested timeout in milliseconds.
        requested: u128,
        /// Maximum timeout in milliseconds.
        max: u64,
    },
    /// The group's shard has reached its maximum number of groups.
    #[error(
        "group '{group}' cannot be created: the partition of __groups that its name belongs to already has {max} \
         groups; delete groups or queues that nobody needs any more, which also deletes their offsets or messages"
    )]
    TooManyGroups {
        /// Group that the request would have created.
        group: GroupName,
        /// Maximum number of groups.
        max: usize,
    },
    /// The group has reached its maximum number of members (`GROUP_MAX_SIZE_REACHED`).
    #[error(
        "group '{group}' is full: it has {max} members; stop some of them{}",
        if *.max < GROUP_MEMBERS_MAX { ", or ask the operator to raise groups.members_max" } else { "" }
    )]
    GroupFull {
        /// Group name.
        group: GroupName,
        /// Maximum number of members per group.
        max: usize,
    },
    /// The share group has reached its maximum number of consumers.
    #[error("the queue or share group '{group}' already has {max} consumers; stop some of them")]
    TooManyConsumers {
        /// Group name.
        group: GroupName,
        /// Maximum number of consumers.
        max: usize,
    },
    /// The group does not exist (`GROUP_ID_NOT_FOUND`).
    #[error("there is no group '{group}'")]
    UnknownGroup {
        /// Group name.
        group: GroupName,
    },
    /// Only a share group has this name (`GROUP_ID_NOT_FOUND`).
    #[error(
        "there is no consumer group '{group}', only a share group or a queue, which `kafka-share-groups.sh` or \
         `highwater queue` manages"
    )]
    OnlyShareGroup {
        /// Group name.
        group: GroupName,
    },
    /// The request requires a group without members (`NON_EMPTY_GROUP`).
    #[error(
        "group '{group}' still has members ({members}, for example {example}); stop them first, then try again"
    )]
    GroupNotEmpty {
        /// Group name.
        group: GroupName,
        /// Number of members.
        members: usize,
        /// One of the members.
        example: MemberId,
    },
    /// The group has no such member (`UNKNOWN_MEMBER_ID`).
    #[error("group '{group}' has no member {member}: it left or timed out; join again")]
    UnknownMember {
        /// Group name.
        group: GroupName,
        /// Member id.
        member: MemberId,
    },
    /// The group has no static member with this instance id.
    #[error("group '{group}' has no member with instance id {instance}: it was removed or has never joined")]
    UnknownInstance {
        /// Group name.
        group: GroupName,
        /// Instance id.
        instance: InstanceId,
    },
    /// The request contains an epoch that the member cannot have, given the responses that were sent to it
    /// (`FENCED_MEMBER_EPOCH`).
    #[error("member {member} is in epoch {current}, not {stated}; release all partitions and join again")]
    FencedEpoch {
        /// Member id.
        member: MemberId,
        /// Epoch in the request.
        stated: Epoch,
        /// Current epoch of the member.
        current: Epoch,
    },
    /// The member claims a partition that was never assigned to it or that it has lost.
    #[error("member {member} claims {partition}, which it does not own; release all partitions and join again")]
    NotGiven {
        /// Member id.
        member: MemberId,
        /// First claimed partition that the member does not hold.
        partition: PartitionId,
    },
    /// The static member left temporarily. Its place is reserved for its next process.
    #[error("member {member} has left temporarily; join again")]
    MemberAway {
        /// Member id.
        member: MemberId,
    },
    /// The instance id now belongs to another member (`FENCED_INSTANCE_ID`).
    #[error(
        "instance id {instance} now belongs to member {current}, not {member}; stop this process, or give it \
         another instance id"
    )]
    FencedInstance {
        /// Instance id.
        instance: InstanceId,
        /// Member id in the request.
        member: MemberId,
        /// Member that now has the instance id.
        current: MemberId,
    },
    /// A new member tried to join with an instance id that is still in use (`UNRELEASED_INSTANCE_ID`).
    #[error(
        "instance id {instance} is in use by member {current} until it leaves or its session expires; wait, \
         or use another instance id"
    )]
    UnreleasedInstance {
        /// Instance id.
        instance: InstanceId,
        /// Member using the instance id.
        current: MemberId,
    },
    /// The member tried to rejoin with a different instance id, or without its own.
    #[error(
        "member {member} cannot change its instance id; keep the original one, or join with a new member id"
    )]
    OtherInstance {
        /// Member id.
        member: MemberId,
    },
    /// A member without an instance id tried to leave temporarily. Without this id, the coordinator cannot
    /// recognize a returning member.
    #[error(
        "member {member} cannot leave temporarily, because it has no instance id; leave permanently instead"
    )]
    NotStatic {
        /// Member id.
        member: MemberId,
    },
    /// A newer process that uses the classic protocol has taken over the static member's instance id
    /// (`FENCED_INSTANCE_ID`).
    #[error(
        "instance id {instance} now belongs to member {current}, not {member}; stop this process, or give it \
         another instance id"
    )]
    InstanceReplaced {
        /// Instance id.
        instance: InstanceId,
        /// Member id in the request.
        member: MemberId,
        /// Member that now has the instance id.
        current: MemberId,
    },
    /// The consumer cannot join the share group: another consumer has exclusive access, or this consumer
    /// requires exclusive access while the group has others.
    #[error(
        "queue '{group}' is in use by consumer {other}, and one of the two consumers requires exclusive \
         access; cancel {other} first"
    )]
    ExclusiveConsumer {
        /// Group name.
        group: GroupName,
        /// Existing consumer that prevents the new one from joining.
        other: MemberId,
    },
    /// The coordinator is new, and consumers may still hold records that they have not reported.
    #[error("the consumers of share group '{group}' are reporting which records they hold; try again")]
    ClaimsPending {
        /// Group name.
        group: GroupName,
    },
    /// The partition has a new leader. The coordinator does not know yet whether the log has lost records that the
    /// share group knows.
    #[error(
        "partition {partition} has a new leader, and may have lost records of leader epoch {known}; try again"
    )]
    NewLeaderEpoch {
        /// The partition.
        partition: PartitionId,
        /// Latest leader epoch that the coordinator knows.
        known: LeaderEpoch,
    },
    /// One of the newest records may have the highest priority, or a free key.
    #[error("queue '{group}' has not read the priorities or keys of its newest messages yet; try again")]
    PrioritiesPending {
        /// Group name.
        group: GroupName,
    },
    /// No further record can be leased.
    #[error("workers hold {max} messages of queue '{group}', which is the maximum; settle some first")]
    TooManyLeases {
        /// Group name.
        group: GroupName,
        /// Maximum number of leases.
        max: usize,
    },
    /// The partition has got a new leader since the log was reported.
    #[error("partition {partition} has got a new leader since its log was read; read it again")]
    OldLeaderEpoch {
        /// The partition.
        partition: PartitionId,
    },
    /// Too many unfinished records of a share group have copies.
    #[error(
        "{max} unfinished messages of queue '{group}' are stored outside of its log already; finish some of them"
    )]
    TooManyCopies {
        /// Group name.
        group: GroupName,
        /// Maximum number of records with a copy.
        max: usize,
    },
    /// The consumer cannot read the topic, because the share group belongs to a queue with another topic.
    #[error(
        "share group '{group}' belongs to the queue with this name, so it can read only the topic '{group}'; \
         use another group name"
    )]
    GroupOfQueue {
        /// Group name.
        group: GroupName,
    },
    /// The progress of a queue's share group was to be reset or deleted.
    #[error(
        "share group '{group}' belongs to a queue, whose messages depend on it; purge or delete the queue instead"
    )]
    QueueNeedsGroup {
        /// Group name.
        group: GroupName,
    },
    /// A reset would have to log too much of the progress that it keeps.
    #[error(
        "share group '{group}' has too much progress in the other partitions of these topics; reset one topic at a time, with all of its partitions"
    )]
    ResetTooLarge {
        /// Group name.
        group: GroupName,
    },
    /// The member's pattern matches no topic, and some nodes run a version that cannot store an empty
    /// The group has members that use the other group protocol.
    #[error(
        "the members of group '{group}' use the {} protocol; use it too, or stop them first",
        if *is_classic { "classic" } else { "consumer" }
    )]
    OtherGroupProtocol {
        /// Group name.
        group: GroupName,
        /// Whether the group's members use the classic protocol.
        is_classic: bool,
    },
    /// The classic member supports no protocol that all other members support
    /// (`INCONSISTENT_GROUP_PROTOCOL`).
    #[error(
        "this member has no '{protocol_type}' protocol in common with the other members of group '{group}'; \
         compare their assignment strategies"
    )]
    NoCommonProtocol {
        /// Group name.
        group: GroupName,
        /// Protocol type of the member.
        protocol_type: String,
    },
    /// The session timeout is too short or too long (`INVALID_SESSION_TIMEOUT`).
    #[error("the session timeout must be between {min} and {max} ms, not {requested} ms")]
    SessionTimeout {
        /// Requested timeout in milliseconds.
        requested: u128,
        /// Minimum timeout in milliseconds.
        min: u128,
        /// Maximum timeout in milliseconds.
        max: u128,
    },
    /// The metadata or assignments of a classic group are too large.
    #[error(
        "the members of group '{group}' have {bytes} bytes of metadata or assignments; at most {max} are \
         allowed"
    )]
    ClassicGroupTooLarge {
        /// Group name.
        group: GroupName,
        /// Total size in bytes, including the data in the request.
        bytes: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The request belongs to another generation of the classic group (`ILLEGAL_GENERATION`).
    #[error("the group is in generation {current}, not {stated}; join again")]
    IllegalGeneration {
        /// Generation in the request.
        stated: Epoch,
        /// Current generation.
        current: Epoch,
    },
    /// The member uses the classic protocol in a consumer group, and no longer holds the partition
    /// (`ILLEGAL_GENERATION`).
    #[error(
        "the offset of {partition} cannot be committed: member {member} no longer owns the partition; join \
         again"
    )]
    PartitionReassigned {
        /// Partition in the commit.
        partition: PartitionId,
        /// Member id.
        member: MemberId,
    },
    /// The members of the classic group have to rejoin (`REBALANCE_IN_PROGRESS`).
    #[error("group '{group}' is rebalancing; join again")]
    RebalanceInProgress {
        /// Group name.
        group: GroupName,
    },
    /// The member does not hold the partition, or received it after the epoch in the commit
    /// (`STALE_MEMBER_EPOCH`, KIP-1251).
    #[error(
        "the offset of {partition} cannot be committed: member {member} does not own the partition, or did \
         not own it in epoch {stated}"
    )]
    StaleCommit {
        /// Partition in the commit.
        partition: PartitionId,
        /// Member id.
        member: MemberId,
        /// Epoch in the commit.
        stated: Epoch,
    },
    /// The topic of an offset has been deleted, or is not known to this node yet.
    #[error("there is no topic with id {topic}")]
    UnknownTopic {
        /// Topic id.
        topic: TopicId,
    },
    /// The topic has no such partition.
    #[error("there is no partition {partition}")]
    UnknownPartition {
        /// Partition in the request.
        partition: PartitionId,
    },
    /// The topic's offsets cannot be deleted while members are subscribed to it (`GROUP_SUBSCRIBED_TO_TOPIC`).
    #[error(
        "the offset of {partition} cannot be deleted: members of group '{group}' subscribe to its topic; stop \
         them first"
    )]
    TopicInUse {
        /// Group name.
        group: GroupName,
        /// Partition whose offset was to be deleted.
        partition: PartitionId,
    },
    /// The metadata of an offset is too long (`OFFSET_METADATA_TOO_LARGE`).
    #[error("the metadata of the offset has {bytes} bytes; at most {max} are allowed")]
    OffsetMetadataTooLong {
        /// Length of the metadata in bytes.
        bytes: usize,
        /// Maximum length in bytes.
        max: usize,
    },
    /// The group has reached its maximum number of committed offsets.
    #[error(
        "group '{group}' already has offsets for {max} partitions, which is the maximum; delete some that are \
         no longer needed"
    )]
    TooManyOffsets {
        /// Group name.
        group: GroupName,
        /// Maximum number of partitions with committed offsets.
        max: usize,
    },
    /// The data was written by a newer build, in a version that this build does not support.
    #[error(
        "unsupported version {version} of the {what}: this build supports versions up to {newest}; upgrade \
         the node"
    )]
    UnknownVersion {
        /// Kind of data.
        what: &'static str,
        /// Version of the data.
        version: u32,
        /// Newest version supported by this build.
        newest: u32,
    },
    /// The data cannot be decoded, or one of its records contradicts earlier ones.
    #[error("malformed {what}: {detail}")]
    Malformed {
        /// Expected kind of data.
        what: &'static str,
        /// Description of the problem.
        detail: String,
    },
    /// The snapshot is corrupt.
    #[error("the snapshot is damaged: its checksum is {actual:08x}, not {stated:08x}")]
    Checksum {
        /// Checksum stored with the data.
        stated: u32,
        /// Checksum computed from the data.
        actual: u32,
    },
}

fn wrong_name(what: &str, bytes: usize, max: usize) -> String {
    match bytes {
        0 => format!("{what} cannot be empty; use 1 to {max} bytes"),
        _ => format!("{what} can have at most {max} bytes; this one has {bytes}"),
    }
}

impl GroupsError {
    /// Returns the error code to send to the client.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Name { .. }
            | Self::SubscriptionSize { .. }
            | Self::RebalanceTimeout { .. }
            | Self::NotStatic { .. }
            | Self::OtherInstance { .. }
            | Self::GroupOfQueue { .. }
            | Self::ResetTooLarge { .. }
            | Self::QueueNeedsGroup { .. }
            | Self::OffsetMetadataTooLong { .. } => ErrorCode::InvalidRequest,
            Self::UnsupportedAssignor(error) => error.code(),
            Self::UnknownVersion { .. } => ErrorCode::Unsupported,
            Self::TooManyGroups { .. }
            | Self::TooManyCopies { .. }
            | Self::TooManyLeases { .. }
            | Self::TooManyConsumers { .. }
            | Self::TooManyOffsets { .. } => ErrorCode::Throttled,
            Self::ClaimsPending { .. } | Self::PrioritiesPending { .. } => ErrorCode::Unavailable,
            Self::NewLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            Self::OldLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownGroup { .. } | Self::OnlyShareGroup { .. } => ErrorCode::UnknownGroup,
            Self::GroupNotEmpty { .. } | Self::TopicInUse { .. } => ErrorCode::GroupNotEmpty,
            Self::UnknownMember { .. } | Self::UnknownInstance { .. } => ErrorCode::UnknownMember,
            Self::FencedEpoch { .. }
            | Self::NotGiven { .. }
            | Self::MemberAway { .. }
            | Self::FencedInstance { .. } => ErrorCode::FencedMember,
            Self::UnreleasedInstance { .. } | Self::ExclusiveConsumer { .. } => ErrorCode::InstanceInUse,
            Self::StaleCommit { .. } => ErrorCode::StaleMember,
            Self::InstanceReplaced { .. } => ErrorCode::FencedInstance,
            Self::OtherGroupProtocol { .. } | Self::NoCommonProtocol { .. } => {
                ErrorCode::InconsistentGroupProtocol
            }
            Self::SessionTimeout { .. } => ErrorCode::InvalidSessionTimeout,
            Self::GroupFull { .. } | Self::ClassicGroupTooLarge { .. } => ErrorCode::GroupFull,
            Self::IllegalGeneration { .. } | Self::PartitionReassigned { .. } => ErrorCode::IllegalGeneration,
            Self::RebalanceInProgress { .. } => ErrorCode::RebalanceInProgress,
            Self::UnknownTopic { .. } => ErrorCode::UnknownTopicId,
            Self::UnknownPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::Malformed { .. } | Self::Checksum { .. } => ErrorCode::Internal,
        }
    }
}
