//! Tests the producer against a fake node with injected faults. Acknowledged records must be stored exactly
//! once and in order, and all failures must be reported.

use std::time::Duration;

use highwater_client::{
    ClientError, Compression, ConsumerConfig, Delivery, Producer, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_harness::{in_time, until};
use highwater_types::{ErrorCode, Offset, PartitionIndex};

use crate::fake::{FakeNode, Fault};

/// Returns a configuration with one or two records per batch, so that many batches are in flight when a fault
/// occurs.
fn small_batches() -> ProducerConfig {
    ProducerConfig { batch_bytes: 100, linger: Duration::from_millis(1), ..ProducerConfig::default() }
}

fn record(number: usize) -> ProducerRecord {
    let partition = Some(PartitionIndex(0));
    ProducerRecord { partition, ..ProducerRecord::value(format!("record-{number:06}")) }
}

fn expected(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("record-{number:06}")).collect()
}

async fn send_all(producer: &Producer, count: usize) -> Vec<Delivery> {
    let mut deliveries = Vec::new();
    for number in 0..count {
        deliveries.push(producer.send("t", record(number)).await.expect("buffered"));
    }
    deliveries
}

/// Produces records to a node with these faults. Checks that all records are acknowledged, and that each is
/// stored exactly once, in order, at the reported offset.
async fn all_arrive_once_in_order(faults: impl IntoIterator<Item = (u64, Fault)>) -> FakeNode {
    let node = FakeNode::with_faults(1, faults);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    let deliveries = in_time(send_all(&producer, 200)).await;
    in_time(producer.flush()).await.expect("all delivered");
    assert_eq!(node.values(0), expected(200));
    for (number, delivery) in deliveries.into_iter().enumerate() {
        let delivered = delivery.await.expect("acknowledged");
        assert_eq!(delivered.offset, Offset(i64::try_from(number).expect("a small number")));
    }
    assert!(node.state().produce_faults.is_empty(), "every fault took place");
    node
}

#[tokio::test]
async fn records_arrive_in_order_without_faults() {
    let node = all_arrive_once_in_order([]).await;
    assert_eq!(node.state().produce_streams, 1);
}

#[tokio::test]
async fn batches_that_had_to_wait_for_others_are_sent_without_a_flush() {
    let node = FakeNode::new(1);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    for delivery in in_time(send_all(&producer, 200)).await {
        in_time(delivery.wait()).await.expect("delivered");
    }
    in_time(producer.flush()).await.expect("there is nothing left to wait for");
    assert_eq!(node.values(0), expected(200));
}

#[tokio::test]
async fn a_loop_that_sends_without_waiting_lets_other_tasks_run() {
    let running = FakeNode::new(1).start().await;
    let producer = running.client().producer(ProducerConfig::default()).expect("a producer");
    in_time(producer.partition_count("t")).await.expect("the metadata");
    let other = tokio::spawn(async {});
    in_time(send_all(&producer, 1000)).await;
    assert!(other.is_finished(), "a thousand records were sent in one go");
}

#[tokio::test]
async fn connection_lost_before_ack_is_retried_without_duplicate() {
    all_arrive_once_in_order([(0, Fault::LoseAck), (7, Fault::LoseAck), (30, Fault::LoseAck)]).await;
}

#[tokio::test]
async fn connection_lost_before_append_is_retried_without_loss() {
    all_arrive_once_in_order([(0, Fault::LoseRequest), (9, Fault::LoseRequest), (10, Fault::LoseRequest)])
        .await;
}

#[tokio::test]
async fn retriable_errors_midway_keep_the_order() {
    let codes = [ErrorCode::NoSpace, ErrorCode::NotLeader, ErrorCode::Throttled, ErrorCode::Unavailable];
    let faults = (0..).step_by(11).zip(codes).map(|(number, code)| (number, Fault::Refuse(code)));
    all_arrive_once_in_order(faults).await;
}

#[tokio::test]
async fn timeout_of_an_appended_batch_is_no_duplicate() {
    all_arrive_once_in_order([(0, Fault::AppendAndTimeOut), (5, Fault::AppendAndTimeOut)]).await;
}

#[tokio::test]
async fn faults_of_all_kinds_at_drawn_places_lose_and_repeat_nothing() {
    let mut drawn = highwater_harness::seed();
    let mut draw = |bound: u64| {
        // One step of splitmix64.
        drawn = u64::wrapping_add(drawn, 0x9e37_79b9_7f4a_7c15);
        let mixed = (drawn ^ (drawn >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)) % bound
    };
    let kinds = [
        Fault::LoseAck,
        Fault::LoseRequest,
        Fault::AppendAndTimeOut,
        Fault::Refuse(ErrorCode::NoSpace),
        Fault::Refuse(ErrorCode::NotLeader),
    ];
    let faults: Vec<_> = (0..25).map(|_| (draw(70), kinds[usize::try_from(draw(5)).expect("small")])).collect();
    all_arrive_once_in_order(faults).await;
}

#[tokio::test]
async fn batches_fit_a_topic_that_takes_small_ones_alone_whatever_the_codec() {
    for compression in
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
    {
        let node = FakeNode::new(1);
        // Exactly the size of a batch with one uncompressed record.
        node.state().batch_bytes_max = Some(61 + 7 + "record-000000".len());
        let running = node.start().await;
        let config = ProducerConfig { compression, ..ProducerConfig::default() };
        let producer = running.client().producer(config).expect("a producer");
        in_time(send_all(&producer, 50)).await;
        in_time(producer.flush()).await.expect("all delivered");
        assert_eq!(node.values(0), expected(50), "{compression:?}");
        assert_eq!(node.state().too_large, 0, "{compression:?}");
    }
}

#[tokio::test]
async fn a_topic_whose_limit_is_lowered_meanwhile_gets_every_record_once_in_order() {
    for idempotence in [true, false] {
        let node = FakeNode::new(1);
        let running = node.start().await;
        let config = ProducerConfig { idempotence, ..ProducerConfig::default() };
        let producer = running.client().producer(config).expect("a producer");
        producer.partition_count("t").await.expect("it is known from here on");
        node.state().batch_bytes_max = Some(200);
        let deliveries = in_time(send_all(&producer, 500)).await;
        in_time(producer.flush()).await.expect("all delivered");
        assert_eq!(node.values(0), expected(500));
        for (number, delivery) in deliveries.into_iter().enumerate() {
            let delivered = delivery.await.expect("acknowledged");
            assert_eq!(delivered.offset, Offset(i64::try_from(number).expect("a small number")));
        }
        let refused = node.state().too_large;
        assert!(refused > 0, "the limit was not known");
        send_all(&producer, 500).await;
        in_time(producer.flush()).await.expect("all delivered");
        assert_eq!(node.state().too_large, refused, "it is known by now");
    }
}

#[tokio::test]
async fn a_refused_batch_fails_alone_and_what_follows_goes_on() {
    let node = FakeNode::with_faults(1, [(3, Fault::Refuse(ErrorCode::InvalidTimestamp))]);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    let deliveries = in_time(send_all(&producer, 100)).await;
    let error = in_time(producer.flush()).await.expect_err("one batch was refused");
    assert_eq!(error.code(), Some(ErrorCode::InvalidTimestamp));
    assert_eq!(producer.flush().await, Ok(()), "a failure is reported once");
    let values = node.values(0);
    let (mut acked, mut failed) = (Vec::new(), 0);
    for (number, delivery) in deliveries.into_iter().enumerate() {
        match delivery.await {
            Ok(delivered) => {
                let at = usize::try_from(delivered.offset.0).expect("a small offset");
                assert_eq!(values[at], format!("record-{number:06}"));
                acked.push(values[at].clone());
            }
            Err(error) => {
                assert_eq!(error.code(), Some(ErrorCode::InvalidTimestamp));
                failed += 1;
            }
        }
    }
    assert_eq!(acked, values);
    assert!((1..=2).contains(&failed), "{failed}");
    let stats = producer.stats();
    assert_eq!((stats.records_acked, stats.records_failed), (100 - failed, failed));
}

#[tokio::test]
async fn a_refusal_of_what_was_appended_before_its_ack_was_lost_leaves_the_outcome_open() {
    let faults = [(0, Fault::LoseAck), (1, Fault::Refuse(ErrorCode::InvalidTimestamp))];
    let node = FakeNode::with_faults(1, faults);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    let first = in_time(producer.send("t", record(0))).await.expect("buffered");
    let error = in_time(first.wait()).await.expect_err("refused");
    assert!(matches!(error, ClientError::OutcomeUnknown(_)), "{error}");
    let second = in_time(producer.send("t", record(1))).await.expect("buffered");
    in_time(second.wait()).await.expect("delivered");
    assert_eq!(node.values(0), expected(2), "the first is there");
}

#[tokio::test]
async fn a_partition_that_becomes_ready_late_gets_all_batches_in_order() {
    for code in [ErrorCode::LeaderNotAvailable, ErrorCode::OffsetNotAvailable, ErrorCode::NoSpace] {
        all_arrive_once_in_order([(0, Fault::Refuse(code))]).await;
        // Reject a second batch too, while the remaining ones are being resent.
        all_arrive_once_in_order([(0, Fault::Refuse(code)), (5, Fault::Refuse(code))]).await;
    }
}

#[tokio::test]
async fn a_waiting_producer_reports_what_it_waits_for() {
    let node =
        FakeNode::with_faults(1, (0..1_000_000).map(|number| (number, Fault::Refuse(ErrorCode::NoSpace))));
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    let delivery = in_time(producer.send("t", record(0))).await.expect("buffered");
    until("the producer reports the error", || {
        producer.last_error().and_then(|error| error.code()) == Some(ErrorCode::NoSpace)
    })
    .await;
    node.state().produce_faults.clear();
    in_time(delivery.wait()).await.expect("delivered");
    assert_eq!(producer.last_error(), None);
}

#[tokio::test]
async fn a_producer_survives_the_restart_of_its_node() {
    let node = FakeNode::with_faults(1, [(20, Fault::LoseAck)]);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    let first = in_time(producer.send("t", record(0))).await.expect("buffered");
    in_time(first.wait()).await.expect("delivered");
    let address = running.stop();
    let rest = async {
        for number in 1..200 {
            producer.send("t", record(number)).await.expect("buffered");
        }
        producer.flush().await
    };
    let restart = async { node.start_at(address).await };
    let (flushed, _running) = in_time(async { tokio::join!(rest, restart) }).await;
    flushed.expect("all delivered");
    assert_eq!(node.values(0), expected(200));
}

#[tokio::test(start_paused = true)]
async fn records_fail_after_the_delivery_timeout_if_no_node_is_reachable() {
    let node = FakeNode::new(1);
    let running = node.start_in_memory();
    let config = ProducerConfig { delivery_timeout: Duration::from_millis(300), ..small_batches() };
    let producer = running.client().producer(config).expect("a producer");
    let first = in_time(producer.send("t", record(0))).await.expect("buffered");
    in_time(first.wait()).await.expect("delivered");
    // Break the stream during the next request, and stop the node, so that nothing responds to the retries.
    node.state().produce_faults.insert(1, Fault::LoseRequest);
    running.stop();
    let second = in_time(producer.send("t", record(1))).await.expect("buffered");
    let error = in_time(second.wait()).await.expect_err("nobody is there");
    assert!(matches!(error, ClientError::DeliveryTimeout { timeout_ms: 300, .. }), "{error}");
    let ClientError::DeliveryTimeout { last_error, .. } = error else { unreachable!() };
    assert!(last_error.is_some_and(|error| matches!(*error, ClientError::Connection { .. })));
}

#[tokio::test(start_paused = true)]
async fn records_wait_if_a_login_is_refused_for_a_moment_and_fail_if_it_stays_refused() {
    let node = FakeNode::new(1);
    let running = [1, 2].map(|id| node.with_id(id).start_in_memory());
    let producer = running[0].client().producer(small_batches()).expect("a producer");
    let break_stream_and_refuse_new_ones = || {
        let mut state = node.state();
        let next = state.produce_requests;
        state.produce_faults.insert(next, Fault::LoseRequest);
        state.refuses_login = true;
    };
    let first = in_time(producer.send("t", record(0))).await.expect("buffered");
    in_time(first.wait()).await.expect("delivered");
    break_stream_and_refuse_new_ones();
    let delayed = in_time(producer.send("t", record(1))).await.expect("buffered");
    until("the producer reports the error", || {
        producer.last_error().and_then(|error| error.code()) == Some(ErrorCode::Unauthenticated)
    })
    .await;
    node.state().refuses_login = false;
    in_time(delayed.wait()).await.expect("delivered");

    break_stream_and_refuse_new_ones();
    let refused = in_time(producer.send("t", record(2))).await.expect("buffered");
    let error = in_time(refused.wait()).await.expect_err("no node accepts the login");
    assert_eq!(error.code(), Some(ErrorCode::Unauthenticated), "{error}");
    assert!(error.is_outcome_unknown(), "the node may have stored the record before the stream broke");
}

#[tokio::test(start_paused = true)]
async fn a_full_buffer_makes_senders_wait_and_a_record_beyond_it_is_refused() {
    let node = FakeNode::with_faults(1, [(0, Fault::NoAnswer)]);
    let running = node.start_in_memory();
    let config = ProducerConfig {
        batch_bytes: 1 << 10,
        buffer_bytes: 4 << 10,
        delivery_timeout: Duration::from_millis(500),
        ..ProducerConfig::default()
    };
    let producer = running.client().producer(config).expect("a producer");
    let too_large = ProducerRecord::value(vec![0; 5 << 10]);
    let error = in_time(producer.send("t", too_large)).await.expect_err("larger than the buffer");
    assert!(matches!(error, ClientError::RecordTooLarge { max: 4096, .. }), "{error}");
    let kilobyte =
        || ProducerRecord { partition: Some(PartitionIndex(0)), ..ProducerRecord::value(vec![0; 1 << 10]) };
    let mut deliveries = Vec::new();
    for _ in 0..3 {
        deliveries.push(in_time(producer.send("t", kilobyte())).await.expect("buffered"));
    }
    // No response is sent, so there is no room for a fourth record until the first one times out.
    let no_room = tokio::time::timeout(Duration::ZERO, producer.send("t", kilobyte())).await;
    assert!(no_room.is_err(), "a fourth found room");
    let refused = producer.try_send("t", &kilobyte()).expect_err("a fourth found room");
    assert!(
        matches!(refused, ClientError::BufferFull { buffer_bytes: 4096 }) && refused.is_retriable(),
        "{refused}"
    );
    let first = in_time(deliveries.remove(0).wait()).await.expect_err("nobody answered");
    assert!(matches!(first, ClientError::DeliveryTimeout { outcome_unknown: true, .. }), "{first}");
    in_time(producer.send("t", kilobyte())).await.expect("room");
}

#[tokio::test]
async fn an_unknown_topic_or_partition_is_an_error_at_once() {
    let running = FakeNode::new(2).start().await;
    let producer = running.client().producer(ProducerConfig::default()).expect("a producer");
    let error = in_time(producer.send("missing", record(0))).await.expect_err("no such topic");
    assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
    let beyond = ProducerRecord { partition: Some(PartitionIndex(2)), ..record(0) };
    let error = in_time(producer.send("t", beyond)).await.expect_err("no such partition");
    assert!(matches!(error, ClientError::NoSuchPartition { partition: 2, partitions: 2, .. }), "{error}");
}

#[tokio::test]
async fn a_topic_that_was_created_again_gets_only_what_is_sent_after_the_first_refusal() {
    let node = FakeNode::new(1);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    in_time(producer.send("t", record(0)).await.expect("buffered").wait()).await.expect("delivered");
    node.state().topic_id = "99999999-2222-4333-8444-555555555555".to_owned();
    let stale = in_time(producer.send("t", record(1)).await.expect("buffered").wait()).await;
    assert_eq!(stale.expect_err("that topic is gone").code(), Some(ErrorCode::UnknownTopicId));
    in_time(producer.send("t", record(2)).await.expect("buffered").wait()).await.expect("delivered");
}

#[tokio::test]
async fn keyed_records_keep_their_order_per_key_and_keyless_ones_spread() {
    let node = FakeNode::with_faults(4, [(2, Fault::LoseAck), (9, Fault::Refuse(ErrorCode::Throttled))]);
    let running = node.start().await;
    let producer = running.client().producer(small_batches()).expect("a producer");
    for number in 0..400 {
        let key = format!("key-{}", number % 10);
        let record = ProducerRecord::key_value(key.clone(), format!("{key}/{number:06}"));
        in_time(producer.send("t", record)).await.expect("buffered");
    }
    in_time(producer.flush()).await.expect("delivered");
    let mut all = Vec::new();
    for partition in 0..4 {
        let values = node.values(partition);
        for key in 0..10 {
            let of_key: Vec<_> =
                values.iter().filter(|value| value.starts_with(&format!("key-{key}/"))).collect();
            assert!(of_key.is_sorted(), "{of_key:?}");
            assert!(of_key.is_empty() || of_key.len() == 40, "a key has one partition");
        }
        all.extend(values);
    }
    assert_eq!(all.len(), 400);
    for number in 0..200 {
        in_time(producer.send("t", ProducerRecord::value(format!("{number}")))).await.expect("buffered");
    }
    in_time(producer.close()).await.expect("delivered");
    let used =
        (0..4).filter(|partition| node.values(*partition).iter().any(|value| !value.contains('/'))).count();
    assert!(used > 1, "keyless records went to one partition only");
    assert_eq!(node.all_values().len(), 600);
}

#[tokio::test]
async fn what_a_producer_sends_a_consumer_reads() {
    let node = FakeNode::new(3);
    let running = node.start().await;
    let client = running.client();
    let producer = client.producer(small_batches()).expect("a producer");
    for number in 0..50 {
        let record = ProducerRecord::key_value(format!("{number}"), format!("value-{number}"));
        in_time(producer.send("t", record)).await.expect("buffered");
    }
    in_time(producer.close()).await.expect("delivered");
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer = in_time(client.consumer("t", &[], config)).await.expect("a consumer");
    let mut read = Vec::new();
    while read.len() < 50 {
        let batch = in_time(consumer.next_batch()).await.expect("no error").expect("not the end");
        read.extend(batch.records.into_iter().map(|record| record.value.expect("a value").to_vec()));
    }
    read.sort();
    let mut expected: Vec<_> = (0..50).map(|number| format!("value-{number}").into_bytes()).collect();
    expected.sort();
    assert_eq!(read, expected);
}
