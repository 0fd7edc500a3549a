//! Copies the objects that a restore has borrowed into the partition's own folder, so that their source may expire (B5, B6).

use highwater_archive::{Manifest, ObjectKey, ObjectRecord, Owner, total_bytes};

use super::{Archiver, OBJECTS_PER_STEP_MAX, StepOutcome};
use crate::PartitionError;

impl Archiver {
    /// Returns the size of the objects that belong to another topic or cluster.
    pub fn borrowed_bytes(&self) -> u64 {
        total_bytes(self.borrowed(&self.manifest()))
    }

    /// Copies some borrowed objects into the partition's own folder.
    pub async fn copy_borrowed(&self) -> Result<StepOutcome, PartitionError> {
        let _turn = self.state().turn.lock().await;
        let manifest = self.manifest();
        let archive = self.partition.archive()?;
        let mut change = manifest.next_change();
        let mut borrowed = self.borrowed(&manifest);
        // A lost object stays listed and reported, and does not hold up the others.
        borrowed.retain(|object| archive.loss_of(object).is_none());
        for object in borrowed.iter().take(OBJECTS_PER_STEP_MAX) {
            match archive.copy(object, self.new_key(Owner::Manifest(change.version))?).await {
                Ok(copy) => change.added.push(copy),
                // The copies so far are worth committing. The next step meets the error again.
                Err(_) if !change.added.is_empty() => break,
                Err(error) => return Err(error.into()),
            }
            change.removed.push(object.base_offset());
        }
        if change.added.is_empty() {
            return Ok(StepOutcome::Idle);
        }
        self.commit(change).await?;
        Ok(StepOutcome::Advanced)
    }

    fn borrowed<'a>(&self, manifest: &'a Manifest) -> Vec<&'a ObjectRecord> {
        let Ok(archive) = self.partition.archive() else { return Vec::new() };
        let own = ObjectKey::prefix(archive.cluster(), self.partition.id());
        manifest.objects.iter().filter(|object| !object.key.starts_with(&own)).collect()
    }
}
