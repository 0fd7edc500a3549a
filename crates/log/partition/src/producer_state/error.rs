//! Errors for producer sequences and producer state snapshots.

use highwater_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};

/// Error for a batch that does not continue its producer's sequence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SequenceError {
    /// The batch skips sequence numbers, or it is a duplicate that is too old to be recognized.
    #[error(
        "producer {producer} epoch {epoch} sent sequence {sequence}, but {expected} is next, and the batch is no \
         duplicate of its last batches"
    )]
    OutOfOrder {
        /// The producer.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// First sequence of the batch.
        sequence: Sequence,
        /// Expected first sequence.
        expected: Sequence,
    },
    /// A writer's batch is neither new nor a repetition of a recent one.
    #[error(
        "the token is outdated, or was used for other records: pass the token of the last response, or get a new one \
         from InitWriter; threads cannot share a writer, and a transaction can have only one for each topic"
    )]
    TokenUsed,
    /// The producer is unknown, and the batch does not start at sequence 0.
    #[error(
        "producer {producer} epoch {epoch} sent sequence {sequence} to a partition that does not know it: \
         its first batch has not arrived yet, or the producer was idle for too long; start a new epoch at sequence 0"
    )]
    Unknown {
        /// The producer.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// First sequence of the batch.
        sequence: Sequence,
    },
    /// The batch's epoch has been fenced by a newer epoch of the same producer.
    #[error("producer {producer} epoch {epoch} is fenced: epoch {newest} has taken over")]
    Fenced {
        /// The producer.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// The producer's newest epoch.
        newest: ProducerEpoch,
    },
    /// The batch has a producer id, but its epoch or sequence is negative.
    #[error("producer {producer} sent epoch {epoch} and sequence {sequence}: neither may be negative")]
    Negative {
        /// The producer.
        producer: ProducerId,
        /// Epoch of the batch.
        epoch: ProducerEpoch,
        /// First sequence of the batch.
        sequence: Sequence,
    },
}

impl SequenceError {
    /// Returns the error code to send to clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutOfOrder { .. } | Self::TokenUsed => ErrorCode::OutOfOrderSequence,
            Self::Unknown { .. } => ErrorCode::UnknownProducerId,
            Self::Fenced { .. } => ErrorCode::InvalidProducerEpoch,
            Self::Negative { .. } => ErrorCode::InvalidRecord,
        }
    }
}

/// Error from decoding a producer state snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProducerSnapshotError {
    /// The bytes are not a valid snapshot.
    #[error("producer state is malformed: {detail}")]
    Malformed {
        /// Description of the first problem found.
        detail: String,
    },
    /// The snapshot was written by a newer version.
    #[error("producer state has version {version}; this build knows versions up to {newest}")]
    UnknownVersion {
        /// Version of the snapshot.
        version: u32,
        /// Newest supported version.
        newest: u32,
    },
}
