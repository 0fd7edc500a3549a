//! Counts the replicas that are assigned to each node, so that a new topic can be placed without scanning all topics.

use std::collections::BTreeMap;

use highwater_types::NodeId;

use crate::node::NodeRecord;
use crate::placement::PlacementNode;
use crate::topic::TopicRecord;

/// The load of each node. Nodes without replicas have no entry, so equal topics always result in equal loads.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct NodeLoads(BTreeMap<NodeId, Load>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Load {
    replicas: u32,
    /// Replicas that are the preferred leaders of their partitions.
    leaders: u32,
}

impl NodeLoads {
    /// Returns a node with its load, as input for [`crate::place`].
    pub(crate) fn placement_node(&self, node: &NodeRecord) -> PlacementNode {
        let Load { replicas, leaders } = self.0.get(&node.id).copied().unwrap_or_default();
        PlacementNode { replicas, leaders, ..PlacementNode::empty(node) }
    }

    /// Counts the replicas of a topic.
    pub(crate) fn add(&mut self, topic: &TopicRecord) {
        for (node, is_leader) in replicas(topic) {
            let load = self.0.entry(node).or_default();
            load.replicas += 1;
            load.leaders += u32::from(is_leader);
        }
    }

    /// Reverses [`NodeLoads::add`].
    pub(crate) fn remove(&mut self, topic: &TopicRecord) {
        for (node, is_leader) in replicas(topic) {
            let load = self.0.get_mut(&node).expect("the topic's replicas were counted");
            load.replicas -= 1;
            load.leaders -= u32::from(is_leader);
        }
        self.0.retain(|_, load| load.replicas > 0);
    }
}

/// Returns the node of each replica, and whether the replica is the preferred leader.
fn replicas(topic: &TopicRecord) -> impl Iterator<Item = (NodeId, bool)> {
    let replicas = topic.partitions.iter().flat_map(|partition| partition.replicas.iter().enumerate());
    replicas.map(|(position, node)| (*node, position == 0))
}
