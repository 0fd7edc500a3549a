//! Finds nodes whose addresses have changed. The metadata has each node's address, but only a majority can change it. If all
//! addresses change at once, the nodes therefore first tell each other through their seeds where they are.
//!
//! `learn` ignores what a seed says about a node that is reachable, or about a data directory that the metadata does
//! not know.

use futures_util::future::join_all;
use highwater_types::{ClusterId, Incarnation, NodeId};

use super::{Cluster, PEER_LISTENER};
use crate::error::BrokerError;

/// A node and its address for other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLocation {
    /// Id of the node.
    pub node: NodeId,
    /// Incarnation of its data directory.
    pub incarnation: Incarnation,
    /// Address of its peer port, `host:port`.
    pub peer_address: String,
}

impl Cluster {
    /// Connects to a node at this address from now on. Returns whether the address has changed.
    pub(crate) fn set_peer_address(&self, node: NodeId, address: &str) -> bool {
        let mut addresses = self.known.peer_addresses.write();
        self.remote.set_peer_address(node, address);
        addresses.insert(node, address.to_owned()).is_none_or(|before| before != address)
    }

    /// Tells the seeds where this node is, and asks them where the others are. Cancel-safe.
    pub(crate) async fn ask_seeds(&self) {
        let Some(own) = self.own_location() else { return };
        let ask = async |seed: &String| match self.remote.find_nodes(seed, self.id, &own).await {
            Ok(locations) => locations.iter().for_each(|location| self.learn(location)),
            Err(error) => tracing::debug!(seed, %error, "a seed did not tell where the other nodes are"),
        };
        join_all(self.seeds.iter().map(ask)).await;
    }

    /// Notes where the sender is. Returns this node and the nodes that it reaches.
    ///
    /// # Errors
    /// Returns an error if the sender belongs to another cluster.
    pub fn exchange_locations(
        &self,
        cluster: ClusterId,
        sender: &NodeLocation,
    ) -> Result<Vec<NodeLocation>, BrokerError> {
        self.check_cluster(cluster)?;
        self.learn(sender);
        let (image, addresses) = (self.image(), self.known.peer_addresses.read());
        let reached = image.nodes().filter(|node| self.host.is_reachable(node.id)).filter_map(|node| {
            Some(NodeLocation {
                node: node.id,
                incarnation: node.incarnation,
                peer_address: addresses.get(&node.id)?.clone(),
            })
        });
        Ok(reached.chain(self.own_location()).collect())
    }

    fn own_location(&self) -> Option<NodeLocation> {
        let peer_address = self.own.addresses.get(PEER_LISTENER)?.clone();
        Some(NodeLocation { node: self.own.id, incarnation: self.own.incarnation, peer_address })
    }

    fn learn(&self, NodeLocation { node, incarnation, peer_address }: &NodeLocation) {
        let is_known = self.image().node(*node).is_some_and(|known| known.incarnation == *incarnation);
        if is_known && !self.is_reachable(*node) && self.set_peer_address(*node, peer_address) {
            tracing::info!(%node, address = peer_address, "found a node at a new address");
        }
    }
}
