//! Brings restored records back to the nodes. Each replica downloads them on its own, newest first, so that its log never has a
//! gap. The manifest lists them as cold until all replicas have them.

use std::sync::Arc;

use highwater_archive::{Manifest, ObjectRecord, total_bytes};
use highwater_records::Batch;
use highwater_storage::disk::blocking;
use highwater_storage::history::{Cleanliness, HistoryError};
use highwater_types::Offset;

use super::Archiver;
use crate::{Partition, PartitionError};

impl Partition {
    /// Returns whether restored records belong on the nodes, and some replica may still lack them.
    pub fn is_returning(&self) -> bool {
        self.returning_manifest().is_some()
    }

    /// Returns whether this replica has all records on its disk.
    pub fn has_all_records(&self) -> bool {
        self.local_start() <= self.log_start()
    }

    /// Returns the size of the objects that this replica has yet to download.
    pub fn returning_bytes(&self) -> u64 {
        let Some(manifest) = self.returning_manifest() else { return 0 };
        let lacking = manifest.bounds.cold().start..self.local_start();
        total_bytes(manifest.objects_in(lacking))
    }

    /// Downloads the object before this replica's first record, and returns its size. The next checkpoint makes this durable.
    ///
    /// # Errors
    /// Returns [`PartitionError::Overtaken`] if there is nothing to do now, or an error of the bucket or the disk.
    pub async fn return_object(&self) -> Result<u64, PartitionError> {
        // The objects of any later manifest are compacted up to this mark (B7).
        let mark = self.compaction_goals().mark;
        let manifest = self.returning_manifest().ok_or(PartitionError::Overtaken)?;
        let source = Cleanliness {
            clean_below: mark.max(manifest.bounds.clean_below),
            tombstones_from: self.compaction_goals().drop_tombstones_below,
        };
        let cold = manifest.bounds.cold();
        let end = self.local_start();
        // After a snapshot, the log start can be ahead of the manifest.
        if end <= cold.start || end > cold.end {
            return Err(PartitionError::Overtaken);
        }
        let (start, batches) = match manifest.objects_in(cold.start..end).last() {
            Some(object) => (cold.start.max(object.base_offset()), self.download(object).await?),
            None => (cold.start, Vec::new()),
        };
        let bytes: u64 = batches.iter().map(|batch| batch.size_in_bytes() as u64).sum();
        let (log, keys_removed_below) = (Arc::clone(self.log()), manifest.bounds.keys_removed_below);
        match blocking(self.log().disk(), move || log.prepend(start..end, batches, source, keys_removed_below))
            .await
        {
            Ok(()) => Ok(bytes),
            Err(HistoryError::Outdated | HistoryError::Incompatible) => Err(PartitionError::Overtaken),
            Err(error) => Err(PartitionError::ReturnFailed { reason: error.to_string() }),
        }
    }

    /// The records of a tiered topic do not return, because local retention would drop them again.
    fn returning_manifest(&self) -> Option<Arc<Manifest>> {
        self.manifest()
            .filter(|manifest| manifest.bounds.may_return() && !self.config().is_remote_storage_enabled)
    }

    async fn download(&self, object: &ObjectRecord) -> Result<Vec<Batch>, PartitionError> {
        let archive = self.archive()?;
        let downloaded = archive.download(object).await;
        // The manifest of a follower may list an object that has been replaced and deleted since.
        if downloaded.is_err() && self.inner.serving_status().is_err() {
            archive.forget_losses(|key| key == object.key);
        }
        Ok(downloaded?.batches)
    }
}

impl Archiver {
    /// Declares that no record is cold. Each node must have confirmed in this term that its replica has them all durably.
    pub async fn end_return(&self) -> Result<(), PartitionError> {
        let _turn = self.state().turn.lock().await;
        let mut change = self.partition.returning_manifest().ok_or(PartitionError::Overtaken)?.next_change();
        change.bounds.local_start = Offset::ZERO;
        change.bounds.has_returned = true;
        self.commit(change).await
    }
}
