//! Plans moves that change the replication factor of a topic. For new replicas, prefers racks that the
//! partition does not use yet, then nodes with the fewest replicas. Removes excess replicas in this order: those
//! that are not sound, from nodes that are not serving, from racks with other replicas of the partition, and from
//! the nodes with the most replicas. A preferred leader that is sound does not change.

use highwater_types::{NodeId, PartitionId, PartitionIndex, TopicId};

use super::choose_target_node::Load;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::PartitionPhase;
use crate::partition_move::PartitionMove;

/// Plans one move per partition, in partition order, to change the topic to the given replication factor.
/// `is_sound` says whether a replica is in sync, intact, and able to store more.
///
/// # Errors
/// Returns [`MetadataError::UnknownTopic`] if the topic does not exist, and [`MetadataError::StillCreating`] if
/// any of its partitions is still being created. Returns [`MetadataError::ReplicationFactor`] if the factor is
/// 0 or there are too few serving nodes.
pub fn plan_replication(
    image: &MetadataImage,
    topic: TopicId,
    replication_factor: u32,
    is_sound: impl Fn(PartitionId, NodeId) -> bool,
    seed: u64,
) -> Result<Vec<PartitionMove>, MetadataError> {
    let record = image.topic(topic).ok_or(MetadataError::UnknownTopic { topic })?;
    let mut load = Load::of(image, seed);
    let wanted = usize::try_from(replication_factor).unwrap_or(usize::MAX);
    let too_few = |nodes| MetadataError::ReplicationFactor { requested: replication_factor, nodes };
    if wanted == 0 {
        return Err(too_few(load.serving().count()));
    }
    let mut moves = Vec::with_capacity(record.partitions.len());
    for (index, partition) in (0..).map(PartitionIndex).zip(&record.partitions) {
        if partition.phase == PartitionPhase::Creating {
            return Err(MetadataError::StillCreating);
        }
        let mut replicas = partition.replicas.to_vec();
        while replicas.len() < wanted {
            let Some(node) = load.least_loaded(&replicas, None) else {
                return Err(too_few(load.serving().count()));
            };
            load.node_mut(node).replicas += 1;
            replicas.push(node);
        }
        while replicas.len() > wanted {
            let unsound = replicas.iter().rposition(|node| !is_sound(PartitionId { topic, index }, *node));
            let node = replicas.remove(unsound.unwrap_or_else(|| dispensable(&load, &replicas)));
            load.node_mut(node).replicas -= 1;
        }
        let replicas_before = partition.replicas.to_vec();
        moves.push(PartitionMove { partition: PartitionId { topic, index }, replicas, replicas_before });
    }
    Ok(moves)
}

/// Returns the index of the replica to remove. The first replica is never removed, because it is the preferred
/// leader. Requires at least two replicas.
fn dispensable(load: &Load, replicas: &[NodeId]) -> usize {
    let most = (1..replicas.len()).max_by_key(|place| {
        let node = replicas[*place];
        let held = load.node(node);
        (held.mode, load.on_rack_of(node, replicas, node), held.replicas, held.rank)
    });
    most.expect("there are several")
}
