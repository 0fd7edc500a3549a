//! Tests producers, consumers and the admin API as applications use them, against a complete in-process node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::v1::AddPartitionsRequest;
use highwater_client::{
    Client, ClientConfig, ClientError, Clock as _, Compression, Consumer, ConsumerConfig, ErrorCode,
    GroupConsumerConfig, NewTopic, Offset, PartitionIndex, Producer, ProducerConfig, ProducerRecord,
    StartPosition, SystemClock, TimestampMs, partition_for_key,
};
use highwater_harness::in_time;
use highwater_server::EmbeddedNode;
use tokio_stream::StreamExt as _;

use crate::embedded_node;

const TOPIC: &str = "orders";

/// Starts a node with a topic that has this many partitions.
async fn node(partitions: u32) -> (EmbeddedNode, Client) {
    let (node, client) = embedded_node::start().await;
    in_time(client.admin().create_topic(NewTopic::new(TOPIC).partitions(partitions))).await.expect("created");
    (node, client)
}

fn record(number: i64) -> ProducerRecord {
    ProducerRecord::value(number.to_string())
}

/// Writes these numbers to the first partition in small batches, with timestamps one second apart.
async fn write(client: &Client, numbers: std::ops::Range<i64>) {
    let producer = client.producer(ProducerConfig { batch_bytes: 200, ..ProducerConfig::default() });
    let (producer, now) = (producer.expect("a producer"), SystemClock.now());
    for number in numbers {
        let timestamp = Some(TimestampMs(now.0 + number * 1000));
        let record = ProducerRecord { partition: Some(PartitionIndex(0)), timestamp, ..record(number) };
        in_time(producer.send(TOPIC, record)).await.expect("buffered");
    }
    in_time(producer.close()).await.expect("delivered");
}

async fn consumer(client: &Client) -> Consumer {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    in_time(client.consumer(TOPIC, &[], config)).await.expect("a consumer")
}

/// Returns the offsets of the next `count` records.
async fn take(consumer: &mut Consumer, count: usize) -> Vec<i64> {
    let taken: Vec<_> = in_time(consumer.records().take(count).collect()).await;
    taken.into_iter().map(|consumed| consumed.expect("a record").record.offset.0).collect()
}

#[tokio::test]
async fn records_are_replayed_from_an_offset_a_time_and_the_start() {
    let (_node, client) = node(1).await;
    write(&client, 0..20).await;
    let mut consumer = consumer(&client).await;
    let first = in_time(consumer.next_record()).await.expect("no error").expect("a record").record;
    assert_eq!(take(&mut consumer, 19).await, (1..20).collect::<Vec<_>>());
    assert_eq!(consumer.position(PartitionIndex(0)), Some(Offset(20)));

    consumer.seek(PartitionIndex(0), StartPosition::Offset(Offset(7))).expect("it has the partition");
    assert_eq!(take(&mut consumer, 2).await, [7, 8]);
    // This time is between the timestamps of records 11 and 12.
    consumer.seek_all(StartPosition::Time(TimestampMs(first.timestamp.0 + 11_500)));
    assert_eq!(take(&mut consumer, 2).await, [12, 13]);
    consumer.seek_all(StartPosition::Earliest);
    assert_eq!(take(&mut consumer, 1).await, [0]);
    let lag = consumer.lag();
    assert_eq!((lag[0].position, lag[0].lag), (Some(Offset(1)), Some(19)));
}

#[tokio::test]
async fn alternating_between_records_and_batches_skips_and_repeats_nothing() {
    let (_node, client) = node(1).await;
    write(&client, 0..100).await;
    let mut consumer = consumer(&client).await;
    let mut offsets = Vec::new();
    while offsets.len() < 100 {
        offsets.extend(take(&mut consumer, 1).await);
        let next = offsets.last().expect("some") + 1;
        assert_eq!(consumer.position(PartitionIndex(0)), Some(Offset(next)));
        if next < 100 {
            let batch = in_time(consumer.next_batch()).await.expect("no error").expect("not the end");
            offsets.extend(batch.records.iter().map(|record| record.offset.0));
        }
    }
    assert_eq!(offsets, (0..100).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_paused_partition_is_silent_until_it_is_resumed_where_it_was() {
    let (_node, client) = node(2).await;
    write(&client, 0..10).await;
    let mut consumer = consumer(&client).await;
    assert_eq!(take(&mut consumer, 3).await, [0, 1, 2]);
    consumer.pause(PartitionIndex(0)).expect("it has the partition");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let other = ProducerRecord { partition: Some(PartitionIndex(1)), ..record(0) };
    in_time(in_time(producer.send(TOPIC, other)).await.expect("buffered").wait()).await.expect("delivered");
    let next = in_time(consumer.next_record()).await.expect("no error").expect("a record");
    assert_eq!((next.partition, next.record.offset), (PartitionIndex(1), Offset(0)));

    consumer.pause(PartitionIndex(1)).expect("it has the partition");
    let nothing = tokio::time::timeout(Duration::from_millis(50), consumer.next_record()).await;
    assert!(nothing.is_err(), "all of it is paused: {nothing:?}");
    consumer.resume(PartitionIndex(0)).expect("it has the partition");
    assert_eq!(take(&mut consumer, 2).await, [3, 4]);
    let stranger = consumer.pause(PartitionIndex(2)).expect_err("there is no such partition");
    assert!(matches!(stranger, ClientError::NotAssigned { partition: 2, .. }), "{stranger}");
}

#[tokio::test]
async fn a_consumer_of_all_partitions_reads_those_that_are_added_from_their_first_record() {
    let (_node, client) = node(1).await;
    let metadata_age_max = Duration::from_millis(20);
    let config = ConsumerConfig { metadata_age_max, ..ConsumerConfig::starting_at(StartPosition::Latest) };
    let mut consumer = in_time(client.consumer(TOPIC, &[], config)).await.expect("a consumer");
    let more = AddPartitionsRequest { topic: TOPIC.to_owned(), total_partitions: 3, ..Default::default() };
    in_time(client.admin().add_partitions(more)).await.expect("added");
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    assert_eq!(in_time(producer.partition_count(TOPIC)).await, Ok(3));
    let late = ProducerRecord { partition: Some(PartitionIndex(2)), ..record(0) };
    in_time(in_time(producer.send(TOPIC, late)).await.expect("buffered").wait()).await.expect("delivered");
    let next = in_time(consumer.next_record()).await.expect("no error").expect("a record");
    assert_eq!((next.partition, next.record.offset), (PartitionIndex(2), Offset(0)));
    assert_eq!(consumer.partitions().len(), 3);

    in_time(consumer.assign(&[PartitionIndex(1)])).await.expect("assigned");
    assert_eq!(consumer.partitions(), [PartitionIndex(1)]);
    let beyond = in_time(consumer.assign(&[PartitionIndex(3)])).await.expect_err("no such partition");
    assert!(matches!(beyond, ClientError::NoSuchPartition { partition: 3, .. }), "{beyond}");
}

#[tokio::test]
async fn a_running_producer_reaches_a_partition_that_was_added_after_its_first_record() {
    let (_node, client) = node(1).await;
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let to = |partition| ProducerRecord { partition: Some(PartitionIndex(partition)), ..record(0) };
    in_time(producer.send(TOPIC, to(0))).await.expect("buffered");
    let more = AddPartitionsRequest { topic: TOPIC.to_owned(), total_partitions: 2, ..Default::default() };
    in_time(client.admin().add_partitions(more)).await.expect("added");
    in_time(in_time(producer.send(TOPIC, to(1))).await.expect("buffered").wait()).await.expect("delivered");
    let beyond = in_time(producer.send(TOPIC, to(2))).await.err();
    assert!(matches!(beyond, Some(ClientError::NoSuchPartition { partitions: 2, .. })), "{beyond:?}");
}

/// Retries `try_send` until the record is accepted.
async fn send_now(producer: &Producer, record: &ProducerRecord) -> Result<(), ClientError> {
    in_time(async {
        loop {
            match producer.try_send(TOPIC, record) {
                Err(error) if error.is_retriable() => tokio::task::yield_now().await,
                outcome => return outcome.map(drop),
            }
        }
    })
    .await
}

#[tokio::test]
async fn try_send_delivers_what_it_accepts_and_reports_a_missing_topic() {
    let (_node, client) = node(3).await;
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let first = producer.try_send(TOPIC, &record(0)).expect_err("it never heard of the topic");
    assert!(matches!(first, ClientError::TopicLoading { .. }) && first.is_retriable(), "{first}");
    for number in 0..50 {
        send_now(&producer, &record(number)).await.expect("buffered");
    }
    in_time(producer.flush()).await.expect("delivered");
    assert_eq!(producer.stats().records_acked, 50);
    let missing = in_time(async {
        loop {
            match producer.try_send("missing", &record(0)) {
                Err(error) if error.is_retriable() => tokio::task::yield_now().await,
                outcome => return outcome.expect_err("no such topic"),
            }
        }
    });
    assert_eq!(missing.await.code(), Some(ErrorCode::UnknownTopicOrPartition));
}

#[tokio::test]
async fn a_custom_partitioner_decides_unless_the_record_names_its_partition() {
    let (_node, client) = node(4).await;
    let by_length = |_: &str, record: &ProducerRecord, _: u32| {
        let length = u32::try_from(record.value.as_ref()?.len()).ok()?;
        Some(PartitionIndex(length))
    };
    let config = ProducerConfig { partitioner: Arc::new(by_length), ..ProducerConfig::default() };
    let producer = client.producer(config).expect("a producer");
    let send = async |record: ProducerRecord| {
        Ok::<_, ClientError>(in_time(in_time(producer.send(TOPIC, record)).await?.wait()).await?.partition)
    };
    assert_eq!(send(ProducerRecord::key_value("key", "abc")).await, Ok(PartitionIndex(3)));
    let named = ProducerRecord { partition: Some(PartitionIndex(0)), ..ProducerRecord::value("abc") };
    assert_eq!(send(named).await, Ok(PartitionIndex(0)));
    let beyond = send(ProducerRecord::value("abcd")).await.expect_err("there is no partition 4");
    assert!(matches!(beyond, ClientError::NoSuchPartition { partition: 4, .. }), "{beyond}");
}

#[tokio::test]
async fn records_of_every_codec_come_back_as_they_were_sent() {
    let (_node, client) = node(5).await;
    let mut sent = BTreeSet::new();
    for compression in Compression::ALL {
        let producer = client.producer(ProducerConfig { compression, ..ProducerConfig::default() });
        let producer = producer.expect("a producer");
        for number in 0..100 {
            let key = format!("{}-{number}", compression.name());
            let value = format!("{key} ").repeat(20);
            in_time(producer.send(TOPIC, ProducerRecord::key_value(key.clone(), value.clone())))
                .await
                .expect("buffered");
            sent.insert((key.into_bytes(), value.into_bytes()));
        }
        in_time(producer.close()).await.expect("delivered");
    }
    let mut consumer = consumer(&client).await;
    let mut read = BTreeMap::new();
    while read.len() < sent.len() {
        let next = in_time(consumer.next_record()).await.expect("no error").expect("a record");
        let key = next.record.key.expect("a key").to_vec();
        assert_eq!(next.partition, partition_for_key(&key, 5));
        assert!(read.insert(key, next.record.value.expect("a value").to_vec()).is_none(), "repeated");
    }
    assert_eq!(read.into_iter().collect::<BTreeSet<_>>(), sent);
}

#[tokio::test]
async fn a_topic_is_created_once_however_often_that_is_asked_for() {
    let (_node, client) = node(2).await;
    let topic = NewTopic::new("audit").partitions(3).config("retention.ms", "-1");
    let admin = client.admin();
    assert_eq!(in_time(admin.create_topic_if_missing(topic.clone())).await, Ok(true));
    assert_eq!(in_time(admin.create_topic_if_missing(topic)).await, Ok(false));
    let described = in_time(admin.describe_topic("audit", false)).await.expect("described");
    assert_eq!(described.partitions.len(), 3);
    let wrong = NewTopic::new("audit-2").config("retention.mss", "1");
    let error = in_time(admin.create_topic_if_missing(wrong)).await.expect_err("no such setting");
    assert_eq!(error.code(), Some(ErrorCode::InvalidConfig));
}

#[tokio::test]
async fn a_member_of_a_group_is_a_stream_that_ends_after_the_error_that_ends_it() {
    let (_node, client) = node(1).await;
    write(&client, 0..5).await;
    let member = client.group_consumer(GroupConsumerConfig::new("readers", [TOPIC]), ()).expect("a member");
    let offsets: Vec<_> =
        in_time(member.take(5).map(|next| next.expect("a record").record.offset.0).collect()).await;
    assert_eq!(offsets, [0, 1, 2, 3, 4]);

    let too_long = "x".repeat(300);
    let nobody = client.group_consumer(GroupConsumerConfig::new(too_long, [TOPIC]), ()).expect("a member");
    let told: Vec<_> = in_time(nobody.collect()).await;
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(!told[0].as_ref().expect_err("no such group is possible").is_retriable(), "{told:?}");
}

#[tokio::test]
async fn headers_and_timestamps_are_kept() {
    let (_node, client) = node(1).await;
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let traced = ProducerRecord::value("an order").header("trace", "abc").header("tenant", "7");
    in_time(in_time(producer.send(TOPIC, traced)).await.expect("buffered").wait()).await.expect("delivered");
    let a_minute_ago = std::time::SystemTime::now() - Duration::from_secs(60);
    let config = ConsumerConfig::starting_at(StartPosition::since(a_minute_ago));
    let mut consumer = in_time(client.consumer(TOPIC, &[], config)).await.expect("a consumer");
    let record = in_time(consumer.next_record()).await.expect("no error").expect("a record").record;
    let headers: Vec<_> =
        record.headers.iter().map(|header| (header.key_lossy(), header.value.as_deref())).collect();
    assert_eq!(headers, [("trace".into(), Some(&b"abc"[..])), ("tenant".into(), Some(&b"7"[..]))]);
}

#[tokio::test]
async fn unlimited_timeouts_work() {
    let node = in_time(EmbeddedNode::in_memory()).await.expect("the node starts");
    let ever = Duration::MAX;
    let config = ClientConfig {
        request_timeout: ever,
        connect_timeout: ever,
        keep_alive_interval: ever,
        ..ClientConfig::in_process(node.dial())
    };
    let client = Client::with_config(config).expect("a client");
    in_time(client.admin().create_topic(NewTopic::new(TOPIC))).await.expect("created");
    let config = ProducerConfig { linger: ever, delivery_timeout: ever, ..ProducerConfig::default() };
    let producer = client.producer(config).expect("a producer");
    let delivery = in_time(producer.send(TOPIC, record(0))).await.expect("buffered");
    in_time(producer.flush()).await.expect("delivered");
    assert_eq!(in_time(delivery.wait()).await.expect("delivered").offset, Offset(0));
    let start = ConsumerConfig::starting_at(StartPosition::Earliest);
    let config = ConsumerConfig { retry_for: Some(ever), metadata_age_max: ever, ..start };
    let mut consumer = in_time(client.consumer(TOPIC, &[], config)).await.expect("a consumer");
    assert_eq!(take(&mut consumer, 1).await, [0]);
}
