//! Reassigns partitions to replicas chosen by the operator, and lists the reassignments in progress. Needs only
//! the metadata, so it works even while other nodes are down.

use highwater_controller::{MetadataCommand, PartitionRecord, TopicRecord};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::PartitionRef;
use highwater_types::{NodeId, PartitionIndex};

use super::Admin;
use super::reassignments::assigned;

/// A partition whose replicas are being moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovingPartition {
    /// Topic that contains the partition.
    pub topic: String,
    /// Index of the partition.
    pub partition: PartitionIndex,
    /// Target replicas, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Replicas that are being added.
    pub adding: Vec<NodeId>,
    /// Replicas that are being removed.
    pub removing: Vec<NodeId>,
}

impl Admin {
    /// Starts reassigning partitions to the given nodes. Skips partitions that already have these replicas.
    ///
    /// # Errors
    /// If any reassignment is invalid, returns an error and starts none of them. After a `TIMEOUT`, the
    /// reassignments might still start.
    pub async fn assign_replicas(&self, wanted: &[(PartitionRef, Vec<NodeId>)]) -> Result<(), BrokerError> {
        let image = self.cluster.image();
        let (moves, replication_factors) = self.check_moves(&image, assigned(&image, wanted)?)?;
        if moves.is_empty() {
            return Ok(());
        }
        let at = self.clock.now();
        let reassign = MetadataCommand::ReassignPartitions { moves, replication_factors, at };
        self.cluster.propose(&reassign).await.map(drop)
    }

    /// Returns the partitions whose replicas are being moved, ordered by topic and partition.
    pub fn moving_partitions(&self) -> Vec<MovingPartition> {
        let image = self.cluster.image();
        let mut moving: Vec<MovingPartition> = image
            .topics()
            .flat_map(|topic| (0..).map(PartitionIndex).zip(&topic.partitions).map(move |part| (topic, part)))
            .filter_map(|(topic, (index, record))| moving_partition(topic, index, record))
            .collect();
        moving.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        moving
    }
}

fn moving_partition(
    topic: &TopicRecord,
    index: PartitionIndex,
    record: &PartitionRecord,
) -> Option<MovingPartition> {
    let before = &record.reassignment.as_ref()?.before;
    Some(MovingPartition {
        topic: topic.name.as_str().to_owned(),
        partition: index,
        replicas: record.replicas.to_vec(),
        adding: record.replicas.iter().copied().filter(|node| !before.contains(node)).collect(),
        removing: record.leaving().to_vec(),
    })
}
