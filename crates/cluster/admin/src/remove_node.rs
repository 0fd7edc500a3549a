//! Checks whether a node can be removed from the cluster, and removes it.

use std::collections::BTreeSet;

use highwater_controller::{MetadataCommand, MetadataImage, NodeMode, NodeRecord};
use highwater_node_runtime::cluster::find_node;
use highwater_node_runtime::error::BrokerError;
use highwater_types::limits::REFUSAL_EXAMPLES_MAX;
use highwater_types::{ErrorCode, Gather as _, Incarnation, NodeId};

use super::Admin;
use super::partition_problems::list;

/// A request to permanently remove a node from the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoveNode {
    /// Node to remove.
    pub node: NodeId,
    /// Incarnation to remove, or `None` for the current one.
    pub incarnation: Option<Incarnation>,
    /// Whether to remove the node even if it is alive and not drained.
    pub force: bool,
}

impl Admin {
    /// Permanently removes a node from the cluster. Returns the metadata version after the removal.
    ///
    /// # Errors
    /// Returns an error if the node does not exist or still has replicas. Also returns an error if the node is
    /// alive but not drained, or is needed as a metadata voter.
    pub async fn remove_node(&self, request: RemoveNode) -> Result<u64, BrokerError> {
        let node = request.node;
        // The checks below require up-to-date metadata.
        let registered = self.cluster.refresh().await;
        let image = self.cluster.image();
        let is_own = node == self.cluster.node();
        if is_own && image.node(node).is_none() && image.cluster().is_some() {
            // This request is a retry, and an earlier attempt has already removed the node.
            return Ok(image.version().0);
        }
        match registered {
            // An earlier attempt has already removed this node. The local image still lists the node, because a
            // removed node no longer receives metadata.
            Err(gone)
                if is_own
                    && gone.code == ErrorCode::NodeRemoved
                    && request.incarnation == Some(self.cluster.incarnation()) =>
            {
                return Ok(gone.metadata_version);
            }
            registered => registered?,
        }
        let was_removed = image.retired().iter().any(|gone| gone.node == node);
        let record = match find_node(&image, node) {
            Err(_) if was_removed => return Ok(image.version().0),
            found => found?,
        };
        let incarnation = request.incarnation.unwrap_or(record.incarnation);
        let mut counted_on = Vec::new();
        if incarnation == record.incarnation {
            refuse_last_copies(&image, node)?;
            // Query the nodes as well, because a node that has just joined can respond before it is considered
            // reachable.
            let answering = self.answering_nodes().await;
            // Read the image again. Collecting the reports can take seconds, and another node might have been
            // removed since.
            let image = self.cluster.image();
            if let Some(record) = image.node(node) {
                counted_on = self.check_removable(&image, record, request.force, &answering)?;
            }
        }
        let remove = MetadataCommand::RemoveNode { node, incarnation, counted_on, at: self.clock.now() };
        let removed = if is_own {
            self.cluster.propose_own_removal(&remove).await
        } else {
            self.cluster.propose(&remove).await
        };
        let version = removed?.version.0;
        if incarnation == record.incarnation {
            warn_of_erased_topics(&image, node);
        }
        Ok(version)
    }

    /// Returns the nodes that respond to a report request.
    async fn answering_nodes(&self) -> BTreeSet<NodeId> {
        let reports = self.collect_reports().await;
        reports.nodes.iter().filter(|(_, report)| report.is_ok()).map(|(node, _)| *node).gather()
    }

    /// Rejects the removal if the node is alive but not drained (unless forced), or if the metadata group needs
    /// its vote. Returns the metadata voters that form a majority without the node. Does not check whether the
    /// node still has replicas, because the state machine does.
    fn check_removable(
        &self,
        image: &MetadataImage,
        node: &NodeRecord,
        force: bool,
        answering: &BTreeSet<NodeId>,
    ) -> Result<Vec<(NodeId, Incarnation)>, BrokerError> {
        let id = node.id;
        if image.nodes().len() == 1 {
            let message = format!("node {id} is the cluster's only node");
            return Err(BrokerError::invalid_request(message));
        }
        let is_alive = |node: NodeId| self.cluster.is_reachable(node) || answering.contains(&node);
        if is_alive(id) && node.mode != NodeMode::Draining && !force {
            let mode = if node.mode == NodeMode::Serving { "active" } else { "in maintenance" };
            let message = match image.held_by(id).count() {
                0 => format!(
                    "node {id} is alive and {mode}: drain it first, or force its removal (nothing is placed on it)"
                ),
                held => format!(
                    "node {id} is alive and {mode}, and holds replicas of {held} partitions: drain it first"
                ),
            };
            return Err(BrokerError::invalid_request(message));
        }
        // The vote of a removed node is lost, so the other voters must form a majority on their own.
        let counts = |voter: &&NodeId| **voter != id && image.node(**voter).is_some() && is_alive(**voter);
        let status = self.cluster.metadata_group().status();
        let short = status
            .voters
            .iter()
            .find(|voters| voters.contains(&id) && voters.iter().filter(counts).count() * 2 <= voters.len());
        if let Some(voters) = short {
            let voters: Vec<NodeId> = voters.iter().copied().collect();
            let message = format!(
                "node {id} votes on the cluster's metadata, and without it no majority of the voters ({}) can be reached: \
                 drain it, so that its vote moves, or bring the others back, and try again",
                list(&voters)
            );
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        }
        let voters: BTreeSet<NodeId> =
            status.voters.iter().filter(|voters| voters.contains(&id)).flatten().copied().gather();
        let counted = voters.iter().filter(counts).filter_map(|voter| image.node(*voter));
        Ok(counted.map(|voter| (voter.id, voter.incarnation)).collect())
    }
}

/// A deleted topic cannot come back with a replica on a node that has left the cluster.
fn warn_of_erased_topics(before: &MetadataImage, node: NodeId) {
    for topic in before.deleted_topics().filter_map(|deleted| deleted.restorable.as_ref()) {
        if topic.partitions.iter().any(|partition| partition.is_held_by(node)) {
            tracing::warn!(topic = %topic.id, name = %topic.name, %node, "a deleted topic had a replica on the removed node, and can no longer be brought back");
        }
    }
}

/// Rejects the removal of a node that has the only replica of a partition. The error lists some of these
/// partitions.
fn refuse_last_copies(image: &MetadataImage, node: NodeId) -> Result<(), BrokerError> {
    let mut names = Vec::new();
    for topic in image.topics() {
        for (index, record) in topic.partitions.iter().enumerate() {
            if record.is_held_by(node) && record.holders().all(|holder| holder == node) {
                names.push(format!("{}-{index}", topic.name));
            }
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let count = names.len();
    names.truncate(REFUSAL_EXAMPLES_MAX);
    let more = if count > names.len() { ", …" } else { "" };
    let message = format!(
        "node {node} has the only replica of {count} partitions ({}{more}), whose records would be lost: drain it first; \
         if it does not come back, delete these topics first",
        names.join(", ")
    );
    Err(BrokerError::invalid_request(message))
}
