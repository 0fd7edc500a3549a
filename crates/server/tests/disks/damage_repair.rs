//! Tests that a replica with corrupt or missing segment files repairs itself from the other two replicas.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use highwater_harness::{eventually, soon, until};
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tokio::time::sleep;

use crate::support;
use crate::support::clusters::{reads_all, with_segments};
use crate::support::{TestNode, describe, log_files, partition_directory};

const RECORDS: i64 = 40;

/// Starts three nodes with a replicated topic that has many segments, and stops the last node. Returns the
/// running nodes, the data directory of the stopped node, and the path and content of one of its log files.
async fn stopped_replica() -> (Vec<TestNode>, tempfile::TempDir, PathBuf, Vec<u8>) {
    let (mut nodes, topic) = with_segments(RECORDS).await;
    let files = || log_files(&partition_directory(&nodes[2].directory, &topic, 0));
    until("the last replica has all of it", || files().len() >= 8).await;
    let last = nodes.pop().expect("three");
    let directory = last.stop().await;
    let file = log_files(&partition_directory(&directory, &topic, 0)).remove(1);
    let whole = fs::read(&file).expect("readable");
    (nodes, directory, file, whole)
}

async fn start_again(directory: tempfile::TempDir) -> TestNode {
    TestNode::start_in(directory, |config| NodeConfig { node: NodeId(3), ..config }).await
}

async fn figure(node: &TestNode, name: &str) -> u64 {
    let (status, text) = node.http("/metrics").await;
    assert_eq!(status, 200);
    let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_else(|| panic!("{name} in {text}"));
    line.rsplit(' ').next().expect("a value").parse().expect("a number")
}

async fn is_whole_again(node: &TestNode, file: &PathBuf, whole: &[u8]) {
    eventually("the damaged segment is repaired", async || {
        figure(node, "highwater_repaired_segments_total ").await != 0
    })
    .await;
    assert_eq!(fs::read(file).expect("readable"), whole, "byte by byte");
    assert_eq!(figure(node, "highwater_quarantined_segments ").await, 0);
    assert!(figure(node, "highwater_repaired_fetched_bytes_total ").await > 0);
    reads_all(node, RECORDS).await;
    support::until_ready(node).await;
}

#[tokio::test]
async fn the_scrub_finds_a_damaged_byte_and_the_replica_is_repaired() {
    let (nodes, directory, file, whole) = stopped_replica().await;
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 0x10;
    fs::write(&file, damaged).expect("written");
    let node = start_again(directory).await;
    is_whole_again(&node, &file, &whole).await;
    assert!(figure(&node, "highwater_scrub_findings_total ").await > 0);
    assert!(figure(&node, "highwater_scrub_bytes_total ").await > 0);
    for node in nodes {
        node.stop().await;
    }
    soon("it stops", node.stop()).await;
}

#[tokio::test]
async fn a_missing_segment_file_is_fetched_from_another_replica() {
    let (nodes, directory, file, whole) = stopped_replica().await;
    fs::remove_file(&file).expect("removed");
    let node = start_again(directory).await;
    is_whole_again(&node, &file, &whole).await;
    // Stop one of the other replicas. The partition then accepts records only if the repaired replica is
    // complete.
    let mut nodes = nodes;
    nodes.pop().expect("two").stop().await;
    soon("it takes records", async {
        loop {
            let leader = describe(&node, "orders").await.partitions[0].leader_node_id;
            let leads = |candidate: &&TestNode| Some(candidate.node.id().0) == leader;
            if let Some(leader) = nodes.iter().chain([&node]).find(leads) {
                let request = support::produce("orders", 0, support::batch(1, 10).into_bytes());
                if leader.log().await.produce(request).await.is_ok() {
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
    soon("it stops", node.stop()).await;
}

#[tokio::test]
async fn a_file_with_a_mark_of_an_unreadable_sector_is_replaced_and_the_mark_goes() {
    let (nodes, directory, file, whole) = stopped_replica().await;
    let data = directory.path().join("data");
    let relative = file.strip_prefix(&data).expect("below the data").to_string_lossy().into_owned();
    let marker = data.join("quarantine").join(highwater_storage::disk::sigbus::marker_name(relative.as_ref()));
    fs::write(&marker, "").expect("marked");
    let mut damaged = whole.clone();
    damaged[100] ^= 0x10;
    fs::write(&file, damaged).expect("written");
    let node = start_again(directory).await;
    is_whole_again(&node, &file, &whole).await;
    until("the mark goes", || !marker.exists()).await;
    for node in nodes {
        node.stop().await;
    }
    soon("it stops", node.stop()).await;
}
