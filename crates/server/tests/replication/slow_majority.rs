//! Tests that a majority with slow disks elects leaders, keeps them, and writes.

use futures_util::future::join_all;
use highwater_client::{ProducerConfig, ProducerRecord};
use highwater_harness::eventually;
use highwater_proto::v1;
use highwater_types::PartitionIndex;

use crate::support::describe;
use crate::support::simulated::seeded;
use crate::support::simulated_cluster::SimulatedCluster;

const PARTITIONS: u32 = 3;

/// Slows down the disks of nodes 2 and 3, and kills node 1, which leads the metadata and a partition.
async fn goes_on_with(sync_ms: [u64; 2]) {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", PARTITIONS).await;
    for (disk, delay) in cluster.disks[1..].iter().zip(sync_ms) {
        disk.set_sync_delay(delay..delay + 1);
    }
    nodes.remove(0).kill(&cluster.disks[0]).await;
    eventually("the metadata and all partitions have a leader", async || {
        let status = nodes[0].admin().get_cluster_status(v1::GetClusterStatusRequest::default()).await;
        let status = status.expect("a status").into_inner();
        status.controller_node_id.is_some_and(|node| node != 1)
            && status.unavailable.unwrap_or_default().count == 0
    })
    .await;
    let leaders = async || -> Vec<_> {
        let partitions = describe(&nodes[0], "orders").await.partitions;
        partitions.iter().map(|partition| (partition.leader_node_id, partition.leader_epoch)).collect()
    };
    let elected = leaders().await;
    // Each producer needs an id from the metadata, which one of the nodes has to ask the other for.
    let writes = nodes.iter().flat_map(|node| {
        (0..PARTITIONS).map(move |partition| async move {
            let producer =
                node.client(seeded(partition.into())).producer(ProducerConfig::default()).expect("valid");
            for _ in 0..3 {
                let record = ProducerRecord {
                    partition: Some(PartitionIndex(partition)),
                    ..ProducerRecord::value("one")
                };
                producer.send("orders", record).await.expect("sent").wait().await.expect("stored");
            }
        })
    });
    join_all(writes).await;
    if sync_ms[0] == sync_ms[1] {
        assert_eq!(leaders().await, elected, "neither node would lead better");
    }
}

#[tokio::test(start_paused = true)]
async fn a_needed_voter_may_take_three_seconds_for_a_sync() {
    goes_on_with([1, 3000]).await;
}

#[tokio::test(start_paused = true)]
async fn all_voters_may_take_three_seconds_for_a_sync() {
    goes_on_with([3000, 3000]).await;
}
