//! Tests nodes that have lost durable journal data, possibly including a vote or an acknowledged record. Such a
//! node rejoins as a new member, but only if the cluster does not need its data.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_harness::{eventually, soon, until};
use highwater_proto::v1;
use highwater_server::{Node, NodeConfig, NodeFailure, StartError};
use highwater_types::NodeId;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::support;
use crate::support::clusters::{reads_all, with_segments};
use crate::support::{TestNode, append, bounds, contents, describe, log_files};

const RECORDS: i64 = 40;

/// Id and ports of a node. The node keeps its ports after a restart, so that the other nodes can find it.
#[derive(Clone, Copy)]
struct Place {
    node: NodeId,
    grpc: SocketAddr,
    peer: SocketAddr,
}

fn place(node: &TestNode) -> Place {
    Place { node: node.node.id(), grpc: node.node.grpc_address(), peer: node.node.peer_address() }
}

/// Restarts a node with another node as its seed.
async fn again(directory: TempDir, place: Place, seed: &TestNode) -> TestNode {
    let seeds = vec![seed.node.grpc_address().to_string()];
    let Place { node, grpc, peer } = place;
    TestNode::start_in(directory, |config| NodeConfig { node, grpc, peer, seeds, ..config }).await
}

/// Appends records through `nodes[0]`, then stops `node` and corrupts one of the new records in its journal.
/// The record is not in any checkpoint yet.
async fn damage(nodes: &[TestNode], node: TestNode, first: i64) -> (TempDir, Place) {
    let place = place(&node);
    let node = again(node.stop().await, place, &nodes[0]).await;
    support::until_led(&nodes[0], "orders").await;
    let mut log = nodes[0].log().await;
    let journal = node.directory.path().join("data/journal");
    for number in first..first + 5 {
        assert_eq!(append(&mut log, "orders", 0, &[number as u8; 2000]).await, number);
        // A follower that lags would write several records in one commit. Damage to its last commit looks like a torn
        // write, and not like a loss.
        until("it has the record", || find(&journal, &[number as u8; 99]).is_some()).await;
    }
    let marked = [(first + 2) as u8; 99];
    let wreck = node.wreck();
    node.stop().await;
    let (file, position) = find(&wreck.path().join("data/journal"), &marked).expect("in the journal");
    let mut bytes = fs::read(&file).expect("readable");
    crate::support::damage_commit_header(&mut bytes[..position]);
    fs::write(&file, bytes).expect("written");
    (wreck, place)
}

fn find(directory: &Path, bytes: &[u8]) -> Option<(PathBuf, usize)> {
    contents(directory).into_iter().find_map(|(file, content)| {
        let position = content.windows(bytes.len()).position(|window| window == bytes)?;
        Some((file, position))
    })
}

/// Returns the line that starts with `name` from the identity file.
fn identity(directory: &TempDir, name: &str) -> String {
    let text = fs::read_to_string(directory.path().join("data/identity")).expect("readable");
    text.lines().find(|line| line.starts_with(name)).expect("a line").to_owned()
}

/// Returns the files that the node has moved to `quarantine/`.
fn aside(directory: &TempDir) -> Vec<PathBuf> {
    let quarantine = directory.path().join("data/quarantine");
    let files = contents(&quarantine).into_keys();
    files.filter(|file| file.to_string_lossy().contains("/aside-")).collect()
}

/// Checks that the partition accepts records, whichever node leads it.
async fn takes_records(nodes: &[&TestNode]) {
    soon("it takes records", async {
        loop {
            let leader = describe(nodes[0], "orders").await.partitions[0].leader_node_id;
            if let Some(leader) = nodes.iter().find(|node| Some(node.node.id().0) == leader) {
                let request = support::produce("orders", 0, support::batch(1, 10).into_bytes());
                if leader.log().await.produce(request).await.is_ok() {
                    return;
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_node_whose_journal_is_damaged_comes_back_as_a_new_member_and_keeps_the_old_data_aside() {
    let (mut nodes, topic) = with_segments(RECORDS).await;
    let third = nodes.pop().expect("three");
    let (wreck, place) = damage(&nodes, third, RECORDS).await;
    let before = (identity(&wreck, "cluster"), identity(&wreck, "incarnation"));

    let node = again(wreck, place, &nodes[0]).await;
    assert_eq!(identity(&node.directory, "cluster"), before.0);
    assert_ne!(identity(&node.directory, "incarnation"), before.1);
    let kept = aside(&node.directory);
    assert!(
        kept.iter().any(|file| file.extension().is_some_and(|kind| kind == "log")),
        "nothing is deleted: {kept:?}"
    );
    support::until_healthy(&nodes[0], 3).await;
    // A replica is in sync once it has stored the records, and applies them a moment later.
    let segments = node.partition_directory(&topic, 0);
    eventually("it has every record again", async || log_files(&segments).len() >= 8).await;
    reads_all(&node, RECORDS + 5).await;
    support::until_ready(&node).await;
    let kept_bytes: u64 = kept.iter().map(|file| file.metadata().expect("kept").len()).sum();
    eventually("the status shows the old data", async || {
        node.node.broker().admin().node_report().await.set_aside_bytes == kept_bytes
    })
    .await;
    // Stop one of the other replicas. The partition then accepts records only if the new replica counts
    // toward the majority.
    nodes.pop().expect("two").stop().await;
    takes_records(&[&nodes[0], &node]).await;
    // Delete some of the files that were set aside. A restart must still not change the incarnation.
    let incarnation = identity(&node.directory, "incarnation");
    let directory = node.stop().await;
    fs::remove_dir_all(kept[0].parent().expect("a directory")).expect("removed");
    let node = again(directory, place, &nodes[0]).await;
    assert_eq!(identity(&node.directory, "incarnation"), incarnation);
    takes_records(&[&nodes[0], &node]).await;
    for node in nodes.into_iter().chain([node]) {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn a_node_with_one_replica_out_of_service_keeps_its_data_and_gets_its_damaged_direct_write_back() {
    let mut nodes = support::three_nodes().await;
    let topic = nodes[0].create_replicated("orders", 1, 3, &[]).await;
    support::until_led(&nodes[0], "orders").await;
    let (third, mut log) = (nodes.pop().expect("three"), nodes[0].log().await);
    let (place, segments) = (place(&third), third.partition_directory(&topic, 0));
    let (large, small) = (vec![7; 900_000], [8; 99]);
    let until_stored = async |directory: &Path, bytes: &[u8]| {
        while !directory.exists() || find(directory, bytes).is_none() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    append(&mut log, "orders", 0, &large).await;
    soon("it has the large record", until_stored(&segments, &large[..99])).await;
    append(&mut log, "orders", 0, &small).await;
    soon("it has a later record", until_stored(&segments, &small)).await;
    let wreck = third.wreck();
    third.stop().await;
    let segments = support::partition_directory(&wreck, &topic, 0);
    let (file, position) = find(&segments, &large[..99]).expect("in a segment");
    let mut damaged = fs::read(&file).expect("readable");
    damaged[position + 1000] ^= 0x40;
    fs::write(&file, damaged).expect("written");
    let before = identity(&wreck, "incarnation");

    let node = again(wreck, place, &nodes[0]).await;
    assert_eq!(identity(&node.directory, "incarnation"), before);
    support::until_healthy(&nodes[0], 3).await;
    soon("it has the whole record again", until_stored(&segments, &large)).await;
}

#[tokio::test]
async fn two_damaged_nodes_of_three_keep_their_data() {
    let (mut nodes, _) = with_segments(RECORDS).await;
    let third = nodes.pop().expect("three");
    let (wreck_3, place_3) = damage(&nodes, third, RECORDS).await;
    // The third node is down, so subsequent records exist only on the first two nodes.
    let second = nodes.pop().expect("two");
    let (wreck_2, place_2) = damage(&nodes, second, RECORDS + 5).await;
    let first = nodes.pop().expect("one");
    let before = [identity(&wreck_2, "incarnation"), identity(&wreck_3, "incarnation")];
    let (second, third) = tokio::join!(again(wreck_2, place_2, &first), again(wreck_3, place_3, &first));
    for (node, before) in [&second, &third].into_iter().zip(before) {
        assert_eq!(identity(&node.directory, "incarnation"), before);
        assert!(aside(&node.directory).is_empty());
        let (status, why) = node.http("/readyz").await;
        assert_eq!(status, 503, "{why}");
        assert_eq!(bounds(&mut node.log().await, "orders", 0).await.expect("proven").0, 0);
    }
    for node in [first, second, third] {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn a_damaged_node_keeps_the_only_replica_of_a_partition_until_its_topic_is_deleted() {
    let (mut nodes, _) = with_segments(RECORDS).await;
    nodes[0].create_replicated("alone", 3, 1, &[]).await;
    let third = nodes.pop().expect("three");
    let (wreck, place) = damage(&nodes, third, RECORDS).await;
    let before = identity(&wreck, "incarnation");

    let node = again(wreck, place, &nodes[0]).await;
    assert_eq!(identity(&node.directory, "incarnation"), before);
    assert!(aside(&node.directory).is_empty());
    assert_eq!(node.http("/readyz").await.0, 503);
    assert_eq!(bounds(&mut node.log().await, "orders", 0).await.expect("proven").0, 0);
    takes_records(&[&nodes[0], &nodes[1]]).await;

    let delete = v1::DeleteTopicRequest { topic: "alone".into(), ..Default::default() };
    nodes[0].admin().await.delete_topic(delete).await.expect("deleted");
    assert_eq!(soon("it ends, to begin anew", node.node.failed()).await, NodeFailure::DataNotNeeded);
    let node = again(node.stop().await, place, &nodes[0]).await;
    assert_ne!(identity(&node.directory, "incarnation"), before);
    assert!(!aside(&node.directory).is_empty());
    support::until_healthy(&nodes[0], 3).await;
    nodes.pop().expect("two").stop().await;
    takes_records(&[&nodes[0], &node]).await;
    for node in nodes.into_iter().chain([node]) {
        soon("it stops", node.stop()).await;
    }
}

#[tokio::test]
async fn an_old_copy_is_refused_by_a_restarted_peer_and_rejoins_only_as_a_new_member() {
    let (mut nodes, _) = with_segments(RECORDS).await;
    let places: Vec<Place> = nodes.iter().map(place).collect();
    let (old, third) = (tempfile::tempdir().expect("a directory"), nodes.pop().expect("three").stop().await);
    support::copy_directory(third.path(), old.path());
    let third = again(third, places[2], &nodes[0]).await;
    support::until_healthy(&nodes[0], 3).await;
    // Only the first and the third node get the next record.
    let second = nodes.pop().expect("two").stop().await;
    takes_records(&[&nodes[0], &third]).await;
    let first = nodes.pop().expect("one");
    third.stop().await;
    let Place { node, grpc, peer } = places[0];
    let first =
        TestNode::start_in(first.stop().await, |config| NodeConfig { node, grpc, peer, ..config }).await;

    let (Place { node, grpc, peer }, before) = (places[2], identity(&old, "incarnation"));
    let config = NodeConfig { node, grpc, peer, ..NodeConfig::local(old.path().join("data")).on_free_ports() };
    // A runtime of its own ends all tasks of the node, as the exit of its process would.
    let run = move || {
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            match Node::start(config).await {
                Ok(node) => soon("it is refused", node.failed()).await,
                Err(StartError::Failed(failure)) => failure,
                Err(error) => panic!("{error}"),
            }
        })
    };
    let failure = tokio::task::spawn_blocking(run).await.expect("no panic");
    assert!(matches!(failure, NodeFailure::OldCopy { .. }), "{failure}");

    let second = again(second, places[1], &first).await;
    takes_records(&[&first, &second]).await;
    let third = again(old, places[2], &first).await;
    assert_ne!(identity(&third.directory, "incarnation"), before);
    support::until_healthy(&first, 3).await;
    assert!(bounds(&mut third.log().await, "orders", 0).await.expect("led").1 >= RECORDS + 2);
}
