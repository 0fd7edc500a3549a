//! Errors for rejected commands and undecodable bytes.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use highwater_access::AccountError;
use highwater_routing::RoutingError;
use highwater_types::limits::PARTITIONS_PER_TOPIC_MAX;
use highwater_types::{
    ClusterId, ConfigError, ErrorCode, Incarnation, NodeId, PartitionId, PartitionIndex, PointNumber,
    TimestampMs, TopicId, TopicName, TopicNameError,
};

use crate::cluster::{FeatureLevel, MetadataVersion};
use crate::response::Refusal;

/// Unix time of the last second of the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;

/// An error in a command, a snapshot or a placement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// The cluster has not been created yet.
    #[error("the cluster has no identity yet")]
    NotBorn,
    /// The command contains the id of another cluster.
    #[error("this is cluster {actual}, not {claimed}")]
    OtherCluster {
        /// Cluster id in the command.
        claimed: ClusterId,
        /// Id of this cluster.
        actual: ClusterId,
    },
    /// The node's build does not support the cluster's feature level.
    #[error(
        "node {node} knows feature levels up to {newest}; the cluster uses level {required}: start this node with the \
         version of the others"
    )]
    NodeTooOld {
        /// Node that tried to register.
        node: NodeId,
        /// Newest level supported by the node.
        newest: FeatureLevel,
        /// Feature level of the cluster.
        required: FeatureLevel,
    },
    /// Node id 0 is invalid. Ids start at 1.
    #[error("0 is not a node id")]
    NodeIdZero,
    /// The cluster already has the maximum number of nodes.
    #[error("node {node} cannot join: a cluster has at most {max} nodes")]
    TooManyNodes {
        /// Node that tried to register.
        node: NodeId,
        /// Maximum number of nodes in a cluster.
        max: usize,
    },
    /// A node tried to register with a retired data directory. The directory was retired when the node was
    /// removed or registered with another one.
    #[error(
        "node {node} cannot rejoin with incarnation {incarnation}: {}; start it with an empty data directory",
        fate(*.current, *.at)
    )]
    IncarnationRetired {
        /// Node that tried to register.
        node: NodeId,
        /// Retired incarnation.
        incarnation: Incarnation,
        /// Time at which the incarnation was retired.
        at: TimestampMs,
        /// Current incarnation of the node, or `None` if the node was removed.
        current: Option<Incarnation>,
    },
    /// The node's incarnation differs from the one observed by the proposer.
    #[error("node {node} now has incarnation {actual}, not {expected}; list the nodes again and retry")]
    OtherIncarnation {
        /// Id of the node.
        node: NodeId,
        /// Incarnation in the command.
        expected: Incarnation,
        /// Current incarnation of the node.
        actual: Incarnation,
    },
    /// The node cannot be removed, because partitions still reference it.
    #[error(
        "node {node} holds replicas of {partitions} partitions ({}); drain it first",
        named(.examples, *.partitions)
    )]
    NodeInUse {
        /// Node that cannot be removed.
        node: NodeId,
        /// Number of partitions that reference the node.
        partitions: u32,
        /// Examples of partitions that reference the node.
        examples: Vec<(TopicName, PartitionIndex)>,
    },
    /// The node cannot be removed. The remaining voters need another voter for their majority, but that voter
    /// has since been removed or replaced.
    #[error(
        "node {node} was not removed: node {voter}, which the other metadata voters need for a majority, was removed \
         or has a new disk; list the nodes again and retry"
    )]
    VoterGone {
        /// Node that cannot be removed.
        node: NodeId,
        /// Voter that was removed or replaced.
        voter: NodeId,
    },
    /// The command places a replica on a draining node.
    #[error("node {node} is being drained and takes no replicas")]
    NodeDraining {
        /// Draining node.
        node: NodeId,
    },
    /// The command requires a higher feature level than the cluster has.
    #[error(
        "this needs feature level {required}, and the cluster uses level {current}: upgrade all nodes, and remove cluster.feature_level_max \
         where it holds the feature level; \
         `highwater cluster status` names those nodes"
    )]
    FeatureLevelTooLow {
        /// Level required by the command.
        required: FeatureLevel,
        /// Feature level of the cluster.
        current: FeatureLevel,
    },
    /// The command would lower the feature level.
    #[error("the feature level cannot be lowered from {current} to {requested}")]
    FeatureLevelLowered {
        /// Level in the command.
        requested: FeatureLevel,
        /// Feature level of the cluster.
        current: FeatureLevel,
    },
    /// Some nodes do not support the requested feature level.
    #[error("feature level {level} is not supported by {}; upgrade or remove them first", levels(.nodes))]
    NodesTooOld {
        /// Requested level.
        level: FeatureLevel,
        /// Nodes that do not support the level, each with its newest supported level.
        nodes: Vec<(NodeId, FeatureLevel)>,
    },
    /// The command moves too many partitions.
    #[error("one request can move at most {max} partitions, not {requested}")]
    TooManyMoves {
        /// Number of moves in the command.
        requested: usize,
        /// Maximum number of moves per command.
        max: usize,
    },
    /// The command moves the same partition twice.
    #[error("partition {partition} is moved twice in one request")]
    DuplicateMove {
        /// Partition that is moved twice.
        partition: PartitionId,
    },
    /// One of the moves is invalid, so none of them is applied.
    #[error("partition {name}-{index} cannot be moved: {reason}")]
    Immovable {
        /// Name of the topic.
        name: TopicName,
        /// Index of the partition.
        index: PartitionIndex,
        /// Why the partition cannot be moved.
        reason: Box<Self>,
    },
    /// The partition's replicas have changed since the move was planned.
    #[error("its replicas are now {}, not {}; plan again", list(.actual), list(.expected))]
    StalePlacement {
        /// Replicas observed by the planner.
        expected: Vec<NodeId>,
        /// Current replicas.
        actual: Vec<NodeId>,
    },
    /// The partition cannot be moved until its Raft group has been initialized.
    #[error("it is still being created; try again")]
    StillCreating,
    /// The reassignment reported as complete is no longer in progress. It has either ended or been replaced by
    /// a later one, possibly with the same target replicas.
    #[error(
        "the reassignment of partition {partition} at metadata version {since} is not in progress: {}",
        match .wanted_since {
            Some(wanted) => format!("the current one is of version {wanted}"),
            None => "none to these replicas is".to_owned(),
        }
    )]
    OtherReassignment {
        /// Reassigned partition.
        partition: PartitionId,
        /// Metadata version in which the reported reassignment started.
        since: MetadataVersion,
        /// Metadata version in which the current reassignment started, or `None` if none is in progress.
        wanted_since: Option<MetadataVersion>,
    },
    /// The number of metadata voters is invalid.
    #[error("{requested} metadata voters are not possible; choose 1, 3 or 5")]
    VoterCount {
        /// Requested number of voters.
        requested: usize,
    },
    /// The topic name is invalid.
    #[error(transparent)]
    TopicName(#[from] TopicNameError),
    /// An internal topic has an ordinary name, or another topic has a name reserved for internal topics.
    #[error(
        "'{name}': the names '__groups' and '__highwater_…' are for the cluster's own topics, and no others are"
    )]
    ReservedTopicName {
        /// Rejected name.
        name: TopicName,
    },
    /// A topic with this name already exists.
    #[error("topic '{name}' exists (id {topic})")]
    TopicExists {
        /// Requested name.
        name: TopicName,
        /// Id of the existing topic.
        topic: TopicId,
    },
    /// The name differs from that of an existing topic only in the use of `.` and `_`.
    #[error("topic '{name}' would collide with '{existing}': '.' and '_' are the same in metric names")]
    TopicNameCollides {
        /// Requested name.
        name: TopicName,
        /// Name of the existing topic.
        existing: TopicName,
    },
    /// The id belongs to another topic, possibly a deleted one.
    #[error("topic id {topic} is in use by another topic or by a deleted one")]
    TopicIdUsed {
        /// Id in the command.
        topic: TopicId,
    },
    /// No existing topic has this id.
    #[error("no topic has id {topic}")]
    UnknownTopic {
        /// Id in the command.
        topic: TopicId,
    },
    /// The topic has no partition with this index.
    #[error("topic {topic} has {partitions} partitions; there is no partition {index}")]
    UnknownPartition {
        /// Id of the topic.
        topic: TopicId,
        /// Index in the command.
        index: PartitionIndex,
        /// Number of partitions in the topic.
        partitions: u32,
    },
    /// The topic would have no partitions or too many.
    #[error("{requested} partitions are not possible: a topic has 1 to {PARTITIONS_PER_TOPIC_MAX}")]
    PartitionCount {
        /// Number of partitions that the topic would have.
        requested: u64,
    },
    /// The topic's partition count differs from the one observed by the proposer.
    #[error("topic {topic} now has {actual} partitions, not {expected}; describe it again and retry")]
    PartitionCountChanged {
        /// Id of the topic.
        topic: TopicId,
        /// Partition count observed by the proposer.
        expected: u32,
        /// Current partition count.
        actual: u32,
    },
    /// Keys would move to other partitions than their records.
    #[error(
        "topic '{name}' is keyed, so each key must keep its partition: create a topic with more partitions, and copy \
         the records"
    )]
    KeyedPartitionsAreFixed {
        /// Name of the topic.
        name: TopicName,
    },
    /// Existing records may be in other partitions than their keys, and running writers rely on their conditions.
    #[error(
        "'keyed' can only be set when a topic is created, and stays as it is for '{name}': to change it, create another \
         topic and copy the records. Kafka's AlterConfigs resets what it does not name, so repeat the present value there"
    )]
    KeyedIsFixed {
        /// Name of the topic.
        name: TopicName,
    },
    /// The new partitions would exceed the cluster's partition limit.
    #[error("{requested} more partitions do not fit: the cluster has {current} of at most {max}")]
    ClusterFull {
        /// Number of partitions to add.
        requested: u64,
        /// Total number of partitions in all existing topics.
        current: u32,
        /// Maximum number of partitions in the cluster.
        max: u32,
    },
    /// The replication factor is 0 or exceeds the number of nodes that can take replicas.
    #[error(
        "replication factor {requested} is not possible: {nodes} node{} can take replicas; choose {}{nodes}, or add \
         nodes first",
        if *nodes == 1 { "" } else { "s" },
        if *nodes == 1 { "" } else { "1 to " }
    )]
    ReplicationFactor {
        /// Requested replication factor.
        requested: u32,
        /// Number of nodes that can take replicas.
        nodes: usize,
    },
    /// A partition's replica count differs from the topic's replication factor.
    #[error("partition {index} has {actual} replicas; the topic's replication factor is {expected}")]
    UnevenReplicas {
        /// First partition with the wrong number of replicas.
        index: PartitionIndex,
        /// Expected number of replicas.
        expected: usize,
        /// Number of replicas of this partition.
        actual: usize,
    },
    /// A partition has two replicas on the same node.
    #[error("partition {index} names node {node} twice")]
    DuplicateReplica {
        /// Index of the partition.
        index: PartitionIndex,
        /// Node that is listed twice.
        node: NodeId,
    },
    /// The command references an unregistered node.
    #[error("node {node} is not registered")]
    UnknownNode {
        /// Unregistered node.
        node: NodeId,
    },
    /// A topic setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A changed default would be invalid for an existing topic.
    #[error("{reason}; this concerns topic '{topic}', which has no value of its own")]
    UnfitDefault {
        /// Topic that uses the default.
        topic: TopicName,
        /// Why the default is invalid.
        reason: ConfigError,
    },
    /// The command changes the same setting twice.
    #[error("'{name}' is changed twice in one request")]
    DuplicateSetting {
        /// Name of the setting.
        name: String,
    },
    /// The size of the requested producer id block is invalid.
    #[error("{requested} producer ids are not possible: a block has 1 to {max}")]
    ProducerIdCount {
        /// Requested number of ids.
        requested: i64,
        /// Maximum number of ids per block.
        max: i64,
    },
    /// All 2^63 producer ids have been allocated.
    #[error("there are no more producer ids")]
    ProducerIdsExhausted,
    /// A node reported that it had deleted the data of a topic that still exists.
    #[error("topic {topic} is not deleted")]
    TopicNotDeleted {
        /// Existing topic.
        topic: TopicId,
    },
    /// A node reported that it had deleted a topic's data before the end of the grace period.
    #[error("data of deleted topic {topic} stays until {}; it is {}", date_time(*.until), date_time(*.at))]
    GracePeriod {
        /// Deleted topic.
        topic: TopicId,
        /// Time in the command, by the proposer's clock.
        at: TimestampMs,
        /// End of the grace period.
        until: TimestampMs,
    },
    /// The topic has `deletion.protection=true`.
    #[error(
        "topic '{name}' is protected from deletion; to delete it, first set its deletion.protection to false"
    )]
    TopicProtected {
        /// Name of the topic.
        name: TopicName,
    },
    /// The deleted topic's data is being erased, or is gone.
    #[error("the deleted topic {topic} can no longer be brought back")]
    NotRestorable {
        /// Deleted topic.
        topic: TopicId,
    },
    /// The balancer tried to move a partition that an operator has placed.
    #[error("an operator has placed it")]
    Pinned,
    /// The bytes cannot be decoded.
    #[error("a metadata {what} is malformed: {detail}")]
    Malformed {
        /// Kind of data: a command, response or snapshot.
        what: &'static str,
        /// Description of the first error found.
        detail: String,
    },
    /// The bytes were written by a newer build.
    #[error("a metadata {what} has format version {version}; this build knows versions up to {newest}")]
    UnknownVersion {
        /// Kind of data: a command, response or snapshot.
        what: &'static str,
        /// Format version of the data.
        version: u32,
        /// Newest version supported by this build.
        newest: u32,
    },
    /// The feature level is not supported by this build.
    #[error("the cluster uses feature level {level}; this build knows 1 to {}", FeatureLevel::NEWEST)]
    UnknownFeatureLevel {
        /// Unsupported level.
        level: FeatureLevel,
    },
    /// The command sets a feature level that is too high for the command's original encoding. No build writes
    /// such a command.
    #[error("the command that sets feature level {level} has the wrong form; nothing was changed")]
    ForgedFeatureLevel {
        /// Level in the command.
        level: FeatureLevel,
    },
    /// The command is not allowed in the metadata log.
    #[error("this change to the cluster's metadata is not allowed: {reason}; nothing was changed")]
    NotProposed {
        /// Reason for the rejection.
        reason: &'static str,
    },
    /// Two nodes took a restore point at the same time.
    #[error("another node has already recorded restore point {number}")]
    RestorePointOvertaken {
        /// Its number.
        number: PointNumber,
    },
    /// The objects of a restore point may be gone.
    #[error("restore point {number} has expired; `highwater backup list` shows the others")]
    RestorePointExpired {
        /// Its number.
        number: PointNumber,
    },
    /// A restore would have to replace a topic.
    #[error(
        "the cluster is not empty: it has the topic '{topic}'. Restore into new nodes before clients reach them, or bring back single topics with `highwater topic restore`"
    )]
    ClusterNotEmpty {
        /// One of its topics.
        topic: TopicName,
    },
    /// A restore would give the ids of schemas a second meaning.
    #[error(
        "the cluster is not empty: its schema registry has been used, and the restored one gives the same ids to other schemas. Restore into new nodes before clients reach them, and restart the producers that have registered a schema here"
    )]
    RegistryUsed,
    /// A cluster is restored only once.
    #[error(
        "the cluster was already restored from point {number} of cluster {cluster}; to restore another one, start with empty data directories"
    )]
    AlreadyRestored {
        /// The cluster that took the point.
        cluster: ClusterId,
        /// Its number.
        number: PointNumber,
    },
    /// The name of a user, a resource or a client is invalid.
    #[error("the name of a {what} has 1 to {max} bytes and no control characters")]
    InvalidAccessName {
        /// Kind of name, such as `user`.
        what: &'static str,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// An account cannot be changed.
    #[error(transparent)]
    Account(#[from] AccountError),
    /// A user's credentials are invalid.
    #[error("{reason}; nothing was changed")]
    InvalidAccess {
        /// Description of the problem.
        reason: &'static str,
    },
    /// The cluster has too many records of one kind, such as users or quotas.
    #[error("a cluster has at most {max} {what}")]
    TooManyAccessRecords {
        /// Kind of record that exceeds its limit, such as `users`.
        what: &'static str,
        /// Maximum number of these records.
        max: usize,
    },
    /// Exchanges, queues or bindings cannot be changed in this way.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The checksum of a snapshot is wrong.
    #[error("a metadata snapshot is damaged: its checksum is {actual:08x}, not {stated:08x}")]
    Checksum {
        /// CRC32C in the snapshot's header.
        stated: u32,
        /// CRC32C computed from the snapshot's body.
        actual: u32,
    },
}

impl MetadataError {
    /// Returns the error code reported to clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Account(AccountError::Protected { .. }) => ErrorCode::AccessDenied,
            // `NodeDraining` is retryable, because the next attempt picks other nodes.
            Self::NotBorn | Self::NodeDraining { .. } | Self::StillCreating => ErrorCode::Unavailable,
            Self::IncarnationRetired { .. } => ErrorCode::NodeRemoved,
            Self::Immovable { reason, .. } => reason.code(),
            Self::OtherCluster { .. }
            | Self::NodeTooOld { .. }
            | Self::NodeIdZero
            | Self::TooManyNodes { .. }
            | Self::TopicIdUsed { .. }
            | Self::UnevenReplicas { .. }
            | Self::DuplicateReplica { .. }
            | Self::UnknownNode { .. }
            | Self::OtherIncarnation { .. }
            | Self::NodeInUse { .. }
            | Self::VoterGone { .. }
            | Self::FeatureLevelLowered { .. }
            | Self::NodesTooOld { .. }
            | Self::TooManyMoves { .. }
            | Self::DuplicateMove { .. }
            | Self::StalePlacement { .. }
            | Self::OtherReassignment { .. }
            | Self::VoterCount { .. }
            | Self::ProducerIdCount { .. }
            | Self::ForgedFeatureLevel { .. }
            | Self::NotProposed { .. }
            | Self::RestorePointOvertaken { .. }
            | Self::RestorePointExpired { .. }
            | Self::ClusterNotEmpty { .. }
            | Self::RegistryUsed
            | Self::AlreadyRestored { .. }
            | Self::InvalidAccessName { .. }
            | Self::InvalidAccess { .. }
            | Self::Account(_)
            | Self::TooManyAccessRecords { .. }
            | Self::Routing(_)
            | Self::TopicNotDeleted { .. }
            | Self::TopicProtected { .. }
            | Self::NotRestorable { .. }
            | Self::Pinned
            | Self::GracePeriod { .. } => ErrorCode::InvalidRequest,
            Self::TopicName(_) | Self::ReservedTopicName { .. } | Self::TopicNameCollides { .. } => {
                ErrorCode::InvalidTopicName
            }
            Self::TopicExists { .. } => ErrorCode::TopicAlreadyExists,
            Self::UnknownTopic { .. } => ErrorCode::UnknownTopicId,
            Self::UnknownPartition { .. } => ErrorCode::UnknownTopicOrPartition,
            Self::PartitionCount { .. }
            | Self::PartitionCountChanged { .. }
            | Self::KeyedPartitionsAreFixed { .. }
            | Self::ClusterFull { .. } => ErrorCode::InvalidPartitions,
            Self::ReplicationFactor { .. } => ErrorCode::InvalidReplicationFactor,
            Self::Config(_)
            | Self::KeyedIsFixed { .. }
            | Self::UnfitDefault { .. }
            | Self::DuplicateSetting { .. } => ErrorCode::InvalidConfig,
            Self::UnknownVersion { .. }
            | Self::UnknownFeatureLevel { .. }
            | Self::FeatureLevelTooLow { .. } => ErrorCode::Unsupported,
            Self::ProducerIdsExhausted | Self::Malformed { .. } | Self::Checksum { .. } => ErrorCode::Internal,
        }
    }

    /// Returns the error in the form sent to the proposer.
    pub fn refusal(&self) -> Refusal {
        Refusal { code: self.code(), message: self.to_string() }
    }
}

/// Describes when and how an incarnation was retired.
fn fate(current: Option<Incarnation>, at: TimestampMs) -> String {
    let at = date_time(at);
    match current {
        Some(current) => format!("incarnation {current} replaced it at {at}"),
        None => format!("the node was removed at {at}"),
    }
}

/// Formats a time in UTC for display. Clamps the time to the years 1970 through 9999.
fn date_time(at: TimestampMs) -> impl fmt::Display {
    let seconds = u64::try_from(at.0).unwrap_or(0) / 1000;
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds.min(SECONDS_MAX)))
}

fn list(nodes: &[NodeId]) -> String {
    let nodes: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
    format!("[{}]", nodes.join(", "))
}

fn levels(nodes: &[(NodeId, FeatureLevel)]) -> String {
    let nodes: Vec<_> = nodes.iter().map(|(node, newest)| format!("node {node} (up to {newest})")).collect();
    nodes.join(", ")
}

fn named(partitions: &[(TopicName, PartitionIndex)], count: u32) -> String {
    let names: Vec<_> = partitions.iter().map(|(name, index)| format!("{name}-{index}")).collect();
    let more = if u64::from(count) > partitions.len() as u64 { ", …" } else { "" };
    format!("{}{more}", names.join(", "))
}
