//! Tests the client while leaders change and nodes crash. The client must switch to the new leaders. The
//! application may notice a short pause, but nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::v1::{CreateTopicRequest, DeleteRecordsPartition, DeleteRecordsRequest, OffsetPlace};
use highwater_client::{
    Client, ClientConfig, ConsumerConfig, Delivery, Producer, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_harness::in_time;
use highwater_types::{Offset, PartitionIndex};

use crate::fake::{FakeNode, Fault, Running};

const PARTITIONS: usize = 4;
/// Number of records per partition.
const RECORDS: usize = 120;

/// Returns a configuration with one or two records per batch, so that many batches are in flight when a
/// leader changes.
fn small_batches() -> ProducerConfig {
    ProducerConfig {
        batch_bytes: 100,
        linger: std::time::Duration::from_millis(1),
        ..ProducerConfig::default()
    }
}

fn value(partition: usize, number: usize) -> String {
    format!("{partition}/{number:06}")
}

async fn send(producer: &Producer, partition: usize, number: usize) -> Delivery {
    let index = Some(PartitionIndex(u32::try_from(partition).expect("small")));
    let record = ProducerRecord { partition: index, ..ProducerRecord::value(value(partition, number)) };
    in_time(producer.send("t", record)).await.expect("buffered")
}

/// Sends all records. Calls `happen` after every ten records sent to each partition.
async fn produce_through(client: &Client, mut happen: impl FnMut(usize)) {
    let producer = client.producer(small_batches()).expect("a producer");
    let mut deliveries = Vec::new();
    for number in 0..RECORDS {
        for partition in 0..PARTITIONS {
            deliveries.push((number, send(&producer, partition, number).await));
        }
        if number % 10 == 9 {
            in_time(deliveries.pop().expect("sent").1.wait()).await.expect("delivered");
            happen(number / 10);
        }
    }
    in_time(producer.close()).await.expect("nothing failed");
    for (number, delivery) in deliveries {
        let delivered = in_time(delivery.wait()).await.expect("acknowledged");
        assert_eq!(delivered.offset, Offset(i64::try_from(number).expect("small")));
    }
}

fn assert_all_once_in_order(node: &FakeNode) {
    for partition in 0..PARTITIONS {
        let expected: Vec<_> = (0..RECORDS).map(|number| value(partition, number)).collect();
        assert_eq!(node.values(partition), expected, "partition {partition}");
    }
}

async fn cluster() -> (FakeNode, BTreeMap<u64, Running>) {
    FakeNode::cluster(3, PARTITIONS).await
}

#[tokio::test]
async fn leaders_that_move_under_load_keep_the_order_and_repeat_nothing() {
    for gives_no_hints in [false, true] {
        let (node, running) = cluster().await;
        node.state().gives_no_hints = gives_no_hints;
        produce_through(&running[&1].client(), |step| {
            for partition in 0..PARTITIONS {
                node.lead(partition, Some(u64::try_from((step + partition) % 3).expect("small") + 1));
            }
        })
        .await;
        assert_all_once_in_order(&node);
    }
}

#[tokio::test]
async fn a_redirected_producer_sends_to_the_new_leader_in_order() {
    /// Maximum number of forwarded batches per partition. This covers the batches in flight when the leader
    /// changes, and those sent before the first response to a forwarded batch arrives.
    const ON_THEIR_WAY_MAX: u64 = 10;
    let (node, running) = cluster().await;
    node.state().forwarded = Some(0);
    produce_through(&running[&1].client(), |step| {
        for partition in (0..PARTITIONS).filter(|_| step == 1) {
            node.lead(partition, Some(2));
        }
    })
    .await;
    assert_all_once_in_order(&node);
    let forwarded = node.state().forwarded.expect("set above");
    assert!((1..=ON_THEIR_WAY_MAX * PARTITIONS as u64).contains(&forwarded), "{forwarded} were forwarded");
}

#[tokio::test]
async fn batches_with_lost_acks_are_recognized_by_the_next_leader() {
    let (node, running) = cluster().await;
    produce_through(&running[&1].client(), |step| {
        let next = node.state().produce_requests;
        node.state().produce_faults.extend([(next, Fault::LoseAck), (next + 3, Fault::LoseRequest)]);
        node.lead(step % PARTITIONS, Some(u64::try_from(step % 3).expect("small") + 1));
    })
    .await;
    assert_all_once_in_order(&node);
}

#[tokio::test]
async fn a_leader_whose_node_dies_is_replaced_and_the_seed_that_died_is_not_needed() {
    let (node, mut running) = cluster().await;
    // Two partitions are initially led by other nodes.
    node.lead(2, Some(2));
    node.lead(3, Some(3));
    let client = running[&1].client();
    produce_through(&client, |step| {
        if step == 3 {
            running.remove(&1);
            node.lead(0, None);
            node.lead(1, None);
            node.lead(0, Some(2));
            node.lead(1, Some(3));
        }
    })
    .await;
    assert_all_once_in_order(&node);
    let ends = client.admin().offsets("t", &[PartitionIndex(0)], OffsetPlace::Latest).await;
    assert_eq!(ends, Ok(vec![Some(Offset(i64::try_from(RECORDS).expect("small")))]));
}

#[tokio::test]
async fn a_partition_without_a_leader_waits_for_one_while_the_others_go_on() {
    let (node, running) = cluster().await;
    node.lead(0, None);
    let producer = running[&1].client().producer(small_batches()).expect("a producer");
    let waiting = send(&producer, 0, 0).await;
    for number in 0..RECORDS {
        in_time(send(&producer, 1, number).await.wait()).await.expect("the other one goes on");
    }
    assert!(node.values(0).is_empty());
    node.lead(0, Some(3));
    in_time(waiting.wait()).await.expect("delivered");
    assert_eq!(node.values(0), [value(0, 0)]);
}

#[tokio::test]
async fn an_unresponsive_leader_is_left_when_there_is_a_new_one() {
    let (node, running) = cluster().await;
    produce_through(&running[&2].client(), |step| {
        if step == 3 {
            node.state().frozen.insert(1);
            for partition in 0..PARTITIONS {
                node.lead(partition, Some(2));
            }
        }
    })
    .await;
    assert_all_once_in_order(&node);
}

#[tokio::test]
async fn a_node_that_comes_back_at_another_address_is_found_there() {
    let (node, mut running) = cluster().await;
    let client = running[&2].client();
    produce_through(&client, |step| {
        if step == 2 {
            running.remove(&1);
        }
        if step == 2 {
            let node = node.clone();
            tokio::spawn(async move { std::mem::forget(node.start().await) });
        }
    })
    .await;
    assert_all_once_in_order(&node);
}

#[tokio::test]
async fn a_consumer_reads_each_record_once_through_moves_and_deaths() {
    let (node, mut running) = cluster().await;
    let client = running[&2].client();
    let config = ConsumerConfig { credit_bytes: 2000, ..ConsumerConfig::starting_at(StartPosition::Earliest) };
    let mut consumer = in_time(client.consumer("t", &[], config)).await.expect("a consumer");
    let reader = tokio::spawn(async move {
        let mut read = vec![Vec::new(); PARTITIONS];
        while read.iter().map(Vec::len).sum::<usize>() < PARTITIONS * RECORDS {
            let batch = in_time(consumer.next_batch()).await.expect("no error").expect("not the end");
            let partition = &mut read[usize::try_from(batch.partition.0).expect("small")];
            for record in batch.records {
                assert_eq!(record.offset.0, i64::try_from(partition.len()).expect("small"));
                partition.push(String::from_utf8(record.value.expect("a value").to_vec()).expect("text"));
            }
        }
        read
    });
    produce_through(&client, |step| {
        for partition in 0..PARTITIONS {
            let candidates: Vec<_> = running.keys().copied().collect();
            node.lead(partition, Some(candidates[(step + partition) % candidates.len()]));
        }
        if step % 4 == 1 {
            node.state().subscribe_cuts = vec![3, 0, 2];
        }
        if step == 6 {
            for partition in 0..PARTITIONS {
                node.lead(partition, Some(2));
            }
            running.remove(&1);
        }
    })
    .await;
    let read = in_time(reader).await.expect("read");
    for (partition, values) in read.into_iter().enumerate() {
        assert_eq!(values, (0..RECORDS).map(|number| value(partition, number)).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_consumer_leaves_an_unresponsive_node_when_there_is_a_new_leader() {
    let (node, running) = cluster().await;
    let client = running[&2].client();
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let first = Some(PartitionIndex(0));
    let mut consumer = in_time(client.consumer("t", &[PartitionIndex(0)], config)).await.expect("a consumer");
    let producer = client.producer(small_batches()).expect("a producer");
    for number in 0..2 {
        if number == 1 {
            // The frozen node's connections still work, and keep-alive pings are still answered.
            node.state().frozen.insert(1);
            node.lead(0, Some(2));
        }
        let record = ProducerRecord { partition: first, ..ProducerRecord::value(value(0, number)) };
        drop(in_time(producer.send("t", record)).await.expect("buffered"));
        let mut read = Vec::new();
        while read.is_empty() {
            let batch = in_time(consumer.next_batch()).await.expect("no error").expect("not the end");
            read.extend(batch.records.iter().map(|record| record.offset));
        }
        assert_eq!(read, [Offset(i64::try_from(number).expect("small"))]);
    }
}

#[tokio::test]
async fn a_partition_that_moves_to_another_node_takes_its_share_of_the_credit() {
    let (node, running) = cluster().await;
    let client = running[&3].client();
    node.lead(0, Some(1));
    node.lead(1, Some(1));
    let both = [PartitionIndex(0), PartitionIndex(1)];
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = in_time(client.consumer("t", &both, config)).await.expect("a consumer");
    let producer = client.producer(small_batches()).expect("a producer");
    // Send several records after the move, because the remaining credit is enough for the first one.
    for (number, partition) in [(0, 0), (1, 1), (2, 1), (3, 1), (4, 1), (5, 1)] {
        if number == 2 {
            node.lead(1, Some(2));
        }
        let partition = Some(PartitionIndex(partition));
        let record = ProducerRecord { partition, ..ProducerRecord::value(value(0, number)) };
        drop(in_time(producer.send("t", record)).await.expect("buffered"));
        let mut read = Vec::new();
        while read.is_empty() {
            let batch = in_time(consumer.next_batch()).await.expect("no error").expect("not the end");
            // The other partition may send an empty batch that reports a new high watermark.
            assert!(Some(batch.partition) == partition || batch.records.is_empty());
            read.extend(batch.records);
        }
    }
}

#[tokio::test]
async fn admin_asks_the_leaders_and_follows_them() {
    let (node, running) = cluster().await;
    let client = running[&1].client();
    let partitions: Vec<_> = (0..4).map(PartitionIndex).collect();
    for round in 0..3_u64 {
        for partition in 0..PARTITIONS {
            let leader = (round + u64::try_from(partition).expect("small")) % 3 + 1;
            node.lead(partition, Some(leader));
        }
        let ends = in_time(client.admin().offsets("t", &partitions, OffsetPlace::Latest)).await;
        assert_eq!(ends, Ok(vec![Some(Offset(0)); 4]));
        let partitions =
            (0..4).map(|partition| DeleteRecordsPartition { partition, before_offset: 0 }).collect();
        let request = DeleteRecordsRequest { topic: "t".to_owned(), partitions, ..Default::default() };
        let deleted = in_time(client.admin().delete_records(request)).await.expect("deleted");
        let zero = highwater_client::v1::delete_records_result::Result::LogStartOffset(0);
        assert!(deleted.results.iter().all(|result| result.result == Some(zero.clone())), "{deleted:?}");
    }
}

#[tokio::test]
async fn a_client_reads_its_own_changes_from_nodes_that_are_behind() {
    let (node, running) = cluster().await;
    let admin = running[&1].client().admin();
    in_time(admin.create_topic(CreateTopicRequest::default())).await.expect("created");
    node.state().metadata_lag = [(1, 2), (2, 3), (3, 2)].into();
    in_time(admin.describe_topic("t", false)).await.expect("described");
    let state = node.state();
    assert!(state.calls.values().sum::<u64>() >= 3, "it asked until one had caught up: {:?}", state.calls);
    assert!(state.metadata_lag.values().any(|lag| *lag == 0));
}

#[tokio::test(start_paused = true)]
async fn a_lookup_leaves_a_hanging_leader_once_it_is_replaced() {
    let node = FakeNode::new(1);
    let running = [1, 2].map(|id| node.with_id(id).start_in_memory());
    let mut config = ClientConfig::new(running.iter().map(|running| running.address.to_string()));
    config.dial = node.dial_in_memory();
    config.request_timeout = Duration::from_secs(60 * 60);
    let admin = Client::with_config(config).expect("addresses").admin();
    let partitions = [highwater_types::PartitionIndex(0)];
    node.lead(0, Some(2));
    in_time(admin.log_ends("t", &partitions)).await.expect("node 2 answers");
    node.state().silent.insert(2);
    node.lead(0, Some(1));
    in_time(admin.log_ends("t", &partitions)).await.expect("node 1 answers");
}

#[tokio::test(start_paused = true)]
async fn a_hanging_server_is_skipped_by_reads_and_changes() {
    let node = FakeNode::new(PARTITIONS);
    let running = [1, 2, 3].map(|id| node.with_id(id).start_in_memory());
    node.state().silent.insert(1);
    let mut config = ClientConfig::new(running.iter().map(|running| running.address.to_string()));
    config.dial = node.dial_in_memory();
    // Only the missing response reveals the hung node, since its connection still works.
    config.request_timeout = Duration::from_secs(60 * 60);
    let admin = Client::with_config(config.clone()).expect("addresses").admin();
    in_time(admin.describe_topic("t", false)).await.expect("another one answers");
    let admin = Client::with_config(config).expect("addresses").admin();
    in_time(admin.create_topic(CreateTopicRequest::default())).await.expect("it went to another one");
}
