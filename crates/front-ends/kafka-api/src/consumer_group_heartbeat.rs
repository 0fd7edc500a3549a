//! `ConsumerGroupHeartbeat`: joins a consumer group, keeps the membership alive and leaves the group (KIP-848).
//!
//! A member's report of its owned partitions counts only if the member has seen its latest assignment. Kafka's
//! requests do not say which assignment the member has seen, so [`GroupMembers`] remembers the last one sent on
//! each connection. Clients send a heartbeat only after they have received the previous response. Each
//! heartbeat therefore confirms the assignment in that response.
//!
//! The first heartbeat on a connection cannot confirm an assignment. It must therefore be complete, and its
//! response repeats the assignment.

use std::time::Duration;

use highwater_consumer_groups::{
    Assignor, Epoch, GroupName, HeartbeatRequest, InstanceId, JoinRequest, Leave, LeaveRequest, MemberAnswer,
    MemberId, PartitionSet,
};
use highwater_gateway::{BrokerError, Grant, Heartbeat, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use highwater_types::{PartitionId, TopicId};

use crate::errors;
use crate::group_members::{GroupMembers, KnownMember};
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;
use crate::rejection::Rejection;
use crate::topic_pattern::{SubscribedTopics, TopicPattern};

/// Epoch sent by a joining member.
const JOIN: i32 = 0;
/// Epoch sent by a member that leaves for good.
const LEAVE: i32 = -1;
/// Epoch sent by a static member that is about to restart.
const LEAVE_TEMPORARILY: i32 = -2;

/// Delay before the second heartbeat on a connection, if the member has partitions to release.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(100);

/// The ids that identify a member in each of its requests, and its permission to be one.
struct Sender<'a> {
    grant: Grant<'a, to::JoinGroup>,
    group: GroupName,
    member: MemberId,
    instance: Option<InstanceId>,
}

impl Handler {
    pub(crate) async fn consumer_group_heartbeat(
        &self,
        call: &Call,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let served = match self.sender(call, &request) {
            Ok(sender) => self.serve_member(call, sender, request).await,
            Err(rejection) => Err(rejection),
        };
        served.unwrap_or_else(|Rejection { code, message }| ConsumerGroupHeartbeatResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        })
    }

    fn sender<'a>(
        &self,
        call: &'a Call,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Sender<'a>, Rejection> {
        let grant = call.session.grant(to::JoinGroup, &request.group_id).map_err(Rejection::of_group)?;
        grant
            .check_subscription(request.subscribed_topic_names.as_deref().unwrap_or_default())
            .map_err(Rejection::of_group)?;
        let member = match request.member_id.as_str() {
            // Since version 1, clients choose their own member id.
            "" if call.version.number == 0 => Ok(MemberId::draw(&**self.gateway.random())),
            id => MemberId::new(id),
        };
        Ok(Sender {
            grant,
            group: GroupName::new(&request.group_id).map_err(invalid)?,
            member: member.map_err(invalid)?,
            instance: request.instance_id.as_deref().map(InstanceId::new).transpose().map_err(invalid)?,
        })
    }

    async fn serve_member(
        &self,
        call: &Call,
        sender: Sender<'_>,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        let mut members = call.group_members.lock().await;
        match request.member_epoch {
            JOIN => self.join_consumer_group(call, &mut members, sender, request).await,
            LEAVE => self.leave_consumer_group(&mut members, sender, Leave::ForGood).await,
            LEAVE_TEMPORARILY => self.leave_consumer_group(&mut members, sender, Leave::ForAWhile).await,
            epoch => match u32::try_from(epoch) {
                Ok(epoch) => self.keep_alive(call, &mut members, sender, Epoch(epoch), request).await,
                Err(_) => Err(Rejection::new(Kafka::InvalidRequest, format!("{epoch} is not a member epoch"))),
            },
        }
    }

    async fn join_consumer_group(
        &self,
        call: &Call,
        members: &mut GroupMembers,
        sender: Sender<'_>,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        let invalid = |reason: &str| Rejection::new(Kafka::InvalidRequest, reason);
        if request.topic_partitions.as_ref().is_some_and(|owned| !owned.is_empty()) {
            return Err(invalid("a member that joins owns no partitions"));
        }
        let timeout_ms = u64::try_from(request.rebalance_timeout_ms)
            .map_err(|_| invalid("a member that joins needs a rebalance timeout"))?;
        let mut topics =
            subscribed_topics(&request)?.ok_or_else(|| invalid("a member that joins needs a subscription"))?;
        let Sender { grant, group, member, instance } = sender;
        let join = JoinRequest {
            group: group.clone(),
            member: member.clone(),
            instance,
            client_id: call.caller.client_id.clone(),
            client_host: call.caller.host_text(),
            subscription: topics.resolve(&call.session)?,
            assignor: assignor(request.server_assignor.as_deref())?,
            session_timeout: None,
            rebalance_timeout: Duration::from_millis(timeout_ms),
        };
        let joined = grant.join(join).await.map_err(|error| rejected(&error))?;
        let known =
            members.insert(group, member.clone(), KnownMember::new(topics, Some(PartitionSet::default())));
        Ok(respond(&member, known, joined, true))
    }

    async fn keep_alive(
        &self,
        call: &Call,
        members: &mut GroupMembers,
        sender: Sender<'_>,
        epoch: Epoch,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        let topics = subscribed_topics(&request)?;
        let is_complete = request.rebalance_timeout_ms >= 0 && topics.is_some();
        let owned = request.topic_partitions.map(|topics| owned_partitions(&topics));
        // In a complete request, librdkafka sends null instead of an empty list of partitions.
        let owned = owned.or_else(|| is_complete.then(PartitionSet::default));
        let Sender { grant, group, member, instance } = sender;
        let known = match members.get(&group, &member) {
            Some(known) => known,
            None => match topics.clone().filter(|_| is_complete) {
                Some(topics) => members.insert(group.clone(), member.clone(), KnownMember::new(topics, None)),
                None => {
                    let reason = "the first heartbeat on a connection must be complete";
                    return Err(Rejection::new(INCOMPLETE, reason));
                }
            },
        };
        known.update(topics, owned);
        let heartbeat = HeartbeatRequest {
            group: group.clone(),
            member: member.clone(),
            instance,
            epoch,
            seen: known.seen,
            owned: known.owned.clone(),
            reports_late: true,
            subscription: known.topics.resolve_if_changed(&call.session)?,
        };
        let heartbeat = Heartbeat { heartbeat, wait_max: Duration::ZERO };
        match grant.heartbeat(heartbeat).await {
            Ok(answer) => Ok(respond(&member, known, answer, is_complete)),
            Err(error) => {
                members.remove(&group, &member);
                Err(rejected(&error))
            }
        }
    }

    async fn leave_consumer_group(
        &self,
        members: &mut GroupMembers,
        sender: Sender<'_>,
        leave: Leave,
    ) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
        let Sender { grant, group, member, .. } = sender;
        members.remove(&group, &member);
        let request = LeaveRequest { group, member: member.clone(), leave };
        grant.leave(request).await.map_err(|error| rejected(&error))?;
        let member_epoch = if leave == Leave::ForGood { LEAVE } else { LEAVE_TEMPORARILY };
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member.as_str().to_owned()),
            member_epoch,
            ..Default::default()
        })
    }
}

/// Error code for an incomplete heartbeat from a member that is unknown on this connection. On this error, the
/// Java client and librdkafka look up the coordinator again and send it a complete heartbeat. On most other
/// errors, librdkafka would resend the incomplete heartbeat.
pub(crate) const INCOMPLETE: Kafka = Kafka::CoordinatorNotAvailable;

/// Converts the coordinator's response, and remembers its revision and assignment. The response to a complete
/// heartbeat (`is_complete`) must contain the assignment even if nothing has changed.
fn respond(
    member: &MemberId,
    known: &mut KnownMember,
    answer: MemberAnswer,
    is_complete: bool,
) -> ConsumerGroupHeartbeatResponse {
    let is_new = answer.assignment.is_some();
    // This might be the first response that the member receives, so only its next heartbeat can confirm the
    // assignment. Request that heartbeat soon, because the group might be waiting for partitions that the
    // member must release.
    let interval = match answer.is_to_give_up && known.has_seen_nothing() {
        true => CONFIRMATION_DELAY.min(answer.heartbeat_interval),
        false => answer.heartbeat_interval,
    };
    known.seen = answer.revision;
    known.assignment = answer.assignment.unwrap_or_else(|| known.assignment.clone());
    ConsumerGroupHeartbeatResponse {
        member_id: Some(member.as_str().to_owned()),
        member_epoch: wire_index(answer.epoch.0),
        heartbeat_interval_ms: wire_index(interval.as_millis()),
        assignment: (is_new || is_complete).then(|| assignment(&known.assignment)),
        ..Default::default()
    }
}

pub(crate) fn assignment(partitions: &PartitionSet) -> Assignment {
    let topics = partitions.as_slice().chunk_by(|a, b| a.topic == b.topic).map(|topic| TopicPartitions {
        topic_id: topic[0].topic.0,
        partitions: topic.iter().map(|partition| wire_index(partition.index.0)).collect(),
    });
    Assignment { topic_partitions: topics.collect() }
}

fn owned_partitions(topics: &[TopicPartitions]) -> PartitionSet {
    let partitions = topics.iter().flat_map(|topic| {
        let id = TopicId(topic.topic_id);
        topic.partitions.iter().map(move |index| PartitionId { topic: id, index: partition_index(*index) })
    });
    partitions.collect()
}

/// Returns the subscription in a request, or `None` if it has not changed.
fn subscribed_topics(request: &ConsumerGroupHeartbeatRequest) -> Result<Option<SubscribedTopics>, Rejection> {
    let pattern = request.subscribed_topic_regex.as_deref().filter(|pattern| !pattern.is_empty());
    if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return Ok(None);
    }
    let names = request.subscribed_topic_names.iter().flatten().map(String::as_str);
    SubscribedTopics::new(names, pattern.map(TopicPattern::new).transpose()?).map(Some)
}

fn assignor(name: Option<&str>) -> Result<Option<Assignor>, Rejection> {
    let parsed = name.filter(|name| !name.is_empty()).map(str::parse).transpose();
    parsed.map_err(|error: highwater_consumer_groups::UnsupportedAssignor| {
        Rejection::new(Kafka::UnsupportedAssignor, error.to_string())
    })
}

fn invalid(error: highwater_consumer_groups::GroupsError) -> Rejection {
    Rejection::new(Kafka::InvalidRequest, error.to_string())
}

fn rejected(error: &BrokerError) -> Rejection {
    let code = match errors::group_code(error) {
        // If a classic group cannot change its protocol, it rejects members that use the consumer protocol. As
        // in Kafka, tell them that the group does not exist.
        Kafka::InconsistentGroupProtocol => Kafka::GroupIdNotFound,
        code => code,
    };
    Rejection::new(code, error.to_string())
}
