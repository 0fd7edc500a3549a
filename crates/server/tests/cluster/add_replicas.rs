//! Tests adding replicas to a cluster that started with one node, and therefore has only one replica per
//! partition. Once other nodes have replicas too, the cluster must survive the loss of the first node.

use std::time::Duration;

use highwater_client::{Admin, Client, ClientError, OffsetCommit, TopicPartition};
use highwater_harness::eventually;
use highwater_proto::v1;
use highwater_proto::v1::plan_reassignment_request::Goal;
use highwater_types::{Offset, PartitionIndex};
use tokio::time::Instant;

use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, append, until_healthy, values, with_kafka};

const GROUPS: &str = "__groups";

fn client(nodes: &[TestNode]) -> Client {
    let addresses: Vec<String> = nodes.iter().map(|node| node.node.grpc_address().to_string()).collect();
    Client::connect(addresses).expect("addresses")
}

async fn plan(admin: &Admin, topic: &str, factor: u32) -> Result<Option<v1::ReassignmentPlan>, ClientError> {
    let (topic, topic_id) = (topic.to_owned(), String::new());
    let goal = v1::ReplicationGoal { topic, topic_id, replication_factor: factor };
    Ok(admin.plan_reassignment(Goal::Replication(goal)).await?.plan)
}

async fn add_replicas(admin: &Admin, topic: &str, factor: u32) {
    let plan = plan(admin, topic, factor).await.expect("planned");
    admin
        .apply_reassignment(v1::ApplyReassignmentRequest { plan, validate_only: false })
        .await
        .expect("applied");
}

async fn until_moved(admin: &Admin) {
    eventually("all replicas are there", async || {
        admin.list_reassignments().await.is_ok_and(|listed| listed.reassignments.is_empty())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_and_offsets_survive_the_loss_of_the_first_node_once_they_have_more_replicas() {
    let mut nodes = vec![TestNode::start().await];
    nodes[0].create("orders", 2, &[]).await;
    let mut log = nodes[0].log().await;
    append(&mut log, "orders", 1, b"first").await;
    let admin = client(&nodes).admin();
    let place = TopicPartition::new("orders", PartitionIndex(1));
    let commit = OffsetCommit::new(place.clone(), Offset(1));
    admin.commit_offsets("readers", &[commit]).await.expect("answered").remove(0).expect("committed");

    let refused = plan(&admin, "orders", 3).await.expect_err("there is one node");
    assert!(refused.to_string().contains("add nodes first"), "{refused}");
    let seed = nodes[0].node.grpc_address().to_string();
    for id in [2, 3] {
        nodes.push(TestNode::join(id, &seed).await);
    }
    until_healthy(&nodes[0], 3).await;
    for topic in ["orders", GROUPS] {
        add_replicas(&admin, topic, 3).await;
    }
    until_moved(&admin).await;
    until_healthy(&nodes[0], 3).await;
    for topic in ["orders", GROUPS] {
        let described = admin.describe_topic(topic, false).await.expect("described");
        assert_eq!(described.replication_factor, 3);
        assert!(described.partitions.iter().all(|partition| partition.replica_node_ids.len() == 3));
        assert!(
            plan(&admin, topic, 3).await.expect("planned").expect("told").moves.is_empty(),
            "nothing is left"
        );
    }

    drop(nodes.remove(0).stop().await);
    let admin = client(&nodes).admin();
    let committed = admin.fetch_offsets("readers", &[place]).await.expect("answered").remove(0);
    assert_eq!((committed.offset, committed.error), (Some(Offset(1)), None));
    assert_eq!(values(&mut nodes[1].log().await, "orders", 1, 0).await, [b"first"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_partitions_are_copied_no_faster_than_the_throttle_of_kafkas_tools_allows() {
    const MIB: u64 = 1 << 20;
    const THROTTLE: &str = "leader.replication.throttled.rate";
    let mut nodes = vec![TestNode::start_in(tempfile::tempdir().expect("a directory"), with_kafka).await];
    nodes[0].create("orders", 10, &[]).await;
    let (mut log, value) = (nodes[0].log().await, vec![7; 256 << 10]);
    for number in 0..120 {
        append(&mut log, "orders", number % 10, &value).await;
    }
    nodes.push(TestNode::join(2, &nodes[0].node.grpc_address().to_string()).await);
    let (mut kafka, admin) = (KafkaClient::connect(&nodes[0]).await, client(&nodes).admin());
    kafka.alter_broker("1", &[(THROTTLE, &(2 * MIB).to_string())]).await;

    let began = Instant::now();
    add_replicas(&admin, "orders", 2).await;
    let sent = async || {
        let (_, page) = nodes[0].http("/metrics").await;
        let value = page.lines().find_map(|line| line.strip_prefix("highwater_catch_up_bytes_total "));
        value.expect("the metric").parse::<u64>().expect("a number")
    };
    eventually("the replica gets records", async || sent().await >= 16 * MIB).await;
    // The node counts a request of up to 4 MiB before it pauses for it.
    assert!(began.elapsed() >= Duration::from_secs(6), "{:?}", began.elapsed());
    let (moving, counted) =
        (admin.list_reassignments().await.expect("listed").reassignments.len(), sent().await);
    assert!(moving > 0 || counted >= 27 * MIB, "30 MiB were copied, and {counted} bytes counted");
    kafka.alter_broker("1", &[(THROTTLE, &(1000 * MIB).to_string())]).await;
    until_moved(&admin).await;
    let counted = sent().await;
    assert!((27 * MIB..45 * MIB).contains(&counted), "30 MiB were copied, and {counted} bytes counted");
}
