//! `DescribeQuorum`: the voters and observers of the cluster's metadata, as seen by the metadata leader.

use highwater_gateway::{MetadataQuorum, MetadataReplica, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionData, PartitionDataResponse,
    ReplicaState, TopicData, TopicDataResponse,
};
use highwater_types::TimestampMs;

use crate::broker_ids::BrokerIds;
use crate::handler::{Call, Handler};

/// Name of the topic that represents the metadata log in Kafka. The topic has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// Listener name in the response's list of nodes.
const LISTENER: &str = "PLAINTEXT";

impl Handler {
    pub(crate) async fn describe_quorum(
        &self,
        call: &Call,
        request: DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        let grant = match call.cluster(to::DescribeCluster) {
            Ok(grant) => grant,
            Err(denied) => {
                return DescribeQuorumResponse {
                    error_code: denied.code.code(),
                    error_message: Some(denied.message),
                    ..Default::default()
                };
            }
        };
        let quorum = match grant.find_metadata_quorum().await {
            Ok(quorum) => quorum,
            Err(error) => {
                // On this error, clients send the request again.
                let (error_code, error_message) = (Kafka::NotController.code(), Some(error.to_string()));
                return DescribeQuorumResponse { error_code, error_message, ..Default::default() };
            }
        };
        let brokers = self.kafka_brokers_for(call).into_iter();
        let nodes = brokers.map(|broker| Node {
            node_id: self.options.ids.broker(broker.node),
            listeners: vec![Listener { name: LISTENER.to_owned(), host: broker.host, port: broker.port }],
        });
        let topics = request.topics.into_iter().map(|TopicData { topic_name, partitions }| {
            let partitions = partitions.into_iter().map(|PartitionData { partition_index }| {
                match topic_name == METADATA_TOPIC && partition_index == 0 {
                    true => describe(&quorum, self.options.ids),
                    false => PartitionDataResponse {
                        partition_index,
                        error_code: Kafka::UnknownTopicOrPartition.code(),
                        ..Default::default()
                    },
                }
            });
            TopicDataResponse { partitions: partitions.collect(), topic_name }
        });
        DescribeQuorumResponse { topics: topics.collect(), nodes: nodes.collect(), ..Default::default() }
    }
}

fn describe(quorum: &MetadataQuorum, ids: BrokerIds) -> PartitionDataResponse {
    let (voters, observers): (Vec<_>, Vec<_>) = quorum.replicas.iter().partition(|replica| replica.is_voter);
    let states = |replicas: Vec<&MetadataReplica>| {
        replicas.into_iter().map(|replica| replica_state(replica, quorum.high_watermark, ids)).collect()
    };
    PartitionDataResponse {
        leader_id: ids.broker(quorum.leader),
        leader_epoch: quorum.leader_epoch.0,
        high_watermark: wire_offset(quorum.high_watermark),
        current_voters: states(voters),
        observers: states(observers),
        ..Default::default()
    }
}

fn replica_state(replica: &MetadataReplica, high_watermark: u64, ids: BrokerIds) -> ReplicaState {
    let heard = replica.last_heard.unwrap_or(TimestampMs::NONE).0;
    ReplicaState {
        replica_id: ids.broker(replica.node),
        log_end_offset: wire_offset(replica.log_end),
        last_fetch_timestamp: heard,
        last_caught_up_timestamp: if replica.log_end >= high_watermark { heard } else { TimestampMs::NONE.0 },
        ..Default::default()
    }
}

fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}
