//! Tests calls to a node whose copy of the metadata is behind.

use highwater_client::NewQueue;
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;

use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::until_healthy_at;

#[tokio::test(start_paused = true)]
async fn a_new_queue_gets_its_dead_letter_queue_although_its_node_has_missed_a_deletion() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    let admin = nodes[0].client(seeded(1)).admin();
    admin.create_queue(NewQueue::new("failed")).await.expect("created");
    // The first queue starts the coordinators. Their elections could make the deletion wait for the slow disk.
    nodes[0].client(seeded(2)).queue("failed").len().await.expect("it has a coordinator");
    until_healthy_at(nodes[0].admin(), 3).await;
    cluster.disks[2].set_sync_delay(3000..3001);
    admin.delete_queue("failed").await.expect("deleted");

    let (third, version) = (&nodes[2], |node: &Simulated| node.node.broker().cluster().version());
    assert!(version(third) < version(&nodes[0]), "it has not caught up yet");
    cluster.disks[2].set_sync_delay(0..0);
    let request = v1::CreateQueueRequest::from(NewQueue::new("jobs").dead_letter_queue("failed"));
    QueueServiceClient::new(third.channel()).create_queue(request).await.expect("created");
    assert!(!admin.create_queue(NewQueue::new("failed")).await.expect("declared"), "it exists already");
}
