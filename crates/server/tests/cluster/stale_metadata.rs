//! Tests calls to a node whose copy of the metadata is behind.

use std::time::Duration;

use highwater_amqp_wire::Table;
use highwater_client::NewQueue;
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use tokio::time::sleep;

use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::work_queues::{at_least_once, put, set_policy, until_length};

fn version(node: &Simulated) -> u64 {
    node.node.broker().cluster().version()
}

/// Returns three nodes, the last of which has yet to learn that the queue `failed` was deleted.
async fn after_a_missed_deletion() -> Vec<Simulated> {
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

#[tokio::test(start_paused = true)]
async fn a_coordinator_that_has_missed_a_policy_discards_no_stranded_dead_letter() {
    // Enough for each node to coordinate some.
    const QUEUES: u64 = 16;
    let (cluster, nodes) = SimulatedCluster::start().await;
    let (mut queues, mut client) = (QueueServiceClient::new(nodes[1].channel()), nodes[1].amqp_client().await);
    let mut held = Vec::new();
    for name in (0..QUEUES).map(|number| format!("jobs-{number}")) {
        client.declare(&name, at_least_once("dead").filter(|(name, _)| *name != "x-overflow").collect()).await;
        put(&mut queues, &name, &["work"]).await;
        held.push(client.get(&name).await.expect("a message"));
    }

    cluster.cut([1, 3]);
    // The strategy takes effect with this setting.
    let overflow = v1::QueueOverflow::RejectNew.into();
    set_policy(&mut queues, "jobs-*", v1::QueuePolicy { overflow, ..Default::default() }).await;
    for delivery in &held {
        client.reject(delivery, false).await;
    }
    sleep(Duration::from_secs(2)).await;
    assert!(version(&nodes[2]) < version(&nodes[1]), "node 1 leads the metadata");

    cluster.heal();
    client.declare("dead", Table::default()).await;
    until_length(&mut queues, "dead", QUEUES, 0).await;
}
