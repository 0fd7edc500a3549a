//! Compares a survivor's manifest with the bucket, and mends it with what the lost replicas have left there (B10).
//!
//! The records of a replaced object go into a new one, because each object must be listed first by the owner in its key (B4).

use std::ops::Range;

use highwater_archive::{MissingObject, ObjectWriter, Owner};
use highwater_records::{Batch, RecordsError};
use highwater_storage::disk::blocking;
use highwater_types::Offset;

use super::{Archiver, StepOutcome};
use crate::PartitionError;

impl Archiver {
    /// Returns whether [`Archiver::check_recovered`] has something to do.
    pub fn needs_check(&self) -> bool {
        self.manifest().bounds.needs_check
    }

    /// Replaces the missing objects. One whose records are nowhere stays listed, and is reported as lost.
    pub async fn check_recovered(&self) -> Result<StepOutcome, PartitionError> {
        let manifest = self.manifest();
        let archive = self.partition.archive()?;
        let missing = archive.missing_objects(self.partition.id(), &manifest).await?;
        let cold = manifest.bounds.cold();
        if missing.iter().any(|missing| missing.object.next_offset() > cold.end.max(cold.start)) {
            self.start_over().await?;
        }
        for missing in missing.iter().filter(|missing| missing.object.base_offset() < cold.end) {
            if !missing.replacements.is_empty() {
                self.replace(missing).await?;
            } else if missing.object.next_offset() > cold.start {
                let error = archive.check(&missing.object).await.err();
                tracing::error!(partition = %self.partition.id(), offsets = ?missing.object.file.offsets(), ?error, "the bucket no longer has these records; if they were deleted before the recovery, delete them again");
            }
        }
        let _turn = self.state().turn.lock().await;
        let mut change = self.manifest().next_change();
        change.bounds.needs_check = false;
        self.commit(change).await?;
        Ok(StepOutcome::Advanced)
    }

    async fn replace(
        &self,
        MissingObject { object, replacements }: &MissingObject,
    ) -> Result<(), PartitionError> {
        let archive = self.partition.archive()?;
        let mut batches = Vec::new();
        for replacement in replacements {
            batches.extend(archive.download(replacement).await?.batches);
        }
        let offsets = object.file.offsets();
        let writer = blocking(self.partition.log().disk(), move || records_in(&offsets, batches)).await?;
        let _turn = self.state().turn.lock().await;
        let manifest = self.manifest();
        // Retention may have dropped it meanwhile.
        if manifest.objects.contains(object) {
            let mut change = manifest.next_change();
            change.removed.push(object.base_offset());
            change.added.extend(self.put(Owner::Manifest(change.version), writer).await?);
            self.commit(change).await?;
        }
        archive.forget_losses(|key| key == object.key);
        Ok(())
    }
}

fn records_in(offsets: &Range<Offset>, batches: Vec<Batch>) -> Result<ObjectWriter, RecordsError> {
    let mut writer = ObjectWriter::default();
    let overlaps = |batch: &Batch| batch.base_offset() < offsets.end && batch.next_offset() > offsets.start;
    for batch in batches.into_iter().filter(overlaps) {
        writer.append_filtered(batch, |record| offsets.contains(&record.offset))?;
    }
    Ok(writer)
}
