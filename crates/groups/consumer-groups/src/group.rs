//! A single consumer group: its head (epoch and topics), members and offsets. Modified only by applying records
//! (`apply.rs`).
//!
//! Invariants:
//! - `assignment_epoch ≤ epoch`.
//! - The derived fields describe only the current members. An instance id belongs to at most one of them.
//!
//! `apply.rs` also rejects a record that gives a partition a second owner. The coordinator asserts that none of its own
//! records is rejected. Targets change one member at a time, so they can overlap until an assignment is complete.

mod apply;

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_group_member::PartitionSet;
use highwater_types::{Gather as _, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId, TopicName};

use crate::classic::{CONSUMER_PROTOCOL_TYPE, Generation, assigned_partitions};
use crate::current_assignment::{CurrentAssignment, MemberState};
use crate::ids::{Epoch, InstanceId, MemberId};
use crate::record::{CommittedOffset, GroupHead, GroupKind, MemberDescription};
use crate::topics::{TopicCatalog, TopicPartitions};

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Member {
    /// The member's description of itself.
    pub description: MemberDescription,
    /// Partitions that the latest assignment gives to the member.
    pub target: PartitionSet,
    /// Partitions that the member currently holds.
    pub current: CurrentAssignment,
    /// Assignment that the leader of a classic group computed for this member, in an opaque format. Empty in
    /// other groups.
    pub classic_assignment: Bytes,
}

/// State of a group's assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum GroupPhase {
    /// The group has no members.
    Empty,
    /// The assignment for the current group epoch has not been computed yet.
    Assigning,
    /// Members are still releasing or acquiring partitions. In a classic group, members still have to rejoin.
    Reconciling,
    /// Every member holds its full target assignment.
    Stable,
}

/// A consumer group.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Group {
    head: GroupHead,
    assignment_epoch: Epoch,
    members: BTreeMap<MemberId, Member>,
    offsets: BTreeMap<PartitionId, CommittedOffset>,
    /// Partition count of each topic when the group first used it.
    first_counts: BTreeMap<TopicId, u32>,
    /// Latest generation, if this is a classic group with members.
    generation: Option<Generation>,
    /// Derived: member holding each instance id.
    instances: BTreeMap<InstanceId, MemberId>,
    /// Derived: for each partition, the member that holds it or has not released it yet.
    owners: BTreeMap<PartitionId, MemberId>,
    /// Derived: member whose target contains each partition.
    targets: BTreeMap<PartitionId, MemberId>,
    /// Derived: number of subscribers per topic name.
    subscribers: BTreeMap<TopicName, usize>,
    /// Derived: number of members that are not consumers. The topics that they read are unknown.
    opaque_members: usize,
}

impl Group {
    /// Returns the group's head: everything but its members and offsets.
    pub fn head(&self) -> &GroupHead {
        &self.head
    }

    /// Returns the group epoch.
    pub fn epoch(&self) -> Epoch {
        self.head.epoch
    }

    /// Returns whether the group uses the classic protocol.
    pub fn is_classic(&self) -> bool {
        self.head.kind == GroupKind::Classic
    }

    /// Returns the latest generation, if this is a classic group with members.
    pub fn generation(&self) -> Option<&Generation> {
        self.generation.as_ref()
    }

    /// Returns the protocol type of a classic group, such as `consumer`. An empty group keeps the type of its
    /// last members. Returns `None` for all other groups.
    pub fn protocol_type(&self) -> Option<&str> {
        let current = self.generation.as_ref().map(|generation| &generation.protocol_type);
        current.or(self.head.protocol_type.as_ref()).map(String::as_str)
    }

    /// Returns whether any member of the latest generation has left the classic group.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.generation.as_ref().is_some_and(|generation| self.members.len() < generation.size as usize)
    }

    /// Returns the epoch for which the current targets were computed.
    pub fn assignment_epoch(&self) -> Epoch {
        self.assignment_epoch
    }

    /// Returns the member with this id.
    pub fn member(&self, member: &MemberId) -> Option<&Member> {
        self.members.get(member)
    }

    /// Returns the members, ordered by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values()
    }

    /// Returns the static member with this instance id.
    pub fn instance(&self, instance: &InstanceId) -> Option<&Member> {
        self.members.get(self.instances.get(instance)?)
    }

    /// Returns the member that holds the partition or has not released it yet.
    pub fn owner(&self, partition: PartitionId) -> Option<&MemberId> {
        self.owners.get(&partition)
    }

    /// Returns the partitions that the leader of a classic group has assigned to a member. Excludes partitions
    /// of topics that are not among the group's current topics. Returns nothing if the members are not
    /// consumers.
    pub fn classic_partitions(&self, member: &Member) -> Vec<PartitionId> {
        let topics: BTreeMap<&TopicName, TopicId> =
            self.head.topics.iter().map(|(name, known)| (name, known.topic)).gather();
        let is_consumer =
            self.generation.as_ref().is_some_and(|found| found.protocol_type == CONSUMER_PROTOCOL_TYPE);
        let assigned =
            assigned_partitions(&member.classic_assignment).filter(|_| is_consumer).unwrap_or_default();
        let known = |(name, index)| Some(PartitionId { topic: *topics.get(&name)?, index });
        assigned.into_iter().filter_map(known).collect()
    }

    /// Returns the member whose target contains the partition.
    pub fn target(&self, partition: PartitionId) -> Option<&MemberId> {
        self.targets.get(&partition)
    }

    /// Returns the committed offset of a partition.
    pub fn offset(&self, partition: PartitionId) -> Option<&CommittedOffset> {
        if highwater_types::mutant!(OffsetsOfPredecessor) {
            return self.offsets().find(|(other, _)| other.index == partition.index).map(|(_, offset)| offset);
        }
        self.offsets.get(&partition)
    }

    /// Returns the committed offsets, ordered by partition.
    pub fn offsets(&self) -> impl ExactSizeIterator<Item = (PartitionId, &CommittedOffset)> {
        self.offsets.iter().map(|(partition, offset)| (*partition, offset))
    }

    /// Returns the committed offsets of one topic, ordered by partition.
    pub fn offsets_of(&self, topic: TopicId) -> impl Iterator<Item = (PartitionId, &CommittedOffset)> {
        let from = PartitionId { topic, index: PartitionIndex(0) };
        let to = PartitionId { topic, index: PartitionIndex(u32::MAX) };
        self.offsets.range(from..=to).map(|(partition, offset)| (*partition, offset))
    }

    /// Returns the offset at which the group resumes reading a partition. This is the committed offset, if
    /// there is one.
    ///
    /// Without a committed offset, the result is 0 for a partition that was added after the group first used
    /// the topic. The group has not read any records of such a partition. For all other partitions, the result
    /// is `None`, and the consumer chooses where to start.
    pub fn resume_offset(&self, partition: PartitionId) -> Option<Offset> {
        let is_added = || self.first_count(partition.topic).is_some_and(|count| partition.index.0 >= count);
        match self.offset(partition) {
            Some(committed) => Some(committed.offset).filter(|offset| *offset >= Offset(0)),
            None => is_added().then_some(Offset(0)),
        }
    }

    /// Returns the partition count that the topic had when the group first used it. Returns `None` if the group
    /// does not use the topic. Also returns `None` while the count cannot be stored because some nodes do not
    /// support it.
    pub fn first_count(&self, topic: TopicId) -> Option<u32> {
        self.first_counts.get(&topic).copied()
    }

    /// Returns the topics used by the group, each with its partition count at first use.
    pub fn first_counts(&self) -> impl ExactSizeIterator<Item = TopicPartitions> {
        self.first_counts.iter().map(|(topic, count)| TopicPartitions { topic: *topic, count: *count })
    }

    /// Returns true if a member might read the topic with this id. This is the case if the member subscribes to
    /// the topic, or if the member's topics are unknown.
    pub fn reads(&self, topic: TopicId) -> bool {
        self.opaque_members > 0 || self.head.topics.iter().any(|(_, known)| known.topic == topic)
    }

    /// Returns the topic names that members subscribe to, in order. The topics need not exist.
    pub fn topic_names(&self) -> impl Iterator<Item = &TopicName> {
        self.subscribers.keys()
    }

    /// Returns whether any member subscribes to this topic name. The topic need not exist.
    pub fn names(&self, topic: &TopicName) -> bool {
        self.subscribers.contains_key(topic)
    }

    /// Returns the state of the group's assignment.
    pub fn phase(&self) -> GroupPhase {
        let settled = |member: &Member| match member.current.state {
            MemberState::Stable => member.current.epoch == self.assignment_epoch,
            MemberState::Away => true,
            MemberState::Unrevoked | MemberState::Unreleased => false,
        };
        if self.members.is_empty() {
            GroupPhase::Empty
        } else if self.assignment_epoch < self.head.epoch {
            GroupPhase::Assigning
        } else if self.is_classic() {
            if self.is_incomplete() { GroupPhase::Reconciling } else { GroupPhase::Stable }
        } else if self.members.values().all(settled) {
            GroupPhase::Stable
        } else {
            GroupPhase::Reconciling
        }
    }

    /// Returns the group as it is after its last member has left.
    pub(crate) fn without_members(&self, at: TimestampMs) -> Self {
        let epoch = self.epoch().next();
        let head = GroupHead {
            kind: self.head.kind,
            epoch,
            topics: Vec::new(),
            empty_since: Some(at),
            protocol_type: self.protocol_type().map(str::to_owned),
        };
        Self {
            assignment_epoch: epoch,
            offsets: self.offsets.clone(),
            first_counts: self.first_counts.clone(),
            ..Self::new(head)
        }
    }

    /// Returns the subscribed topics that currently exist.
    pub(crate) fn topics_now(&self, catalog: &dyn TopicCatalog) -> Vec<(TopicName, TopicPartitions)> {
        let known = |name: &TopicName| Some((name.clone(), catalog.by_name(name)?));
        self.subscribers.keys().filter_map(known).collect()
    }

    /// Returns, for each partition, the member that holds it or has not released it yet.
    pub(crate) fn owners(&self) -> &BTreeMap<PartitionId, MemberId> {
        &self.owners
    }

    /// Checks as much as is possible in constant time, because this runs for every record.
    fn assert_invariants(&self) {
        let assigned = self.assignment_epoch;
        assert!(assigned <= self.epoch(), "a group of epoch {} has targets of epoch {assigned}", self.epoch());
        let members = self.members.len();
        assert!(
            self.instances.len() <= members,
            "{members} members have {} instance ids",
            self.instances.len()
        );
        let derived = [self.owners.len(), self.targets.len(), self.subscribers.len(), self.opaque_members];
        assert!(members > 0 || derived == [0; 4], "an empty group still has {derived:?} derived entries");
    }
}
