//! Client for the `ClusterService` of other nodes. Replication uses separate connections (see `highwater-peer`).
//!
//! Callers identify a node by its client address, because configurations and leader hints contain this address. Once
//! the node's peer address is known, calls go to its peer port.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use highwater_broker::{
    BrokerError, KnownNodes, LeadersUpdate, Leadership, MetadataQuorum, NodeLocation, NodeReport, Remote,
    RemoteProposed,
};
use highwater_gateway::convert::broker_error::from_status;
use highwater_gateway::convert::node_report::{node_report, partition_id, read_location, write_location};
use highwater_gateway::dial::{CONNECT_TIMEOUT, Dial, endpoint};
use highwater_gateway::grpc_client;
use highwater_peer::PeerTransport;
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::cluster_service_client::ClusterServiceClient;
use highwater_types::{ClusterId, ErrorCode, Incarnation, NodeId, PartitionId, Term};
use parking_lot::Mutex;
use tonic::transport::Channel;

use crate::cluster_service::metadata_quorum::read_quorum;

/// Timeout for one attempt to change the metadata. With syncs of three seconds, a commit behind another one takes
/// up to twelve. The caller notices a failed leader by itself.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for asking the metadata leader whether a node is allowed to discard its data. It is long because the
/// leader first queries all other nodes.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of redirects to follow in search of the metadata leader.
const DISCARD_HOPS_MAX: u32 = 2;

/// Channels to other nodes, by address.
pub(crate) struct Channels {
    dial: Dial,
    known: KnownNodes,
    open: Mutex<BTreeMap<String, Channel>>,
}

impl Channels {
    pub(crate) fn new(dial: Dial, known: KnownNodes) -> Self {
        Self { dial, known, open: Mutex::default() }
    }

    /// Returns a channel to the node whose client address is `address`. The channel connects on first use and
    /// reconnects after failures.
    pub(crate) fn to(&self, address: &str) -> Result<Channel, BrokerError> {
        let for_calls = self.known.address_for_calls(address);
        let mut open = self.open.lock();
        if for_calls.is_some() {
            // Drop the channel to the client port. It was opened before the peer port was known.
            open.remove(address);
        }
        let address = for_calls.as_deref().unwrap_or(address);
        if let Some(channel) = open.get(address) {
            return Ok(channel.clone());
        }
        let channel = (self.dial)(endpoint(address)?);
        open.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }
}

/// Client for the other nodes in the cluster.
pub(crate) struct ClusterClient {
    transport: Arc<PeerTransport>,
    channels: Arc<Channels>,
}

impl ClusterClient {
    pub(crate) fn new(transport: Arc<PeerTransport>, channels: Arc<Channels>) -> Self {
        Self { transport, channels }
    }

    fn client(&self, address: &str) -> Result<ClusterServiceClient<Channel>, BrokerError> {
        client(&self.channels, address)
    }
}

fn client(channels: &Channels, address: &str) -> Result<ClusterServiceClient<Channel>, BrokerError> {
    Ok(grpc_client!(ClusterServiceClient, channels.to(address)?))
}

/// Requests the identity of the node at `address`.
///
/// # Errors
/// Returns an error if the node does not respond.
pub(crate) async fn identify(
    channels: &Channels,
    address: &str,
    invitation: Option<v1::Invitation>,
) -> Result<v1::IdentifyResponse, BrokerError> {
    let mut client = client(channels, address)?;
    let asked =
        tokio::time::timeout(CONNECT_TIMEOUT, client.identify(v1::IdentifyRequest { invitation })).await;
    Ok(asked.map_err(|_| no_answer(address))?.map_err(|status| from_status(&status))?.into_inner())
}

/// Asks the metadata leader for permission to discard a node's corrupt data. The first request goes to the node
/// at `address`, which might redirect it to the leader.
///
/// # Errors
/// Returns an error if the cluster still needs the data or cannot currently decide.
pub(crate) async fn ask_to_discard(
    channels: &Channels,
    address: &str,
    cluster: ClusterId,
    node: NodeId,
    incarnation: Incarnation,
) -> Result<(), BrokerError> {
    let mut address = address.to_owned();
    let mut hops = DISCARD_HOPS_MAX;
    loop {
        let request = v1::SpareDataRequest {
            cluster_id: cluster.to_string(),
            node_id: node.0,
            incarnation: incarnation.0,
        };
        let mut client = client(channels, &address)?;
        let asked = tokio::time::timeout(DISCARD_TIMEOUT, client.spare_data(request)).await;
        let refused = match asked.map_err(|_| no_answer(&address))? {
            Ok(_) => return Ok(()),
            Err(status) => from_status(&status),
        };
        match &refused.leader {
            Some(leader) if refused.code == ErrorCode::NotLeader && hops > 0 => {
                address.clone_from(&leader.address);
                hops -= 1;
            }
            _ => return Err(refused),
        }
    }
}

fn no_answer(address: &str) -> BrokerError {
    BrokerError::new(ErrorCode::Unavailable, format!("the node at {address} does not answer"))
}

#[tonic::async_trait]
impl Remote for ClusterClient {
    fn set_peer_address(&self, node: NodeId, peer_address: &str) {
        self.transport.set(node, peer_address);
    }

    fn remove_peer(&self, node: NodeId) {
        self.transport.remove(node);
    }

    async fn propose(
        &self,
        address: &str,
        cluster: ClusterId,
        command: Bytes,
    ) -> Result<RemoteProposed, BrokerError> {
        let mut client = self.client(address)?;
        let request = v1::ProposeRequest { cluster_id: cluster.to_string(), command };
        let proposed = tokio::time::timeout(PROPOSE_TIMEOUT, client.propose(request)).await;
        let answer =
            proposed.map_err(|_| no_answer(address))?.map_err(|status| from_status(&status))?.into_inner();
        Ok(RemoteProposed { response: answer.response, metadata_version: answer.metadata_version })
    }

    async fn find_nodes(
        &self,
        address: &str,
        cluster: ClusterId,
        own: &NodeLocation,
    ) -> Result<Vec<NodeLocation>, BrokerError> {
        // Not through `channels`: the metadata may say that the seed's address belongs to another node.
        let mut client = grpc_client!(ClusterServiceClient, (self.channels.dial)(endpoint(address)?));
        let request =
            v1::FindNodesRequest { cluster_id: cluster.to_string(), sender: Some(write_location(own)) };
        let found = tokio::time::timeout(CONNECT_TIMEOUT, client.find_nodes(request)).await;
        let found = found.map_err(|_| no_answer(address))?.map_err(|status| from_status(&status))?;
        Ok(found.into_inner().nodes.into_iter().map(read_location).collect())
    }

    async fn report(&self, node: NodeId, address: &str) -> Result<NodeReport, BrokerError> {
        let mut client = self.client(address)?;
        let reported = client.report_node(v1::ReportNodeRequest {}).await;
        let report = reported.map_err(|status| from_status(&status))?.into_inner();
        if report.node_id != node.0 {
            let message = format!("{address} now belongs to node {}, not to node {node}", report.node_id);
            return Err(BrokerError::new(ErrorCode::Unavailable, message));
        }
        Ok(node_report(report))
    }

    async fn follow_leaders(&self, address: &str) -> Result<BoxStream<'static, LeadersUpdate>, BrokerError> {
        let mut client = self.client(address)?;
        let following = client.follow_leaders(v1::FollowLeadersRequest {}).await;
        let updates = following.map_err(|status| from_status(&status))?.into_inner();
        let updates = stream::unfold(updates, |mut updates| async move {
            let update = updates.message().await.ok().flatten()?;
            Some((leaders_update(update), updates))
        });
        Ok(updates.boxed())
    }

    async fn await_metadata(&self, address: &str, metadata_version: u64) -> Result<(), BrokerError> {
        let applied = self.client(address)?.await_metadata(v1::AwaitMetadataRequest { metadata_version }).await;
        applied.map(drop).map_err(|status| from_status(&status))
    }

    async fn call_coordinator(&self, address: &str, call: Bytes) -> Result<Bytes, BrokerError> {
        let mut client = self.client(address)?;
        let answered = client.call_coordinator(v1::CallCoordinatorRequest { call }).await;
        Ok(answered.map_err(|status| from_status(&status))?.into_inner().answer)
    }

    async fn write_markers(&self, address: &str, markers: Bytes) -> Result<Bytes, BrokerError> {
        let written = self.client(address)?.write_markers(v1::WriteMarkersRequest { markers }).await;
        Ok(written.map_err(|status| from_status(&status))?.into_inner().unwritten)
    }

    async fn call_backups(&self, address: &str, call: Bytes) -> Result<Bytes, BrokerError> {
        let mut client = self.client(address)?;
        Ok(client
            .call_backups(v1::CallBackupsRequest { call })
            .await
            .map_err(|status| from_status(&status))?
            .into_inner()
            .answer)
    }

    async fn metadata_quorum(&self, address: &str) -> Result<MetadataQuorum, BrokerError> {
        let described =
            self.client(address)?.describe_metadata_quorum(v1::DescribeMetadataQuorumRequest {}).await;
        Ok(read_quorum(described.map_err(|status| from_status(&status))?.into_inner()))
    }
}

fn leaders_update(update: v1::FollowLeadersResponse) -> LeadersUpdate {
    let left = update.left.iter().filter_map(led_partition).map(|(id, leadership)| (id, leadership.term));
    let led = update.led.iter().filter_map(led_partition);
    LeadersUpdate {
        is_first: update.is_first,
        is_disk_full: update.is_disk_full,
        led: led.collect(),
        left: left.collect(),
    }
}

/// Converts a `LedPartition` message. Returns `None` if the kind of topic id is unknown, which means that a newer
/// version sent it.
fn led_partition(led: &v1::LedPartition) -> Option<(PartitionId, Leadership)> {
    let out_of_sync = led.out_of_sync_node_ids.iter().copied().map(NodeId).collect();
    Some((partition_id(&led.topic_id, led.partition)?, Leadership { term: Term(led.term), out_of_sync }))
}
