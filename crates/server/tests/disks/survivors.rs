//! Tests that a partition continues from one intact replica after it has lost its majority (R30).

use std::path::Path;
use std::time::Duration;

use highwater_harness::{Wait, eventually};
use highwater_proto::v1;
use highwater_storage::disk::{Disk as _, SimDisk};
use tokio::time::sleep;
use tonic::Status;

use crate::disks::replaced_disks::{consent_to_replace, lead_on, lose_disk, replace, status};
use crate::support::simulated::{Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{append_at, code, describe, until_healthy_at, values};

const ORDERS: &str = "orders";

async fn recover(
    node: &Simulated,
    accepted_end_offset: Option<i64>,
) -> Result<v1::RecoverPartitionResponse, Status> {
    let request =
        v1::RecoverPartitionRequest { topic: ORDERS.to_owned(), accepted_end_offset, ..Default::default() };
    node.admin().recover_partition(request).await.map(tonic::Response::into_inner)
}

async fn until_it_has_a_survivor(node: &Simulated) -> v1::PartitionProblem {
    let find = async || {
        let unavailable = status(node).await.unavailable.unwrap_or_default().partitions;
        unavailable.into_iter().find(|partition| partition.topic == ORDERS && partition.has_survivor)
    };
    eventually("the status names a survivor", async || find().await.is_some()).await;
    find().await.expect("it stays")
}

/// Creates a topic with one partition on the given nodes, of which the first leads it.
async fn create_on(nodes: &[Simulated], replicas: &[u64], durability: &str) {
    let (name, configs) = (ORDERS.to_owned(), [("durability".to_owned(), durability.to_owned())].into());
    let create = v1::CreateTopicRequest { name, partitions: 1, configs, ..Default::default() };
    nodes[0].admin().create_topic(create).await.expect("created");
    move_to(nodes, replicas).await;
}

async fn move_to(nodes: &[Simulated], replicas: &[u64]) {
    let (topic, admin) = (ORDERS.to_owned(), nodes[0].client(seeded(1)).admin());
    let partitions =
        vec![v1::PartitionAssignment { topic, replica_node_ids: replicas.to_vec(), ..Default::default() }];
    let goal = v1::plan_reassignment_request::Goal::Assignment(v1::AssignmentGoal { partitions });
    let plan = admin.plan_reassignment(goal).await.expect("planned").plan;
    admin
        .apply_reassignment(v1::ApplyReassignmentRequest { plan, validate_only: false })
        .await
        .expect("applied");
    let has_moved = async || admin.list_reassignments().await.is_ok_and(|list| list.reassignments.is_empty());
    eventually("it has moved", has_moved).await;
    lead_on(&nodes[0], ORDERS, 0, replicas[0]).await;
    until_healthy_at(nodes[0].admin(), nodes.len()).await;
}

#[tokio::test(start_paused = true)]
async fn partitions_with_two_replicas_continue_from_their_survivors_after_the_consent() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create_replicated("pairs", 6, 2).await;
    for partition in 0..6 {
        append_at(&mut nodes[0].log(), "pairs", partition, b"before", cluster.now()).await;
    }
    // Each of the two disks is the survivor of some partitions, as a leader or as a follower, and then is lost itself.
    let mut expected = vec![b"before".to_vec()];
    for id in [3, 2] {
        let index = usize::from(id - 1);
        lose_disk(&cluster, id, nodes.remove(index)).await;
        sleep(Duration::from_secs(20)).await;
        let waiting = status(&nodes[0]).await.unavailable.unwrap_or_default().count;
        assert_eq!(waiting, 4, "the disk may come back until the operator says otherwise");
        nodes.insert(index, replace(&cluster, id, &nodes[0]).await);
        until_healthy_at(nodes[0].admin(), 3).await;
        expected.push(vec![id]);
        for partition in 0..6 {
            append_at(&mut nodes[0].log(), "pairs", partition, &[id], cluster.now()).await;
            assert_eq!(values(&mut nodes[0].log(), "pairs", partition, 0).await, expected);
        }
    }
    let partitions = describe(&nodes[0], "pairs").await.partitions;
    assert!(partitions.iter().all(|partition| partition.replica_node_ids.len() == 2));
}

/// Loses the disks of nodes 4 and 5 after an acknowledged record that node 1 has not got.
async fn without_two_disks(replicas: &[u64]) -> (SimulatedCluster, Vec<Simulated>) {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    for id in [4, 5] {
        nodes.push(cluster.start_node_on(id, &SimDisk::new(id.into())).await);
    }
    create_on(&nodes, replicas, "fsync").await;
    append_at(&mut nodes[0].log(), ORDERS, 0, b"on all", cluster.now()).await;
    until_healthy_at(nodes[0].admin(), 5).await;
    cluster.cut([1, 4]);
    append_at(&mut nodes[3].log(), ORDERS, 0, b"not on 1", cluster.now()).await;
    for (one, other) in [4, 5].into_iter().flat_map(|one| (1..one).map(move |other| (one, other))) {
        cluster.cut([one, other]);
    }
    for node in nodes.split_off(3) {
        node.stop().await;
    }
    cluster.heal();
    (cluster, nodes)
}

async fn replace_extra(cluster: &SimulatedCluster, id: u8, nodes: &mut Vec<Simulated>) {
    consent_to_replace(id, &nodes[0]).await;
    nodes.push(cluster.start_node_on(id, &SimDisk::new(u64::from(id) + 100)).await);
}

#[tokio::test(start_paused = true)]
async fn two_of_four_replicas_continue_by_themselves_from_the_better_one() {
    let (cluster, mut nodes) = without_two_disks(&[4, 5, 1, 2]).await;
    for id in [4, 5] {
        replace_extra(&cluster, id, &mut nodes).await;
    }
    until_healthy_at(nodes[0].admin(), 5).await;
    assert_eq!(values(&mut nodes[0].log(), ORDERS, 0, 0).await, [&b"on all"[..], b"not on 1"]);
}

#[tokio::test(start_paused = true)]
async fn one_of_three_replicas_continues_only_with_a_consent_to_its_end() {
    let (cluster, mut nodes) = without_two_disks(&[4, 5, 1]).await;
    replace_extra(&cluster, 4, &mut nodes).await;
    let refused = recover(&nodes[2], Some(1)).await.expect_err("node 5 may come back");
    assert!(refused.message().contains("a majority of its replicas is not lost"), "{refused}");

    replace_extra(&cluster, 5, &mut nodes).await;
    sleep(Duration::from_secs(60)).await;
    assert!(until_it_has_a_survivor(&nodes[0]).await.is_lost, "it does not continue by itself");
    // Node 3 has no replica, and that of node 4 is empty.
    for through in &nodes[2..4] {
        let found = recover(through, None).await.expect("answered");
        assert_eq!((found.node_id, found.end_offset, found.may_lack_acknowledged), (1, 1, true));
        assert_eq!(found.lost_node_ids, [4, 5]);
    }
    assert_eq!(code(&recover(&nodes[2], Some(2)).await.expect_err("another end")), "INVALID_REQUEST");
    until_it_has_a_survivor(&nodes[0]).await;

    assert!(!recover(&nodes[2], Some(1)).await.expect("recovered").has_leader);
    until_healthy_at(nodes[0].admin(), 5).await;
    assert!(recover(&nodes[2], Some(1)).await.expect("a retry").has_leader);
    assert_eq!(append_at(&mut nodes[4].log(), ORDERS, 0, b"after", cluster.now()).await, 1);
    assert_eq!(values(&mut nodes[0].log(), ORDERS, 0, 0).await, [&b"on all"[..], b"after"]);
}

#[tokio::test(start_paused = true)]
async fn a_survivor_of_two_that_may_have_forgotten_records_needs_the_consent_too() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    create_on(&nodes, &[3, 2], "memory").await;
    append_at(&mut nodes[0].log(), ORDERS, 0, b"in memory", cluster.now()).await;
    lose_disk(&cluster, 3, nodes.remove(2)).await;
    let second = cluster.cut_power(nodes.remove(1)).await;
    let _third = replace(&cluster, 3, &second).await;
    sleep(Duration::from_secs(60)).await;
    until_it_has_a_survivor(&second).await;

    let found = recover(&nodes[0], None).await.expect("answered");
    assert_eq!((found.node_id, found.may_lack_acknowledged), (2, true));
    recover(&nodes[0], Some(found.end_offset)).await.expect("recovered");
    until_healthy_at(second.admin(), 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_be_repaired_is_given_up_for_its_intact_twin() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    // Node 3 gets a snapshot, because the log has lost its start. No other replica can repair that file.
    create_on(&nodes, &[2], "fsync").await;
    append_at(&mut nodes[0].log(), ORDERS, 0, b"deleted", cluster.now()).await;
    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 1 }];
    let delete = v1::DeleteRecordsRequest { topic: ORDERS.to_owned(), partitions, ..Default::default() };
    nodes[0].admin().delete_records(delete).await.expect("deleted");
    let wait = Wait::within(Duration::from_secs(600), "the segment is deleted");
    while cluster.segment_bytes(2) > 0 {
        wait.pause().await.expect("in time");
    }
    move_to(&nodes, &[3, 2]).await;
    append_at(&mut nodes[0].log(), ORDERS, 0, b"on both", cluster.now()).await;
    nodes.remove(2).kill(cluster.disk(3)).await;
    let disk = cluster.disk(3).for_process();
    for file in disk.files().into_iter().filter(|file| file.ends_with(".state")) {
        disk.remove_file(Path::new(&file)).expect("removed");
    }
    let _third = cluster.start_node(3).await;
    assert!(until_it_has_a_survivor(&nodes[0]).await.reason.contains("damaged (3)"));

    sleep(Duration::from_secs(60)).await;
    let found = recover(&nodes[0], Some(2)).await.expect("recovered");
    assert_eq!((found.node_id, found.may_lack_acknowledged), (2, false));
    until_healthy_at(nodes[0].admin(), 3).await;
    lead_on(&nodes[0], ORDERS, 0, 3).await;
    assert_eq!(values(&mut nodes[0].log(), ORDERS, 0, 1).await, [b"on both"]);
}
