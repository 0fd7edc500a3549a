//! Chooses the node for a moved or added replica: the least loaded one on the racks with the fewest replicas
//! of the partition.

use std::collections::BTreeMap;

use highwater_types::{Gather as _, NodeId};

use crate::image::MetadataImage;
use crate::node::NodeMode;
use crate::seeded_shuffle::shuffle;

/// Load of a node, including all moves planned so far.
#[derive(Clone)]
pub(super) struct NodeLoad {
    pub(super) rack: Option<String>,
    pub(super) mode: NodeMode,
    pub(super) replicas: u32,
    pub(super) leaders: u32,
    /// Position of the node in a shuffled order, which depends only on the seed. Used to break ties.
    pub(super) rank: usize,
}

/// Load of all registered nodes.
#[derive(Clone)]
pub(super) struct Load {
    nodes: BTreeMap<NodeId, NodeLoad>,
}

impl Load {
    pub(super) fn of(image: &MetadataImage, seed: u64) -> Self {
        let mut nodes = image.placement_nodes();
        shuffle(&mut nodes, seed);
        let load = |(rank, node): (usize, crate::placement::PlacementNode)| {
            let (replicas, leaders) = (node.replicas, node.leaders);
            (node.id, NodeLoad { rack: node.rack, mode: node.mode, replicas, leaders, rank })
        };
        Self { nodes: nodes.into_iter().enumerate().map(load).gather() }
    }

    /// Returns the same nodes as if they held only partitions with these replicas.
    pub(super) fn of_only<'a>(&self, partitions: impl Iterator<Item = &'a [NodeId]>) -> Self {
        let mut load = self.clone();
        load.nodes.values_mut().for_each(|node| (node.replicas, node.leaders) = (0, 0));
        for replicas in partitions {
            replicas.iter().for_each(|node| load.node_mut(*node).replicas += 1);
            load.node_mut(replicas[0]).leaders += 1;
        }
        load
    }

    /// Returns the nodes that can receive replicas.
    pub(super) fn serving(&self) -> impl Iterator<Item = (NodeId, &NodeLoad)> {
        let serving = self.nodes.iter().filter(|(_, load)| load.mode == NodeMode::Serving);
        serving.map(|(node, load)| (*node, load))
    }

    /// Returns the load of a node referenced by a partition. Such nodes are always registered.
    pub(super) fn node(&self, node: NodeId) -> &NodeLoad {
        self.nodes.get(&node).expect("partitions name registered nodes only")
    }

    pub(super) fn node_mut(&mut self, node: NodeId) -> &mut NodeLoad {
        self.nodes.get_mut(&node).expect("partitions name registered nodes only")
    }

    /// Counts the replicas on the same rack as `node`, excluding those on `leaving` and on `node` itself.
    pub(super) fn on_rack_of(&self, node: NodeId, replicas: &[NodeId], leaving: NodeId) -> usize {
        let Some(rack) = &self.node(node).rack else { return 0 };
        let staying = replicas.iter().filter(|replica| **replica != leaving && **replica != node);
        staying.filter(|replica| self.node(**replica).rack.as_ref() == Some(rack)).count()
    }

    /// Returns the serving node that should take another replica of a partition. Prefers racks with the fewest
    /// replicas of the partition, then nodes with the fewest replicas overall. If the new replica replaces an
    /// existing one, `leaving` is the node of the replaced replica.
    pub(super) fn least_loaded(&self, replicas: &[NodeId], leaving: Option<NodeId>) -> Option<NodeId> {
        self.least_loaded_of(replicas, leaving, |_| true)
    }

    /// Like [`Load::least_loaded`], among the nodes for which `fits` returns true.
    pub(super) fn least_loaded_of(
        &self,
        replicas: &[NodeId],
        leaving: Option<NodeId>,
        fits: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let free = self
            .serving()
            .filter(|(node, _)| !replicas.contains(node) && Some(*node) != leaving && fits(*node));
        let least = free.min_by_key(|(node, held)| {
            (self.on_rack_of(*node, replicas, leaving.unwrap_or(*node)), held.replicas, held.rank)
        });
        least.map(|(node, _)| node)
    }

    /// Updates the replica counts for a move between two nodes.
    pub(super) fn move_replica(&mut self, from: NodeId, to: NodeId) {
        self.node_mut(from).replicas -= 1;
        self.node_mut(to).replicas += 1;
    }

    /// Updates the leader counts for a change of preferred leader.
    pub(super) fn move_leader(&mut self, from: NodeId, to: NodeId) {
        self.node_mut(from).leaders -= 1;
        self.node_mut(to).leaders += 1;
    }
}
