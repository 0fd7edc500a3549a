//! What the grants for a group allow. If another node coordinates the group, the result is `NOT_LEADER`.
//!
//! Offsets also need a right to their topic. Without it, only the partitions of that topic fail.

use std::time::Duration;

use highwater_broker::{
    BrokerError, CommitOffsets, ConsumerGroups, FetchedOffset, GroupDescription, Heartbeat, LeaderHint,
    OffsetReader, PartitionRef, SettingChanges, SettingsScope, ShareGroupDescription, TopicRef,
};
use highwater_consumer_groups::classic::{
    ClassicHeartbeat, ClassicJoin, ClassicLeave, ClassicSync, JoinedGeneration, SyncedGeneration,
};
use highwater_consumer_groups::{Epoch, GroupName, JoinRequest, LeaveRequest, MemberAnswer, MemberId};
use highwater_types::{ConfigOverrides, NodeId, Offset, TopicId};

use super::Outcome;
use crate::convert::check_partition_count;
use crate::denials::Denials;
use crate::{Grant, to};

/// One result for each partition or member of a request, in order.
type Results<T = ()> = Vec<Result<T, BrokerError>>;

impl<'a, A> Grant<'a, A> {
    fn group(&self) -> Result<GroupName, BrokerError> {
        Ok(GroupName::new(&self.name)?)
    }

    fn groups_for(&self, group: &GroupName) -> &'a ConsumerGroups {
        self.broker_for(group.as_str()).groups()
    }

    /// Returns the groups for a request that may create the first one, and with it the shards.
    async fn groups_with_shards(&self, group: &GroupName) -> Result<&'a ConsumerGroups, BrokerError> {
        let groups = self.groups_for(group);
        groups.ensure_shards().await?;
        Ok(groups)
    }

    fn own_settings(&self) -> Result<ConfigOverrides, BrokerError> {
        let scope = SettingsScope::Group(self.group()?.as_str().to_owned());
        Ok(self.broker().cluster().settings().get(&scope).clone())
    }
}

impl Grant<'_, to::JoinGroup> {
    /// Checks that a member may subscribe to topics. Its right to read them is checked at each fetch.
    pub fn check_subscription(&self, topics: &[String]) -> Result<(), BrokerError> {
        topics.iter().try_for_each(|topic| self.session.rights.require(to::DescribeTopic, topic))
    }

    /// Returns a setting of the group that is a duration.
    pub fn duration(&self, group: &GroupName, setting: &str) -> Duration {
        self.groups_for(group).duration(group, setting)
    }

    /// Returns the coordinator, unless it is this node.
    pub fn coordinator_elsewhere(&self) -> Outcome<'_, Option<LeaderHint>> {
        Box::pin(async {
            let group = self.group()?;
            self.groups_with_shards(&group).await?.coordinator_elsewhere(&group).await
        })
    }

    /// See [`ConsumerGroups::join`].
    pub fn join(&self, request: JoinRequest) -> Outcome<'_, MemberAnswer> {
        Box::pin(async { self.groups_with_shards(&request.group).await?.join(request).await })
    }

    /// See [`ConsumerGroups::heartbeat`].
    pub fn heartbeat(&self, request: Heartbeat) -> Outcome<'_, MemberAnswer> {
        Box::pin(self.groups_for(&request.heartbeat.group).heartbeat(request))
    }

    /// See [`ConsumerGroups::leave`].
    pub fn leave(&self, request: LeaveRequest) -> Outcome<'_, ()> {
        Box::pin(self.groups_for(&request.group).leave(request))
    }

    /// See [`ConsumerGroups::join_classic`].
    pub fn join_classic(&self, request: ClassicJoin) -> Outcome<'_, Option<JoinedGeneration>> {
        Box::pin(async { self.groups_with_shards(&request.group).await?.join_classic(request).await })
    }

    /// See [`ConsumerGroups::sync_classic`].
    pub fn sync_classic(&self, request: ClassicSync) -> Outcome<'_, SyncedGeneration> {
        Box::pin(self.groups_for(&request.group).sync_classic(request))
    }

    /// See [`ConsumerGroups::heartbeat_classic`].
    pub fn heartbeat_classic(&self, request: ClassicHeartbeat) -> Outcome<'_, ()> {
        Box::pin(self.groups_for(&request.group).heartbeat_classic(request))
    }

    /// See [`ConsumerGroups::leave_classic`].
    pub fn leave_classic(&self, request: ClassicLeave) -> Outcome<'_, Results> {
        Box::pin(self.groups_for(&request.group).leave_classic(request))
    }
}

impl Grant<'_, to::SetOffsets> {
    /// See [`ConsumerGroups::reset_share_offsets`]. Rejects an offset above the high watermark, with which the group would
    /// skip records that are not written yet.
    pub fn reset_share_offsets(
        &self,
        mut starts: Vec<(PartitionRef, Offset)>,
    ) -> Outcome<'_, Results<TopicId>> {
        Box::pin(async move {
            let group = self.group()?;
            let denials =
                self.session.remove_denied(to::Consume, &mut starts, |(partition, _)| &partition.topic);
            if denials.is_all() {
                return Ok(denials.merge(Vec::new()));
            }
            check_partition_count(starts.len().max(1))?;
            let beyond = self.session.beyond_the_end(&starts).await;
            let beyond = Denials::remove(&mut starts, beyond.into_iter().collect());
            let reset = self.groups_with_shards(&group).await?.reset_share_offsets(group, starts).await?;
            Ok(denials.merge(beyond.merge(reset)))
        })
    }

    /// See [`ConsumerGroups::commit_offsets`].
    pub fn commit(&self, mut request: CommitOffsets) -> Outcome<'_, Results> {
        Box::pin(async {
            request
                .transaction
                .iter()
                .try_for_each(|(within, _)| self.session.rights.require(to::Transact, &within.id))?;
            let denials =
                self.session.remove_denied(to::Consume, &mut request.offsets, |new| &new.partition.topic);
            if denials.is_all() {
                return Ok(denials.merge(Vec::new()));
            }
            self.session.lower_lost_positions(&request.committer, &mut request.offsets).await?;
            Ok(denials.merge(self.groups_with_shards(&request.group).await?.commit_offsets(request).await?))
        })
    }
}

impl Grant<'_, to::DeleteOffsets> {
    /// See [`ConsumerGroups::delete_share_offsets`].
    pub fn delete_share_offsets(&self, mut topics: Vec<TopicRef>) -> Outcome<'_, Results<TopicId>> {
        Box::pin(async move {
            let group = self.group()?;
            let denials = self.session.remove_denied(to::Consume, &mut topics, |topic| topic);
            Ok(denials.merge(self.groups_with_shards(&group).await?.delete_share_offsets(group, topics).await?))
        })
    }

    /// See [`ConsumerGroups::delete_offsets`].
    pub fn delete_offsets(&self, mut partitions: Vec<PartitionRef>) -> Outcome<'_, Results> {
        Box::pin(async {
            let denials =
                self.session.remove_denied(to::Consume, &mut partitions, |partition| &partition.topic);
            Ok(denials.merge(self.broker().groups().delete_offsets(self.group()?, partitions).await?))
        })
    }
}

impl Grant<'_, to::DescribeGroup> {
    /// Returns the node that coordinates the group. The group need not exist.
    pub fn coordinator(&self) -> Outcome<'_, NodeId> {
        Box::pin(async {
            let group = self.group()?;
            self.groups_with_shards(&group).await?.coordinator(&group).await
        })
    }

    /// See [`ConsumerGroups::describe`].
    pub fn describe(&self) -> Outcome<'_, GroupDescription> {
        Box::pin(async { self.broker().groups().describe(self.group()?).await })
    }

    /// Describes a share group, with its progress in the visible topics.
    pub fn describe_share(&self) -> Outcome<'_, ShareGroupDescription> {
        Box::pin(async {
            let mut group = self.broker().groups().describe_share(self.group()?).await?;
            let name = |topic| self.broker().cluster().topic_name(topic);
            group.progress.retain(|progress| self.is_visible(name(progress.partition.topic).as_deref()));
            Ok(group)
        })
    }

    /// See [`ConsumerGroups::check_member`].
    pub fn check_member(&self, member: MemberId, epoch: Epoch) -> Outcome<'_, ()> {
        Box::pin(async move { self.broker().groups().check_member(self.group()?, member, epoch).await })
    }

    /// Returns the offsets of some partitions or, if the list is empty, those of all visible topics.
    pub fn fetch_offsets(
        &self,
        mut partitions: Vec<PartitionRef>,
        reader: OffsetReader,
    ) -> Outcome<'_, Results<FetchedOffset>> {
        Box::pin(async {
            let is_for_all = partitions.is_empty();
            let denials =
                self.session.remove_denied(to::DescribeTopic, &mut partitions, |partition| &partition.topic);
            if denials.is_all() {
                return Ok(denials.merge(Vec::new()));
            }
            let mut offsets = self.broker().groups().fetch_offsets(self.group()?, partitions, reader).await?;
            if is_for_all {
                offsets
                    .retain(|found| found.as_ref().is_ok_and(|found| self.is_visible(found.topic.as_deref())));
            }
            Ok(denials.merge(offsets))
        })
    }

    /// A topic has no name if it has just been deleted.
    fn is_visible(&self, topic: Option<&str>) -> bool {
        self.session.rights.lists_topic(topic.unwrap_or_default())
    }
}

impl Grant<'_, to::DeleteGroup> {
    /// See [`ConsumerGroups::delete`].
    pub fn delete(&self) -> Outcome<'_, ()> {
        Box::pin(async {
            let deleted = self.broker().groups().delete(self.group()?).await;
            deleted.inspect_err(|error| self.session.log_kept_group(&self.name, error))
        })
    }
}

impl Grant<'_, to::DescribeGroupSettings> {
    /// Returns the settings that were changed for the group. The group need not exist.
    pub fn settings(&self) -> Result<ConfigOverrides, BrokerError> {
        self.own_settings()
    }
}

impl Grant<'_, to::AlterGroupSettings> {
    /// Returns the settings that were changed for the group, from which a change can be derived.
    pub fn settings(&self) -> Result<ConfigOverrides, BrokerError> {
        self.own_settings()
    }

    /// See [`ConsumerGroups::alter_settings`].
    pub fn alter_settings(&self, changes: SettingChanges, validate_only: bool) -> Outcome<'_, u64> {
        Box::pin(
            async move { self.broker().groups().alter_settings(&self.group()?, changes, validate_only).await },
        )
    }
}
