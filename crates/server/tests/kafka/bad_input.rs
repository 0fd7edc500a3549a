//! Tests connections to the Kafka listener that send something else than Kafka's requests, or only a part of a request.
//! The node closes such a connection and logs what it received. Other clients are not affected.

use highwater_harness::{soon, until};
use highwater_kafka_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_storage::disk::SimDisk;
use highwater_types::limits::{KAFKA_REQUEST_BYTES_MAX, NODE_INBOUND_BYTES_MAX};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tracing_subscriber::filter::LevelFilter;

use crate::support::captured_log::CapturedLog;
use crate::support::kafka_client::KafkaClient;
use crate::support::own_process::passed_in_own_process;
use crate::support::simulated::{Simulated, live, seeded};
use crate::support::{TestNode, batch, with_kafka};

/// Last version of `Produce` that identifies topics by name.
const PRODUCE_BY_NAME: i16 = 12;

/// Checks that the node serves the client.
async fn assert_serves(client: &mut KafkaClient) {
    let versions: ApiVersionsResponse = client.call(Api::ApiVersions, &ApiVersionsRequest::default()).await;
    assert_eq!(versions.error_code, ErrorCode::None.code());
}

#[tokio::test]
async fn whoever_sends_something_else_is_disconnected_and_the_log_says_what_came() {
    if passed_in_own_process(whoever_sends_something_else_is_disconnected_and_the_log_says_what_came) {
        return;
    }
    let log = CapturedLog::start(LevelFilter::WARN);
    let node = TestNode::start_in(tempfile::tempdir().expect("a temporary directory"), with_kafka).await;
    let address = node.node.kafka_address().expect("it serves Kafka clients");
    let mut other = KafkaClient::connect(&node).await;
    let unfinished: &[u8] = b"\0\0\0\x64\0\x12\0\0\0\0";
    let cases: [(&[u8], &str); 10] = [
        (b"\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03", "the client speaks TLS, not Kafka's protocol"),
        (b"GET / HTTP/1.1\r\nhost: highwater\r\n\r\n", "the client speaks HTTP, not Kafka's protocol"),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "the client speaks HTTP/2 (gRPC), not Kafka's protocol"),
        (b"AMQP\0\0\x09\x01", "the client speaks AMQP, not Kafka's protocol"),
        (b"SSH-2.0-OpenSSH_9.2\r\n", "the client speaks SSH, not Kafka's protocol"),
        (b"\xff\xff\xff\xff", "a request of -1 bytes exceeds the limit"),
        (b"\x7f\xff\xff\xff", "a request of 2147483647 bytes exceeds the limit"),
        (b"\0\0\0\x0a\x03\xe7\0\0\0\0\0\x07\xff\xff", "unknown API key 999"),
        (b"\0\0\0\x0b\0\x03\0\x63\0\0\0\x07\xff\xff\0", "version 99 of the Metadata API is not supported"),
        (unfinished, "the client disconnected after sending 6 of 100 bytes of a request"),
    ];
    for (sent, reason) in cases {
        let mut stream = TcpStream::connect(address).await.expect("the node listens");
        stream.write_all(sent).await.expect("sent");
        if sent == unfinished {
            stream.shutdown().await.expect("open");
        }
        let mut answer = Vec::new();
        // Ignore the error, because the node may also reset the connection.
        let _ = soon("the node closes the connection", stream.read_to_end(&mut answer)).await;
        assert_eq!(answer, b"", "{reason}");
        until(reason, || log.text().contains(reason)).await;
        assert_serves(&mut other).await;
    }
}

/// Clients that announce a large request and then fall silent. Together, they need more memory than the node has for
/// unfinished requests. Time is simulated.
#[test]
fn requests_that_nobody_finishes_make_room_for_others() {
    live(async {
        let simulated = Simulated::start(&SimDisk::new(1), seeded(1)).await;
        let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
        AdminServiceClient::new(simulated.channel()).create_topic(topic).await.expect("created");
        let length = u32::try_from(KAFKA_REQUEST_BYTES_MAX).expect("a length has 4 bytes").to_be_bytes();
        let mut silent = Vec::new();
        for _ in 0..=NODE_INBOUND_BYTES_MAX / KAFKA_REQUEST_BYTES_MAX {
            let mut client = simulated.kafka_client();
            // The node accepts large requests only from clients that have already sent another one.
            assert_serves(&mut client).await;
            client.send_bytes(&length).await;
            silent.push(client);
        }

        let partition = PartitionProduceData { index: 0, records: Some(batch(1, 500_000).into_bytes()) };
        let topic = TopicProduceData {
            name: "orders".to_owned(),
            partition_data: vec![partition],
            ..Default::default()
        };
        let request =
            ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
        let mut client = simulated.kafka_client();
        let produced: ProduceResponse = client.call_version(Api::Produce, PRODUCE_BY_NAME, &request).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, ErrorCode::None.code());
        assert_eq!(silent.remove(0).receive_encoded().await, None, "the oldest one is disconnected");
    });
}
