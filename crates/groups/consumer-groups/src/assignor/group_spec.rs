//! Input for the assignors. Members and partitions are numbered consecutively, so that assignors can work on
//! plain vectors in a few passes.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use highwater_group_member::PartitionSet;
use highwater_types::{Gather as _, PartitionId, PartitionIndex, TopicId, TopicName};

use crate::group::Group;
use crate::ids::MemberId;
use crate::topics::TopicPartitions;

/// Number of a partition within a spec. Partitions are numbered topic by topic.
pub(crate) type PartitionNumber = u32;

/// A member that can be assigned partitions.
#[derive(Debug)]
pub(crate) struct Candidate<'a> {
    /// Member id.
    pub(crate) id: &'a MemberId,
    /// Existing topics that the member subscribes to, as sorted indexes into [`GroupSpec::topics`].
    pub(crate) topics: Vec<usize>,
    /// The member's partitions in the previous assignment.
    pub(crate) before: &'a PartitionSet,
}

/// The complete input for a group's assignment.
#[derive(Debug)]
pub(crate) struct GroupSpec<'a> {
    /// Members to assign partitions to. Static members are sorted by instance id, so they keep their position
    /// across restarts. Dynamic members are sorted by member id.
    candidates: Vec<Candidate<'a>>,
    topics: Vec<TopicPartitions>,
    /// First partition number of each topic, followed by the total partition count. Partitions are numbered
    /// consecutively across all topics.
    firsts: Vec<PartitionNumber>,
    places: BTreeMap<TopicId, usize>,
    owners: &'a BTreeMap<PartitionId, MemberId>,
}

impl<'a> GroupSpec<'a> {
    /// Creates the spec for a group from its current members and the topics in its `GroupHead`.
    pub(crate) fn of(group: &'a Group) -> Self {
        let names: BTreeMap<&TopicName, usize> =
            group.head().topics.iter().enumerate().map(|(place, (name, _))| (name, place)).gather();
        let mut members: Vec<_> = group.members().collect();
        members.sort_by_key(|member| match &member.description.instance {
            Some(instance) => (instance.as_str(), member.description.member.as_str()),
            None => (member.description.member.as_str(), ""),
        });
        let candidate = |member: &&'a crate::group::Member| Candidate {
            id: &member.description.member,
            topics: member
                .description
                .subscription
                .names()
                .filter_map(|name| names.get(name).copied())
                .collect(),
            before: &member.target,
        };
        let candidates = members.iter().map(candidate).collect();
        let topics = group.head().topics.iter().map(|(_, topic)| *topic).collect();
        Self::new(candidates, topics, group.owners())
    }

    /// Creates a spec with the candidates in the given order.
    pub(crate) fn new(
        candidates: Vec<Candidate<'a>>,
        topics: Vec<TopicPartitions>,
        owners: &'a BTreeMap<PartitionId, MemberId>,
    ) -> Self {
        let mut firsts = vec![0];
        for topic in &topics {
            firsts.push(firsts[firsts.len() - 1] + topic.count);
        }
        let places = topics.iter().enumerate().map(|(place, topic)| (topic.topic, place)).gather();
        Self { candidates, topics, firsts, places, owners }
    }

    /// Clears all previous assignments and owners.
    pub(crate) fn without_history(mut self) -> Self {
        static NOTHING: LazyLock<PartitionSet> = LazyLock::new(PartitionSet::default);
        static NOBODY: BTreeMap<PartitionId, MemberId> = BTreeMap::new();
        self.candidates.iter_mut().for_each(|candidate| candidate.before = &NOTHING);
        self.owners = &NOBODY;
        self
    }

    pub(crate) fn candidates(&self) -> &[Candidate<'a>] {
        &self.candidates
    }

    pub(super) fn topics(&self) -> &[TopicPartitions] {
        &self.topics
    }

    /// Returns the total number of partitions.
    pub(super) fn count(&self) -> usize {
        self.firsts[self.topics.len()] as usize
    }

    /// Returns whether all candidates subscribe to all topics.
    pub(super) fn is_homogeneous(&self) -> bool {
        self.candidates.iter().all(|candidate| candidate.topics.len() == self.topics.len())
    }

    /// Returns the numbers of a topic's partitions.
    pub(super) fn numbers(&self, topic: usize) -> std::ops::Range<PartitionNumber> {
        self.firsts[topic]..self.firsts[topic + 1]
    }

    /// Returns the index of the partition's topic.
    pub(super) fn topic_of(&self, number: PartitionNumber) -> usize {
        self.firsts.partition_point(|first| *first <= number) - 1
    }

    /// Converts partitions to their numbers, skipping partitions that no longer exist.
    pub(super) fn numbers_of(&self, partitions: &PartitionSet) -> impl Iterator<Item = PartitionNumber> {
        partitions.by_topic().flat_map(|(topic, run)| {
            let place = self.places.get(&topic).copied();
            let known = place.map_or(0..0, |place| self.numbers(place));
            let index = move |partition: &PartitionId| known.clone().nth(partition.index.0 as usize);
            run.iter().filter_map(index)
        })
    }

    /// Returns the partitions that each candidate can keep from the previous assignment. No two candidates keep
    /// the same partition.
    pub(super) fn retained(&self) -> Vec<Vec<PartitionNumber>> {
        let mut is_kept = vec![false; self.count()];
        let keep = |candidate: &Candidate<'_>| {
            let mut reads = vec![false; self.topics.len()];
            candidate.topics.iter().for_each(|topic| reads[*topic] = true);
            let fits = |number: &PartitionNumber| {
                reads[self.topic_of(*number)] && !std::mem::replace(&mut is_kept[*number as usize], true)
            };
            self.numbers_of(candidate.before).filter(fits).collect()
        };
        self.candidates.iter().map(keep).collect()
    }

    /// Returns the current owner of each partition. A candidate remains the owner until it has released the
    /// partition.
    pub(super) fn owners(&self) -> Vec<Option<usize>> {
        let ids: BTreeMap<&MemberId, usize> =
            self.candidates.iter().enumerate().map(|(place, candidate)| (candidate.id, place)).gather();
        let mut owners = vec![None; self.count()];
        for (partition, owner) in self.owners {
            let place = self.places.get(&partition.topic).copied();
            let number = place.and_then(|place| self.numbers(place).nth(partition.index.0 as usize));
            if let Some(number) = number {
                owners[number as usize] = ids.get(owner).copied();
            }
        }
        owners
    }

    /// Converts numbers back to partitions.
    pub(super) fn partitions(&self, numbers: &[PartitionNumber]) -> PartitionSet {
        let partition = |number: &PartitionNumber| {
            let topic = self.topic_of(*number);
            let index = PartitionIndex(number - self.firsts[topic]);
            PartitionId { topic: self.topics[topic].topic, index }
        };
        numbers.iter().map(partition).collect()
    }
}
