//! Measures the disk of this node, and what replicas take of it.

use std::sync::Arc;

use highwater_controller::DiskUse;
use highwater_storage::Shortage;
use highwater_storage::disk::blocking;
use highwater_types::{NodeId, PartitionId, PartitionIndex, RaftGroupId, TopicId};

use super::LocalReplicas;
use crate::node_fault::NodeFault;

/// Why a node stores no records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FullDisk {
    Data(Shortage),
    /// Deleting records frees nothing on the journal's own disk, so [`DiskUse`] is not about it.
    Journal(Shortage),
}

impl FullDisk {
    /// Returns `None` for the usual cause, which the figures of the node's report show.
    pub fn fault(self, node: NodeId) -> Option<NodeFault> {
        match self {
            Self::Data(Shortage::Bytes) => None,
            Self::Data(Shortage::Inodes) => Some(NodeFault::no_inodes(node, "data.dir")),
            Self::Journal(Shortage::Bytes) => Some(NodeFault::full_journal_disk(node)),
            Self::Journal(Shortage::Inodes) => Some(NodeFault::no_inodes(node, "data.journal_dir")),
        }
    }
}

impl LocalReplicas {
    /// Returns how full the disk of the data directory is. A disk that cannot be measured has the size 0.
    pub async fn disk_use(&self) -> DiskUse {
        self.measure_disks().await.0
    }

    /// Like [`Self::disk_use`], and also tells which of the node's disks is full.
    pub async fn measure_disks(&self) -> (DiskUse, Option<FullDisk>) {
        let store = Arc::clone(self.host.store());
        blocking(&**self.host.store().disk(), move || {
            let (total_bytes, free_bytes) =
                store.disk().total_bytes().ok().zip(store.disk().free_bytes().ok()).unwrap_or_default();
            let (used_bytes, shortage) = (total_bytes.saturating_sub(free_bytes), store.shortage());
            let full = shortage.map(FullDisk::Data).or_else(|| store.journal_shortage().map(FullDisk::Journal));
            (DiskUse { total_bytes, used_bytes, is_full: shortage.is_some() }, full)
        })
        .await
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
