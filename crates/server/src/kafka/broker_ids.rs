//! Converts between node ids, which start at 1, and the broker ids that Kafka clients see.
//!
//! Every node id in a Kafka request or response passes through this file.

use highwater_types::NodeId;

use super::metadata::wire_index;
use crate::config::NodeConfig;

/// The numbering of brokers.
#[derive(Debug, Clone, Copy)]
pub(super) struct BrokerIds {
    /// Difference between a node's id and its broker id.
    shift: u64,
}

impl BrokerIds {
    pub(super) fn of(config: &NodeConfig) -> Self {
        Self { shift: u64::from(config.broker_ids_from_zero) }
    }

    /// Returns the broker id of a node.
    pub(super) fn broker(self, node: NodeId) -> i32 {
        wire_index(node.0.saturating_sub(self.shift))
    }

    pub(super) fn brokers(self, nodes: &[NodeId]) -> Vec<i32> {
        nodes.iter().map(|node| self.broker(*node)).collect()
    }

    /// Returns the id of the node that would have this broker id, or `None` if the broker id is negative.
    pub(super) fn node(self, broker: i32) -> Option<NodeId> {
        u64::try_from(broker).ok().map(|broker| NodeId(broker + self.shift))
    }
}
