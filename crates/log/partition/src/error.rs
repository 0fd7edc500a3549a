//! Errors that a partition returns. Each error contains the details that a client or an operator needs to
//! resolve the problem.
//!
//! If an error contains an offset, the offset is only part of the message. Request handlers never copy it into
//! an offset field of a response.

use highwater_archive::ArchiveError;
use highwater_records::RecordsError;
use highwater_types::{ErrorCode, NodeId, Offset, PartitionIndex, TimestampMs};

use crate::producer_state::SequenceError;

/// Reason why a request to a partition failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PartitionError {
    /// The batch is corrupt or violates the record format.
    #[error("the batch is not valid: {0}")]
    InvalidBatch(#[from] RecordsError),
    /// The batch is larger than the topic allows.
    #[error(
        "the batch has {bytes} bytes; {}", allowed_size(*.max)
    )]
    BatchTooLarge {
        /// Size of the batch in bytes.
        bytes: usize,
        /// Maximum size allowed by the topic, in bytes.
        max: usize,
    },
    /// The batch fits as it was sent, but not with the topic's codec.
    #[error("with the topic's compression.type, the batch has {bytes} bytes; {}", allowed_size(*.max))]
    StoredBatchTooLarge {
        /// Size of the batch with the topic's codec, in bytes.
        bytes: usize,
        /// Maximum size allowed by the topic, in bytes.
        max: usize,
    },
    /// Other batches that grew with their topic's codec have used up the memory for that. Nothing was written.
    #[error(
        "with the topic's compression.type, the batch grows to {bytes} bytes, and the node has no memory for that \
         now; nothing was written, send it again later"
    )]
    NoRoomToGrow {
        /// Size of the batch with the topic's codec, in bytes.
        bytes: usize,
    },
    /// The batch's transaction has ended, or its coordinator has not enlisted the partition.
    #[error("the batch is not part of an open transaction")]
    NotAdmitted,
    /// The batch would be readable whatever the outcome of its producer's transaction.
    #[error(
        "the batch is not transactional, but its producer has an open transaction; commit or abort that first"
    )]
    PlainBatchInTransaction,
    /// See [`crate::MarkerVerdict::Unverified`].
    #[error("the marker may be for an earlier transaction than the open one")]
    MarkerUnverified,
    /// Some records have no key, but the topic is compacted.
    #[error(
        "{} of the batch's records have no key, and the topic's cleanup.policy contains 'compact': give every record a key",
        .records.len()
    )]
    MissingKeys {
        /// Zero-based positions of the keyless records in the batch.
        records: Vec<u32>,
    },
    /// A timestamp is too far from the broker's clock.
    #[error(
        "the record's time is {}, and the clock of the node that leads the partition says {}: that is further apart than the topic's \
         message.timestamp.before.max.ms and message.timestamp.after.max.ms allow; check both clocks",
        .timestamp.date(),
        .now.date()
    )]
    TimestampOutOfBounds {
        /// The rejected timestamp.
        timestamp: TimestampMs,
        /// The broker's clock at the time of the check.
        now: TimestampMs,
    },
    /// The batch does not continue its producer's epoch or sequence.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The batch would not get the offset that its writer expects.
    #[error(
        "the partition ends at offset {end}, not at {expected}, so nothing was written: read up to its end, and decide again"
    )]
    OffsetMismatch {
        /// The writer's condition.
        expected: Offset,
        /// The high watermark.
        end: Offset,
    },
    /// A key of a batch has a record that its writer has not seen.
    #[error("the key has a record at offset {offset}{}, so nothing was written: {}", match .since.0 {
        0 => String::new(),
        since => format!(", which is not before the expected offset {since}"),
    }, match .is_held_back {
        true => "wait until the open transaction there has ended, read the key, and decide again",
        false => "read the key, and decide again",
    })]
    KeyChanged {
        /// The writer's condition.
        since: Offset,
        /// Of the first such record.
        offset: Offset,
        /// Whether readers do not get that record yet.
        is_held_back: bool,
    },
    /// The records that would show a change of a key may be gone.
    #[error(
        "the key may have changed since offset {since}, because retention or compaction has removed records below \
         offset {provable_from}; nothing was written: read the key, and expect the offset at which that read ends"
    )]
    KeyChangeUnknown {
        /// The writer's condition.
        since: Offset,
        /// From here on, a key without a record has had none.
        provable_from: Offset,
    },
    /// A reader has a value of a key that has no record any more.
    #[error(
        "the key has been deleted since offset {since}, and compaction has removed all of its records: forget its \
         value, and read it again without the cursor"
    )]
    KeyDeletionMissed {
        /// Where the reader stands.
        since: Offset,
    },
    /// Another batch that may have one of the keys has not completed. Nothing was written.
    #[error("another write to the key has not completed yet; nothing was written, try again")]
    KeyContended,
    /// A record has no key, although its condition is on keys.
    #[error("with 'per_key', each record needs a key; nothing was written")]
    ConditionWithoutKey,
    /// A key was sent to another partition than its own.
    #[error(
        "the topic is keyed, and a key of this batch belongs to partition {home}, not to {sent_to}: do not name the \
         partition, and let the client choose it by murmur2 (librdkafka needs partitioner=murmur2_random)"
    )]
    MisplacedKey {
        /// The partition of the request.
        sent_to: PartitionIndex,
        /// The key's partition.
        home: PartitionIndex,
    },
    /// The request is about a key, but the topic has no index.
    #[error(
        "only a topic with keyed=true can be read or written by key: create one with `highwater topic create NAME \
         --config keyed=true`, because an existing topic cannot become keyed"
    )]
    NotKeyed,
    /// Too much of the log had to be read.
    #[error(
        "the search for the key took too long, because the leader is still building its index or the bucket is slow; \
         try again (highwater_key_index_lag shows what is left to index)"
    )]
    KeySearchTooLong,
    /// A file of the index could not be opened or written.
    #[error("the index of keys cannot be used now: {reason}")]
    KeyIndexFailed {
        /// The underlying error.
        reason: String,
    },
    /// The disk is full. Nothing was written.
    #[error(
        "no space for {bytes} bytes on the broker's disk; nothing was written, free disk space and send it again"
    )]
    NoSpace {
        /// Number of bytes to append.
        bytes: u64,
    },
    /// No majority of the replicas has room. Nothing was written.
    #[error(
        "no majority of the partition's replicas has space, because these nodes have a full disk: {}; nothing was \
         written, free disk space and send it again",
        nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
    )]
    FollowersFull {
        /// The followers whose disks are full.
        nodes: Vec<NodeId>,
    },
    /// The disk failed before anything was written.
    #[error("the disk of the partition's leader failed and nothing was written: {reason}")]
    ReserveFailed {
        /// The underlying error.
        reason: String,
    },
    /// The partition's in-flight budget stayed exhausted until the deadline. Nothing was written.
    #[error(
        "the partition is busy: {bytes} bytes found no room before the deadline; nothing was written, send it again later"
    )]
    Busy {
        /// Number of bytes to append.
        bytes: usize,
    },
    /// This node does not lead the partition.
    #[error("this node does not lead the partition; {}", match .leader {
        Some(node) => format!("node {node} does"),
        None => "no leader is known now, try again".to_owned(),
    })]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node is the new leader and does not know the exact high watermark yet.
    #[error("the new leader does not know the high watermark yet; try again")]
    NotServing,
    /// This node leads the partition but has lost its quorum. Another replica might already be the new leader.
    #[error(
        "this node led the partition and has lost contact with a majority of its replicas; \
         try again, another node may lead it soon"
    )]
    CutOff,
    /// The partition has lost so many voters that a majority of the rest would not meet `min.insync.replicas`.
    #[error(
        "only {majority} of the partition's replicas would store the records, but min.insync.replicas is {required}; \
         nothing was written: wait until a new replica has caught up, or lower that setting"
    )]
    TooFewReplicas {
        /// The number of replicas that a write would wait for.
        majority: usize,
        /// The topic's `min.insync.replicas`.
        required: usize,
    },
    /// This leader may still have values whose tombstones other replicas have dropped (C5).
    #[error(
        "the leader has been away, and must compact the records below offset {mark} before it serves them; try again"
    )]
    CompactionBehind {
        /// First offset that can be read now.
        mark: Offset,
    },
    /// An operator asked to compact a topic that keeps all its records.
    #[error(
        "the topic's cleanup.policy does not contain 'compact'; set it only if the newest record of each key is all that you need"
    )]
    NotCompacted,
    /// The offset is outside the log.
    #[error(
        "offset {offset} is outside the log, which has {log_start} (inclusive) to {high_watermark} (exclusive)"
    )]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// First readable offset.
        log_start: Offset,
        /// First offset not yet committed by Raft.
        high_watermark: Offset,
    },
    /// The replica is quarantined because its data is corrupt.
    #[error("the partition is quarantined, it accepts no writes: {reason}")]
    Quarantined {
        /// Description of the corruption.
        reason: String,
    },
    /// The deadline passed after the batch was queued. The batch might still be written.
    #[error("the deadline passed; the batch may or may not be written later")]
    DeadlinePassed,
    /// The write failed after the batch was proposed. The batch might have been written, or might still be
    /// written later.
    #[error("the write failed midway, it may or may not have taken place: {reason}")]
    OutcomeUnknown {
        /// The underlying error.
        reason: String,
    },
    /// The partition has stopped on this node.
    #[error("the partition is stopping on this node; try again")]
    Stopped,
    /// Reading from the segments failed.
    #[error("reading offset {offset} failed: {reason}; the node's log has more")]
    ReadFailed {
        /// Offset at which the read started.
        offset: Offset,
        /// The underlying error.
        reason: String,
    },
    /// The read hit a corrupt segment.
    #[error("offset {offset} cannot be read, its segment is damaged: {reason}; {}", match .is_alone {
        true => "there is no other replica to fetch it from: restore the topic from a backup",
        false => "try again: it is fetched from another replica, unless `highwater cluster status` says that none has it",
    })]
    Damaged {
        /// Offset at which the read started.
        offset: Offset,
        /// Description of the corruption.
        reason: String,
        /// True if there is no other replica from which the segment could be repaired.
        is_alone: bool,
    },
    /// The read hit corrupt batches of the only replica.
    #[error(
        "offsets {offset} to {} are lost: {reason}; there is no other replica to fetch them from: go on reading at \
         offset {next} (a group with `highwater group reset`), or restore the topic from a backup; a queue over this \
         topic goes on after `highwater topic delete-records`, which also deletes the intact records before that offset",
        .next.0 - 1
    )]
    Lost {
        /// Offset at which the read started.
        offset: Offset,
        /// First offset behind the corruption.
        next: Offset,
        /// Description of the corruption.
        reason: String,
    },
    /// The records are in the bucket, or should go there.
    #[error(transparent)]
    Archive(Box<ArchiveError>),
    /// Retention, compaction or another leader came first. Nothing was changed.
    #[error("the partition changed while its records were uploaded; try again")]
    Overtaken,
    /// Restored records could not be stored on this node. They stay readable in the bucket.
    #[error("restored records cannot return to the node: {reason}")]
    ReturnFailed {
        /// The underlying error.
        reason: String,
    },
    /// The active segment could not be closed. It stays in use.
    #[error("closing the segment that ends at offset {offset} failed: {reason}")]
    RollFailed {
        /// Offset that follows the segment's last record.
        offset: Offset,
        /// The underlying error.
        reason: String,
    },
}

/// Explains a topic's limit for batches, and what to do about it.
fn allowed_size(max: usize) -> String {
    match max < highwater_types::limits::BATCH_BYTES_MAX {
        true => format!("the topic's max.message.bytes allows {max}: send smaller batches or raise it"),
        false => {
            format!("no topic allows more than {max}, whatever its max.message.bytes: send smaller batches")
        }
    }
}

impl From<ArchiveError> for PartitionError {
    fn from(error: ArchiveError) -> Self {
        Self::Archive(Box::new(error))
    }
}

impl PartitionError {
    /// Returns the error code to send to clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidBatch(error) => error.code(),
            Self::BatchTooLarge { .. } | Self::StoredBatchTooLarge { .. } => ErrorCode::MessageTooLarge,
            // A retry asks the coordinator again, which knows the reason.
            Self::NotAdmitted | Self::MarkerUnverified => ErrorCode::ConcurrentTransactions,
            Self::PlainBatchInTransaction => ErrorCode::InvalidTransactionState,
            Self::MissingKeys { .. } | Self::MisplacedKey { .. } => ErrorCode::InvalidRecord,
            Self::TimestampOutOfBounds { .. } => ErrorCode::InvalidTimestamp,
            Self::Sequence(error) => error.code(),
            Self::OffsetMismatch { .. } | Self::KeyChanged { .. } | Self::KeyChangeUnknown { .. } => {
                ErrorCode::OffsetMismatch
            }
            Self::Archive(error) => error.code(),
            Self::NoSpace { .. } | Self::FollowersFull { .. } => ErrorCode::NoSpace,
            Self::Busy { .. } | Self::NoRoomToGrow { .. } | Self::TooFewReplicas { .. } => ErrorCode::Throttled,
            Self::NotLeader { leader: Some(_) } => ErrorCode::NotLeader,
            Self::NotLeader { leader: None } | Self::CutOff => ErrorCode::LeaderNotAvailable,
            Self::NotCompacted | Self::NotKeyed | Self::ConditionWithoutKey => ErrorCode::InvalidRequest,
            Self::NotServing => ErrorCode::OffsetNotAvailable,
            Self::OffsetOutOfRange { .. } | Self::KeyDeletionMissed { .. } => ErrorCode::OffsetOutOfRange,
            Self::Quarantined { .. } | Self::Lost { .. } | Self::Damaged { is_alone: true, .. } => {
                ErrorCode::Quarantined
            }
            Self::DeadlinePassed | Self::OutcomeUnknown { .. } => ErrorCode::Timeout,
            // Clients can retry even after a disk failure. The node exits soon afterwards, so the next attempt
            // reaches another replica or the restarted node.
            Self::Stopped
            | Self::Overtaken
            | Self::KeyContended
            | Self::KeySearchTooLong
            | Self::KeyIndexFailed { .. }
            | Self::ReturnFailed { .. }
            | Self::CompactionBehind { .. }
            | Self::Damaged { is_alone: false, .. }
            | Self::ReadFailed { .. }
            | Self::ReserveFailed { .. } => ErrorCode::Unavailable,
            Self::RollFailed { .. } => ErrorCode::Internal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_failed_because_the_disk_is_going_away_is_tried_again() {
        let failed = PartitionError::ReadFailed { offset: Offset(7), reason: "Input/output error".to_owned() };
        assert!(failed.code().is_retriable());
        let failed = PartitionError::ReserveFailed { reason: "Input/output error".to_owned() };
        assert!(failed.code().is_retriable());
    }
}
