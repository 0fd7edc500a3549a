//! Plans moves that balance the serving nodes, first by replica count and then by preferred leader count. After
//! these moves, each count differs by at most one between any two nodes, as far as racks allow.
//!
//! A replica moves only to a node that has at least two fewer replicas than its current node. Every move
//! therefore reduces the imbalance, and planning terminates. Partitions that are being moved or created are
//! counted but stay in place.
//!
//! Each move takes the topic that is most uneven between its two nodes, so that topics end up even too.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use highwater_types::{Gather as _, NodeId, PartitionId, TopicId};

use super::choose_target_node::{Load, NodeLoad};
use super::topic_counts::TopicCounts;
use crate::image::MetadataImage;
use crate::partition::PartitionRecord;
use crate::partition_move::PartitionMove;
use crate::seeded_shuffle::shuffle;

/// A topic is uneven if two nodes differ by this many of its replicas or leaders. Placement can leave a difference of two.
const TOPIC_GAP: u32 = 3;
/// For one change of a leader. If all topics were tried, the time for a plan would grow with the square of their number.
const TOPICS_TRIED_MAX: usize = 32;

/// A partition that can be moved.
#[derive(Clone)]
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
    let mut counts = replica_counts(image);
    let mut even = |load: &mut Load, partitions: &mut [Movable<'_>]| {
        even_replicas(load, &mut counts, partitions, 2, |_, _| true)
    };
    even(&mut load, &mut partitions);
    even_topics(&mut load, &mut partitions, Counted::Replicas, even);
    even_leaders(&mut load, &mut partitions);
    even_topics(&mut load, &mut partitions, Counted::Leaders, even_leaders);
    moves_of(partitions)
}

pub(super) fn replica_counts(image: &MetadataImage) -> TopicCounts {
    TopicCounts::of(
        image
            .partitions()
            .flat_map(|(id, _, record)| record.replicas.iter().map(move |node| (id.topic, *node))),
    )
}

/// What is evened out.
#[derive(Clone, Copy)]
pub(super) enum Counted {
    Replicas,
    Leaders,
}

impl Counted {
    fn on(self, node: &NodeLoad) -> u32 {
        match self {
            Self::Replicas => node.replicas,
            Self::Leaders => node.leaders,
        }
    }

    fn by_topic(self, partitions: &[Movable<'_>]) -> TopicCounts {
        let first = match self {
            Self::Replicas => usize::MAX,
            Self::Leaders => 1,
        };
        TopicCounts::of(partitions.iter().flat_map(|partition| {
            partition.replicas.iter().take(first).map(|node| (partition.id.topic, *node))
        }))
    }
}

/// Lets `even` even out each uneven topic, and then the totals again. That can undo the gain, for example beside pinned
/// partitions. Nothing changes in that case, so nothing moves back and forth.
pub(super) fn even_topics(
    load: &mut Load,
    partitions: &mut Vec<Movable<'_>>,
    counted: Counted,
    mut even: impl FnMut(&mut Load, &mut [Movable<'_>]),
) {
    let (mut tried_load, mut tried) = (load.clone(), partitions.clone());
    for_uneven_topics(&mut tried_load, &mut tried, counted, &mut even);
    even(&mut tried_load, &mut tried);
    if counted.by_topic(&tried).unevenness() < counted.by_topic(partitions).unevenness() {
        (*load, *partitions) = (tried_load, tried);
    }
}

/// Calls `even` with the partitions and the load of each uneven topic, and updates the total `load`.
fn for_uneven_topics(
    load: &mut Load,
    partitions: &mut [Movable<'_>],
    counted: Counted,
    mut even: impl FnMut(&mut Load, &mut [Movable<'_>]),
) {
    partitions.sort_by_key(|partition| partition.id.topic);
    let topics = partitions.chunk_by_mut(|a, b| a.id.topic == b.id.topic);
    for topic in topics.filter(|topic| topic.len() >= TOPIC_GAP as usize) {
        let before = load.of_only(topic.iter().map(|partition| &partition.replicas[..]));
        let counts = || before.serving().map(|(_, node)| counted.on(node));
        if counts().max() < counts().min().map(|fewest| fewest + TOPIC_GAP) {
            continue;
        }
        let mut after = before.clone();
        even(&mut after, topic);
        for (id, node) in after.serving() {
            let total = load.node_mut(id);
            total.replicas = total.replicas + node.replicas - before.node(id).replicas;
            total.leaders = total.leaders + node.leaders - before.node(id).leaders;
        }
    }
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
    counts: &mut TopicCounts,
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
    let mut offers = BTreeMap::new();
    let mut exhausted = BTreeSet::new();
    while let Some((from, to)) = uneven_pair(&by_count, &exhausted, gap) {
        let offer = offers.entry((from, to)).or_insert_with(|| Offer::new(&held[&from], partitions));
        let fits = |place: &usize| {
            let replicas = &partitions[*place].replicas;
            replicas.contains(&from)
                && !replicas.contains(&to)
                && load.on_rack_of(to, replicas, from) <= load.on_rack_of(from, replicas, from)
                && admit(&partitions[*place], to)
        };
        // Partitions that have been moved away from `from` are still in its list, but `fits` rejects them.
        let Some(place) = std::iter::from_fn(|| offer.next(|topic| counts.surplus(topic, from, to))).find(fits)
        else {
            exhausted.insert((from, to));
            continue;
        };
        counts.note_move(partitions[place].id.topic, from, to);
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

/// The partitions that one node may still move to another, by topic. Each is tried only once, which bounds the time for
/// a plan. A topic's surplus only shrinks, so it is updated when the topic comes to the top.
struct Offer(BinaryHeap<(i32, Vec<usize>, TopicId)>);

impl Offer {
    fn new(held: &[usize], partitions: &[Movable<'_>]) -> Self {
        let mut topics: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
        held.iter().for_each(|place| topics.entry(partitions[*place].id.topic).or_default().push(*place));
        Self(topics.into_iter().map(|(topic, places)| (i32::MAX, places, topic)).collect())
    }

    /// Takes a partition of the topic with the largest surplus.
    fn next(&mut self, surplus: impl Fn(TopicId) -> i32) -> Option<usize> {
        loop {
            let (assumed, mut places, topic) = self.0.pop()?;
            let surplus = surplus(topic);
            let place = places.pop_if(|_| surplus >= assumed);
            if !places.is_empty() {
                self.0.push((surplus, places, topic));
            }
            if place.is_some() {
                return place;
            }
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

/// Partitions whose preferred leader could change, grouped by current leader and possible successor.
type Handovers = BTreeMap<NodeId, BTreeMap<NodeId, Candidates>>;

/// Indexes of partitions, in runs of the same topic. An entry becomes outdated when its partition's leader changes. The
/// next search that finds such an entry removes it.
#[derive(Default)]
struct Candidates(VecDeque<(TopicId, Vec<usize>)>);

impl Candidates {
    /// Returns a partition of a topic that `fits`. The topics take turns.
    fn find(&mut self, is_current: impl Fn(usize) -> bool, fits: impl Fn(TopicId) -> bool) -> Option<usize> {
        let mut left = self.0.len().min(TOPICS_TRIED_MAX);
        while left > 0 {
            let (topic, mut places) = self.0.pop_front()?;
            while places.pop_if(|place| !is_current(*place)).is_some() {}
            let Some(&place) = places.last() else { continue };
            self.0.push_back((topic, places));
            if fits(topic) {
                return Some(place);
            }
            left -= 1;
        }
        None
    }
}

fn add_handovers(handovers: &mut Handovers, place: usize, partition: &Movable<'_>) {
    let of_leader = handovers.entry(partition.leader()).or_default();
    for other in &partition.replicas[1..] {
        let Candidates(runs) = of_leader.entry(*other).or_default();
        match runs.back_mut() {
            Some((topic, places)) if *topic == partition.id.topic => places.push(place),
            _ => runs.push_back((partition.id.topic, vec![place])),
        }
    }
}

/// Evens out the number of partitions for which each node is the preferred leader. Continues as long as some
/// chain of leader changes connects a node to one with at least two fewer partitions.
pub(super) fn even_leaders(load: &mut Load, partitions: &mut [Movable<'_>]) {
    let serving: BTreeSet<NodeId> = load.serving().map(|(node, _)| node).gather();
    let mut handovers = Handovers::new();
    partitions.sort_by_key(|partition| partition.id.topic);
    for (place, partition) in partitions.iter().enumerate() {
        add_handovers(&mut handovers, place, partition);
    }
    let mut counts = Counted::Leaders.by_topic(partitions);
    let mut settled = BTreeSet::new();
    loop {
        let unsettled = load.serving().filter(|(node, _)| !settled.contains(node));
        let Some((from, _)) = unsettled.max_by_key(|(_, held)| (held.leaders, held.rank)) else { return };
        // A longer chain is better than one that makes a topic less even.
        let chain = [1, 0, i32::MIN].into_iter().find_map(|surplus_min| {
            let fits = |topic, from, to| counts.surplus(topic, from, to) >= surplus_min;
            chain_to_fewer(load, &serving, partitions, &mut handovers, from, fits)
        });
        let Some(chain) = chain else {
            settled.insert(from);
            continue;
        };
        for (place, to) in chain {
            counts.note_move(partitions[place].id.topic, partitions[place].leader(), to);
            let replicas = &mut partitions[place].replicas;
            let position = replicas.iter().position(|replica| *replica == to).expect("it is a replica");
            load.move_leader(replicas[0], to);
            replicas.swap(0, position);
            add_handovers(&mut handovers, place, &partitions[place]);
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
    fits: impl Fn(TopicId, NodeId, NodeId) -> bool,
) -> Option<Vec<(usize, NodeId)>> {
    let most = load.node(from).leaders;
    let mut reached: BTreeMap<NodeId, (usize, NodeId)> = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(leader) = queue.pop_front() {
        let Some(of_leader) = handovers.get_mut(&leader) else { continue };
        for (next, candidates) in of_leader {
            if *next == from || reached.contains_key(next) || !serving.contains(next) {
                continue;
            }
            let is_current = |place: usize| partitions[place].leader() == leader;
            let Some(place) = candidates.find(is_current, |topic| fits(topic, leader, *next)) else { continue };
            reached.insert(*next, (place, leader));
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
