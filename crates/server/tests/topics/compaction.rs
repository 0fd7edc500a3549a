//! Tests compacted topics: no key returns after an absence or a repair.

use highwater_client::{Client, PartitionIndex, ProducerConfig, ProducerRecord, v1};
use highwater_harness::{eventually, soon, until};
use highwater_server::NodeConfig;
use highwater_storage::layout;
use highwater_types::NodeId;
use tempfile::TempDir;

use crate::support::share_member::Member;
use crate::support::work_queues::{Taker, create, queues, until_length};
use crate::support::{self, TestNode, busy_upkeep, contents, log_files, until_healthy, with_kafka};

const TOPIC: &str = "users";
const PARTITION: PartitionIndex = PartitionIndex(0);
const KEYS: usize = 60;

struct Scene {
    nodes: Vec<TestNode>,
    client: Client,
    topic_id: String,
}

async fn start(id: u64, directory: TempDir, seeds: Vec<String>) -> TestNode {
    TestNode::start_in(directory, |config| NodeConfig {
        node: NodeId(id),
        seeds,
        ..with_kafka(busy_upkeep(config))
    })
    .await
}

impl Scene {
    /// Sets all keys. Each third one has a secret value.
    async fn new(count: u8, settings: &[(&str, &str)]) -> Self {
        let mut nodes: Vec<TestNode> = Vec::new();
        for id in 1..=count.into() {
            let seeds = nodes.iter().map(|node| node.node.grpc_address().to_string()).collect();
            nodes.push(start(id, tempfile::tempdir().unwrap(), seeds).await);
        }
        until_healthy(&nodes[0], count.into()).await;
        let settings = [&[("cleanup.policy", "compact"), ("delete.retention.ms", "0")], settings].concat();
        let topic_id = nodes[0].create_replicated(TOPIC, 1, count.into(), &settings).await;
        let scene = Self {
            client: Client::connect([nodes[0].node.grpc_address().to_string()]).unwrap(),
            nodes,
            topic_id,
        };
        let value = |key| if key % 3 == 0 { "a secret" } else { "kept" };
        scene.send((0..KEYS).map(|key| ProducerRecord::key_value(key.to_string(), value(key)))).await;
        scene
    }

    async fn send(&self, records: impl Iterator<Item = ProducerRecord>) {
        let producer = self.client.producer(ProducerConfig::default()).unwrap();
        for record in records {
            producer.send(TOPIC, record).await.unwrap();
        }
        producer.close().await.unwrap();
    }

    async fn delete_secrets(&self) {
        let tombstones = (0..KEYS).step_by(3).map(|key| ProducerRecord::tombstone(key.to_string()));
        self.send(tombstones.chain([ProducerRecord::key_value("1", "kept")])).await;
    }

    async fn erase(&self) {
        eventually("the running replicas have erased", async || {
            let admin = self.client.admin();
            let Ok(below) = admin.compact_partition(TOPIC, PARTITION).await else { return false };
            let replicas = admin.describe_compaction(TOPIC, PARTITION).await.unwrap_or_default().replicas;
            replicas.iter().filter(|replica| replica.erased_below_offset >= below.0).count() == self.nodes.len()
        })
        .await;
    }

    async fn fetch(&self) -> Result<v1::RecordData, String> {
        let request =
            v1::FetchRequest { format: v1::RecordFormat::Records.into(), ..support::fetch(TOPIC, 0, 0) };
        support::data(self.nodes[0].log().await.fetch(request).await.unwrap().into_inner().results.remove(0))
    }

    async fn until_tombstones_are_gone(&self) {
        let is_clean = |data: v1::RecordData| {
            data.next_offset == data.high_watermark && data.records.len() == KEYS * 2 / 3
        };
        eventually("only the kept values are left", async || self.fetch().await.is_ok_and(is_clean)).await;
    }

    async fn set(&self, name: &str, value: &str) {
        let set = [(name.to_owned(), value.to_owned())].into();
        let request = v1::AlterTopicConfigsRequest { topic: TOPIC.to_owned(), set, ..Default::default() };
        self.client.admin().alter_topic_configs(request).await.unwrap();
    }

    async fn read_from(&self, to_node_id: u64) {
        let request = v1::TransferLeaderRequest { topic: TOPIC.to_owned(), to_node_id, ..Default::default() };
        eventually("the node leads", async || {
            self.nodes[0].admin().await.transfer_leader(request.clone()).await.is_ok()
        })
        .await;

        // A restarted node has new ports. The scene's client knows the old ones, which another test may have by now.
        let client = Client::connect([self.nodes[0].node.grpc_address().to_string()]).unwrap();
        let table = soon("the table is read", client.table(TOPIC)).await.unwrap();
        let values: Vec<_> = table.records().map(|row| row.record.value.clone().unwrap()).collect();
        assert_eq!(values, vec!["kept"; KEYS * 2 / 3], "node {to_node_id}");
    }
}

#[tokio::test]
async fn a_replica_that_has_missed_the_whole_life_of_tombstones_serves_and_stores_no_deleted_value() {
    let mut scene = Scene::new(3, &[]).await;
    scene.erase().await;
    let away = scene.nodes.pop().unwrap().stop().await;
    scene.delete_secrets().await;
    scene.erase().await;
    scene.until_tombstones_are_gone().await;
    let has_secret = |directory: &TempDir| {
        contents(directory.path()).values().any(|bytes| String::from_utf8_lossy(bytes).contains("a secret"))
    };
    assert!(has_secret(&away));
    scene.nodes.push(start(3, away, Vec::new()).await);
    scene.read_from(3).await;
    scene.erase().await;
    for node in scene.nodes {
        assert!(!has_secret(&node.stop().await));
    }
}

#[tokio::test]
async fn the_maximum_lag_compacts_an_idle_topic_and_a_lost_history_file_is_fetched_again() {
    let mut scene = Scene::new(3, &[("max.compaction.lag.ms", "1")]).await;
    scene.delete_secrets().await;
    scene.until_tombstones_are_gone().await;
    let history = scene.nodes[2].partition_directory(&scene.topic_id, 0).join("history");
    scene.erase().await;
    let directory = scene.nodes.pop().unwrap().stop().await;
    std::fs::remove_file(log_files(&history).remove(0)).unwrap();
    scene.nodes.push(start(3, directory, Vec::new()).await);
    eventually("it is repaired", async || {
        scene.nodes[2].http("/metrics").await.1.contains("highwater_repaired_segments_total 1")
    })
    .await;
    scene.read_from(3).await;
}

#[tokio::test]
async fn with_both_policies_retention_deletes_compacted_records_and_their_files() {
    let scene = Scene::new(3, &[("cleanup.policy", "compact,delete")]).await;
    scene.erase().await;
    let files = || {
        scene
            .nodes
            .iter()
            .flat_map(|node| log_files(&node.partition_directory(&scene.topic_id, 0).join("history")))
            .count()
    };
    assert_eq!(files(), 3);
    scene.set("retention.ms", "1").await;
    until("the files are deleted", || files() == 0).await;
    assert_eq!(soon("the table is read", scene.client.table(TOPIC)).await.unwrap().records().len(), 0);
}

#[tokio::test]
async fn share_groups_and_queues_skip_a_large_gap_at_once() {
    const UPDATES: i64 = 100_000;
    let scene = Scene::new(1, &[]).await;
    scene.send((0..UPDATES).map(|_| ProducerRecord::key_value("1", ""))).await;
    scene.erase().await;

    let mut expected: Vec<_> = (0..KEYS as i64).filter(|offset| *offset != 1).collect();
    expected.push(KEYS as i64 + UPDATES - 1);

    let (mut member, mut received) = (Member::join(&scene.nodes[0], "a", TOPIC).await, Vec::new());
    while received.len() < expected.len() {
        received.extend(member.receive().await.into_iter().map(|(_, offset, _)| offset));
    }
    assert_eq!(received, expected);

    let mut queues = queues(&scene.nodes[0]).await;
    create(&mut queues, TOPIC, "").await;
    let mut taker = Taker::start(&mut queues, TOPIC, 1).await;
    for offset in expected {
        let message = taker.next().await;
        assert_eq!(message.offset, offset);
        taker.finish(&message).await;
    }
}

#[tokio::test]
async fn a_damaged_segment_that_the_others_have_compacted_is_replaced_by_their_records() {
    let mut scene = Scene::new(3, &[("segment.bytes", "200"), ("min.compaction.lag.ms", "3600000")]).await;
    scene.delete_secrets().await;
    scene.read_from(3).await;
    let segments = scene.nodes[2].partition_directory(&scene.topic_id, 0);
    let directory = scene.nodes.pop().unwrap().stop().await;
    let oldest = log_files(&segments).remove(0);
    let mut bytes = std::fs::read(&oldest).unwrap();
    bytes[70] ^= 1;
    std::fs::write(oldest, bytes).unwrap();
    scene.set("min.compaction.lag.ms", "0").await;
    scene.erase().await;
    scene.nodes.push(start(3, directory, Vec::new()).await);
    scene.erase().await;
    scene.read_from(3).await;
}

#[tokio::test]
async fn a_deleted_topic_leaves_the_journal_even_if_the_node_stops_in_between() {
    let mut scene = Scene::new(1, &[("file.delete.delay.ms", "0")]).await;
    let node = scene.nodes.remove(0);
    let data = node.directory.path().join("data");
    let files = data.join(layout::TOPICS).join(&scene.topic_id);
    until("the topic has files", || files.exists()).await;
    let request = v1::DeleteTopicRequest { topic: TOPIC.to_owned(), topic_id: String::new() };
    scene.client.admin().delete_topic(request).await.unwrap();
    until("its files are deleted", || !files.exists()).await;

    let node = start(1, node.stop().await, Vec::new()).await;
    until("the journal is erased", || !data.join(layout::ERASURE_DUE).exists()).await;
    let directory = node.stop().await;
    for (file, bytes) in contents(directory.path()) {
        assert!(!String::from_utf8_lossy(&bytes).contains("a secret"), "{}", file.display());
    }
}

#[tokio::test]
async fn the_last_records_reach_across_a_gap() {
    let scene = Scene::new(1, &[]).await;
    scene.send((0..100).map(|_| ProducerRecord::key_value("1", ""))).await;
    scene.erase().await;
    let starts = scene.client.admin().offsets_of_last_records(TOPIC, &[PARTITION], 3).await.unwrap();
    assert_eq!(starts[0].0, KEYS as i64 - 2);
}

#[tokio::test]
async fn messages_that_were_compacted_while_they_waited_push_none_out_of_their_queue() {
    const LIMIT: u64 = KEYS as u64 + 10;
    let scene = Scene::new(1, &[("min.compaction.lag.ms", "3600000")]).await;
    scene.send((0..10).map(|_| ProducerRecord::key_value("9", ""))).await;
    let mut queues = queues(&scene.nodes[0]).await;
    let request = v1::CreateQueueRequest {
        name: TOPIC.to_owned(),
        max_messages: Some(LIMIT),
        overflow: v1::QueueOverflow::DropOldest.into(),
        ..Default::default()
    };
    queues.create_queue(request).await.unwrap();
    until_length(&mut queues, TOPIC, LIMIT, 0).await;
    scene.set("min.compaction.lag.ms", "0").await;
    eventually("ten messages are removed", async || {
        scene.erase().await;
        scene.fetch().await.is_ok_and(|data| data.records.len() == KEYS)
    })
    .await;

    scene.send((KEYS..KEYS + 11).map(|key| ProducerRecord::key_value(key.to_string(), ""))).await;
    until_length(&mut queues, TOPIC, LIMIT, 0).await;
    let mut taker = Taker::start(&mut queues, TOPIC, 1).await;
    assert_eq!(taker.next().await.offset, 1, "only one message was too many");
}
