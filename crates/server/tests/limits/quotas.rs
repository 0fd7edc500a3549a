//! Tests quotas on a running node. Time is simulated, so pauses do not delay the tests.

use std::time::Duration;

use futures_util::stream;
use highwater_amqp_wire::Table;
use highwater_kafka_wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterEntryData, OpData,
};
use highwater_kafka_wire::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, ValueData,
};
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::work_service_client::WorkServiceClient;
use highwater_storage::disk::SimDisk;
use tokio::time::{Instant, sleep};
use tokio_stream::StreamExt as _;
use tonic::Request;

use crate::support::amqp_client::AmqpClient;
use crate::support::kafka_client::KafkaClient;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::{batch, fetch, produce, work_queues};

/// Rate that each quota allows, in bytes per second.
const RATE: u64 = 100_000;
/// Size of a record's value. At [`RATE`], a record takes slightly more than a second.
const VALUE_BYTES: usize = 100_000;
const RECORDS: usize = 5;
/// Expected time for all records. The first record does not wait, because quotas allow a short burst.
const PACED: std::ops::Range<Duration> = Duration::from_secs(4)..Duration::from_secs(6);
/// Upper bound for operations that do not wait for a quota.
const AT_ONCE: Duration = Duration::from_secs(1);

/// Starts a node with the topic "orders".
async fn start() -> Simulated {
    let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(simulated.channel()).create_topic(topic).await.expect("created");
    simulated
}

/// Sets the default quota for users.
async fn limit(simulated: &Simulated, produce: u64, consume: u64) {
    let quota = v1::Quota {
        entity: Some(v1::quota::Entity::User("*".to_owned())),
        produce_bytes_per_second: Some(produce),
        consume_bytes_per_second: Some(consume),
    };
    let request = v1::SetQuotaRequest { quota: Some(quota) };
    AccessServiceClient::new(simulated.channel()).set_quota(request).await.expect("set");
}

fn record() -> v1::ProduceRequest {
    produce("orders", 0, batch(1, VALUE_BYTES).into_bytes())
}

/// Produces each record in a separate call, and repeats rejected calls. Returns the total time.
async fn produce_one_by_one(log: &mut LogServiceClient<tonic::transport::Channel>) -> Duration {
    let start = Instant::now();
    for _ in 0..RECORDS {
        while let Err(refused) = log.produce(record()).await {
            assert!(refused.message().contains("nothing was written"), "{refused}");
            sleep(Duration::from_millis(10)).await;
        }
    }
    start.elapsed()
}

#[test]
fn grpc_producers_get_the_rate_of_their_quota_until_it_changes() {
    live(async {
        let simulated = start().await;
        let mut log = LogServiceClient::new(simulated.channel());
        assert!(produce_one_by_one(&mut log).await < AT_ONCE, "there is no quota");
        limit(&simulated, RATE, 0).await;
        let took = produce_one_by_one(&mut log).await;
        assert!(PACED.contains(&(took + Duration::from_secs(1))), "the last one is not paid for yet: {took:?}");

        let (requests, receiver) = tokio::sync::mpsc::unbounded_channel();
        let receiver = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver);
        let mut answers = log.produce_stream(receiver).await.expect("open").into_inner();
        let mut stream_records = async || {
            let start = Instant::now();
            for correlation_id in 0..RECORDS as u64 {
                let request = v1::ProduceStreamRequest { correlation_id, request: Some(record()) };
                requests.send(request).expect("open");
            }
            for _ in 0..RECORDS {
                let answer = answers.next().await.expect("an answer").expect("never refused");
                assert!(
                    matches!(answer.result, Some(v1::produce_stream_response::Result::Ack(_))),
                    "{answer:?}"
                );
            }
            start.elapsed()
        };
        let took = stream_records().await;
        assert!(PACED.contains(&took), "{took:?}");
        limit(&simulated, 0, 0).await;
        let took = stream_records().await;
        assert!(took < PACED.start / 2, "the open stream has no quota any more: {took:?}");
    });
}

#[test]
fn a_write_waits_for_its_quota_and_is_told_to_retry_if_that_takes_long() {
    live(async {
        let simulated = start().await;
        limit(&simulated, RATE, 0).await;
        let mut client = RecordServiceClient::new(simulated.channel());
        let mut write = async |count: usize| {
            let record = v1::NewRecord { value: Some(vec![0_u8; VALUE_BYTES].into()), ..Default::default() };
            let request = v1::WriteRequest {
                topic: "orders".to_owned(),
                records: vec![record; count],
                ..Default::default()
            };
            client
                .write(request)
                .await
                .map(|written| written.get_ref().offsets[0])
                .map_err(|status| status.code())
        };
        assert_eq!(write(9).await, Ok(0));
        let start = Instant::now();
        assert_eq!(write(1).await, Err(tonic::Code::Unavailable));
        assert!(start.elapsed() < Duration::from_secs(4), "the examples give up after 5 s");
        assert_eq!(write(1).await, Err(tonic::Code::Unavailable));
        assert_eq!(write(1).await, Ok(9));
        assert!(start.elapsed() > PACED.end, "{:?}", start.elapsed());
    });
}

#[test]
fn a_polling_member_gets_the_rate_of_its_quota_and_keeps_a_shorter_lease() {
    live(async {
        let simulated = start().await;
        produce_one_by_one(&mut LogServiceClient::new(simulated.channel())).await;
        limit(&simulated, 0, RATE / 4).await;
        let mut client = RecordServiceClient::new(simulated.channel());
        let (group, topics) = ("readers".to_owned(), vec!["orders".to_owned()]);
        let mut request =
            v1::PollRequest { group, topics, max_records: 1, lease_ms: 1000, ..Default::default() };
        let (start, mut received) = (Instant::now(), 0);
        while received < RECORDS {
            let page = client.poll(request.clone()).await.expect("never refused").into_inner();
            assert!(!page.lease_expired);
            received += page.records.len();
            request.token = page.token;
        }
        let took = start.elapsed() / 4;
        assert!(PACED.contains(&(took + Duration::from_secs(1))), "the last one is not paid for yet: {took:?}");
    });
}

#[test]
fn workers_with_leases_get_the_rate_of_their_quota() {
    live(async {
        let simulated = start().await;
        let (mut queues, body) = (work_queues::Queues::new(simulated.channel()), "x".repeat(VALUE_BYTES));
        work_queues::create(&mut queues, "jobs", "").await;
        work_queues::put(&mut queues, "jobs", &[body.as_str(); RECORDS + 1]).await;
        let mut worker = WorkServiceClient::new(simulated.channel());
        let request = v1::TakeRequest { queue: "jobs".to_owned(), ..Default::default() };
        worker.take(request.clone()).await.expect("the queue has a coordinator");
        limit(&simulated, 0, RATE).await;

        let start = Instant::now();
        for _ in 0..RECORDS {
            let taken = worker.take(request.clone()).await.expect("never refused");
            assert_eq!(taken.into_inner().messages.len(), 1);
        }
        let took = start.elapsed();
        assert!(PACED.contains(&(took + Duration::from_secs(1))), "the last one is not paid for yet: {took:?}");
    });
}

#[test]
fn grpc_consumers_get_the_rate_of_their_quota() {
    live(async {
        let simulated = start().await;
        let mut log = LogServiceClient::new(simulated.channel());
        produce_one_by_one(&mut log).await;
        limit(&simulated, 0, RATE).await;

        let start = Instant::now();
        for offset in 0..RECORDS {
            let mut request = fetch("orders", 0, i64::try_from(offset).expect("small"));
            request.max_bytes = 1;
            log.fetch(request).await.expect("never refused");
        }
        let took = start.elapsed();
        assert!(PACED.contains(&(took + Duration::from_secs(1))), "the last one is not paid for yet: {took:?}");

        let subscription = v1::SubscribeStart {
            topic: "orders".to_owned(),
            credit_bytes: 1 << 30,
            max_push_bytes: 1,
            ..Default::default()
        };
        let message = Some(v1::subscribe_request::Message::Start(subscription));
        let requests = stream::iter([v1::SubscribeRequest { message }]).chain(stream::pending());
        let start = Instant::now();
        let mut pushes = log.subscribe(requests).await.expect("open").into_inner();
        let mut received = 0;
        while received < RECORDS {
            let push = pushes.next().await.expect("a push").expect("never refused");
            let Some(v1::subscribe_response::Message::Push(push)) = push.message else { panic!("{push:?}") };
            received += push.data.expect("records").batches.len();
        }
        let took = start.elapsed();
        assert!(PACED.contains(&took), "{took:?}");
    });
}

/// Connects a RabbitMQ client that negotiates this heartbeat interval, in seconds.
async fn connect_rabbit(simulated: &Simulated, heartbeat: u16) -> AmqpClient {
    let mut client = AmqpClient::start(simulated.connect_to_amqp()).await;
    client.heartbeat = heartbeat;
    client.enter_as_guest().await
}

#[test]
fn rabbitmqs_clients_get_the_rate_of_their_quota_and_heartbeats_while_they_wait() {
    live(async {
        let simulated = start().await;
        let mut consumer = connect_rabbit(&simulated, 0).await;
        consumer.declare("jobs", Table::default()).await;
        limit(&simulated, RATE, RATE).await;

        let mut producer = connect_rabbit(&simulated, 1).await;
        producer.confirm().await;
        let start = Instant::now();
        // The first pause takes more than two seconds. The node disconnects a client that is silent for so long.
        for records in [3, 1, 1] {
            producer.publish("jobs", &"x".repeat(records * (VALUE_BYTES + 1000))).await;
        }
        producer.all_confirmed().await;
        let took = start.elapsed();
        assert!(PACED.contains(&took), "{took:?}");
        assert!(producer.heartbeats >= 3, "{} heartbeats", producer.heartbeats);

        consumer.consume("jobs", 2).await.expect("a consumer");
        let start = Instant::now();
        consumer.delivery().await;
        consumer.delivery().await;
        assert!(consumer.get("jobs").await.is_some(), "the last message");
        let took = start.elapsed();
        assert!(PACED.contains(&(took + Duration::from_secs(1))), "the last one is not paid for yet: {took:?}");
    });
}

#[test]
fn a_consumer_keeps_its_messages_however_slowly_its_quota_lets_it_receive_them() {
    /// The client receives two messages per second. Without heartbeats, it would lose the others after 15 seconds.
    const MESSAGES: usize = 70;
    live(async {
        let simulated = start().await;
        let mut slow = connect_rabbit(&simulated, 0).await;
        slow.declare("jobs", Table::default()).await;
        slow.confirm().await;
        for _ in 0..MESSAGES {
            slow.publish("jobs", &"x".repeat(VALUE_BYTES / 2)).await;
        }
        slow.all_confirmed().await;
        limit(&simulated, 0, RATE).await;

        slow.consume("jobs", 0).await.expect("a consumer");
        let mut other = connect_rabbit(&simulated, 0).await;
        other.consume("jobs", 0).await.expect("a consumer");
        for _ in 0..MESSAGES {
            assert!(!slow.delivery().await.redelivered);
        }
        assert_eq!(other.count("jobs").await, Ok((0, 2)));
        assert!(!other.has_delivery(), "the slow consumer has lost its messages");
    });
}

#[test]
fn forwarded_calls_are_counted_only_by_the_node_that_forwards_them() {
    live(async {
        let simulated = start().await;
        limit(&simulated, RATE, 0).await;
        let mut log = LogServiceClient::new(simulated.channel_of_node());
        let start = Instant::now();
        for _ in 0..RECORDS {
            let mut request = Request::new(record());
            request.metadata_mut().insert("highwater-forwarded", 2.into());
            log.produce(request).await.expect("written");
        }
        assert!(start.elapsed() < AT_ONCE, "{:?}", start.elapsed());
    });
}

#[test]
fn a_node_stops_without_waiting_for_clients_that_pause() {
    live(async {
        let simulated = start().await;
        limit(&simulated, 1, 1).await;
        let (mut log, mut kafka) = (LogServiceClient::new(simulated.channel()), simulated.kafka_client());
        let paused = tokio::spawn(async move { log.produce(record()).await });
        let produced = produce_to_kafka(&mut kafka).await;
        assert_eq!(produced.throttle_time_ms, 10_000, "no pause is longer");
        let start = Instant::now();
        drop(kafka);
        simulated.node.shutdown().await.expect("a clean end");
        assert!(start.elapsed() < AT_ONCE, "{:?}", start.elapsed());
        paused.await.expect("no panic").expect("the record was written before the pause");
    });
}

async fn produce_to_kafka(client: &mut KafkaClient) -> ProduceResponse {
    let records = Some(batch(1, VALUE_BYTES).into_bytes());
    let topic = TopicProduceData {
        name: "orders".to_owned(),
        partition_data: vec![PartitionProduceData { index: 0, records }],
        ..Default::default()
    };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    // The last version that identifies topics by name.
    client.call_version(Api::Produce, 12, &request).await
}

async fn fetch_from_kafka(client: &mut KafkaClient) -> FetchResponse {
    let partition = FetchPartition { partition_max_bytes: 1, ..Default::default() };
    let topic = FetchTopic { topic: "orders".to_owned(), partitions: vec![partition], ..Default::default() };
    let request = FetchRequest { max_bytes: 1, topics: vec![topic], ..Default::default() };
    client.call_version(Api::Fetch, 12, &request).await
}

/// Changes a quota with Kafka's API. Returns the error code.
async fn alter(client: &mut KafkaClient, entity_type: &str, name: Option<&str>, key: &str, value: f64) -> i16 {
    let entity = EntityData { entity_type: entity_type.to_owned(), entity_name: name.map(str::to_owned) };
    let ops = vec![OpData { key: key.to_owned(), value, remove: value == 0.0 }];
    let entries = vec![AlterEntryData { entity: vec![entity], ops }];
    let request = AlterClientQuotasRequest { entries, validate_only: false };
    let response: AlterClientQuotasResponse = client.call(Api::AlterClientQuotas, &request).await;
    response.entries[0].error_code
}

#[test]
fn kafkas_clients_are_told_to_pause_and_those_that_do_not_wait() {
    live(async {
        let simulated = start().await;
        let (mut admin, mut client) = (simulated.kafka_client(), simulated.kafka_client());
        // The client id of these clients is "test".
        assert_eq!(alter(&mut admin, "client-id", Some("test"), "producer_byte_rate", 1e5).await, 0);
        assert_eq!(alter(&mut admin, "client-id", None, "consumer_byte_rate", 1e5).await, 0);
        for second in 0..2 {
            let start = Instant::now();
            let told = produce_to_kafka(&mut client).await.throttle_time_ms;
            assert!((0..1100).contains(&(told - second * 1000)), "{told} ms");
            assert!(start.elapsed() < AT_ONCE, "the response does not wait");
        }
        let start = Instant::now();
        produce_to_kafka(&mut client).await;
        assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
        let start = Instant::now();
        assert!(fetch_from_kafka(&mut admin).await.throttle_time_ms < 100);
        assert!(fetch_from_kafka(&mut admin).await.throttle_time_ms > 1000);
        assert!(start.elapsed() < AT_ONCE);
        fetch_from_kafka(&mut admin).await;
        assert!(start.elapsed() >= Duration::from_secs(1), "{:?}", start.elapsed());
    });
}

#[test]
fn kafkas_tools_show_and_change_quotas_and_are_told_what_is_not_supported() {
    live(async {
        let simulated = start().await;
        let mut client = simulated.kafka_client();
        for (entity_type, name, key, value, expected) in [
            ("user", Some("billing"), "producer_byte_rate", 10.0, Kafka::None),
            ("user", Some("billing"), "consumer_byte_rate", 20.0, Kafka::None),
            ("user", None, "producer_byte_rate", 30.0, Kafka::None),
            ("user", None, "producer_byte_rate", 0.0, Kafka::None),
            ("client-id", Some("billing"), "producer_byte_rate", 40.0, Kafka::None),
            ("ip", Some("10.0.0.1"), "connection_creation_rate", 1.0, Kafka::InvalidRequest),
            ("user", Some("billing"), "request_percentage", 50.0, Kafka::InvalidRequest),
            ("user", Some("billing"), "request_percentage", 0.0, Kafka::None),
            ("user", Some("billing"), "producer_byte_rate", 0.5, Kafka::InvalidRequest),
            ("user", Some("billing"), "producer_byte_rate", f64::NAN, Kafka::InvalidRequest),
        ] {
            let code = alter(&mut client, entity_type, name, key, value).await;
            assert_eq!(code, expected.code(), "{entity_type} {name:?} {key} {value}");
        }
        let component = ComponentData { entity_type: "user".to_owned(), match_type: 2, r#match: None };
        let request = DescribeClientQuotasRequest { components: vec![component], strict: true };
        let described: DescribeClientQuotasResponse = client.call(Api::DescribeClientQuotas, &request).await;
        let [entry] = &described.entries.expect("no error")[..] else { panic!("one user has a quota") };
        assert_eq!(entry.entity[0].entity_name.as_deref(), Some("billing"));
        let value = |key: &str, value| ValueData { key: key.to_owned(), value };
        assert_eq!(entry.values, [value("producer_byte_rate", 10.0), value("consumer_byte_rate", 20.0)]);
    });
}
