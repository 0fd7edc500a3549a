//! Decides which small objects are merged, which keeps the manifest short. A merge changes no record.

use highwater_archive::{ObjectRecord, ObjectWriter, Owner};
use highwater_records::{Batch, RecordsError};
use highwater_storage::disk::blocking;

use super::{Archiver, OBJECTS_PER_STEP_MAX, StepOutcome, is_worth_merging};
use crate::PartitionError;

/// A merge keeps the oldest records of a run for up to this part of `retention.ms` longer.
const MERGED_AGE_ONE_IN: i64 = 8;

impl Archiver {
    /// Merges one run of small objects, if there is one.
    pub async fn merge_small(&self) -> Result<StepOutcome, PartitionError> {
        let _turn = self.state().turn.lock().await;
        let manifest = self.manifest();
        // No object may have both cold and local records.
        let cold = manifest.objects_in(manifest.bounds.cold());
        let local = manifest.objects_from(manifest.bounds.local_start);
        let Some(run) = self.mergeable(cold).or_else(|| self.mergeable(local)) else {
            return Ok(StepOutcome::Idle);
        };
        let mut change = manifest.next_change();
        let mut batches = Vec::new();
        for object in run {
            batches.extend(self.partition.archive()?.download(object).await?.batches);
            change.removed.push(object.base_offset());
        }
        let merged = blocking(self.partition.log().disk(), move || merge(batches)).await?;
        change.added.extend(self.put(Owner::Manifest(change.version), merged).await?);
        self.commit(change).await?;
        Ok(StepOutcome::Advanced)
    }

    fn mergeable<'a>(&self, objects: &'a [ObjectRecord]) -> Option<&'a [ObjectRecord]> {
        let config = self.partition.config();
        let bytes_max = self.object_bytes();
        // Retention deletes whole objects, so a merge keeps its oldest records for longer.
        let span_ms_max = match config.retention_ms {
            Some(retention_ms) if config.cleanup_policy.deletes_segments() => {
                config.segment_ms.min(retention_ms / MERGED_AGE_ONE_IN)
            }
            _ => i64::MAX,
        };
        (0..objects.len())
            .map(|first| longest_run(&objects[first..], bytes_max, span_ms_max))
            .find(|run| is_worth_merging(run))
    }
}

/// Returns as many of the first objects as one merged object can hold.
fn longest_run(objects: &[ObjectRecord], bytes_max: u64, span_ms_max: i64) -> &[ObjectRecord] {
    let mut bytes = 0;
    let fitting = objects.iter().take(OBJECTS_PER_STEP_MAX).take_while(|object| {
        bytes += object.file.size;
        let span_ms = object.file.max_timestamp.saturating_sub(objects[0].file.max_timestamp);
        bytes <= bytes_max && span_ms <= span_ms_max
    });
    &objects[..fitting.count()]
}

fn merge(batches: Vec<Batch>) -> Result<ObjectWriter, RecordsError> {
    let mut writer = ObjectWriter::default();
    for batch in batches {
        // Unlike `append`, this counts the tombstones, which compaction must still find.
        writer.append_filtered(batch, |_| true)?;
    }
    Ok(writer)
}
