//! Writes whose records for one partition exceed `max.message.bytes` together.

use std::cell::Cell;

use highwater_harness::{eventually, soon};
use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;

use super::{TOKEN_USED, begin_transaction, commit, new_token, request, stored, write};
use crate::support::clusters::leader;
use crate::support::{TestNode, three_nodes};

/// Returns records of 3 kB, each with a value of its own. Three fit into 10,000 bytes.
fn numbered(token: &str, count: usize) -> v1::WriteRequest {
    let mut request = request(token, count, "");
    for (index, record) in request.records.iter_mut().enumerate() {
        record.value = Some(format!("{index:3000}").into());
    }
    request
}

async fn set_limit(node: &TestNode, bytes: u32) {
    let set = [("max.message.bytes".to_owned(), bytes.to_string())].into();
    let request = v1::AlterTopicConfigsRequest { topic: "orders".to_owned(), set, ..Default::default() };
    node.admin().await.alter_topic_configs(request).await.expect("the limit is set");
}

#[tokio::test]
async fn many_batches_get_their_offsets_again_after_a_higher_limit_and_a_new_leader() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 2, 3, &[("max.message.bytes", "10000")]).await;
    let transaction = begin_transaction(nodes[0].connect().await).await;
    let sent = v1::WriteRequest { transaction, ..numbered(&new_token(&nodes[0]).await, 100) };
    let is_done = Cell::new(false);
    let (written, ()) = tokio::join!(
        async {
            let written = write(&nodes[1], &sent).await.unwrap();
            is_done.set(true);
            written
        },
        async {
            while !is_done.get() {
                write(&nodes[2], &request("", 10, "other")).await.unwrap();
            }
        }
    );
    set_limit(&nodes[0], 1_000_000).await;
    let id = leader(&nodes, "orders", 0).await;
    let _data = nodes.remove(nodes.iter().position(|node| node.node.id().0 == id).unwrap()).stop().await;

    assert_eq!(write(&nodes[0], &sent).await.unwrap().offsets, written.offsets);
    let mut other = sent.clone();
    other.records[0].value = Some(format!("{:3000}", "x").into());
    assert_eq!(write(&nodes[1], &other).await.unwrap_err(), TOKEN_USED);
    let next =
        v1::WriteRequest { transaction: sent.transaction.clone(), ..request(&written.token, 10, "next") };
    write(&nodes[1], &next).await.unwrap();
    commit(&nodes[0], next.transaction).await;

    let count = async || stored(&nodes[0], 2).await.iter().filter(|value| value.len() == 3000).count();
    eventually("each record is visible once", async || count().await == 100).await;
    let mut client = RecordServiceClient::new(nodes[0].connect().await);
    let read = v1::ReadRequest { topic: "orders".to_owned(), max_records: 10_000, ..Default::default() };
    let mut page = client.read(read.clone()).await.unwrap().into_inner();
    let mut records = std::mem::take(&mut page.records);
    while !page.is_at_end {
        let read = v1::ReadRequest { cursor: page.cursor, ..read.clone() };
        page = client.read(read).await.unwrap().into_inner();
        records.append(&mut page.records);
    }
    for ((record, partition), offset) in sent.records.iter().zip(written.partitions).zip(written.offsets) {
        let found = records.iter().find(|found| (found.partition, found.offset) == (partition, offset));
        assert!(found.unwrap().value == record.value, "offset {offset} of partition {partition}");
    }
}

#[tokio::test]
async fn only_a_transaction_without_a_condition_is_split_and_a_lower_limit_applies_at_once() {
    let node = TestNode::start().await;
    node.create("orders", 1, &[("compression.type", "snappy")]).await;
    let plain = numbered(&new_token(&node).await, 20);
    set_limit(&node, 10_000).await;
    let within =
        v1::WriteRequest { transaction: begin_transaction(node.connect().await).await, ..plain.clone() };
    let conditional = v1::WriteRequest { expected_offset: Some(0), ..within.clone() };
    let mut client = RecordServiceClient::new(node.connect().await);
    for refused in [plain, conditional] {
        let status = soon("the write", client.write(refused)).await.unwrap_err();
        assert!(status.message().contains("send fewer at a time"), "{status}");
    }
    let mut with_large = within.clone();
    with_large.records[19].value = Some(vec![b'x'; 10_000].into());
    assert_eq!(write(&node, &with_large).await.unwrap_err(), "MESSAGE_TOO_LARGE");
    set_limit(&node, 400).await;
    let too_many = v1::WriteRequest { records: request("", 5000, &"x".repeat(30)).records, ..within.clone() };
    assert_eq!(write(&node, &too_many).await.unwrap_err(), "MESSAGE_TOO_LARGE");

    set_limit(&node, 10_000).await;
    assert_eq!(write(&node, &within).await.unwrap().offsets, Vec::from_iter(0..20));
}

#[tokio::test]
async fn a_write_that_may_be_split_is_stored_once_after_a_new_leader_and_has_at_most_five_batches() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[("max.message.bytes", "10000")]).await;
    let mut client = RecordServiceClient::new(nodes[0].connect().await);
    let init = v1::InitWriterRequest { topic: "orders".to_owned() };
    eventually("all nodes split", async || {
        client.init_writer(init.clone()).await.unwrap().into_inner().can_split
    })
    .await;
    let token = new_token(&nodes[0]).await;
    let split = |count| v1::WriteRequest { may_split: true, ..numbered(&token, count) };
    assert_eq!(write(&nodes[0], &split(16)).await.unwrap_err(), "MESSAGE_TOO_LARGE");
    let without_token = v1::WriteRequest { token: String::new(), ..split(15) };
    let conditional = v1::WriteRequest { expected_offset: Some(0), ..split(15) };
    for refused in [without_token, conditional] {
        assert_eq!(write(&nodes[0], &refused).await.unwrap_err(), "INVALID_REQUEST");
    }

    assert_eq!(write(&nodes[1], &split(15)).await.unwrap().offsets, Vec::from_iter(0..15));
    let id = leader(&nodes, "orders", 0).await;
    let _data = nodes.remove(nodes.iter().position(|node| node.node.id().0 == id).unwrap()).stop().await;
    let repeated = write(&nodes[0], &split(15)).await.unwrap();
    assert_eq!(repeated.offsets, Vec::from_iter(0..15));
    assert_eq!(write(&nodes[1], &request(&repeated.token, 1, "next")).await.unwrap().offsets, [15]);
}
