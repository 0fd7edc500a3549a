//! Tests transactions of the Rust client: readers get all of a transaction's records or none, whatever ends it.

use std::time::Duration;

use highwater_client::{
    Client, ClientError, GroupConsumerConfig, Offset, PartitionIndex, ProducerRecord, TopicPartition,
    Transaction, TransactionConfig, TransactionalProducer, v1,
};
use highwater_harness::{eventually, soon};
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_records::split_compacted_batches;
use highwater_server::NodeConfig;
use highwater_types::NodeId;
use tokio::time::{Instant, sleep};

use crate::support::kafka_client::KafkaClient;
use crate::support::share_member::Member;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::work_queues::{Taker, body, create, queues};
use crate::support::{self, AnyNode, TestNode, bounds, busy_upkeep, contents, until_healthy, with_kafka};

const TOPICS: [&str; 2] = ["orders", "invoices"];
const ID: &str = "checkout";
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

struct Scene<N = TestNode> {
    nodes: Vec<N>,
    client: Client,
}

impl Scene {
    async fn new(count: u8, settings: &[(&str, &str)]) -> Self {
        let mut nodes: Vec<TestNode> = Vec::new();
        let addresses = |nodes: &[TestNode]| {
            nodes.iter().map(|node| node.node.grpc_address().to_string()).collect::<Vec<_>>()
        };
        for id in 1..=count.into() {
            let seeds = addresses(&nodes);
            nodes.push(
                TestNode::start_in(tempfile::tempdir().unwrap(), |config| NodeConfig {
                    node: NodeId(id),
                    seeds,
                    ..with_kafka(busy_upkeep(config))
                })
                .await,
            );
        }
        until_healthy(&nodes[0], count.into()).await;
        for topic in TOPICS {
            nodes[0].create_replicated(topic, 1, count.into(), settings).await;
        }
        Self { client: Client::connect(addresses(&nodes)).unwrap(), nodes }
    }
}

impl<N: AnyNode> Scene<N> {
    async fn producer(&self, id: &str) -> TransactionalProducer {
        self.client.transactional_producer(TransactionConfig::new(id)).await.unwrap()
    }

    async fn set(&self, name: &str, value: &str) {
        for topic in TOPICS {
            let set = [(name.to_owned(), value.to_owned())].into();
            let request = v1::AlterTopicConfigsRequest { topic: topic.to_owned(), set, ..Default::default() };
            self.client.admin().alter_topic_configs(request).await.unwrap();
        }
    }

    async fn delete(&self, topic: &str) {
        let request = v1::DeleteTopicRequest { topic: topic.to_owned(), ..Default::default() };
        self.client.admin().delete_topic(request).await.unwrap();
    }

    async fn undelete(&self, topic: &str) {
        let request = v1::UndeleteTopicRequest { topic: topic.to_owned(), ..Default::default() };
        self.client.admin().undelete_topic(request).await.unwrap();
    }

    async fn compact(&self) {
        let admin = self.client.admin();
        for topic in TOPICS {
            let end = admin.compact_partition(topic, PartitionIndex(0)).await.unwrap();
            let erased = async || {
                admin.describe_compaction(topic, PartitionIndex(0)).await.unwrap().replicas[0]
                    .erased_below_offset
            };
            eventually("the pass ends", async || erased().await >= end.0).await;
        }
    }

    async fn log_start(&self, topic: &str) -> Option<i64> {
        let mut log = LogServiceClient::new(self.nodes[0].grpc().await);
        bounds(&mut log, topic, 0).await.ok().map(|(start, _)| start)
    }

    /// Returns `None` during an election.
    async fn read(&self, topic: &str) -> Option<Vec<String>> {
        let (mut offset, mut values) = (self.log_start(topic).await?, Vec::new());
        let mut log = LogServiceClient::new(self.nodes[0].grpc().await);
        loop {
            // One batch at a time, so that no response has a record together with its marker.
            let request = v1::FetchRequest {
                max_bytes: 1,
                format: v1::RecordFormat::Records.into(),
                ..support::fetch(topic, 0, offset)
            };
            let data = support::data(log.fetch(request).await.ok()?.into_inner().results.remove(0)).ok()?;
            values
                .extend(data.records.iter().map(|record| String::from_utf8_lossy(record.value()).into_owned()));
            if data.next_offset == std::mem::replace(&mut offset, data.next_offset) {
                return Some(values);
            }
        }
    }

    async fn until_read(&self, expected: &[&str]) {
        for topic in TOPICS {
            let values = soon("the records are readable", async {
                loop {
                    match self.read(topic).await {
                        Some(values) if values.len() >= expected.len() => return values,
                        _ => sleep(Duration::from_millis(20)).await,
                    }
                }
            });
            assert_eq!(values.await, expected, "{topic}");
        }
    }
}

/// Returns once both topics have stored the value.
async fn write<'a>(producer: &'a mut TransactionalProducer, value: &'static str) -> Transaction<'a> {
    let mut transaction = producer.begin().await.unwrap();
    for topic in TOPICS {
        transaction.send(topic, ProducerRecord::key_value("key", value)).await.unwrap().await.unwrap();
    }
    transaction
}

#[tokio::test]
async fn an_open_transaction_holds_readers_back_until_it_is_dropped() {
    let scene = Scene::new(1, &[]).await;
    let (mut producer, mut other) = (scene.producer(ID).await, scene.producer("other").await);
    write(&mut producer, "first").await.commit().await.unwrap();
    write(&mut producer, "aborted").await.abort().await.unwrap();
    let open = write(&mut producer, "dropped").await;
    write(&mut other, "second").await.commit().await.unwrap();
    scene.until_read(&["first"]).await;

    drop(open);

    scene.until_read(&["first", "second"]).await;
    write(&mut producer, "third").await.commit().await.unwrap();
    scene.until_read(&["first", "second", "third"]).await;
}

#[tokio::test]
async fn records_behind_an_open_transaction_count_as_lag_and_a_reset_can_skip_them() {
    let scene = Scene::new(1, &[]).await;
    let (mut producer, mut other) = (scene.producer(ID).await, scene.producer("other").await);
    let _open = write(&mut producer, "open").await;
    write(&mut other, "behind").await.commit().await.unwrap();
    // This waits for the markers.
    scene.producer("other").await;

    let admin = scene.client.admin();
    for (offset, lag) in [(0, 3), (3, 0)] {
        let reset = [(TopicPartition::new(TOPICS[0], PartitionIndex(0)), Offset(offset))];
        admin.reset_offsets("readers", &reset).await.unwrap().remove(0).unwrap();
        let described = admin.describe_group("readers", true).await.unwrap().partitions.remove(0);
        assert_eq!((described.lag, described.high_watermark), (Some(lag), Some(Offset(3))));

        let fetched = scene.nodes[0].log().await.fetch(support::fetch(TOPICS[0], 0, offset)).await.unwrap();
        let data = support::data(fetched.into_inner().results.remove(0)).unwrap();
        assert_eq!((data.next_offset, data.high_watermark), (offset, offset), "the reader is at its end");
        assert_eq!(data.held_back, lag);
    }
}

#[tokio::test]
async fn the_age_of_the_next_record_is_found_behind_aborted_records_and_markers() {
    let scene = Scene::new(1, &[]).await;
    let mut producer = scene.producer(ID).await;
    write(&mut producer, "aborted").await.abort().await.unwrap();
    write(&mut producer, "next").await.commit().await.unwrap();
    scene.until_read(&["next"]).await;

    let timestamp = scene.client.admin().timestamp_at(TOPICS[0], PartitionIndex(0), Offset(0)).await;

    assert!(timestamp.unwrap().is_some());
}

#[tokio::test]
async fn a_kafka_consumer_reaches_an_open_transaction_after_compaction_has_removed_the_marker_before_it() {
    let scene = Scene::new(1, &[("cleanup.policy", "compact"), ("delete.retention.ms", "0")]).await;
    let mut producer = scene.producer(ID).await;
    write(&mut producer, "committed").await.commit().await.unwrap();
    let _open = write(&mut producer, "open").await;
    scene.compact().await;
    let mut kafka = KafkaClient::connect(&scene.nodes[0]).await;

    eventually("the marker is removed", async || {
        position_after_marker(&mut kafka, READ_UNCOMMITTED).await == Some(Offset(3))
    })
    .await;

    eventually("the consumer reaches the last stable offset", async || {
        position_after_marker(&mut kafka, READ_COMMITTED).await == Some(Offset(2))
    })
    .await;
}

/// Fetches from offset 1, and returns the offset after the first batch.
async fn position_after_marker(kafka: &mut KafkaClient, isolation_level: i8) -> Option<Offset> {
    let partitions =
        vec![FetchPartition { fetch_offset: 1, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPICS[0].into(), partitions, ..Default::default() }];
    let request = FetchRequest { isolation_level, topics, ..Default::default() };
    let fetched: FetchResponse = kafka.call_version(Api::Fetch, 12, &request).await;
    let bytes = fetched.responses[0].partitions[0].records.as_ref()?.0.first()?.clone();
    let batch = split_compacted_batches(bytes).next()?.unwrap();
    batch.verify().unwrap();
    Some(batch.next_offset())
}

#[tokio::test]
async fn a_successor_aborts_the_open_transaction_and_fences_its_producer() {
    let scene = Scene::new(1, &[]).await;
    let mut zombie = scene.producer(ID).await;
    let open = write(&mut zombie, "zombie").await;

    let mut successor = scene.producer(ID).await;

    open.commit().await.unwrap_err();
    write(&mut successor, "successor").await.commit().await.unwrap();
    scene.until_read(&["successor"]).await;
}

#[test]
fn a_transaction_ends_by_its_timeout_and_cannot_be_committed_afterwards() {
    live(async {
        let node = Simulated::with_running_clock(|config| config).await;
        for topic in TOPICS {
            node.create(topic, 1).await;
        }
        let scene = Scene { client: node.client(seeded(2)), nodes: vec![node] };
        let mut config = TransactionConfig::new(ID);
        config.timeout = Duration::from_secs(3);
        let mut slow = scene.client.transactional_producer(config).await.unwrap();
        let began = Instant::now();
        let open = write(&mut slow, "late").await;

        write(&mut scene.producer("other").await, "other").await.commit().await.unwrap();
        scene.until_read(&["other"]).await;
        assert!((3..10).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());

        assert!(matches!(open.commit().await, Err(ClientError::TransactionFailed(_))));
        write(&mut slow, "again").await.commit().await.unwrap();
        scene.until_read(&["other", "again"]).await;
    });
}

#[tokio::test]
async fn open_transactions_outlive_a_node() {
    const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let mut scene = Scene::new(3, &[]).await;
    let (mut producers, mut open) = (Vec::new(), Vec::new());
    for id in IDS {
        producers.push(scene.producer(id).await);
    }
    for (producer, id) in producers.iter_mut().zip(IDS) {
        open.push(write(producer, id).await);
    }

    scene.nodes.remove(0).stop().await;

    for transaction in open.into_iter().step_by(2) {
        transaction.commit().await.unwrap();
    }
    scene.until_read(&["a", "c", "e", "g"]).await;
}

#[tokio::test]
async fn a_large_aborted_transaction_stays_hidden_after_a_restart_and_the_loss_of_its_beginning() {
    let mut scene = Scene::new(1, &[("segment.bytes", "100000")]).await;
    let mut producer = scene.producer(ID).await;
    let mut large = producer.begin().await.unwrap();
    for topic in TOPICS.repeat(8) {
        large.send(topic, ProducerRecord::value(vec![b'x'; 300_000])).await.unwrap().await.unwrap();
    }
    large.abort().await.unwrap();
    write(&mut producer, "kept").await.commit().await.unwrap();
    scene.until_read(&["kept"]).await;

    scene.set("retention.bytes", "2000000").await;
    soon("retention deletes a segment", async { while scene.log_start(TOPICS[0]).await == Some(0) {} }).await;
    scene.nodes = vec![scene.nodes.remove(0).restart().await];

    scene.until_read(&["kept"]).await;
}

#[tokio::test]
async fn compaction_erases_aborted_values_and_lets_only_committed_ones_supersede_others() {
    let scene = Scene::new(1, &[("cleanup.policy", "compact"), ("delete.retention.ms", "0")]).await;
    let mut producer = scene.producer(ID).await;
    for value in ["superseded", "current"] {
        write(&mut producer, value).await.commit().await.unwrap();
    }
    write(&mut producer, "a secret").await.abort().await.unwrap();
    let open = write(&mut producer, "open").await;

    scene.compact().await;

    scene.until_read(&["current"]).await;
    open.commit().await.unwrap();
    // This waits for the markers.
    scene.producer(ID).await;
    scene.compact().await;
    scene.until_read(&["open"]).await;
    let directory = scene.nodes.into_iter().next().unwrap().stop().await;
    for (path, bytes) in contents(directory.path()) {
        assert!(!String::from_utf8_lossy(&bytes).contains("a secret"), "{}", path.display());
    }
}

#[tokio::test]
async fn groups_and_queues_get_only_committed_records_and_reach_the_end_of_the_log() {
    let scene = Scene::new(1, &[]).await;
    let (mut producer, mut queues) = (scene.producer(ID).await, queues(&scene.nodes[0]).await);
    for value in ["first", "second"] {
        write(&mut producer, value).await.commit().await.unwrap();
        write(&mut producer, "aborted").await.abort().await.unwrap();
    }

    let mut consumer =
        scene.client.group_consumer(GroupConsumerConfig::new("readers", [TOPICS[0]]), ()).unwrap();
    create(&mut queues, TOPICS[1], "").await;
    let mut taker = Taker::start(&mut queues, TOPICS[1], 1).await;
    for value in ["first", "second"] {
        assert_eq!(consumer.next().await.unwrap().record.value.unwrap(), value);
        let message = taker.next().await;
        assert_eq!(body(&message), value);
        taker.finish(&message).await;
    }
    consumer.commit().await.unwrap();
    assert_eq!(scene.client.admin().describe_group("readers", true).await.unwrap().partitions[0].lag, Some(0));
    soon("the queue is empty", async { while !scene.client.queue(TOPICS[1]).is_empty().await.unwrap() {} })
        .await;

    let _open = write(&mut producer, "open").await;
    let (mut member, mut shared) = (Member::join(&scene.nodes[0], "a", TOPICS[0]).await, Vec::new());
    while shared.len() < 2 {
        shared.extend(member.receive().await.into_iter().map(|(_, offset, _)| offset));
    }
    assert_eq!(shared, [0, 4]);
}

#[tokio::test]
async fn transactions_that_end_while_their_topics_are_deleted_keep_their_outcomes_over_a_restart() {
    const IDS: [&str; 3] = ["committed", "aborted", "fenced"];
    let mut scene = Scene::new(1, &[]).await;
    let mut first = scene.producer(IDS[0]).await;
    let (mut second, mut third) = (scene.producer(IDS[1]).await, scene.producer(IDS[2]).await);
    let committed = write(&mut first, IDS[0]).await;
    let (aborted, _fenced) = (write(&mut second, IDS[1]).await, write(&mut third, IDS[2]).await);
    for topic in TOPICS {
        scene.delete(topic).await;
    }
    committed.commit().await.unwrap();
    aborted.abort().await.unwrap();
    for id in IDS {
        // This waits until the transaction is complete.
        scene.producer(id).await;
    }

    let node = TestNode::start_in(scene.nodes.remove(0).stop().await, busy_upkeep).await;
    until_healthy(&node, 1).await;
    scene =
        Scene { client: Client::connect([node.node.grpc_address().to_string()]).unwrap(), nodes: vec![node] };
    for topic in TOPICS {
        scene.undelete(topic).await;
    }

    write(&mut scene.producer(IDS[1]).await, "next").await.commit().await.unwrap();
    scene.until_read(&["committed", "next"]).await;
}
