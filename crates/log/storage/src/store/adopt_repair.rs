//! Replaces a corrupt segment with its repaired copy while the node is running.

use std::io;
use std::sync::Arc;

use highwater_types::RaftGroupId;

use super::{Store, StoreError};
use crate::directory::clear_unreadable;
use crate::disk::blocking;
use crate::segment::{RepairOutcome, SegmentRepair};

impl Store {
    /// Replaces a corrupt segment of the group `id` with the repaired copy, and removes the corrupt file's
    /// marker from `quarantine/`. Waits for any running checkpoint. The replacement is durable on return.
    ///
    /// # Errors
    /// Returns an error if the repaired copy is corrupt too
    /// ([`SegmentError::is_damage`](crate::segment::SegmentError::is_damage)). In that case, nothing has
    /// changed, and the segment can be repaired again. After any other error, the process must exit (R2).
    pub async fn adopt_repair(
        &self,
        id: RaftGroupId,
        repair: SegmentRepair,
    ) -> Result<RepairOutcome, StoreError> {
        self.running_journal()?;
        // Wait for any running checkpoint, because it might still be syncing the corrupt file.
        let no_checkpoint = Arc::clone(&self.checkpoints).lock_owned().await;
        let Some(segments) = self.group(id).and_then(|log| log.segments().cloned()) else {
            return Ok(RepairOutcome::SegmentRemoved);
        };
        let disk = Arc::clone(&self.services.disk);
        blocking(&*self.services.disk, move || -> Result<RepairOutcome, StoreError> {
            let _no_checkpoint = no_checkpoint;
            let file = repair.file();
            let adopted = segments.install_repair(repair).map_err(Arc::new)?;
            match clear_unreadable(&*disk, &file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(StoreError::io("clearing the marker of a repaired file")(error))
                }
                _ => Ok(adopted),
            }
        })
        .await
    }
}
