//! Finds the nodes that should be metadata voters but are not voters yet.

use std::collections::BTreeSet;

use highwater_controller::{MetadataImage, metadata_voter_count, plan_metadata_voters};
use highwater_types::{Gather as _, NodeId};

use super::Cluster;

impl Cluster {
    /// Returns whether all initial voters have joined, and enough nodes for a replication factor.
    pub fn has_first_nodes(&self, replication_factor: Option<u32>) -> bool {
        let image = self.image();
        self.awaited_first_node(&image).is_none()
            && image.nodes().count() >= replication_factor.unwrap_or(1) as usize
    }

    /// Describes a node with which the cluster was meant to begin, and which has never joined.
    pub fn awaited_first_node(&self, image: &MetadataImage) -> Option<String> {
        match self.missing_first_voters(image).first() {
            Some(node) => Some(format!("node {node} of cluster.first_voters")),
            None => (image.nodes().count() + image.retired().iter().count() < self.first_node_count)
                .then(|| format!("one of the {} nodes of `cluster init`", self.first_node_count)),
        }
    }

    /// Returns the initial voters that have not joined the cluster yet, sorted by id.
    pub fn missing_first_voters(&self, image: &MetadataImage) -> Vec<NodeId> {
        missing(image, &self.first_voters)
    }
}

/// Returns the initial voters that have never joined. Nodes that joined and were removed later do not count.
fn missing(image: &MetadataImage, first_voters: &[NodeId]) -> Vec<NodeId> {
    let was_removed = |node: NodeId| image.retired().iter().any(|gone| gone.node == node);
    let missing =
        first_voters.iter().copied().filter(|node| image.node(*node).is_none() && !was_removed(*node));
    missing.gather::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the nodes that still have to become metadata voters. Until they do, the metadata group tolerates
/// fewer node failures than planned.
///
/// Returns an empty list while one voter is being replaced by another. The list is also empty if this node's
/// metadata replica is out of service, because the current voters are then unknown.
pub fn joining_voters(image: &MetadataImage, voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let nodes = image.nodes().map(|node| node.id).gather();
    let planned = plan_metadata_voters(image, voters, metadata_voter_count(image, voters.len()), &nodes);
    match planned {
        Ok(planned) if !voters.is_empty() && planned.len() > voters.len() => {
            planned.difference(voters).copied().collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_controller::{FeatureLevel, MetadataCommand, MetadataState, NodeRegistration};
    use highwater_types::{ClusterId, Incarnation, TimestampMs};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_first_voter_is_missing_until_it_joins_and_not_after_its_removal() {
        let (cluster, at) = (ClusterId(Uuid::from_u128(1)), TimestampMs(1));
        let mut state = MetadataState::default();
        let mut accept = |command: MetadataCommand| {
            state.apply(&command).result.expect("accepted");
            state.image().clone()
        };
        let missing = |image| missing(&image, &[1, 2, 3].map(NodeId));
        let register = |id: u64| {
            let (id, incarnation, feature_level_newest) = (NodeId(id), Incarnation(id), FeatureLevel::NEWEST);
            let addresses = BTreeMap::new();
            let node = NodeRegistration {
                id,
                incarnation,
                addresses,
                rack: None,
                feature_level_newest,
                registered_at: at,
            };
            MetadataCommand::RegisterNode { cluster, node }
        };
        let born = MetadataCommand::ClusterBorn { cluster, feature_level: FeatureLevel::NEWEST, at };
        assert_eq!(missing(accept(born)), [1, 2, 3].map(NodeId));
        assert_eq!(missing(accept(register(1))), [2, 3].map(NodeId));
        assert_eq!(missing(accept(register(3))), [NodeId(2)]);
        let all = accept(register(2));
        let voters = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        assert_eq!(joining_voters(&all, &voters(&[1])), [2, 3].map(NodeId));
        assert_eq!(joining_voters(&all, &voters(&[1, 2, 3])), []);
        assert_eq!(joining_voters(&all, &voters(&[])), [], "the voters are unknown");
        assert_eq!(missing(all), []);
        let (node, incarnation, counted_on) = (NodeId(2), Incarnation(2), Vec::new());
        let remove = MetadataCommand::RemoveNode { node, incarnation, counted_on, at };
        assert_eq!(missing(accept(remove)), []);
    }
}
