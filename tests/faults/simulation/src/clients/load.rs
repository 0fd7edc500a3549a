//! Draws the topics and the clients of a run from its seed.

use std::collections::BTreeMap;

use highwater_types::PartitionIndex;

use super::mix::stubs::StubLoad;
use super::{CheckedGroup, REPLICAS, progress_probe};
use crate::faults::FaultKind;
use crate::features::Feature;
use crate::hardship::Hardship;
use crate::impairment::Impairment;
use crate::partition::TopicPartition;
use crate::run::Options;
use crate::seeded_random::SeededRandom;

pub(super) const ONE_REPLICA: &str = "one-replica";
/// An administrator also gives it three.
pub(super) const TWO_REPLICAS: &str = "two-replicas";

/// Parameters of the load, derived from the seed. The field names are part of the trace.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    /// Number of partitions of each topic.
    pub(crate) topics: BTreeMap<String, u32>,
    pub(crate) segment_bytes: u64,
    pub(crate) producers: u32,
    pub(crate) consumers: u32,
    /// True if records are deleted during the load phase.
    pub(crate) deletes: bool,
    /// True if other topics are created and deleted during the load phase.
    pub(crate) churns: bool,
    /// True if there is a topic with a single replica.
    pub(crate) has_lone: bool,
    /// True if an administrator moves leaders and replicas, and drains and removes nodes, under load.
    pub(crate) administers: bool,
    /// True if an operator causes all faults.
    pub(crate) has_operator: bool,
    /// The only fault of the run, if a machine half works.
    pub(crate) impairment: Option<Impairment>,
    pub(crate) hardship: Option<Hardship>,
    pub(crate) has_small_disks: bool,
    /// Whether a tiered partition is recovered from its survivor.
    pub(crate) loses_majority: bool,
    pub(crate) nodes: u64,
    /// Number of consumer group members.
    pub(crate) members: u32,
    /// True if the members' machines also run classic group members.
    pub(crate) has_classic_group: bool,
    pub(crate) has_compaction: bool,
    pub(crate) has_transactions: bool,
    pub(crate) has_bucket: bool,
    pub(crate) has_mix: bool,
    pub(crate) stubs: StubLoad,
    /// True if a full disk or the removal of a node may end the time in which a deleted topic can come back.
    pub(crate) may_erase_early: bool,
    /// Number of members' machines that also run workers of the queue.
    pub(crate) workers: u32,
}

impl Load {
    pub(crate) fn draw(seed: u64, options: &Options, faults: &[FaultKind]) -> Self {
        let mut load = Self::draw_with_three_replicas(seed, options, faults);
        if options.has_mix && !faults.iter().any(|kind| kind.may_cost_a_disk()) {
            load.topics.extend([ONE_REPLICA, TWO_REPLICAS].map(|topic| (topic.to_owned(), 1)));
        }
        load
    }

    fn draw_with_three_replicas(seed: u64, options: &Options, faults: &[FaultKind]) -> Self {
        // Do not combine a single-replica topic with disk corruption, because the topic might stay unavailable
        // until an operator intervenes.
        let has_lone = faults.contains(&FaultKind::EmptyDisk) && !faults.contains(&FaultKind::BitFlip);
        let chance = SeededRandom::new(seed, "load");
        let has_operator = options.has_operator;
        let administers = chance.one_in(2) && !has_operator;
        let most = if administers {
            *chance.pick(&[3, 4])
        } else if has_operator {
            *chance.pick(&[4, 5])
        } else {
            3
        };
        let topics = (0..chance.within(1..3)).map(|topic| (format!("t{topic}"), 1 + topic_partitions(&chance)));
        let members = *SeededRandom::new(seed, "groups").pick(&[0, 2, 3]);
        let members = if options.has_classic_group { members.max(2) } else { members };
        let workers = *SeededRandom::new(seed, "queue").pick(&[2, 3]);
        let load = Self {
            topics: topics.collect(),
            segment_bytes: *chance.pick(&[4096, 16 << 10, 1 << 20]),
            producers: u32::try_from(chance.within(2..5)).unwrap_or(2),
            consumers: u32::try_from(chance.within(1..3)).unwrap_or(1),
            deletes: chance.one_in(2),
            churns: chance.one_in(3),
            // The check expects the topic's only replica to stay on its node, but an administrator might move
            // it.
            has_lone: (has_lone && !administers) || has_operator,
            has_operator,
            impairment: options.impairment,
            hardship: options.hardship,
            has_small_disks: options.has_small_disks,
            loses_majority: options.loses_majority,
            administers,
            nodes: options.nodes.unwrap_or(most),
            members,
            has_classic_group: options.has_classic_group,
            has_compaction: options.has_compaction,
            has_transactions: options.has_transactions,
            has_bucket: options.has_bucket,
            has_mix: options.has_mix,
            stubs: options.stubs,
            may_erase_early: administers || faults.contains(&FaultKind::FullDisk),
            workers: if Feature::Workers.is_in(seed) || options.has_only_queue { workers } else { 0 },
        };
        if !options.has_only_queue
            && !options.has_mix
            && options.impairment.is_none()
            && options.hardship.is_none()
            && !options.has_small_disks
            && !options.loses_majority
        {
            return load;
        }
        load.lightened(options)
    }

    /// Makes room for a mode that brings its own clients.
    fn lightened(self, options: &Options) -> Self {
        let Self { administers, nodes, members, .. } = self;
        // Some clients are needed for the final check.
        let light = Self {
            topics: [("t0".to_owned(), 1)].into(),
            producers: 1,
            consumers: 1,
            deletes: false,
            churns: false,
            has_lone: false,
            administers: false,
            nodes: options.nodes.unwrap_or(3),
            members: 0,
            ..self
        };
        if options.has_only_queue {
            return light;
        }
        if options.has_mix {
            return Self { administers, nodes, ..light };
        }
        Self {
            // Each node leads a partition.
            topics: [(progress_probe::TOPIC.to_owned(), u32::try_from(light.nodes).unwrap_or(REPLICAS))].into(),
            members: if options.has_classic_group { members } else { 0 },
            workers: 0,
            ..light
        }
    }

    /// Returns the groups whose work is checked.
    pub(super) fn groups(&self) -> impl Iterator<Item = CheckedGroup> + use<> {
        let consumer = (self.members > 0).then_some(CheckedGroup::Consumer);
        consumer.into_iter().chain(self.has_classic_group.then_some(CheckedGroup::Classic))
    }

    /// Returns all partitions of all topics.
    pub(crate) fn partitions(&self) -> Vec<TopicPartition> {
        let partitions = |(topic, count): (&String, &u32)| {
            let topic = topic.clone();
            (0..*count)
                .map(move |index| TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) })
        };
        self.topics.iter().flat_map(partitions).collect()
    }
}

fn topic_partitions(chance: &SeededRandom) -> u32 {
    u32::try_from(chance.below(3)).unwrap_or(0)
}

/// Returns the replication factor with which a topic is created.
pub(super) fn replicas_of(topic: &str) -> u32 {
    match topic {
        ONE_REPLICA => 1,
        TWO_REPLICAS => 2,
        _ => REPLICAS,
    }
}
