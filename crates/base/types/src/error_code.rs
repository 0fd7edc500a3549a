//! Errors returned to clients. Each listener (gRPC, Kafka, AMQP) maps them to the codes of its protocol.
//!
//! The manual's table is generated from the comments of the variants.

use std::fmt;

/// An error returned to a client. See [`ErrorCode::is_retriable`] for the errors that a retry can resolve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorCode {
    /// The request is malformed or inconsistent.
    InvalidRequest,
    /// The topic or partition does not exist.
    /// Create the topic, or see `highwater topic list`.
    UnknownTopicOrPartition,
    /// No topic has this id. The topic may have been deleted and recreated.
    UnknownTopicId,
    /// A topic with this name already exists.
    TopicAlreadyExists,
    /// The topic name is invalid.
    InvalidTopicName,
    /// The number of partitions is invalid.
    InvalidPartitions,
    /// The replication factor is invalid, or the cluster has too few nodes for it.
    InvalidReplicationFactor,
    /// A topic setting is unknown, or its value is invalid.
    InvalidConfig,
    /// The batch is corrupt: its length, checksum or structure is wrong.
    CorruptMessage,
    /// The batch is larger than the topic's `max.message.bytes`.
    /// Send fewer or smaller records, or raise that setting.
    MessageTooLarge,
    /// The batch is intact but invalid, for example because a record in a compacted topic has no key.
    InvalidRecord,
    /// A timestamp is outside the range allowed by the topic.
    InvalidTimestamp,
    /// The compression codec is unknown.
    UnsupportedCompressionType,
    /// The offset is outside the log.
    /// The records were deleted or lost, or do not exist yet. Start again at `earliest` or `latest`.
    OffsetOutOfRange,
    /// The new leader does not know the high watermark yet (KIP-207).
    OffsetNotAvailable,
    /// This node does not lead the partition.
    NotLeader,
    /// The partition currently has no leader.
    LeaderNotAvailable,
    /// The client's leader epoch is older than the node's. The client has to refresh its metadata.
    FencedLeaderEpoch,
    /// The client's leader epoch is newer than the node's. The node will learn the new epoch soon.
    UnknownLeaderEpoch,
    /// The producer's sequence number leaves a gap, or is older than all batches that the partition remembers.
    /// Start a new producer, or get a new writer.
    OutOfOrderSequence,
    /// The producer's epoch was fenced by a newer epoch of the same producer id.
    /// Start a new producer, or get a new writer.
    InvalidProducerEpoch,
    /// The partition no longer has state for this producer id.
    /// Start a new producer, or get a new writer.
    UnknownProducerId,
    /// The consumer group does not exist.
    UnknownGroup,
    /// The operation requires an empty consumer group, but the group has members.
    /// Stop its consumers, and wait until their sessions or leases have ended.
    GroupNotEmpty,
    /// The queue does not exist.
    /// Create the queue, or see `highwater queue list`.
    UnknownQueue,
    /// The consumer group does not have this member, because the member left or its session timed out. The
    /// member has to rejoin.
    UnknownMember,
    /// The coordinator has fenced the member, because the member's epoch is wrong. The member has to release
    /// its partitions and rejoin.
    FencedMember,
    /// The member does not own the partition, did not own it in the epoch specified in the request, or
    /// specified an invalid epoch.
    StaleMember,
    /// Another member is using this instance id.
    InstanceInUse,
    /// A newer process has taken over the instance id. The older process has to stop.
    FencedInstance,
    /// The consumer group has reached its maximum number of members.
    GroupFull,
    /// The request names another generation of the classic group. The member has to rejoin.
    IllegalGeneration,
    /// The classic group is rebalancing. The member has to rejoin.
    RebalanceInProgress,
    /// The member and the group have no group protocol in common.
    /// For example, the members are Kafka Connect workers. Use another group.
    InconsistentGroupProtocol,
    /// The session timeout is outside the allowed range.
    InvalidSessionTimeout,
    /// The cluster no longer accepts the node's data directory, because the node was removed or now uses
    /// another directory.
    NodeRemoved,
    /// The disk does not have enough free space. Nothing was written.
    /// Free space on the leader, or on the followers that it needs.
    NoSpace,
    /// The requested records or their whole replica are damaged, and no other replica has repaired them yet.
    /// `highwater partition describe` shows the damage.
    Quarantined,
    /// The node reached a limit. Retrying later can succeed.
    Throttled,
    /// The request was not completed in time. A write may or may not have taken effect.
    /// Retry with the same token, or the same producer id and sequence number.
    Timeout,
    /// The node cannot serve the request right now, for example because it is starting up or shutting down.
    Unavailable,
    /// This version does not support the feature.
    Unsupported,
    /// The client has not authenticated, or its credentials are invalid.
    /// Check the profile, the password or the token.
    Unauthenticated,
    /// The client is not authorized to do this.
    /// The message names the missing right, which `highwater acl add` grants.
    AccessDenied,
    /// Internal error. The node's log has the details.
    Internal,
    /// No producer has this transactional id, or it has expired.
    UnknownTransactionalId,
    /// A newer producer has taken over the transactional id.
    /// The older producer has to stop.
    ProducerFenced,
    /// The transaction was aborted by its timeout or by an operator.
    /// End the transaction with an abort, and begin a new one.
    TransactionAborted,
    /// No transaction is open, or it has ended the other way.
    InvalidTransactionState,
    /// The timeout is 0, or above `transaction.max.timeout.ms`.
    InvalidTransactionTimeout,
    /// The previous transaction is still ending, or the transaction's coordinator has not answered.
    ConcurrentTransactions,
    /// An unfinished transaction may still change the offset.
    UnstableOffsetCommit,
    /// The partition does not end at the offset that a write expects, or with `per_key` the key has changed. Nothing
    /// was written.
    /// Read the new records, and decide again.
    OffsetMismatch,
    /// The schema registry has no such subject.
    UnknownSubject,
    /// The subject has no such version.
    UnknownSchemaVersion,
    /// No schema has this id, or the subject does not have this schema.
    UnknownSchema,
    /// The schema cannot be parsed, or exceeds a limit.
    InvalidSchema,
    /// The name of the subject is invalid.
    InvalidSubject,
    /// The schema breaks its subject's compatibility level.
    IncompatibleSchema,
    /// The registry's mode or size does not allow the change.
    SchemaChangeRefused,
    /// Another schema refers to the version.
    SchemaReferenced,
    /// The version is already soft-deleted.
    SchemaAlreadyDeleted,
    /// Only a soft-deleted version can be deleted permanently.
    SchemaNotDeleted,
}

impl ErrorCode {
    /// All error codes.
    pub const ALL: &'static [Self] = &[
        Self::InvalidRequest,
        Self::UnknownTopicOrPartition,
        Self::UnknownTopicId,
        Self::TopicAlreadyExists,
        Self::InvalidTopicName,
        Self::InvalidPartitions,
        Self::InvalidReplicationFactor,
        Self::InvalidConfig,
        Self::CorruptMessage,
        Self::MessageTooLarge,
        Self::InvalidRecord,
        Self::InvalidTimestamp,
        Self::UnsupportedCompressionType,
        Self::OffsetOutOfRange,
        Self::OffsetNotAvailable,
        Self::NotLeader,
        Self::LeaderNotAvailable,
        Self::FencedLeaderEpoch,
        Self::UnknownLeaderEpoch,
        Self::OutOfOrderSequence,
        Self::InvalidProducerEpoch,
        Self::UnknownProducerId,
        Self::UnknownGroup,
        Self::GroupNotEmpty,
        Self::UnknownQueue,
        Self::UnknownMember,
        Self::FencedMember,
        Self::StaleMember,
        Self::InstanceInUse,
        Self::FencedInstance,
        Self::GroupFull,
        Self::IllegalGeneration,
        Self::RebalanceInProgress,
        Self::InconsistentGroupProtocol,
        Self::InvalidSessionTimeout,
        Self::NodeRemoved,
        Self::NoSpace,
        Self::Quarantined,
        Self::Throttled,
        Self::Timeout,
        Self::Unavailable,
        Self::Unsupported,
        Self::Unauthenticated,
        Self::AccessDenied,
        Self::Internal,
        Self::UnknownTransactionalId,
        Self::ProducerFenced,
        Self::TransactionAborted,
        Self::InvalidTransactionState,
        Self::InvalidTransactionTimeout,
        Self::ConcurrentTransactions,
        Self::UnstableOffsetCommit,
        Self::OffsetMismatch,
        Self::UnknownSubject,
        Self::UnknownSchemaVersion,
        Self::UnknownSchema,
        Self::InvalidSchema,
        Self::InvalidSubject,
        Self::IncompatibleSchema,
        Self::SchemaChangeRefused,
        Self::SchemaReferenced,
        Self::SchemaAlreadyDeleted,
        Self::SchemaNotDeleted,
    ];

    /// Returns the error code with this [`ErrorCode::name`]. Returns `None` if the name is unknown, for example
    /// because a newer version added it.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// Returns whether retrying the same request can succeed.
    pub fn is_retriable(self) -> bool {
        matches!(
            self,
            Self::OffsetNotAvailable
                | Self::NotLeader
                | Self::LeaderNotAvailable
                | Self::FencedLeaderEpoch
                | Self::UnknownLeaderEpoch
                | Self::NoSpace
                | Self::Throttled
                | Self::Timeout
                | Self::Unavailable
                | Self::ConcurrentTransactions
                | Self::UnstableOffsetCommit
        )
    }

    /// Returns the stable upper-case name used in error details.
    pub fn name(self) -> &'static str {
        match self {
            Self::InvalidRequest => "INVALID_REQUEST",
            Self::UnknownTopicOrPartition => "UNKNOWN_TOPIC_OR_PARTITION",
            Self::UnknownTopicId => "UNKNOWN_TOPIC_ID",
            Self::TopicAlreadyExists => "TOPIC_ALREADY_EXISTS",
            Self::InvalidTopicName => "INVALID_TOPIC_NAME",
            Self::InvalidPartitions => "INVALID_PARTITIONS",
            Self::InvalidReplicationFactor => "INVALID_REPLICATION_FACTOR",
            Self::InvalidConfig => "INVALID_CONFIG",
            Self::CorruptMessage => "CORRUPT_MESSAGE",
            Self::MessageTooLarge => "MESSAGE_TOO_LARGE",
            Self::InvalidRecord => "INVALID_RECORD",
            Self::InvalidTimestamp => "INVALID_TIMESTAMP",
            Self::UnsupportedCompressionType => "UNSUPPORTED_COMPRESSION_TYPE",
            Self::OffsetOutOfRange => "OFFSET_OUT_OF_RANGE",
            Self::OffsetNotAvailable => "OFFSET_NOT_AVAILABLE",
            Self::NotLeader => "NOT_LEADER",
            Self::LeaderNotAvailable => "LEADER_NOT_AVAILABLE",
            Self::FencedLeaderEpoch => "FENCED_LEADER_EPOCH",
            Self::UnknownLeaderEpoch => "UNKNOWN_LEADER_EPOCH",
            Self::OutOfOrderSequence => "OUT_OF_ORDER_SEQUENCE_NUMBER",
            Self::InvalidProducerEpoch => "INVALID_PRODUCER_EPOCH",
            Self::UnknownProducerId => "UNKNOWN_PRODUCER_ID",
            Self::UnknownGroup => "UNKNOWN_GROUP",
            Self::GroupNotEmpty => "GROUP_NOT_EMPTY",
            Self::UnknownQueue => "UNKNOWN_QUEUE",
            Self::UnknownMember => "UNKNOWN_MEMBER",
            Self::FencedMember => "FENCED_MEMBER",
            Self::StaleMember => "STALE_MEMBER",
            Self::InstanceInUse => "INSTANCE_IN_USE",
            Self::FencedInstance => "FENCED_INSTANCE",
            Self::GroupFull => "GROUP_FULL",
            Self::IllegalGeneration => "ILLEGAL_GENERATION",
            Self::RebalanceInProgress => "REBALANCE_IN_PROGRESS",
            Self::InconsistentGroupProtocol => "INCONSISTENT_GROUP_PROTOCOL",
            Self::InvalidSessionTimeout => "INVALID_SESSION_TIMEOUT",
            Self::NodeRemoved => "NODE_REMOVED",
            Self::NoSpace => "NO_SPACE",
            Self::Quarantined => "QUARANTINED",
            Self::Throttled => "THROTTLED",
            Self::Timeout => "TIMEOUT",
            Self::Unavailable => "UNAVAILABLE",
            Self::Unsupported => "UNSUPPORTED",
            Self::Unauthenticated => "UNAUTHENTICATED",
            Self::AccessDenied => "ACCESS_DENIED",
            Self::Internal => "INTERNAL",
            Self::UnknownTransactionalId => "UNKNOWN_TRANSACTIONAL_ID",
            Self::ProducerFenced => "PRODUCER_FENCED",
            Self::TransactionAborted => "TRANSACTION_ABORTED",
            Self::InvalidTransactionState => "INVALID_TRANSACTION_STATE",
            Self::InvalidTransactionTimeout => "INVALID_TRANSACTION_TIMEOUT",
            Self::ConcurrentTransactions => "CONCURRENT_TRANSACTIONS",
            Self::UnstableOffsetCommit => "UNSTABLE_OFFSET_COMMIT",
            Self::OffsetMismatch => "OFFSET_MISMATCH",
            Self::UnknownSubject => "UNKNOWN_SUBJECT",
            Self::UnknownSchemaVersion => "UNKNOWN_SCHEMA_VERSION",
            Self::UnknownSchema => "UNKNOWN_SCHEMA",
            Self::InvalidSchema => "INVALID_SCHEMA",
            Self::InvalidSubject => "INVALID_SUBJECT",
            Self::IncompatibleSchema => "INCOMPATIBLE_SCHEMA",
            Self::SchemaChangeRefused => "SCHEMA_CHANGE_REFUSED",
            Self::SchemaReferenced => "SCHEMA_REFERENCED",
            Self::SchemaAlreadyDeleted => "SCHEMA_ALREADY_DELETED",
            Self::SchemaNotDeleted => "SCHEMA_NOT_DELETED",
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
