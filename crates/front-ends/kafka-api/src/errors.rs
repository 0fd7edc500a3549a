//! Maps the broker's errors to Kafka's error codes. The same error can have different codes in different APIs, because
//! Kafka clients handle only certain codes in each API.

use highwater_access::ResourceKind;
use highwater_gateway::BrokerError;
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_types::{ErrorCode, mutant};

use crate::handler::Call;

/// Returns the Kafka error code to use in most APIs.
pub(crate) fn code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::InvalidRequest => Kafka::InvalidRequest,
        ErrorCode::UnknownTopicOrPartition => Kafka::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId => Kafka::UnknownTopicId,
        ErrorCode::TopicAlreadyExists => Kafka::TopicAlreadyExists,
        ErrorCode::InvalidTopicName => Kafka::InvalidTopic,
        ErrorCode::InvalidPartitions => Kafka::InvalidPartitions,
        ErrorCode::InvalidReplicationFactor => Kafka::InvalidReplicationFactor,
        ErrorCode::InvalidConfig => Kafka::InvalidConfig,
        ErrorCode::CorruptMessage => Kafka::CorruptMessage,
        ErrorCode::MessageTooLarge => Kafka::MessageTooLarge,
        ErrorCode::InvalidRecord => Kafka::InvalidRecord,
        ErrorCode::InvalidTimestamp => Kafka::InvalidTimestamp,
        ErrorCode::UnsupportedCompressionType => Kafka::UnsupportedCompressionType,
        ErrorCode::OffsetOutOfRange => Kafka::OffsetOutOfRange,
        ErrorCode::OffsetNotAvailable => Kafka::OffsetNotAvailable,
        ErrorCode::NotLeader | ErrorCode::Unavailable => Kafka::NotLeaderOrFollower,
        ErrorCode::LeaderNotAvailable => Kafka::LeaderNotAvailable,
        ErrorCode::FencedLeaderEpoch => Kafka::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch => Kafka::UnknownLeaderEpoch,
        ErrorCode::OutOfOrderSequence => Kafka::OutOfOrderSequenceNumber,
        ErrorCode::UnknownTransactionalId => Kafka::InvalidProducerIdMapping,
        ErrorCode::InvalidTransactionState => Kafka::InvalidTxnState,
        ErrorCode::InvalidTransactionTimeout => Kafka::InvalidTransactionTimeout,
        ErrorCode::ConcurrentTransactions => Kafka::ConcurrentTransactions,
        ErrorCode::UnstableOffsetCommit => Kafka::UnstableOffsetCommit,
        ErrorCode::ProducerFenced | ErrorCode::TransactionAborted | ErrorCode::InvalidProducerEpoch => {
            Kafka::InvalidProducerEpoch
        }
        ErrorCode::UnknownProducerId => Kafka::UnknownProducerId,
        ErrorCode::UnknownGroup => Kafka::GroupIdNotFound,
        ErrorCode::GroupNotEmpty => Kafka::NonEmptyGroup,
        ErrorCode::UnknownMember => Kafka::UnknownMemberId,
        ErrorCode::FencedMember => Kafka::FencedMemberEpoch,
        ErrorCode::StaleMember => Kafka::StaleMemberEpoch,
        ErrorCode::InstanceInUse => Kafka::UnreleasedInstanceId,
        ErrorCode::FencedInstance => Kafka::FencedInstanceId,
        ErrorCode::GroupFull => Kafka::GroupMaxSizeReached,
        ErrorCode::IllegalGeneration => Kafka::IllegalGeneration,
        ErrorCode::RebalanceInProgress => Kafka::RebalanceInProgress,
        ErrorCode::InconsistentGroupProtocol => Kafka::InconsistentGroupProtocol,
        ErrorCode::InvalidSessionTimeout => Kafka::InvalidSessionTimeout,
        ErrorCode::NoSpace | ErrorCode::Quarantined => Kafka::KafkaStorageError,
        ErrorCode::Throttled => Kafka::ThrottlingQuotaExceeded,
        ErrorCode::Timeout => Kafka::RequestTimedOut,
        ErrorCode::Unsupported => Kafka::UnsupportedVersion,
        ErrorCode::AccessDenied | ErrorCode::Unauthenticated => match error.denied {
            Some(ResourceKind::Cluster) => Kafka::ClusterAuthorizationFailed,
            Some(ResourceKind::Group) => Kafka::GroupAuthorizationFailed,
            Some(ResourceKind::TransactionalId) => Kafka::TransactionalIdAuthorizationFailed,
            Some(ResourceKind::Topic | ResourceKind::Subject) | None => Kafka::TopicAuthorizationFailed,
        },
        _ => Kafka::UnknownServerError,
    }
}

/// Returns the Kafka error code to use in administrative APIs. `NOT_CONTROLLER` makes clients retry, possibly
/// on another node.
pub(crate) fn admin_code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::NotLeader | ErrorCode::LeaderNotAvailable | ErrorCode::Unavailable => Kafka::NotController,
        _ => code(error),
    }
}

/// Tells a producer that its batch was not stored. Every client sends it again with the same epoch and sequence.
pub(crate) const SEND_AGAIN: Kafka = Kafka::NotEnoughReplicas;

/// Returns the Kafka error code to use in `Produce`. If a temporary error prevented the write, the code makes
/// clients retry.
pub(crate) fn produce_code(error: &BrokerError) -> Kafka {
    match error.code {
        // On their own codes, librdkafka fails the batch and begins a new epoch.
        ErrorCode::ConcurrentTransactions | ErrorCode::Throttled => SEND_AGAIN,
        // The retry will be accepted. On `UNKNOWN_PRODUCER_ID`, aiokafka, KafkaJS and librdkafka give up.
        ErrorCode::UnknownProducerId => SEND_AGAIN,
        ErrorCode::Timeout if mutant!(TimeoutAsRejected) => SEND_AGAIN,
        // On `OFFSET_NOT_AVAILABLE`, librdkafka gives up.
        ErrorCode::OffsetNotAvailable => Kafka::LeaderNotAvailable,
        _ => code(error),
    }
}

/// Returns the Kafka error code to use in `Fetch`, `ListOffsets` and `OffsetForLeaderEpoch`. In these APIs,
/// `LEADER_NOT_AVAILABLE` makes the Java consumer throw an exception.
pub(crate) fn read_code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::LeaderNotAvailable => Kafka::NotLeaderOrFollower,
        _ => code(error),
    }
}

/// Returns the Kafka error code to use for a partition in `ShareFetch`. On any other code, the Java consumer throws
/// an exception.
pub(crate) fn share_code(error: &BrokerError) -> Kafka {
    match read_code(error) {
        code @ (Kafka::NotLeaderOrFollower
        | Kafka::FencedLeaderEpoch
        | Kafka::KafkaStorageError
        | Kafka::OffsetNotAvailable
        | Kafka::UnknownTopicOrPartition
        | Kafka::UnknownTopicId
        | Kafka::TopicAuthorizationFailed) => code,
        _ => Kafka::UnknownServerError,
    }
}

/// Returns the Kafka error code to use in the APIs for groups. A timeout becomes `COORDINATOR_NOT_AVAILABLE`,
/// because in these APIs `REQUEST_TIMED_OUT` makes the Java consumer throw an exception.
pub(crate) fn group_code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::NotLeader => Kafka::NotCoordinator,
        ErrorCode::LeaderNotAvailable | ErrorCode::Unavailable | ErrorCode::Timeout | ErrorCode::Throttled => {
            Kafka::CoordinatorNotAvailable
        }
        _ => code(error),
    }
}

/// Returns the Kafka error code to use in `OffsetCommit` and `OffsetFetch`. In these APIs, `FENCED_MEMBER_EPOCH`
/// makes the Java consumer throw an exception.
pub(crate) fn commit_code(error: &BrokerError) -> Kafka {
    match error.code {
        ErrorCode::FencedMember => Kafka::StaleMemberEpoch,
        ErrorCode::ConcurrentTransactions => Kafka::CoordinatorLoadInProgress,
        // The group has members, and the client that committed the offsets is not one of them.
        ErrorCode::GroupNotEmpty => Kafka::UnknownMemberId,
        _ => group_code(error),
    }
}

/// Returns the Kafka error code to use in a producer's requests to its coordinator. A commit after the timeout counts as fenced,
/// because `INVALID_TXN_STATE` is fatal in Kafka Streams (KAFKA-20785).
pub(crate) fn transaction_code(call: &Call, error: &BrokerError) -> Kafka {
    let fenced_since = if call.header.api == Api::InitProducerId { 4 } else { 2 };
    match group_code(error) {
        Kafka::InvalidProducerEpoch if call.version.number >= fenced_since => Kafka::ProducerFenced,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes<const N: usize>(map: fn(&BrokerError) -> Kafka, errors: [ErrorCode; N]) -> [Kafka; N] {
        errors.map(|code| map(&BrokerError::new(code, "")))
    }

    /// librdkafka reuses the sequence of a batch that was certainly not written, and reports it as not persisted.
    #[test]
    fn a_producer_learns_whether_its_batch_may_have_been_written() {
        let unwritten = [ErrorCode::Throttled, ErrorCode::NotLeader, ErrorCode::OffsetNotAvailable];
        let expected = [Kafka::NotEnoughReplicas, Kafka::NotLeaderOrFollower, Kafka::LeaderNotAvailable];
        assert_eq!(codes(produce_code, unwritten), expected);
        assert_eq!(codes(produce_code, [ErrorCode::Timeout]), [Kafka::RequestTimedOut]);
    }

    #[test]
    fn a_failover_gives_no_code_on_which_the_java_consumer_throws() {
        let failover = [ErrorCode::NotLeader, ErrorCode::LeaderNotAvailable, ErrorCode::Unavailable];
        assert_eq!(codes(read_code, failover), [Kafka::NotLeaderOrFollower; 3]);
        assert_eq!(codes(share_code, failover), [Kafka::NotLeaderOrFollower; 3]);
        let expected = [Kafka::NotCoordinator, Kafka::CoordinatorNotAvailable, Kafka::CoordinatorNotAvailable];
        assert_eq!(codes(group_code, failover), expected);
        assert_eq!(codes(commit_code, failover), expected);
        let others = [ErrorCode::Timeout, ErrorCode::FencedMember];
        assert_eq!(codes(commit_code, others), [Kafka::CoordinatorNotAvailable, Kafka::StaleMemberEpoch]);
    }
}
