//! Tests clients that send many small requests without waiting for responses. Flow control slows these clients
//! down, but their connections must stay open.

use bytes::{Buf as _, BufMut as _, BytesMut};
use highwater_harness::soon;
use highwater_proto::v1;
use http::{Method, Request};
use prost::Message as _;
use tokio::net::TcpStream;

use crate::support::TestNode;

/// Number of requests. This is several times the HTTP/2 library's limit on unread frames, and more than a
/// stream's flow-control window can hold.
const REQUESTS: u64 = 60_000;
const STREAMS: u64 = 3;

fn request(correlation_id: u64) -> BytesMut {
    let record = v1::Record { value: Some(vec![b'v'].into()), ..Default::default() };
    let data = v1::produce_request::Data::Records(v1::RecordList { records: vec![record] });
    let produce = v1::ProduceRequest { topic: "orders".into(), data: Some(data), ..Default::default() };
    let message = v1::ProduceStreamRequest { correlation_id, request: Some(produce) }.encode_to_vec();
    let mut framed = BytesMut::new();
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.len()).expect("small"));
    framed.put_slice(&message);
    framed
}

/// Sends all requests of one stream, each in its own frame. Returns the number of acknowledged requests.
async fn pipeline(client: h2::client::SendRequest<bytes::Bytes>, uri: String) -> u64 {
    let mut client = client.ready().await.expect("open");
    let head = Request::builder()
        .method(Method::POST)
        .uri(uri)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .expect("a request");
    let (response, mut requests) = client.send_request(head, false).expect("open");
    // The requests are queued in this process and sent as fast as the node's HTTP/2 windows allow.
    for id in 0..REQUESTS / STREAMS {
        requests.send_data(request(id).freeze(), false).expect("the connection is open");
    }
    requests.send_data(bytes::Bytes::new(), true).expect("the connection is open");
    let mut answers = response.await.expect("the connection is open").into_body();
    let (mut unread, mut acknowledged) = (BytesMut::new(), 0);
    while let Some(data) = soon("an answer", answers.data()).await {
        let data = data.expect("nothing ends the stream");
        answers.flow_control().release_capacity(data.len()).expect("it was received");
        unread.put(data);
        while let Some(length) = unread.get(1..5).map(|mut length| length.get_u32() as usize)
            && unread.len() >= 5 + length
        {
            let message = unread.split_to(5 + length);
            let answer = v1::ProduceStreamResponse::decode(&message[5..]).expect("an answer");
            let is_ack = matches!(answer.result, Some(v1::produce_stream_response::Result::Ack(_)));
            assert!(is_ack, "{answer:?}");
            acknowledged += 1;
        }
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_requests_sent_without_waiting_are_all_acknowledged() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let address = node.node.grpc_address();
    let stream = TcpStream::connect(address).await.expect("accepted");
    let (client, connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    let driver = tokio::spawn(connection);
    let uri = format!("http://{address}/highwater.v1.LogService/ProduceStream");
    let streams: Vec<_> = (0..STREAMS).map(|_| tokio::spawn(pipeline(client.clone(), uri.clone()))).collect();
    let mut acknowledged = 0;
    for stream in streams {
        acknowledged += stream.await.expect("no panic");
    }
    assert_eq!(acknowledged, REQUESTS);
    driver.abort();
}
