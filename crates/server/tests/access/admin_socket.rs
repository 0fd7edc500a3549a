//! Tests the Unix socket in the data directory, through which the machine's administrator can connect without a
//! login.

use std::os::unix::fs::PermissionsExt as _;

use highwater_client::{
    Client, ClientConfig, ConsumerConfig, NewTopic, ProducerConfig, ProducerRecord, StartPosition,
};
use highwater_harness::soon;
use highwater_server::NodeConfig;
use highwater_types::NodeId;

use crate::support::TestNode;
use crate::support::clusters::leader;
use crate::support::secure_node::SecureNode;

fn client(node: &TestNode) -> Client {
    let address = format!("unix:{}", node.node.data().join("admin.sock").display());
    Client::with_config(ClientConfig::new([address])).expect("an address")
}

/// Writes a record, then reads all records.
async fn write_and_read(client: &Client, records: usize) {
    let producer = client.producer(ProducerConfig::default()).expect("a producer");
    let delivery =
        soon("a record is taken", producer.send("orders", ProducerRecord::value("one".to_owned()))).await;
    soon("it is written", delivery.expect("buffered").wait()).await.expect("delivered");
    let config = ConsumerConfig::starting_at(StartPosition::Earliest);
    let mut consumer =
        soon("the topic is known", client.consumer("orders", &[], config)).await.expect("a consumer");
    for _ in 0..records {
        soon("a record", consumer.next_record()).await.expect("no error").expect("a record");
    }
}

#[tokio::test]
async fn the_administrator_of_the_machine_needs_no_login_until_the_node_stops() {
    let node = SecureNode::start_with(&[], |config| config.admin_socket = true).await;
    let socket = node.node.node.data().join("admin.sock");
    let mode = std::fs::metadata(&socket).expect("a socket").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let client = client(&node.node);
    client.admin().set_user("clerk", "s3cret").await.expect("the administrator may do it");
    client.admin().create_topic_if_missing(NewTopic::new("orders")).await.expect("created");
    write_and_read(&client, 1).await;
    drop(client);
    let _directory = node.node.stop().await;
    assert!(!socket.exists());
}

#[tokio::test]
async fn a_client_of_the_socket_reaches_partitions_of_all_nodes_through_it() {
    let mut nodes: Vec<TestNode> = Vec::new();
    for id in 1..=3 {
        let seeds = nodes.first().map(|first| first.node.grpc_address().to_string()).into_iter().collect();
        let directory = tempfile::tempdir().expect("a temporary directory");
        let change = |config| NodeConfig { node: NodeId(id), seeds, admin_socket: true, ..config };
        nodes.push(TestNode::start_in(directory, change).await);
    }
    nodes[0].create_replicated("orders", 1, 1, &[]).await;
    leader(&nodes, "orders", 0).await;
    for (records, node) in (1..).zip(&nodes) {
        write_and_read(&client(node), records).await;
    }
}

#[tokio::test]
async fn a_path_that_is_too_long_for_a_socket_does_not_stop_the_node() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("d".repeat(120));
    let node =
        TestNode::start_in(directory, |config| NodeConfig { data: data.clone(), admin_socket: true, ..config })
            .await;
    assert!(!data.join("admin.sock").exists());
    node.create("orders", 1, &[]).await;
}
