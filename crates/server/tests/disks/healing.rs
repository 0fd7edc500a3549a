//! Tests that damage to a recent batch costs only that batch, and heals without an operator or a restart.

use std::time::Duration;

use highwater_client::{PartitionIndex, ProducerConfig, ProducerRecord};
use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use highwater_storage::directory::old_copy;
use highwater_storage::disk::SimDisk;
use tokio::time::timeout;

use crate::disks::replaced_disks::lead_on;
use crate::support::simulated::{NOW, Simulated, seeded};
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::work_queues::Queues;
use crate::support::{append_at, batch, data, describe, fetch, produce, until_healthy_at, values};

/// Large enough to bypass the journal.
fn large(number: u8) -> Vec<u8> {
    vec![b'a' + number; 300_000]
}

async fn write(node: &Simulated, number: u8) -> i64 {
    append_at(&mut node.log(), "orders", 0, &large(number), NOW).await
}

/// Finds an intact copy of a record in the segments.
fn find(disk: &SimDisk, number: u8) -> Option<(String, usize)> {
    find_in(disk, ".log", &large(number))
}

fn find_in(disk: &SimDisk, extension: &str, record: &[u8]) -> Option<(String, usize)> {
    disk.files().into_iter().filter(|file| file.ends_with(extension)).find_map(|file| {
        let bytes = disk.read_cached(&file).ok()?;
        let position = bytes.windows(16).position(|window| *window == record[..16])?;
        bytes[position..].starts_with(record).then_some((file, position))
    })
}

fn damage(disk: &SimDisk, number: u8) {
    let (file, position) = find(disk, number).expect("the record is in a segment");
    disk.flip_bit(file, position as u64 + 1000, 0).expect("flipped");
}

async fn status(node: &Simulated) -> v1::GetClusterStatusResponse {
    node.admin()
        .get_cluster_status(v1::GetClusterStatusRequest::default())
        .await
        .expect("a status")
        .into_inner()
}

async fn until_status_says(node: &Simulated, text: &str) {
    eventually(text, async || {
        let damaged = status(node).await.quarantined.unwrap_or_default().partitions;
        damaged.iter().any(|partition| partition.reason.contains(text))
    })
    .await;
}

async fn kill_all(cluster: &SimulatedCluster, nodes: Vec<Simulated>) {
    cluster.disks.iter().for_each(SimDisk::kill);
    for (node, disk) in nodes.into_iter().zip(&cluster.disks) {
        node.kill(disk).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_node_serves_all_other_records_and_names_the_lost_ones() {
    let disk = SimDisk::new(1);
    let mut node = Simulated::with_running_clock_on(&disk, |config| config).await;
    node.create("orders", 1).await;
    for number in 0..4 {
        write(&node, number).await;
    }
    for next in 4..6 {
        node.kill(&disk).await;
        if next == 4 {
            damage(&disk, 1);
            damage(&disk, 2);
        }
        node = Simulated::with_running_clock_on(&disk, |config| config).await;
        assert_eq!(write(&node, next).await, i64::from(next));
        until_status_says(&node, "offsets 1 to 1 are lost").await;
        let read = async |offset| {
            node.log().fetch(fetch("orders", 0, offset)).await.expect("in band").into_inner().results.remove(0)
        };
        assert_eq!(data(read(0).await).map(|data| data.next_offset), Ok(1));
        let lost = format!("{:?}", read(1).await);
        assert!(lost.contains("offsets 1 to 2 are lost") && lost.contains("at offset 3"), "{lost}");
        assert!(values(&mut node.log(), "orders", 0, 3).await.into_iter().eq((3..=next).map(large)));
    }
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_queue_on_a_single_node_goes_on_behind_lost_messages() {
    let plain = v1::CreateQueueRequest { name: "jobs".to_owned(), ..Default::default() };
    let with_priorities = v1::CreateQueueRequest { max_priority: Some(3), ..plain.clone() };
    let ordered = v1::CreateQueueRequest { order_by: "routing-key".to_owned(), ..plain.clone() };
    let limited =
        v1::CreateQueueRequest { max_bytes: Some(1 << 20), message_ttl_ms: Some(1 << 30), ..plain.clone() };
    let body = |number: u8| format!("job {number} of this queue");
    for (queue, delay_ms) in
        [(&plain, 0), (&plain, 20_000), (&with_priorities, 0), (&ordered, 0), (&limited, 0)]
    {
        let put = async |node: &Simulated, number| {
            let messages = vec![v1::NewQueueMessage { body: body(number).into(), ..Default::default() }];
            let request =
                v1::PutMessagesRequest { queue: queue.name.clone(), messages, delay_ms, ..Default::default() };
            let queues = Queues::new(node.channel());
            eventually("it is put", async || queues.clone().put_messages(request.clone()).await.is_ok()).await;
        };
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        Queues::new(node.channel()).create_queue(queue.clone()).await.expect("created");
        for number in 0..4 {
            put(&node, number).await;
        }
        node.stop().await;
        for number in [1, 3] {
            let (file, position) = find_in(&disk, ".log", body(number).as_bytes()).expect("in a segment");
            disk.flip_bit(file, position as u64, 0).expect("flipped");
        }

        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        let mut worker = WorkServiceClient::new(node.channel());
        let take = v1::TakeRequest { queue: queue.name.clone(), wait_ms: Some(60_000), ..Default::default() };
        for expected in [Some(0), Some(2), None, Some(4)] {
            let taken = worker.take(take.clone()).await.expect("taken").into_inner().messages.pop();
            let found = taken.as_ref().map(|message| message.body.clone());
            assert_eq!(
                found,
                expected.map(|number| body(number).into()),
                "{queue:?}, delayed by {delay_ms} ms"
            );
            let Some(message) = taken else {
                put(&node, 4).await;
                continue;
            };
            let (queue, receipts) = (queue.name.clone(), vec![message.receipt]);
            worker.settle(v1::SettleRequest { queue, receipts, ..Default::default() }).await.expect("finished");
        }
        node.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_damaged_replicas_repair_each_other_once_both_run() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    nodes[0].create_replicated("scratch", 3, 1).await;
    for number in 0..4 {
        write(&nodes[0], number).await;
    }
    eventually("all have the records", async || cluster.disks.iter().all(|disk| find(disk, 3).is_some())).await;
    kill_all(&cluster, nodes).await;
    damage(&cluster.disks[0], 1);
    damage(&cluster.disks[1], 2);

    let first = cluster.start_node(1).await;
    until_status_says(&first, "not repaired yet: no other replica that answers has offset 1").await;
    let read = first.log().fetch(fetch("orders", 0, 0)).await.expect("in band").into_inner().results.remove(0);
    assert_eq!(data(read), Err("LEADER_NOT_AVAILABLE".to_owned()), "it states no end of the log");
    let _second = cluster.start_node(2).await;
    eventually("both are whole", async || {
        cluster.disks[..2].iter().all(|disk| (0..4).all(|number| find(disk, number).is_some()))
    })
    .await;
    let _third = cluster.start_node(3).await;
    until_healthy_at(first.admin(), 3).await;
    assert!(values(&mut first.log(), "orders", 0, 0).await.into_iter().eq((0..4).map(large)));
    assert!(cluster.disks.iter().flat_map(SimDisk::files).all(|file| !file.starts_with("quarantine")));
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_recovered_from_a_replica_that_has_compacted_what_the_other_two_have_lost() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    let configs = [("cleanup.policy".to_owned(), "compact".to_owned())].into();
    let create =
        v1::CreateTopicRequest { name: "table".to_owned(), partitions: 1, configs, ..Default::default() };
    nodes[2].admin().create_topic(create).await.expect("created");
    lead_on(&nodes[2], "table", 0, 3).await;
    let third = nodes.pop().expect("three nodes");
    let client = third.client(seeded(1));
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    for (number, node) in (0..).zip(nodes) {
        for record in
            [ProducerRecord::key_value(vec![number], large(number)), ProducerRecord::key_value("b", "new")]
        {
            producer.send("table", record).await.expect("sent").wait().await.expect("stored");
        }
        let disk = cluster.disk(number + 1);
        eventually("the node has the record", async || find(disk, number).is_some()).await;
        let admin = client.admin();
        let goal = admin.compact_partition("table", PartitionIndex(0));
        if number == 0 {
            node.kill(disk).await;
            goal.await.expect("a goal");
        } else {
            goal.await.expect("a goal");
            node.kill(disk).await;
        }
        damage(disk, number);
        let is_compacted = |(file, _): (String, usize)| file.contains("/history/");
        eventually("node 3 has compacted it", async || find(cluster.disk(3), number).is_none_or(is_compacted))
            .await;
    }

    let _damaged = [cluster.start_node(1).await, cluster.start_node(2).await];
    let recover = async |accepted_end_offset| {
        let request = v1::RecoverPartitionRequest {
            topic: "table".to_owned(),
            accepted_end_offset,
            ..Default::default()
        };
        third.admin().recover_partition(request).await.map(tonic::Response::into_inner)
    };
    eventually("its leader gives up", async || recover(None).await.is_ok_and(|found| !found.has_leader)).await;
    eventually("it has a leader", async || recover(Some(4)).await.is_ok_and(|found| found.has_leader)).await;
    until_healthy_at(third.admin(), 3).await;
    assert_eq!(values(&mut third.log(), "table", 0, 0).await, [large(0), large(1), b"new".to_vec()]);
}

#[tokio::test(start_paused = true)]
async fn damaged_records_in_all_journals_cost_only_those_without_another_copy() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    nodes[0].create_replicated("scratch", 1, 1).await;
    let small = |topic: &str, number: usize| format!("record {number} of {topic}").into_bytes();
    for (number, topic) in (0..4).flat_map(|number| [(number, "scratch"), (number, "orders")]) {
        append_at(&mut nodes[0].log(), topic, 0, &small(topic, number), NOW).await;
    }
    let has_all = |disk| find_in(disk, ".journal", &small("orders", 3)).is_some();
    eventually("all have the records", async || cluster.disks.iter().all(has_all)).await;
    kill_all(&cluster, nodes).await;
    for (number, disk) in cluster.disks.iter().enumerate() {
        let replicated = find_in(disk, ".journal", &small("orders", number)).expect("in the journal");
        for (file, position) in find_in(disk, ".journal", &small("scratch", 1)).into_iter().chain([replicated])
        {
            disk.flip_bit(file, position as u64, 0).expect("flipped");
        }
    }

    let (first, _second, _third) =
        tokio::join!(cluster.start_node(1), cluster.start_node(2), cluster.start_node(3));
    until_status_says(&first, "offsets 1 to 1 are lost").await;
    eventually("no other problem is left", async || {
        let status = status(&first).await;
        [status.unavailable, status.under_replicated, status.quarantined]
            .map(|set| set.unwrap_or_default().count)
            == [0, 0, 1]
    })
    .await;
    for (topic, from) in [("orders", 0), ("scratch", 2)] {
        assert_eq!(append_at(&mut first.log(), topic, 0, &small(topic, 4), NOW).await, 4);
        let expected: Vec<_> = (from..5).map(|number| small(topic, number)).collect();
        assert_eq!(values(&mut first.log(), topic, 0, from as i64).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_cannot_catch_up_past_damage_is_named_and_the_advice_helps() {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    until_healthy_at(nodes[0].admin(), 3).await;
    nodes.remove(2).stop().await;
    for number in 0..3 {
        write(&nodes[0], number).await;
    }
    kill_all(&cluster, nodes).await;
    cluster.disks[..2].iter().for_each(|disk| damage(disk, 1));

    let (first, _second, _third) =
        tokio::join!(cluster.start_node(1), cluster.start_node(2), cluster.start_node(3));
    until_status_says(&first, "delete the records before offset 3").await;
    eventually("the status says what node 3 waits for", async || {
        format!("{:?}", status(&first).await.under_replicated).contains("cannot send its damaged records")
    })
    .await;
    assert_eq!(write(&first, 3).await, 3);
    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 3 }];
    let request = v1::DeleteRecordsRequest { topic: "orders".to_owned(), partitions, ..Default::default() };
    first.client(seeded(1)).admin().delete_records(request).await.expect("deleted");
    until_healthy_at(first.admin(), 3).await;
    eventually("node 3 has caught up", async || find(&cluster.disks[2], 3).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_damaged_on_all_replicas_costs_only_its_own_records() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    for number in 0..3 {
        write(&nodes[0], number).await;
    }
    eventually("all have the records", async || cluster.disks.iter().all(|disk| find(disk, 2).is_some())).await;
    kill_all(&cluster, nodes).await;
    cluster.disks.iter().for_each(|disk| damage(disk, 1));

    let (first, _second) = tokio::join!(cluster.start_node(1), cluster.start_node(2));
    until_status_says(&first, "no other replica that answers has offset 1").await;
    let _third = cluster.start_node(3).await;
    until_status_says(&first, "does not have it undamaged").await;
    eventually("the preferred leader serves", async || {
        let partition = describe(&first, "orders").await.partitions.remove(0);
        let status = status(&first).await;
        partition.leader_node_id == Some(partition.replica_node_ids[0])
            && status.unavailable.unwrap_or_default().count == 0
    })
    .await;
    assert_eq!(write(&first, 3).await, 3);
    eventually("all store new records", async || cluster.disks.iter().all(|disk| find(disk, 3).is_some()))
        .await;
    assert!(values(&mut first.log(), "orders", 0, 2).await.into_iter().eq([2, 3].map(large)));
    let lost = format!("{:?}", first.log().fetch(fetch("orders", 0, 1)).await);
    assert!(lost.contains("the next readable offset is 2"), "{lost}");
}

#[tokio::test(start_paused = true)]
async fn no_plan_keeps_only_a_damaged_replica() {
    let (cluster, nodes) = SimulatedCluster::start().await;
    nodes[0].create_replicated("orders", 1, 2).await;
    write(&nodes[0], 0).await;
    let replicas = describe(&nodes[0], "orders").await.partitions.remove(0).replica_node_ids;
    let (damaged, spare) = (replicas[0], 6 - replicas[0] - replicas[1]);
    let kept = v1::PartitionAssignment {
        topic: "orders".to_owned(),
        replica_node_ids: vec![damaged],
        ..Default::default()
    };
    let goal = v1::plan_reassignment_request::Goal::Assignment(v1::AssignmentGoal { partitions: vec![kept] });
    let admin = nodes[0].client(seeded(1)).admin();
    eventually("the topic is created", async || admin.plan_reassignment(goal.clone()).await.is_ok()).await;
    let plan = admin.plan_reassignment(goal).await.expect("planned").plan;
    kill_all(&cluster, nodes).await;
    damage(&cluster.disks[damaged as usize - 1], 0);
    let (node, _spare) = tokio::join!(cluster.start_node(damaged as u8), cluster.start_node(spare as u8));
    until_status_says(&node, "not repaired yet").await;

    let admin = node.client(seeded(1)).admin();
    let refused = admin
        .apply_reassignment(v1::ApplyReassignmentRequest { plan, validate_only: false })
        .await
        .expect_err("refused");
    assert!(refused.to_string().contains("orders-0 would keep only damaged replicas"), "{refused}");
}

/// With two replicas, the batch is truncated. With three, the others go on, and the replica is rebuilt.
#[tokio::test(start_paused = true)]
async fn a_replica_heals_although_nobody_else_has_got_its_damaged_batch() {
    for replicas in [2, 3] {
        let (cluster, nodes) = SimulatedCluster::start().await;
        nodes[0].create_replicated("orders", 1, replicas).await;
        write(&nodes[0], 0).await;
        let leader = describe(&nodes[0], "orders").await.partitions[0].leader_node_id.expect("led") as u8;
        let [one, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
        let disk = |id: u8| &cluster.disks[usize::from(id) - 1];
        disk(one).kill();
        disk(other).kill();
        let written = timeout(Duration::from_millis(200), write(&nodes[usize::from(leader) - 1], 1)).await;
        written.expect_err("no follower can store it");
        kill_all(&cluster, nodes).await;
        damage(disk(leader), 1);

        let (one, _other) = tokio::join!(cluster.start_node(one), cluster.start_node(other));
        if replicas == 3 {
            eventually("the others elect a leader", async || {
                status(&one).await.unavailable.is_none_or(|unavailable| unavailable.count == 0)
            })
            .await;
        }
        let _healed = cluster.start_node(leader).await;
        until_healthy_at(one.admin(), 3).await;
        assert_eq!(write(&one, 2).await, 1);
        eventually("it has all records", async || {
            [0, 2].iter().all(|number| find(disk(leader), *number).is_some())
        })
        .await;
    }
}

/// A topic with one replica keeps node 3 from giving up its data.
async fn with_unusable_journal(has_checkpoint: bool) -> (SimulatedCluster, Vec<Simulated>) {
    let (cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create("orders", 1).await;
    nodes[0].create_replicated("scratch", 3, 1).await;
    let (third, disk) = (nodes.remove(2), &cluster.disks[2]);
    if has_checkpoint {
        third.stop().await
    } else {
        third.kill(disk).await
    }
    old_copy::mark(&disk.for_process()).expect("marked");
    (cluster, nodes)
}

#[tokio::test(start_paused = true)]
async fn a_read_only_node_sends_its_clients_to_the_others() {
    let (cluster, _nodes) = with_unusable_journal(true).await;
    let third = cluster.start_node(3).await;
    assert!(third.node.broker().cluster().is_out_of_touch());
    let written = third.log().produce(produce("orders", 0, batch(1, 1).into_bytes())).await.map(drop);
    let initialized = third.log().init_producer(v1::InitProducerRequest {}).await.map(drop);
    for refusal in [written, initialized].map(|outcome| outcome.expect_err("it knows no leader")) {
        assert_eq!(refusal.code(), tonic::Code::Unavailable, "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_says_why_a_node_waits_at_its_start() {
    let (cluster, nodes) = with_unusable_journal(false).await;
    let is_named = async || {
        let error = status(&nodes[0]).await.nodes.remove(2).error;
        error.is_some_and(|error| error.message.starts_with(highwater_diagnosis::DAMAGED_AT_START))
    };
    tokio::select! {
        _ = cluster.start_node(3) => panic!("it has no metadata to start with"),
        () = eventually("the status has the cause", is_named) => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_directory_that_is_damaged_before_it_has_joined_is_given_up() {
    let (mut cluster, mut nodes) = SimulatedCluster::start().await;
    nodes[0].create_replicated("scratch", 3, 1).await;
    nodes.remove(2).stop().await;
    cluster.disks[2] = SimDisk::new(4);
    let disk = &cluster.disks[2];
    let has_journal = async || disk.files().iter().any(|file| file.ends_with(".journal"));
    tokio::select! {
        _ = cluster.start_node(3) => panic!("it needs consent, because the old disk has an only replica"),
        () = eventually("it has a journal", has_journal) => disk.kill(),
    }
    old_copy::mark(&disk.for_process()).expect("marked");
    let consent = v1::ReplaceNodeRequest { node_id: 3, incarnation: String::new() };
    nodes[0].admin().replace_node(consent).await.expect("recorded");

    let third = soon("it joins", cluster.start_node(3)).await;
    assert_eq!(third.node.broker().cluster().read_only(), None);
}
