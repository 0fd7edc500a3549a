//! `Metadata`: brokers, topics and the leader of each partition. Clients use this data to decide where to send
//! requests.

use highwater_access::Resource;
use highwater_gateway::{KafkaBroker, PartitionDescription, TopicDescription};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use highwater_types::{NodeId, TopicId};

use crate::handler::{Call, Handler};
use crate::{authorized_operations as operations, errors};

impl Handler {
    pub(crate) async fn metadata(&self, call: &Call, request: MetadataRequest) -> MetadataResponse {
        let is_all = request.topics.as_ref().is_none_or(|topics| topics.is_empty() && call.version.number == 0);
        let mut topics = Vec::new();
        if is_all {
            let names = call.session.topic_names();
            let described = names.iter().filter_map(|name| call.describe_topic(name.as_str()).ok());
            topics.extend(described.map(|topic| self.describe_topic(&topic)));
        }
        for asked in request.topics.filter(|_| !is_all).into_iter().flatten() {
            topics.push(self.metadata_of(call, asked, request.allow_auto_topic_creation).await);
        }
        if request.include_topic_authorized_operations {
            for topic in &mut topics {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.topic_authorized_operations = operations::allowed(call, Resource::topic(name));
            }
        }
        let brokers = self.kafka_brokers_for(call);
        let cluster = self.gateway.cluster().identity().0;
        let mut response = MetadataResponse {
            controller_id: self.controller(),
            brokers: brokers
                .into_iter()
                .map(|broker| MetadataResponseBroker {
                    node_id: self.options.ids.broker(broker.node),
                    host: broker.host,
                    port: i32::from(broker.port),
                    rack: broker.rack,
                })
                .collect(),
            cluster_id: Some(cluster.to_string()),
            topics,
            ..Default::default()
        };
        if request.include_cluster_authorized_operations {
            response.cluster_authorized_operations = operations::allowed(call, Resource::CLUSTER);
        }
        response
    }

    /// Returns the reachable nodes, with their addresses for the clients of this listener.
    pub(crate) fn kafka_brokers(&self) -> Vec<KafkaBroker> {
        self.gateway.cluster().kafka_brokers(self.options.listener)
    }

    /// Like [`Handler::kafka_brokers`], with addresses to which this client can connect.
    pub(crate) fn kafka_brokers_for(&self, call: &Call) -> Vec<KafkaBroker> {
        self.kafka_brokers().into_iter().map(|broker| broker.reached_at(call.local)).collect()
    }

    /// Returns one of [`Handler::kafka_brokers`].
    pub(crate) fn kafka_broker(&self, node: NodeId) -> Option<KafkaBroker> {
        self.gateway.cluster().kafka_broker(node, self.options.listener)
    }

    /// Returns the node to which clients should send administrative requests. This is the metadata leader, or
    /// this node if the metadata leader is unknown or does not serve Kafka clients. Any node can execute these
    /// requests.
    pub(crate) fn controller(&self) -> i32 {
        let described = self.gateway.cluster().describe().ok();
        let leader = described.and_then(|cluster| cluster.controller);
        let leader = leader.filter(|leader| self.kafka_broker(*leader).is_some());
        self.options.ids.broker(leader.unwrap_or_else(|| self.gateway.cluster().identity().1))
    }

    async fn metadata_of(
        &self,
        call: &Call,
        asked: MetadataRequestTopic,
        may_create: bool,
    ) -> MetadataResponseTopic {
        let failed = |code: Kafka, name: Option<String>| MetadataResponseTopic {
            error_code: code.code(),
            name,
            topic_id: asked.topic_id,
            ..Default::default()
        };
        // If the request contains a topic id, ignore the name, because clients that use the id also send an
        // empty name.
        let name = match asked.name.filter(|_| asked.topic_id.is_nil()) {
            Some(name) => name,
            None => match self.gateway.cluster().topic_name(TopicId(asked.topic_id)) {
                Some(name) => name,
                None => return failed(Kafka::UnknownTopicId, None),
            },
        };
        match self.describe_or_create(call, &name, may_create).await {
            Ok(topic) if !topic.summary.internal => self.describe_topic(&topic),
            Ok(_) => failed(Kafka::UnknownTopicOrPartition, Some(name)),
            // The client must not learn the name.
            Err(error) if error.denied.is_some() && !asked.topic_id.is_nil() => {
                failed(Kafka::UnknownTopicId, None)
            }
            Err(error) => failed(errors::code(&error), Some(name)),
        }
    }

    fn describe_topic(&self, topic: &TopicDescription) -> MetadataResponseTopic {
        MetadataResponseTopic {
            name: Some(topic.summary.name.clone()),
            topic_id: topic.summary.id.0,
            partitions: topic.partitions.iter().map(|partition| self.describe_partition(partition)).collect(),
            ..Default::default()
        }
    }

    pub(crate) fn describe_partition(&self, partition: &PartitionDescription) -> MetadataResponsePartition {
        let cluster = self.gateway.cluster();
        // Do not report a leader that this node cannot reach. It might already have been replaced.
        let leader = partition.leader.filter(|leader| cluster.is_reachable(*leader));
        let (mut in_sync, offline): (Vec<NodeId>, Vec<NodeId>) =
            partition.replicas.iter().partition(|node| cluster.is_reachable(**node));
        in_sync.retain(|node| Some(*node) == leader || !partition.out_of_sync.contains(node));
        MetadataResponsePartition {
            error_code: if leader.is_some() { Kafka::None } else { Kafka::LeaderNotAvailable }.code(),
            partition_index: wire_index(partition.partition.0),
            leader_id: leader.map_or(-1, |leader| self.options.ids.broker(leader)),
            leader_epoch: leader.map_or(-1, |_| wire_index(partition.leader_epoch)),
            replica_nodes: self.options.ids.brokers(&partition.replicas),
            isr_nodes: self.options.ids.brokers(&in_sync),
            offline_replicas: self.options.ids.brokers(&offline),
        }
    }
}

/// Converts a small number, such as a partition index or a leader epoch.
pub(crate) fn wire_index(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}
