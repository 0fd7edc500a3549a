//! `PutMessages` with a token.

use std::time::Duration;

use highwater_amqp_wire::{Table, Value};
use highwater_harness::{eventually, soon, timeout_without_stalls};
use highwater_proto::v1;
use highwater_server::NodeConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::amqp::failover::cluster;
use crate::support::amqp_client::{AmqpClient, with_amqp};
use crate::support::clusters::leader;
use crate::support::work_queues::{Taker, body, create, queues, until_length};
use crate::support::{TestNode, code, describe, three_nodes_with, values};

const TOKEN_USED: &str = "OUT_OF_ORDER_SEQUENCE_NUMBER";

async fn new_token(node: &TestNode, queue: &str) -> u64 {
    let request = v1::InitQueueWriterRequest { queue: queue.to_owned(), ..Default::default() };
    queues(node).await.init_queue_writer(request).await.expect("a writer").into_inner().token
}

fn request(queue: &str, token: u64, bodies: &[&str]) -> v1::PutMessagesRequest {
    let message = |body: &&str| v1::NewQueueMessage {
        body: (*body).to_owned().into(),
        priority: 1,
        key: "key".to_owned(),
        ..Default::default()
    };
    let messages = bodies.iter().map(message).collect();
    v1::PutMessagesRequest { queue: queue.to_owned(), messages, token, ..Default::default() }
}

/// Returns the next token.
async fn put(node: &TestNode, request: &v1::PutMessagesRequest) -> Result<u64, String> {
    let response = soon("the put", queues(node).await.put_messages(request.clone())).await;
    response.map(|response| response.into_inner().token.expect("a token")).map_err(|status| code(&status))
}

async fn stored(node: &TestNode, queue: &str) -> Vec<String> {
    let values = values(&mut node.log().await, queue, 0, 0).await;
    values.into_iter().map(|value| String::from_utf8(value).expect("text")).collect()
}

#[tokio::test]
async fn each_kind_of_queue_stores_a_request_once_that_every_node_gets() {
    let nodes = three_nodes_with(with_amqp).await;
    let named = |name: &str| v1::CreateQueueRequest { name: name.to_owned(), ..Default::default() };
    let overflow = v1::QueueOverflow::RejectNew.into();
    for queue in [
        named("delayed"),
        v1::CreateQueueRequest { max_priority: Some(5), ..named("priorities") },
        v1::CreateQueueRequest { order_by: "routing-key".to_owned(), ..named("ordered") },
        v1::CreateQueueRequest { max_messages: Some(3), overflow, ..named("limited") },
    ] {
        queues(&nodes[0]).await.create_queue(queue).await.unwrap();
    }
    let stream: Table = [("x-queue-type", Value::LongString(b"stream"))].into_iter().collect();
    AmqpClient::connect(&nodes[0]).await.declare("stream", stream).await;

    let mut token = new_token(&nodes[1], "ordered").await;
    for queue in ["delayed", "priorities", "ordered", "limited", "stream"] {
        let delay_ms = if queue == "delayed" { 300 } else { 0 };
        for bodies in [&["a", "b"][..], &["c"]] {
            let sent = v1::PutMessagesRequest { delay_ms, ..request(queue, token, bodies) };
            token = put(&nodes[0], &sent).await.unwrap();
            for node in &nodes {
                assert_eq!(put(node, &sent).await, Ok(token), "{queue}");
            }
        }
        eventually(queue, async || stored(&nodes[2], queue).await.contains(&"c".to_owned())).await;
        assert_eq!(stored(&nodes[2], queue).await, ["a", "b", "c"], "{queue}");
    }

    until_length(&mut queues(&nodes[0]).await, "limited", 3, 0).await;
    let late = request("limited", token, &["d"]);
    assert_eq!(put(&nodes[0], &late).await.unwrap_err(), "THROTTLED");
    let purge = v1::PurgeQueueRequest { name: "limited".to_owned(), ..Default::default() };
    queues(&nodes[0]).await.purge_queue(purge).await.unwrap();
    eventually("the token has stayed valid", async || put(&nodes[0], &late).await.is_ok()).await;
    until_length(&mut queues(&nodes[0]).await, "limited", 1, 0).await;
}

#[tokio::test]
async fn a_retry_is_told_from_other_messages_after_the_first_ones_are_deleted() {
    let node = TestNode::start().await;
    create(&mut queues(&node).await, "jobs", "").await;
    let first = request("jobs", new_token(&node, "jobs").await, &["a"]);
    let next = put(&node, &first).await.unwrap();
    let mut taker = Taker::start(&mut queues(&node).await, "jobs", 1).await;
    let taken = taker.next().await;
    taker.finish(&taken).await;
    taker.close().await;
    let start = async || describe(&node, "jobs").await.partitions[0].offsets.map(|at| at.log_start_offset);
    eventually("the message is deleted", async || start().await == Some(1)).await;
    let node = node.restart().await;

    assert_eq!(put(&node, &first).await, Ok(next));
    for other in ["b", "c", "d", "e", "f", "g", "h", "i"] {
        assert_eq!(put(&node, &request("jobs", first.token, &[other])).await.unwrap_err(), TOKEN_USED);
    }
    put(&node, &request("jobs", next, &["z"])).await.unwrap();
    assert_eq!(put(&node, &request("jobs", first.token, &["b"])).await.unwrap_err(), TOKEN_USED);
    assert_eq!(put(&node, &request("jobs", 1, &["b"])).await.unwrap_err(), "INVALID_REQUEST");
    let reply = request("amq.rabbitmq.reply-to.1", next + 1, &["b"]);
    assert_eq!(put(&node, &reply).await.unwrap_err(), "INVALID_REQUEST");
    until_length(&mut queues(&node).await, "jobs", 1, 0).await;
    assert_eq!(body(&Taker::start(&mut queues(&node).await, "jobs", 1).await.next().await), "z");
}

#[tokio::test]
async fn a_put_leaves_a_paused_leader_for_its_successor() {
    let mut nodes = cluster().await;
    create(&mut queues(&nodes[0].node).await, "mails", "").await;
    let id = leader(std::slice::from_ref(&nodes[0].node), "mails", 0).await;
    let paused = nodes.remove(nodes.iter().position(|node| node.id().0 == id).unwrap());
    let node = &nodes[0].node;
    let first = request("mails", new_token(node, "mails").await, &["a"]);
    let next = put(node, &first).await.unwrap();
    paused.hang();

    let retried = async {
        while let Err(error) = put(node, &first).await {
            assert_ne!(error, TOKEN_USED);
        }
    };
    timeout_without_stalls(Duration::from_secs(25), retried).await.expect("the new leader answers");
    put(&nodes[1].node, &request("mails", next, &["b"])).await.unwrap();
    assert_eq!(stored(node, "mails").await, ["a", "b"]);
}

#[tokio::test]
async fn the_http_api_takes_tokens() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start_in(directory, |config| NodeConfig { http_api: true, ..config }).await;
    create(&mut queues(&node).await, "jobs", "").await;
    let post = async |path: &str, body: &str| {
        let (status, answer) = node.http_post(&format!("/v1/queues/jobs/{path}"), body).await;
        assert_eq!(status, 200, "{answer}");
        answer.chars().filter(char::is_ascii_digit).collect::<String>()
    };
    let first = post("writers", "").await;
    let list = format!(r#"{{"token": "{first}", "messages": [{{"body": "a"}}]}}"#);
    let next = post("messages", &list).await;
    assert_eq!(post("messages", &list).await, next);
    for _ in 0..2 {
        post(&format!("message?token={next}"), "b").await;
    }
    assert_eq!(stored(&node, "jobs").await, ["a", "b"]);
}

#[tokio::test]
async fn the_rust_client_puts_each_message_once_although_responses_are_lost() {
    let node = TestNode::start().await;
    create(&mut queues(&node).await, "jobs", "").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = highwater_client::Client::connect([listener.local_addr().unwrap().to_string()]).unwrap();
    // The first connection forwards requests, and breaks when it would return anything after the message is stored.
    let proxy = async {
        for is_first in [true, false] {
            let (mut near, _) = listener.accept().await.unwrap();
            let mut far = TcpStream::connect(node.node.grpc_address()).await.unwrap();
            let ((mut from_client, mut to_client), (mut from_node, mut to_node)) = (near.split(), far.split());
            let responses = async {
                let mut buffer = [0; 4096];
                while let Ok(bytes @ 1..) = from_node.read(&mut buffer).await
                    && (!is_first || stored(&node, "jobs").await.is_empty())
                {
                    to_client.write_all(&buffer[..bytes]).await.unwrap();
                }
            };
            tokio::select! {
                _ = tokio::io::copy(&mut from_client, &mut to_node) => {}
                () = responses => {}
            }
        }
    };
    let jobs = client.queue("jobs");
    tokio::select! {
        () = proxy => panic!("the second connection has ended"),
        put = soon("the put", jobs.put("a")) => put.unwrap(),
    }
    assert_eq!(stored(&node, "jobs").await, ["a"]);
}
