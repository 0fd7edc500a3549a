//! Checks whether another node is still a member of the cluster, according to the local metadata.
//!
//! The server checks the membership before it accepts a peer connection, even while the broker is still
//! starting. Only nodes that are known to have been removed or replaced are rejected immediately. A node that
//! is missing from the metadata may have just joined.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_controller::{AccessRecords, MetadataImage};
use highwater_types::{Incarnation, NodeId, TimestampMs};
use parking_lot::RwLock;
use tokio::sync::watch;

use super::{CLIENT_LISTENER, Metadata, PEER_LISTENER};

/// Cluster membership according to the local metadata. Clones share the same metadata.
#[derive(Clone)]
pub struct KnownNodes {
    pub(super) metadata: Metadata,
    /// The peer addresses in use. An address from a seed can be newer than the one in the metadata.
    pub(super) peer_addresses: Arc<RwLock<BTreeMap<NodeId, String>>>,
    /// Why the cluster does not let this node join yet.
    pub(super) obstacle: watch::Sender<Option<String>>,
}

/// Membership status of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeMembership {
    /// The node is a member, or is not known yet.
    Member,
    /// The node was removed from the cluster.
    Removed,
    /// The node now runs with a different data directory.
    Replaced {
        /// Incarnation of the current data directory.
        by: Incarnation,
    },
}

impl KnownNodes {
    /// Creates an instance without metadata. Until there is metadata, every node counts as a member.
    pub fn new() -> Self {
        Self { metadata: Metadata::new(), peer_addresses: Arc::default(), obstacle: watch::Sender::new(None) }
    }

    /// Returns a receiver for the reason why the cluster lets this node wait before it may join.
    pub fn obstacles(&self) -> watch::Receiver<Option<String>> {
        self.obstacle.subscribe()
    }

    /// Returns the membership status of a node with the given incarnation.
    pub fn membership(&self, node: NodeId, incarnation: Incarnation) -> NodeMembership {
        let image = self.metadata.image();
        if image.retired().find(node, incarnation).is_none() {
            return NodeMembership::Member;
        }
        match image.node(node) {
            Some(known) => NodeMembership::Replaced { by: known.incarnation },
            None => NodeMembership::Removed,
        }
    }

    /// Returns the time at which the node was last removed from the cluster, even if it has joined again since. Returns
    /// `None` if it was never removed.
    pub(super) fn removed_at(&self, node: NodeId) -> Option<TimestampMs> {
        removed_at(&self.metadata.image(), node)
    }

    /// Returns true if a node's certificate was issued before the node was last removed from the cluster. `issued_at` is
    /// `None` if the node has no certificate.
    pub fn is_revoked(&self, node: NodeId, issued_at: Option<TimestampMs>) -> bool {
        is_revoked(&self.metadata.image(), node, issued_at)
    }

    /// Returns true if the local metadata contains the node, or if there is no metadata yet. A node that has
    /// just joined may still be missing, so refresh the metadata before rejecting a node.
    pub fn may_include(&self, node: NodeId) -> bool {
        may_include(&self.metadata.image(), node)
    }

    /// Waits until the local metadata no longer contains the node, or revokes its certificate. Cancel-safe.
    pub async fn left(&self, node: NodeId, issued_at: Option<TimestampMs>) {
        let mut images = self.metadata.watch();
        let is_out =
            |image: &Arc<MetadataImage>| !may_include(image, node) || is_revoked(image, node, issued_at);
        let has_left = images.wait_for(is_out).await.is_ok();
        if !has_left {
            // The sender is gone, so there will be no more images.
            std::future::pending().await
        }
    }

    /// Returns the peer address of the node with the given client address. Returns `None` if the node is
    /// unknown. The caller must then use the client address.
    pub fn address_for_calls(&self, client_address: &str) -> Option<String> {
        let image = self.metadata.image();
        let node = image.nodes().find(|node| {
            node.addresses.get(CLIENT_LISTENER).is_some_and(|address| address == client_address)
        })?;
        self.peer_addresses.read().get(&node.id).or_else(|| node.addresses.get(PEER_LISTENER)).cloned()
    }

    /// Waits until the node with the given incarnation has been removed or replaced. Cancel-safe.
    pub(super) async fn removed(&self, node: NodeId, incarnation: Incarnation) -> NodeMembership {
        let mut images = self.metadata.watch();
        loop {
            let membership = self.membership(node, incarnation);
            if membership != NodeMembership::Member {
                return membership;
            }
            if images.changed().await.is_err() {
                // The sender is gone, so there will be no more images.
                return std::future::pending().await;
            }
        }
    }
}

fn may_include(image: &MetadataImage, node: NodeId) -> bool {
    image.cluster().is_none() || image.node(node).is_some()
}

fn removed_at(image: &MetadataImage, node: NodeId) -> Option<TimestampMs> {
    let retired = match image.node(node) {
        // The retired incarnations of a member do not show whether it was removed or had lost its disk.
        Some(_) => None,
        None => image.retired().iter().filter(|gone| gone.node == node).map(|gone| gone.at).max(),
    };
    retired.max(image.access().revocations.get(&AccessRecords::revoked_node(node)).copied())
}

fn is_revoked(image: &MetadataImage, node: NodeId, issued_at: Option<TimestampMs>) -> bool {
    issued_at.zip(removed_at(image, node)).is_some_and(|(issued_at, removed_at)| issued_at < removed_at)
}

impl Default for KnownNodes {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_controller::{FeatureLevel, MetadataCommand, MetadataState, NodeRegistration};
    use highwater_types::ClusterId;
    use uuid::Uuid;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(Uuid::from_u128(1));
    const AT: TimestampMs = TimestampMs(1);

    fn register(node: u64, incarnation: u64) -> MetadataCommand {
        let node = NodeRegistration {
            id: NodeId(node),
            incarnation: Incarnation(incarnation),
            addresses: BTreeMap::new(),
            rack: None,
            feature_level_newest: FeatureLevel::NEWEST,
            registered_at: AT,
        };
        MetadataCommand::RegisterNode { cluster: CLUSTER, node }
    }

    /// Creates a cluster, and applies the commands.
    fn restore(known: &KnownNodes, commands: impl IntoIterator<Item = MetadataCommand>) {
        let mut state = MetadataState::default();
        let born =
            MetadataCommand::ClusterBorn { cluster: CLUSTER, feature_level: FeatureLevel::NEWEST, at: AT };
        for command in [born].into_iter().chain(commands) {
            state.apply(&command).result.expect("accepted");
        }
        known.metadata.applier().restore(&state.snapshot()).expect("its own snapshot");
    }

    #[test]
    fn old_certificates_stay_revoked_when_a_removed_node_joins_again() {
        let (node, incarnation, counted_on) = (NodeId(2), Incarnation(5), Vec::new());
        let (user, issued_before) = (AccessRecords::revoked_node(node), AT);
        let removal = [
            register(1, 1),
            register(2, 5),
            MetadataCommand::RemoveNode { node, incarnation, counted_on, at: AT },
        ];
        let known = KnownNodes::new();
        let is_revoked = |issued_at| known.is_revoked(node, Some(TimestampMs(issued_at)));
        restore(&known, removal.clone());
        assert!(is_revoked(0) && !is_revoked(1));
        let again = [MetadataCommand::RevokeCertificates { user, issued_before, at: AT }, register(2, 6)];
        restore(&known, removal.into_iter().chain(again));
        assert!(known.may_include(node) && is_revoked(0) && !is_revoked(1));
        assert!(!known.is_revoked(NodeId(1), Some(TimestampMs(0))), "another node");
    }

    #[test]
    fn only_removed_and_replaced_nodes_are_not_members() {
        let known = KnownNodes::new();
        assert_eq!(
            known.membership(NodeId(2), Incarnation(5)),
            NodeMembership::Member,
            "without metadata every node is a member"
        );
        let (node, incarnation, counted_on) = (NodeId(2), Incarnation(5), Vec::new());
        let remove = MetadataCommand::RemoveNode { node, incarnation, counted_on, at: AT };
        restore(&known, [register(1, 1), register(2, 5), remove, register(3, 7), register(3, 8)]);
        let membership = |node, incarnation| known.membership(NodeId(node), Incarnation(incarnation));
        assert_eq!(membership(1, 1), NodeMembership::Member);
        assert_eq!(membership(2, 5), NodeMembership::Removed);
        assert_eq!(
            membership(2, 6),
            NodeMembership::Member,
            "a removed node may join again with an empty directory"
        );
        assert_eq!(membership(3, 7), NodeMembership::Replaced { by: Incarnation(8) });
        assert_eq!(membership(3, 8), NodeMembership::Member);
        assert_eq!(membership(4, 1), NodeMembership::Member, "an unknown node may have joined a moment ago");
        let removed_at = [1, 2, 3, 4].map(|node| known.removed_at(NodeId(node)));
        assert_eq!(removed_at, [None, Some(AT), None, None]);
    }
}
