//! The nodes as seen by Kafka clients, each with the address of its Kafka listener.

use std::net::IpAddr;

use highwater_controller::NodeRecord;
use highwater_types::NodeId;

use super::Cluster;
use crate::error::BrokerError;

/// The limit of DNS.
const HOST_BYTES_MAX: usize = 253;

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
    pub fn name(self) -> &'static str {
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

impl KafkaBroker {
    /// A node that advertises all its addresses is to be reached where the client has reached it already.
    #[must_use]
    pub fn reached_at(self, local: Option<IpAddr>) -> Self {
        match local.filter(|_| self.host.parse::<IpAddr>().is_ok_and(|host| host.is_unspecified())) {
            Some(local) => Self { host: local.to_string(), ..self },
            None => self,
        }
    }
}

impl Cluster {
    /// Changes the address of this node's external listener until its next start. Returns the metadata version.
    ///
    /// # Errors
    /// Returns an error if the node has no such listener or is not alone, or if the address is malformed.
    pub async fn advertise_kafka_external(&self, address: String) -> Result<u64, BrokerError> {
        let refusal = if !self.own.addresses.contains_key(KafkaListener::External.name()) {
            "this node has no external Kafka listener: set listen.kafka_external, or HIGHWATER_STANDALONE=true"
        } else if self.image().nodes().len() > 1 {
            "only a single node can change its address while it runs: set advertise.kafka_external on each node"
        } else if host_and_port(&address).is_none_or(|(host, port)| !is_host(host) || port == 0) {
            "the address must be HOST:PORT, such as localhost:32768"
        } else {
            *self.kafka_external_address.lock() = Some(address);
            self.refresh().await?;
            return Ok(self.version());
        };
        Err(BrokerError::invalid_request(refusal))
    }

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
    let (host, port) = host_and_port(node.addresses.get(listener.name())?)?;
    Some(KafkaBroker { node: node.id, host: host.to_owned(), port, rack: node.rack.clone() })
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = highwater_types::address::host_and_port(address)?;
    Some((host.trim_start_matches('[').trim_end_matches(']'), port))
}

fn is_host(host: &str) -> bool {
    let is_in_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    host.parse::<IpAddr>().is_ok()
        || ((1..=HOST_BYTES_MAX).contains(&host.len()) && host.bytes().all(is_in_name))
}
