//! Tests `InitWriter` and `Write` with a generated client.

mod added_partitions;
mod postponed;
mod split;

use std::time::Duration;

use futures_util::future::join_all;
use highwater_harness::{soon, timeout_without_stalls, until};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::amqp::failover::cluster;
use crate::support::clusters::leader;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::{TestNode, code, once_led, three_nodes, until_healthy, values};

const TOKEN_USED: &str = "OUT_OF_ORDER_SEQUENCE_NUMBER";

async fn new_token(node: &TestNode) -> String {
    let mut client = RecordServiceClient::new(node.connect().await);
    client
        .init_writer(v1::InitWriterRequest { topic: "orders".to_owned() })
        .await
        .expect("a writer")
        .into_inner()
        .token
}

/// Returns a request with this value for each of `keys` keys.
fn request(token: &str, keys: usize, value: &str) -> v1::WriteRequest {
    let records = (0..keys).map(|key| v1::NewRecord {
        key: Some(key.to_string().into()),
        value: Some(value.to_owned().into()),
        ..Default::default()
    });
    v1::WriteRequest {
        topic: "orders".to_owned(),
        records: records.collect(),
        token: token.to_owned(),
        ..Default::default()
    }
}

async fn write(node: &TestNode, request: &v1::WriteRequest) -> Result<v1::WriteResponse, String> {
    let mut client = RecordServiceClient::new(node.connect().await);
    let response = soon("the write", client.write(request.clone())).await;
    response.map(tonic::Response::into_inner).map_err(|status| code(&status))
}

async fn begin_transaction(channel: Channel) -> Option<v1::TransactionHandle> {
    let mut transactions = TransactionServiceClient::new(channel);
    let init = v1::InitTransactionsRequest { transactional_id: "job".to_owned(), timeout_ms: 60_000 };
    once_led(async || transactions.init_transactions(init.clone()).await).await.next
}

async fn commit(node: &TestNode, transaction: Option<v1::TransactionHandle>) {
    let mut transactions = TransactionServiceClient::new(node.connect().await);
    let ending = v1::EndTransactionRequest { transaction, commit: true };
    once_led(async || transactions.end_transaction(ending.clone()).await).await;
}

async fn stored(node: &TestNode, partitions: u32) -> Vec<String> {
    let (mut log, mut all) = (node.log().await, Vec::new());
    for partition in 0..partitions {
        all.extend(values(&mut log, "orders", partition, 0).await);
    }
    all.into_iter().map(|value| String::from_utf8(value).expect("text")).collect()
}

#[tokio::test]
async fn a_retry_is_stored_once_although_the_topic_grew_and_a_leader_stopped() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    let mut first = request(&new_token(&nodes[1]).await, 40, "a");
    first.records[0].key = None;
    let written = write(&nodes[2], &first).await.unwrap();
    let grow =
        v1::AddPartitionsRequest { topic: "orders".to_owned(), total_partitions: 5, ..Default::default() };
    nodes[0].admin().await.add_partitions(grow).await.unwrap();
    until_healthy(&nodes[0], 3).await;
    let _data = nodes.pop().unwrap().stop().await;

    let again = write(&nodes[0], &first).await.unwrap();
    assert_eq!((again.partitions, again.offsets), (written.partitions, written.offsets));
    let next = write(&nodes[1], &request(&again.token, 40, "b")).await.unwrap();
    assert!(next.partitions.iter().any(|partition| *partition >= 3));
    assert_eq!(stored(&nodes[1], 5).await.len(), 80);
}

#[tokio::test]
async fn a_used_outdated_damaged_or_foreign_token_gets_no_acknowledgement() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    node.create("other", 1, &[]).await;
    let first = request(&new_token(&node).await, 1, "a");
    let mut token = write(&node, &first).await.unwrap().token;
    for other in [request(&first.token, 1, "b"), request(&first.token, 2, "a")] {
        assert_eq!(write(&node, &other).await.unwrap_err(), TOKEN_USED);
    }
    for _ in 0..5 {
        token = write(&node, &request(&token, 1, "a")).await.unwrap().token;
    }
    assert_eq!(write(&node, &first).await.unwrap_err(), TOKEN_USED);
    assert_eq!(write(&node, &request(&token[1..], 1, "b")).await.unwrap_err(), "INVALID_REQUEST");
    let foreign = v1::WriteRequest { topic: "other".to_owned(), ..first };
    assert_eq!(write(&node, &foreign).await.unwrap_err(), "UNKNOWN_TOPIC_ID");
    assert_eq!(stored(&node, 1).await, ["a"; 6]);
}

#[tokio::test]
async fn an_invalid_record_keeps_all_partitions_from_being_written() {
    let node = TestNode::start().await;
    node.create("orders", 3, &[("cleanup.policy", "compact"), ("max.message.bytes", "10000")]).await;
    let valid = request(&new_token(&node).await, 20, "a");
    for (record, error) in [
        (v1::NewRecord::default(), "INVALID_RECORD"),
        (v1::NewRecord { key: Some(vec![0_u8; 10_000].into()), ..Default::default() }, "MESSAGE_TOO_LARGE"),
        (v1::NewRecord { partition: Some(3), ..Default::default() }, "UNKNOWN_TOPIC_OR_PARTITION"),
    ] {
        let mut invalid = valid.clone();
        invalid.records.push(record);
        assert_eq!(write(&node, &invalid).await.unwrap_err(), error);
    }
    let spread = v1::WriteRequest { expected_offset: Some(0), ..valid };
    assert_eq!(write(&node, &spread).await.unwrap_err(), "INVALID_REQUEST");
    assert!(stored(&node, 3).await.is_empty());
}

#[tokio::test]
async fn one_of_the_writers_that_expect_an_offset_wins_also_when_all_retry() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    let mut rivals = Vec::new();
    for node in &nodes {
        rivals.push(v1::WriteRequest { expected_offset: Some(0), ..request(&new_token(node).await, 2, "a") });
    }
    let outcomes = join_all(nodes.iter().zip(&rivals).map(|(node, rival)| write(node, rival))).await;
    let errors: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.clone().err()).collect();
    assert_eq!(errors, ["OFFSET_MISMATCH"; 2]);
    let mut end = 2;
    for (rival, outcome) in rivals.into_iter().zip(outcomes) {
        assert_eq!(write(&nodes[0], &rival).await, outcome);
        let at_end = write(&nodes[0], &v1::WriteRequest { expected_offset: Some(end), ..rival }).await;
        if outcome.is_ok() {
            assert_eq!(at_end.unwrap_err(), TOKEN_USED);
        } else {
            assert_eq!(at_end.unwrap().offsets, [end, end + 1]);
            end += 2;
        }
    }
}

#[tokio::test]
async fn a_writer_outlives_its_transactions_and_a_second_one_loses_nothing_silently() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let mut transactions = TransactionServiceClient::new(node.connect().await);
    let init = v1::InitTransactionsRequest { transactional_id: "job".to_owned(), timeout_ms: 60_000 };
    let mut handle = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    let (mut tokens, mut end) = ([new_token(&node).await, new_token(&node).await], 0);
    let mut committed = Vec::new();
    for (commit, value) in [(false, "aborted"), (true, "committed")] {
        for (index, token) in tokens.iter_mut().enumerate() {
            let expected_offset = (index == 0).then_some(end);
            let sent =
                v1::WriteRequest { transaction: handle.clone(), expected_offset, ..request(token, 1, value) };
            match write(&node, &sent).await {
                Ok(written) => {
                    assert_eq!(write(&node, &sent).await.unwrap().offsets, [end]);
                    *token = written.token;
                    end += 1;
                    committed.extend(commit.then_some(value));
                }
                Err(error) => assert_eq!((index, error.as_str()), (1, TOKEN_USED)),
            }
        }
        let ending = v1::EndTransactionRequest { transaction: handle, commit };
        handle = transactions.end_transaction(ending).await.unwrap().into_inner().next;
        // The marker has an offset too.
        end += 1;
    }
    soon("the commit is visible", async { while stored(&node, 1).await != committed {} }).await;
}

#[tokio::test]
async fn a_write_leaves_a_paused_leader_for_its_successor() {
    let mut nodes = cluster().await;
    nodes[0].node.create_replicated("orders", 1, 3, &[]).await;
    let id = leader(std::slice::from_ref(&nodes[0].node), "orders", 0).await;
    let at = nodes.iter().position(|node| node.id().0 == id).unwrap();
    let paused = nodes.remove(at);
    let node = &nodes[0].node;
    let first = request(&new_token(node).await, 1, "a");
    let second = request(&write(node, &first).await.unwrap().token, 1, "b");
    paused.hang();

    let retried = async {
        while let Err(error) = write(node, &second).await {
            assert_ne!(error, TOKEN_USED);
        }
    };
    timeout_without_stalls(Duration::from_secs(25), retried)
        .await
        .expect("before the call to the paused node times out");
    assert_eq!(write(&nodes[1].node, &first).await.unwrap().offsets, [0]);
    assert_eq!(stored(node, 1).await, ["a", "b"]);
}

#[tokio::test]
async fn another_users_token_and_handle_give_no_rights() {
    let node = SecureNode::start(&["clerk"]).await;
    let admin = node.channel(ADMIN).await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(admin.clone()).create_topic(topic).await.unwrap();
    let writer = v1::InitWriterRequest { topic: "orders".to_owned() };
    let token =
        RecordServiceClient::new(admin.clone()).init_writer(writer.clone()).await.unwrap().into_inner().token;
    let within = v1::WriteRequest { transaction: begin_transaction(admin).await, ..request(&token, 1, "a") };

    let mut clerk = RecordServiceClient::new(node.channel(Client::User("clerk")).await);
    assert_eq!(clerk.init_writer(writer).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(clerk.write(request(&token, 1, "a")).await.unwrap_err().code(), Code::PermissionDenied);
    node.allow("clerk", v1::AccessOperation::Write, v1::ResourceKind::Topic, "orders").await;
    assert_eq!(clerk.write(within.clone()).await.unwrap_err().code(), Code::PermissionDenied);
    node.allow("clerk", v1::AccessOperation::Write, v1::ResourceKind::TransactionalId, "job").await;
    assert_eq!(clerk.write(within).await.unwrap().into_inner().offsets, [0]);
}

#[tokio::test]
async fn offsets_that_a_client_does_not_receive_count_toward_the_memory_for_responses() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[]).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", node.node.grpc_address())).unwrap();
    let channel = endpoint.initial_stream_window_size(0_u32).connect().await.unwrap();
    tokio::spawn(async move { RecordServiceClient::new(channel).write(request("", 10_000, "a")).await });
    until("the response is counted", || node.node.broker().partitions().outbound().held_bytes() > 20_000).await;
}
