//! Client side of cluster initialization. Identifies individual nodes, and instructs each one to bootstrap a
//! cluster or to join one. The caller decides which node bootstraps the cluster.

use std::sync::Arc;

use highwater_proto::internal::v1;
use highwater_types::{ClusterId, NodeId};

use crate::config::ClientConfig;
use crate::connections::{Connections, Server};
use crate::error::ClientError;

/// Handle for a single node at a known address. The node does not have to belong to a cluster.
#[derive(Debug)]
pub struct Contact {
    address: Arc<str>,
    connections: Connections,
}

/// Progress of a node toward cluster membership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// The node is still opening its data. Try again later.
    Opening,
    /// The node has no data and belongs to no cluster.
    Unborn,
    /// The node belongs to this cluster, but has received only the cluster's id, not its metadata.
    Awaiting(ClusterId),
    /// The node belongs to this cluster and has the cluster's metadata.
    Member(ClusterId),
}

/// Identity and state of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Introduced {
    /// Id of the node.
    pub node: NodeId,
    /// Progress of the node toward cluster membership.
    pub state: NodeState,
    /// Whether the node bootstrapped its cluster.
    pub is_founder: bool,
    /// Id of the node's process. Two addresses that report the same id belong to the same node.
    pub process: u64,
    /// Id of the cluster that this node would bootstrap.
    pub would_found: ClusterId,
    /// Addresses of the cluster's nodes, as configured on this node.
    pub seeds: Vec<String>,
    /// Oldest and newest supported versions of the inter-node protocol.
    pub peer_versions: (u32, u32),
    /// Newest supported feature level.
    pub feature_level_newest: u32,
    /// Software version of the node.
    pub server_version: String,
}

impl Contact {
    /// Creates a handle for the node at a `host:port` address. Connects on the first call. Must be called
    /// within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the address is malformed.
    pub fn new(address: &str) -> Result<Self, ClientError> {
        Self::with_config(address, ClientConfig::new([address]))
    }

    /// Like [`Contact::new`], but with custom connection settings. Ignores the servers in `config`.
    ///
    /// # Errors
    /// Returns an error if the address is malformed.
    pub fn with_config(address: &str, config: ClientConfig) -> Result<Self, ClientError> {
        let connections = Connections::new(&ClientConfig { servers: vec![address.to_owned()], ..config })?;
        Ok(Self { address: address.into(), connections })
    }

    /// Returns the node's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Queries the node's identity and state. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node is unreachable, or if the server is not a node that supports cluster
    /// initialization.
    pub async fn identify(&self) -> Result<Introduced, ClientError> {
        let call =
            |server: Server| async move { server.cluster().identify(v1::IdentifyRequest::default()).await };
        introduced(self.connections.call_once(call).await?).ok_or_else(|| ClientError::Protocol {
            server: self.address.to_string(),
            what: "a response without the node's identity",
        })
    }

    /// Makes the node a member of `cluster`. If `founds` is true, the node bootstraps the cluster, and
    /// `cluster` must be the id in its [`Introduced::would_found`]. Otherwise, the node joins the cluster
    /// through the nodes at `addresses`. `who` is the node's response to [`Contact::identify`]. When this
    /// method returns, the membership is durable.
    ///
    /// Safe to retry. Not cancel-safe: if the future is dropped, the node may still become a member.
    ///
    /// # Errors
    /// Returns an error if the node belongs to another cluster, has restarted since it was identified, or is
    /// unreachable.
    pub async fn give_birth(
        &self,
        who: &Introduced,
        cluster: ClusterId,
        founds: bool,
        addresses: &[String],
    ) -> Result<(), ClientError> {
        let request = v1::BirthRequest {
            node_id: who.node.0,
            process: who.process,
            cluster_id: cluster.to_string(),
            founds,
            addresses: addresses.to_vec(),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.cluster().birth(request).await }
        };
        self.connections.call_once(call).await.map(drop)
    }
}

fn introduced(said: v1::IdentifyResponse) -> Option<Introduced> {
    let cluster = || said.cluster_id.parse().ok();
    let state = match said.state() {
        v1::NodeState::Unspecified => return None,
        v1::NodeState::Opening => NodeState::Opening,
        v1::NodeState::Unborn => NodeState::Unborn,
        v1::NodeState::Awaiting => NodeState::Awaiting(cluster()?),
        v1::NodeState::Member => NodeState::Member(cluster()?),
    };
    Some(Introduced {
        node: NodeId(said.node_id),
        state,
        is_founder: said.founder,
        process: said.process,
        would_found: said.would_found.parse().ok()?,
        peer_versions: (said.peer_version_min, said.peer_version_max),
        feature_level_newest: said.feature_level_newest,
        server_version: said.server_version,
        seeds: said.seeds,
    })
}
