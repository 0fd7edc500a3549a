//! Tests the calls for single keys against a complete in-process node.

use std::time::Duration;

use highwater_client::{
    Client, ClientError, ErrorCode, KeyedTopic, NewTopic, Offset, ProducerConfig, ProducerRecord, Record,
    StartPosition, TransactionConfig,
};
use highwater_harness::in_time;
use highwater_server::EmbeddedNode;

use crate::embedded_node;

const TOPIC: &str = "accounts";

async fn start(partitions: u32) -> (EmbeddedNode, Client, KeyedTopic) {
    let (node, client) = embedded_node::start().await;
    let topic = NewTopic::new(TOPIC).partitions(partitions).config("keyed", "true");
    in_time(client.admin().create_topic(topic)).await.expect("created");
    let keyed = in_time(client.keyed_topic(TOPIC)).await.expect("it exists");
    (node, client, keyed)
}

fn ada(value: &'static str) -> [ProducerRecord; 1] {
    [ProducerRecord::key_value("ada", value)]
}

fn values(records: &[Record]) -> Vec<&str> {
    records.iter().map(|record| str::from_utf8(record.value.as_deref().unwrap_or(b"-")).unwrap()).collect()
}

#[tokio::test]
async fn a_producer_puts_each_key_where_its_history_is_read() {
    let (_node, client, topic) = start(5).await;
    let producer = client.producer(ProducerConfig::default()).unwrap();
    // Each history takes several pages.
    let expected: Vec<String> = (0..1200).map(|number| number.to_string()).collect();
    let keys = ["", "ada", "bo", "cy", "dee", "eli", "größe"];
    for value in &expected {
        for key in keys {
            let delivery = producer.send(TOPIC, ProducerRecord::key_value(key, value.clone())).await.unwrap();
            assert_eq!(delivery.partition(), topic.partition(key));
        }
    }
    in_time(producer.close()).await.expect("no key is refused");
    for key in keys {
        assert_eq!(values(&in_time(topic.history(key)).await.unwrap().records), expected);
        assert_eq!(in_time(topic.latest(key)).await.unwrap().value(), Some(&"1199".into()));
    }
    assert_eq!(in_time(topic.latest("nobody")).await.unwrap().record, None);
}

#[tokio::test]
async fn a_write_conflicts_only_with_its_own_key() {
    let (_node, _client, topic) = start(1).await;
    let [opened] = ada("opened");
    let first = in_time(topic.write_if_unchanged(Offset::ZERO, [opened.header("by", "clerk")])).await.unwrap();
    let read = in_time(topic.history("ada")).await.unwrap();
    assert_eq!((read.records[0].offset, &read.records[0].headers[0].key[..]), (first.offset, &b"by"[..]));
    in_time(topic.write_if_unchanged(Offset::ZERO, [ProducerRecord::key_value("bo", "opened")])).await.unwrap();
    let both = [ProducerRecord::key_value("ada", "closed"), ProducerRecord::tombstone("ada")];
    let last = in_time(topic.write_if_unchanged(read.next_offset, both)).await.unwrap();
    assert_eq!(last.offset, Offset(3));

    for since in [Offset::ZERO, read.next_offset, last.offset] {
        let error = in_time(topic.write_if_unchanged(since, ada("late"))).await.unwrap_err();
        assert!(matches!(error, ClientError::Conflict { .. }), "{error}");
        assert!(!error.is_retriable() && !error.is_outcome_unknown());
    }
    let latest = in_time(topic.latest("ada")).await.unwrap();
    assert!(latest.record.is_some() && latest.value().is_none(), "{latest:?}");
    in_time(topic.write_if_unchanged(last.offset.next(), ada("again"))).await.unwrap();
    let since = in_time(topic.history_since("ada", read.next_offset)).await.unwrap();
    assert_eq!(values(&since.records), ["closed", "-", "again"]);
}

#[tokio::test]
async fn a_write_without_a_single_key_and_a_topic_without_the_setting_are_refused() {
    let (_node, client, topic) = start(1).await;
    let two_keys = vec![ProducerRecord::key_value("ada", "1"), ProducerRecord::key_value("bo", "1")];
    for records in [vec![], vec![ProducerRecord::value("1")], two_keys] {
        let error = in_time(topic.write_if_unchanged(Offset::ZERO, records)).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::InvalidRequest));
    }
    in_time(client.admin().create_topic(NewTopic::new("plain"))).await.unwrap();
    let plain = in_time(client.keyed_topic("plain")).await.unwrap();
    let read = in_time(plain.history("ada")).await.unwrap_err();
    for error in [read, in_time(plain.write_if_unchanged(Offset::ZERO, ada("1"))).await.unwrap_err()] {
        assert!(
            error.code() == Some(ErrorCode::InvalidRequest) && error.to_string().contains("keyed"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_watch_gets_each_later_record_and_a_watch_of_the_value_only_the_newest() {
    let (_node, _client, topic) = start(1).await;
    let first = in_time(topic.write_if_unchanged(Offset::ZERO, [ada("1"), ada("2")].concat())).await.unwrap();
    let mut each = in_time(topic.watch("ada", StartPosition::Latest)).await.unwrap();
    let mut newest = in_time(topic.watch_latest("ada")).await.unwrap();
    in_time(topic.write_if_unchanged(Offset::ZERO, [ProducerRecord::key_value("bo", "x")])).await.unwrap();
    let write = topic.write_if_unchanged(first.offset.next(), [ada("3"), ada("4")].concat());
    let (third, written) = in_time(async { tokio::join!(each.next_record(), write) }).await;
    written.unwrap();
    assert_eq!(values(&[third.unwrap(), in_time(each.next_record()).await.unwrap()]), ["3", "4"]);
    let seen = [in_time(newest.next_record()).await.unwrap(), in_time(newest.next_record()).await.unwrap()];
    assert_eq!(values(&seen), ["2", "4"]);
}

#[tokio::test]
async fn a_history_waits_for_the_transaction_that_holds_records_of_its_key_back() {
    let (_node, client, topic) = start(1).await;
    let mut producer = in_time(client.transactional_producer(TransactionConfig::new("teller"))).await.unwrap();
    let mut transaction = in_time(producer.begin()).await.unwrap();
    in_time(transaction.send(TOPIC, ProducerRecord::key_value("bo", "open")).await.unwrap()).await.unwrap();
    in_time(topic.write_if_unchanged(Offset::ZERO, ada("acknowledged"))).await.unwrap();

    let impatient = topic.clone().retry_for(Duration::ZERO);
    let history = in_time(impatient.history("ada")).await.unwrap_err();
    for error in [history, in_time(impatient.latest("ada")).await.unwrap_err()] {
        assert!(matches!(error, ClientError::HeldBack { .. }) && error.is_retriable(), "{error}");
    }
    assert_eq!(in_time(impatient.history("cy")).await.expect("nothing of it is held back").records, []);
    let all = async { tokio::join!(topic.history("ada"), topic.history("bo"), transaction.abort()) };
    let (ada, bo, aborted) = in_time(all).await;
    aborted.unwrap();
    assert_eq!((values(&ada.unwrap().records), bo.unwrap().records), (vec!["acknowledged"], vec![]));
}
