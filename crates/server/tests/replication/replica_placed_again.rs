//! Tests a replica that moves away from a node and returns while the node is still deleting the old replica's
//! files. The new replica must keep every record that it acknowledges.

use std::sync::Arc;

use highwater_client::{Admin, Client, ProducerConfig, ProducerRecord};
use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::plan_reassignment_request::Goal;
use highwater_types::PartitionIndex;

use crate::support::gated_disk::{Gate, GatedDisk};
use crate::support::{TestNode, values};

/// The topic whose second partition leaves the node and returns to it.
const TOPIC: &str = "orders";
/// A topic whose first partition keeps the node's maintenance task busy, because the test blocks the deletion
/// of its files.
const OTHER: &str = "payments";
const LEFT: u64 = 2;
/// Maximum number of records produced while deletions are blocked.
const RECORDS_MAX: usize = 1000;

/// Starts a node on a disk whose directory deletions the test can block.
async fn start_gated(id: u64, seeds: Vec<String>) -> (TestNode, Arc<Gate>) {
    TestNode::start_gated(id, seeds, |directory| GatedDisk::with_gated_removals(&directory.join("data"))).await
}

/// Starts moving partitions of a topic to one node.
async fn bring(admin: &Admin, topic: &str, partitions: &[u32], node: u64) {
    let assignment = |partition: &u32| v1::PartitionAssignment {
        topic: topic.to_owned(),
        partition: *partition,
        replica_node_ids: vec![node],
        ..Default::default()
    };
    let goal = Goal::Assignment(v1::AssignmentGoal { partitions: partitions.iter().map(assignment).collect() });
    let plan = admin.plan_reassignment(goal).await.expect("planned").plan;
    if plan.as_ref().is_some_and(|plan| !plan.moves.is_empty()) {
        let apply = v1::ApplyReassignmentRequest { plan, validate_only: false };
        admin.apply_reassignment(apply).await.expect("applied");
    }
}

async fn is_settled(admin: &Admin) -> bool {
    admin.list_reassignments().await.is_ok_and(|listed| listed.reassignments.is_empty())
}

async fn settled(admin: &Admin) {
    eventually("no replica moves any more", async || is_settled(admin).await).await;
}

/// Produces records to a partition until `is_enough` returns true. Waits for the acknowledgement of each
/// record before sending the next one.
async fn produce(
    client: &Client,
    topic: &str,
    partition: u32,
    sent: &mut Vec<Vec<u8>>,
    mut is_enough: impl AsyncFnMut(usize) -> bool,
) {
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let before = sent.len();
    while !is_enough(sent.len() - before).await {
        let value = format!("{topic}-{partition}-{}", sent.len());
        let record = ProducerRecord {
            partition: Some(PartitionIndex(partition)),
            ..ProducerRecord::value(value.clone())
        };
        let delivery = producer.send(topic, record).await.expect("buffered");
        soon("an acknowledgement", delivery.wait()).await.expect("no error surfaces");
        sent.push(value.into_bytes());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_placed_on_its_node_again_before_its_removal_loses_nothing_that_it_acknowledges() {
    let first = TestNode::start().await;
    let (second, removals) = start_gated(LEFT, vec![first.node.grpc_address().to_string()]).await;
    let client = Client::connect([first.node.grpc_address().to_string()]).expect("an address");
    let admin = client.admin();
    let mut sent = Vec::new();
    for topic in [OTHER, TOPIC] {
        first.create_replicated(topic, 2, 1, &[]).await;
        bring(&admin, topic, &[0, 1], LEFT).await;
        settled(&admin).await;
        // Create some files that the node has to delete when the replica moves away.
        produce(&client, topic, 0, &mut Vec::new(), async |count| count == 5).await;
        let mut written = Vec::new();
        produce(&client, topic, 1, &mut written, async |count| count == 5).await;
        sent = written;
    }

    // While the maintenance task waits for one deletion, two more replicas leave the node. The next
    // maintenance run handles both.
    removals.close();
    bring(&admin, OTHER, &[0], 1).await;
    soon("a removal", removals.holds_one()).await;
    bring(&admin, TOPIC, &[0, 1], 1).await;
    settled(&admin).await;
    removals.let_one_through();
    soon("the next removal", removals.holds_one()).await;

    // The partition returns to the node before the old replica has been deleted.
    bring(&admin, TOPIC, &[1], LEFT).await;
    produce(&client, TOPIC, 1, &mut sent, async |count| count >= RECORDS_MAX || is_settled(&admin).await).await;
    // These records exist only on this node.
    produce(&client, TOPIC, 1, &mut sent, async |count| count == 20).await;
    removals.let_one_through();
    soon("the last removal", removals.holds_one()).await;
    removals.open();

    settled(&admin).await;
    eventually("the cluster is healthy", async || {
        admin.cluster_status().await.is_ok_and(|status| status.is_healthy)
    })
    .await;
    let described = admin.describe_topic(TOPIC, true).await.expect("described").partitions;
    assert_eq!(described[1].replica_node_ids, [LEFT]);
    assert_eq!(values(&mut first.log().await, TOPIC, 1, 0).await, sent);
    for node in [second, first] {
        soon("it stops", node.stop()).await;
    }
}
