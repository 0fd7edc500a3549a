//! Reads entries, to send them to followers or to apply them after a restart. Unapplied entries are in the
//! tail, applied record batches in segments, and all other applied entries in memory.

use std::sync::Arc;

use highwater_records::BatchHeader;
use highwater_types::{Offset, RaftIndex};

use super::tail::TailEntry;
use super::{LogError, RaftLog};

use crate::entry::{Entry, LogId, Payload};
use crate::segment::{IndexedBatch, LogSlices, SegmentError, Wait};

/// Size of one read from the disk. A reader then gets its first records soon.
const DISK_READ_BYTES_MAX: usize = 8 << 20;

impl RaftLog {
    /// Returns the entries from `start` up to `end` (exclusive). Returns as many as fit in `bytes_max`, but
    /// at least one. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if an entry is purged, missing or unreadable.
    pub fn entries(&self, start: RaftIndex, end: RaftIndex, bytes_max: usize) -> Result<Vec<Entry>, LogError> {
        self.read_entries(Wait::ForDisk, start, end, bytes_max)
    }

    /// Like [`RaftLog::entries`], for async code. Cancel-safe.
    ///
    /// # Errors
    /// Same as [`RaftLog::entries`].
    pub async fn load_entries(
        self: &Arc<Self>,
        start: RaftIndex,
        end: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogError> {
        // A follower usually needs entries that a majority has just stored.
        if let Ok(entries) = self.read_entries(Wait::Never, start, end, bytes_max) {
            return Ok(entries);
        }
        let log = Arc::clone(self);
        self.services.threads.reads.run(move || log.entries(start, end, bytes_max)).await
    }

    /// Like [`SegmentedLog::read`](crate::segment::SegmentedLog::read), for async code. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the first batch is damaged or deleted.
    pub async fn load_batches(
        &self,
        from: Offset,
        below: Offset,
        bytes_max: usize,
    ) -> Result<LogSlices, SegmentError> {
        let Some(segments) = &self.segments else { return Ok(LogSlices::empty(from)) };
        let only_batch = if bytes_max <= BatchHeader::LEN { segments.try_read_one(from, below) } else { None };
        if let Some(read) = only_batch.or_else(|| segments.try_read(from, below, bytes_max)) {
            return Ok(read);
        }
        let segments = Arc::clone(segments);
        self.services
            .threads
            .reads
            .run(move || segments.read(from, below, bytes_max.min(DISK_READ_BYTES_MAX)))
            .await
    }

    /// Runs another read for a client on the threads for reads, which a hung disk cannot multiply. Cancel-safe.
    pub async fn reading<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> T {
        self.services.threads.reads.run(read).await
    }

    fn read_entries(
        &self,
        wait: Wait,
        start: RaftIndex,
        end: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let from_disk = |index| match wait {
            Wait::ForDisk => self.entry(index),
            Wait::Never => Err(self.unreadable(index, "it is not in memory".to_owned())),
        };
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut index = start;
        let mut applied = Vec::new().into_iter();
        while index < end {
            let entry = match applied.next() {
                Some(entry) => entry,
                None => match self.find(index) {
                    Some(TailEntry::InMemory(entry)) => entry,
                    Some(TailEntry::InJournal(_)) => from_disk(index)?,
                    None => {
                        applied =
                            self.read_batches(wait, index, end, bytes_max.saturating_sub(bytes))?.into_iter();
                        applied.next().map_or_else(|| from_disk(index), Ok)?
                    }
                },
            };
            assert_eq!(entry.id.index, index, "group {} reads another entry", self.id);
            bytes += entry.payload.size_bytes();
            if !found.is_empty() && bytes > bytes_max {
                break;
            }
            found.push(entry);
            index = index.next();
        }
        Ok(found)
    }

    /// Reads consecutive batches from the segments in one scan, starting with the entry at `start`. Returns
    /// nothing if this entry is not in a segment.
    fn read_batches(
        &self,
        wait: Wait,
        start: RaftIndex,
        end: RaftIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let Some(segments) = &self.segments else { return Ok(Vec::new()) };
        // Other entries can be between the batches. Stop at the next one, because the caller reads the batches behind it
        // with another call.
        let end = self.state.lock().kept.range(start..end).next().map_or(end, |(index, _)| *index);
        let batches = segments.batches_with(wait, start, end, bytes_max)?;
        let consecutive = (start.0..).zip(batches).take_while(|(index, found)| found.index.0 == *index);
        let entry = |IndexedBatch { index, term, batch }| Entry {
            id: LogId { term, index },
            payload: Payload::Batch(batch),
        };
        Ok(consecutive.map(|(_, found)| entry(found)).collect())
    }

    /// Returns the base offset of a batch that directly follows the entry `id`, even if there is no such batch
    /// yet. Returns `None` if the entry is not in the log or is before the last applied one.
    pub fn offset_after(&self, id: Option<LogId>) -> Option<Offset> {
        let state = self.state.lock();
        match id {
            Some(id) if Some(id) != state.applied => state.tail.offset_after(id),
            _ => (id == state.applied).then(|| state.tail.start_offset()),
        }
    }

    /// Returns the approximate total size of the record batches after `index`, in bytes.
    pub fn bytes_after(&self, index: RaftIndex) -> u64 {
        let applied = self.segments.as_ref().map_or(0, |segments| segments.bytes_after(index));
        applied + self.tail_bytes() as u64
    }

    /// Returns the entry at `index`.
    ///
    /// # Errors
    /// Same as [`RaftLog::entries`].
    pub fn entry(&self, index: RaftIndex) -> Result<Entry, LogError> {
        match self.find(index) {
            Some(TailEntry::InMemory(entry)) => Ok(entry),
            Some(TailEntry::InJournal(entry)) => {
                let read = entry.read(&self.services.disk, &self.services.journal_directory);
                read.or_else(|reason| self.read_moved(index, reason))
            }
            None => self.read_segment(index),
        }
    }

    /// Looks up an entry again after a failed attempt to read it from the journal. The entry may have been
    /// applied or rewritten to a newer journal file since the first lookup, and the old file recycled.
    fn read_moved(&self, index: RaftIndex, reason: String) -> Result<Entry, LogError> {
        match self.find(index) {
            Some(TailEntry::InMemory(entry)) => Ok(entry),
            Some(TailEntry::InJournal(_)) => Err(self.unreadable(index, reason)),
            None => self.read_segment(index),
        }
    }

    /// Returns an entry's term and index without reading the entry, so this works even for a corrupt batch.
    /// Returns `None` if the entry is not in the log.
    pub fn entry_id(&self, index: RaftIndex) -> Option<LogId> {
        let in_memory = self.find(index).map(|entry| entry.id());
        in_memory.or_else(|| {
            let run = self.segments.as_ref()?.locate(index)?.run;
            Some(LogId { term: run.term, index })
        })
    }

    /// Finds an entry that is not in a segment.
    fn find(&self, index: RaftIndex) -> Option<TailEntry> {
        let state = self.state.lock();
        state
            .tail
            .get(index)
            .cloned()
            .or_else(|| state.kept.get(&index).map(|entry| TailEntry::InMemory(Entry::clone(entry))))
    }

    fn read_segment(&self, index: RaftIndex) -> Result<Entry, LogError> {
        let absent = || self.unreadable(index, "it is not in the log".to_owned());
        let segments = self.segments.as_ref().ok_or_else(absent)?;
        let (batch, term) = segments.batch_at_index(index)?.ok_or_else(absent)?;
        Ok(Entry { id: LogId { term, index }, payload: Payload::Batch(batch) })
    }

    fn unreadable(&self, index: RaftIndex, reason: String) -> LogError {
        LogError::Read { group: self.id, index, reason }
    }
}
