//! Tests calls to a node whose copy of the metadata is behind.

use highwater_client::NewQueue;
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;

use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;

/// Returns three nodes, the last of which has yet to learn that the queue `failed` was deleted.
async fn after_a_missed_deletion() -> Vec<Simulated> {
    let version = |node: &Simulated| node.node.broker().cluster().version();
    // The order of tasks is random, and in about one of five clusters, a slow disk does not keep the node behind.
    for _ in 0..10 {
        let (cluster, nodes) = SimulatedCluster::start().await;
        let admin = nodes[0].client(seeded(1)).admin();
        admin.create_queue(NewQueue::new("failed")).await.expect("created");
        cluster.disks[2].set_sync_delay(3000..3001);
        admin.delete_queue("failed").await.expect("deleted");
        cluster.disks[2].set_sync_delay(0..0);
        if version(&nodes[2]) < version(&nodes[0]) {
            return nodes;
        }
    }
    panic!("the node with the slow disk has always caught up");
}

#[tokio::test(start_paused = true)]
async fn a_new_queue_gets_its_dead_letter_queue_although_its_node_has_missed_a_deletion() {
    let nodes = after_a_missed_deletion().await;
    let (admin, third) = (nodes[0].client(seeded(2)).admin(), &nodes[2]);
    let request = v1::CreateQueueRequest::from(NewQueue::new("jobs").dead_letter_queue("failed"));
    QueueServiceClient::new(third.channel()).create_queue(request).await.expect("created");
    assert!(!admin.create_queue(NewQueue::new("failed")).await.expect("declared"), "it exists already");
}
