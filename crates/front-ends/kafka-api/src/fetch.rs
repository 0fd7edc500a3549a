//! `Fetch`: reads record batches from the partitions that this node leads, with long polling. A consumer with `client.rack`
//! reads from a follower in its rack instead.
//!
//! The response contains slices of the mapped segments. They are written to the socket without being copied.

mod changed_partitions;
mod confirm_ends;

use std::time::Duration;

use highwater_gateway::{BrokerError, Fetch, FetchPartition, Isolation, PartitionRead};
use highwater_kafka_wire::Records;
use highwater_kafka_wire::messages::fetch::{
    AbortedTransaction, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use highwater_types::limits::{FETCH_BYTES_MAX, FETCH_WAIT_MS_MAX};
use highwater_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex};

use crate::errors;
use crate::fetch_session::{FetchSession, SessionPartition};
use crate::handler::{Call, Handler};
use crate::throttle::throttle_time_ms;

/// `isolation_level` of consumers that read only committed transactions.
pub(crate) const READ_COMMITTED: i8 = 1;

/// Partitions with one outcome for each.
struct Reads {
    partitions: Vec<SessionPartition>,
    outcomes: Vec<PartitionRead>,
    /// Time for which the client must pause, because of its quota.
    pause: Duration,
}

impl Handler {
    pub(crate) async fn fetch(&self, call: &Call, mut request: FetchRequest) -> FetchResponse {
        let mut session = call.fetch_session.lock().await;
        let new_id = self.new_session_id();
        let session = match FetchSession::update(&mut session, &self.sessions, new_id, &mut request) {
            Ok(session) => session,
            Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
        };
        let max_wait =
            Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0).min(FETCH_WAIT_MS_MAX));
        let mut reads = match changed_partitions::applies(&request) {
            true => self.read_changed(call, &request, session, max_wait).await,
            false => self.read(call, &request, session.partitions(|_| true), max_wait).await,
        };
        if reads.outcomes.iter().any(|outcome| confirm_ends::is_in_doubt(&request, outcome)) {
            Box::pin(self.confirm_ends(call, &request, &mut reads)).await;
        }
        let Reads { partitions, outcomes, pause } = reads;
        let mut response = FetchResponse { session_id: session.id(), ..Default::default() };
        for (partition, mut outcome) in partitions.iter().zip(outcomes) {
            if let Err(error) = &mut outcome {
                Box::pin(self.wait_for_successor(error)).await;
            }
            let data = self.partition_data(&request, partition, outcome, &mut response.node_endpoints);
            if session.note_sent(partition, &data) {
                add(&mut response, partition, data);
            }
        }
        response.throttle_time_ms = throttle_time_ms(pause);
        response
    }

    async fn read(
        &self,
        call: &Call,
        request: &FetchRequest,
        partitions: Vec<SessionPartition>,
        max_wait: Duration,
    ) -> Reads {
        let turn = call.session.fetch_turn(&call.caller.client_id).await;
        let mut results: Vec<Option<PartitionRead>> = Vec::with_capacity(partitions.len());
        let mut wanted = Vec::with_capacity(partitions.len());
        for partition in &partitions {
            match self.broker_partition(partition) {
                Ok(partition) => {
                    wanted.push(partition);
                    results.push(None);
                }
                Err(error) => results.push(Some(Err(error))),
            }
        }
        // Pause. Otherwise, a client with nothing to read would send requests in a tight loop.
        if partitions.is_empty() {
            tokio::time::sleep(max_wait).await;
        }
        let fetch = Fetch {
            // Respond immediately if the client does not require any records, or if a partition was rejected
            // above. The broker does the same for partitions that it rejects itself.
            max_wait: match request.min_bytes > 0 && wanted.len() == partitions.len() {
                true => max_wait,
                false => Duration::ZERO,
            },
            partitions: wanted,
            isolation: isolation_of(request),
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
            max_bytes: usize::try_from(request.max_bytes).unwrap_or(0).min(FETCH_BYTES_MAX),
        };
        let (fetched, pause) = turn.fetch(fetch, self.nodes_in_rack(&request.rack_id)).await;
        let mut fetched = fetched.into_iter();
        let outcomes = results.into_iter().filter_map(|result| result.or_else(|| fetched.next())).collect();
        Reads { partitions, outcomes, pause }
    }

    fn nodes_in_rack(&self, rack: &str) -> Vec<NodeId> {
        if rack.is_empty() {
            return Vec::new();
        }
        let brokers = self.kafka_brokers().into_iter();
        brokers.filter(|broker| broker.rack.as_deref() == Some(rack)).map(|broker| broker.node).collect()
    }

    fn broker_partition(&self, partition: &SessionPartition) -> Result<FetchPartition, BrokerError> {
        let wanted = &partition.wanted;
        let topic = self.topic_ref(&partition.topic.name, partition.topic.id).map_err(|_| {
            BrokerError::new(
                ErrorCode::UnknownTopicId,
                format!("there is no topic with id {}", partition.topic.id),
            )
        })?;
        Ok(FetchPartition {
            topic,
            partition: PartitionIndex(u32::try_from(wanted.partition).unwrap_or(u32::MAX)),
            offset: Offset(wanted.fetch_offset),
            max_bytes: usize::try_from(wanted.partition_max_bytes).unwrap_or(0),
            leader_epoch: known_epoch(wanted.current_leader_epoch),
        })
    }

    fn partition_data(
        &self,
        request: &FetchRequest,
        partition: &SessionPartition,
        result: PartitionRead,
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> PartitionData {
        let partition_index = partition.wanted.partition;
        match result {
            Ok((fetched, follower)) => PartitionData {
                partition_index,
                preferred_read_replica: follower.map_or(-1, |node| self.options.ids.broker(node)),
                high_watermark: fetched.high_watermark.offset().0,
                last_stable_offset: fetched.last_stable_offset.offset().0,
                log_start_offset: fetched.log_start.0,
                aborted_transactions: (request.isolation_level == READ_COMMITTED).then(|| {
                    fetched
                        .aborted
                        .iter()
                        .map(|(first, producer)| AbortedTransaction {
                            producer_id: producer.0,
                            first_offset: first.0,
                        })
                        .collect()
                }),
                records: Some(Records(fetched.batches)),
                ..Default::default()
            },
            Err(error) => PartitionData {
                partition_index,
                error_code: errors::read_code(&error).code(),
                high_watermark: -1,
                current_leader: self.current_leader(&error, endpoints).unwrap_or_default(),
                records: Some(Records::default()),
                ..Default::default()
            },
        }
    }

    /// Returns the leader from which the client should fetch after this error. Adds the leader's address to the
    /// endpoints, so that the client needs no metadata request (KIP-951).
    fn current_leader(
        &self,
        error: &BrokerError,
        endpoints: &mut Vec<NodeEndpoint>,
    ) -> Option<LeaderIdAndEpoch> {
        let leader = self.leader_after(error)?;
        let node_id = self.options.ids.broker(leader.broker.node);
        if endpoints.iter().all(|endpoint| endpoint.node_id != node_id) {
            let port = i32::from(leader.broker.port);
            endpoints.push(NodeEndpoint { node_id, host: leader.broker.host, port, rack: leader.broker.rack });
        }
        Some(LeaderIdAndEpoch { leader_id: node_id, leader_epoch: leader.epoch.0 })
    }
}

fn isolation_of(request: &FetchRequest) -> Isolation {
    if request.isolation_level == READ_COMMITTED { Isolation::Committed } else { Isolation::Uncommitted }
}

/// Converts a leader epoch from a request. Clients send -1 if they do not know it.
pub(crate) fn known_epoch(epoch: i32) -> Option<LeaderEpoch> {
    (epoch >= 0).then_some(LeaderEpoch(epoch))
}

/// Adds a partition to the response. Consecutive partitions of the same topic share one topic entry.
fn add(response: &mut FetchResponse, partition: &SessionPartition, data: PartitionData) {
    let topic = &partition.topic;
    match response.responses.last_mut() {
        Some(last) if last.topic_id == topic.id && *last.topic == *topic.name => last.partitions.push(data),
        _ => response.responses.push(FetchableTopicResponse {
            topic: topic.name.to_string(),
            topic_id: topic.id,
            partitions: vec![data],
        }),
    }
}
