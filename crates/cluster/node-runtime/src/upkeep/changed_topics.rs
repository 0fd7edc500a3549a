//! Tells a background task which topics have changed, in the metadata or in this node's Raft groups. Creating a topic
//! then costs the same, however many other partitions the node has.

use std::sync::Arc;

use highwater_consensus::{GroupChanges, RaftHost, Scope};
use highwater_controller::{MetadataChange, MetadataDelta, MetadataImage};
use highwater_types::NodeId;
use tokio::sync::watch;

use crate::cluster::Cluster;

pub(super) struct ChangedTopics {
    cluster: Arc<Cluster>,
    images: watch::Receiver<Arc<MetadataImage>>,
    groups: watch::Receiver<GroupChanges>,
    seen_image: Arc<MetadataImage>,
    seen_groups: Option<u64>,
    seen_nodes: Vec<NodeId>,
}

impl ChangedTopics {
    pub(super) fn new(cluster: &Arc<Cluster>, host: &RaftHost) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            images: cluster.watch(),
            groups: host.changes(),
            seen_image: cluster.image(),
            seen_groups: None,
            seen_nodes: Vec::new(),
        }
    }

    /// Waits for a change, or fails because the node stops. Cancel-safe.
    pub(super) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        tokio::select! {
            changed = self.images.changed() => changed,
            changed = self.groups.changed() => changed,
        }
    }

    /// Returns what has changed since the last call. The first call returns everything.
    pub(super) fn take(&mut self) -> Scope {
        let mut scope = self.groups.borrow_and_update().since(&mut self.seen_groups);
        let before = std::mem::replace(&mut self.seen_image, Arc::clone(&self.images.borrow_and_update()));
        let reachable = self
            .seen_image
            .nodes()
            .map(|node| node.id)
            .filter(|node| self.cluster.is_reachable(*node))
            .collect();
        if std::mem::replace(&mut self.seen_nodes, reachable) != self.seen_nodes {
            return Scope::All;
        }
        for change in MetadataDelta::between(&before, &self.seen_image).changes {
            match change {
                MetadataChange::TopicCreated(topic)
                | MetadataChange::TopicConfigChanged(topic)
                | MetadataChange::PartitionsAdded { topic, .. }
                | MetadataChange::TopicDeleted(topic)
                | MetadataChange::TopicPurged(topic)
                | MetadataChange::TopicDataRemoved { topic, .. }
                | MetadataChange::TopicForgotten(topic) => scope.add(topic),
                MetadataChange::PartitionReady(partition)
                | MetadataChange::PartitionReassigned(partition)
                | MetadataChange::PartitionSettled(partition)
                | MetadataChange::PartitionLeft { partition, .. } => scope.add(partition.topic),
                MetadataChange::ProducerIdsAllocated
                | MetadataChange::AccessChanged
                | MetadataChange::RoutingChanged
                | MetadataChange::BackupChanged => {}
                _ => return Scope::All,
            }
        }
        scope
    }
}
