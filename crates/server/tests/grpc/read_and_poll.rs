//! Tests `Read`, `Poll` and `Commit` with nothing but generated stubs.

mod aborts;
mod continued_polls;
mod members;
mod pages;
mod partial_commits;
mod parts;

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_consumer_groups::GroupName;
use highwater_harness::{Stopwatch, soon};
use highwater_proto::v1;
use highwater_proto::v1::admin_service_client::AdminServiceClient;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_proto::v1::record_service_client::RecordServiceClient;
use highwater_proto::v1::start_position::Position;
use highwater_proto::v1::transaction_service_client::TransactionServiceClient;
use highwater_server::NodeConfig;
use highwater_storage::disk::SimDisk;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::transport::Channel;

use crate::disks::quarantine::node_with_a_damaged_partition;
use crate::support::clusters::leader;
use crate::support::secure_node::{ADMIN, Client, SecureNode};
use crate::support::simulated::{Simulated, live};
use crate::support::{AnyNode, TestNode, append, batch, code, once_led, produce, three_nodes, until_healthy};

/// A member of the group "billing". A clone can repeat its next request.
#[derive(Clone)]
struct Member {
    client: RecordServiceClient<Channel>,
    request: v1::PollRequest,
}

impl Member {
    async fn new(node: &impl AnyNode) -> Self {
        Self::over(node.grpc().await)
    }

    fn over(channel: Channel) -> Self {
        let (group, topics) = ("billing".to_owned(), vec!["orders".to_owned()]);
        let request = v1::PollRequest { group, topics, wait_ms: Some(100), ..Default::default() };
        Self { client: RecordServiceClient::new(channel), request }
    }

    async fn poll(&mut self) -> Result<v1::PollResponse, Status> {
        let response = self.client.poll(self.request.clone()).await?.into_inner();
        self.request.token.clone_from(&response.token);
        Ok(response)
    }

    /// Polls until there are records.
    async fn next(&mut self) -> Vec<(u32, i64)> {
        soon("records arrive", async {
            loop {
                let response = self.poll().await.unwrap();
                assert!(!response.lease_expired);
                if !response.records.is_empty() {
                    return places(&response.records);
                }
            }
        })
        .await
    }

    /// Polls often enough to join and to get records, and expects none.
    async fn gets_nothing(&mut self) {
        for _ in 0..5 {
            assert!(self.poll().await.unwrap().records.is_empty());
        }
    }

    async fn commit(&mut self, request: v1::CommitRequest) -> Result<(), String> {
        self.answer_to(request).await.map(drop)
    }

    async fn answer_to(&mut self, request: v1::CommitRequest) -> Result<v1::CommitResponse, String> {
        let (group, token) = (self.request.group.clone(), self.request.token.clone());
        let committed = self.client.commit(v1::CommitRequest { group, token, ..request }).await;
        committed.map(tonic::Response::into_inner).map_err(|status| code(&status))
    }
}

async fn client(node: &TestNode) -> RecordServiceClient<Channel> {
    RecordServiceClient::new(node.connect().await)
}

fn leave() -> v1::CommitRequest {
    v1::CommitRequest { leave: true, ..Default::default() }
}

fn places(records: &[v1::StoredRecord]) -> Vec<(u32, i64)> {
    records.iter().map(|record| (record.partition, record.offset)).collect()
}

async fn fill(node: &impl AnyNode, partitions: u32, records: usize) {
    let mut log = LogServiceClient::new(node.grpc().await);
    for partition in 0..partitions {
        let request = produce("orders", partition, batch(records, 100).into_bytes());
        once_led(async || log.produce(request.clone()).await).await;
    }
}

async fn node_with_orders(partitions: u32, records: usize) -> TestNode {
    let node = TestNode::start().await;
    node.create("orders", partitions, &[]).await;
    fill(&node, partitions, records).await;
    node
}

async fn simulated_orders(partitions: u32, records: usize) -> Simulated {
    let node = Simulated::with_running_clock(|config| config).await;
    node.create("orders", partitions).await;
    fill(&node, partitions, records).await;
    node
}

/// Reads "orders", and moves the request's cursor.
async fn read(node: &TestNode, request: &mut v1::ReadRequest) -> Result<v1::ReadResponse, Status> {
    let named = v1::ReadRequest { topic: "orders".to_owned(), ..request.clone() };
    let response = client(node).await.read(named).await?.into_inner();
    request.cursor.clone_from(&response.cursor);
    Ok(response)
}

#[tokio::test]
async fn partitions_take_turns_through_any_node_and_a_lost_one_stops_no_other() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 3, 1, &[]).await;
    let mut expected = BTreeSet::new();
    for partition in 0..3_u32 {
        let end: i64 = if leader(&nodes, "orders", partition as usize).await == 3 { 10 } else { 20 };
        expected.extend((0..end).map(|offset| (partition, offset)));
    }
    fill(&nodes[0], 3, 20).await;
    let (mut request, mut seen) = (v1::ReadRequest { max_records: 10, ..Default::default() }, Vec::new());
    for node in &nodes {
        seen.append(&mut places(&read(node, &mut request).await.unwrap().records));
    }
    assert!(seen.iter().all(|(_, offset)| *offset < 10), "{seen:?}");
    nodes.pop().unwrap().stop().await;
    while seen.len() < expected.len() {
        let page = read(&nodes[0], &mut request).await.unwrap();
        assert_eq!(page.records.len(), 10);
        seen.append(&mut places(&page.records));
    }
    seen.sort_unstable();
    assert_eq!(seen, expected.into_iter().collect::<Vec<(u32, i64)>>());
}

#[tokio::test]
async fn a_waiting_read_gets_the_record_of_an_added_partition() {
    let node = node_with_orders(1, 2).await;
    let mut request = v1::ReadRequest { wait_ms: 60_000, ..Default::default() };
    let page = read(&node, &mut request).await.unwrap();
    assert_eq!((page.is_at_end, page.next_offsets[&0]), (true, 2));
    let add =
        v1::AddPartitionsRequest { topic: "orders".to_owned(), total_partitions: 2, ..Default::default() };
    node.admin().await.add_partitions(add).await.unwrap();
    let mut log = node.log().await;
    let (page, _) = tokio::join!(read(&node, &mut request), append(&mut log, "orders", 1, b"new"));
    assert_eq!(places(&page.unwrap().records), [(1, 0)]);
}

#[tokio::test]
async fn a_record_above_the_limit_is_named_and_holds_back_no_other() {
    let node = node_with_orders(2, 50).await;
    append(&mut node.log().await, "orders", 0, &[7; 10_000]).await;
    let (mut request, mut count) = (v1::ReadRequest { max_message_bytes: 4000, ..Default::default() }, 0);
    while count < 100 {
        let page = read(&node, &mut request).await.unwrap();
        assert!(page.encoded_len() <= 4000 && !page.records.is_empty());
        count += page.records.len();
    }
    let mut member = Member::new(&node).await;
    member.request.max_message_bytes = 4000;
    while count < 200 {
        count += member.next().await.len();
    }
    for refusal in [read(&node, &mut request).await.unwrap_err(), member.poll().await.unwrap_err()] {
        assert_eq!(code(&refusal), "MESSAGE_TOO_LARGE");
        assert!(refusal.message().contains("offset 50 in partition 0 of 'orders'"), "{refusal:?}");
    }
    member.request.max_message_bytes = 0;
    assert_eq!(member.next().await, [(0, 50)]);
}

#[tokio::test]
async fn a_repeated_poll_neither_commits_nor_releases_what_the_client_is_processing() {
    let node = node_with_orders(2, 1).await;
    let (mut first, mut second) = (Member::new(&node).await, Member::new(&node).await);
    assert_eq!(first.next().await.len(), 2);
    fill(&node, 2, 1).await;
    let late = first.clone();
    assert_eq!(first.next().await, late.clone().next().await);
    for _ in 0..2 {
        second.gets_nothing().await;
        late.clone().poll().await.unwrap();
    }
    second.gets_nothing().await;
    first.commit(v1::CommitRequest { abandon: true, ..leave() }).await.unwrap();
    let mut again = second.next().await;
    if again.len() == 1 {
        again.append(&mut second.next().await);
    }
    again.sort_unstable();
    assert_eq!(again, [(0, 1), (1, 1)]);
}

#[test]
fn a_waiting_poll_wakes_to_hand_a_partition_to_a_new_member() {
    live(async {
        let node = simulated_orders(2, 3).await;
        let mut member = Member::new(&node).await;
        assert_eq!(member.next().await.len(), 6);
        member.request.wait_ms = Some(60_000);
        let began = Instant::now();
        let joining = async {
            // The poll must be waiting already.
            sleep(Duration::from_millis(300)).await;
            let mut other = Member::new(&node).await;
            while other.poll().await.unwrap().owned_partitions == 0 {}
            other.gets_nothing().await;
        };
        tokio::select! {
            records = member.next() => panic!("{records:?} came again"),
            () = joining => {}
        }
        assert!(began.elapsed() < Duration::from_secs(30));
    });
}

#[test]
fn a_lease_lasts_through_a_long_wait_and_then_expires() {
    live(async {
        let node = simulated_orders(1, 1).await;
        let (mut slow, mut other) = (Member::new(&node).await, Member::new(&node).await);
        (slow.request.lease_ms, slow.request.wait_ms) = (1000, Some(2500));
        slow.next().await;
        assert!(!slow.poll().await.unwrap().lease_expired);
        fill(&node, 1, 1).await;
        let began = Instant::now();
        assert_eq!(slow.next().await, [(0, 1)]);
        assert_eq!(other.next().await, [(0, 1)]);
        assert!((1..14).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        assert_eq!(slow.commit(leave()).await.unwrap_err(), "UNKNOWN_MEMBER");
        assert!(slow.poll().await.unwrap().lease_expired);
        for _ in 0..2 {
            other.commit(leave()).await.unwrap();
        }
        fill(&node, 1, 1).await;
        assert_eq!(slow.next().await, [(0, 2)]);
    });
}

#[test]
fn a_new_coordinator_keeps_a_lease_that_is_longer_than_its_session_timeout() {
    live(async {
        let disk = SimDisk::new(1);
        let node = Simulated::with_running_clock_on(&disk, |config| config).await;
        node.create("orders", 1).await;
        fill(&node, 1, 2).await;
        let mut member = Member::new(&node).await;
        member.request.max_records = 1;
        assert_eq!(member.next().await, [(0, 0)]);
        let node = node
            .restart(&disk, |config| NodeConfig {
                groups: config.groups.clone().with_session_timeout(Duration::from_millis(500)),
                ..config
            })
            .await;
        sleep(Duration::from_millis(1500)).await;
        member.client = RecordServiceClient::new(node.channel());
        assert_eq!(member.next().await, [(0, 1)]);
    });
}

#[tokio::test]
async fn a_start_at_the_latest_record_holds_for_the_next_member() {
    let node = node_with_orders(1, 2).await;
    let mut first = Member::new(&node).await;
    let position = Some(Position::Named(v1::NamedPosition::Latest.into()));
    (first.request.start, first.request.manual_commit) = (Some(v1::StartPosition { position }), true);
    let mut second = first.clone();
    first.gets_nothing().await;
    first.commit(v1::CommitRequest { abandon: true, ..leave() }).await.unwrap();
    fill(&node, 1, 1).await;
    assert_eq!(second.next().await, [(0, 2)]);
}

#[tokio::test]
async fn the_input_of_an_aborted_transaction_comes_again() {
    let node = node_with_orders(1, 2).await;
    let (mut member, mut automatic) = (Member::new(&node).await, Member::new(&node).await);
    (member.request.manual_commit, member.request.max_records) = (true, 1);
    let mut transactions = TransactionServiceClient::new(node.connect().await);
    let init = v1::InitTransactionsRequest { transactional_id: "copy".to_owned(), timeout_ms: 60_000 };
    let mut transaction = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    automatic.poll().await.unwrap();
    for commit in [false, true] {
        assert_eq!(member.next().await, [(0, 0)]);
        let within = v1::CommitRequest { transaction: transaction.clone(), ..Default::default() };
        assert_eq!(automatic.commit(within.clone()).await.unwrap_err(), "INVALID_REQUEST");
        member.commit(within).await.unwrap();
        member.gets_nothing().await;
        let ended = transactions.end_transaction(v1::EndTransactionRequest { transaction, commit }).await;
        transaction = ended.unwrap().into_inner().next;
    }
    assert_eq!(member.next().await, [(0, 1)]);
}

#[tokio::test]
async fn a_member_goes_on_after_deleted_records_a_recreated_topic_and_a_new_subscription() {
    let node = node_with_orders(1, 5).await;
    let (mut member, mut admin) = (Member::new(&node).await, node.admin().await);
    member.request.max_records = 1;
    assert_eq!(member.next().await, [(0, 0)]);
    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: 4 }];
    let delete = v1::DeleteRecordsRequest { topic: "orders".to_owned(), partitions, ..Default::default() };
    admin.delete_records(delete).await.unwrap();
    assert_eq!(member.poll().await.unwrap().lost_records, 3);
    assert_eq!(member.next().await, [(0, 4)]);

    admin
        .delete_topic(v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() })
        .await
        .unwrap();
    node.create("orders", 1, &[]).await;
    fill(&node, 1, 2).await;
    assert_eq!(member.next().await, [(0, 0)]);

    member.request.topics = vec!["refunds".to_owned()];
    assert_eq!(code(&member.poll().await.unwrap_err()), "UNKNOWN_TOPIC_OR_PARTITION");
    node.create("refunds", 2, &[]).await;
    append(&mut node.log().await, "refunds", 1, b"refund").await;
    assert_eq!(member.next().await, [(1, 0)]);
}

#[tokio::test]
async fn a_quarantined_partition_is_reported_and_ends_no_poll_loop() {
    let node = node_with_a_damaged_partition().await;
    let (mut member, mut count) = (Member::new(&node).await, 0);
    while count < 6 {
        count += member.next().await.len();
    }
    let began = Instant::now();
    assert_eq!(member.poll().await.unwrap().errors[0].code, "QUARANTINED");
    assert!(began.elapsed() >= Duration::from_millis(100), "the loop would be busy");
    append(&mut node.log().await, "orders", 0, b"new").await;
    assert_eq!(member.next().await, [(0, 3)]);
}

#[tokio::test]
async fn the_successor_of_a_crashed_member_sees_that_it_owns_nothing_yet() {
    let node = node_with_orders(2, 1).await;
    let (mut crashed, mut successor) = (Member::new(&node).await, Member::new(&node).await);
    crashed.next().await;
    assert_eq!(crashed.poll().await.unwrap().owned_partitions, 2);
    successor.gets_nothing().await;
    assert_eq!(successor.poll().await.unwrap().owned_partitions, 0);
}

#[tokio::test]
async fn a_member_rides_out_a_paused_node_that_is_its_coordinator_and_a_leader() {
    let first = TestNode::start().await;
    let seed = first.node.grpc_address().to_string();
    let nodes = [first, TestNode::join(2, &seed).await];
    let (pause, paused) = oneshot::channel::<oneshot::Sender<()>>();
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    let third = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // A thread of its own would go on answering the other nodes.
        let node = runtime.block_on(TestNode::start_on(
            |config| highwater_server::NodeConfig {
                node: highwater_types::NodeId(3),
                seeds: vec![seed],
                ..config
            },
            async |environment| highwater_server::NodeEnvironment { own_thread: false, ..environment },
        ));
        runtime.block_on(paused).unwrap().send(()).unwrap();
        // Nothing drives the node's tasks here, and its sockets stay open.
        resumed.recv().unwrap();
        runtime.block_on(node.stop());
    });
    until_healthy(&nodes[0], 3).await;
    nodes[0].create_replicated("orders", 3, 3, &[]).await;
    for partition in 0..3 {
        leader(&nodes, "orders", partition).await;
    }
    fill(&nodes[0], 3, 2).await;
    // The first join creates the coordinators.
    Member::new(&nodes[0]).await.next().await;
    until_healthy(&nodes[0], 3).await;
    let mut member = Member::new(&nodes[0]).await;
    member.request.max_records = 1;
    member.request.group = soon("node 3 coordinates a group", group_of_node(&nodes[0], 3)).await;
    let mut seen = member.next().await;

    let (confirm, confirmed) = oneshot::channel();
    pause.send(confirm).unwrap();
    confirmed.await.unwrap();
    let began = Stopwatch::start();
    while seen.len() < 6 {
        seen.append(&mut member.next().await);
    }
    assert!(began.elapsed() < Duration::from_secs(20), "a call waited for its timeout");
    seen.sort_unstable();
    assert_eq!(seen, [(0, 0), (0, 1), (1, 0), (1, 1), (2, 0), (2, 1)]);
    resume.send(()).unwrap();
    tokio::task::spawn_blocking(move || third.join().unwrap()).await.unwrap();
}

async fn group_of_node(asked: &TestNode, coordinator: u64) -> String {
    let mut number = 0;
    loop {
        let name = format!("group-{number}");
        let found = asked.node.broker().groups().coordinator_elsewhere(&GroupName::new(&name).unwrap()).await;
        if matches!(found, Ok(Some(hint)) if hint.node.0 == coordinator) {
            return name;
        }
        number += 1;
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn a_manual_member_passes_aborted_records_and_markers_once() {
    let node = node_with_orders(1, 1).await;
    let (mut member, mut writer) = (Member::new(&node).await, client(&node).await);
    (member.request.manual_commit, member.request.max_records) = (true, 1);
    member.next().await;
    member.commit(v1::CommitRequest::default()).await.unwrap();
    let mut transactions = TransactionServiceClient::new(node.connect().await);
    let init = v1::InitTransactionsRequest { transactional_id: "job".to_owned(), timeout_ms: 60_000 };
    let record = v1::NewRecord { value: Some(vec![7_u8; 100_000].into()), ..Default::default() };
    let init_writer = v1::InitWriterRequest { topic: "orders".to_owned() };
    let mut write = v1::WriteRequest {
        topic: "orders".to_owned(),
        records: vec![record],
        token: writer.init_writer(init_writer).await.unwrap().into_inner().token,
        transaction: once_led(async || transactions.init_transactions(init.clone()).await).await.next,
        ..Default::default()
    };
    let mut last = 0;
    for number in 0..=30 {
        let written = writer.write(write.clone()).await.unwrap().into_inner();
        (last, write.token) = (written.offsets[0], written.token);
        let end = v1::EndTransactionRequest { transaction: write.transaction.take(), commit: number == 30 };
        write.transaction = transactions.end_transaction(end).await.unwrap().into_inner().next;
    }
    assert_eq!(member.next().await, [(0, last)]);
    // A member that began at the group's offset again would now report lost records.
    let partitions = vec![v1::DeleteRecordsPartition { partition: 0, before_offset: last }];
    let delete = v1::DeleteRecordsRequest { topic: "orders".to_owned(), partitions, ..Default::default() };
    node.admin().await.delete_records(delete).await.unwrap();
    let again = member.poll().await.unwrap();
    assert_eq!((places(&again.records), again.lost_records), (vec![(0, last)], 0));
}

#[tokio::test]
async fn the_token_or_cursor_of_another_user_gives_no_rights() {
    let node = SecureNode::start(&["joiner", "reader"]).await;
    node.allow("joiner", v1::AccessOperation::Read, v1::ResourceKind::Group, "billing").await;
    node.allow("reader", v1::AccessOperation::Read, v1::ResourceKind::Topic, "orders").await;
    let channel = node.channel(ADMIN).await;
    let topic = v1::CreateTopicRequest { name: "orders".to_owned(), partitions: 1, ..Default::default() };
    AdminServiceClient::new(channel.clone()).create_topic(topic).await.unwrap();
    append(&mut LogServiceClient::new(channel.clone()), "orders", 0, b"secret").await;
    let mut member = Member::over(channel);
    member.next().await;
    let mut request = v1::ReadRequest { topic: "orders".to_owned(), ..Default::default() };
    request.cursor = member.client.read(request.clone()).await.unwrap().into_inner().cursor;
    for (user, refusal) in [("joiner", Some("ACCESS_DENIED")), ("reader", None)] {
        member.client = RecordServiceClient::new(node.channel(Client::User(user)).await);
        assert_eq!(code(&member.poll().await.unwrap_err()), "ACCESS_DENIED");
        assert_eq!(member.commit(leave()).await.unwrap_err(), "ACCESS_DENIED");
        let refused = member.client.read(request.clone()).await.err();
        assert_eq!(refused.as_ref().map(code).as_deref(), refusal);
    }
    node.allow("reader", v1::AccessOperation::Read, v1::ResourceKind::Group, "billing").await;
    assert!(!member.poll().await.unwrap().lease_expired);
    member.commit(leave()).await.unwrap();
}
