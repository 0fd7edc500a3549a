//! Tests the erasure of a key from a keyed topic: it leaves all files, and no other key loses a record.

use highwater_client::{
    Client, ClientError, KeyedTopic, Offset, PartitionIndex, ProducerConfig, ProducerRecord, StartPosition, v1,
};
use highwater_harness::{eventually, soon};
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_records::Batch;
use highwater_server::NodeConfig;
use highwater_types::{NodeId, TimestampMs};
use tempfile::TempDir;

use crate::support::{self, TestNode, busy_upkeep, code, contents, log_files, once_led, until_healthy};

const TOPIC: &str = "accounts";
const SECRET: &str = "a secret";
const EVENTS: usize = 5;
const OTHERS: [&str; 2] = ["bob", "eve"];

struct Scene {
    nodes: Vec<TestNode>,
    topic_id: String,
}

async fn start(id: u64, directory: TempDir, seeds: Vec<String>) -> TestNode {
    TestNode::start_in(directory, |config| NodeConfig { node: NodeId(id), seeds, ..busy_upkeep(config) }).await
}

fn has_secret(directory: &TempDir) -> bool {
    contents(directory.path()).values().any(|bytes| String::from_utf8_lossy(bytes).contains(SECRET))
}

fn erase_request(key: &'static str, expected_offset: Option<i64>) -> v1::EraseKeyRequest {
    v1::EraseKeyRequest {
        topic: TOPIC.to_owned(),
        key: Some(key.into()),
        expected_offset,
        ..Default::default()
    }
}

impl Scene {
    /// Gives three keys their events, in shared batches. Those of ada are secret, and one of bob is a tombstone.
    async fn new(count: u8) -> Self {
        let mut nodes: Vec<TestNode> = Vec::new();
        for id in 1..=count.into() {
            let seeds = nodes.iter().map(|node| node.node.grpc_address().to_string()).collect();
            nodes.push(start(id, tempfile::tempdir().unwrap(), seeds).await);
        }
        until_healthy(&nodes[0], count.into()).await;
        let settings = [("keyed", "true"), ("segment.bytes", "300"), ("delete.retention.ms", "0")];
        let topic_id = nodes[0].create_replicated(TOPIC, 1, count.into(), &settings).await;
        let scene = Self { nodes, topic_id };
        let producer = scene.client().producer(ProducerConfig::default()).unwrap();
        for event in 0..EVENTS {
            let of_bob = if event == 1 {
                ProducerRecord::tombstone("bob")
            } else {
                ProducerRecord::key_value("bob", "kept")
            };
            for record in
                [of_bob, ProducerRecord::key_value("ada", SECRET), ProducerRecord::key_value("eve", "kept")]
            {
                producer.send(TOPIC, record).await.unwrap();
            }
            producer.flush().await.unwrap();
        }
        scene
    }

    /// A restarted node has new ports, so each use gets a new client.
    fn client(&self) -> Client {
        Client::connect([self.nodes[0].node.grpc_address().to_string()]).unwrap()
    }

    async fn topic(&self) -> KeyedTopic {
        self.client().keyed_topic(TOPIC).await.unwrap()
    }

    async fn set(&self, name: &str, value: &str) {
        let set = [(name.to_owned(), value.to_owned())].into();
        let request = v1::AlterTopicConfigsRequest { topic: TOPIC.to_owned(), set, ..Default::default() };
        self.client().admin().alter_topic_configs(request).await.unwrap();
    }

    async fn until_erased(&self, eraser: Offset) {
        let admin = self.client().admin();
        eventually("the running replicas have erased", async || {
            let replicas =
                admin.describe_compaction(TOPIC, PartitionIndex(0)).await.unwrap_or_default().replicas;
            replicas.iter().filter(|it| it.keys_erased_below_offset > eraser.0).count() == self.nodes.len()
        })
        .await;
    }

    /// Returns the keys of all committed records, without the index.
    async fn stored_keys(&self) -> Vec<String> {
        let mut records = RecordServiceClient::new(self.nodes[0].connect().await);
        let (mut request, mut keys) =
            (v1::ReadRequest { topic: TOPIC.to_owned(), ..Default::default() }, Vec::new());
        loop {
            let page = once_led(async || records.read(request.clone()).await).await;
            keys.extend(page.records.into_iter().map(|it| String::from_utf8(it.key.unwrap().into()).unwrap()));
            if page.is_at_end {
                return keys;
            }
            request.cursor = page.cursor;
        }
    }

    async fn assert_only_ada_is_gone(&self) {
        assert_eq!(self.stored_keys().await, [&OTHERS.repeat(EVENTS)[..], &["ada"]].concat());
        let topic = self.topic().await;
        for key in OTHERS {
            assert_eq!(topic.history(key).await.unwrap().records.len(), EVENTS);
        }
    }

    async fn lead(&self, to_node_id: u64) {
        let request = v1::TransferLeaderRequest { topic: TOPIC.to_owned(), to_node_id, ..Default::default() };
        eventually("the node leads", async || {
            self.nodes[0].admin().await.transfer_leader(request.clone()).await.is_ok()
        })
        .await;
    }

    async fn assert_no_file_has_a_secret(self) {
        for node in self.nodes {
            assert!(!has_secret(&node.stop().await));
        }
    }
}

#[tokio::test]
async fn watchers_and_conditions_see_at_once_that_a_key_is_gone_and_a_late_attempt_erases_nothing_new() {
    let scene = Scene::new(1).await;
    let (topic, mut admin) = (scene.topic().await, scene.nodes[0].admin().await);
    // This keeps the cleaner from finishing, so the reads below cannot depend on it.
    let set = [("log.cleaner.io.max.bytes.per.second".to_owned(), "1".to_owned())].into();
    admin.alter_cluster_settings(v1::AlterClusterSettingsRequest { set, ..Default::default() }).await.unwrap();
    let before = topic.history("ada").await.unwrap().next_offset;
    let mut watch = topic.watch("ada", StartPosition::Offset(before)).await.unwrap();
    assert_eq!(code(&admin.erase_key(erase_request("ada", Some(2))).await.unwrap_err()), "OFFSET_MISMATCH");

    let (seen, erased) = tokio::join!(soon("the watcher hears", watch.next_record()), topic.erase("ada"));
    assert!(seen.unwrap().is_erasure() && erased.unwrap().had_records);
    let again = admin.erase_key(erase_request("ada", Some(before.0))).await.unwrap().into_inner();
    assert_eq!((again.offset, again.had_records), (Some(before.0), false));
    assert_eq!(topic.history("ada").await.unwrap().records, []);
    assert_eq!(topic.latest("ada").await.unwrap().value(), None);

    let write = async |since| topic.write_if_unchanged(since, [ProducerRecord::key_value("ada", "new")]).await;
    assert!(matches!(write(before).await, Err(ClientError::Conflict { .. })));
    let created = write(Offset::ZERO).await.unwrap().offset;
    assert!(matches!(write(Offset::ZERO).await, Err(ClientError::Conflict { .. })));
    let late = admin.erase_key(erase_request("ada", Some(before.0))).await;
    assert_eq!(code(&late.unwrap_err()), "OFFSET_MISMATCH");
    topic.erase("eve").await.unwrap();
    let records = topic.history_since("ada", Offset::ZERO).await.unwrap().records;
    assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset)), [before, created]);
    assert_eq!(topic.erase("nobody").await.unwrap().offset, None);
}

#[tokio::test]
async fn a_key_leaves_all_replicas_without_a_further_call_and_one_that_was_away_never_serves_it() {
    let mut scene = Scene::new(3).await;
    scene.lead(3).await;
    let away = scene.nodes.pop().unwrap().stop().await;
    let eraser = scene.topic().await.erase("ada").await.unwrap().offset.unwrap();
    eventually("the records are removed", async || scene.stored_keys().await.len() == 2 * EVENTS + 1).await;
    assert!(has_secret(&away));
    scene.nodes.push(start(3, away, Vec::new()).await);
    scene.lead(3).await;
    assert_eq!(scene.topic().await.history_since("ada", Offset::ZERO).await.unwrap().records.len(), 1);
    scene.until_erased(eraser).await;
    scene.assert_only_ada_is_gone().await;
    scene.assert_no_file_has_a_secret().await;
}

#[tokio::test]
async fn a_damaged_segment_is_repaired_from_replicas_that_have_erased_a_key() {
    let mut scene = Scene::new(3).await;
    scene.lead(3).await;
    let segments = scene.nodes[2].partition_directory(&scene.topic_id, 0);
    let directory = scene.nodes.pop().unwrap().stop().await;
    let oldest = log_files(&segments).remove(0);
    let mut bytes = std::fs::read(&oldest).unwrap();
    bytes[70] ^= 1;
    std::fs::write(oldest, bytes).unwrap();
    let eraser = scene.topic().await.erase("ada").await.unwrap().offset.unwrap();
    scene.until_erased(eraser).await;
    scene.nodes.push(start(3, directory, Vec::new()).await);
    scene.until_erased(eraser).await;
    scene.lead(3).await;
    scene.assert_only_ada_is_gone().await;
    scene.assert_no_file_has_a_secret().await;
}

#[tokio::test]
async fn aborted_records_of_the_key_are_erased_too_and_those_of_other_keys_stay_aborted() {
    let scene = Scene::new(1).await;
    let channel = scene.nodes[0].connect().await;
    let (mut records, mut transactions) =
        (RecordServiceClient::new(channel.clone()), TransactionServiceClient::new(channel));
    let init = v1::InitTransactionsRequest { transactional_id: "teller".to_owned(), timeout_ms: 60_000 };
    let transaction = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    let token = records
        .init_writer(v1::InitWriterRequest { topic: TOPIC.to_owned() })
        .await
        .unwrap()
        .into_inner()
        .token;
    let record = |(key, value): (&'static str, &'static str)| v1::NewRecord {
        key: Some(key.into()),
        value: Some(value.into()),
        ..Default::default()
    };
    let aborted = [("joe", SECRET), ("bob", "aborted")].map(record).into();
    let write = v1::WriteRequest {
        topic: TOPIC.to_owned(),
        records: aborted,
        token,
        transaction: transaction.clone(),
        ..Default::default()
    };
    records.write(write).await.unwrap();
    let mut admin = scene.nodes[0].admin().await;
    admin.erase_key(erase_request("ada", None)).await.unwrap();
    transactions.end_transaction(v1::EndTransactionRequest { transaction, commit: false }).await.unwrap();

    let erased = scene.topic().await.erase("joe").await.unwrap();
    assert!(!erased.had_records);
    scene.until_erased(erased.offset.unwrap()).await;
    assert_eq!(scene.stored_keys().await, [&OTHERS.repeat(EVENTS)[..], &["ada", "joe"]].concat());
    scene.assert_no_file_has_a_secret().await;
}

#[tokio::test]
async fn a_topic_that_is_compacted_after_an_erasure_loses_all_superseded_records_and_keeps_the_eraser_like_a_tombstone()
 {
    let scene = Scene::new(1).await;
    let eraser = scene.topic().await.erase("ada").await.unwrap().offset.unwrap();
    scene.until_erased(eraser).await;
    scene
        .topic()
        .await
        .write_if_unchanged(Offset::ZERO, [ProducerRecord::key_value("ada", "new")])
        .await
        .unwrap();
    scene.set("delete.retention.ms", "3600000").await;
    scene.set("cleanup.policy", "compact").await;
    eventually("each key has one value", async || {
        let _ = scene.client().admin().compact_partition(TOPIC, PartitionIndex(0)).await;
        scene.stored_keys().await == ["bob", "eve", "ada", "ada"]
    })
    .await;
    scene.set("delete.retention.ms", "0").await;
    eventually("the eraser is dropped", async || scene.stored_keys().await == ["bob", "eve", "ada"]).await;
}

#[tokio::test]
async fn a_producer_can_neither_erase_nor_hide_a_key_by_sending_an_eraser() {
    let scene = Scene::new(1).await;
    let forged = Batch::of_eraser(b"eve", TimestampMs(1)).unwrap();
    scene.nodes[0].log().await.produce(support::produce(TOPIC, 0, forged.into_bytes())).await.unwrap();
    let eraser = scene.topic().await.erase("ada").await.unwrap().offset.unwrap();
    scene.until_erased(eraser).await;
    assert_eq!(scene.stored_keys().await, [&OTHERS.repeat(EVENTS)[..], &["eve", "ada"]].concat());
    assert_eq!(scene.topic().await.history("eve").await.unwrap().records.len(), EVENTS + 1);
}

#[tokio::test]
async fn a_request_without_a_key_or_for_a_topic_that_is_not_keyed_is_refused() {
    let scene = Scene::new(1).await;
    scene.nodes[0].create("plain", 1, &[]).await;
    for (request, cause) in [
        (v1::EraseKeyRequest { key: None, ..erase_request("", None) }, "name the key"),
        (v1::EraseKeyRequest { topic: "plain".to_owned(), ..erase_request("ada", None) }, "is not keyed"),
    ] {
        let refusal = scene.nodes[0].admin().await.erase_key(request).await.unwrap_err();
        assert!(refusal.message().contains(cause), "{refusal}");
    }
}
