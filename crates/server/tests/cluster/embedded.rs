//! Tests that an embedded node opens no ports, keeps acknowledged records, and unlocks its directory when it
//! stops.

use std::path::Path;

use highwater_client::{
    Client, ClientError, Consumer, ConsumerConfig, NewTopic, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_harness::{eventually_some, in_time, start_in_process};
use highwater_server::{EmbeddedNode, StartError};

async fn start(data: &Path) -> (EmbeddedNode, Client) {
    let node = start_in_process(EmbeddedNode::start(data)).await;
    let client = Client::in_process(node.dial()).expect("a client");
    in_time(client.admin().create_topic_if_missing(NewTopic::new("notes"))).await.expect("it is there");
    (node, client)
}

async fn write(client: &Client, note: &str) {
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let delivery =
        in_time(producer.send("notes", ProducerRecord::value(note.to_owned()))).await.expect("buffered");
    in_time(delivery.wait()).await.expect("delivered");
}

async fn reader(client: &Client) -> Consumer {
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    in_time(client.consumer("notes", &[], config)).await.expect("a consumer")
}

async fn next(consumer: &mut Consumer) -> String {
    let next = in_time(consumer.next_record()).await.expect("no error").expect("a record");
    String::from_utf8(next.record.value.expect("a value").to_vec()).expect("text")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_records_survive_a_shutdown_and_a_dropped_node() {
    let data = tempfile::tempdir().expect("a directory");
    let (node, client) = start(data.path()).await;
    write(&client, "first").await;
    in_time(node.shutdown()).await.expect("a clean end");

    let (node, client) = start(data.path()).await;
    write(&client, "second").await;
    drop(node);
    // The previous node stops in the background. Its directory stays locked until it has stopped.
    let node =
        eventually_some("the directory is unlocked", async || EmbeddedNode::start(data.path()).await.ok())
            .await;
    let client = Client::in_process(node.dial()).expect("a client");
    let mut reader = reader(&client).await;
    assert_eq!([next(&mut reader).await, next(&mut reader).await], ["first", "second"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_in_use_is_refused_and_a_client_learns_that_its_node_has_ended() {
    let data = tempfile::tempdir().expect("a directory");
    let (node, client) = start(data.path()).await;
    let refused = in_time(EmbeddedNode::start(data.path())).await.expect_err("somebody has it");
    assert!(matches!(refused, StartError::Directory(_)), "{refused}");
    assert!(refused.to_string().contains(&std::process::id().to_string()), "{refused}");

    in_time(node.shutdown()).await.expect("a clean end");
    let gone = in_time(client.admin().list_topics("", false)).await.expect_err("nobody is there");
    assert!(matches!(gone, ClientError::Connection { .. }), "{gone}");
    assert!(gone.to_string().contains("the embedded node has ended"), "{gone}");
}

#[tokio::test]
async fn nodes_in_memory_share_nothing() {
    let (one, other) =
        in_time(async { tokio::join!(EmbeddedNode::in_memory(), EmbeddedNode::in_memory()) }).await;
    let (one, other) = (one.expect("the node starts"), other.expect("the node starts"));
    let (with, without) = (Client::in_process(one.dial()), Client::in_process(other.dial()));
    let (with, without) = (with.expect("a client"), without.expect("a client"));
    in_time(with.admin().create_topic(NewTopic::new("notes"))).await.expect("created");
    write(&with, "here").await;
    assert_eq!(next(&mut reader(&with).await).await, "here");
    assert_eq!(in_time(without.admin().list_topics("", false)).await, Ok(Vec::new()));
}
