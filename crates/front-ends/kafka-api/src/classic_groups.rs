//! `JoinGroup`, `SyncGroup`, `Heartbeat` and `LeaveGroup`: membership in groups that use the classic
//! protocol.

use std::time::Duration;

use highwater_consumer_groups::classic::{
    ClassicHeartbeat, ClassicJoin, ClassicLeave, ClassicProtocol, ClassicSync, JoinedGeneration, JoinedMember,
    LeavingMember,
};
use highwater_consumer_groups::{Epoch, GroupName, GroupsError, InstanceId, MemberId};
use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use highwater_kafka_wire::messages::join_group::{
    JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember,
};
use highwater_kafka_wire::messages::leave_group::{
    LeaveGroupRequest, LeaveGroupResponse, MemberIdentity, MemberResponse,
};
use highwater_kafka_wire::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::errors;
use crate::handler::{Call, Handler};
use crate::metadata::wire_index;

/// First JoinGroup version in which a new dynamic member has to join twice: the first response contains only
/// its member id, and the second request uses this id.
const ID_REQUIRED_SINCE: i16 = 4;
/// First JoinGroup version in which the protocol name can be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// First JoinGroup version that can tell the group leader to skip the assignment.
const SKIP_ASSIGNMENT_SINCE: i16 = 9;
/// First LeaveGroup version in which one request can remove several members.
const SEVERAL_LEAVE_SINCE: i16 = 3;

impl Handler {
    pub(crate) async fn join_group(&self, call: &Call, request: JoinGroupRequest) -> JoinGroupResponse {
        let version = call.version.number;
        let mut member_id = request.member_id.clone();
        let joined = async {
            let (grant, group) = call.group(to::JoinGroup, &request.group_id)?;
            let join = self.classic_join(call, group, request)?;
            let requested_id = join.member.as_str().to_owned();
            let joined = grant.join_classic(join).await.map_err(|error| {
                tracing::debug!(%error, "a member could not join its group");
                errors::group_code(&error)
            })?;
            member_id = requested_id;
            joined.ok_or(Kafka::MemberIdRequired)
        };
        match joined.await {
            Ok(joined) => {
                call.former_member.note_join();
                JoinGroupResponse { member_id, ..joined_response(joined) }
            }
            Err(error) => JoinGroupResponse {
                error_code: error.code(),
                protocol_name: (version < NULL_PROTOCOL_SINCE).then(String::new),
                member_id,
                ..Default::default()
            },
        }
    }

    fn classic_join(
        &self,
        call: &Call,
        group: GroupName,
        request: JoinGroupRequest,
    ) -> Result<ClassicJoin, Kafka> {
        let instance = instance_id(request.group_instance_id.as_deref())?;
        let is_new = request.member_id.is_empty();
        let member = match is_new {
            true => {
                let client = instance.as_ref().map_or(call.caller.client_id.as_str(), InstanceId::as_str);
                MemberId::draw_for(client, &**self.gateway.random())
            }
            false => member_id(&request.member_id)?,
        };
        let protocols = request.protocols.into_iter();
        Ok(ClassicJoin {
            group,
            member,
            is_new,
            needs_id_first: call.version.number >= ID_REQUIRED_SINCE,
            can_skip_assignment: call.version.number >= SKIP_ASSIGNMENT_SINCE,
            pending_since: None,
            instance,
            client_id: call.caller.client_id.clone(),
            client_host: call.caller.host_text(),
            session_timeout: positive(request.session_timeout_ms).ok_or(Kafka::InvalidSessionTimeout)?,
            rebalance_timeout: positive(request.rebalance_timeout_ms),
            protocol_type: request.protocol_type,
            protocols: protocols
                .map(|protocol| ClassicProtocol { name: protocol.name, metadata: protocol.metadata })
                .collect(),
        })
    }

    pub(crate) async fn sync_group(&self, call: &Call, request: SyncGroupRequest) -> SyncGroupResponse {
        let synced = async {
            let (grant, group) = call.group(to::JoinGroup, &request.group_id)?;
            grant.sync_classic(classic_sync(group, request)?).await.map_err(|error| errors::group_code(&error))
        };
        match synced.await {
            Ok(synced) => SyncGroupResponse {
                protocol_type: Some(synced.protocol_type),
                protocol_name: Some(synced.protocol),
                assignment: synced.assignment,
                ..Default::default()
            },
            Err(error) => SyncGroupResponse { error_code: error.code(), ..Default::default() },
        }
    }

    pub(crate) async fn heartbeat(&self, call: &Call, request: HeartbeatRequest) -> HeartbeatResponse {
        let beat = async {
            let (grant, group) = call.group(to::JoinGroup, &request.group_id)?;
            let heartbeat = ClassicHeartbeat {
                group,
                member: member_id(&request.member_id)?,
                instance: instance_id(request.group_instance_id.as_deref())?,
                generation: generation(request.generation_id),
            };
            let beat = grant.heartbeat_classic(heartbeat).await;
            beat.map_err(|error| errors::group_code(&error))
        };
        let error = beat.await.err().unwrap_or(Kafka::None);
        call.note_answer_to_member(&request.group_id, error);
        HeartbeatResponse { error_code: error.code(), ..Default::default() }
    }

    pub(crate) async fn leave_group(&self, call: &Call, request: LeaveGroupRequest) -> LeaveGroupResponse {
        let has_several = call.version.number >= SEVERAL_LEAVE_SINCE;
        let members = match has_several {
            true => request.members,
            false => vec![MemberIdentity { member_id: request.member_id, ..Default::default() }],
        };
        let left = async {
            let (grant, group) = call.group(to::JoinGroup, &request.group_id)?;
            let members = members.iter().map(leaving_member).collect::<Result<_, _>>()?;
            let left = grant.leave_classic(ClassicLeave { group, members }).await;
            left.map_err(|error| match errors::group_code(&error) {
                Kafka::GroupIdNotFound => Kafka::UnknownMemberId,
                error => error,
            })
        };
        let results = match left.await {
            Ok(results) => results,
            Err(error) => return LeaveGroupResponse { error_code: error.code(), ..Default::default() },
        };
        let codes =
            results.iter().map(|result| result.as_ref().err().map_or(Kafka::None, errors::group_code).code());
        if !has_several {
            return LeaveGroupResponse { error_code: codes.max().unwrap_or_default(), ..Default::default() };
        }
        let members = members.into_iter().zip(codes).map(|(member, error_code)| MemberResponse {
            member_id: member.member_id,
            group_instance_id: member.group_instance_id,
            error_code,
        });
        LeaveGroupResponse { members: members.collect(), ..Default::default() }
    }
}

/// Builds the response. The caller adds the member's own id.
fn joined_response(joined: JoinedGeneration) -> JoinGroupResponse {
    let member = |member: JoinedMember| JoinGroupResponseMember {
        member_id: member.member.as_str().to_owned(),
        group_instance_id: member.instance.map(|instance| instance.as_str().to_owned()),
        metadata: member.metadata,
    };
    JoinGroupResponse {
        generation_id: wire_index(joined.generation.0),
        protocol_type: Some(joined.protocol_type),
        protocol_name: Some(joined.protocol),
        leader: joined.leader.map(|leader| leader.as_str().to_owned()).unwrap_or_default(),
        skip_assignment: joined.skip_assignment,
        members: joined.members.into_iter().map(member).collect(),
        ..Default::default()
    }
}

fn classic_sync(group: GroupName, request: SyncGroupRequest) -> Result<ClassicSync, Kafka> {
    // Ignore assignments for ids that are empty or too long, because no member has such an id.
    let assignments = request.assignments.into_iter();
    let assignments = assignments
        .filter_map(|assigned| Some((MemberId::new(&assigned.member_id).ok()?, assigned.assignment)));
    Ok(ClassicSync {
        group,
        member: member_id(&request.member_id)?,
        instance: instance_id(request.group_instance_id.as_deref())?,
        generation: generation(request.generation_id),
        protocol_type: request.protocol_type,
        protocol: request.protocol_name,
        assignments: assignments.collect(),
    })
}

fn leaving_member(identity: &MemberIdentity) -> Result<LeavingMember, Kafka> {
    let instance = instance_id(identity.group_instance_id.as_deref())?;
    match (identity.member_id.as_str(), instance) {
        ("", Some(instance)) => Ok(LeavingMember::Instance(instance)),
        (id, instance) => Ok(LeavingMember::Member(member_id(id)?, instance)),
    }
}

fn member_id(id: &str) -> Result<MemberId, Kafka> {
    MemberId::new(id).map_err(|_| Kafka::UnknownMemberId)
}

fn instance_id(id: Option<&str>) -> Result<Option<InstanceId>, Kafka> {
    id.map(InstanceId::new).transpose().map_err(|_: GroupsError| Kafka::InvalidRequest)
}

/// Converts a generation id. Members without a generation send −1. For them, returns an id that no generation
/// has.
fn generation(id: i32) -> Epoch {
    Epoch(u32::try_from(id).unwrap_or(u32::MAX))
}

/// Converts a timeout. Returns `None` if it is not positive.
fn positive(milliseconds: i32) -> Option<Duration> {
    u64::try_from(milliseconds).ok().filter(|milliseconds| *milliseconds > 0).map(Duration::from_millis)
}
