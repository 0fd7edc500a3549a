//! Tests that the initial voters form a cluster, and that the first one in the list bootstraps it exactly once.
//! The voters run in this process and communicate over real sockets.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use highwater_harness::{eventually, free_address, soon, start_in_process};
use highwater_proto::internal::v1::{IdentifyRequest, NodeState, cluster_service_client::ClusterServiceClient};
use highwater_proto::v1;
use highwater_server::{FirstVoter, Node, NodeConfig};
use highwater_types::NodeId;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};

use crate::support::{batch, produce, until_healthy_at};

/// Three initial voters, each with its port and disk.
struct Voters {
    grpc: Vec<SocketAddr>,
    disks: Vec<TempDir>,
    seeds: Vec<String>,
}

impl Voters {
    fn new() -> Self {
        let grpc = (0..3).map(|_| free_address()).collect();
        let disks = (0..3).map(|_| tempfile::tempdir().expect("a temporary directory")).collect();
        Self { grpc, disks, seeds: Vec::new() }
    }

    /// Starts a node. The returned task completes once the node belongs to a cluster and serves requests.
    fn start(&self, id: u64) -> JoinHandle<Node> {
        let (place, addresses) = (usize::try_from(id - 1).expect("small"), self.grpc.iter().zip(1..));
        let voters =
            addresses.map(|(address, id)| FirstVoter { node: NodeId(id), address: address.to_string() });
        let config = NodeConfig {
            node: NodeId(id),
            first_voters: voters.collect(),
            seeds: self.seeds.clone(),
            ..NodeConfig::local(self.disks[place].path().join("data")).on_free_ports()
        };
        let config = NodeConfig { grpc: self.grpc[place], ..config };
        tokio::spawn(start_in_process(Node::start(config)))
    }

    /// Erases a node's disk.
    fn empty(&mut self, id: u64) {
        let place = usize::try_from(id - 1).expect("small");
        self.disks[place] = tempfile::tempdir().expect("a temporary directory");
    }

    async fn state(&self, id: u64) -> Option<NodeState> {
        let channel = channel(self.grpc[usize::try_from(id - 1).expect("small")]).await?;
        let answer = ClusterServiceClient::new(channel).identify(IdentifyRequest::default()).await.ok()?;
        Some(answer.into_inner().state())
    }

    /// Waits until a node reports that it is waiting for the other initial voters.
    async fn until_waiting(&self, id: u64) {
        eventually("the node waits", async || self.state(id).await == Some(NodeState::Unborn)).await;
    }
}

async fn channel(address: SocketAddr) -> Option<Channel> {
    Endpoint::from_shared(format!("http://{address}")).expect("an address").connect().await.ok()
}

async fn running(starting: Vec<JoinHandle<Node>>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for node in starting {
        nodes.push(soon("the node serves", node).await.expect("it started"));
    }
    nodes
}

/// Returns the cluster id and the node ids reported by `node`.
async fn cluster_of(node: &Node) -> (String, BTreeSet<u64>) {
    let channel = channel(node.grpc_address()).await.expect("it listens");
    let mut admin = v1::admin_service_client::AdminServiceClient::new(channel);
    let described = admin.describe_cluster(v1::DescribeClusterRequest::default()).await.expect("described");
    let described = described.into_inner();
    (described.cluster_id, described.nodes.iter().map(|node| node.node_id).collect())
}

/// Waits until all nodes report the same cluster, and exactly `members` as its members. Returns the cluster id.
async fn one_cluster(nodes: &[Node], members: &[u64]) -> String {
    let members: BTreeSet<u64> = members.iter().copied().collect();
    soon("all show one cluster", async {
        loop {
            let mut seen = BTreeSet::new();
            for node in nodes {
                seen.insert(cluster_of(node).await);
            }
            match seen.first() {
                Some((id, shown)) if seen.len() == 1 && *shown == members => return id.clone(),
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    })
    .await
}

/// Creates a topic with a replica on each node, and checks that it accepts records.
async fn takes_records(nodes: &[Node], topic: &str) {
    let channel = channel(nodes[0].grpc_address()).await.expect("it listens");
    let mut admin = v1::admin_service_client::AdminServiceClient::new(channel.clone());
    let request = v1::CreateTopicRequest {
        name: topic.to_owned(),
        partitions: 1,
        replication_factor: 3,
        ..v1::CreateTopicRequest::default()
    };
    admin.create_topic(request).await.expect("created");
    let mut log = v1::log_service_client::LogServiceClient::new(channel);
    let value = batch(1, 10);
    eventually("the topic takes a record", async || {
        log.produce(produce(topic, 0, value.bytes().clone())).await.is_ok()
    })
    .await;
}

/// Waits until the cluster can do without its founder. At first, that node is the only voter of the metadata, and a record
/// can be acknowledged before its third replica has a vote.
async fn until_dispensable(founder: &Node) {
    let channel = channel(founder.grpc_address()).await.expect("it listens");
    until_healthy_at(v1::admin_service_client::AdminServiceClient::new(channel), 3).await;
}

async fn stop(nodes: Vec<Node>) {
    for node in nodes {
        soon("it stops", node.shutdown()).await.expect("a clean shutdown");
    }
}

#[tokio::test]
async fn the_first_voter_founds_the_cluster_once_all_others_answer_and_are_new() {
    let voters = Voters::new();
    let first = voters.start(1);
    voters.until_waiting(1).await;
    let second = voters.start(2);
    voters.until_waiting(2).await;
    // The third node does not respond. It might already belong to a cluster, so the first node must wait.
    assert_eq!(voters.state(1).await, Some(NodeState::Unborn));
    let nodes = running(vec![first, second, voters.start(3)]).await;
    one_cluster(&nodes, &[1, 2, 3]).await;
    stop(nodes).await;
}

#[tokio::test]
async fn a_founder_with_an_erased_disk_joins_its_old_cluster() {
    let mut voters = Voters::new();
    let mut nodes = running((1..=3).map(|id| voters.start(id)).collect()).await;
    let founded = one_cluster(&nodes, &[1, 2, 3]).await;
    takes_records(&nodes, "before").await;
    until_dispensable(&nodes[0]).await;

    stop(vec![nodes.remove(0)]).await;
    voters.empty(1);
    nodes.extend(running(vec![voters.start(1)]).await);
    assert_eq!(one_cluster(&nodes, &[1, 2, 3]).await, founded);
    takes_records(&nodes, "after").await;
    stop(nodes).await;
}

#[tokio::test]
async fn a_founder_with_an_erased_disk_waits_for_an_unreachable_seed() {
    let mut voters = Voters::new();
    let later = free_address();
    let nodes = running((1..=3).map(|id| voters.start(id)).collect()).await;
    let founded = one_cluster(&nodes, &[1, 2, 3]).await;
    // A fourth node joins. Then all nodes stop, and the first three restart with erased disks.
    let (disk, seeds) = (tempfile::tempdir().expect("a temporary directory"), vec![voters.grpc[0].to_string()]);
    let config =
        NodeConfig { node: NodeId(4), seeds, ..NodeConfig::local(disk.path().join("data")).on_free_ports() };
    let fourth = NodeConfig { grpc: later, ..config };
    let joined = start_in_process(Node::start(fourth.clone())).await;
    one_cluster(&nodes, &[1, 2, 3, 4]).await;
    stop(vec![joined]).await;
    stop(nodes).await;
    for id in 1..=3 {
        voters.empty(id);
    }
    voters.seeds = vec![later.to_string()];
    let starting: Vec<_> = (1..=3).map(|id| voters.start(id)).collect();
    voters.until_waiting(1).await;
    voters.until_waiting(2).await;
    voters.until_waiting(3).await;
    // The cluster has lost its majority and cannot recover in this test, but the first node must not bootstrap
    // a second cluster.
    let fourth = tokio::spawn(Node::start(fourth));
    eventually("the first knows its cluster", async || voters.state(1).await == Some(NodeState::Awaiting))
        .await;
    let channel = channel(voters.grpc[0]).await.expect("it listens");
    let said = ClusterServiceClient::new(channel).identify(IdentifyRequest::default()).await.expect("answered");
    assert_eq!(said.into_inner().cluster_id, founded);
    starting.into_iter().for_each(|node| node.abort());
    fourth.abort();
}
