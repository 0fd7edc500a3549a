//! Converts between node ids, which start at 1, and the broker ids that Kafka clients see.
//!
//! Every node id in a Kafka request or response passes through this file.

use highwater_types::NodeId;

use crate::metadata::wire_index;
use crate::node_configs::NodeSettings;

/// The numbering of brokers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BrokerIds {
    /// Difference between a node's id and its broker id.
    shift: u64,
}

impl BrokerIds {
    pub(crate) fn of(config: &NodeSettings) -> Self {
        Self { shift: u64::from(config.broker_ids_from_zero) }
    }

    /// Returns the broker id of a node.
    pub(crate) fn broker(self, node: NodeId) -> i32 {
        wire_index(node.0.saturating_sub(self.shift))
    }

    pub(crate) fn brokers(self, nodes: &[NodeId]) -> Vec<i32> {
        nodes.iter().map(|node| self.broker(*node)).collect()
    }

    /// Returns the id of the node that would have this broker id, or `None` if the broker id is negative.
    pub(crate) fn node(self, broker: i32) -> Option<NodeId> {
        u64::try_from(broker).ok().map(|broker| NodeId(broker + self.shift))
    }
}
