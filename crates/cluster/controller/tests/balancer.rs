//! Tests the balancer's plans by carrying them out, round after round, until nothing is left to move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_controller::{
    DiskUse, FeatureLevel, MetadataCommand, MetadataError, MetadataState, MoveReason, NodeCondition,
    Observations, Obstacle, PartitionCondition, metadata_voter_count, place, plan_balance, plan_next_moves,
    plan_troubles,
};
use highwater_types::{NodeId, PartitionId, PartitionIndex, TimestampMs};

use crate::support::*;

const LONG: Duration = Duration::from_secs(86_400);
const GIB: u64 = 1 << 30;
/// Size of each disk. A replica takes one GiB.
const DISK_GIB: u64 = 100;

struct World {
    state: MetadataState,
    silent: BTreeMap<u64, Duration>,
    /// GiB that other programs use on a node's disk.
    ballast: BTreeMap<u64, u64>,
    lagging: BTreeSet<PartitionId>,
}

impl World {
    /// Creates nodes in the given racks, and a topic with this placement.
    fn new(racks: &[u64], placement: Vec<Vec<NodeId>>) -> Self {
        let mut state = cluster_of(0);
        for (id, rack) in (1..).zip(racks) {
            let mut node = node(id);
            node.rack = Some(rack.to_string());
            accept(&mut state, &MetadataCommand::RegisterNode { cluster: cluster_id(), node });
        }
        let count = u32::try_from(placement.len()).expect("few");
        accept(&mut state, &create_with(1, "orders", placement, &[]));
        accept(&mut state, &ready(1, 0..count));
        Self { state, silent: BTreeMap::new(), ballast: BTreeMap::new(), lagging: BTreeSet::new() }
    }

    fn held(&self, node: u64) -> u64 {
        self.state.image().held_by(NodeId(node)).count() as u64
    }

    fn observe(&self) -> Observations {
        let image = self.state.image();
        let condition = |node: u64| match self.silent.get(&node) {
            Some(since) => NodeCondition::Silent { since: *since },
            None => {
                let used = self.held(node) + self.ballast.get(&node).unwrap_or(&0);
                NodeCondition::Answers {
                    since: LONG,
                    disk: DiskUse { total_bytes: DISK_GIB * GIB, used_bytes: used * GIB, is_full: false },
                }
            }
        };
        let partitions = image.partitions().map(|(id, _, record)| {
            let lags = |node: &NodeId| {
                self.silent.contains_key(&node.0) || (self.lagging.contains(&id) && *node == record.replicas[1])
            };
            (
                id,
                PartitionCondition {
                    size_bytes: GIB,
                    out_of_sync: record.replicas.iter().copied().filter(lags).collect(),
                },
            )
        });
        let nodes = image.nodes().map(|node| (node.id, condition(node.id.0))).collect();
        Observations { now: TimestampMs(NOW.0 + 86_400_000), nodes, partitions: partitions.collect() }
    }

    /// Runs rounds until nothing moves. Returns what is still in the way, and the number of replicas that were copied.
    fn settle(&mut self, seed: u64) -> (Vec<Obstacle>, usize) {
        let mut copied = 0;
        for round in 0..200 {
            let (image, seen) = (self.state.image().clone(), self.observe());
            for (record, trouble) in plan_troubles(&image, &seen) {
                accept(
                    &mut self.state,
                    &MetadataCommand::SetNodeTrouble {
                        node: record.id,
                        incarnation: record.incarnation,
                        trouble,
                    },
                );
            }
            let plan = plan_next_moves(self.state.image(), &seen, seed + round);
            let Some(next) = plan.next else { return (plan.obstacles, copied) };
            let (moves, replication_factors) = (next.moves.clone(), next.replication_factors);
            accept(
                &mut self.state,
                &MetadataCommand::MoveReplicas { moves, replication_factors, reason: next.reason, at: NOW },
            );
            for moved in next.moves {
                assert!(moved.replicas.len() >= moved.replicas_before.len());
                if !matches!(next.reason, MoveReason::DeadNode) {
                    assert!(
                        self.racks(&moved.replicas) >= self.racks(&moved.replicas_before),
                        "seed {seed}: {moved:?}"
                    );
                }
                copied += moved.replicas.iter().filter(|node| !moved.replicas_before.contains(node)).count();
                if record(&self.state, moved.partition).reassignment.is_some() {
                    let done = done(&self.state, moved.partition);
                    accept(&mut self.state, &done);
                }
            }
        }
        panic!("seed {seed}: replicas move back and forth");
    }

    fn racks(&self, replicas: &[NodeId]) -> usize {
        replicas
            .iter()
            .map(|node| self.state.image().node(*node).expect("known").rack.clone())
            .collect::<BTreeSet<_>>()
            .len()
    }
}

fn on_first_three(partitions: usize) -> Vec<Vec<NodeId>> {
    vec![nodes(&[1, 2, 3]); partitions]
}

#[test]
fn new_nodes_get_their_share_of_replicas_leaders_and_votes_with_few_copies() {
    let mut world = World::new(&[1, 2, 3, 4, 5], on_first_three(20));
    let (obstacles, copied) = world.settle(1);
    assert!(obstacles.is_empty() && copied <= 24, "{obstacles:?}, {copied} copies");
    for node in world.state.image().placement_nodes() {
        assert!((11..=13).contains(&node.replicas) && (3..=5).contains(&node.leaders), "{node:?}");
    }
    assert_eq!(metadata_voter_count(world.state.image(), 3), 5);
}

#[test]
fn a_silent_node_keeps_its_replicas_until_it_counts_as_dead_and_gets_some_again_when_it_returns() {
    let mut world = World::new(&[1, 2, 3, 4], on_first_three(8));
    world.silent.insert(3, Duration::from_secs(60));
    assert_eq!(world.settle(1), (vec![Obstacle::Silent(NodeId(3), Duration::from_secs(840))], 0));
    world.silent.insert(3, LONG);
    assert_eq!((world.settle(1), world.held(3)), ((Vec::new(), 8), 0));
    world.silent.clear();
    world.settle(1);
    assert_eq!(world.held(3), 6);
}

#[test]
fn a_nearly_full_disk_sheds_only_what_it_must_and_gets_nothing_back() {
    let mut world = World::new(&[1, 2, 3, 4], on_first_three(20));
    world.settle(1);
    world.ballast.insert(1, 76);
    assert_eq!((world.settle(2).1, world.held(1)), (7, 8));
    assert_eq!(world.settle(3).1, 0);
}

#[test]
fn pinned_and_unhealthy_partitions_stay() {
    let mut world = World::new(&[1, 2, 3, 4], on_first_three(8));
    accept(
        &mut world.state,
        &MetadataCommand::PinPartitions { topic: topic_id(1), first: PartitionIndex(2), is_pinned: true },
    );
    world.lagging.insert(partition(1, 1));
    assert_eq!(world.settle(1), (vec![Obstacle::Busy], 1));
    assert!((1..8).all(|index| *record(&world.state, partition(1, index)).replicas == nodes(&[1, 2, 3])));
    let moves = vec![to(partition(1, 2), &[1, 2, 3], &[4, 2, 3])];
    let late = MetadataCommand::MoveReplicas {
        moves,
        replication_factors: [].into(),
        reason: MoveReason::ReplicaCount,
        at: NOW,
    };
    assert!(refuse(&mut world.state, &late).to_string().contains(&MetadataError::Pinned.to_string()));
}

#[test]
fn coordinators_are_spread_once_and_stay_when_other_topics_are_uneven() {
    let mut world = World::new(&[1, 2, 3], on_first_three(3));
    accept(&mut world.state, &create_with(2, "__groups", on_first_three(6), &[]));
    accept(&mut world.state, &ready(2, 0..6));
    let coordinators = |world: &World| -> Vec<u64> {
        (0..6).map(|index| record(&world.state, partition(2, index)).replicas[0].0).collect()
    };
    world.settle(1);
    let before = coordinators(&world);
    assert_eq!([1, 2, 3].map(|node| before.iter().filter(|leader| **leader == node).count()), [2; 3]);
    accept(&mut world.state, &create_with(3, "pinned", vec![nodes(&[1]); 9], &[]));
    accept(&mut world.state, &ready(3, 0..9));
    let pin = MetadataCommand::PinPartitions { topic: topic_id(3), first: PartitionIndex(0), is_pinned: true };
    accept(&mut world.state, &pin);
    world.settle(2);
    assert_eq!(coordinators(&world), before);
    assert!((0..3).all(|index| record(&world.state, partition(1, index)).replicas[0] != NodeId(1)));
}

#[test]
fn an_internal_topic_and_a_default_factor_get_three_replicas_once_there_are_three_nodes() {
    let mut world = World::new(&[1, 2], vec![nodes(&[1])]);
    accept(&mut world.state, &create_with(2, "__groups", vec![nodes(&[1]); 4], &[]));
    accept(&mut world.state, &ready(2, 0..4));
    accept(&mut world.state, &with_default_factor(create_with(3, "payments", vec![nodes(&[1]); 2], &[])));
    accept(&mut world.state, &ready(3, 0..2));
    let factors = |world: &World| {
        [1, 2, 3].map(|id| world.state.image().topic(topic_id(id)).expect("live").replication_factor())
    };
    world.settle(1);
    assert_eq!(factors(&world), [1, 1, 1]);
    accept(&mut world.state, &register(3));
    world.settle(1);
    assert_eq!(factors(&world), [1, 3, 3]);
}

#[test]
fn any_cluster_comes_to_rest_with_its_replicas_on_as_many_racks_as_possible() {
    for seed in 0..150 {
        let mut random = Seeded(seed);
        let racks: Vec<u64> = (0..3 + random.below(6)).map(|_| random.below(4)).collect();
        let placement = (0..1 + random.below(30)).map(|_| {
            let mut free: Vec<u64> = (1..=racks.len() as u64).collect();
            nodes(
                &[(); 3].map(|()| free.remove(usize::try_from(random.below(free.len() as u64)).expect("few"))),
            )
        });
        let mut world = World::new(&racks, placement.collect());
        world.settle(seed);
        let possible = racks.iter().collect::<BTreeSet<_>>().len().min(3);
        assert!(
            world.state.image().partitions().all(|(_, _, record)| world.racks(&record.replicas) == possible),
            "seed {seed}"
        );
        world.ballast.insert(1 + random.below(3), 60 + random.below(35));
        world.settle(seed);
        let rested = world.state.clone();
        world.settle(seed + 1000);
        assert!(world.state == rested, "seed {seed}: another seed moves more");
    }
}

#[test]
fn an_upgraded_cluster_has_its_balancer_off_and_keeps_three_voters() {
    let mut state = MetadataState::default();
    accept(
        &mut state,
        &MetadataCommand::ClusterBorn { cluster: cluster_id(), feature_level: FeatureLevel(12), at: NOW },
    );
    for id in 1..=5 {
        accept(&mut state, &register(id));
    }
    accept(&mut state, &MetadataCommand::RaiseFeatureLevel { level: FeatureLevel::NEWEST });
    assert_eq!((state.image().settings().is_balancing(), metadata_voter_count(state.image(), 3)), (false, 3));
    assert!(cluster_of(5).image().settings().is_balancing());
}

fn add_topic(world: &mut World, id: u128, placement: Vec<Vec<NodeId>>) {
    let count = u32::try_from(placement.len()).expect("few");
    accept(&mut world.state, &create_with(id, &format!("t{id}"), placement, &[]));
    accept(&mut world.state, &ready(id, 0..count));
}

/// Returns the largest difference between two nodes in the replicas or the leaders of one topic.
fn widest_gap_in_a_topic(world: &World) -> usize {
    let image = world.state.image();
    let gaps = image.topics().flat_map(|topic| {
        [1, usize::MAX].map(|first| {
            let held = || topic.partitions.iter().flat_map(|record| record.replicas.iter().take(first));
            let counts = || image.nodes().map(|node| held().filter(|holder| **holder == node.id).count());
            counts().max().unwrap_or(0) - counts().min().unwrap_or(0)
        })
    });
    gaps.max().unwrap_or(0)
}

#[test]
fn after_growth_each_topic_is_even() {
    for seed in 0..150 {
        let racks: &[u64] =
            [&[1, 2, 3, 4][..], &[1, 2, 3, 4, 5, 6], &[1, 2, 3, 1, 2, 3, 1, 2, 3]][seed as usize % 3];
        let mut world = World::new(racks, on_first_three(1));
        for (id, partitions) in (2..).zip([12, 12, 12, 6, 24, 3, 1, 1]) {
            let placement =
                place(&world.state.image().placement_nodes()[..3], partitions, 3, seed).expect("possible");
            add_topic(&mut world, id, placement);
        }
        world.settle(seed);
        let gap = widest_gap_in_a_topic(&world);
        assert!(gap <= 2, "seed {seed}: two nodes differ by {gap}");
    }
}

#[test]
fn uneven_topics_with_even_totals_move_only_if_an_operator_asks() {
    let led_by_each = |[a, b, c]: [u64; 3]| {
        [[a, b, c], [b, c, a], [c, a, b]].repeat(4).iter().map(|ids| nodes(ids)).collect()
    };
    let mut world = World::new(&[1, 2, 3, 4, 5, 6], led_by_each([1, 2, 3]));
    add_topic(&mut world, 2, led_by_each([4, 5, 6]));
    assert_eq!(plan_next_moves(world.state.image(), &world.observe(), 1).next, None);
    let moves = plan_balance(world.state.image(), 1);
    accept(&mut world.state, &reassign(moves));
    assert!(widest_gap_in_a_topic(&world) <= 2);
}

/// The balancer and each `cluster status` plan on an async worker.
#[test]
fn the_time_to_plan_for_uneven_leaders_grows_only_with_the_number_of_partitions() {
    let seconds = |partitions: u64| {
        // Node 9 leads nothing, and only node 8 can hand over to it.
        let replicas = |number: u64| {
            let leader = number % 8;
            let third = if leader == 7 { 8 } else { (leader + 2 + number / 8 % 6) % 8 };
            [leader, (leader + 1) % 8, third].map(|node| NodeId(1 + node)).to_vec()
        };
        let world = World::new(&[1; 9], (0..partitions).map(replicas).collect());
        let mut seen = world.observe();
        // No replica fits on another disk.
        seen.partitions.values_mut().for_each(|partition| partition.size_bytes = DISK_GIB * GIB);
        let times = (0..5).map(|seed| {
            let began = std::time::Instant::now();
            assert_eq!(
                plan_next_moves(world.state.image(), &seen, seed).next.unwrap().reason,
                MoveReason::LeaderCount
            );
            began.elapsed()
        });
        times.min().unwrap().as_secs_f64()
    };
    let (small, large) = (seconds(500), seconds(10_000));
    assert!(large < 150.0 * small, "20 times the partitions take {large} s instead of {small} s");
}
