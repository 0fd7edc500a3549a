//! `ListGroups`, `DescribeGroups` and `DeleteGroups`: administration of consumer groups, whichever protocol
//! their members use.

use futures_util::future::join_all;
use highwater_access::Resource;
use highwater_consumer_groups::classic::{CONSUMER_PROTOCOL_TYPE, encode_assignment, encode_subscription};
use highwater_consumer_groups::{Group, GroupKind, GroupPhase, Member};
use highwater_gateway::{GroupDescription, GroupSummary, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use highwater_kafka_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use highwater_kafka_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use highwater_types::TopicName;

use crate::authorized_operations as operations;
use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, outcome};
use crate::share_group_describe::share_state;

/// Group type and protocol type of share groups.
const SHARE: &str = "share";
/// First DescribeGroups version that returns an error for a group that does not exist. Older versions report
/// such a group as dead.
const NOT_FOUND_SINCE: i16 = 6;

impl Handler {
    /// Lists the groups that this node coordinates.
    pub(crate) async fn list_groups(&self, call: &Call, request: ListGroupsRequest) -> ListGroupsResponse {
        let (groups, unreadable) = call.session.local_groups().await;
        let is_wanted = |filter: &[String], text: &str| {
            filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(text))
        };
        let share_groups = call.session.local_share_groups().await;
        let share_groups = share_groups.into_iter().map(|group| ListedGroup {
            group_id: group.name.as_str().to_owned(),
            protocol_type: SHARE.to_owned(),
            group_state: share_state(group.consumers).to_owned(),
            group_type: SHARE.to_owned(),
        });
        let groups = groups.into_iter().map(listed_group).chain(share_groups).filter(|group| {
            is_wanted(&request.states_filter, &group.group_state)
                && is_wanted(&request.types_filter, &group.group_type)
        });
        let error = if unreadable > 0 { Kafka::CoordinatorLoadInProgress } else { Kafka::None };
        ListGroupsResponse { error_code: error.code(), groups: groups.collect(), ..Default::default() }
    }

    pub(crate) async fn describe_groups(
        &self,
        call: &Call,
        request: DescribeGroupsRequest,
    ) -> DescribeGroupsResponse {
        let described = request.groups.into_iter().map(|group_id| async {
            let described = match self.describe_group(call, &group_id).await {
                Ok(group) => group,
                Err(Rejection { code: Kafka::GroupIdNotFound, .. })
                    if call.version.number < NOT_FOUND_SINCE =>
                {
                    DescribedGroup { group_state: "Dead".to_owned(), ..Default::default() }
                }
                Err(Rejection { code, message }) => DescribedGroup {
                    error_code: code.code(),
                    error_message: Some(message),
                    ..Default::default()
                },
            };
            let authorized_operations = match request.include_authorized_operations {
                true => operations::allowed(call, Resource::group(&group_id)),
                false => described.authorized_operations,
            };
            DescribedGroup { group_id, authorized_operations, ..described }
        });
        DescribeGroupsResponse { groups: join_all(described).await, ..Default::default() }
    }

    async fn describe_group(&self, call: &Call, group: &str) -> Result<DescribedGroup, Rejection> {
        let described =
            call.group(to::DescribeGroup, group)?.0.describe().await.map_err(Rejection::of_group)?;
        let GroupDescription { group, phase, .. } = &described;
        let is_stable = *phase == GroupPhase::Stable;
        let protocol = match group.generation() {
            Some(generation) => generation.protocol.clone(),
            None => group.assignor().name().to_owned(),
        };
        let members = group.members().map(|member| DescribedGroupMember {
            member_id: member.description.member.as_str().to_owned(),
            group_instance_id: member.description.instance.as_ref().map(|id| id.as_str().to_owned()),
            client_id: member.description.client_id.clone(),
            client_host: format!("/{}", member.description.client_host),
            ..if is_stable { self.assignment_of(call, group, member) } else { DescribedGroupMember::default() }
        });
        Ok(DescribedGroup {
            group_state: classic_state(*phase).to_owned(),
            protocol_type: protocol_type(group.head().kind, group.protocol_type()),
            protocol_data: if is_stable { protocol } else { String::new() },
            members: members.collect(),
            ..Default::default()
        })
    }

    /// Returns a member's metadata and assignment. If the member uses the consumer protocol, both are
    /// converted to the classic format, because older tools can describe the group only with
    /// `DescribeGroups`. The bytes of a classic member are encoded anew only to leave out topics that the client may
    /// not see.
    fn assignment_of(&self, call: &Call, group: &Group, member: &Member) -> DescribedGroupMember {
        let is_visible = |name: &TopicName| call.session.rights().lists_topic(name.as_str());
        let subscription = &member.description.subscription;
        let held = member.current.assignment();
        let named = held.iter().chain(group.classic_partitions(member)).filter_map(|partition| {
            let name = self.gateway.cluster().topic_name(partition.topic)?;
            Some((TopicName::new(&name).ok()?, partition.index))
        });
        let (named, hidden): (Vec<_>, Vec<_>) = named.partition(|(name, _)| is_visible(name));
        if let (Some(classic), Some(generation)) = (&member.description.classic, group.generation())
            && hidden.is_empty()
            && subscription.names().all(is_visible)
        {
            return DescribedGroupMember {
                member_metadata: classic.metadata(&generation.protocol),
                member_assignment: member.classic_assignment.clone(),
                ..Default::default()
            };
        }
        let topics: Vec<_> = subscription.names().filter(|name| is_visible(name)).collect();
        DescribedGroupMember {
            member_metadata: encode_subscription(topics.into_iter()),
            member_assignment: encode_assignment(named.iter().map(|(name, index)| (name, *index))),
            ..Default::default()
        }
    }

    pub(crate) async fn delete_groups(
        &self,
        call: &Call,
        request: DeleteGroupsRequest,
    ) -> DeleteGroupsResponse {
        let deleted = request.groups_names.into_iter().map(|group_id| async {
            let deleted =
                async { call.group(to::DeleteGroup, &group_id)?.0.delete().await.map_err(Rejection::of_group) };
            let (error_code, error_message) = outcome(deleted.await);
            DeletableGroupResult { group_id, error_code, error_message }
        });
        DeleteGroupsResponse { results: join_all(deleted).await, ..Default::default() }
    }
}

fn listed_group(group: GroupSummary) -> ListedGroup {
    let (group_type, group_state) = match group.kind {
        GroupKind::Consumer => ("consumer", consumer_state(group.phase)),
        GroupKind::Classic => ("classic", classic_state(group.phase)),
    };
    ListedGroup {
        group_id: group.name.as_str().to_owned(),
        protocol_type: protocol_type(group.kind, group.protocol_type.as_deref()),
        group_state: group_state.to_owned(),
        group_type: group_type.to_owned(),
    }
}

/// Returns the protocol type of a group. The type of a classic group is unknown until its first members have
/// joined.
fn protocol_type(kind: GroupKind, stated: Option<&str>) -> String {
    match kind {
        GroupKind::Consumer => CONSUMER_PROTOCOL_TYPE.to_owned(),
        GroupKind::Classic => stated.unwrap_or_default().to_owned(),
    }
}

/// Returns the state of a group that uses the consumer protocol.
pub(crate) fn consumer_state(phase: GroupPhase) -> &'static str {
    match phase {
        GroupPhase::Empty => "Empty",
        GroupPhase::Assigning => "Assigning",
        GroupPhase::Reconciling => "Reconciling",
        GroupPhase::Stable => "Stable",
    }
}

/// Returns the state of a classic group.
fn classic_state(phase: GroupPhase) -> &'static str {
    match phase {
        GroupPhase::Empty => "Empty",
        GroupPhase::Assigning => "CompletingRebalance",
        GroupPhase::Reconciling => "PreparingRebalance",
        GroupPhase::Stable => "Stable",
    }
}
