//! Tests what a cluster says and does after a node has come back with an empty disk.

use std::time::Duration;

use highwater_harness::{Wait, eventually};
use highwater_proto::v1;
use highwater_server::NodeConfig;
use highwater_storage::disk::SimDisk;
use tokio::time::sleep;

use crate::support::simulated::Simulated;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{append_at, bounds, once_led, until_healthy_at};

pub(crate) async fn status(node: &Simulated) -> v1::GetClusterStatusResponse {
    let status = node.admin().get_cluster_status(v1::GetClusterStatusRequest::default()).await;
    status.expect("a status").into_inner()
}

async fn may_stop(node: &Simulated, node_id: u64) -> bool {
    let described = node.admin().describe_node(v1::DescribeNodeRequest { node_id, ..Default::default() }).await;
    described.is_ok_and(|described| described.into_inner().stop_check.is_some_and(|check| check.may_stop))
}

pub(crate) async fn lead_on(node: &Simulated, topic: &str, partition: u32, to_node_id: u64) {
    let transfer =
        v1::TransferLeaderRequest { topic: topic.to_owned(), partition, to_node_id, ..Default::default() };
    once_led(async || node.admin().transfer_leader(transfer.clone()).await).await;
}

pub(crate) async fn lose_disk(cluster: &SimulatedCluster, id: u8, node: Simulated) {
    node.kill(cluster.disk(id)).await;
    cluster.disk(id).copy_from(&SimDisk::new(u64::from(id) + 100));
}

pub(crate) async fn consent_to_replace(id: u8, through: &Simulated) {
    let consent = v1::ReplaceNodeRequest { node_id: id.into(), ..Default::default() };
    eventually("the consent is stored", async || through.admin().replace_node(consent.clone()).await.is_ok())
        .await;
}

/// Gives the operator's consent, and starts the node with its empty disk.
pub(crate) async fn replace(cluster: &SimulatedCluster, id: u8, through: &Simulated) -> Simulated {
    consent_to_replace(id, through).await;
    cluster.start_node(id).await
}

#[tokio::test(start_paused = true)]
async fn a_new_disk_is_neither_healthy_nor_ready_nor_relied_on_before_it_has_the_records_of_idle_partitions() {
    let slow_copies = |config| NodeConfig { catch_up_bytes_per_second: 2 << 20, ..config };
    let (cluster, mut nodes) = SimulatedCluster::start_with(slow_copies).await;
    nodes[0].create("events", 2).await;
    for partition in 0..2 {
        lead_on(&nodes[0], "events", partition, 1).await;
    }
    for number in 0..80 {
        append_at(&mut nodes[0].log(), "events", number % 2, &[7; 500_000], cluster.now()).await;
    }
    until_healthy_at(nodes[0].admin(), 3).await;
    let whole = cluster.segment_bytes(1);
    lose_disk(&cluster, 3, nodes.remove(2)).await;
    cluster.disk(3).set_sync_delay(400..401);
    let third = cluster.start_node(3).await;

    let wait = Wait::new("all three promises are made");
    loop {
        let promises = [
            status(&nodes[0]).await.is_healthy,
            third.http("/readyz").await.0 == 200,
            may_stop(&nodes[0], 2).await,
        ];
        let copied = cluster.segment_bytes(3);
        assert!(copied == whole || promises == [false; 3], "{promises:?} with {copied} of {whole} bytes");
        if promises == [true; 3] {
            break;
        }
        wait.pause().await.expect("in time");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_away_for_a_moment_is_not_ready_before_it_has_what_it_missed() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("events", 1).await;
    lead_on(&nodes[0], "events", 0, 1).await;
    until_healthy_at(nodes[0].admin(), 3).await;
    nodes.remove(2).kill(cluster.disk(3)).await;
    for _ in 0..60 {
        append_at(&mut nodes[0].log(), "events", 0, &[7; 500_000], cluster.now()).await;
    }
    cluster.disk(3).set_sync_delay(300..301);
    let third = cluster.start_node(3).await;
    eventually("it is ready", async || third.http("/readyz").await.0 == 200).await;
    assert_eq!(cluster.segment_bytes(3), cluster.segment_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_copied_its_records_deletes_them_as_early_as_the_others() {
    let each_second = |config| NodeConfig { maintenance_interval: Duration::from_secs(1), ..config };
    let (cluster, mut nodes) = SimulatedCluster::start_with(each_second).await;
    let configs =
        [("retention.ms", "60000"), ("segment.ms", "5000")].map(|(name, value)| (name.into(), value.into()));
    let topic =
        v1::CreateTopicRequest { name: "visits".to_owned(), configs: configs.into(), ..Default::default() };
    nodes[0].admin().create_topic(topic).await.expect("created");
    let mut written = Vec::new();
    for second in 0..130 {
        if second == 60 {
            lose_disk(&cluster, 3, nodes.remove(2)).await;
            nodes.push(replace(&cluster, 3, &nodes[0]).await);
            until_healthy_at(nodes[0].admin(), 3).await;
            lead_on(&nodes[0], "visits", 0, 3).await;
        }
        written.push(cluster.now());
        append_at(&mut nodes[0].log(), "visits", 0, b"visit", cluster.now()).await;
        sleep(Duration::from_secs(1)).await;
        let (start, _) = bounds(&mut nodes[0].log(), "visits", 0).await.expect("it is led");
        let age_ms = cluster.now().0 - written[usize::try_from(start).expect("an offset")].0;
        assert!(age_ms <= 68_000, "in second {second}, the oldest record is {age_ms} ms old");
    }
}
