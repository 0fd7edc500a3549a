//! Writers and readers of keys while a topic gets more partitions.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::produce_stream_response::Result as Answer;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_records::partition_for_key;
use highwater_server::NodeConfig;
use tokio::time::sleep;
use tonic::Code;
use tonic::transport::Channel;

use super::{begin_transaction, commit, new_token, request, stored, write};
use crate::support::simulated::live;
use crate::support::simulated_cluster::SimulatedCluster;
use crate::support::{TestNode, batch, describe, produce, three_nodes_with};

async fn grow(mut admin: AdminServiceClient<Channel>, total_partitions: u32) {
    let request =
        v1::AddPartitionsRequest { topic: "orders".to_owned(), total_partitions, ..Default::default() };
    admin.add_partitions(request).await.expect("the partitions are added");
}

#[tokio::test]
async fn no_running_writer_gets_an_error_while_partitions_are_added() {
    let nodes = three_nodes_with(|config| NodeConfig { http_api: true, ..config }).await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let transaction = begin_transaction(nodes[0].connect().await).await;
    let (is_grown, requests) = (Cell::new(false), Cell::new(0));
    // Each request goes to another node than the one before it.
    let writer = async |mut token: String, transaction: Option<v1::TransactionHandle>| {
        for node in nodes.iter().cycle().take_while(|_| !is_grown.get()) {
            let sent = v1::WriteRequest { transaction: transaction.clone(), ..request(&token, 20, "a") };
            token = write(node, &sent).await.unwrap().token;
            requests.set(requests.get() + 1);
        }
    };
    let records = Vec::from_iter((0..20).map(|key| format!(r#"{{"key": "{key}", "value": "a"}}"#))).join(",");
    let over_http = async |node: &TestNode| {
        while !is_grown.get() {
            let answer =
                node.http_post("/v1/topics/orders/records", &format!(r#"{{"records": [{records}]}}"#)).await;
            assert_eq!(answer.0, 200, "{}", answer.1);
            requests.set(requests.get() + 1);
        }
    };
    let growing = async {
        for total in [3, 6, 9] {
            grow(nodes[0].admin().await, total).await;
        }
        is_grown.set(true);
    };
    let (plain, within) = (new_token(&nodes[0]).await, new_token(&nodes[0]).await);
    let writers = [writer(String::new(), None), writer(plain, None), writer(within, transaction.clone())];
    tokio::join!(join_all(writers), join_all(nodes.iter().map(&over_http)), growing);
    commit(&nodes[0], transaction).await;
    eventually("each record is stored once", async || stored(&nodes[0], 9).await.len() == 20 * requests.get())
        .await;
}

#[test]
fn a_node_that_has_not_heard_of_a_partition_never_says_that_it_does_not_exist() {
    live(async {
        let (cluster, nodes) = SimulatedCluster::start().await;
        nodes[0].create_replicated("orders", 1, 3).await;
        // Waits until node 3 knows the topic, so that it misses only the new partition.
        describe(&nodes[2], "orders").await;
        cluster.cut([1, 3]);
        cluster.cut([2, 3]);
        grow(nodes[0].admin(), 2).await;
        let attempts = async |partition| {
            let request = produce("orders", partition, batch(1, 1).into_bytes());
            let unary = nodes[2].log().produce(request.clone()).await.err();
            let request = v1::ProduceStreamRequest { correlation_id: 1, request: Some(request) };
            let mut stream = nodes[2].log().produce_stream(tokio_stream::iter([request])).await.unwrap();
            let streamed = match stream.get_mut().message().await.unwrap().unwrap().result.unwrap() {
                Answer::Error(error) => Some(error),
                Answer::Ack(_) => None,
            };
            let unary = unary.map(|status| v1::ErrorDetail::from_status(&status).unwrap());
            Vec::from_iter(unary.into_iter().chain(streamed))
        };
        let mut errors = attempts(1).await;
        assert_eq!(errors.len(), 2);
        cluster.heal();
        while !errors.is_empty() {
            assert!(errors.iter().all(|error| error.retriable), "{errors:?}");
            sleep(Duration::from_millis(20)).await;
            errors = attempts(1).await;
        }
        let codes = Vec::from_iter(attempts(2).await.into_iter().map(|error| error.code));
        assert_eq!(codes, ["UNKNOWN_TOPIC_OR_PARTITION"; 2]);
    });
}

#[tokio::test]
async fn a_key_that_ever_had_another_partition_is_neither_read_nor_written_by_its_hash() {
    let node = TestNode::start().await;
    node.create("orders", 2, &[]).await;
    let conditional = |token: &str, key: &str, expected_offset| {
        let mut request = v1::WriteRequest { expected_offset: Some(expected_offset), ..request(token, 1, "a") };
        request.records[0].key = Some(key.to_owned().into());
        request
    };
    let homes = |key: &str| [2, 3, 4].map(|count| partition_for_key(key.as_bytes(), count).0);
    let key_with = |wanted| (0..).map(|key: u32| key.to_string()).find(|key| homes(key) == wanted).unwrap();
    let (stayed, moved, came_back) = (key_with([1, 1, 1]), key_with([0, 0, 2]), key_with([0, 1, 0]));
    let early = conditional(&new_token(&node).await, &moved, 0);
    write(&node, &early).await.unwrap();
    grow(node.admin().await, 3).await;
    grow(node.admin().await, 4).await;
    let node = node.restart().await;

    assert_eq!(write(&node, &early).await.unwrap().offsets, [0], "a retry is still recognized");
    let mut client = RecordServiceClient::new(node.connect().await);
    let read = |key: &str| v1::ReadRequest {
        topic: "orders".to_owned(),
        partition_of_key: Some(key.to_owned().into()),
        ..Default::default()
    };
    for (key, partitions) in [(&moved, "[0, 2]"), (&came_back, "[0, 1]")] {
        let unread = soon("the read", client.read(read(key))).await.unwrap_err();
        let unwritten = soon("the write", client.write(conditional("", key, 0))).await.unwrap_err();
        for status in [unread, unwritten] {
            assert_eq!(status.code(), Code::InvalidArgument);
            assert!(status.message().contains(partitions), "{status}");
        }
    }
    assert_eq!(client.read(read(&stayed)).await.unwrap().into_inner().next_offsets, [(1, 0)].into());
    write(&node, &conditional("", &stayed, 0)).await.unwrap();
    let mut named = conditional("", &moved, 1);
    named.records[0].partition = Some(0);
    assert_eq!(write(&node, &named).await.unwrap().offsets, [1]);
    write(&node, &request("", 20, "no condition")).await.unwrap();
}
