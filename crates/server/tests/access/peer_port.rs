//! Tests that the peer port serves the Raft protocol and calls between nodes, and rejects everyone who is not a
//! member.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{Ping, Transport as _, TransportError};
use highwater_harness::soon;
use highwater_peer::{
    AdmitAll, CertifiedStream, Dialer, PeerIdentity, PeerLimits, PeerOptions, PeerStream, PeerTransport,
};
use highwater_proto::internal::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::internal::v1::{FollowLeadersRequest, IdentifyRequest};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_server::{Node, NodeConfig, NodeEnvironment, NodeFailure, StartError};
use highwater_tls::ClientTls;
use highwater_types::{Incarnation, NodeId, ProcessEpoch, SystemRandom};
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Endpoint;

use crate::support::clusters::leader;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::{TestNode, append, bounds, until_healthy};

/// Number of connections that never finish their handshake. Exceeds the limit on concurrent handshakes.
const STRANGERS: usize = highwater_types::limits::PEER_HANDSHAKES_MAX + 10;

/// A node asks its seeds again whenever another node seems unreachable for a moment. This name tells those calls apart
/// from the others, which use the addresses in the metadata.
const SEED_HOST: &str = "localhost";

/// Records which ports a node opens gRPC connections to, except as those of seeds.
#[derive(Clone, Default)]
struct Dialled(Arc<Mutex<BTreeSet<u16>>>);

impl Dialled {
    async fn record(self, parts: NodeEnvironment) -> NodeEnvironment {
        let dial = move |endpoint: Endpoint| {
            if endpoint.uri().host() != Some(SEED_HOST) {
                self.0.lock().insert(endpoint.uri().port_u16().expect("each node's address has a port"));
            }
            endpoint.connect_lazy()
        };
        NodeEnvironment { dial: Arc::new(dial), ..parts }
    }
}

#[tokio::test]
async fn nodes_that_have_joined_call_each_other_only_on_the_port_for_nodes() {
    let mut nodes: Vec<TestNode> = Vec::new();
    let mut dialled = Vec::new();
    for id in 1..=3 {
        let seed = nodes.first().map(|first| format!("{SEED_HOST}:{}", first.node.grpc_address().port()));
        let change = |config| NodeConfig { node: NodeId(id), seeds: Vec::from_iter(seed), ..config };
        let ports = Dialled::default();
        nodes.push(TestNode::start_on(change, async |parts| ports.clone().record(parts).await).await);
        ports.0.lock().clear();
        dialled.push(ports);
    }
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    leader(&nodes, "orders", 0).await;
    for (offset, node) in (0..).zip(&nodes) {
        assert_eq!(append(&mut node.log().await, "orders", 0, b"record").await, offset);
        assert_eq!(bounds(&mut node.log().await, "orders", 0).await, Ok((0, offset + 1)));
    }
    let for_nodes: BTreeSet<u16> = nodes.iter().map(|node| node.node.peer_address().port()).collect();
    for (node, ports) in nodes.iter().zip(dialled) {
        let ports = ports.0.lock().clone();
        assert!(!ports.is_empty() && ports.is_subset(&for_nodes), "node {}: {ports:?}", node.node.id());
    }
}

/// Opens connections for the Raft protocol over TLS, with the client's certificate.
struct Certified {
    tls: ClientTls,
}

#[tonic::async_trait]
impl Dialer for Certified {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn PeerStream>> {
        let stream = TcpStream::connect(address).await?;
        let io = self.tls.connect(stream, "127.0.0.1").await?;
        Ok(Box::new(CertifiedStream { io, node: None, is_outsider: false }))
    }
}

/// Sends a ping as a node that was never in the cluster.
async fn ping(node: &SecureNode, client: Client) -> Result<(), TransportError> {
    let (cluster, _) = node.node.node.broker().cluster().identity();
    let (id, incarnation, process) = (NodeId(2), Incarnation(7), ProcessEpoch(7));
    let identity = PeerIdentity { cluster, node: id, incarnation, process, recovered_lsn: None };
    let options = PeerOptions { identity, admission: Arc::new(AdmitAll), limits: PeerLimits::default() };
    let dialer = Arc::new(Certified { tls: node.tls(client, b"highwater-peer") });
    let transport = PeerTransport::new(options, dialer, Arc::new(SystemRandom));
    transport.set(NodeId(1), &node.node.node.peer_address().to_string());
    let ping = Ping { epoch: process, sent_at_us: 0, is_heard: false, is_padded: false, vitals: None };
    transport.ping(NodeId(1), ping, Duration::from_secs(20)).await.map(drop)
}

#[tokio::test]
async fn the_certificates_of_other_nodes_and_of_nodes_that_never_joined_are_refused_with_the_reason() {
    let node = SecureNode::start(&["clerk"]).await;
    let refused = ping(&node, Client::RemovedNode).await.expect_err("not in the cluster");
    assert!(refused.to_string().contains("node 2 is not in the cluster"), "{refused}");
    let refused = ping(&node, Client::Node).await.expect_err("the certificate of another node");
    assert!(refused.to_string().contains("presents the certificate of node 1"), "{refused}");
    ping(&node, Client::User("clerk")).await.expect_err("no node");
    ping(&node, Client::Stranger).await.expect_err("no certificate");

    let mut member = ClusterServiceClient::new(node.channel_of_node(Client::Node).await);
    member.identify(IdentifyRequest::default()).await.expect("it is the node itself");
    let mut outsider = ClusterServiceClient::new(node.channel_of_node(Client::RemovedNode).await);
    outsider.identify(IdentifyRequest::default()).await.expect_err("not in the cluster");
}

#[tokio::test]
async fn the_open_streams_of_a_node_end_after_it_has_removed_itself() {
    let first = SecureNode::start(&[]).await;
    let second = first.join(2, |_| {}).await;
    let mut member = ClusterServiceClient::new(first.channel_of_node(Client::RemovedNode).await);
    let followed = member.follow_leaders(FollowLeadersRequest::default()).await.expect("node 2 is a member");
    let mut leaders = followed.into_inner();
    soon("the stream is open", leaders.message()).await.expect("no error").expect("goes on");

    let mut admin = AdminServiceClient::new(first.channel_to(second.node.grpc_address(), ADMIN).await);
    let remove = v1::RemoveNodeRequest { node_id: 2, force: true, ..Default::default() };
    soon("the node answers", admin.remove_node(remove)).await.expect("removed");
    let ended = async { while let Ok(Some(_)) = leaders.message().await {} };
    soon("the stream ends", ended).await;
}

#[tokio::test]
async fn a_removed_node_joins_again_only_with_a_new_certificate() {
    let first = SecureNode::start(&[]).await;
    let tls = first.tls_of_node(2);
    let second = first.join(2, |config| config.tls = tls.clone()).await;
    let mut admin = AdminServiceClient::new(first.channel(ADMIN).await);
    let remove = v1::RemoveNodeRequest { node_id: 2, force: true, ..Default::default() };
    soon("the node answers", admin.remove_node(remove)).await.expect("removed");
    soon("it stops", second.stop()).await;

    let directory = tempfile::tempdir().expect("a temporary directory");
    let join_with_old_certificate = async |data: &str| {
        let config = NodeConfig::local(directory.path().join(data)).on_free_ports();
        let seeds = vec![first.node.node.grpc_address().to_string()];
        let thief = NodeConfig { node: NodeId(2), seeds, tls: tls.clone(), ..config };
        let refused = soon("the cluster answers", Node::start(thief)).await.err().expect("an old certificate");
        assert!(matches!(refused, StartError::Failed(NodeFailure::ShutOut { .. })), "{refused}");
        assert!(refused.to_string().contains("cluster prepare --renew"), "{refused}");
    };
    join_with_old_certificate("first").await;
    let back = first.join(2, |_| {}).await;
    assert!(back.node.broker().cluster().has_node(NodeId(2)));

    // The node is a member again, but its old certificates stay revoked.
    join_with_old_certificate("second").await;
    let refused = ping(&first, Client::RemovedNode).await.expect_err("an old certificate");
    assert!(refused.to_string().contains("its certificate is from before its removal"), "{refused}");
    let mut thief = ClusterServiceClient::new(first.channel_of_node(Client::RemovedNode).await);
    thief.identify(IdentifyRequest::default()).await.expect_err("an old certificate");
}

#[tokio::test]
async fn calls_between_nodes_are_refused_on_the_port_for_clients() {
    let node = TestNode::start().await;
    let mut client = ClusterServiceClient::new(node.connect().await);
    let refused = client.report_node(highwater_proto::internal::v1::ReportNodeRequest {}).await;
    assert_eq!(refused.expect_err("only nodes may").code(), Code::PermissionDenied);
    client.identify(IdentifyRequest::default()).await.expect("a node that joins asks this");
    let mut node = ClusterServiceClient::new(node.connect_as_node().await);
    node.report_node(highwater_proto::internal::v1::ReportNodeRequest {}).await.expect("a node may");
}

#[tokio::test]
async fn silent_strangers_do_not_keep_nodes_out() {
    let node = SecureNode::start(&[]).await;
    let mut strangers = Vec::new();
    for _ in 0..STRANGERS {
        strangers.push(TcpStream::connect(node.node.node.peer_address()).await.expect("accepted"));
    }
    soon("the oldest stranger has to go", strangers[0].read_u8()).await.expect_err("closed");
    let mut member = ClusterServiceClient::new(node.channel_of_node(Client::Node).await);
    soon("a node gets in", member.identify(IdentifyRequest::default())).await.expect("answered");
}
