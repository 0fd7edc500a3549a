//! Plans moves that empty a node. For each replica, prefers racks that the partition does not use yet, then
//! nodes with the fewest replicas. If the drained node was a partition's preferred leader, the new preferred
//! leader is the replica whose node leads the fewest partitions.

use highwater_types::{NodeId, PartitionId, PartitionIndex};

use super::choose_target_node::Load;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::PartitionPhase;
use crate::partition_move::PartitionMove;

/// A plan to empty a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DrainPlan {
    /// The planned moves, ordered by partition.
    pub moves: Vec<PartitionMove>,
    /// Partitions that cannot be moved yet.
    pub stuck: Vec<Stuck>,
}

/// A partition that cannot be moved off the node yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stuck {
    /// Id of the partition.
    pub partition: PartitionId,
    /// Reason why the partition cannot be moved: [`MetadataError::StillCreating`] or
    /// [`MetadataError::ReplicationFactor`].
    pub reason: MetadataError,
}

/// Plans the moves that empty a node, regardless of its mode.
///
/// # Errors
/// Returns [`MetadataError::UnknownNode`] if the node is not registered.
pub fn plan_drain(image: &MetadataImage, node: NodeId, seed: u64) -> Result<DrainPlan, MetadataError> {
    if image.node(node).is_none() {
        return Err(MetadataError::UnknownNode { node });
    }
    let mut load = Load::of(image, seed);
    let mut plan = DrainPlan::default();
    for topic in image.topics() {
        for (index, record) in (0..).zip(&topic.partitions) {
            let Some(position) = record.replicas.iter().position(|replica| *replica == node) else { continue };
            let partition = PartitionId { topic: topic.id, index: PartitionIndex(index) };
            if record.phase == PartitionPhase::Creating {
                plan.stuck.push(Stuck { partition, reason: MetadataError::StillCreating });
                continue;
            }
            let Some(target) = load.least_loaded(&record.replicas, Some(node)) else {
                let nodes = load.serving().filter(|(serving, _)| *serving != node).count();
                let requested = topic.replication_factor();
                let reason = MetadataError::ReplicationFactor { requested, nodes };
                plan.stuck.push(Stuck { partition, reason });
                continue;
            };
            let replicas_before = record.replicas.to_vec();
            let mut replicas = replicas_before.clone();
            replicas[position] = target;
            load.move_replica(node, target);
            if position == 0 {
                prefer_least_leading(&mut load, &mut replicas, node);
            }
            plan.moves.push(PartitionMove { partition, replicas, replicas_before });
        }
    }
    Ok(plan)
}

/// Chooses the preferred leader: the replica whose node leads the fewest partitions. Serving nodes take
/// precedence.
fn prefer_least_leading(load: &mut Load, replicas: &mut [NodeId], leaving: NodeId) {
    let least = (0..replicas.len()).min_by_key(|position| {
        let node = load.node(replicas[*position]);
        (node.mode, node.leaders, node.rank)
    });
    let least = least.expect("a partition has replicas");
    replicas.swap(0, least);
    load.move_leader(leaving, replicas[0]);
}
