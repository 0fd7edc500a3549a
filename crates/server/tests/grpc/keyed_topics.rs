//! Tests keyed topics with a generated client.

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_records::{BatchBuilder, partition_for_key};
use highwater_types::{Clock as _, SystemClock};
use tonic::Status;

use crate::support::clusters::leader;
use crate::support::{TestNode, busy_upkeep, code, describe, once_led, produce, three_nodes};

const TOPIC: &str = "accounts";
const KEYED: (&str, &str) = ("keyed", "true");
const MISMATCH: &str = "OFFSET_MISMATCH";

async fn new_token(node: &TestNode) -> String {
    let mut client = RecordServiceClient::new(node.connect().await);
    let request = v1::InitWriterRequest { topic: TOPIC.to_owned() };
    client.init_writer(request).await.unwrap().into_inner().token
}

fn event(key: &str, value: Option<&str>, since: Option<i64>) -> v1::WriteRequest {
    let (key, value) = (Some(key.to_owned().into()), value.map(|value| value.to_owned().into()));
    v1::WriteRequest {
        topic: TOPIC.to_owned(),
        records: vec![v1::NewRecord { key, value, ..Default::default() }],
        expected_offset: since,
        per_key: since.is_some(),
        ..Default::default()
    }
}

async fn write(node: &TestNode, request: v1::WriteRequest) -> Result<i64, String> {
    let mut client = RecordServiceClient::new(node.connect().await);
    let written = soon("the write", client.write(request)).await;
    written.map(|response| response.into_inner().offsets[0]).map_err(|status| code(&status))
}

fn history(key: &str) -> v1::ReadRequest {
    let partition_of_key = Some(key.to_owned().into());
    v1::ReadRequest { topic: TOPIC.to_owned(), partition_of_key, only_key: true, ..Default::default() }
}

fn latest(key: &str) -> v1::ReadRequest {
    v1::ReadRequest { only_latest: true, ..history(key) }
}

fn after(page: &v1::ReadResponse, wait_ms: u32) -> v1::ReadRequest {
    v1::ReadRequest { topic: TOPIC.to_owned(), cursor: page.cursor.clone(), wait_ms, ..Default::default() }
}

async fn try_read(node: &TestNode, request: v1::ReadRequest) -> Result<v1::ReadResponse, Status> {
    let mut client = RecordServiceClient::new(node.connect().await);
    soon("the read", client.read(request)).await.map(tonic::Response::into_inner)
}

async fn read(node: &TestNode, request: v1::ReadRequest) -> v1::ReadResponse {
    let page = try_read(node, request).await.unwrap();
    assert!(page.only_key);
    page
}

fn values(page: &v1::ReadResponse) -> Vec<Bytes> {
    page.records.iter().map(|record| record.value.clone().unwrap_or("deleted".into())).collect()
}

fn end(page: &v1::ReadResponse) -> Option<i64> {
    assert!(page.is_at_end);
    page.next_offsets.values().next().copied()
}

#[tokio::test]
async fn any_node_reads_and_watches_a_key_and_a_retry_passes_its_own_record_under_a_new_leader() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated(TOPIC, 1, 3, &[KEYED]).await;
    for (key, value) in [("ada", "opened"), ("bob", "opened"), ("ada", "paid"), ("bob", "closed")] {
        write(&nodes[0], event(key, Some(value), None)).await.unwrap();
    }
    for node in &nodes {
        let first = read(node, v1::ReadRequest { max_records: 1, ..history("ada") }).await;
        let rest = read(node, after(&first, 0)).await;
        assert_eq!([values(&first), values(&rest)], [["opened"], ["paid"]]);
        assert_eq!((first.is_at_end, end(&rest)), (false, Some(4)));
        assert_eq!(values(&read(node, latest("ada")).await), ["paid"]);
        assert_eq!(values(&read(node, latest("eve")).await), [""; 0]);
    }

    let seen = read(&nodes[0], latest("ada")).await;
    let mine = v1::WriteRequest { token: new_token(&nodes[0]).await, ..event("ada", Some("mine"), end(&seen)) };
    let writes = async {
        write(&nodes[1], event("bob", Some("noise"), Some(4))).await.unwrap();
        write(&nodes[1], mine.clone()).await.unwrap()
    };
    let (watched, offset) =
        tokio::join!(join_all(nodes.iter().map(|node| read(node, after(&seen, 60_000)))), writes);
    assert!(watched.iter().all(|page| values(page) == ["mine"]), "{watched:?}");

    let led_by = leader(&nodes, TOPIC, 0).await;
    let _data = nodes.remove(led_by as usize - 1).stop().await;
    assert_eq!(write(&nodes[0], mine).await, Ok(offset));
    assert_eq!(write(&nodes[1], event("ada", Some("late"), end(&seen))).await.unwrap_err(), MISMATCH);
    assert_eq!(values(&read(&nodes[1], history("ada")).await), ["opened", "paid", "mine"]);
}

#[tokio::test]
async fn sixty_four_writers_of_different_keys_need_one_attempt_each() {
    let node = TestNode::start().await;
    node.create(TOPIC, 2, &[KEYED]).await;
    let writer = async |number: usize| {
        let key = format!("account-{number}");
        for events in 0..3 {
            let page = read(&node, history(&key)).await;
            assert_eq!(page.records.len(), events);
            write(&node, event(&key, Some("paid"), end(&page))).await.unwrap();
        }
    };
    join_all((0..64).map(writer)).await;
}

#[tokio::test]
async fn an_open_transaction_holds_back_only_its_keys_and_an_aborted_one_has_changed_nothing() {
    let node = TestNode::start().await;
    node.create(TOPIC, 1, &[KEYED]).await;
    let mut transactions = TransactionServiceClient::new(node.connect().await);
    let init = v1::InitTransactionsRequest { transactional_id: "teller".to_owned(), timeout_ms: 60_000 };
    let mut handle = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    write(&node, event("bob", Some("opened"), Some(0))).await.unwrap();
    for commit in [false, true] {
        let (token, transaction) = (new_token(&node).await, handle.clone());
        let open = v1::WriteRequest { token, transaction, ..event("ada", Some("opened"), Some(0)) };
        write(&node, open).await.unwrap();
        let (ada, bob) = (read(&node, history("ada")).await, read(&node, history("bob")).await);
        assert_eq!((ada.records.len(), ada.held_back, bob.held_back), (0, 1, 0));
        for since in [Some(0), end(&ada)] {
            assert_eq!(write(&node, event("ada", Some("again"), since)).await.unwrap_err(), MISMATCH);
        }
        let ending = v1::EndTransactionRequest { transaction: handle, commit };
        let watch = async { if commit { Some(read(&node, after(&ada, 60_000)).await) } else { None } };
        let (watched, ended) = tokio::join!(watch, transactions.end_transaction(ending));
        handle = ended.unwrap().into_inner().next;
        assert!(watched.is_none_or(|page| values(&page) == ["opened"]));
        eventually("the marker is written", async || read(&node, history("ada")).await.held_back == 0).await;
        assert_eq!(read(&node, latest("ada")).await.records.len(), usize::from(commit));
    }
}

#[tokio::test]
async fn the_offset_after_a_keys_value_stays_good_when_tombstones_are_dropped_but_that_of_a_deleted_one_does_not()
 {
    let node = TestNode::start_in(tempfile::tempdir().unwrap(), busy_upkeep).await;
    node.create(TOPIC, 1, &[KEYED, ("cleanup.policy", "compact"), ("delete.retention.ms", "0")]).await;
    for (key, value) in [("ada", Some("kept")), ("bob", Some("secret")), ("bob", None), ("eve", Some("kept"))] {
        write(&node, event(key, value, None)).await.unwrap();
    }
    assert_eq!(values(&read(&node, latest("bob")).await), ["deleted"]);
    let compact = v1::CompactPartitionRequest { topic: TOPIC.to_owned(), ..Default::default() };
    node.admin().await.compact_partition(compact).await.unwrap();
    eventually("the tombstone is gone", async || read(&node, history("bob")).await.records.is_empty()).await;

    assert_eq!(write(&node, event("bob", Some("late"), Some(2))).await.unwrap_err(), MISMATCH);
    assert_eq!(write(&node, event("ada", Some("next"), Some(1))).await, Ok(4));
    assert_eq!(write(&node, event("bob", Some("new"), Some(0))).await, Ok(5));
}

#[tokio::test]
async fn a_watcher_that_has_missed_its_keys_tombstone_is_not_told_that_nothing_has_changed() {
    let node = TestNode::start_in(tempfile::tempdir().unwrap(), busy_upkeep).await;
    node.create(TOPIC, 1, &[KEYED, ("cleanup.policy", "compact"), ("delete.retention.ms", "0")]).await;
    for key in ["ada", "bob"] {
        write(&node, event(key, Some("opened"), None)).await.unwrap();
    }
    let [kept, deleted, absent] =
        join_all(["ada", "bob", "eve"].map(|key| read(&node, latest(key)))).await.try_into().unwrap();
    let deleted = read(&node, after(&deleted, 0)).await;
    for (key, value) in [("bob", None), ("joe", Some("opened"))] {
        write(&node, event(key, value, None)).await.unwrap();
    }
    let compact = v1::CompactPartitionRequest { topic: TOPIC.to_owned(), ..Default::default() };
    node.admin().await.compact_partition(compact).await.unwrap();
    eventually("the tombstone is gone", async || read(&node, history("bob")).await.records.is_empty()).await;

    assert_eq!(code(&try_read(&node, after(&deleted, 0)).await.unwrap_err()), "OFFSET_OUT_OF_RANGE");
    for unchanged in [kept, absent] {
        let page = read(&node, after(&unchanged, 0)).await;
        assert_eq!((page.records.len(), end(&page)), (0, Some(4)));
    }
}

#[tokio::test]
async fn a_history_from_offset_0_is_whole_or_fails() {
    let node = TestNode::start().await;
    node.create(TOPIC, 1, &[KEYED]).await;
    for value in ["opened", "paid"] {
        write(&node, event("ada", Some(value), None)).await.unwrap();
    }
    let start = Some(v1::StartPosition { position: Some(v1::start_position::Position::Offset(0)) });
    let whole = v1::ReadRequest { start, ..history("ada") };
    assert_eq!(values(&read(&node, whole.clone()).await), ["opened", "paid"]);

    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 1 }];
    let request = v1::DeleteRecordsRequest { topic: TOPIC.to_owned(), partitions, ..Default::default() };
    node.admin().await.delete_records(request).await.unwrap();
    assert_eq!(values(&read(&node, history("ada")).await), ["paid"]);
    assert_eq!(code(&try_read(&node, whole).await.unwrap_err()), "OFFSET_OUT_OF_RANGE");
}

#[tokio::test]
async fn nothing_moves_a_key_to_another_partition() {
    let node = TestNode::start().await;
    node.create(TOPIC, 2, &[KEYED]).await;
    node.create("plain", 1, &[]).await;
    let mut admin = node.admin().await;
    let grow = v1::AddPartitionsRequest { topic: TOPIC.to_owned(), total_partitions: 3, ..Default::default() };
    assert!(
        admin.add_partitions(grow).await.unwrap_err().message().contains("each key must keep its partition")
    );
    for (topic, value) in [(TOPIC, "false"), ("plain", "true")] {
        let set = [("keyed".to_owned(), value.to_owned())].into();
        let alter = v1::AlterTopicConfigsRequest { topic: topic.to_owned(), set, ..Default::default() };
        assert!(
            admin.alter_topic_configs(alter).await.unwrap_err().message().contains("when a topic is created")
        );
    }

    let elsewhere = 1 - partition_for_key(b"ada", 2).0;
    let mut builder = BatchBuilder::new();
    builder.append(Some(b"ada"), None, &[], SystemClock.now()).unwrap();
    let batch = produce(TOPIC, elsewhere, builder.build().unwrap().into_bytes());
    let list = v1::RecordList { records: vec![v1::Record { key: Some("ada".into()), ..Default::default() }] };
    let records = v1::ProduceRequest { data: Some(v1::produce_request::Data::Records(list)), ..batch.clone() };
    for request in [batch, records] {
        let refused = node.log().await.produce(request).await.unwrap_err();
        assert!(refused.message().contains("partitioner=murmur2_random"), "{refused}");
    }
    let mut misplaced = event("ada", None, None);
    misplaced.records[0].partition = Some(elsewhere);
    assert_eq!(write(&node, misplaced).await.unwrap_err(), "INVALID_RECORD");
}

#[tokio::test]
async fn events_expire_only_by_the_topics_own_settings() {
    let node = TestNode::start().await;
    let mut admin = node.admin().await;
    let set = [("retention.ms", "1"), ("retention.bytes", "1"), ("cleanup.policy", "compact")];
    let set = set.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    admin.alter_cluster_settings(v1::AlterClusterSettingsRequest { set, ..Default::default() }).await.unwrap();
    node.create(TOPIC, 1, &[KEYED, ("retention.ms", "5000")]).await;
    let reset = vec!["retention.ms".to_owned()];
    let alter = v1::AlterTopicConfigsRequest { topic: TOPIC.to_owned(), reset, ..Default::default() };
    admin.alter_topic_configs(alter).await.unwrap();

    let configs = describe(&node, TOPIC).await.configs;
    let value_of = |name| configs.iter().find(|entry| entry.name == name).unwrap().value.as_str();
    assert_eq!(["retention.ms", "retention.bytes", "cleanup.policy"].map(value_of), ["-1", "-1", "delete"]);
}

#[tokio::test]
async fn a_request_that_cannot_be_served_by_key_is_refused() {
    let node = TestNode::start().await;
    node.create(TOPIC, 1, &[KEYED]).await;
    node.create("plain", 1, &[]).await;
    for request in [
        v1::ReadRequest { topic: "plain".to_owned(), ..history("ada") },
        v1::ReadRequest { partition_of_key: None, ..history("ada") },
        v1::ReadRequest { only_key: false, ..latest("ada") },
        history(&"k".repeat(20_000)),
    ] {
        assert_eq!(code(&try_read(&node, request).await.unwrap_err()), "INVALID_REQUEST");
    }
    let valid = event("ada", Some("opened"), Some(0));
    for request in [
        v1::WriteRequest { topic: "plain".to_owned(), ..valid.clone() },
        v1::WriteRequest { expected_offset: None, ..valid.clone() },
        v1::WriteRequest { records: vec![v1::NewRecord::default()], ..valid },
    ] {
        assert_eq!(write(&node, request).await.unwrap_err(), "INVALID_REQUEST");
    }
}
