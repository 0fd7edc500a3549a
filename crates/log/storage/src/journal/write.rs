//! Stage 4, write: appends commit batches to the journal file and continues in the next file when the current
//! one is full.
//!
//! Invariant: `stated_lsn ≤ durable_lsn < next_lsn`, where `stated_lsn` is the highest LSN marked as durable
//! by a header in the journal.

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use highwater_types::FilePosition;
use parking_lot::Mutex;

use super::backlog::Totals;
use super::compression::Compressor;
use super::current_file::CurrentFile;
use super::disk_rate::DiskRate;
use super::error::JournalError;
use super::frame::{
    COMMIT_BATCH_HEADER_LEN, CommitBatchHeader, FIRST_COMMIT_BATCH_POSITION, FileHeader, Frame, Origin, align,
};
use super::metrics::JournalMetrics;
use super::options::JournalOptions;
use super::position::{Position, Progress, ResumePoint};
use super::spare_files::{JournalFiles, Pace, take_file};
use super::sync::SyncState;
use crate::disk::Disk;

/// The only writer of the journal. The commit loop owns it.
pub(super) struct Writer {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
    files: Arc<Mutex<JournalFiles>>,
    /// Size of a new file, unless a commit batch needs a larger one.
    file_bytes: u64,
    journal_id: u64,
    pub(super) file: CurrentFile,
    generation: u64,
    /// Position of the next commit batch in `file`.
    position: u64,
    pub(super) synced: SyncState,
    stated_lsn: u64,
    pub(super) totals: Totals,
    /// How a file is prepared if there is no spare one.
    pub(super) pace: Pace,
    pub(super) metrics: Arc<JournalMetrics>,
    pub(super) compressor: Compressor,
    pub(super) rate: Arc<Mutex<DiskRate>>,
}

impl Writer {
    /// Creates the first file after startup. The file's header is durable before any commit batch is written.
    /// Otherwise, a power loss could destroy the header but not the commit batches, and the next recovery would
    /// mistake the new file for a continuation of the previous one.
    pub(super) fn begin(
        disk: Arc<dyn Disk>,
        directory: PathBuf,
        files: Arc<Mutex<JournalFiles>>,
        options: &JournalOptions,
        start: &ResumePoint,
    ) -> io::Result<Self> {
        let first_bytes = options.first_file_bytes;
        let mut file = take_file(&*disk, &directory, &files, start.generation, first_bytes, Pace::Fast)?;
        let header = FileHeader {
            generation: start.generation,
            first_lsn: start.next_lsn,
            capacity: file.capacity(),
            journal_id: start.journal_id,
            durable_lsn: start.durable_lsn,
            origin: Origin::Recovery,
        };
        file.write([&header.encode()[..]], 0)?;
        file.sync_data()?;
        Ok(Self {
            compressor: Compressor::new(options, disk.is_simulated()),
            rate: Arc::new(Mutex::new(DiskRate::new(options, disk.is_simulated()))),
            disk,
            directory,
            files,
            file_bytes: options.file_bytes,
            journal_id: start.journal_id,
            file,
            generation: start.generation,
            position: FIRST_COMMIT_BATCH_POSITION,
            synced: SyncState::new(start.next_lsn, start.durable_lsn),
            stated_lsn: start.durable_lsn,
            totals: Totals::default(),
            pace: Pace::Deferred,
            metrics: Arc::default(),
        })
    }

    /// Returns the position of the next commit batch, assuming that it fits in the current file.
    fn next(&self) -> Position {
        let file_position = FilePosition(self.position);
        Position { lsn: self.synced.next_lsn(), generation: self.generation, file_position }
    }

    pub(super) fn progress(&self) -> Progress {
        Progress { next: self.next(), durable_lsn: self.synced.durable_lsn() }
    }

    /// Returns the size of the current file, in bytes.
    pub(super) fn capacity(&self) -> u64 {
        self.file.capacity()
    }

    /// Returns the space left in the current file, in bytes, not counting the header that ends the file.
    pub(super) fn room_in_file(&self) -> u64 {
        self.capacity().saturating_sub(self.position + COMMIT_BATCH_HEADER_LEN as u64)
    }

    /// Writes frames as one commit batch, which is durable after [`Writer::sync`]. If the current file has no
    /// room for it, continues in the next one. `bypassed` bytes have gone to the segments instead.
    pub(super) fn write<'a>(
        &mut self,
        frames: impl Iterator<Item = &'a Frame>,
        bypassed: usize,
    ) -> Result<Position, JournalError> {
        let mut frames: Vec<Cow<'_, Frame>> = frames.map(Cow::Borrowed).collect();
        let (count, len) = (frames.len(), frames.iter().map(|frame| frame.len()).sum::<usize>());
        let before = self.totals.bytes;
        let needed = commit_batch_len(len);
        if needed > self.room_in_file() {
            self.begin_next_file(needed)?;
        }
        // The saved bytes remain as a gap. The journal's size thus still bounds the work of a checkpoint and of a recovery.
        let saved = self.compressor.compress(&mut frames, len);
        let written = self.write_commit_batch(&frames, saved, false)?;
        assert_eq!(
            self.position - written.file_position.0,
            needed,
            "saving bytes does not move the next commit batch"
        );
        self.totals.bytes += bypassed as u64;
        self.totals.direct_bytes += bypassed as u64;
        self.metrics.saved_bytes.fetch_add(saved as u64, Relaxed);
        self.metrics.direct_bytes.fetch_add(bypassed as u64, Relaxed);
        self.metrics.commit_changes.record(count as u64);
        self.metrics.commit_bytes.record(self.totals.bytes - before);
        Ok(written)
    }

    /// Writes a header without frames to record the durable LSN. If the last commit batch of an idle journal
    /// becomes corrupt, this header proves that the batch is not just a torn tail. The header is not synced,
    /// because losing it only means that such corruption goes unnoticed.
    pub(super) fn state_durable_lsn(&mut self) -> Result<(), JournalError> {
        if self.stated_lsn < self.synced.durable_lsn() && self.room_in_file() >= COMMIT_BATCH_HEADER_LEN as u64
        {
            self.write_commit_batch(&[], 0, false)?;
        }
        Ok(())
    }

    /// Continues in the next file although this one has room. The empty commit batch makes the next sync cover its header.
    pub(super) fn leave_file(&mut self) -> Result<(), JournalError> {
        self.begin_next_file(0)?;
        self.write_commit_batch(&[], 0, false).map(drop)
    }

    /// Writes a commit batch at the current position. The file must have room for it.
    fn write_commit_batch(
        &mut self,
        frames: &[Cow<'_, Frame>],
        gap_len: usize,
        last_in_file: bool,
    ) -> Result<Position, JournalError> {
        let body_len: usize = frames.iter().map(|frame| frame.len()).sum();
        let header = CommitBatchHeader {
            generation: self.generation,
            lsn: self.synced.next_lsn(),
            durable_lsn: self.synced.durable_lsn(),
            body_len: u32::try_from(body_len).expect("limits keep a commit batch below 4 GiB"),
            gap_len: u32::try_from(gap_len).expect("limits keep a commit batch below 4 GiB"),
            frames: u32::try_from(frames.len()).expect("limits keep a commit batch below 2^32 frames"),
            body_crc: frames.iter().fold(0, |crc, frame| frame.append_to_crc(crc)),
            last_in_file,
        };
        let head = header.encode(self.journal_id);
        let slices = [&head[..]].into_iter().chain(frames.iter().flat_map(|frame| frame.parts()));
        self.file.write(slices, self.position).map_err(|source| self.write_error(source))?;
        let written = self.next();
        let end = header.end(self.position);
        self.totals.bytes += end - self.position;
        self.position = end;
        self.totals.frames += frames.len() as u64;
        self.synced.note_written(body_len);
        self.assert_invariants();
        self.stated_lsn = self.synced.durable_lsn();
        Ok(written)
    }

    fn assert_invariants(&self) {
        let stated = self.stated_lsn;
        let durable = self.synced.durable_lsn();
        let next = self.synced.next_lsn();
        assert!(
            stated <= durable && durable < next,
            "stated LSN {stated} ≤ durable {durable} < next {next} is broken"
        );
    }

    /// Continues in the next file. The order matters: the next file's name must be durable before the old
    /// file refers to it, and the old file must be durable before anything is written to the next one.
    fn begin_next_file(&mut self, needed: u64) -> Result<(), JournalError> {
        let capacity =
            (FIRST_COMMIT_BATCH_POSITION + needed + COMMIT_BATCH_HEADER_LEN as u64).max(self.file_bytes);
        let generation = self.generation + 1;
        let mut file = take_file(&*self.disk, &self.directory, &self.files, generation, capacity, self.pace)
            .map_err(|source| self.write_error(source))?;
        self.write_commit_batch(&[], 0, true)?;
        self.sync()?;
        let header = FileHeader {
            generation,
            first_lsn: self.synced.next_lsn(),
            capacity: file.capacity(),
            journal_id: self.journal_id,
            durable_lsn: self.synced.durable_lsn(),
            // Only the file created by recovery has `Origin::Recovery`.
            origin: Origin::Continued,
        };
        file.write([&header.encode()[..]], 0).map_err(|source| self.write_error(source))?;
        self.file = file;
        self.generation = generation;
        self.position = FIRST_COMMIT_BATCH_POSITION;
        Ok(())
    }

    fn write_error(&self, source: io::Error) -> JournalError {
        JournalError::Write { lsn: self.synced.next_lsn(), source: Arc::new(source) }
    }
}

/// Returns the space that a commit batch with `body_len` bytes of frames needs in a file.
fn commit_batch_len(body_len: usize) -> u64 {
    align((COMMIT_BATCH_HEADER_LEN + body_len) as u64)
}
