//! Tests that a queued write counts toward the node's memory until it has an outcome, also if nobody waits for that.

use std::time::Duration;

use highwater_harness::{eventually, until};
use highwater_kafka_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use highwater_kafka_wire::{Api, ErrorCode};
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_storage::disk::SimDisk;
use tokio::time::{sleep, timeout};

use crate::support::simulated::Simulated;
use crate::support::{batch, produce, values};

/// So large that a request over Kafka's protocol reserves memory too.
const VALUE_BYTES: usize = 100_000;
const MOMENT: Duration = Duration::from_millis(100);
/// Longer than the shortest timeout of a Kafka request. The disk does not count as hung yet.
const SYNC_MS: u64 = 2000;

async fn start_with_slow_disk() -> Simulated {
    let disk = SimDisk::new(1);
    let node = Simulated::with_running_clock_on(&disk, |config| config).await;
    node.create("orders", 1).await;
    assert!(values(&mut node.log(), "orders", 0, 0).await.is_empty());
    disk.set_sync_delay(SYNC_MS..SYNC_MS + 1);
    node
}

async fn assert_counted_until_stored<T>(node: &Simulated, call: impl Future<Output = T>) {
    assert!(timeout(MOMENT, call).await.is_err(), "the sync is slow");
    // The node notices that the client has gone.
    sleep(MOMENT).await;
    let partitions = node.node.broker().partitions();
    assert!(partitions.in_flight_bytes() >= VALUE_BYTES, "the queued batch is not counted");
    until("the memory is free", || partitions.in_flight_bytes() == 0).await;
    assert_eq!(values(&mut node.log(), "orders", 0, 0).await.len(), 1);
}

async fn received_bytes(node: &Simulated) -> usize {
    let (_, metrics) = node.http("/metrics").await;
    let bytes =
        metrics.lines().find_map(|line| line.strip_prefix("highwater_held_bytes{purpose=\"receive\"} "));
    bytes.expect("a metric").parse().expect("a number")
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_produce_is_counted_until_it_is_stored() {
    let node = start_with_slow_disk().await;
    let request = produce("orders", 0, batch(1, VALUE_BYTES).into_bytes());
    assert_counted_until_stored(&node, node.log().produce(request)).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_of_a_cancelled_stream_is_counted_until_it_is_stored() {
    let node = start_with_slow_disk().await;
    let request = Some(produce("orders", 0, batch(1, VALUE_BYTES).into_bytes()));
    let requests = tokio_stream::iter([v1::ProduceStreamRequest { correlation_id: 1, request }]);
    let mut answers = node.log().produce_stream(requests).await.expect("opened").into_inner();
    assert_counted_until_stored(&node, async move { answers.message().await }).await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_write_is_counted_until_it_is_stored() {
    let node = start_with_slow_disk().await;
    let records = vec![v1::NewRecord { value: Some(vec![7; VALUE_BYTES].into()), ..Default::default() }];
    let request = v1::WriteRequest { topic: "orders".to_owned(), records, ..Default::default() };
    assert_counted_until_stored(&node, RecordServiceClient::new(node.channel()).write(request)).await;
}

#[tokio::test(start_paused = true)]
async fn a_kafka_request_that_has_timed_out_is_counted_until_it_is_stored() {
    let node = start_with_slow_disk().await;
    let records = Some(batch(1, VALUE_BYTES).into_bytes());
    let partition_data = vec![PartitionProduceData { index: 0, records }];
    let topic_data = vec![TopicProduceData { name: "orders".to_owned(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 1, topic_data, ..Default::default() };
    let response: ProduceResponse = node.kafka_client().call_version(Api::Produce, 9, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::RequestTimedOut.code());
    assert!(received_bytes(&node).await >= VALUE_BYTES, "the queued batch is not counted");

    eventually("the memory is free", async || received_bytes(&node).await == 0).await;
    assert_eq!(values(&mut node.log(), "orders", 0, 0).await.len(), 1);
}
