//! Reports how much disk space each replica on this node uses.

use highwater_storage::disk::blocking;
use highwater_types::PartitionIndex;

use super::Admin;

/// The file system that contains this node's data, and the replicas stored on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirectory {
    /// Size of the file system, or `None` if unknown.
    pub total_bytes: Option<u64>,
    /// Free space on the file system, or `None` if unknown.
    pub free_bytes: Option<u64>,
    /// Replicas on this node, ordered by topic and partition. Does not include internal topics.
    pub replicas: Vec<ReplicaSize>,
}

/// Size of a replica.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaSize {
    /// Topic that contains the partition.
    pub topic: String,
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// Size of the replica's segments, in bytes.
    pub bytes: u64,
}

impl Admin {
    /// Returns the size and free space of the file system, and the size of each replica on this node.
    pub async fn log_directory(&self) -> LogDirectory {
        let disk = self.replicas.host().store().disk();
        let measured = std::sync::Arc::clone(disk);
        let (total, free) = blocking(&**disk, move || (measured.total_bytes(), measured.free_bytes())).await;
        let image = self.cluster.image();
        let replicas = self.replicas.groups().into_iter().filter_map(|(id, group)| {
            let topic = image.topic(id.topic).filter(|topic| !topic.name.is_internal())?;
            let bytes = group.log().size_bytes();
            Some(ReplicaSize { topic: topic.name.as_str().to_owned(), partition: id.index, bytes })
        });
        let mut replicas: Vec<ReplicaSize> = replicas.collect();
        replicas.sort_unstable();
        LogDirectory { total_bytes: total.ok(), free_bytes: free.ok(), replicas }
    }
}
