//! The calls that the broker makes to other nodes in the cluster. Defined as a trait, so that the broker does
//! not depend on a protocol.

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use highwater_types::{ClusterId, ErrorCode, LeaderEpoch, NodeId, PartitionId, Term, TimestampMs};

use crate::cluster::NodeLocation;
use crate::error::BrokerError;
use crate::node_report::NodeReport;

/// All calls between brokers except replication. `address` is always the client address of the called node,
/// even if the call goes to its peer port.
#[async_trait]
pub trait Remote: Send + Sync + 'static {
    /// Sets the address on which `node` accepts peer connections. Called again when the address changes.
    fn set_peer_address(&self, node: NodeId, peer_address: &str);

    /// Closes the connections to a node that has left the cluster.
    fn remove_peer(&self, node: NodeId);

    /// Asks the metadata leader, at `address`, to commit a metadata command. If the future is dropped, the
    /// command may still be committed.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if the node is not the metadata leader. After any other error,
    /// the command may have been committed.
    async fn propose(
        &self,
        address: &str,
        cluster: ClusterId,
        command: Bytes,
    ) -> Result<RemoteProposed, BrokerError>;

    /// Tells the seed at `address` where this node is, and returns where the seed knows nodes to be. Always calls the client
    /// port. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the seed does not respond within a few seconds, or belongs to another cluster.
    async fn find_nodes(
        &self,
        address: &str,
        cluster: ClusterId,
        own: &NodeLocation,
    ) -> Result<Vec<NodeLocation>, BrokerError>;

    /// Fetches the report of `node`. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node does not respond, or if a different node responds at this address.
    async fn report(&self, node: NodeId, address: &str) -> Result<NodeReport, BrokerError>;

    /// Streams the partitions led by the node at `address`: first the full list, then each change. The stream
    /// ends when the connection breaks.
    ///
    /// # Errors
    /// Returns an error if the node cannot be reached.
    async fn follow_leaders(&self, address: &str) -> Result<BoxStream<'static, LeadersUpdate>, BrokerError>;

    /// Waits until the node at `address` has applied a version of the metadata. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node cannot be reached or is starting.
    async fn await_metadata(&self, address: &str, version: u64) -> Result<(), BrokerError>;

    /// Asks the metadata leader, at `address`, how much of the metadata log each node has. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the node does not respond, or does not lead the metadata.
    async fn metadata_quorum(&self, address: &str) -> Result<MetadataQuorum, BrokerError>;

    /// Calls [`Transactions::serve_call`](crate::transactions::Transactions::serve_call) on another node.
    ///
    /// # Errors
    /// Returns its error, or a retriable one if the node does not respond within a few seconds.
    async fn call_coordinator(&self, address: &str, call: Bytes) -> Result<Bytes, BrokerError>;

    /// Calls [`Transactions::serve_markers`](crate::transactions::Transactions::serve_markers) on another node.
    ///
    /// # Errors
    /// Returns an error if the node does not respond within a few seconds.
    async fn write_markers(&self, address: &str, markers: Bytes) -> Result<Bytes, BrokerError>;

    /// Calls `Backups::serve_call` on another node. Has no deadline.
    ///
    /// # Errors
    /// Returns its error, or a retriable one if the node cannot be reached.
    async fn call_backups(&self, address: &str, call: Bytes) -> Result<Bytes, BrokerError>;
}

/// Result of a metadata command that the leader committed on behalf of another node.
#[derive(Debug, Clone)]
pub struct RemoteProposed {
    /// Encoded response from the state machine, possibly a rejection.
    pub response: Bytes,
    /// Metadata version that reflects the command.
    pub metadata_version: u64,
}

/// A change to the set of partitions led by a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeadersUpdate {
    /// True for the first update on a stream. The first update lists all partitions that the node leads, and
    /// replaces everything reported on earlier streams.
    pub is_first: bool,
    /// Partitions that the node has begun to lead, or in which other replicas are in sync now.
    pub led: Vec<(PartitionId, Leadership)>,
    /// Partitions that the node no longer leads, with the terms in which it led them.
    pub left: Vec<(PartitionId, Term)>,
    /// Whether the node's disk is full, so that it should lead nothing.
    pub is_disk_full: bool,
}

/// What a leader tells all nodes about its partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// Term of the leader.
    pub term: Term,
    /// Replicas that are not in sync.
    pub out_of_sync: Vec<NodeId>,
}

/// The replicas of the cluster's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataQuorum {
    /// The metadata leader, which is the node that created this report.
    pub leader: NodeId,
    /// Epoch of the leader.
    pub leader_epoch: LeaderEpoch,
    /// End of the log prefix that a majority of the voters has, exclusive.
    pub high_watermark: u64,
    /// All replicas, ordered by node.
    pub replicas: Vec<MetadataReplica>,
}

/// A node's replica of the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataReplica {
    /// Node with the replica.
    pub node: NodeId,
    /// Whether the node is a voter. Non-voters only follow the leader.
    pub is_voter: bool,
    /// End of the replica's log, exclusive.
    pub log_end: u64,
    /// Time at which the leader last heard from the node. `None` if it has not heard from the node since the
    /// leader's process started.
    pub last_heard: Option<TimestampMs>,
}

/// Implementation of [`Remote`] for a single-node cluster. Every request to another node fails.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoRemote;

#[async_trait]
impl Remote for NoRemote {
    fn set_peer_address(&self, _node: NodeId, _peer_address: &str) {}

    fn remove_peer(&self, _node: NodeId) {}

    async fn propose(
        &self,
        address: &str,
        _cluster: ClusterId,
        _command: Bytes,
    ) -> Result<RemoteProposed, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn find_nodes(
        &self,
        address: &str,
        _cluster: ClusterId,
        _own: &NodeLocation,
    ) -> Result<Vec<NodeLocation>, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn report(&self, _node: NodeId, address: &str) -> Result<NodeReport, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn follow_leaders(&self, address: &str) -> Result<BoxStream<'static, LeadersUpdate>, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn await_metadata(&self, address: &str, _version: u64) -> Result<(), BrokerError> {
        Err(unreachable_node(address))
    }

    async fn metadata_quorum(&self, address: &str) -> Result<MetadataQuorum, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn call_coordinator(&self, address: &str, _call: Bytes) -> Result<Bytes, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn call_backups(&self, address: &str, _call: Bytes) -> Result<Bytes, BrokerError> {
        Err(unreachable_node(address))
    }

    async fn write_markers(&self, address: &str, _markers: Bytes) -> Result<Bytes, BrokerError> {
        Err(unreachable_node(address))
    }
}

fn unreachable_node(address: &str) -> BrokerError {
    let message = format!("this node is alone and reaches no other at {address}");
    BrokerError::new(ErrorCode::Unavailable, message)
}
