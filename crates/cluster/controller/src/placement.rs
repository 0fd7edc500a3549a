//! Places the replicas of new partitions, spreading them across racks first and then across nodes. Placement
//! is a pure function of its arguments, with a seed instead of randomness.
//!
//! The replicas of a partition are on distinct nodes and on as many racks as possible. Within one call,
//! preferred leaders are spread evenly: the leader counts of any two nodes differ by at most one. The
//! partitions of a topic are busy at the same time, so each topic is spread evenly over all nodes. The number
//! of replicas that a node already has only breaks ties. A new node therefore fills up topic by topic, instead
//! of receiving all partitions of the next topic.
//!
//! Each node shares its partitions with as many others as possible, because those inherit its load when it fails. Two
//! failures then hit some partition more often, but fewer at once.

use std::collections::BTreeMap;

use highwater_types::NodeId;

use crate::error::MetadataError;
use crate::node::{NodeMode, NodeRecord};
use crate::seeded_shuffle::shuffle;

/// A candidate for new replicas, with its current load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementNode {
    /// Node id.
    pub id: NodeId,
    /// Rack of the node. A node without a rack is treated as if it were alone on a rack.
    pub rack: Option<String>,
    /// Mode of the node. Only serving nodes get replicas, unless there are too few. In that case, nodes in
    /// maintenance also get replicas. They will be back soon, and a node restart must not prevent the creation
    /// of topics.
    pub mode: NodeMode,
    /// Number of replicas assigned to the node.
    pub replicas: u32,
    /// Number of partitions with this node as preferred leader.
    pub leaders: u32,
}

impl PlacementNode {
    /// Creates the entry for a registered node, with all counts set to zero.
    pub(crate) fn empty(node: &NodeRecord) -> Self {
        // Like a node in maintenance, one that is out of service gets replicas only if there are too few others.
        let mode = if node.is_out_of_service() { node.mode.max(NodeMode::Maintenance) } else { node.mode };
        Self { id: node.id, rack: node.rack.clone(), mode, replicas: 0, leaders: 0 }
    }
}

/// A candidate node. `leaders` and `replicas` count only what the current call has assigned to the node.
struct Candidate<'a> {
    node: &'a PlacementNode,
    leaders: u32,
    replicas: u32,
}

/// Chooses the replicas of `partitions` new partitions. The first replica of each partition is its preferred
/// leader.
///
/// # Errors
/// Returns [`MetadataError::ReplicationFactor`] if the replication factor is 0 or exceeds the number of
/// available nodes.
pub fn place(
    nodes: &[PlacementNode],
    partitions: u32,
    replication_factor: u32,
    seed: u64,
) -> Result<Vec<Vec<NodeId>>, MetadataError> {
    let wanted = usize::try_from(replication_factor).unwrap_or(usize::MAX);
    let mut usable: Vec<&PlacementNode> = nodes.iter().filter(|node| node.mode == NodeMode::Serving).collect();
    if usable.len() < wanted {
        usable.extend(nodes.iter().filter(|node| node.mode == NodeMode::Maintenance));
    }
    if wanted == 0 || wanted > usable.len() {
        let nodes = usable.len();
        return Err(MetadataError::ReplicationFactor { requested: replication_factor, nodes });
    }
    usable.sort_by_key(|node| node.id);
    shuffle(&mut usable, seed);
    let mut candidates: Vec<Candidate<'_>> =
        usable.into_iter().map(|node| Candidate { node, leaders: 0, replicas: 0 }).collect();
    let mut shared = BTreeMap::new();
    let placed = (0..partitions).rev().map(|later| {
        // The last replicas decide which nodes get one more than the others, so their total load goes first.
        if (later as usize) * wanted < candidates.len() {
            shared.clear();
        }
        place_one(&mut candidates, wanted, &mut shared)
    });
    Ok(placed.collect())
}

/// Places one partition. Prefers serving nodes, then racks with the fewest replicas of the partition, then
/// the least loaded nodes. `shared` counts the partitions that two nodes have in common.
fn place_one(
    candidates: &mut [Candidate<'_>],
    wanted: usize,
    shared: &mut BTreeMap<(NodeId, NodeId), u32>,
) -> Vec<NodeId> {
    let mut replicas = Vec::with_capacity(wanted);
    let mut racks = BTreeMap::new();
    while replicas.len() < wanted {
        let leads = replicas.is_empty();
        let in_common =
            |node: NodeId| -> u32 { replicas.iter().filter_map(|other| shared.get(&(node, *other))).sum() };
        let chosen = candidates
            .iter_mut()
            .filter(|candidate| !replicas.contains(&candidate.node.id))
            .min_by_key(|Candidate { node, leaders, replicas }| {
                let same_rack = node.rack.as_ref().and_then(|rack| racks.get(rack)).copied().unwrap_or(0_u32);
                let leads_here = if leads { (*leaders, node.leaders + leaders) } else { (0, 0) };
                let rests = node.mode != NodeMode::Serving;
                (rests, same_rack, leads_here, *replicas, in_common(node.id), node.replicas + replicas)
            })
            .expect("there are at least as many nodes as replicas");
        chosen.replicas += 1;
        chosen.leaders += u32::from(leads);
        for pair in replicas.iter().flat_map(|other| [(chosen.node.id, *other), (*other, chosen.node.id)]) {
            *shared.entry(pair).or_default() += 1;
        }
        replicas.push(chosen.node.id);
        if let Some(rack) = &chosen.node.rack {
            *racks.entry(rack).or_insert(0) += 1;
        }
    }
    replicas
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn nodes(racks: &[Option<&str>]) -> Vec<PlacementNode> {
        (1..)
            .zip(racks)
            .map(|(id, rack)| PlacementNode {
                id: NodeId(id),
                rack: rack.map(str::to_owned),
                mode: NodeMode::Serving,
                replicas: 0,
                leaders: 0,
            })
            .collect()
    }

    fn spread(counts: &BTreeMap<NodeId, u32>, nodes: usize) -> u32 {
        let least = if counts.len() < nodes { 0 } else { *counts.values().min().expect("some") };
        counts.values().max().expect("some") - least
    }

    #[test]
    fn replicas_are_distinct_and_evenly_spread_whatever_the_seed() {
        for seed in 0..50 {
            for (count, replication_factor) in [(1, 1), (3, 3), (5, 3), (7, 2)] {
                let nodes = nodes(&vec![None; count]);
                let placed = place(&nodes, 101, replication_factor, seed).expect("possible");
                let (mut leaders, mut replicas) = (BTreeMap::new(), BTreeMap::new());
                for partition in &placed {
                    let distinct: BTreeSet<_> = partition.iter().collect();
                    assert_eq!(distinct.len() as u32, replication_factor, "seed {seed}");
                    *leaders.entry(partition[0]).or_insert(0) += 1;
                    partition.iter().for_each(|node| *replicas.entry(*node).or_insert(0) += 1);
                }
                assert!(spread(&leaders, count) <= 1, "seed {seed}: {leaders:?}");
                assert!(spread(&replicas, count) <= 2, "seed {seed}: {replicas:?}");
            }
        }
    }

    #[test]
    fn no_rack_holds_two_replicas_while_there_are_enough_racks() {
        let racks = [Some("a"), Some("a"), Some("b"), Some("b"), Some("c"), Some("c")];
        let nodes = nodes(&racks);
        for seed in 0..50 {
            for partition in place(&nodes, 60, 3, seed).expect("possible") {
                let rack = |node: &NodeId| nodes[node.0 as usize - 1].rack.clone();
                let racks: BTreeSet<_> = partition.iter().map(rack).collect();
                assert_eq!(racks.len(), 3, "seed {seed}: {partition:?}");
            }
        }
    }

    #[test]
    fn a_node_shares_a_topic_with_all_nodes_of_other_racks_whatever_they_hold_already() {
        let mut nodes = nodes(&[Some("a"), Some("b"), Some("c")].repeat(3));
        for seed in 0..50 {
            let placed = place(&nodes, 90, 3, seed).expect("possible");
            for node in &mut nodes {
                let partners: BTreeSet<_> =
                    placed.iter().filter(|replicas| replicas.contains(&node.id)).flatten().collect();
                assert_eq!(partners.len(), 1 + 6, "seed {seed}: node {}", node.id);
                node.replicas += (node.id.0 * seed % 7) as u32;
                node.leaders += (node.id.0 * seed % 5) as u32;
            }
        }
    }

    #[test]
    fn more_replicas_than_nodes_are_refused_with_both_numbers() {
        let refused = place(&nodes(&[None, None]), 1, 3, 0).expect_err("two nodes");
        assert_eq!(refused, MetadataError::ReplicationFactor { requested: 3, nodes: 2 });
        assert!(place(&nodes(&[None]), 1, 0, 0).is_err());
        assert!(place(&[], 1, 1, 0).is_err());
    }

    #[test]
    fn single_partition_topics_start_on_different_nodes() {
        let nodes = nodes(&[None, None, None]);
        let first = |seed| place(&nodes, 1, 1, seed).expect("possible")[0][0];
        let used: BTreeSet<_> = (0..50).map(first).collect();
        assert_eq!(used.len(), 3);
        assert_eq!(first(7), first(7));
    }

    #[test]
    fn five_replicas_on_three_racks_are_two_two_and_one() {
        let racks = [Some("a"), Some("a"), Some("a"), Some("b"), Some("b"), Some("c"), Some("c")];
        let nodes = nodes(&racks);
        for seed in 0..50 {
            for partition in place(&nodes, 20, 5, seed).expect("possible") {
                let mut counts = BTreeMap::new();
                let rack = |node: &NodeId| nodes[node.0 as usize - 1].rack.clone();
                partition.iter().for_each(|node| *counts.entry(rack(node)).or_insert(0) += 1);
                assert!(counts.values().all(|count| *count <= 2), "seed {seed}: {partition:?}");
            }
        }
    }

    #[test]
    fn small_topics_prefer_an_empty_node_and_a_large_one_is_spread() {
        let mut nodes = nodes(&[None, None, None, None]);
        for node in &mut nodes[..3] {
            (node.replicas, node.leaders) = (100, 40);
        }
        for seed in 0..50 {
            let small = place(&nodes, 1, 3, seed).expect("possible");
            assert_eq!(small[0][0], NodeId(4), "seed {seed}");
            let large = place(&nodes, 40, 3, seed).expect("possible");
            let on_new = large.iter().filter(|replicas| replicas.contains(&NodeId(4))).count();
            assert!((29..=31).contains(&on_new), "seed {seed}: {on_new}");
            let led = large.iter().filter(|replicas| replicas[0] == NodeId(4)).count();
            assert_eq!(led, 10, "seed {seed}");
        }
    }

    #[test]
    fn a_node_in_maintenance_is_used_only_when_the_others_are_too_few_and_a_draining_one_never() {
        let mut nodes = nodes(&[None, None, None, None]);
        nodes[1].mode = NodeMode::Maintenance;
        nodes[3].mode = NodeMode::Draining;
        for seed in 0..50 {
            for partition in place(&nodes, 10, 2, seed).expect("two serve") {
                assert!(!partition.contains(&NodeId(2)), "seed {seed}: {partition:?}");
            }
            for partition in place(&nodes, 10, 3, seed).expect("with the one in maintenance") {
                assert_eq!(partition[2], NodeId(2), "seed {seed}: it leads last: {partition:?}");
            }
        }
        let refused = place(&nodes, 1, 4, 0).expect_err("one is draining");
        assert_eq!(refused, MetadataError::ReplicationFactor { requested: 4, nodes: 3 });
    }
}
