//! Accepts or rejects offset commits, and stores the accepted ones.

use std::collections::BTreeSet;

use highwater_types::limits::{GROUP_OFFSETS_MAX, OFFSET_METADATA_BYTES_MAX};
use highwater_types::{Gather as _, Offset, PartitionId, TopicId, mutant};

use super::decision_builder::DecisionBuilder;
use crate::current_assignment::MemberState;
use crate::error::GroupsError;
use crate::group::Group;
use crate::ids::{Epoch, GroupName, InstanceId, MemberId};
use crate::record::{CommittedOffset, GroupChange, GroupKind, MemberDescription};
use crate::request::{CommitRequest, Committer, OffsetCommit};

/// One result per offset, in request order.
type Results = Vec<Result<(), GroupsError>>;

impl DecisionBuilder<'_> {
    pub(super) fn commit(&mut self, request: &CommitRequest) -> Result<Results, GroupsError> {
        let (name, committer) = (&request.group, &request.committer);
        self.check_sender(name, committer)?;
        self.ensure_group(name)?;
        let is_of_kafka_member = matches!(committer, Committer::KafkaMember { .. });
        let commit_one = |commit| {
            self.check_offset(name, committer, commit)
                .map(|()| self.store_offset(name, commit, is_of_kafka_member))
        };
        Ok(request.offsets.iter().map(commit_one).collect())
    }

    pub(super) fn check_transactional_commit(
        &mut self,
        request: &CommitRequest,
    ) -> Result<Results, GroupsError> {
        let (name, committer) = (&request.group, &request.committer);
        match self.check_sender(name, committer) {
            // As in Kafka: producers before KIP-447 name no member, and none of them retries after a rebalance.
            Err(GroupsError::GroupNotEmpty { .. } | GroupsError::RebalanceInProgress { .. }) => {}
            checked => checked?,
        }
        self.ensure_group(name)?;
        if let Committer::Member { member, .. } = committer {
            self.note_transactional_member(name, member);
        }
        Ok(request.offsets.iter().map(|commit| self.check_offset(name, committer, commit)).collect())
    }

    fn note_transactional_member(&mut self, group: &GroupName, member: &MemberId) {
        let Ok(found) = self.member(group, member) else { return };
        let before = &found.description;
        if !before.uses_transactions && before.classic.is_none() {
            let description = MemberDescription { uses_transactions: true, ..before.clone() };
            self.log(group, GroupChange::Member(description));
        }
    }

    /// Does not check the topic, because a new coordinator may not know it yet. The limits were checked before.
    pub(super) fn store_transactional_offset(&mut self, name: &GroupName, commit: &OffsetCommit) {
        if self.ensure_group(name).is_ok()
            && self.group(name).is_some_and(|group| has_room(group, commit.partition))
        {
            self.store_offset(name, commit, false);
        }
    }

    fn check_sender(&mut self, name: &GroupName, committer: &Committer) -> Result<(), GroupsError> {
        match committer {
            _ if mutant!(CommitUnfenced) => {}
            Committer::Member { member, epoch } => self.check_committer(name, member, *epoch, None)?,
            Committer::KafkaMember { instance, member, epoch } => {
                self.check_committer(name, member, *epoch, instance.as_ref())?;
            }
            Committer::Outsider => self.check_is_empty(name)?,
        }
        Ok(())
    }

    fn ensure_group(&mut self, name: &GroupName) -> Result<(), GroupsError> {
        if self.group(name).is_none() {
            self.check_group_limit(name)?;
            self.create_group(name, GroupKind::Consumer);
        }
        Ok(())
    }

    /// Checks that the member is allowed to commit offsets. Does not check the partitions.
    fn check_committer(
        &mut self,
        group: &GroupName,
        member: &MemberId,
        epoch: Epoch,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupsError> {
        if self.group(group).is_some_and(Group::is_classic) {
            return self.check_classic_committer(group, member, epoch, instance);
        }
        let found = self.member(group, member)?;
        let current = &found.current;
        if found.description.classic.is_some() && current.epoch != epoch {
            return Err(GroupsError::IllegalGeneration { stated: epoch, current: current.epoch });
        }
        if current.state == MemberState::Away {
            return Err(GroupsError::MemberAway { member: member.clone() });
        }
        match epoch > current.epoch {
            true => {
                Err(GroupsError::FencedEpoch { member: member.clone(), stated: epoch, current: current.epoch })
            }
            false => Ok(()),
        }
    }

    /// Checks that a member of a classic group is allowed to commit offsets.
    ///
    /// The coordinator does not know which partitions the member holds, because the group's leader assigns
    /// them. Once the leader has sent the assignments, any member of the current generation can therefore
    /// commit offsets for any partition, even during a rebalance.
    fn check_classic_committer(
        &mut self,
        group: &GroupName,
        member: &MemberId,
        generation: Epoch,
        instance: Option<&InstanceId>,
    ) -> Result<(), GroupsError> {
        self.check_classic_member(group, member, instance)?;
        self.check_generation(group, generation)?;
        if !self.is_assigned(group) && !self.coordinator.is_joining(group) {
            return Err(GroupsError::RebalanceInProgress { group: group.clone() });
        }
        self.renew_session(group, member);
        Ok(())
    }

    fn check_offset(
        &self,
        name: &GroupName,
        committer: &Committer,
        commit: &OffsetCommit,
    ) -> Result<(), GroupsError> {
        let partition = commit.partition;
        check_content(commit)?;
        let Some(group) = self.group(name) else {
            return Err(GroupsError::UnknownGroup { group: name.clone() });
        };
        let is_current = |member, epoch| group.member(member).is_some_and(|found| found.current.epoch == epoch);
        match committer {
            Committer::KafkaMember { member, epoch, .. } if is_current(member, *epoch) => {
                self.check_exists(partition)?
            }
            Committer::Member { member, epoch } | Committer::KafkaMember { member, epoch, .. }
                if !group.is_classic() =>
            {
                check_holder(group, member, *epoch, partition)?;
            }
            _ => self.check_exists(partition)?,
        }
        if !has_room(group, partition) {
            return Err(GroupsError::TooManyOffsets { group: name.clone(), max: GROUP_OFFSETS_MAX });
        }
        Ok(())
    }

    fn store_offset(&mut self, name: &GroupName, commit: &OffsetCommit, is_of_kafka_member: bool) {
        let partition = commit.partition;
        let before = self.group(name).and_then(|group| group.offset(partition));
        if !commit.may_rewind && before.is_some_and(|before| commit.offset < before.offset) {
            return;
        }
        let offset = CommittedOffset {
            offset: commit.offset,
            leader_epoch: commit.leader_epoch,
            metadata: commit.metadata.clone(),
            committed_at: self.now.latest,
            is_of_kafka_member,
        };
        self.begin_topic(name, partition.topic);
        self.log(name, GroupChange::Offset { partition, offset });
    }

    /// Stores a topic's partition count when the group first uses the topic.
    pub(super) fn begin_topic(&mut self, name: &GroupName, topic: TopicId) {
        let Some(group) = self.group(name) else { return };
        if group.first_count(topic).is_some() {
            return;
        }
        // Use the partition count that the group has recorded, if there is one. The group's members might not
        // know of newer partitions yet.
        let read = group.head().topics.iter().find(|(_, known)| known.topic == topic);
        let first = read.map(|(_, known)| *known).or_else(|| self.topics.by_id(topic));
        if let Some(first) = first {
            self.log(name, GroupChange::TopicBegun(first));
        }
    }

    fn check_exists(&self, partition: PartitionId) -> Result<(), GroupsError> {
        let topic = partition.topic;
        let known = self.topics.by_id(topic).ok_or(GroupsError::UnknownTopic { topic })?;
        match partition.index.0 < known.count {
            true => Ok(()),
            false => Err(GroupsError::UnknownPartition { partition }),
        }
    }

    pub(super) fn reset_offsets(
        &mut self,
        name: &GroupName,
        offsets: &[(PartitionId, Offset)],
    ) -> Result<Results, GroupsError> {
        let commit = |(partition, offset): &(PartitionId, Offset)| OffsetCommit {
            partition: *partition,
            offset: *offset,
            leader_epoch: None,
            metadata: String::new(),
            may_rewind: true,
        };
        let offsets = offsets.iter().map(commit).collect();
        self.commit(&CommitRequest { group: name.clone(), committer: Committer::Outsider, offsets })
    }

    pub(super) fn delete_offsets(
        &mut self,
        name: &GroupName,
        partitions: &[PartitionId],
    ) -> Result<Results, GroupsError> {
        let Some(group) = self.group(name) else {
            return Err(GroupsError::UnknownGroup { group: name.clone() });
        };
        let check = |partition: &PartitionId| match group.reads(partition.topic) {
            true => Err(GroupsError::TopicInUse { group: name.clone(), partition: *partition }),
            false => Ok(()),
        };
        let results: Results = partitions.iter().map(check).collect();
        let wanted: BTreeSet<PartitionId> =
            partitions.iter().zip(&results).filter(|(_, result)| result.is_ok()).map(|(p, _)| *p).gather();
        let known: Vec<_> =
            wanted.iter().copied().filter(|partition| group.offset(*partition).is_some()).collect();
        let topics: BTreeSet<TopicId> = wanted.iter().map(|partition| partition.topic).gather();
        known.into_iter().for_each(|partition| self.log(name, GroupChange::OffsetDeleted(partition)));
        topics.into_iter().for_each(|topic| self.forget_if_unused(name, topic));
        Ok(results)
    }

    /// Removes a topic from the group's state if the group has neither offsets for it nor subscribers to it. If
    /// the group uses the topic again later, that is treated as its first use.
    pub(super) fn forget_if_unused(&mut self, name: &GroupName, topic: TopicId) {
        let is_unused = |group: &Group| {
            group.first_count(topic).is_some()
                && !group.reads(topic)
                && group.offsets_of(topic).next().is_none()
        };
        if self.group(name).is_some_and(is_unused) {
            self.log(name, GroupChange::TopicForgotten(topic));
        }
    }
}

/// Checks that the member has held the partition continuously since `epoch` (KIP-1251). A commit therefore
/// stays valid during a rebalance in which the member keeps the partition. If the member has lost the partition
/// since `epoch`, the commit is rejected, even if the member has regained the partition.
fn check_holder(
    group: &Group,
    member: &MemberId,
    epoch: Epoch,
    partition: PartitionId,
) -> Result<(), GroupsError> {
    let found = group.member(member);
    let since = found.and_then(|found| found.current.since(partition));
    match since.is_some_and(|since| since <= epoch) || mutant!(CommitUnfenced) {
        true => Ok(()),
        // Clients that use the classic protocol do not know the error code of `StaleCommit`.
        false if found.is_some_and(|found| found.description.classic.is_some()) => {
            Err(GroupsError::PartitionReassigned { partition, member: member.clone() })
        }
        false => Err(GroupsError::StaleCommit { partition, member: member.clone(), stated: epoch }),
    }
}

/// Checks that the metadata of the offset is not too long.
fn check_content(commit: &OffsetCommit) -> Result<(), GroupsError> {
    let (bytes, max) = (commit.metadata.len(), OFFSET_METADATA_BYTES_MAX);
    match bytes > max {
        true => Err(GroupsError::OffsetMetadataTooLong { bytes, max }),
        false => Ok(()),
    }
}

fn has_room(group: &Group, partition: PartitionId) -> bool {
    group.offsets().len() < GROUP_OFFSETS_MAX || group.offset(partition).is_some()
}
