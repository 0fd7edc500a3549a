//! Tests that a member which leaves after an aborted transaction loses no record.

use std::time::Duration;

use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_storage::disk::SimDisk;
use highwater_types::limits::CLOCK_TOLERANCE_MS;
use tokio::time::sleep;

use super::{Member, fill, leave};
use crate::support::simulated::{Simulated, live};
use crate::support::{AnyNode, once_led, three_nodes, until_healthy};

const TIMEOUT_MS: u32 = 60_000;

async fn simulated_node_with_orders(disk: &SimDisk) -> Simulated {
    let node = Simulated::with_running_clock_on(disk, |config| config).await;
    node.create("orders", 1).await;
    node.create("bills", 1).await;
    fill(&node, 1, 10).await;
    node
}

async fn manual_member(node: &impl AnyNode) -> Member {
    let mut member = Member::new(node).await;
    member.request.manual_commit = true;
    member
}

/// Returns the handle of a transaction that has written a record to the topic.
pub(super) async fn open_transaction(node: &impl AnyNode, topic: &str) -> Option<v1::TransactionHandle> {
    open_transaction_of("biller", node, topic).await
}

async fn open_transaction_of(id: &str, node: &impl AnyNode, topic: &str) -> Option<v1::TransactionHandle> {
    let mut transactions = TransactionServiceClient::new(node.grpc().await);
    let init = v1::InitTransactionsRequest { transactional_id: id.to_owned(), timeout_ms: TIMEOUT_MS };
    let transaction = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    let (mut writer, topic) = (RecordServiceClient::new(node.grpc().await), topic.to_owned());
    let token =
        writer.init_writer(v1::InitWriterRequest { topic: topic.clone() }).await.unwrap().into_inner().token;
    let records = vec![v1::NewRecord::default()];
    let write =
        v1::WriteRequest { topic, records, token, transaction: transaction.clone(), ..Default::default() };
    once_led(async || writer.write(write.clone()).await).await;
    transaction
}

pub(super) async fn abort(node: &impl AnyNode, transaction: Option<v1::TransactionHandle>) {
    let end = v1::EndTransactionRequest { transaction, commit: false };
    TransactionServiceClient::new(node.grpc().await).end_transaction(end).await.unwrap();
}

#[test]
fn records_come_again_after_an_abort_and_a_restart_of_the_node() {
    live(async {
        let disk = SimDisk::new(1);
        let node = simulated_node_with_orders(&disk).await;
        let mut member = manual_member(&node).await;
        let orders = member.next().await;
        let transaction = open_transaction(&node, "bills").await;
        member
            .commit(v1::CommitRequest { transaction: transaction.clone(), ..Default::default() })
            .await
            .unwrap();
        abort(&node, transaction).await;
        let node = node.restart(&disk, |config| config).await;
        member.client = RecordServiceClient::new(node.channel());
        member.commit(leave()).await.unwrap();
        assert_eq!(manual_member(&node).await.next().await, orders);
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_come_again_after_an_abort_on_another_node_that_the_group_never_heard_of() {
    let nodes = three_nodes().await;
    until_healthy(&nodes[0], 3).await;
    nodes[0].create("orders", 1, &[]).await;
    nodes[0].create("bills", 1, &[]).await;
    fill(&nodes[0], 1, 10).await;
    let mut member = manual_member(&nodes[0]).await;
    let orders = member.next().await;
    abort(&nodes[1], open_transaction(&nodes[1], "bills").await).await;
    member.commit(leave()).await.unwrap();
    assert_eq!(manual_member(&nodes[2]).await.next().await, orders);
}

#[test]
fn records_come_again_after_a_first_transaction_has_timed_out() {
    live(async {
        let node = simulated_node_with_orders(&SimDisk::new(1)).await;
        let mut member = manual_member(&node).await;
        let orders = member.next().await;
        open_transaction(&node, "bills").await;
        sleep(Duration::from_millis(u64::from(TIMEOUT_MS) + 1000)).await;
        member.commit(leave()).await.unwrap();
        assert_eq!(manual_member(&node).await.next().await, orders);
    });
}

#[test]
fn a_manual_member_without_transactions_commits_when_it_leaves() {
    live(async {
        let node = simulated_node_with_orders(&SimDisk::new(1)).await;
        abort(&node, open_transaction(&node, "bills").await).await;
        sleep(Duration::from_millis(CLOCK_TOLERANCE_MS + 1000)).await;
        let mut member = manual_member(&node).await;
        member.request.max_records = 9;
        assert_eq!(member.next().await.len(), 9);
        open_transaction_of("another program", &node, "bills").await;
        member.commit(leave()).await.unwrap();
        assert_eq!(manual_member(&node).await.next().await, [(0, 9)]);
    });
}
