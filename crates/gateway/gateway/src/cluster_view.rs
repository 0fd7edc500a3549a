//! The facts that a front end needs to direct any client to the right node. They need no right.

use std::time::Duration;

use highwater_broker::{Broker, BrokerError, ClusterDescription, KafkaBroker, KafkaListener, LeaderHint};
use highwater_types::{ClusterId, LeaderEpoch, NodeId, PartitionIndex, TopicId};

use crate::delegate::delegate;

/// This node's view of the cluster. It changes nothing.
#[derive(Clone, Copy)]
pub struct ClusterView<'a>(pub(crate) &'a Broker);

impl<'a> ClusterView<'a> {
    delegate! { cluster: Cluster =>
        fn identity() -> (ClusterId, NodeId);
        fn version() -> u64;
        fn is_restored() -> bool;
        fn describe() -> Result<ClusterDescription, BrokerError>;
        fn read_only() -> Option<String>;
        fn rack_of(node: NodeId) -> Option<String>;
        fn is_reachable(node: NodeId) -> bool;
        fn is_drained(node: NodeId) -> bool;
        fn is_out_of_touch() -> bool;
        fn partition_count(topic: &str) -> Option<u32>;
        fn topic_name(topic: TopicId) -> Option<String>;
        fn is_keyed(topic: &str) -> bool;
        fn kafka_brokers(listener: KafkaListener) -> Vec<KafkaBroker>;
        fn kafka_broker(node: NodeId, listener: KafkaListener) -> Option<KafkaBroker>;
        async fn wait_for_version(version: u64) -> Result<(), BrokerError>;
        async fn refresh() -> Result<(), BrokerError>;
        async fn has_lost_node(within: Duration) -> bool;
    }

    delegate! { partitions: Partitions =>
        fn known_leader(topic: &str, index: PartitionIndex) -> Option<(NodeId, LeaderEpoch)>;
        async fn next_leader(topic: &'a str, index: PartitionIndex) -> Option<(NodeId, LeaderEpoch)>;
        fn leader_elsewhere(topic: &str, index: PartitionIndex) -> Option<LeaderHint>;
    }

    delegate! { topics: Topics =>
        fn default_replication_factor() -> u32;
    }

    /// Returns whether a queue is known to have `x-single-active-consumer`.
    pub async fn has_single_active_consumer(&self, host: &str, queue: &str) -> bool {
        let found = self.0.queues().in_host(&host.into()).any_queue(queue).await;
        found.is_ok_and(|found| found.queue.properties.options.has_single_active_consumer)
    }

    fn broker(&self) -> &'a Broker {
        self.0
    }
}
