//! Replaces objects without changing their records: copies those that a restore has borrowed, and merges small ones.

use highwater_archive::{Manifest, ObjectKey, ObjectRecord, ObjectWriter, Owner};
use highwater_storage::disk::blocking;

use super::{Archiver, is_worth_merging};
use crate::PartitionError;

/// Uploads and restore points wait for one step.
const OBJECTS_PER_STEP_MAX: usize = 16;

impl Archiver {
    /// Returns the size of the objects that belong to another topic or cluster.
    pub fn borrowed_bytes(&self) -> u64 {
        self.borrowed(&self.manifest()).iter().map(|object| object.file.size).sum()
    }

    /// Copies some borrowed objects into the partition's own folder. Returns whether there were any.
    pub async fn copy_borrowed(&self) -> Result<bool, PartitionError> {
        let _turn = self.state().turn.lock().await;
        let (manifest, archive) = (self.manifest(), self.partition.archive()?);
        let (mut change, mut borrowed, losses) =
            (manifest.next_change(), self.borrowed(&manifest), archive.losses());
        // A lost object stays listed and reported, and does not hold up the others.
        borrowed.retain(|object| !losses.iter().any(|loss| loss.lost_object() == Some(&object.key)));
        for object in borrowed.iter().take(OBJECTS_PER_STEP_MAX) {
            match archive.copy(object, self.new_key(Owner::Manifest(change.version))?).await {
                Ok(copy) => change.added.push(copy),
                Err(_) if !change.added.is_empty() => break,
                Err(error) => return Err(error.into()),
            }
            change.removed.push(object.file.base);
        }
        if change.added.is_empty() { Ok(false) } else { self.commit(change).await.map(|()| true) }
    }

    /// Merges one run of small objects. Returns whether there was one.
    pub async fn merge_small(&self) -> Result<bool, PartitionError> {
        let _turn = self.state().turn.lock().await;
        let manifest = self.manifest();
        let local = manifest.objects_from(manifest.bounds.cold().end);
        let Some(run) =
            self.mergeable(manifest.objects_in(manifest.bounds.cold())).or_else(|| self.mergeable(local))
        else {
            return Ok(false);
        };
        let (mut change, mut batches) = (manifest.next_change(), Vec::new());
        for object in run {
            batches.extend(self.partition.archive()?.download(object).await?.batches);
            change.removed.push(object.file.base);
        }
        let merge = move || {
            let mut writer = ObjectWriter::default();
            batches.into_iter().try_for_each(|batch| writer.append_filtered(batch, |_| true)).map(|()| writer)
        };
        let merged = blocking(self.partition.log().disk(), merge).await?;
        change.added.extend(self.put(Owner::Manifest(change.version), merged).await?);
        self.commit(change).await.map(|()| true)
    }

    fn borrowed<'a>(&self, manifest: &'a Manifest) -> Vec<&'a ObjectRecord> {
        let Ok(archive) = self.partition.archive() else { return Vec::new() };
        let own = ObjectKey::prefix(archive.cluster(), self.partition.id());
        manifest.objects.iter().filter(|object| !object.key.starts_with(&own)).collect()
    }

    fn mergeable<'a>(&self, objects: &'a [ObjectRecord]) -> Option<&'a [ObjectRecord]> {
        let (config, bytes_max) = (self.partition.config(), self.object_bytes());
        // Retention deletes whole objects, so a merge keeps its oldest records for longer.
        let retention_ms = config.retention_ms.filter(|_| config.cleanup_policy.deletes_segments());
        let span_ms_max = retention_ms.map_or(i64::MAX, |retention_ms| config.segment_ms.min(retention_ms / 8));
        (0..objects.len()).map(|first| &objects[first..]).find_map(|rest| {
            let mut bytes = 0;
            let fitting = rest.iter().take(OBJECTS_PER_STEP_MAX).take_while(|object| {
                bytes += object.file.size;
                bytes <= bytes_max
                    && object.file.max_timestamp.saturating_sub(rest[0].file.max_timestamp) <= span_ms_max
            });
            Some(&rest[..fitting.count()]).filter(|run| is_worth_merging(run))
        })
    }
}
