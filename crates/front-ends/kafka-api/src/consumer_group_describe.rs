//! `ConsumerGroupDescribe`: describes groups that use the consumer protocol, and their members (KIP-848).

use futures_util::future::join_all;
use highwater_access::Resource;
use highwater_consumer_groups::{Member as GroupMember, PartitionSet};
use highwater_gateway::{GroupDescription, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member,
    TopicPartitions,
};

use crate::authorized_operations as operations;
use crate::group_admin::consumer_state;
use crate::handler::{Call, Handler};
use crate::metadata::wire_index;
use crate::rejection::Rejection;

/// `member_type` of members that use the classic protocol.
const CLASSIC: i8 = 0;
/// `member_type` of members that use the consumer protocol.
const CONSUMER: i8 = 1;

impl Handler {
    pub(crate) async fn consumer_group_describe(
        &self,
        call: &Call,
        request: ConsumerGroupDescribeRequest,
    ) -> ConsumerGroupDescribeResponse {
        let described = request.group_ids.into_iter().map(|group_id| async {
            let mut group = match self.describe_consumer_group(call, &group_id).await {
                Ok(group) => group,
                Err(Rejection { code, message }) => DescribedGroup {
                    error_code: code.code(),
                    error_message: Some(message),
                    ..Default::default()
                },
            };
            if request.include_authorized_operations && group.error_code == Kafka::None.code() {
                group.authorized_operations = operations::allowed(call, Resource::group(&group_id));
            }
            DescribedGroup { group_id, ..group }
        });
        ConsumerGroupDescribeResponse { groups: join_all(described).await, ..Default::default() }
    }

    async fn describe_consumer_group(&self, call: &Call, group: &str) -> Result<DescribedGroup, Rejection> {
        let described = call.group(to::DescribeGroup, group)?.0.describe().await;
        let GroupDescription { group, .. } = described.map_err(Rejection::of_group)?;
        // On this error, Kafka's tools fall back to `DescribeGroups`.
        if group.is_classic() {
            return Err(Rejection::new(
                Kafka::GroupIdNotFound,
                "the group uses the classic protocol".to_owned(),
            ));
        }
        let members: Vec<Member> = group.members().map(|member| self.describe_member(call, member)).collect();
        if members.iter().any(|member| has_hidden_partitions(call, member)) {
            return Err(Rejection::group_with_hidden_topics());
        }
        Ok(DescribedGroup {
            group_state: consumer_state(group.phase()).to_owned(),
            group_epoch: wire_index(group.epoch().0),
            assignment_epoch: wire_index(group.assignment_epoch().0),
            assignor_name: group.assignor().name().to_owned(),
            members,
            ..Default::default()
        })
    }

    fn describe_member(&self, call: &Call, member: &GroupMember) -> Member {
        let GroupMember { description, target, current, .. } = member;
        Member {
            member_id: description.member.as_str().to_owned(),
            instance_id: description.instance.as_ref().map(|instance| instance.as_str().to_owned()),
            rack_id: None,
            member_epoch: wire_index(current.epoch.0),
            client_id: description.client_id.clone(),
            client_host: format!("/{}", description.client_host),
            subscribed_topic_names: description
                .subscription
                .names()
                .filter(|name| call.session.rights().lists_topic(name.as_str()))
                .map(|name| name.as_str().to_owned())
                .collect(),
            subscribed_topic_regex: None,
            assignment: self.assignment(&current.assignment()),
            target_assignment: self.assignment(target),
            member_type: if description.classic.is_some() { CLASSIC } else { CONSUMER },
        }
    }

    pub(crate) fn assignment(&self, partitions: &PartitionSet) -> Assignment {
        let topics = partitions.as_slice().chunk_by(|a, b| a.topic == b.topic).filter_map(|topic| {
            Some(TopicPartitions {
                topic_id: topic[0].topic.0,
                // The name is missing only if the topic has just been deleted.
                topic_name: self.gateway.cluster().topic_name(topic[0].topic)?,
                partitions: topic.iter().map(|partition| wire_index(partition.index.0)).collect(),
            })
        });
        Assignment { topic_partitions: topics.collect() }
    }
}

fn has_hidden_partitions(call: &Call, member: &Member) -> bool {
    let mut topics =
        member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
    topics.any(|topic| !call.session.rights().lists_topic(&topic.topic_name))
}
