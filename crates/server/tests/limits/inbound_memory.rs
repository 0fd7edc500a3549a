//! Tests the memory of large requests. The node limits the total memory for unfinished messages, and frees it when
//! other clients need it. A test that measures the memory of its process runs in a process of its own.

use bytes::{BufMut as _, Bytes, BytesMut};
use highwater_harness::soon;
use highwater_proto::v1;
use highwater_records::{BatchBuilder, Compression};
use highwater_server::NodeConfig;
use highwater_types::{TimestampMs, limits};
use http::{Method, Request};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::support::own_process::passed_in_own_process;
use crate::support::{TestNode, batch, data, fetch, produce};

const MESSAGE_BYTES: u32 = 16 << 20;
const SENT_BYTES: usize = 15 << 20;
const CLIENTS: usize = 64;

/// Returns the value of the field `name` in `/proc/self/status`, in bytes.
fn memory(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with(name)).expect("known");
    let kib: usize = line.split_whitespace().nth(1).and_then(|number| number.parse().ok()).expect("a number");
    kib << 10
}

/// Starts a call on a new connection, but sends only the beginning of its message. Returns the status code of
/// the call.
async fn stall(node: std::net::SocketAddr, method: &str, beginning: Bytes) -> String {
    let stream = TcpStream::connect(node).await.expect("accepted");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    let driver = tokio::spawn(connection);
    let mut client = client.ready().await.expect("open");
    let request = Request::builder()
        .method(Method::POST)
        .uri(format!("http://{node}/highwater.v1.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .expect("a request");
    let (response, mut body) = client.send_request(request, false).expect("open");
    body.send_data(beginning, false).expect("open");
    let response = response.await.expect("an answer");
    let code = response.headers().get("grpc-status").expect("a status at once");
    let code = code.to_str().expect("digits").to_owned();
    driver.abort();
    code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_messages_use_bounded_memory_and_are_evicted_for_others() {
    if passed_in_own_process(unfinished_messages_use_bounded_memory_and_are_evicted_for_others) {
        return;
    }
    let node = TestNode::start().await;
    node.create("orders", 1, &[("max.message.bytes", "16777216")]).await;
    let mut beginning = BytesMut::with_capacity(SENT_BYTES);
    beginning.put_u8(0);
    beginning.put_u32(MESSAGE_BYTES);
    beginning.resize(SENT_BYTES, 7);
    let beginning = beginning.freeze();
    let before = memory("VmRSS");
    let mut stalled = JoinSet::new();
    for _ in 0..CLIENTS {
        stalled.spawn(stall(node.node.grpc_address(), "LogService/Produce", beginning.clone()));
    }
    let log = node.log().await;
    // The first rejected call shows that the memory budget is used up.
    let refused = soon("a refusal", stalled.join_next()).await.expect("some").expect("ends");
    assert_eq!(refused, "8", "RESOURCE_EXHAUSTED");
    let append = async |value_bytes| {
        let request = produce("orders", 0, batch(1, value_bytes).into_bytes());
        soon("an append", log.clone().produce(request)).await.expect("room is made");
    };
    append(10).await;
    // HTTP/2 windows, frames and the allocator need memory in addition to the budget. Without the budget, the
    // node would keep all received data, which is twice this limit.
    let most = CLIENTS * SENT_BYTES / 2;
    assert!(limits::NODE_INBOUND_BYTES_MAX < most);
    let grown = memory("VmHWM").saturating_sub(before);
    assert!(grown < most, "{} MiB", grown >> 20);
    for value_bytes in [1 << 20, 15 << 20] {
        append(value_bytes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_http_body_with_many_records_takes_a_small_multiple_of_its_size() {
    const RECORDS: usize = 160_000;
    if passed_in_own_process(an_http_body_with_many_records_takes_a_small_multiple_of_its_size) {
        return;
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let node = TestNode::start_in(directory, |config| NodeConfig { http_api: true, ..config }).await;
    node.create("orders", 1, &[("max.message.bytes", "16777216")]).await;
    let records = vec![r#"{"key": "k100000", "value": "order 100000"}"#; RECORDS].join(",");
    let body = format!(r#"{{"records": [{records}]}}"#);
    let before = memory("VmRSS");
    let (_, answer) = node.http_post("/v1/topics/orders/records", &body).await;
    assert!(answer.contains(r#",{"partition":0,"offset":"159999"}]}"#), "{answer:.500}");
    let grown = memory("VmHWM").saturating_sub(before);
    assert!(grown < 100 << 20, "{} MiB", grown >> 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn millions_of_empty_records_are_refused_undecoded_and_a_long_list_is_appended() {
    if passed_in_own_process(millions_of_empty_records_are_refused_undecoded_and_a_long_list_is_appended) {
        return;
    }
    let node = TestNode::start().await;
    node.create("orders", 1, &[("max.message.bytes", "16777216")]).await;
    // The tag of the field `records`, and a length of 2^23.
    let list = [&[0x32, 0x80, 0x80, 0x80, 4][..], &[0x0a_u8, 0].repeat(1 << 22)[..]].concat();
    let message = [&[0][..], &(list.len() as u32).to_be_bytes()[..], &list[..]].concat();
    let before = memory("VmRSS");
    assert_ne!(
        soon("a refusal", stall(node.node.grpc_address(), "LogService/Produce", message.into())).await,
        "0"
    );
    let grown = memory("VmHWM").saturating_sub(before);
    assert!(grown < 100 << 20, "{} MiB", grown >> 20);

    let records = vec![v1::Record::default(); 100_000];
    let data = Some(v1::produce_request::Data::Records(v1::RecordList { records }));
    let request = v1::ProduceRequest { data, ..produce("orders", 0, Bytes::new()) };
    node.log().await.produce(request).await.expect("appended");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_tiny_batch_that_expands_to_many_megabytes_is_appended_and_decoded() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let (mut builder, value) = (BatchBuilder::new().compression(Compression::Zstd), vec![0; 1 << 20]);
    for _ in 0..8 {
        builder.append(None, Some(&value), &[], TimestampMs::NONE).expect("fits");
    }
    let mut log = node.log().await;
    log.produce(produce("orders", 0, builder.build().expect("not empty").into_bytes()))
        .await
        .expect("appended");
    let request = v1::FetchRequest { format: v1::RecordFormat::Records.into(), ..fetch("orders", 0, 7) };
    let result = log.fetch(request).await.expect("answered").into_inner().results.remove(0);
    assert_eq!(data(result).expect("records").records[0].offset, Some(7));
}

#[tokio::test]
async fn a_write_that_finds_no_memory_gets_a_status_that_stubs_retry() {
    let node = TestNode::start().await;
    let prefix = Bytes::from([&[0][..], &MESSAGE_BYTES.to_be_bytes()[..]].concat());
    let mut stalled = JoinSet::new();
    for _ in 0..CLIENTS {
        stalled.spawn(stall(node.node.grpc_address(), "RecordService/Write", prefix.clone()));
    }
    let refused = soon("a refusal", stalled.join_next()).await.expect("some").expect("ends");
    assert_eq!(refused, "14", "UNAVAILABLE");
}
