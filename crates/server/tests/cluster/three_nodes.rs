//! Tests that three nodes form a cluster, replicate topics, and survive the loss of one node. The nodes run in
//! this process. They communicate over real sockets, unless a test waits for a deadline.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_server::NodeConfig;
use tokio::time::sleep;

use crate::support;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, batch, describe, produce, three_nodes, until_healthy};

/// Returns the leader of a topic's only partition once all nodes agree on it.
async fn leader(nodes: &[TestNode], topic: &str) -> u64 {
    soon("every node knows the same leader", async {
        loop {
            let mut leaders = BTreeSet::new();
            for node in nodes {
                leaders.insert(describe(node, topic).await.partitions[0].leader_node_id);
            }
            if let (1, Some(Some(leader))) = (leaders.len(), leaders.first()) {
                return *leader;
            }
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

fn at(nodes: &[TestNode], id: u64) -> usize {
    nodes.iter().position(|node| node.node.id().0 == id).expect("it runs")
}

#[tokio::test]
async fn nodes_join_and_each_shows_the_same_cluster() {
    let nodes = three_nodes().await;
    for node in &nodes {
        eventually("all three are known", async || {
            let described = node.admin().await.describe_cluster(v1::DescribeClusterRequest::default()).await;
            described.expect("described").into_inner().nodes.len() == 3
        })
        .await;
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_replicated_topic_accepts_records_after_the_loss_of_its_leader() {
    let mut nodes = three_nodes().await;
    nodes[1].create_replicated("orders", 1, 3, &[]).await;
    let sent = batch(3, 100);
    // Retry, because on an overloaded machine the leader can briefly lose contact with its followers.
    let (first, acked) = soon("the leader accepts records", async {
        loop {
            let first = leader(&nodes, "orders").await;
            let mut log = nodes[at(&nodes, first)].log().await;
            if let Ok(acked) = log.produce(produce("orders", 0, sent.bytes().clone())).await {
                return (first, acked.into_inner());
            }
        }
    })
    .await;
    assert_eq!((acked.base_offset, acked.last_offset), (0, 2));

    let gone = nodes.remove(at(&nodes, first));
    gone.stop().await;
    soon("another leads and takes records", async {
        loop {
            let next = leader(&nodes, "orders").await;
            if let Some(node) = nodes.iter().find(|node| node.node.id().0 == next) {
                let again = node.log().await.produce(produce("orders", 0, sent.bytes().clone())).await;
                if again.is_ok_and(|acked| acked.into_inner().base_offset >= 3) {
                    return;
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn creating_a_topic_returns_within_the_deadline_and_counts_pending_partitions() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes.pop().expect("node 3").stop().await;
    let create = v1::CreateTopicRequest {
        name: "orders".to_owned(),
        partitions: 6,
        replication_factor: 2,
        ..v1::CreateTopicRequest::default()
    };
    let mut request = tonic::Request::new(create);
    request.set_timeout(Duration::from_secs(10));
    let created = nodes[0].admin().create_topic(request).await.expect("created").into_inner();
    assert!((1..6).contains(&created.partitions_pending), "{created:?}");
    assert_eq!(describe(&nodes[0], "orders").await.topic_id, created.topic_id);
    let more =
        v1::AddPartitionsRequest { topic: "orders".to_owned(), total_partitions: 9, ..Default::default() };
    let mut request = tonic::Request::new(more);
    request.set_timeout(Duration::from_secs(10));
    let added = nodes[0].admin().add_partitions(request).await.expect("added").into_inner();
    assert!(added.partitions_pending > created.partitions_pending, "{added:?}");

    nodes.push(cluster.start_node(3).await);
    support::until_healthy_at(nodes[0].admin(), 3).await;
    // The leadership of some partitions may still be moving to the restarted node.
    eventually("all nine are led", async || {
        let led = describe(&nodes[0], "orders").await.partitions;
        led.len() == 9 && led.iter().all(|partition| partition.leader_node_id.is_some())
    })
    .await;
    for node in nodes {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn a_node_is_ready_only_once_it_has_reached_a_majority() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    let mut stopped = Vec::new();
    for node in nodes {
        stopped.push((node.node.id(), node.node.grpc_address(), node.node.peer_address(), node.stop().await));
    }
    let mut start = async || {
        let (node, grpc, peer, directory) = stopped.remove(0);
        TestNode::start_in(directory, |config| NodeConfig { node, grpc, peer, ..config }).await
    };
    let first = start().await;
    let (status, reason) = first.http("/readyz").await;
    assert!(status == 503 && reason.contains("no majority"), "{status}: {reason}");
    let second = start().await;
    support::until_ready(&first).await;
    support::until_ready(&second).await;
}

#[tokio::test]
async fn a_second_process_with_the_id_of_a_running_node_is_refused() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    // One of them leads the metadata.
    for running in &nodes {
        let directory = tempfile::tempdir().expect("a directory");
        let (node, seeds) = (running.node.id(), vec![nodes[0].node.grpc_address().to_string()]);
        let config =
            NodeConfig { node, seeds, ..NodeConfig::local(directory.path().join("data")).on_free_ports() };
        let started = soon("it gives up", highwater_server::Node::start(config)).await;
        let error = started.err().expect("refused").to_string();
        assert!(error.contains(&format!("is already running at {}", running.node.grpc_address())), "{error}");
    }
    until_healthy(&nodes[0], 3).await;
}
