//! Appends batches to the log.
//!
//! ```text
//! validated batch ─▶ AppendQueue ─▶ Appender: check sequence, reserve space, propose ─▶ applied ─▶ response
//! ```
//!
//! One appender runs at a time, so producer sequences are checked in the order in which batches are proposed. The
//! appender owns a batch's log space and its share of the in-flight budget until the batch is applied or fails, even if
//! its caller has stopped waiting. A queued append also keeps its caller's [`Memory`] reserved.

mod appender;
mod coalesce;
mod log_append_time;
mod new_append;
mod propose;
mod queue;
mod quorum_timeout;
mod ready_tasks;

use std::sync::Arc;

use highwater_records::{Batch, BatchHeader};
use highwater_types::{Marker, Offset, TimestampMs};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::{Instant, timeout_at};

pub use new_append::NewAppend;
pub use queue::AppendHold;
pub(crate) use queue::AppendQueue;

use crate::error::PartitionError;
use crate::keys::KeyCheck;
use crate::new_record::NewRecord;
use crate::producer_state::FirstSequence;
use crate::topic_codec::Growth;
use crate::transaction_state::OpenTransaction;

/// Result of an append that was committed and applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the caller's first record.
    pub base_offset: Offset,
    /// Timestamp that replaces the producer's timestamps. Set only if the topic uses
    /// `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<TimestampMs>,
    /// First readable offset of the partition.
    pub log_start: Offset,
    /// Whether nothing was appended, because an earlier batch has the same sequences.
    pub is_duplicate: bool,
}

/// A queued append whose outcome is still pending.
#[derive(Debug)]
#[must_use = "the outcome says whether the batch was written"]
pub struct PendingAppend {
    pub(crate) reply: oneshot::Receiver<Result<Appended, PartitionError>>,
    pub(crate) deadline: Instant,
}

impl PendingAppend {
    /// Waits for the outcome until the deadline. Dropping the future does not withdraw the batch.
    ///
    /// # Errors
    /// Returns an error if the batch was not written or its outcome is unknown. After
    /// [`PartitionError::DeadlinePassed`] or [`PartitionError::OutcomeUnknown`], the batch may have been
    /// written already, or may still be written later.
    pub async fn outcome(self) -> Result<Appended, PartitionError> {
        match timeout_at(self.deadline, self.reply).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => {
                Err(PartitionError::OutcomeUnknown { reason: "the partition's appender ended".to_owned() })
            }
            Err(_) => Err(PartitionError::DeadlinePassed),
        }
    }
}

/// Channel for sending the outcome to the caller.
pub(crate) struct Reply {
    sender: oneshot::Sender<Result<Appended, PartitionError>>,
    /// Ends with the outcome, so that neither a slow client nor a partition without a majority keeps it from others.
    memory: Memory,
}

/// What the node's budgets have reserved for an append. All attempts of the append share it.
#[derive(Clone, Default)]
struct Memory {
    _growth: Option<Arc<Growth>>,
    /// For the request that has brought the records.
    _request: Option<Arc<dyn Send + Sync>>,
}

/// A validated append request.
pub(crate) struct Request {
    pub(crate) work: Work,
    /// Cached result of [`Work::bytes`], which iterates over all records.
    pub(crate) bytes: usize,
    /// The murmur2 hashes of its keys, if the topic is keyed.
    pub(crate) key_hashes: Box<[u32]>,
    /// Time at which the caller stops waiting. Requests not proposed by then are rejected.
    pub(crate) deadline: Instant,
    pub(crate) reply: Reply,
    /// The request's share of the partition's in-flight budget.
    pub(crate) permit: OwnedSemaphorePermit,
}

/// What must hold when a batch is proposed.
#[derive(Clone)]
pub(crate) enum Expectation {
    /// The log ends at this offset.
    End(Offset),
    /// Nothing has outdated the writer's search for its keys.
    Keys(Arc<KeyCheck>),
}

/// Data to append.
pub(crate) enum Work {
    /// A batch built by the producer.
    Batch(Batch, FirstSequence, Option<Expectation>),
    /// Individual records, to be combined with records from other requests into one batch.
    Records(Vec<NewRecord>),
    /// A coordinator's decision.
    Marker(Marker),
    /// The abort of a transaction that no coordinator knows.
    AbortOrphan(OpenTransaction),
}

impl Work {
    /// Returns the number of bytes that the request occupies in the in-flight budget. For individual records,
    /// this is an upper bound on their encoded size.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Batch(batch, ..) => batch.size_in_bytes(),
            Self::Marker(_) | Self::AbortOrphan(_) => BatchHeader::LEN,
            Self::Records(records) => records.iter().map(NewRecord::encoded_bytes_max).sum(),
        }
    }
}
