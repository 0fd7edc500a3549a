//! Decides which gRPC status code a client gets for each error.

use highwater_types::ErrorCode;
use tonic::Code;

/// Maps an error code to a gRPC status code.
pub(super) fn canonical_code(code: ErrorCode) -> Code {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::UnknownGroup
        | ErrorCode::UnknownTransactionalId
        | ErrorCode::UnknownSubject
        | ErrorCode::UnknownSchemaVersion
        | ErrorCode::UnknownSchema
        | ErrorCode::UnknownQueue => Code::NotFound,
        ErrorCode::TopicAlreadyExists => Code::AlreadyExists,
        ErrorCode::OffsetOutOfRange => Code::OutOfRange,
        ErrorCode::InvalidRequest
        | ErrorCode::InvalidSessionTimeout
        | ErrorCode::InvalidTransactionTimeout
        | ErrorCode::InvalidTopicName
        | ErrorCode::InvalidPartitions
        | ErrorCode::InvalidReplicationFactor
        | ErrorCode::InvalidConfig
        | ErrorCode::CorruptMessage
        | ErrorCode::MessageTooLarge
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidSchema
        | ErrorCode::InvalidSubject
        | ErrorCode::InvalidTimestamp
        | ErrorCode::UnsupportedCompressionType => Code::InvalidArgument,
        ErrorCode::OutOfOrderSequence
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::UnknownProducerId
        | ErrorCode::GroupNotEmpty
        | ErrorCode::UnknownMember
        | ErrorCode::FencedMember
        | ErrorCode::StaleMember
        | ErrorCode::InstanceInUse
        | ErrorCode::FencedInstance
        | ErrorCode::IllegalGeneration
        | ErrorCode::RebalanceInProgress
        | ErrorCode::InconsistentGroupProtocol
        | ErrorCode::ProducerFenced
        | ErrorCode::InvalidTransactionState
        | ErrorCode::IncompatibleSchema
        | ErrorCode::SchemaChangeRefused
        | ErrorCode::SchemaReferenced
        | ErrorCode::SchemaAlreadyDeleted
        | ErrorCode::SchemaNotDeleted
        | ErrorCode::NodeRemoved => Code::FailedPrecondition,
        ErrorCode::NoSpace | ErrorCode::Throttled | ErrorCode::GroupFull => Code::ResourceExhausted,
        ErrorCode::Timeout => Code::DeadlineExceeded,
        ErrorCode::OffsetNotAvailable
        | ErrorCode::NotLeader
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::ConcurrentTransactions
        | ErrorCode::UnstableOffsetCommit
        | ErrorCode::Unavailable => Code::Unavailable,
        ErrorCode::TransactionAborted | ErrorCode::OffsetMismatch => Code::Aborted,
        ErrorCode::Unsupported => Code::Unimplemented,
        ErrorCode::Quarantined => Code::DataLoss,
        ErrorCode::Unauthenticated => Code::Unauthenticated,
        ErrorCode::AccessDenied => Code::PermissionDenied,
        ErrorCode::Internal => Code::Internal,
        _ => Code::Unknown,
    }
}
