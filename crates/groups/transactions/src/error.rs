//! Why a coordinator refuses a call. The caller adds the transactional id to the message.

use highwater_types::ErrorCode;
use highwater_types::limits::{TRANSACTION_PARTITIONS_MAX, TRANSACTIONAL_IDS_PER_SHARD_MAX};

use crate::Outcome;

/// A refusal by the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum TransactionError {
    /// The id has expired, or the producer id is not its own.
    #[error("it is not in use, or not by this producer; an id expires after 7 days without a transaction")]
    UnknownId,
    /// Whether an earlier commit of this producer has succeeded is not known.
    #[error("a newer producer has taken it over; give each running producer its own id")]
    Fenced,
    /// The transaction is certainly aborted.
    #[error(
        "its transaction was aborted, by an operator or because it took longer than its timeout of {timeout_ms} ms"
    )]
    Aborted {
        /// The producer's timeout.
        timeout_ms: u32,
    },
    /// The same call succeeds once all markers are written.
    #[error("its previous transaction is still ending, because a partition has not answered; try again")]
    Ending,
    /// The same call succeeds within seconds.
    #[error("commits pause while the cluster begins a restore point; try again")]
    Paused,
    /// Nothing was enlisted since the last end.
    #[error("it has no open transaction")]
    NotOpen,
    /// An older client writes without having added the partition or group.
    #[error("the partition or group is not part of its open transaction")]
    NotEnlisted,
    /// The producer asks for the opposite of what it has asked before.
    #[error("its transaction is already {}", if *.outcome == Outcome::Commit { "committed" } else { "aborted" })]
    AlreadyEnded {
        /// The outcome that holds.
        outcome: Outcome,
    },
    /// No id can expire in favor of a new one.
    #[error("its coordinator already has {TRANSACTIONAL_IDS_PER_SHARD_MAX} open transactions; try again later")]
    TooManyTransactions,
    /// The transaction stays open.
    #[error(
        "a transaction can have {TRANSACTION_PARTITIONS_MAX} partitions and as many offsets; commit more often"
    )]
    TooLarge,
}

impl TransactionError {
    /// Returns the error code to send to clients.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::UnknownId => ErrorCode::UnknownTransactionalId,
            Self::Fenced => ErrorCode::ProducerFenced,
            Self::Aborted { .. } => ErrorCode::TransactionAborted,
            Self::Ending | Self::Paused => ErrorCode::ConcurrentTransactions,
            Self::NotOpen | Self::NotEnlisted | Self::AlreadyEnded { .. } => ErrorCode::InvalidTransactionState,
            Self::TooManyTransactions => ErrorCode::Throttled,
            Self::TooLarge => ErrorCode::InvalidRequest,
        }
    }
}
