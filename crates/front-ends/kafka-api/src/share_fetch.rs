//! `ShareFetch`: gives a member of a share group records from the partitions that this node leads, and takes its
//! acknowledgements for earlier ones (KIP-932).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::{BrokerError, to};
use highwater_kafka_wire::messages::fetch::NodeEndpoint;
use highwater_kafka_wire::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, PartitionData, ShareFetchRequest, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use highwater_kafka_wire::{ErrorCode as Kafka, Records};
use highwater_queues::share_consumer::{Acquired, FetchLimits};
use highwater_types::dynamic_settings::SHARE_RECORD_LOCK_DURATION;
use highwater_types::limits::{FETCH_BYTES_MAX, FETCH_WAIT_MS_MAX};
use highwater_types::{PartitionId, TopicId};
use uuid::Uuid;

use crate::errors;
use crate::handler::{Call, Handler};
use crate::list_offsets::partition_index;
use crate::metadata::wire_index;
use crate::rejection::{Rejection, outcome};
use crate::share_acknowledge::read_acknowledgements;
use crate::share_session::{FINAL_EPOCH, INITIAL_EPOCH, ShareSession};
use crate::throttle::throttle_time_ms;

impl Handler {
    pub(crate) async fn share_fetch(&self, call: &Call, request: ShareFetchRequest) -> ShareFetchResponse {
        self.serve_share_fetch(call, request).await.unwrap_or_else(|Rejection { code, message }| {
            ShareFetchResponse { error_code: code.code(), error_message: Some(message), ..Default::default() }
        })
    }

    async fn serve_share_fetch(
        &self,
        call: &Call,
        request: ShareFetchRequest,
    ) -> Result<ShareFetchResponse, Rejection> {
        let grant = call.session.grant(to::JoinGroup, request.group_id.as_deref().unwrap_or_default())?;
        let (group, member) = share_member(request.group_id.as_deref(), request.member_id.as_deref())?;
        let turn = call.session.fetch_turn(&call.caller.client_id).await;
        let mut session = call.share_session.lock().await;
        if request.share_session_epoch == INITIAL_EPOCH {
            let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.any(|partition| !partition.acknowledgement_batches.is_empty()) {
                let message = "the first request of a share session cannot acknowledge records";
                return Err(Rejection::new(Kafka::InvalidRequest, message));
            }
            *session =
                Some(ShareSession::start(self.engine.share_consumer(&grant)?, group.clone(), member.clone()));
        }
        let epoch = request.share_session_epoch;
        let current = ShareSession::resume(session.as_mut(), &group, &member, epoch)?;
        let partitions = Arc::clone(&current.partitions);
        let mut partitions = partitions.lock().await;

        let mut response = Response::default();
        for topic in &request.topics {
            for asked in &topic.partitions {
                let id = partition_id(topic.topic_id, asked.partition_index);
                if epoch != FINAL_EPOCH && !partitions.add(id, || self.sessions.reserve(1)) {
                    let message = "the node has too many partitions in sessions";
                    return Err(Rejection::new(Kafka::ShareSessionLimitReached, message));
                }
                if !asked.acknowledgement_batches.is_empty() {
                    let batches = &asked.acknowledgement_batches;
                    let acknowledged = match read_acknowledgements(batches, request.is_renew_ack) {
                        Ok(acknowledged) => {
                            partitions.acknowledge(id, &acknowledged).await.map_err(Rejection::from)
                        }
                        Err(rejection) => Err(rejection),
                    };
                    response.acknowledged(id, acknowledged);
                }
            }
        }
        for topic in &request.forgotten_topics_data {
            let ids = topic.partitions.iter().map(|index| partition_id(topic.topic_id, *index));
            ids.for_each(|id| partitions.forget(id));
        }
        let mut pause = Duration::ZERO;
        if epoch == FINAL_EPOCH {
            *session = None;
        } else if !request.is_renew_ack && request.max_records > 0 {
            let outcomes;
            (outcomes, pause) = partitions.fetch(turn, limits(&request), &call.client_left).await;
            for (id, outcome) in outcomes {
                self.add_outcome(&mut response, id, outcome);
            }
        }
        Ok(ShareFetchResponse {
            throttle_time_ms: throttle_time_ms(pause),
            acquisition_lock_timeout_ms: wire_index(
                grant.duration(&group, SHARE_RECORD_LOCK_DURATION).as_millis(),
            ),
            ..response.finish()
        })
    }

    /// Adds the records of a partition to the response, or the reason why it cannot be read.
    fn add_outcome(&self, response: &mut Response, id: PartitionId, outcome: Result<Acquired, BrokerError>) {
        let data = response.partition(id);
        match outcome {
            Ok(Acquired { batches, records }) => {
                data.records = Records(batches);
                let acquired = records.into_iter().map(|(range, returns)| AcquiredRecords {
                    first_offset: range.start.0,
                    last_offset: range.end.0 - 1,
                    delivery_count: i16::try_from(returns.saturating_add(1)).unwrap_or(i16::MAX),
                });
                data.acquired_records = acquired.collect();
            }
            Err(error) => {
                data.error_code = errors::share_code(&error).code();
                data.error_message = Some(error.to_string());
                data.current_leader = LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 };
                let Some(leader) = self.leader_after(&error) else { return };
                let node_id = self.options.ids.broker(leader.broker.node);
                data.current_leader = LeaderIdAndEpoch { leader_id: node_id, leader_epoch: leader.epoch.0 };
                if response.endpoints.iter().all(|endpoint| endpoint.node_id != node_id) {
                    let (host, port) = (leader.broker.host, i32::from(leader.broker.port));
                    response.endpoints.push(NodeEndpoint { node_id, host, port, rack: leader.broker.rack });
                }
            }
        }
    }
}

/// A response in the making.
#[derive(Default)]
struct Response {
    partitions: BTreeMap<PartitionId, PartitionData>,
    endpoints: Vec<NodeEndpoint>,
}

impl Response {
    fn partition(&mut self, id: PartitionId) -> &mut PartitionData {
        let empty = || PartitionData { partition_index: wire_index(id.index.0), ..Default::default() };
        self.partitions.entry(id).or_insert_with(empty)
    }

    fn acknowledged(&mut self, id: PartitionId, result: Result<(), Rejection>) {
        let data = self.partition(id);
        (data.acknowledge_error_code, data.acknowledge_error_message) = outcome(result);
    }

    fn finish(self) -> ShareFetchResponse {
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        for (id, data) in self.partitions {
            match responses.last_mut().filter(|last| last.topic_id == id.topic.0) {
                Some(last) => last.partitions.push(data),
                None => {
                    responses.push(ShareFetchableTopicResponse { topic_id: id.topic.0, partitions: vec![data] })
                }
            }
        }
        ShareFetchResponse { responses, node_endpoints: self.endpoints, ..Default::default() }
    }
}

fn limits(request: &ShareFetchRequest) -> FetchLimits {
    let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or(0).min(FETCH_WAIT_MS_MAX);
    FetchLimits {
        records: usize::try_from(request.max_records).unwrap_or(0),
        bytes: usize::try_from(request.max_bytes).unwrap_or(0).min(FETCH_BYTES_MAX),
        wait: Duration::from_millis(wait_ms),
    }
}

pub(crate) fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index: partition_index(index) }
}

/// Reads the ids that identify a member of a share group.
pub(crate) fn share_member(
    group: Option<&str>,
    member: Option<&str>,
) -> Result<(GroupName, MemberId), Rejection> {
    let group = GroupName::new(group.unwrap_or_default());
    let found = group.and_then(|group| Ok((group, MemberId::new(member.unwrap_or_default())?)));
    found.map_err(|error| Rejection::new(Kafka::InvalidRequest, error.to_string()))
}
