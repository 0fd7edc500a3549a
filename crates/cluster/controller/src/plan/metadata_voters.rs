//! Decides how many metadata voters the cluster has and which nodes serve as voters. Prefers live nodes on as
//! many racks as possible, with as few changes to the current voters as possible.

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{Gather as _, NodeId};

use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::node::{NodeMode, NodeRecord};

/// Target number of metadata voters in a cluster with enough nodes.
const VOTERS: usize = 3;
/// Maximum number of metadata voters.
const VOTERS_MAX: usize = 5;

/// Returns the number of metadata voters to plan for, given the current number.
/// A cluster with the balancer has five voters while it has five nodes that can be voters. Others keep their number.
pub fn metadata_voter_count(image: &MetadataImage, current: usize) -> usize {
    if !image.settings().is_balancing() {
        return VOTERS.max(current | 1).min(VOTERS_MAX);
    }
    let usable = image.nodes().filter(|node| node.mode != NodeMode::Draining && !node.is_out_of_service());
    if usable.count() >= VOTERS_MAX { VOTERS_MAX } else { VOTERS }
}

/// Suitability of a node as a metadata voter. Lower is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    /// The node is alive and serving, or it is a voter that is alive but about to restart.
    Fit,
    /// The node is alive but about to restart, and is not a voter yet.
    Resting,
    /// The node is a voter that is being drained. It remains a voter only if no other node can replace it.
    Leaving,
    /// The node is a voter that is down or out of service. It is replaced by another node if possible. Otherwise, it remains a
    /// voter, because fewer voters tolerate fewer failures.
    Lost,
}

/// Plans the metadata voters, based on the current voters and the live nodes.
///
/// If there are fewer nodes than `wanted`, the number of voters is rounded down to an odd number. An even
/// number would tolerate no more failures. However, a voter that can stay and is not being drained is never
/// dropped just to reach an odd number.
///
/// A draining voter is replaced by another node. If no node can replace it, it remains a voter while it holds
/// replicas, because there may never be another node to move them to. It also remains a voter while a potential
/// replacement is unavailable.
///
/// Planning again after executing the plan yields the same voters.
///
/// # Errors
/// Returns [`MetadataError::VoterCount`] unless `wanted` is 1, 3 or 5.
pub fn plan_metadata_voters(
    image: &MetadataImage,
    current: &BTreeSet<NodeId>,
    wanted: usize,
    alive: &BTreeSet<NodeId>,
) -> Result<BTreeSet<NodeId>, MetadataError> {
    if !matches!(wanted, 1 | 3 | 5) {
        return Err(MetadataError::VoterCount { requested: wanted });
    }
    let mut candidates: BTreeMap<NodeId, (Fitness, &NodeRecord)> = BTreeMap::new();
    for node in image.nodes() {
        let (is_voter, is_alive) =
            (current.contains(&node.id), alive.contains(&node.id) && !node.is_out_of_service());
        let fitness = match (is_alive, node.mode) {
            (true, NodeMode::Serving) => Fitness::Fit,
            (true, NodeMode::Maintenance) if is_voter => Fitness::Fit,
            (true, NodeMode::Maintenance) => Fitness::Resting,
            (true, NodeMode::Draining) if is_voter => Fitness::Leaving,
            (false, _) if is_voter => Fitness::Lost,
            (true, NodeMode::Draining) | (false, _) => continue,
        };
        candidates.insert(node.id, (fitness, node));
    }
    // Fewer voters tolerate fewer failures. Keep a draining voter until the unavailable nodes have returned and
    // the voter's own replicas have moved. Then drop it, unless it is the last voter.
    let stays = |(_, (fitness, _)): &(&NodeId, &(Fitness, &NodeRecord))| *fitness != Fitness::Leaving;
    let may_come = |node: &&NodeRecord| {
        node.mode != NodeMode::Draining && !alive.contains(&node.id) && !current.contains(&node.id)
    };
    let leaving = candidates.iter().filter(|candidate| !stays(candidate)).map(|(node, _)| *node);
    let leaving: BTreeSet<NodeId> = leaving.gather();
    let away = image.nodes().filter(may_come).count();
    let waiting = leaving.len().min(away.max(with_replicas(image, &leaving)));
    let staying = candidates.iter().filter(stays).filter(|(node, _)| current.contains(node)).count();
    let possible = candidates.len() - leaving.len() + waiting;
    let possible = possible.max(1).min(candidates.len()).min(wanted);
    let odd = if possible.is_multiple_of(2) { possible.saturating_sub(1) } else { possible };
    let count = odd.max(staying.min(wanted));
    let mut voters = BTreeSet::new();
    let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
    while voters.len() < count {
        let free = candidates.iter().filter(|(node, _)| !voters.contains(*node));
        let best = free.min_by_key(|(node, (fitness, record))| {
            let on_rack = record.rack.as_deref().and_then(|rack| racks.get(rack)).copied();
            (*fitness, on_rack.unwrap_or(0), !current.contains(node), **node)
        });
        let (node, (_, record)) = best.expect("there are more candidates than voters");
        voters.insert(*node);
        if let Some(rack) = record.rack.as_deref() {
            *racks.entry(rack).or_insert(0) += 1;
        }
    }
    Ok(voters)
}

/// Counts the nodes that hold at least one replica.
fn with_replicas(image: &MetadataImage, nodes: &BTreeSet<NodeId>) -> usize {
    nodes.iter().filter(|node| image.held_by(**node).next().is_some()).count()
}
