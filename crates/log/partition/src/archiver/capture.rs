//! A partition's part in a restore point.
//!
//! The records that do not fill an object yet are the *tail*. Its objects are listed only by restore points. In the manifest,
//! they would add an entry to the Raft log every few minutes, and all checkpoints would carry these until retention.

use highwater_archive::{Manifest, ObjectRecord, ObjectWriter, Owner, PartitionEntry, total_bytes};
use highwater_types::{Offset, PointNumber};
use tokio::time::Instant;

use super::{Archiver, is_worth_merging};
use crate::PartitionError;
use crate::applier::with_goals;

/// How to upload a tail.
#[derive(Debug, Clone, Copy)]
pub struct CaptureOptions {
    /// The number of the restore point.
    pub point: PointNumber,
    /// Objects with fewer bytes are left to the caller, which packs those of several partitions into one upload.
    pub packed_below_bytes: u64,
    /// No upload begins after this time.
    pub until: Instant,
}

/// How far [`Archiver::capture`] has come.
pub enum Capture {
    /// The entry is complete.
    Done,
    /// The caller must make this object durable, add it to the entry's tail, and call again.
    Small(Box<ObjectWriter>),
    /// The caller must call again.
    Busy,
}

impl Archiver {
    /// Returns the entry for a point that only lists the objects in use.
    pub fn inventory(&self) -> PartitionEntry {
        PartitionEntry {
            manifest: Manifest::clone(&self.manifest()),
            ..PartitionEntry::new(self.partition.id())
        }
    }

    /// Uploads the records of an entry from [`Archiver::cut`]. The entry also has the bounds and the tail of the previous
    /// point or attempt. It keeps the progress, even after an error, and any later leader can go on with it.
    pub async fn capture(
        &self,
        entry: &mut PartitionEntry,
        options: CaptureOptions,
    ) -> Result<Capture, PartitionError> {
        let cut = self.renew_hold(entry)?;
        let Ok(_turn) = tokio::time::timeout_at(options.until, self.state().turn.lock()).await else {
            return Ok(Capture::Busy);
        };
        self.check_cut(entry, cut)?;
        // The manifest's uploads come first, because the tail would otherwise upload the same records a second time.
        while self.manifest().bounds.end < cut.end && self.is_due() {
            if options.is_late() {
                return Ok(Capture::Busy);
            }
            self.advance_in_turn().await?;
        }
        let tail_start = self.keep_reusable_tail(entry).await;
        match self.upload_tail(entry, tail_start, options).await? {
            Capture::Done => {}
            unfinished => return Ok(unfinished),
        }
        let manifest = self.manifest();
        let goals = self.partition.compaction_goals();
        // Only the tombstones of an open manifest wait for the bucket (B7).
        let has_missed_tombstones = !entry.manifest.bounds.is_open && goals.mark > tail_start;
        // An earlier change whose answer was lost may have been committed meanwhile.
        if has_missed_tombstones || !self.continues_manifest(entry) {
            return Ok(Capture::Busy);
        }
        // The cut is checked again, because the hold or the term may have ended during the uploads.
        self.check_cut(entry, cut)?;
        self.partition.end_hold();
        self.state().captured_end.set(self.term, cut.end);
        // The objects are compacted up to these goals, not those of the cut.
        entry.state = with_goals(&entry.state, goals).expect("the state was decoded before");
        entry.manifest = Manifest::clone(&manifest);
        entry.term = self.term;
        Ok(Capture::Done)
    }

    /// Keeps the hold of an entry that waits for its turn, and tells a new leader what is uploaded.
    pub fn await_capture(&self, entry: &PartitionEntry) {
        // `capture` reports the error.
        let _ = self.renew_hold(entry);
        self.note_uploaded(entry);
    }

    /// Fits the entry's tail to the present manifest, and returns the offset at which it begins.
    async fn keep_reusable_tail(&self, entry: &mut PartitionEntry) -> Offset {
        let bounds = self.manifest().bounds;
        let tail_start = entry.start.max(bounds.end);
        let is_usable = self.continues_manifest(entry)
            && (!entry.is_unverified || self.has_written(&entry.tail, tail_start).await);
        if !is_usable {
            entry.tail.clear();
        }
        entry.tail = self.reusable(std::mem::take(&mut entry.tail), entry.start, entry.end);
        entry.manifest.bounds = bounds;
        entry.is_unverified = false;
        self.note_uploaded(entry);
        tail_start
    }

    /// Returns [`Capture::Done`] once the tail reaches the entry's end.
    async fn upload_tail(
        &self,
        entry: &mut PartitionEntry,
        tail_start: Offset,
        options: CaptureOptions,
    ) -> Result<Capture, PartitionError> {
        let mut next = entry.tail.last().map_or(tail_start, ObjectRecord::next_offset);
        while next < entry.end {
            if options.is_late() {
                return Ok(Capture::Busy);
            }
            let (writer, end) = self.read_object(next..entry.end, self.tail_object_bytes()).await?;
            if (1..options.packed_below_bytes).contains(&writer.file().size) {
                return Ok(Capture::Small(Box::new(writer)));
            }
            entry.tail.extend(self.put(Owner::RestorePoint(options.point), writer).await?);
            self.note_uploaded(entry);
            next = end;
        }
        Ok(Capture::Done)
    }

    /// Lets the backlog and retention count the entry's tail as uploaded.
    fn note_uploaded(&self, entry: &PartitionEntry) {
        match entry.tail.last() {
            Some(last) if self.continues_manifest(entry) => {
                self.state().captured_end.set(self.term, last.next_offset())
            }
            _ => self.state().captured_end.clear(),
        }
    }

    /// Returns whether the entry's tail still begins where the manifest ends.
    fn continues_manifest(&self, entry: &PartitionEntry) -> bool {
        let present = self.manifest().bounds;
        entry.manifest.bounds.generation == present.generation && entry.manifest.bounds.end == present.end
    }

    /// A slow link gets smaller objects, because a call can report its progress only between two uploads.
    fn tail_object_bytes(&self) -> u64 {
        let link_bytes = self.partition.archive().map_or(u64::MAX, |archive| archive.uplink().object_bytes());
        self.object_bytes().min(link_bytes)
    }

    /// Returns whether a tail ends with records of this log. A copy of the cluster's disks may have written the draft.
    async fn has_written(&self, tail: &[ObjectRecord], start: Offset) -> bool {
        let Some(last) = tail.last() else { return true };
        let offsets = start.max(last.base_offset())..last.next_offset();
        let Ok((writer, _)) = self.read_object(offsets, u64::MAX).await else { return false };
        writer.finish(String::new()).is_some_and(|(own, _)| own.file.index_crc == last.file.index_crc)
    }

    /// Returns the objects of the previous tail that need not be uploaded again. Many small ones make way for a larger one.
    fn reusable(&self, mut tail: Vec<ObjectRecord>, start: Offset, end: Offset) -> Vec<ObjectRecord> {
        tail.retain(|object| object.next_offset() > start);
        let Some(last) = tail.last() else { return tail };
        let tail_end = last.next_offset();
        // With `durability=memory`, the log may have lost these records, and given their offsets to others.
        let last_term = last.terms().next_back().map(|(term, _)| term);
        if tail_end > end || self.partition.log().term_at(tail_end.plus(-1)) != last_term {
            return Vec::new();
        }
        let is_merged =
            |run: &[ObjectRecord]| is_worth_merging(run) && total_bytes(run) < self.tail_object_bytes();
        if tail_end < end
            && let Some(kept) = (0..tail.len()).find(|first| is_merged(&tail[*first..]))
        {
            tail.truncate(kept);
        }
        tail
    }
}

impl CaptureOptions {
    fn is_late(self) -> bool {
        Instant::now() >= self.until
    }
}
