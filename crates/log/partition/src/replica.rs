//! [`Replica`]: the partition's interface to its Raft group and log.
//!
//! [`RaftGroup`](highwater_consensus::RaftGroup) is the only production implementation. Tests use a fake
//! replica that can delay or reject proposals and lose its leadership on command. All errors are
//! [`PartitionError`]s, so that callers do not depend on the layers below.

use std::future::Future;
use std::time::Duration;

pub use highwater_consensus::{Proposal, RaftGroupStatus};
use highwater_storage::Watermarks;
use highwater_storage::segment::{LogSlices, SegmentInfo};
use highwater_types::{NodeId, Offset, Term, TimestampMs};
use tokio::sync::watch;

use crate::error::PartitionError;

/// Reason why log space could not be reserved. Nothing was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoRoom {
    /// The journal has no space right now: a checkpoint or a new journal file is in progress. Retry soon.
    Busy,
    /// The disk is full or has failed. No space will be available until an operator intervenes.
    Refused(PartitionError),
}

/// A partition's replica on this node.
pub trait Replica: Send + Sync + 'static {
    /// Log space for one batch. Dropping the reservation frees the space.
    type Reservation: Send + 'static;
    /// Completes when the entry is applied or fails. Resolves to the base offset for a batch, or to `None`
    /// for a command. Dropping the handle does not withdraw the entry.
    type Handle: Future<Output = Result<Option<Offset>, PartitionError>> + Send + Unpin + 'static;

    /// Allocates disk space, so that [`Replica::reserve`] does not have to wait for the disk. Cancel-safe.
    fn make_room(&self, bytes: usize) -> impl Future<Output = ()> + Send;

    /// Reserves log space for a batch (R3).
    ///
    /// # Errors
    /// Returns an error if there is no space.
    fn reserve(&self, bytes: usize) -> Result<Self::Reservation, NoRoom>;

    /// Returns the followers whose disks are full, if no majority could store a batch without them.
    fn blocking_full_disks(&self) -> Option<Vec<NodeId>> {
        None
    }

    /// Lets full followers delete the records below `offset` before that is committed (R29).
    fn announce_start(&self, _offset: Offset) {}

    /// Waits until space might be available again. Call this after [`NoRoom::Busy`]. Cancel-safe.
    fn room_changed(&self) -> impl Future<Output = ()> + Send;

    /// Proposes entries in the given order and returns a handle for each. On return, all entries are in the
    /// Raft group's queue. If `term` is set, each entry is appended in that term or not at all.
    ///
    /// After a batch has failed, all later batches fail too, until the caller has received the error from the
    /// failed batch's handle.
    fn propose_many(
        &self,
        term: Option<Term>,
        proposals: Vec<Proposal<Self::Reservation>>,
    ) -> impl Future<Output = Vec<Self::Handle>> + Send;

    /// Returns the current status of the Raft group.
    fn status(&self) -> RaftGroupStatus;

    /// Returns a receiver for status changes. It is not notified when a leader loses or regains its quorum.
    fn watch(&self) -> watch::Receiver<RaftGroupStatus>;

    /// Waits until this node can serve or is no longer the leader, or until the Raft group has stopped.
    /// Cancel-safe.
    fn until_settled(&self) -> impl Future<Output = ()> + Send;

    /// Returns whether this node has been without a quorum for at least `time`.
    fn lacks_majority_for(&self, time: Duration) -> bool;

    /// Returns the time that a commit spends in the network.
    fn round_trip(&self) -> Duration;

    /// Returns the log start and the high watermark.
    fn watermarks(&self) -> Watermarks;

    /// Returns true if committed batches are readable. They are unreadable if the replica is quarantined
    /// because its segments could not be opened.
    fn is_readable(&self) -> bool;

    /// Returns the offset below which no record has an older one with its key.
    fn clean_below(&self) -> Offset;

    /// Returns the offset below which no eraser has an older record with its key.
    fn keys_removed_below(&self) -> Offset;

    /// Like [`Replica::read`] for an offset in the compacted history, whose batches may have gaps. Returns `None` for other
    /// offsets.
    fn read_history(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> impl Future<Output = Option<Result<LogSlices, PartitionError>>> + Send;

    /// Reads whole batches, starting with the one that contains `from` and ending before `below`. Returns at
    /// most `bytes_max` bytes, but always the whole first batch. Their checksums are verified.
    ///
    /// # Errors
    /// Returns an error such as [`PartitionError::ReadFailed`] if the data could not be read, for example
    /// because the segment has just been deleted.
    fn read(
        &self,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> impl Future<Output = Result<LogSlices, PartitionError>> + Send;

    /// Returns the first offset in `from .. below` with a timestamp at or after `time`, and that timestamp
    /// (R9).
    ///
    /// # Errors
    /// Returns an error such as [`PartitionError::ReadFailed`] if the segments could not be read.
    fn offset_for_time(
        &self,
        time: TimestampMs,
        from: Offset,
        below: Offset,
    ) -> Result<Option<(Offset, TimestampMs)>, PartitionError>;

    /// Returns the latest timestamp in the segments and the first offset that has it. This offset can be below
    /// the log start if the log start is inside a segment.
    ///
    /// # Errors
    /// Returns an error such as [`PartitionError::ReadFailed`] if the segments could not be read.
    fn max_timestamp(&self) -> Result<Option<(Offset, TimestampMs)>, PartitionError>;

    /// Returns the term of the batch that contains `offset`, or `None` if the segments contain no such batch.
    fn term_at(&self, offset: Offset) -> Option<Term>;

    /// Returns the highest term in the segments that is at most `term`, and the offset after the last batch of
    /// that term. Returns `None` if all terms in the segments are higher than `term`.
    fn end_offset_for_term(&self, term: Term) -> Option<(Term, Offset)>;

    /// Returns the history files and segments, oldest first. Only the last one is writable.
    fn segments(&self) -> Vec<SegmentInfo>;

    /// Returns the total size of all segments in bytes.
    fn size_bytes(&self) -> u64;

    /// Returns the sorted offset ranges of corrupt segments, with exclusive ends.
    fn damaged(&self) -> Vec<(Offset, Offset)> {
        Vec::new()
    }

    /// Closes the last segment if it is older than the topic's `segment.ms`. Returns true if it was closed.
    ///
    /// # Errors
    /// Returns [`PartitionError::RollFailed`] if the segment could not be closed. The segment then stays in
    /// use.
    fn roll_if_expired(&self, now: TimestampMs) -> Result<bool, PartitionError>;
}
