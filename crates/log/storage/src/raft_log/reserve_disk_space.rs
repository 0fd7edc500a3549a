//! Reserves disk space for a record batch before it is proposed, or rejects the batch if the disk is full
//! (R3). Running out of space during an append would stop the Raft group.

use std::sync::Arc;

use super::RaftLog;
use crate::FreeSpace;
use crate::journal::Capacity;
use crate::segment::SegmentError;

/// Maximum journal overhead per entry, in bytes.
const ENTRY_OVERHEAD_BYTES: u64 = 256;

/// Error returned when space cannot be reserved.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReserveError {
    /// The disk is full. Nothing was written.
    #[error("no space left on the disk for {bytes} bytes; free some space and producing resumes by itself")]
    NoSpace {
        /// Requested size, in bytes.
        bytes: u64,
    },
    /// The journal is waiting for a checkpoint or a new file. Retry after [`RaftLog::room_changed`].
    #[error("the journal is busy")]
    Busy,
    /// The group is quarantined.
    #[error("the group is quarantined: {0}")]
    Quarantined(String),
    /// Disk I/O failed.
    #[error("reserving space failed: {0}")]
    Failed(String),
}

/// Journal and segment space reserved for one record batch. Released on drop.
pub struct Reservation {
    log: Arc<RaftLog>,
    journal_bytes: u64,
    segment_bytes: u64,
}

impl RaftLog {
    /// Allocates space in the segment, so that reserving `bytes` bytes does not have to wait for the disk. Cancel-safe.
    pub async fn make_room(&self, bytes: usize) {
        let bytes = bytes as u64;
        let Some(segments) = self.segments.as_ref().filter(|segments| !segments.has_room(bytes)) else {
            return;
        };
        let (segments, turn) = (Arc::clone(segments), Arc::clone(&self.allocating).lock_owned().await);
        let allocate = move || {
            let _turn = turn;
            // The reservation that follows reports a failure.
            if segments.reserve(bytes).is_ok() {
                segments.release(bytes);
            }
        };
        self.services.threads.allocations.run(allocate).await;
    }

    /// Waits until no [`RaftLog::make_room`] uses the disk, even if its caller is gone. It could create a deleted
    /// folder again.
    pub(crate) async fn until_allocated(&self) {
        drop(self.allocating.lock().await);
    }

    /// Reserves space for a record batch of `bytes` bytes.
    ///
    /// # Errors
    /// Returns an error, and reserves nothing, if the space is not available (see [`ReserveError`]).
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, ReserveError> {
        self.reserve_in(bytes, FreeSpace::AboveReserve)
    }

    /// Like [`RaftLog::reserve`], in the `usable` space.
    ///
    /// # Errors
    /// As for [`RaftLog::reserve`].
    pub fn reserve_in(self: &Arc<Self>, bytes: usize, usable: FreeSpace) -> Result<Reservation, ReserveError> {
        let reserved = self.reserve_room(bytes, usable);
        if matches!(reserved, Err(ReserveError::NoSpace { .. })) {
            *self.services.refused_at.lock() = Some(tokio::time::Instant::now());
        }
        reserved
    }

    fn reserve_room(self: &Arc<Self>, bytes: usize, usable: FreeSpace) -> Result<Reservation, ReserveError> {
        if let Some(reason) = self.quarantine() {
            return Err(ReserveError::Quarantined(reason.to_owned()));
        }
        let Some(journal) = self.services.journal.get() else {
            return Err(ReserveError::Busy);
        };
        let segment_bytes = bytes as u64;
        let journal_bytes = segment_bytes + ENTRY_OVERHEAD_BYTES;
        match journal.reserve(journal_bytes, usable) {
            Capacity::Reserved => {}
            Capacity::Busy => return Err(ReserveError::Busy),
            Capacity::Full => {
                return Err(ReserveError::NoSpace { bytes: journal_bytes });
            }
        }
        let mut reservation = Reservation { log: self.clone(), journal_bytes, segment_bytes: 0 };
        if let Some(segments) = &self.segments {
            segments.reserve_in(segment_bytes, usable).map_err(|error| match error {
                SegmentError::NoSpace { .. } => ReserveError::NoSpace { bytes: segment_bytes },
                // The process is out of file descriptors.
                transient if transient.is_transient() => ReserveError::Busy,
                other => {
                    // Request a checkpoint to find out whether the disk is failing. If it is, the checkpoint
                    // fails and the node stops. Without this request, the node could remain the leader but
                    // never accept a record.
                    journal.request_checkpoint();
                    ReserveError::Failed(other.to_string())
                }
            })?;
            reservation.segment_bytes = segment_bytes;
        }
        Ok(reservation)
    }

    fn release(&self, journal_bytes: u64, segment_bytes: u64) {
        if let (Some(journal), true) = (self.services.journal.get(), journal_bytes > 0) {
            journal.release(journal_bytes);
        }
        if let (Some(segments), true) = (&self.segments, segment_bytes > 0) {
            segments.release(segment_bytes);
        }
    }

    /// Waits until more space might be available. Changes before the first poll are missed. Cancel-safe.
    pub async fn room_changed(&self) {
        if let Some(journal) = self.services.journal.get() {
            journal.room_changed().await;
        }
    }
}

impl Reservation {
    /// Shrinks the reservation to `bytes`, the size of the record batch. Call this once the size is known.
    pub fn trim(&mut self, bytes: usize) {
        let bytes = bytes as u64;
        let journal_surplus = self.journal_bytes.saturating_sub(bytes + ENTRY_OVERHEAD_BYTES);
        let segment_surplus = self.segment_bytes.saturating_sub(bytes);
        self.journal_bytes -= journal_surplus;
        self.segment_bytes -= segment_surplus;
        self.log.release(journal_surplus, segment_surplus);
    }

    /// Releases the space in the journal, once the batch has been written there.
    pub fn journaled(&mut self) {
        self.log.release(std::mem::take(&mut self.journal_bytes), 0);
    }

    /// Ends the reservation of a batch that has been applied. The batch now occupies the reserved space in its
    /// segment, so the size of the reservation must match it exactly (see [`Reservation::trim`]).
    pub fn consumed(mut self) {
        self.segment_bytes = 0;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.log.release(self.journal_bytes, self.segment_bytes);
    }
}
