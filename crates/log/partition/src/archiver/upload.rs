//! Decides when records are uploaded, and when they leave the nodes (B2).

use std::ops::Range;
use std::sync::Arc;

use highwater_archive::{Manifest, ManifestChange, ObjectKey, ObjectRecord, ObjectWriter, Owner, PackKey};
use highwater_records::{Batch, RecordsError, split_compacted_batches};
use highwater_storage::disk::blocking;
use highwater_types::Offset;

use super::{Archiver, StepOutcome};
use crate::PartitionError;
use crate::raft_replica::read_failed;

/// Bounds what one read of the log copies, beside the object that it fills.
const READ_BYTES: u64 = 1 << 20;
/// Keeps a step short. It checks each object in the bucket, while the partition's other uploads wait.
const RELEASED_OBJECTS_MAX: usize = 64;

/// A change of the manifest that is due.
struct Step {
    change: ManifestChange,
    /// The records of which one object must be uploaded first.
    upload: Option<Range<Offset>>,
}

impl Archiver {
    /// Returns whether [`Archiver::advance`] has something to do.
    pub fn is_due(&self) -> bool {
        self.next_step(&self.manifest()).is_some()
    }

    /// Returns the end of the uploaded records, if some of them need only a stamp to leave the nodes.
    pub fn end_awaiting_stamp(&self) -> Option<Offset> {
        let manifest = self.manifest();
        let uploaded = manifest.bounds.end;
        (self.releasable_end(&manifest, uploaded)? > self.stamped_end()).then_some(uploaded)
    }

    /// Lets the records below `end` leave the nodes. The bucket must have a stamp that the metadata recorded after
    /// [`Archiver::end_awaiting_stamp`] returned `end`. A copy of the disks then has these records, or sees a fork (B9).
    pub fn note_stamp(&self, end: Offset) {
        self.state().stamped_end.set(self.term, end);
    }

    /// Estimates the size of the records whose upload is due.
    pub fn backlog_bytes(&self) -> u64 {
        let due =
            self.due_records(&self.manifest()).map_or(0, |offsets| self.partition.log().bytes_in(offsets));
        if self.is_cut() { due.max(self.unsaved_bytes()) } else { due }
    }

    /// Estimates the size of the records that a restore point would have to upload now.
    pub fn unsaved_bytes(&self) -> u64 {
        let log = self.partition.log();
        let end = log.watermarks().high_watermark();
        let Some(uploaded) = self.uploaded_end() else { return 0 };
        log.bytes_in(uploaded.max(log.needed_from()).min(end)..end)
    }

    /// Returns the first offset that is not in the bucket, if the partition's records belong there.
    pub fn uploaded_end(&self) -> Option<Offset> {
        let manifest = self.manifest();
        let end = self.state().captured_end.get(self.term).max(manifest.bounds.end);
        self.wants_uploads(&manifest).then_some(end)
    }

    /// Returns whether the manifest is of no more use. [`Archiver::advance`] then closes it, without the bucket.
    pub fn is_needless(&self) -> bool {
        let manifest = self.manifest();
        !self.wants_uploads(&manifest) && manifest.bounds.cold().is_empty()
    }

    /// Uploads at most one object, or moves the manifest's bounds.
    pub async fn advance(&self) -> Result<StepOutcome, PartitionError> {
        let _turn = self.state().turn.lock().await;
        self.advance_in_turn().await
    }

    /// Drops the objects whose records the nodes have too, so that these are uploaded again.
    pub async fn start_over(&self) -> Result<(), PartitionError> {
        let _turn = self.state().turn.lock().await;
        self.start_over_in_turn().await
    }

    async fn start_over_in_turn(&self) -> Result<(), PartitionError> {
        let manifest = self.manifest();
        let archive = self.partition.archive()?;
        self.state().captured_end.clear();
        // Even without an object in the manifest, its new generation outdates the tail.
        self.commit(rewound(&manifest)).await?;
        let prefix = ObjectKey::prefix(archive.cluster(), self.partition.id());
        let kept = self.manifest();
        archive.forget_losses(|key| {
            let is_in_own_pack = PackKey::parse(key).is_some_and(|pack| pack.cluster == archive.cluster());
            let is_still_listed = kept.objects.iter().any(|object| object.key == key);
            (key.starts_with(&prefix) || is_in_own_pack) && !is_still_listed
        });
        Ok(())
    }

    pub(super) async fn advance_in_turn(&self) -> Result<StepOutcome, PartitionError> {
        let manifest = self.manifest();
        let Some(Step { mut change, upload }) = self.next_step(&manifest) else { return Ok(StepOutcome::Idle) };
        // The records of these objects are about to leave the nodes (B2).
        for object in manifest.objects_in(self.partition.replicated_start()..change.bounds.local_start) {
            match self.partition.archive()?.check(object).await {
                Err(error) if error.lost_object().is_some() => {
                    tracing::warn!(partition = %self.partition.id(), %error, "the local records are uploaded again");
                    self.start_over_in_turn().await?;
                    return Ok(StepOutcome::Advanced);
                }
                checked => checked?,
            }
        }
        if let Some(offsets) = upload {
            self.upload_object(offsets, &mut change).await?;
        }
        self.commit(change).await?;
        Ok(StepOutcome::Advanced)
    }

    /// Uploads one object from the start of `offsets`, and adds it to the change.
    async fn upload_object(
        &self,
        mut offsets: Range<Offset>,
        change: &mut ManifestChange,
    ) -> Result<(), PartitionError> {
        // Local retention frees a segment only if an object ends with it.
        let segment = self.partition.log().files().into_iter().find(|file| file.next > offsets.start);
        offsets.end = segment.map_or(offsets.end, |segment| segment.next.min(offsets.end));
        // The records in between were deleted before their upload, so the objects are complete only from here on.
        if offsets.start > change.bounds.end && change.bounds.cold().is_empty() {
            change.bounds.first = offsets.start;
        }
        let (writer, end) = self.read_object(offsets, self.object_bytes()).await?;
        change.bounds.end = end;
        change.added.extend(self.put(Owner::Manifest(change.version), writer).await?);
        Ok(())
    }

    /// Reads local records from the start of a range until an object is full. Also returns where the next one begins.
    pub(super) async fn read_object(
        &self,
        offsets: Range<Offset>,
        bytes_max: u64,
    ) -> Result<(ObjectWriter, Offset), PartitionError> {
        let log = Arc::clone(self.partition.log());
        let mark = self.partition.compaction_goals().mark;
        if offsets.start < mark && log.history().cleanliness().clean_below < mark {
            return Err(PartitionError::CompactionBehind { mark });
        }
        let group = self.partition.inner.replica.clone();
        let read = move || {
            let mut writer = ObjectWriter::default();
            let mut next = offsets.start;
            while next < offsets.end && writer.file().size < bytes_max {
                let from = next;
                let invalid = |error: RecordsError| PartitionError::ReadFailed {
                    offset: from,
                    reason: error.to_string(),
                };
                let read = log
                    .read_records(from, READ_BYTES.min(bytes_max - writer.file().size) as usize)
                    .map_err(|error| read_failed(&group, from, &error))?;
                for batch in read.slices.into_iter().flat_map(split_compacted_batches) {
                    let batch = batch.map_err(invalid)?;
                    let wanted = next..offsets.end;
                    next = next.max(batch.next_offset());
                    append_within(&mut writer, batch, &wanted).map_err(invalid)?;
                }
                if read.next_offset <= from {
                    return Err(PartitionError::Overtaken);
                }
                next = read.next_offset;
            }
            Ok((writer, next.min(offsets.end)))
        };
        blocking(self.partition.log().disk(), read).await
    }

    fn next_step(&self, manifest: &Manifest) -> Option<Step> {
        if self.is_needless() {
            if !manifest.bounds.is_open {
                return None;
            }
            let mut change = rewound(manifest);
            change.bounds.is_open = false;
            return Some(Step { change, upload: None });
        }
        let mut change = manifest.next_change();
        let needed_from = self.needed_from();
        let upload = self.due_records(manifest);
        if !manifest.bounds.is_open {
            // From this entry on, the manifest follows the log start, and holds back the mark of compaction.
            change.bounds.is_open = true;
            return upload.is_some().then_some(Step { change, upload: None });
        }
        // Each change is an entry in the Raft log, so `first` moves only when that frees a whole object.
        if manifest.objects.first().is_some_and(|first| first.next_offset() <= needed_from) {
            change.bounds.first = change.bounds.first.max(needed_from);
        }
        let stamped_end = self.stamped_end();
        if let Some(end) = self.releasable_end(manifest, stamped_end) {
            assert!(end <= stamped_end, "records up to {end} would leave the nodes without a stamp (B9)");
            change.bounds.local_start = end;
        }
        (upload.is_some() || change.bounds != manifest.bounds).then_some(Step { change, upload })
    }

    /// Returns the end of the next records that local retention would drop, which is at most `limit`.
    fn releasable_end(&self, manifest: &Manifest, limit: Offset) -> Option<Offset> {
        let end = self.partition.local_retention_end()?.min(limit);
        // Only whole objects become cold, so that all local records can be uploaded again.
        let local = manifest.objects_from(self.partition.replicated_start()).iter().take(RELEASED_OBJECTS_MAX);
        local.map(ObjectRecord::next_offset).take_while(|next| *next <= end).last()
    }

    fn stamped_end(&self) -> Offset {
        self.state().stamped_end.get(self.term)
    }

    fn wants_uploads(&self, manifest: &Manifest) -> bool {
        // Only newer records in the bucket can supersede the cold ones.
        let compacts_cold_records =
            !manifest.bounds.cold().is_empty() && self.partition.highest_goal() > Offset::ZERO;
        self.options.is_backed_up || self.partition.config().is_tiered() || compacts_cold_records
    }

    /// Returns the records that the bucket lacks, if they fill an object, or if retention or compaction waits for them.
    fn due_records(&self, manifest: &Manifest) -> Option<Range<Offset>> {
        let log = self.partition.log();
        let present = log.watermarks().high_watermark();
        let end = self.state().cut(self.term).map_or(present, |cut| cut.end.min(present));
        let offsets = manifest.bounds.end.max(log.needed_from())..end;
        if offsets.is_empty() || !self.wants_uploads(manifest) {
            return None;
        }
        let expired_end = *self.state().expired_end.lock();
        let awaited =
            self.partition.local_retention_end().max(expired_end).max(Some(self.partition.highest_goal()));
        (awaited > Some(offsets.start) || log.bytes_in(offsets.clone()) >= self.object_bytes())
            .then_some(offsets)
    }
}

/// Returns the change that keeps only the objects with cold records.
fn rewound(manifest: &Manifest) -> ManifestChange {
    let cold = manifest.bounds.cold();
    let end = if cold.is_empty() { Offset::ZERO } else { cold.end };
    let mut change = manifest.next_change();
    let bounds = &mut change.bounds;
    bounds.end = end;
    bounds.first = bounds.first.min(end);
    bounds.clean_below = bounds.clean_below.min(end);
    bounds.keys_removed_below = bounds.keys_removed_below.min(end);
    bounds.generation = bounds.generation.next();
    change
}

/// The log start may be within a batch, and so may the end of another replica's compacted batch.
fn append_within(writer: &mut ObjectWriter, batch: Batch, wanted: &Range<Offset>) -> Result<(), RecordsError> {
    if wanted.contains(&batch.base_offset()) && batch.next_offset() <= wanted.end {
        writer.append(batch)
    } else {
        writer.append_filtered(batch, |record| wanted.contains(&record.offset))
    }
}
