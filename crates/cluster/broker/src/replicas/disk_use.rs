//! Measures the disk of this node, and what replicas take of it.

use std::sync::Arc;

use highwater_controller::DiskUse;
use highwater_storage::disk::blocking;
use highwater_types::{PartitionId, PartitionIndex, RaftGroupId, TopicId};

use super::LocalReplicas;

impl LocalReplicas {
    /// Returns how full the disk is. A disk that cannot be measured has the size 0, and is not full.
    pub(crate) async fn disk_use(&self) -> DiskUse {
        let store = self.host.store();
        let disk = Arc::clone(store.disk());
        match blocking(&**store.disk(), move || (disk.total_bytes(), disk.free_bytes())).await {
            (Ok(total_bytes), Ok(free)) => DiskUse {
                total_bytes,
                used_bytes: total_bytes.saturating_sub(free),
                is_full: store.is_full(free),
            },
            _ => DiskUse { total_bytes: 0, used_bytes: 0, is_full: false },
        }
    }

    /// Returns whether the journal's own disk is full. This is not part of [`Self::disk_use`], which decides whether records
    /// are deleted early: that would free nothing on this disk.
    pub(crate) async fn is_journal_disk_full(&self) -> bool {
        let store = self.host.store();
        if store.disk().journal_disk().is_none() {
            return false;
        }
        let measured = Arc::clone(store);
        blocking(&**store.disk(), move || measured.is_journal_disk_full()).await
    }

    /// Returns the size of a topic's segments on this node, whether or not its replicas run.
    pub(crate) fn stored_bytes(&self, topic: TopicId, partition_count: u32) -> u64 {
        let size = |index| {
            let log = self.host.store().group(RaftGroupId::Partition(PartitionId { topic, index }))?;
            Some(log.size_bytes())
        };
        (0..partition_count).map(PartitionIndex).filter_map(size).sum()
    }
}
