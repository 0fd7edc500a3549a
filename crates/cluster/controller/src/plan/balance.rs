//! Plans moves that balance the serving nodes, first by replica count and then by preferred leader count. After
//! these moves, each count differs by at most one between any two nodes, as far as racks allow.
//!
//! A replica moves only to a node that has at least two fewer replicas than its current node. Every move
//! therefore reduces the imbalance, and planning terminates. Partitions that are being moved or created are
//! counted but stay in place.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use highwater_types::{Gather as _, NodeId, PartitionId};

use super::choose_target_node::Load;
use crate::image::MetadataImage;
use crate::partition::PartitionRecord;
use crate::partition_move::PartitionMove;
use crate::seeded_shuffle::shuffle;

/// A partition that can be moved.
pub(super) struct Movable<'a> {
    pub(super) id: PartitionId,
    before: &'a [NodeId],
    pub(super) replicas: Vec<NodeId>,
}

impl<'a> Movable<'a> {
    pub(super) fn new(id: PartitionId, record: &'a PartitionRecord) -> Self {
        Self { id, before: &record.replicas, replicas: record.replicas.to_vec() }
    }

    pub(super) fn leader(&self) -> NodeId {
        self.replicas[0]
    }

    /// Returns whether a move is planned.
    pub(super) fn has_moved(&self) -> bool {
        self.before != self.replicas
    }
}

/// Returns the moves that balance the cluster, ordered by partition. The result is empty if the cluster is
/// already balanced.
pub fn plan_balance(image: &MetadataImage, seed: u64) -> Vec<PartitionMove> {
    let mut load = Load::of(image, seed);
    let at_rest = image.partitions().filter(|(_, _, record)| record.is_at_rest());
    let mut partitions: Vec<_> = at_rest.map(|(id, _, record)| Movable::new(id, record)).collect();
    shuffle(&mut partitions, seed);
    even_replicas(&mut load, &mut partitions, 2, |_, _| true);
    even_leaders(&mut load, &mut partitions);
    moves_of(partitions)
}

/// Returns the planned moves, ordered by partition.
pub(super) fn moves_of(mut partitions: Vec<Movable<'_>>) -> Vec<PartitionMove> {
    partitions.sort_by_key(|partition| partition.id);
    let moved = partitions.into_iter().filter(Movable::has_moved);
    moved
        .map(|Movable { id, before, replicas }| PartitionMove {
            partition: id,
            replicas,
            replicas_before: before.to_vec(),
        })
        .collect()
}

/// Moves replicas from the nodes with the most replicas to those with the fewest, while they differ by at least `gap`.
/// `admit` has the last word on each move to a node.
pub(super) fn even_replicas(
    load: &mut Load,
    partitions: &mut [Movable<'_>],
    gap: u32,
    mut admit: impl FnMut(&Movable<'_>, NodeId) -> bool,
) {
    assert!(gap >= 2, "a replica would move back and forth between nodes that differ by {gap}");
    let mut held: BTreeMap<NodeId, Vec<usize>> = load.serving().map(|(node, _)| (node, Vec::new())).gather();
    for (place, partition) in partitions.iter().enumerate() {
        for replica in &partition.replicas {
            if let Some(held) = held.get_mut(replica) {
                held.push(place);
            }
        }
    }
    let mut by_count: BTreeSet<(u32, usize, NodeId)> =
        load.serving().map(|(node, held)| (held.replicas, held.rank, node)).gather();
    // For each pair (`from`, `to`): the position in the partition list of `from` at which the next search
    // starts. Partitions that did not fit `to` are not checked again, so planning time stays linear in the
    // length of the lists.
    let mut looked_through: BTreeMap<(NodeId, NodeId), usize> = BTreeMap::new();
    let mut exhausted = BTreeSet::new();
    while let Some((from, to)) = uneven_pair(&by_count, &exhausted, gap) {
        let fits = |place: &usize| {
            let replicas = &partitions[*place].replicas;
            replicas.contains(&from)
                && !replicas.contains(&to)
                && load.on_rack_of(to, replicas, from) <= load.on_rack_of(from, replicas, from)
                && admit(&partitions[*place], to)
        };
        // Partitions that have been moved away from `from` are still in its list, but `fits` rejects them.
        let cursor = looked_through.entry((from, to)).or_insert(0);
        let rest = &held[&from][*cursor..];
        let Some(chosen) = rest.iter().position(fits) else {
            exhausted.insert((from, to));
            continue;
        };
        let place = rest[chosen];
        *cursor += chosen + 1;
        held.entry(to).or_default().push(place);
        let replicas = &mut partitions[place].replicas;
        let position = replicas.iter().position(|replica| *replica == from).expect("it is held there");
        replicas[position] = to;
        for node in [from, to] {
            by_count.remove(&(load.node(node).replicas, load.node(node).rank, node));
        }
        load.move_replica(from, to);
        if position == 0 {
            load.move_leader(from, to);
        }
        for node in [from, to] {
            by_count.insert((load.node(node).replicas, load.node(node).rank, node));
        }
    }
}

/// Returns the next pair of nodes to balance: the node with the most replicas, and the node with the fewest.
/// Skips exhausted pairs, and pairs that differ by fewer than `gap` replicas.
fn uneven_pair(
    by_count: &BTreeSet<(u32, usize, NodeId)>,
    exhausted: &BTreeSet<(NodeId, NodeId)>,
    gap: u32,
) -> Option<(NodeId, NodeId)> {
    for (most, _, from) in by_count.iter().rev() {
        let receivers = by_count.iter().take_while(|(fewest, _, _)| fewest + gap <= *most);
        for (_, _, to) in receivers {
            if !exhausted.contains(&(*from, *to)) {
                return Some((*from, *to));
            }
        }
    }
    None
}

/// Partitions whose preferred leader could change, identified by their indexes and grouped by current leader
/// and possible successor. An entry becomes outdated when its partition's leader changes. The next search that
/// finds such an entry removes it.
type Handovers = BTreeMap<NodeId, BTreeMap<NodeId, Vec<usize>>>;

fn add_handovers(handovers: &mut Handovers, place: usize, replicas: &[NodeId]) {
    let of_leader = handovers.entry(replicas[0]).or_default();
    for other in &replicas[1..] {
        of_leader.entry(*other).or_default().push(place);
    }
}

/// Evens out the number of partitions for which each node is the preferred leader. Continues as long as some
/// chain of leader changes connects a node to one with at least two fewer partitions.
pub(super) fn even_leaders(load: &mut Load, partitions: &mut [Movable<'_>]) {
    let serving: BTreeSet<NodeId> = load.serving().map(|(node, _)| node).gather();
    let mut handovers = Handovers::new();
    for (place, partition) in partitions.iter().enumerate() {
        add_handovers(&mut handovers, place, &partition.replicas);
    }
    let mut settled = BTreeSet::new();
    loop {
        let unsettled = load.serving().filter(|(node, _)| !settled.contains(node));
        let Some((from, _)) = unsettled.max_by_key(|(_, held)| (held.leaders, held.rank)) else { return };
        let Some(chain) = chain_to_fewer(load, &serving, partitions, &mut handovers, from) else {
            settled.insert(from);
            continue;
        };
        for (place, to) in chain {
            let replicas = &mut partitions[place].replicas;
            let position = replicas.iter().position(|replica| *replica == to).expect("it is a replica");
            load.move_leader(replicas[0], to);
            replicas.swap(0, position);
            add_handovers(&mut handovers, place, replicas);
        }
    }
}

/// Finds the shortest chain of leader changes that starts at `from` and ends at a node that leads at least
/// two fewer partitions. Each step consists of a partition and its new leader. Once the changes are made,
/// `from` leads one partition fewer than before, and the last node leads one more. All other nodes lead as
/// many as before.
fn chain_to_fewer(
    load: &Load,
    serving: &BTreeSet<NodeId>,
    partitions: &[Movable<'_>],
    handovers: &mut Handovers,
    from: NodeId,
) -> Option<Vec<(usize, NodeId)>> {
    let most = load.node(from).leaders;
    let mut reached: BTreeMap<NodeId, (usize, NodeId)> = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(leader) = queue.pop_front() {
        let Some(of_leader) = handovers.get_mut(&leader) else { continue };
        for (next, places) in of_leader {
            if *next == from || reached.contains_key(next) || !serving.contains(next) {
                continue;
            }
            while places.pop_if(|place| partitions[*place].replicas[0] != leader).is_some() {}
            let Some(place) = places.last() else { continue };
            reached.insert(*next, (*place, leader));
            if load.node(*next).leaders + 2 <= most {
                return Some(chain_back(&reached, *next, from));
            }
            queue.push_back(*next);
        }
    }
    None
}

fn chain_back(reached: &BTreeMap<NodeId, (usize, NodeId)>, last: NodeId, from: NodeId) -> Vec<(usize, NodeId)> {
    let mut chain = Vec::new();
    let mut node = last;
    while node != from {
        let (place, leader) = reached[&node];
        chain.push((place, node));
        node = leader;
    }
    chain
}
