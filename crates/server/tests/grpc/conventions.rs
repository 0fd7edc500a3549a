//! Tests deadlines and compressed requests. The client is plain HTTP/2, because tonic's has a timer of its own.

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_harness::soon;
use highwater_proto::v1;
use highwater_records::gzip_member;
use highwater_types::limits;
use prost::Message as _;
use tokio::net::TcpStream;
use tonic::{Code, Status};

use crate::support::{TestNode, append, batch, code, fetch, produce};

const PRODUCE: &str = "highwater.v1.LogService/Produce";
const GZIP: (&str, &str) = ("grpc-encoding", "gzip");

/// Sends one message, which is marked as compressed if `header` is [`GZIP`]. Returns the status of the call.
async fn call(node: &TestNode, method: &str, header: (&str, &str), message: &[u8]) -> Status {
    let address = node.node.grpc_address();
    let stream = TcpStream::connect(address).await.expect("accepted");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://{address}/{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-accept-encoding", "gzip")
        .header(header.0, header.1);
    let mut client = client.ready().await.expect("open");
    let (response, mut body) = client.send_request(request.body(()).expect("a request"), false).expect("open");
    let mut framed = vec![u8::from(header == GZIP)];
    framed.extend(u32::try_from(message.len()).expect("small").to_be_bytes());
    framed.extend(message);
    body.send_data(Bytes::from(framed), true).expect("open");
    let (head, mut body) = soon("the response", response).await.expect("answered").into_parts();
    assert!(!head.headers.contains_key(GZIP.0), "the response is compressed");
    if let Some(status) = Status::from_header_map(&head.headers) {
        return status;
    }
    while let Some(data) = body.data().await {
        data.expect("open");
    }
    Status::from_header_map(&body.trailers().await.expect("open").expect("trailers")).expect("a status")
}

/// Starts a node whose topic "orders" has one record.
async fn node_with_a_record() -> TestNode {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    append(&mut node.log().await, "orders", 0, b"first").await;
    node
}

fn compressed_produce(records: usize) -> Vec<u8> {
    gzip_member(&produce("orders", 0, batch(records, 1000).into_bytes()).encode_to_vec()).expect("compressed")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_pass_their_deadline_end_with_deadline_exceeded() {
    let node = node_with_a_record().await;
    let poll = v1::FetchRequest { max_wait_ms: 30_000, ..fetch("orders", 0, 1) }.encode_to_vec();
    let calls = (0..50).map(|_| call(&node, "highwater.v1.LogService/Fetch", ("grpc-timeout", "300m"), &poll));
    for status in join_all(calls).await {
        assert_eq!(status.code(), Code::DeadlineExceeded, "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_and_large_requests_with_gzip_are_executed() {
    let node = node_with_a_record().await;
    let empty = gzip_member(b"").expect("compressed");
    for (method, message) in [
        (PRODUCE, compressed_produce(1)),
        (PRODUCE, compressed_produce(800)),
        ("grpc.health.v1.Health/Check", empty),
    ] {
        let status = call(&node, method, GZIP, &message).await;
        assert_eq!(status.code(), Code::Ok, "{method}: {status:?}");
    }
    assert_eq!(append(&mut node.log().await, "orders", 0, b"last").await, 802);
}

#[tokio::test]
async fn gzip_that_is_damaged_or_expands_too_far_is_refused_and_writes_nothing() {
    let node = node_with_a_record().await;
    // The data ends with a checksum and the plain length, of four bytes each.
    let changed = |from_end: usize, value: usize| {
        let mut message = compressed_produce(10);
        let at = message.len() - from_end;
        message[at..at + 4].copy_from_slice(&u32::try_from(value).expect("small").to_le_bytes());
        message
    };
    let mut empty_records = Vec::new();
    prost::encoding::bytes::encode(6, &[0x0a_u8, 0].repeat(2_200_000), &mut empty_records);
    for (case, message, expected) in [
        ("wrong checksum", changed(8, 1), "INVALID_REQUEST"),
        ("claims to be empty", changed(4, 0), "INVALID_REQUEST"),
        ("longer than claimed", changed(4, 100), "INVALID_REQUEST"),
        ("shorter than claimed", changed(4, 100_000), "INVALID_REQUEST"),
        ("above the limit", changed(4, limits::GRPC_REQUEST_BYTES_MAX + 1), "MESSAGE_TOO_LARGE"),
        ("too many records", gzip_member(&empty_records).expect("compressed"), "MESSAGE_TOO_LARGE"),
    ] {
        assert_eq!(code(&call(&node, PRODUCE, GZIP, &message).await), expected, "{case}");
    }
    assert_eq!(append(&mut node.log().await, "orders", 0, b"last").await, 1);
}
