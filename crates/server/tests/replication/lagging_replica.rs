//! Tests what a cluster says and does while a restarted node catches up. A low catch-up rate stands for a large backlog.

use std::time::Duration;

use highwater_client::Client;
use highwater_harness::{Stopwatch, eventually, until};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tempfile::TempDir;

use crate::support::clusters::leader;
use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, append, until_healthy, until_ready, with_kafka};

async fn start(id: u64, directory: TempDir, others: &[TestNode]) -> TestNode {
    let seeds = others.iter().map(|other| other.node.grpc_address().to_string()).collect();
    let change =
        |config| NodeConfig { node: NodeId(id), seeds, catch_up_bytes_per_second: 1, ..with_kafka(config) };
    TestNode::start_in(directory, change).await
}

fn id(node: &TestNode) -> NodeId {
    node.node.broker().cluster().identity().1
}

/// Waits until each node tells Kafka's clients that these nodes are in sync, and that none is offline.
async fn until_in_sync(nodes: &[TestNode], expected: &[TestNode]) {
    let mut expected: Vec<i32> = expected.iter().map(|node| id(node).0 as i32).collect();
    expected.sort_unstable();
    for node in nodes {
        let mut client = KafkaClient::connect(node).await;
        eventually("the node names the replicas that are in sync", async || {
            let request = MetadataRequest { topics: None, ..Default::default() };
            let mut response: MetadataResponse = client.call(Api::Metadata, &request).await;
            let mut partition = response.topics.remove(0).partitions.remove(0);
            partition.isr_nodes.sort_unstable();
            partition.isr_nodes == expected && partition.offline_replicas.is_empty()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_replica_is_not_in_sync_and_is_not_throttled_once_the_majority_needs_it() {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(id, tempfile::tempdir().expect("a directory"), &nodes).await);
    }
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    until_healthy(&nodes[0], 3).await;
    let leader = NodeId(leader(&nodes, "orders", 0).await);
    nodes.sort_by_key(|node| id(node) != leader);
    until_in_sync(&nodes, &nodes).await;

    // At the lowest rate, a request of 4 MiB leaves every ten seconds, until 64 MiB are left.
    let lagging = id(&nodes[2]);
    let directory = nodes.remove(2).stop().await;
    let (mut log, value) = (nodes[0].log().await, vec![7; 512 << 10]);
    for _ in 0..2 * 140 {
        append(&mut log, "orders", 0, &value).await;
    }
    // A node that returns within seconds may still count as in sync, and would then be ready at once.
    until("the leader has noticed the absence", || {
        let described = nodes[0].node.broker().topics().describe("orders", false).expect("it exists");
        described.partitions[0].out_of_sync == [lagging]
    })
    .await;
    nodes.push(start(lagging.0, directory, &nodes).await);
    until_in_sync(&nodes, &nodes[..2]).await;
    let (status, reason) = nodes[2].http("/readyz").await;
    assert_eq!(status, 503, "{reason}");

    let admin = Client::connect([nodes[0].node.grpc_address().to_string()]).expect("an address").admin();
    let check = admin.describe_node(id(&nodes[1])).await.expect("described").stop_check.expect("checked");
    let orders = check.partitions.iter().find(|partition| partition.topic == "orders").expect("endangered");
    assert!(!check.may_stop && orders.reason.contains(&format!("node {lagging}")), "{check:?}");

    drop(nodes.remove(1).stop().await);
    let began = Stopwatch::start();
    append(&mut log, "orders", 0, b"needs the lagging replica").await;
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    until_ready(&nodes[1]).await;
}
