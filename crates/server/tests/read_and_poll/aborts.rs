//! Tests that a member which leaves after an aborted transaction loses no record.

use highwater_proto::v1;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_storage::disk::SimDisk;

use super::{Member, fill, leave, node_with_orders};
use crate::support::simulated::{Simulated, live};
use crate::support::{AnyNode, once_led};

async fn manual_member(node: &impl AnyNode) -> Member {
    let mut member = Member::new(node).await;
    member.request.manual_commit = true;
    member
}

/// Returns the handle of a transaction that has written a record to the topic.
pub(super) async fn open_transaction(node: &impl AnyNode, topic: &str) -> Option<v1::TransactionHandle> {
    let mut transactions = TransactionServiceClient::new(node.grpc().await);
    let init = v1::InitTransactionsRequest { transactional_id: "biller".to_owned(), timeout_ms: 60_000 };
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
fn records_come_again_after_an_abort_that_the_node_has_forgotten() {
    live(async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        node.create("orders", 1).await;
        node.create("bills", 1).await;
        fill(&node, 1, 10).await;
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

#[tokio::test]
async fn records_come_again_after_an_abort_that_the_group_never_heard_of() {
    let node = node_with_orders(1, 10).await;
    node.create("bills", 1, &[]).await;
    let mut member = manual_member(&node).await;
    let orders = member.next().await;
    abort(&node, open_transaction(&node, "bills").await).await;
    member.commit(leave()).await.unwrap();
    assert_eq!(manual_member(&node).await.next().await, orders);
}

#[tokio::test]
async fn a_manual_member_without_transactions_commits_when_it_leaves() {
    let node = node_with_orders(1, 2).await;
    node.create("bills", 1, &[]).await;
    abort(&node, open_transaction(&node, "bills").await).await;
    let mut member = manual_member(&node).await;
    member.request.max_records = 1;
    assert_eq!(member.next().await, [(0, 0)]);
    member.commit(leave()).await.unwrap();
    assert_eq!(manual_member(&node).await.next().await, [(0, 1)]);
}
