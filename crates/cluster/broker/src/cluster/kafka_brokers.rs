//! The nodes as seen by Kafka clients, each with the address of its Kafka listener.

use highwater_controller::NodeRecord;
use highwater_types::NodeId;

use super::Cluster;

/// One of a node's listeners for Kafka clients. A client is told the addresses of the listener that it has connected to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KafkaListener {
    /// The listener for clients in the cluster's network.
    Usual,
    /// The listener for clients outside of it.
    External,
}

impl KafkaListener {
    /// Returns the name under which a node registers its address.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Usual => "kafka",
            Self::External => "kafka_external",
        }
    }
}

/// A node with a Kafka listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaBroker {
    /// Node id.
    pub node: NodeId,
    /// Host name or IP address for clients.
    pub host: String,
    /// Port for clients.
    pub port: u16,
    /// Rack of the node.
    pub rack: Option<String>,
}

impl Cluster {
    /// Returns the reachable nodes with a Kafka listener, ordered by id. Excludes unreachable nodes, because
    /// clients would run into a timeout when they connect to one. A node that is out of touch lists them all: the fault
    /// may be its own, and clients forget every broker that is not listed.
    pub fn kafka_brokers(&self, listener: KafkaListener) -> Vec<KafkaBroker> {
        let (image, lists_all) = (self.image(), self.is_out_of_touch());
        let listed = image.nodes().filter(|node| lists_all || self.is_reachable(node.id));
        listed.filter_map(|node| kafka_broker(node, listener)).collect()
    }

    /// Returns a node's Kafka listener, or `None` if the node is unreachable or has no such listener.
    pub fn kafka_broker(&self, node: NodeId, listener: KafkaListener) -> Option<KafkaBroker> {
        kafka_broker(self.image().node(node)?, listener).filter(|broker| self.is_reachable(broker.node))
    }
}

fn kafka_broker(node: &NodeRecord, listener: KafkaListener) -> Option<KafkaBroker> {
    let (host, port) = node.addresses.get(listener.name())?.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    Some(KafkaBroker { node: node.id, host, port: port.parse().ok()?, rack: node.rack.clone() })
}
