//! One pass of compaction or erasure over a replica, in steps that the caller throttles.
//!
//! 1. Map the keys of the records that no pass has seen. If the map fills up, the pass ends there, and the next one continues.
//! 2. Rewrite history files and segments from oldest to newest. Each new file takes effect on its own.
//! 3. Raise `clean_below`, or `keys_removed_below`.
//!
//! At the first transactional batch, a compaction reads ahead for the markers. It removes aborted batches, and turns committed ones
//! into ordinary ones. A marker then goes like a tombstone.
//!
//! A pass may be dropped at any step. It only removes superseded records, and tombstones whose values an earlier pass has
//! removed (C3), so every state in between is a valid log.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_records::{Batch, EncodedRecord, TransactionScan, split_compacted_batches};
use highwater_types::{Offset, mutant};

use super::HistoryError;
use super::key_map::KeyMap;
use super::pass_map::PassMap;
use super::writer::Writer;
use crate::RaftLog;
use crate::segment::{SegmentError, SegmentInfo};

/// Small enough that the caller can throttle a pass evenly.
const STEP_BYTES: usize = 1 << 20;
/// Limits the memory for aborted transactions to about 16 MiB.
pub const ABORTED_MAX: usize = 1 << 18;

/// What a pass may do.
#[derive(Clone, Copy)]
pub struct PassPlan {
    /// The records below this offset supersede older ones. At most the last stable offset.
    pub clean_below: Offset,
    /// The tombstones below this offset have been readable for long enough.
    pub drop_tombstones_below: Offset,
    /// The erasers below this offset cancel older records. At most the last stable offset. A pass that has to
    /// compact leaves them to the next one.
    pub remove_keys_below: Offset,
    /// Whether small files are merged. Retention deletes whole files, so it would never reach one that gets new records.
    pub merges_files: bool,
    /// Memory for keys, of which each takes 19 bytes.
    pub map_bytes_max: usize,
    /// Must be random, so that nobody can construct keys that collide.
    pub hash_key: [u8; 16],
}

/// The work of one step.
#[derive(Debug, Clone, Copy, Default)]
pub struct PassStep {
    /// About a mebibyte, unless a batch is larger.
    pub read_bytes: u64,
    /// Size of the files that have taken effect. A checkpoint frees those that they replace.
    pub replacing_bytes: u64,
    /// No further step may follow.
    pub is_last: bool,
}

/// A running pass. After an error, drop it.
pub struct Pass {
    log: Arc<RaftLog>,
    version: u64,
    merges_files: bool,
    filter: Filter,
    /// `None` until the first transactional batch.
    transactions: Option<TransactionScan>,
    phase: Phase,
    /// What the current phase has yet to read.
    unread: Range<Offset>,
    inputs: VecDeque<Input>,
    /// Offset after the last record of the history when the pass began.
    files_end: Offset,
    writer: Writer,
    /// The offsets that the writer's unfinished file stands for.
    rewritten: Range<Offset>,
    step: PassStep,
    /// Size of the batches that no earlier pass has seen.
    dirty_bytes: u64,
    /// Size of the rewritten batches minus that of their replacements.
    freed_bytes: i64,
    read_bytes: u64,
    /// Estimate of `read_bytes` at the end of the pass, for the progress that operators see.
    expected_bytes: u64,
}

enum Phase {
    /// Adds the keys of the new records to the map.
    Map,
    /// Finds the outcomes of the transactions from this offset on, where the map then continues.
    FindMarkers(Offset),
    /// Looks for a record that the file at this offset would lose. Without one, the file stays.
    Check(Offset),
    RewriteFile,
    RewriteSegment,
}

/// A history file or a segment that the pass may rewrite.
struct Input {
    /// The first offset in the file. An earlier pass may have moved the start of a segment to the history.
    base: Offset,
    offsets: Range<Offset>,
    /// `None` for a segment.
    file_bytes: Option<u64>,
    /// Whether the input has tombstones that are due.
    is_stale: bool,
}

/// Decides which records survive the pass.
struct Filter {
    map: PassMap,
    log_start: Offset,
    drop_tombstones_below: Offset,
}

impl Filter {
    fn keeps(&self, record: &EncodedRecord<'_>) -> bool {
        let is_early = mutant!(TombstonesDroppedEarly) && record.offset.next() < self.map.offsets().end;
        let is_due = record.is_tombstone && (record.offset < self.drop_tombstones_below || is_early);
        record.offset >= self.log_start && !is_due && !self.map.removes(record)
    }
}

impl PassPlan {
    /// Returns whether a pass would advance or drop a tombstone.
    pub fn is_due(&self, log: &RaftLog) -> bool {
        self.is_compaction_due(log) || self.is_erasure_due(log)
    }

    fn is_erasure_due(&self, log: &RaftLog) -> bool {
        log.history().keys_removed_below() < self.remove_keys_below
    }

    fn is_compaction_due(&self, log: &RaftLog) -> bool {
        let history = log.history();
        let clean_below = history.cleanliness().clean_below;
        clean_below < self.clean_below || history.has_tombstones(Offset::ZERO..self.droppable(log, clean_below))
    }

    /// The last record of the log always stays, because a reader finds the end only by reading it.
    fn droppable(&self, log: &RaftLog, clean_below: Offset) -> Offset {
        self.drop_tombstones_below.min(clean_below).min(Offset(log.watermarks().high_watermark().0 - 1))
    }
}

impl Pass {
    /// Seals the segment in which the pass ends. The rest of it moves to the history unchanged, so that no segment with a
    /// superseded record remains. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if the segment cannot be sealed.
    pub fn begin(log: Arc<RaftLog>, plan: PassPlan) -> Result<Self, HistoryError> {
        let (version, contents) = log.history().current();
        let high_watermark = log.watermarks().high_watermark();
        let log_start = log.needed_from();
        let unseen = |done: Offset, goal: Offset| {
            let end = goal.min(high_watermark).max(done);
            done.max(log_start).min(end)..end
        };
        let (map, drop_tombstones_below) = if plan.is_erasure_due(&log) && !plan.is_compaction_due(&log) {
            let offsets = unseen(contents.keys_removed_below, plan.remove_keys_below);
            (PassMap::of_erasers(offsets, plan.map_bytes_max), Offset::ZERO)
        } else {
            let clean_below = contents.cleanliness.clean_below;
            let keys = KeyMap::new(unseen(clean_below, plan.clean_below), plan.map_bytes_max, &plan.hash_key);
            (PassMap::Compaction(keys), plan.droppable(&log, clean_below))
        };
        let end = map.offsets().end;
        let segments = seal_segments_below(&log, end)?;
        let files = contents.files.iter().map(|file| Input {
            base: file.offsets().start,
            offsets: file.offsets(),
            file_bytes: Some(file.record.size),
            is_stale: file.record.first_tombstone.is_some_and(|first| first < drop_tombstones_below.0),
        });
        let new = segments.iter().filter(|segment| segment.next > contents.end).map(|segment| Input {
            base: segment.base,
            offsets: segment.base.max(contents.end)..segment.next,
            file_bytes: None,
            is_stale: true,
        });
        let inputs: VecDeque<Input> = files.chain(new).collect();
        Ok(Self {
            version,
            merges_files: plan.merges_files,
            transactions: None,
            phase: Phase::Map,
            unread: map.offsets(),
            expected_bytes: log.bytes_in(map.offsets()) + log.bytes_in(log_start..end),
            filter: Filter { map, log_start, drop_tombstones_below },
            inputs,
            files_end: contents.files.last().map_or(Offset::ZERO, |file| file.offsets().end),
            writer: Writer::new(&log),
            rewritten: Offset::ZERO..Offset::ZERO,
            step: PassStep::default(),
            dirty_bytes: 0,
            freed_bytes: 0,
            read_bytes: 0,
            log,
        })
    }

    /// Reads and handles the next batches. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns an error if a file is damaged, the disk is full or fails, or the history has been replaced.
    pub fn step(&mut self) -> Result<PassStep, HistoryError> {
        // Retention goes on during a pass.
        self.filter.log_start = self.log.needed_from();
        if let Phase::Check(start) = self.phase
            && start < self.filter.log_start
        {
            self.rewrite_file_from(start);
        }
        if matches!(self.phase, Phase::FindMarkers(_)) && self.unread.start < self.filter.log_start {
            // The search would miss the deleted markers.
            self.transactions = None;
        }
        self.unread.start = self.unread.start.max(self.filter.log_start);
        if self.unread.is_empty() {
            self.next_input()?;
            return Ok(std::mem::take(&mut self.step));
        }
        let read = self.log.read_records(self.unread.start, STEP_BYTES)?;
        if read.next_offset <= self.unread.start {
            return Err(HistoryError::Outdated);
        }
        self.unread.start = read.next_offset;
        for batch in read.slices.into_iter().flat_map(split_compacted_batches) {
            let batch = batch?;
            self.step.read_bytes += batch.size_in_bytes() as u64;
            if batch.base_offset() >= self.unread.end || self.handle(batch)?.is_break() {
                break;
            }
        }
        self.read_bytes += self.step.read_bytes;
        let percent = 100 * self.read_bytes / self.expected_bytes.max(1);
        self.log.history().state.lock().pass_percent = percent.min(99) as u32;
        Ok(std::mem::take(&mut self.step))
    }

    /// Breaks if the phase has changed, so that the next step reads from another offset.
    fn handle(&mut self, batch: Batch) -> Result<ControlFlow<()>, HistoryError> {
        match self.phase {
            Phase::Map if self.needs_outcome(&batch) && self.transactions.is_none() => {
                self.phase = Phase::FindMarkers(batch.base_offset());
                self.unread = batch.base_offset()..self.log.watermarks().high_watermark();
                return Ok(ControlFlow::Break(()));
            }
            Phase::Map => self.map_keys(&batch)?,
            Phase::FindMarkers(_) => self.find_markers(&batch)?,
            Phase::Check(start) => {
                if self.would_change(&batch)? {
                    self.rewrite_file_from(start);
                    return Ok(ControlFlow::Break(()));
                }
            }
            Phase::RewriteFile | Phase::RewriteSegment => self.rewrite(batch)?,
        }
        Ok(ControlFlow::Continue(()))
    }

    fn map_keys(&mut self, batch: &Batch) -> Result<(), HistoryError> {
        batch.verify()?;
        if !self.is_aborted(batch) {
            self.filter.map.add(batch)?;
        }
        self.dirty_bytes += batch.size_in_bytes() as u64;
        self.unread.end = self.filter.map.offsets().end;
        Ok(())
    }

    fn find_markers(&mut self, batch: &Batch) -> Result<(), HistoryError> {
        batch.verify()?;
        let mapped_end = self.filter.map.offsets().end;
        let scan = self.transactions.get_or_insert_default();
        scan.add(batch, mapped_end);
        if scan.aborted().iter().len() >= ABORTED_MAX {
            self.filter.map.end_at(batch.next_offset());
        }
        if batch.next_offset() >= mapped_end && scan.is_decided() {
            self.unread.end = batch.next_offset();
        }
        Ok(())
    }

    /// Returns whether a rewrite would remove a record of the batch, or take it out of its transaction.
    fn would_change(&self, batch: &Batch) -> Result<bool, HistoryError> {
        if self.is_decided(batch) {
            return Ok(true);
        }
        let unpacked = batch.unpack()?;
        let records = unpacked.records()?;
        Ok(records.iter().any(|record| !self.filter.keeps(record)))
    }

    fn rewrite(&mut self, mut batch: Batch) -> Result<(), HistoryError> {
        let offsets = batch.base_offset()..batch.next_offset();
        // After a snapshot or a repair, the batches may be cut at other offsets.
        if offsets.start < self.rewritten.end || offsets.end > self.unread.end {
            return Err(HistoryError::Outdated);
        }
        self.rewritten.end = offsets.end;
        self.freed_bytes += batch.size_in_bytes() as i64;
        if !self.is_aborted(&batch) && !self.filter.map.removes_all(&batch) {
            if self.is_decided(&batch) {
                batch.verify()?;
                batch = batch.without_transaction();
            }
            self.writer.append(batch, |record| self.filter.keeps(record))?;
        }
        if matches!(self.phase, Phase::RewriteSegment) && self.writer.is_full() {
            self.commit()?;
        }
        Ok(())
    }

    fn is_aborted(&self, batch: &Batch) -> bool {
        self.transactions.as_ref().is_some_and(|scan| scan.aborted().contains(batch))
    }

    /// Returns whether the batch belongs to a transaction whose outcome the pass knows.
    fn is_decided(&self, batch: &Batch) -> bool {
        let is_mapped = batch.next_offset() <= self.filter.map.offsets().end;
        self.is_aborted(batch) || (self.needs_outcome(batch) && is_mapped)
    }

    /// A marker is transactional too, but its records are not a producer's.
    fn needs_outcome(&self, batch: &Batch) -> bool {
        self.filter.map.compacts() && batch.is_transactional() && !batch.is_control()
    }

    fn rewrite_file_from(&mut self, start: Offset) {
        self.phase = Phase::RewriteFile;
        self.unread.start = start;
        self.rewritten = start..start;
    }

    fn next_input(&mut self) -> Result<(), HistoryError> {
        let mapped = self.filter.map.offsets();
        match self.phase {
            Phase::Map => self.inputs.retain(|input| input.base < mapped.end),
            Phase::FindMarkers(start) => {
                if !self.transactions.get_or_insert_default().is_decided() {
                    return Err(HistoryError::OpenTransaction);
                }
                self.phase = Phase::Map;
                self.unread = start..mapped.end;
                return Ok(());
            }
            Phase::Check(_) => {}
            Phase::RewriteFile | Phase::RewriteSegment => self.rewritten.end = self.unread.end,
        }
        let Some(input) = self.inputs.pop_front() else { return self.finish() };
        let size = input.file_bytes.unwrap_or(0);
        let size_max = self.writer.file_bytes;
        let is_merged = self.merges_files && size < size_max / 2;
        if !is_merged || self.writer.size() + size > size_max {
            self.commit()?;
        }
        let start = input.offsets.start;
        // A replacement must not span files that the pass leaves out, and a segment follows all files.
        if input.file_bytes.is_none() && self.rewritten.end < self.files_end {
            self.commit()?;
        }
        if self.rewritten.is_empty() {
            self.rewritten = start..start;
        }
        self.unread = input.offsets;
        self.phase = match input.file_bytes {
            None => Phase::RewriteSegment,
            Some(_) if is_merged || input.is_stale => Phase::RewriteFile,
            Some(_) => Phase::Check(start),
        };
        if matches!(self.phase, Phase::Check(_)) && self.filter.map.removes_nothing() {
            self.unread.start = self.unread.end;
        }
        Ok(())
    }

    /// Puts the writer's file in the place of its inputs.
    fn commit(&mut self) -> Result<(), HistoryError> {
        if self.rewritten.is_empty() {
            return Ok(());
        }
        self.step.replacing_bytes += self.writer.size();
        self.freed_bytes -= self.writer.size() as i64;
        let files = self.writer.finish()?.into_iter().collect();
        self.version = self.log.history().change(self.version, |contents| {
            contents.replace(self.rewritten.clone(), files);
            let tombstones_from = &mut contents.cleanliness.tombstones_from;
            *tombstones_from = self.filter.drop_tombstones_below.max(*tombstones_from);
        })?;
        self.rewritten.start = self.rewritten.end;
        Ok(())
    }

    fn finish(&mut self) -> Result<(), HistoryError> {
        self.commit()?;
        let reached = self.filter.map.offsets().end;
        let log_start = self.log.needed_from();
        let freed_share =
            (self.dirty_bytes > 0).then(|| self.freed_bytes.max(0) as f32 / self.dirty_bytes as f32);
        self.log.history().change(self.version, |contents| {
            // The end moves only if retention has deleted the segments.
            contents.end = contents.end.max(reached.min(log_start));
            if self.filter.map.compacts() {
                contents.cleanliness.clean_below = reached.min(contents.end);
                contents.freed_share = freed_share.or(contents.freed_share);
            } else {
                contents.keys_removed_below = reached.min(contents.end);
            }
        })?;
        self.step.is_last = true;
        Ok(())
    }
}

/// Returns the segments that start below `end`, after sealing the active one if it is among them.
fn seal_segments_below(log: &RaftLog, end: Offset) -> Result<Vec<SegmentInfo>, HistoryError> {
    let segments = log.segments().ok_or(HistoryError::Outdated)?;
    let reached = || segments.segments().into_iter().filter(|segment| segment.base < end);
    let is_open = || reached().any(|segment| !segment.sealed);
    // Sealing also does nothing if an append has just rolled the segment, so look again.
    if is_open() && !segments.seal_active()? && is_open() {
        if segments.is_roll_postponed() {
            return Err(HistoryError::Outdated);
        }
        let directory = crate::layout::group_directory(log.id());
        return Err(SegmentError::io("begin a segment in", directory, ErrorKind::StorageFull.into()).into());
    }
    Ok(reached().collect())
}
