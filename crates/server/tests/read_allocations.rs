//! Measures how much memory a node allocates to serve records. On the way from the mapped segment to the
//! socket, a record must be copied at most once, and not at all for Kafka clients.
//!
//! The reader runs in a child process, so that only the node's allocations are counted.

#[allow(dead_code, reason = "the main test program uses the rest")]
mod support;

use std::alloc::System;
use std::process::Command;

use bytes::Bytes;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::subscribe_request::Message as RequestMessage;
use highwater_proto::v1::subscribe_response::Message as ResponseMessage;
use highwater_types::limits;
use stats_alloc::{Region, StatsAlloc};
use support::kafka_client::KafkaClient;
use support::{TestNode, batch, data, fetch, produce, with_kafka};
use tokio_stream::{StreamExt as _, once, pending};
use tonic::transport::{Channel, Endpoint};

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

/// Environment variables for the child process: the node's address, and the call used to read the records.
const ADDRESS: &str = "HIGHWATER_TEST_READS_FROM";
const CALL: &str = "HIGHWATER_TEST_READS_BY";
/// The test reads 16 MiB of values. Each MiB consists of 64 batches of 16 KiB.
const BATCHES: usize = 1024;
const RECORDS_PER_BATCH: usize = 16;
const VALUE_BYTES: usize = 1 << 10;
const MEBIBYTE: usize = 1 << 20;

/// Runs the test `child` of this binary in a separate process.
fn read_in_a_child(address: &str, call: &str) {
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    command.args(["--exact", "child", "--nocapture"]).env(ADDRESS, address).env(CALL, call);
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{call}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Reads all records if this process is the child process. Otherwise, does nothing.
#[tokio::test]
async fn child() {
    let (Ok(address), Ok(call)) = (std::env::var(ADDRESS), std::env::var(CALL)) else { return };
    if call == "kafka" {
        return read_by_kafka_client(&address).await;
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    // Same settings as the Rust client.
    let endpoint = endpoint.max_frame_size(limits::HTTP2_FRAME_BYTES).initial_stream_window_size(8 << 20);
    let channel = endpoint.initial_connection_window_size(8 << 20).connect().await.expect("the node listens");
    let log = LogServiceClient::new(channel).max_decoding_message_size(usize::MAX);
    match call.as_str() {
        "fetch" => read_by_fetch(log).await,
        _ => read_by_subscription(log).await,
    }
}

fn all() -> i64 {
    i64::try_from(BATCHES * RECORDS_PER_BATCH).expect("few")
}

async fn read_by_fetch(mut log: LogServiceClient<Channel>) {
    let mut offset = 0;
    while offset < all() {
        let request = v1::FetchRequest { max_bytes: 1 << 20, ..fetch("orders", 0, offset) };
        let answer = log.fetch(request).await.expect("answered").into_inner();
        offset = data(answer.results.into_iter().next().expect("one")).expect("records").next_offset;
    }
}

async fn read_by_kafka_client(address: &str) {
    /// Last version that identifies topics by name.
    const BY_NAME: i16 = 12;
    let mut client = KafkaClient::connect_to(address.parse().expect("an address")).await;
    let batch_bytes = batch(RECORDS_PER_BATCH, VALUE_BYTES).into_bytes().len();
    let mut offset = 0;
    while offset < all() {
        let partition =
            FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = FetchTopic { topic: "orders".into(), partitions: vec![partition], ..Default::default() };
        let request = FetchRequest { topics: vec![topic], ..Default::default() };
        let response: FetchResponse = client.call_version(Api::Fetch, BY_NAME, &request).await;
        let records = response.responses[0].partitions[0].records.as_ref().expect("records");
        // All batches have the same size.
        let batches = records.0.iter().map(Bytes::len).sum::<usize>() / batch_bytes;
        offset += i64::try_from(batches * RECORDS_PER_BATCH).expect("few");
    }
}

async fn read_by_subscription(mut log: LogServiceClient<Channel>) {
    let start = v1::SubscribeStart { topic: "orders".into(), credit_bytes: u64::MAX, ..Default::default() };
    let start = v1::SubscribeRequest { message: Some(RequestMessage::Start(start)) };
    let pushes = log.subscribe(once(start).chain(pending())).await.expect("subscribed");
    let mut pushes = pushes.into_inner();
    let mut offset = 0;
    while offset < all() {
        match pushes.message().await.expect("no end").expect("no end").message {
            Some(ResponseMessage::Push(push)) => offset = push.data.expect("records").next_offset,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_copied_once_and_cost_few_allocations() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, with_kafka).await;
    node.create("orders", 1, &[("durability", "memory")]).await;
    let mut log = node.log().await;
    for _ in 0..BATCHES {
        let batch = batch(RECORDS_PER_BATCH, VALUE_BYTES);
        log.produce(produce("orders", 0, batch.into_bytes())).await.expect("appended");
    }
    drop(log);
    // Each call or push returns 1 MiB. One additional allocation per batch would add 64 allocations per MiB.
    let (grpc, kafka) = (node.node.grpc_address(), node.node.kafka_address().expect("a listener"));
    for (call, address, copies_max, allocations_max) in
        [("fetch", grpc, 1.25, 150), ("subscribe", grpc, 1.25, 90), ("kafka", kafka, 0.25, 150)]
    {
        let address = address.to_string();
        let counted = Region::new(&ALLOCATOR);
        let read = tokio::task::spawn_blocking(move || read_in_a_child(&address, call));
        read.await.expect("all was read");
        let spent = counted.change();
        let values = BATCHES * RECORDS_PER_BATCH * VALUE_BYTES;
        let copies = spent.bytes_allocated as f64 / values as f64;
        let allocations = (spent.allocations + spent.reallocations) / (values / MEBIBYTE);
        println!("{call}: {copies:.2} bytes allocated for each byte, {allocations} allocations for each MiB");
        // For clients of the gRPC API, each record is copied only once, into the encoded message. A second copy, or a
        // buffer that grows during encoding, would double `copies`. The value is lower if a subscription reuses the
        // memory of messages that the client has already received.
        assert!(copies < copies_max, "{call}: {copies:.2} bytes allocated for each byte of records");
        assert!(allocations <= allocations_max, "{call}: {allocations} allocations for each MiB of records");
    }
}
