//! Tests that a topic rejects records that do not fit their schema, whichever protocol brings them.

use bytes::Bytes;
use highwater_amqp_wire::{Table, Value};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode as Kafka};
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_records::{BatchBuilder, Compression};
use highwater_server::NodeConfig;
use highwater_types::TimestampMs;

use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::kafka_client::KafkaClient;
use crate::support::{TestNode, produce, values, with_kafka};
use crate::topics::schemas::{record, register};

/// Schema 1, and the amount 1.
const GOOD: &str = "\0\0\0\0\x01\x02";
const WITHOUT_AMOUNT: &str = "\0\0\0\0\x01";
const OF_OTHER_SUBJECT: &str = "\0\0\0\0\x02\x02";
/// The last version of `Produce` that has the topic's name.
const PRODUCE_VERSION: i16 = 12;

#[derive(Debug, Clone, Copy)]
enum Protocol {
    GrpcBatch,
    GrpcWrite,
    Kafka,
    Http,
    Amqp,
}

async fn start(partitions: u32, settings: &[(&str, &str)]) -> TestNode {
    let node = TestNode::start_in(tempfile::tempdir().unwrap(), |config| {
        with_amqp(with_kafka(NodeConfig { http_api: true, ..config }))
    })
    .await;
    node.create("orders", partitions, settings).await;
    assert_eq!(register(&node.connect().await, "orders-value", record("Order")).await, Ok(1));
    assert_eq!(register(&node.connect().await, "orders-Refund", record("Refund")).await, Ok(2));
    node
}

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new().compression(Compression::Lz4);
    for value in values {
        builder.append(None, Some(value.as_bytes()), &[], TimestampMs::NONE).unwrap();
    }
    builder.build().unwrap().into_bytes()
}

fn with_value(value: &'static str) -> v1::NewRecord {
    v1::NewRecord { value: Some(value.into()), ..Default::default() }
}

async fn write(node: &TestNode, records: Vec<v1::NewRecord>) -> Result<(), String> {
    let request = v1::WriteRequest { topic: "orders".to_owned(), records, ..Default::default() };
    let written = RecordServiceClient::new(node.connect().await).write(request).await;
    written.map(drop).map_err(|status| status.message().to_owned())
}

async fn produce_over_kafka(node: &TestNode, values: &[&str]) -> PartitionProduceResponse {
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch(values)) }];
    let topic_data = vec![TopicProduceData { name: "orders".to_owned(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let mut client = KafkaClient::connect(node).await;
    let mut response: ProduceResponse = client.call_version(Api::Produce, PRODUCE_VERSION, &request).await;
    response.responses.remove(0).partition_responses.remove(0)
}

/// Sends a good record and then a bad one. Returns the error for the bad one.
async fn refusal(node: &TestNode, protocol: Protocol, bad: &'static str) -> String {
    match protocol {
        Protocol::GrpcBatch => {
            let mut log = node.log().await;
            log.produce(produce("orders", 0, batch(&[GOOD]))).await.unwrap();
            log.produce(produce("orders", 0, batch(&[GOOD, bad]))).await.unwrap_err().message().to_owned()
        }
        Protocol::GrpcWrite => {
            write(node, vec![with_value(GOOD)]).await.unwrap();
            write(node, vec![with_value(bad)]).await.unwrap_err()
        }
        Protocol::Kafka => {
            assert_eq!(produce_over_kafka(node, &[GOOD]).await.error_code, 0);
            let refused = produce_over_kafka(node, &[GOOD, bad, GOOD]).await;
            assert_eq!(
                (refused.error_code, refused.record_errors[0].batch_index),
                (Kafka::InvalidRecord.code(), 1)
            );
            refused.error_message.unwrap()
        }
        Protocol::Http => {
            assert_eq!(node.http_post("/v1/topics/orders/record", GOOD).await.0, 200);
            let (status, body) = node.http_post("/v1/topics/orders/record", bad).await;
            assert_eq!(status, 400, "{body}");
            body
        }
        Protocol::Amqp => {
            let mut client = AmqpClient::connect(node).await;
            client.declare("orders", Table::default()).await;
            client.confirm().await;
            client.publish("orders", GOOD).await;
            client.all_confirmed().await;
            client.publish("orders", bad).await;
            client.closed_because().await
        }
    }
}

#[tokio::test]
async fn every_protocol_refuses_a_bad_record_and_says_what_is_wrong() {
    let faults = [
        ("plain text", "zero byte"),
        (OF_OTHER_SUBJECT, "subject 'orders-value'"),
        (WITHOUT_AMOUNT, "$.amount"),
    ];
    for (validation, faults) in [("id", &faults[..2]), ("full", &faults[..])] {
        let node = start(1, &[("value.schema.validation", validation)]).await;
        let protocols =
            [Protocol::GrpcBatch, Protocol::GrpcWrite, Protocol::Kafka, Protocol::Http, Protocol::Amqp];
        for protocol in protocols {
            for (bad, reason) in faults {
                let error = refusal(&node, protocol, bad).await;
                assert!(error.contains(reason), "{validation} over {protocol:?}: {error}");
            }
        }
        let stored = values(&mut node.log().await, "orders", 0, 0).await;
        assert_eq!(stored, vec![GOOD.as_bytes(); protocols.len() * faults.len()]);
    }
}

#[tokio::test]
async fn one_bad_record_keeps_a_write_out_of_all_its_partitions() {
    let node = start(2, &[("value.schema.validation", "full")]).await;
    let records = [(0, GOOD), (1, WITHOUT_AMOUNT)]
        .map(|(partition, value)| v1::NewRecord { partition: Some(partition), ..with_value(value) });
    let error = write(&node, records.into()).await.unwrap_err();
    assert!(error.starts_with("nothing was written") && error.contains("$.amount"), "{error}");
    assert!(values(&mut node.log().await, "orders", 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_restarted_node_accepts_known_ids_in_headers_and_null() {
    let settings =
        [("confluent.value.schema.validation", "true"), ("redpanda.key.schema.id.validation", "true")];
    let node = start(1, &settings).await.restart().await;
    let headers = vec![v1::Header { key: "__value_schema_id".to_owned(), value: Some(WITHOUT_AMOUNT.into()) }];
    write(&node, vec![v1::NewRecord { headers, ..with_value("\x02") }, v1::NewRecord::default()])
        .await
        .unwrap();
    let error =
        write(&node, vec![v1::NewRecord { key: Some(GOOD.into()), ..with_value(GOOD) }]).await.unwrap_err();
    assert!(error.contains("subject 'orders-key'"), "{error}");
}

#[tokio::test]
async fn a_topic_with_several_types_finds_each_subject_by_the_name_of_the_record() {
    let naming = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
    let node =
        start(1, &[("value.schema.validation", "id"), ("confluent.value.subject.name.strategy", naming)]).await;
    write(&node, vec![with_value(OF_OTHER_SUBJECT)]).await.unwrap();
    let error = write(&node, vec![with_value(OF_OTHER_SUBJECT), with_value(GOOD)]).await.unwrap_err();
    assert!(error.contains("subject 'orders-Order'"), "{error}");
}

#[tokio::test]
async fn a_bad_message_for_several_queues_or_for_later_is_stored_nowhere() {
    let node = start(1, &[("value.schema.validation", "full")]).await;
    let mut client = AmqpClient::connect(&node).await;
    let mut queues = QueueServiceClient::new(node.connect().await);
    for queue in ["audit", "orders"] {
        client.declare(queue, Table::default()).await;
        let request = v1::SubscribeQueueRequest {
            queue: queue.to_owned(),
            exchange: "events".to_owned(),
            routing_keys: vec!["#".to_owned()],
            ..Default::default()
        };
        queues.subscribe_queue(request).await.unwrap();
    }
    let messages = vec![v1::NewQueueMessage { body: WITHOUT_AMOUNT.into(), ..Default::default() }];
    let event = v1::PublishMessagesRequest {
        exchange: "events".to_owned(),
        routing_key: "a".to_owned(),
        messages: messages.clone(),
        ..Default::default()
    };
    assert!(queues.publish_messages(event).await.unwrap_err().message().contains("$.amount"));
    let later =
        v1::PutMessagesRequest { queue: "orders".to_owned(), messages, delay_ms: 60_000, ..Default::default() };
    assert!(queues.put_messages(later).await.unwrap_err().message().contains("$.amount"));

    client
        .declare("jobs", [("x-dead-letter-exchange", Value::LongString(b"events"))].into_iter().collect())
        .await;
    client.publish("jobs", WITHOUT_AMOUNT).await;
    client.consume("jobs", 1).await.unwrap();
    let delivery = client.delivery().await;
    client.reject(&delivery, false).await;
    assert_eq!(client.delivery().await.body, WITHOUT_AMOUNT, "it is not lost");
    assert_eq!(client.count("audit").await, Ok((0, 0)));
}

#[tokio::test]
async fn a_dead_letter_that_no_longer_fits_does_not_keep_the_others_from_moving_back() {
    let node = start(1, &[]).await;
    let mut client = AmqpClient::connect(&node).await;
    client.declare("dead", Table::default()).await;
    let to_dead = [
        ("x-dead-letter-exchange", Value::LongString(b"")),
        ("x-dead-letter-routing-key", Value::LongString(b"dead")),
    ];
    client.declare("orders", to_dead.into_iter().collect()).await;
    client.consume("orders", 1).await.unwrap();
    for body in [WITHOUT_AMOUNT, GOOD] {
        client.publish("orders", body).await;
        let delivery = client.delivery().await;
        client.reject(&delivery, false).await;
    }
    client.until_count("dead", 2, 0).await;
    let set = [("value.schema.validation".to_owned(), "full".to_owned())].into();
    let alter = v1::AlterTopicConfigsRequest { topic: "orders".to_owned(), set, ..Default::default() };
    node.admin().await.alter_topic_configs(alter).await.unwrap();

    let redrive = v1::RedriveQueueRequest { name: "dead".to_owned(), ..Default::default() };
    let redriven =
        QueueServiceClient::new(node.connect().await).redrive_queue(redrive).await.unwrap().into_inner();
    assert_eq!((redriven.moved, redriven.kept), (1, 1));
}
