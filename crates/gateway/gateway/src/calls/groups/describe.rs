//! `DescribeGroup`: the members, partitions, offsets and lag of a group.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, GroupDescription};
use highwater_consumer_groups::{Group, Member, MemberId, MemberState};
use highwater_proto::v1;
use highwater_types::{Gather as _, PartitionId};

use super::{GroupCall, convert, lag};
use crate::admin::{AdminCall, Call, Reply, Scope};
use crate::forward::Origin;
use crate::leader_calls::Effect;
use crate::{Grant, Session, to};

impl AdminCall for v1::DescribeGroupRequest {
    type Right = to::DescribeGroup;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.group)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let session = call.session;
        let mut described = call.describe_at_coordinator().await?;
        if self.include_lag && session.origin == Origin::Client {
            let bounds = session.bounds(&described.partitions).await;
            described.partitions.iter_mut().for_each(|partition| lag::add_lag(partition, &bounds));
        }
        Ok(described)
    }
}

impl Grant<'_, to::DescribeGroup> {
    /// Describes the group, without its lag, and without the topics that the sender may not see.
    pub fn describe_at_coordinator(&self) -> BoxFuture<'_, Result<v1::DescribeGroupResponse, BrokerError>> {
        Box::pin(async move {
            let session = self.session();
            let group = &convert::group(self.name())?;
            let request = v1::DescribeGroupRequest { group: self.name().to_owned(), include_lag: false };
            let here = || async move {
                Ok(session.with_stalls(session.render(&session.broker.groups().describe(group.clone()).await?)))
            };
            let (mut described, _) =
                session.coordinate(GroupCall::new(group, Effect::Read, &request), here).await?;
            session.remove_hidden_topics(&mut described);
            Ok(described)
        })
    }
}

impl Session {
    fn with_stalls(&self, mut described: v1::DescribeGroupResponse) -> v1::DescribeGroupResponse {
        let stalls = self.stalls.lock();
        for partition in &mut described.partitions {
            partition.stall = stalls.of(&described.group, partition);
        }
        described
    }

    fn remove_hidden_topics(&self, group: &mut v1::DescribeGroupResponse) {
        group.partitions.retain(|partition| self.rights.lists_topic(&partition.topic));
        for v1::GroupMember { topics, assignment, giving_up, target, .. } in &mut group.members {
            topics.retain(|topic| self.rights.lists_topic(topic));
            for partitions in [assignment, giving_up, target].into_iter().flatten() {
                partitions.topics.retain(|assigned| self.rights.lists_topic(&assigned.topic));
            }
        }
    }

    /// Builds the response, without the lag.
    pub(super) fn render(&self, description: &GroupDescription) -> v1::DescribeGroupResponse {
        let GroupDescription { name, group, phase, coordinator } = description;
        let partitions = self.broker.groups().partitions_of(group);
        let members: Vec<v1::GroupMember> = group.members().map(|member| self.member(group, member)).collect();
        let owner = |member: &Member| (group.classic_partitions(member), member.description.member.clone());
        let owners = group.members().map(owner).flat_map(|(partitions, member)| {
            partitions.into_iter().map(move |partition| (partition, member.clone()))
        });
        let owners: BTreeMap<PartitionId, MemberId> = owners.gather();
        let owner = |id: &PartitionId| group.owner(*id).or_else(|| owners.get(id));
        let mut partitions: Vec<_> =
            partitions.iter().map(|id| self.partition(group, *id, owner(id))).collect();
        partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        v1::DescribeGroupResponse {
            group: name.as_str().to_owned(),
            state: convert::state(*phase).into(),
            protocol: convert::protocol(group.head().kind).into(),
            group_epoch: group.epoch().0,
            assignment_epoch: group.assignment_epoch().0,
            coordinator_node_id: coordinator.0,
            members,
            partitions,
        }
    }

    fn member(&self, group: &Group, member: &Member) -> v1::GroupMember {
        let Member { description, target, current, .. } = member;
        let instance = description.instance.as_ref();
        let assignment = |partitions: &mut dyn Iterator<Item = PartitionId>| {
            Some(convert::assignment(&self.broker, partitions))
        };
        v1::GroupMember {
            member_id: description.member.as_str().to_owned(),
            instance_id: instance.map(|instance| instance.as_str().to_owned()).unwrap_or_default(),
            client_id: description.client_id.clone(),
            client_host: description.client_host.clone(),
            member_epoch: if group.is_classic() { group.epoch().0 } else { current.epoch.0 },
            topics: description.subscription.names().map(|name| name.as_str().to_owned()).collect(),
            assignment: assignment(&mut current.held.keys().copied().chain(group.classic_partitions(member))),
            giving_up: assignment(&mut current.revoking.keys().copied()),
            target: assignment(&mut target.iter()),
            is_away: current.state == MemberState::Away,
            uses_transactions: description.uses_transactions,
        }
    }

    fn partition(&self, group: &Group, id: PartitionId, owner: Option<&MemberId>) -> v1::GroupPartition {
        let committed = group.offset(id);
        v1::GroupPartition {
            member_id: owner.map(|member| member.as_str().to_owned()).unwrap_or_default(),
            committed_offset: group.resume_offset(id).map(|offset| offset.0),
            committed_at_ms: committed.map(|committed| committed.committed_at.0),
            metadata: committed.map(|committed| committed.metadata.clone()).unwrap_or_default(),
            ..self.named_partition(id)
        }
    }
}
