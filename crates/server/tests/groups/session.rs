//! Tests consumers that use `GroupSession` through any node: assignments, commits, releases, and failures of
//! clients, leaders and coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::group_session_request::Message as RequestMessage;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_records::BatchBuilder;
use highwater_server::NodeConfig;
use highwater_types::TimestampMs;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::support::clusters::leader;
use crate::support::group_sessions::{Session, groups, start};
use crate::support::simulated::{Simulated, live};
use crate::support::{AnyNode, TestNode, append, code, once_led, produce, three_nodes};

/// Starts a node, and creates topic "orders" with four partitions.
async fn node_with_orders() -> TestNode {
    let node = TestNode::start().await;
    node.create("orders", 4, &[]).await;
    node
}

/// Like [`node_with_orders`], in simulated time and with the given session timeout for groups.
async fn simulated_orders(session_timeout: Duration) -> Simulated {
    let node = Simulated::with_running_clock(|config| NodeConfig {
        groups: config.groups.clone().with_session_timeout(session_timeout),
        ..config
    })
    .await;
    node.create("orders", 4).await;
    node
}

/// Appends one record for each number, to partitions 0 to 3 in rotation. The number is the record's value.
async fn append_numbers(node: &impl AnyNode, numbers: std::ops::Range<u32>) {
    let mut log = LogServiceClient::new(node.grpc().await);
    for number in numbers {
        let request = produce("orders", number % 4, batch_of(number));
        soon("the record is appended", async {
            while let Err(status) = log.produce(request.clone()).await {
                let unsent = ["NOT_LEADER", "LEADER_NOT_AVAILABLE", "UNAVAILABLE"];
                assert!(unsent.contains(&code(&status).as_str()), "{status:?}");
                sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }
}

fn batch_of(number: u32) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.append(None, Some(&number.to_be_bytes()), &[], TimestampMs::NONE).expect("fits");
    builder.build().expect("not empty").into_bytes()
}

fn numbers(numbers: std::ops::Range<u32>) -> BTreeSet<Vec<u8>> {
    numbers.map(|number| number.to_be_bytes().to_vec()).collect()
}

/// Returns the committed offsets of a group, by partition.
async fn committed(node: &TestNode, group: &str) -> BTreeMap<u32, i64> {
    let request = v1::FetchOffsetsRequest { group: group.to_owned(), topics: Vec::new() };
    let answer = once_led(async || groups(node).await.fetch_offsets(request.clone()).await).await;
    answer.offsets.into_iter().map(|offset| (offset.partition, offset.offset.expect("committed"))).collect()
}

/// Keeps two sessions running until each owns two partitions. Both release revoked partitions immediately.
async fn share(first: &mut Session, second: &mut Session) {
    while first.owned.len() != 2 || second.owned.len() != 2 {
        let session = tokio::select! {
            heard = first.hear() => heard.map(|()| &mut *first),
            heard = second.hear() => heard.map(|()| &mut *second),
        };
        let session = session.expect("it stays a member");
        if !session.revoked.is_empty() {
            session.release();
        }
    }
}

#[tokio::test]
async fn a_session_reads_from_all_leaders_and_the_next_one_resumes_at_its_commit() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 4, 3, &[]).await;
    append_numbers(&nodes[0], 0..40).await;
    for (turn, node) in nodes.iter().enumerate() {
        let turn = u32::try_from(turn).expect("few");
        let all = numbers(turn * 40..(turn + 1) * 40);
        let mut session = Session::open(node, start("g", &["orders"])).await;
        session.until("every record comes", |session| session.values() == all).await;
        assert_eq!(session.records.len(), 40, "each comes once");
        session.commit_all().await;
        append_numbers(&nodes[0], (turn + 1) * 40..(turn + 2) * 40).await;
        let more = numbers(turn * 40..(turn + 2) * 40);
        session.until("what comes later comes too", |session| session.values() == more).await;
        session.half_close();
        session.end().await.expect("it left");
        assert_eq!(committed(node, "g").await, (0..4).map(|n| (n, i64::from(turn + 1) * 10)).collect());
    }
}

#[tokio::test]
async fn two_sessions_share_partitions_and_the_second_resumes_at_the_commit_of_the_first() {
    let node = node_with_orders().await;
    append_numbers(&node, 0..20).await;
    let mut first = Session::open(&node, start("g", &["orders"])).await;
    first.until("every record comes", |session| session.records.len() == 20).await;
    let mut second = Session::open(&node, start("g", &["orders"])).await;
    first.until("it is to give something up", |session| session.revoked.len() == 2).await;
    // Messages take effect in the order sent: the commit is valid even though the release follows
    // immediately.
    let given_up: Vec<_> = first.revoked.iter().map(|partition| (*partition, 5)).collect();
    first.say_commit(7, &given_up);
    first.release();
    second.until("it has its share", |session| session.owned.len() == 2).await;
    assert_eq!(second.owned.iter().map(|(p, next)| (*p, *next)).collect::<Vec<_>>(), given_up);
    assert_eq!(first.commit(&given_up).await, vec![Some("STALE_MEMBER".to_owned()); 2]);
    append_numbers(&node, 20..40).await;
    first.until("its share comes", |session| session.records.len() == 30).await;
    second.until("its share comes", |session| session.records.len() == 10).await;
    let both = first.values().union(&second.values()).cloned().collect::<BTreeSet<_>>();
    assert_eq!(both, numbers(0..40));
}

#[test]
fn half_closing_hands_over_partitions_at_once_after_the_last_commit() {
    live(async {
        let node = simulated_orders(Duration::from_secs(60)).await;
        append_numbers(&node, 0..20).await;
        let mut first = Session::open(&node, start("g", &["orders"])).await;
        let mut second = Session::open(&node, start("g", &["orders"])).await;
        share(&mut first, &mut second).await;
        first.until("its records come", |session| session.owned.values().all(|next| *next == 5)).await;
        let last: Vec<_> = first.owned.keys().map(|partition| (*partition, 5)).collect();
        first.say_commit(1, &last);
        first.half_close();
        let began = Instant::now();
        second.until("it has all", |session| session.owned.len() == 4).await;
        assert!(began.elapsed() < Duration::from_secs(10), "it took {:?}", began.elapsed());
        first.end().await.expect("it left");
        assert_eq!(first.committed.len(), 1, "its last commit is answered");
        for (partition, _) in last {
            assert_eq!(second.owned[&partition], 5);
        }
    });
}

#[test]
fn a_broken_session_resumes_under_its_member_id_and_keeps_its_partitions() {
    live(async {
        let node = simulated_orders(Duration::from_secs(60)).await;
        append_numbers(&node, 0..20).await;
        let mut first = Session::open(&node, start("g", &["orders"])).await;
        let mut second = Session::open(&node, start("g", &["orders"])).await;
        share(&mut first, &mut second).await;
        first.until("its records come", |session| session.owned.values().all(|next| *next == 5)).await;
        first.commit_all().await;
        let (member_id, owned) = (first.member_id.clone(), first.owned.clone());
        drop(first);
        let again = v1::GroupSessionStart { member_id: member_id.clone(), ..start("g", &["orders"]) };
        let mut first = Session::open(&node, again).await;
        assert_eq!(first.member_id, member_id);
        first.until("it has what it had", |session| session.owned.len() == 2).await;
        assert_eq!(first.owned, owned);
        append_numbers(&node, 20..40).await;
        first.until("its records come", |session| session.records.len() == 10).await;
        second.until("its records come", |session| session.records.len() == 20).await;
        assert_eq!((second.owned.len(), second.revoked.len()), (2, 0), "the other noticed nothing");
    });
}

#[test]
fn a_broken_session_loses_its_partitions_after_the_session_timeout() {
    live(async {
        let node = simulated_orders(Duration::from_secs(1)).await;
        let mut first = Session::open(&node, start("g", &["orders"])).await;
        let mut second = Session::open(&node, start("g", &["orders"])).await;
        share(&mut first, &mut second).await;
        drop(first);
        second.until("it has all", |session| session.owned.len() == 4).await;
    });
}

#[test]
fn a_consumer_that_releases_too_late_loses_all_partitions_and_rejoins() {
    live(async {
        let node = simulated_orders(Duration::from_secs(60)).await;
        append_numbers(&node, 0..20).await;
        let quick = v1::GroupSessionStart { rebalance_timeout_ms: 1000, ..start("g", &["orders"]) };
        let mut busy = Session::open(&node, quick).await;
        busy.until("every record comes", |session| session.records.len() == 20).await;
        let mut second = Session::open(&node, start("g", &["orders"])).await;
        busy.until("it lost all", |session| session.lost.len() == 4).await;
        share(&mut busy, &mut second).await;
        assert!(busy.owned.keys().all(|partition| !second.owned.contains_key(partition)));
    });
}

#[test]
fn a_removed_member_loses_all_partitions_and_rejoins_under_a_new_id() {
    live(async {
        let node = simulated_orders(Duration::from_secs(15)).await;
        let mut session = Session::open(&node, start("g", &["orders"])).await;
        session.until("it has all", |session| session.owned.len() == 4).await;
        let member_id = session.member_id.clone();
        let request =
            v1::LeaveGroupRequest { group: "g".to_owned(), member_id: member_id.clone(), ..Default::default() };
        groups(&node).await.leave_group(request).await.expect("removed");
        session.until("it is another", |session| session.member_id != member_id).await;
        session.until("it has all", |session| session.lost.len() == 4 && session.owned.len() == 4).await;
        append_numbers(&node, 0..4).await;
        session.until("it goes on", |session| session.records.len() == 4).await;
        session.commit_all().await;
    });
}

#[tokio::test]
async fn records_are_sent_only_while_there_is_credit() {
    let node = node_with_orders().await;
    let mut log = node.log().await;
    for number in 0..20_u32 {
        append(&mut log, "orders", number % 4, &[7; 1000]).await;
    }
    let wanted = v1::GroupSessionStart { credit_bytes: 0, max_push_bytes: 1500, ..start("g", &["orders"]) };
    let mut session = Session::open(&node, wanted).await;
    session.until("it knows where all start", |session| session.owned.len() == 4).await;
    for records in 1..=20 {
        // The last record made the credit negative. The next record must wait until the credit is positive.
        session.say(RequestMessage::Credit(v1::SubscribeCredit { bytes: 1 }));
        session.until("one record comes", |session| session.records.len() == records).await;
        session.commit(&[]).await;
        assert_eq!(session.records.len(), records, "no more than there was credit for");
        session.say(RequestMessage::Credit(v1::SubscribeCredit { bytes: session.charged_bytes - 1 }));
    }
}

#[tokio::test]
async fn partitions_without_a_commit_start_at_the_requested_position() {
    let node = node_with_orders().await;
    append_numbers(&node, 0..20).await;
    let latest = v1::StartPosition {
        position: Some(v1::start_position::Position::Named(v1::NamedPosition::Latest.into())),
    };
    let wanted = v1::GroupSessionStart { position: Some(latest), ..start("g", &["orders"]) };
    let mut session = Session::open(&node, wanted).await;
    session.until("it knows where all start", |session| session.owned.len() == 4).await;
    assert!(session.owned.values().all(|next| *next == 5), "{:?}", session.owned);
    // The log no longer contains the committed offset, so reading starts at the log start offset.
    session.commit_all().await;
    session.half_close();
    session.end().await.expect("it left");
    append_numbers(&node, 20..28).await;
    let delete = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![v1::DeleteRecordsPartition { partition: 2, before_offset: 6 }],
        ..Default::default()
    };
    node.admin().await.delete_records(delete).await.expect("deleted");
    let mut session = Session::open(&node, start("g", &["orders"])).await;
    session.until("it knows where all start", |session| session.owned.len() == 4).await;
    session.until("the rest comes", |session| session.records.len() == 7).await;
    assert!(session.owned.values().all(|next| *next == 7), "{:?}", session.owned);
}

#[tokio::test]
async fn a_dead_leader_delays_its_partitions_only_until_the_next_election() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 4, 3, &[]).await;
    append_numbers(&nodes[0], 0..20).await;
    let mut of_partition = Vec::new();
    for partition in 0..4 {
        of_partition.push(leader(&nodes, "orders", partition).await);
    }
    // Stop a partition leader, but not the node that serves the session.
    let dies = nodes.iter().position(|node| of_partition.contains(&node.node.id().0)).expect("somebody leads");
    let at = (dies + 1) % 3;
    let mut session = Session::open(&nodes[at], start("g", &["orders"])).await;
    session.until("every record comes", |session| session.records.len() == 20).await;
    let dead = nodes.swap_remove(dies);
    let directory = dead.stop().await;
    append_numbers(&nodes[0], 20..40).await;
    let all = numbers(0..40);
    session.until("every record comes", |session| session.values() == all).await;
    assert_eq!(session.records.len(), 40, "each comes once");
    assert!(session.lost.is_empty() && session.revoked.is_empty());
    session.commit_all().await;
    drop(directory);
}

#[tokio::test]
async fn sessions_keep_their_partitions_when_the_coordinator_dies() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 4, 3, &[]).await;
    append_numbers(&nodes[0], 0..20).await;
    let mut probe = Session::open(&nodes[0], start("g", &["orders"])).await;
    probe.until("every record comes", |session| session.records.len() == 20).await;
    probe.half_close();
    probe.end().await.expect("it left");
    let request = v1::DescribeGroupRequest { group: "g".to_owned(), include_lag: false };
    let described = once_led(async || groups(&nodes[0]).await.describe_group(request.clone()).await).await;
    let place = nodes.iter().position(|node| node.node.id().0 == described.coordinator_node_id);
    let dies = place.expect("one of them");
    let mut session = Session::open(&nodes[(dies + 1) % 3], start("g", &["orders"])).await;
    session.until("every record comes", |session| session.records.len() == 20).await;
    let dead = nodes.swap_remove(dies);
    let directory = dead.stop().await;
    session.commit_all().await;
    append_numbers(&nodes[0], 20..40).await;
    session.until("every record comes", |session| session.records.len() == 40).await;
    assert!(session.lost.is_empty() && session.revoked.is_empty());
    assert_eq!(committed(&nodes[0], "g").await, (0..4).map(|n| (n, 5)).collect());
    drop(directory);
}

#[tokio::test]
async fn added_partitions_are_assigned_and_deleted_topics_are_revoked() {
    let node = node_with_orders().await;
    let mut session = Session::open(&node, start("g", &["orders", "later"])).await;
    session.until("it has all", |session| session.owned.len() == 4).await;
    let add =
        v1::AddPartitionsRequest { topic: "orders".to_owned(), total_partitions: 6, ..Default::default() };
    node.admin().await.add_partitions(add).await.expect("added");
    session.until("it has the new ones", |session| session.owned.len() == 6).await;
    let delete = v1::DeleteTopicRequest { topic: "orders".to_owned(), ..Default::default() };
    node.admin().await.delete_topic(delete).await.expect("deleted");
    session.until("all are lost", |session| session.lost.len() == 6).await;
    node.create("orders", 1, &[]).await;
    session.until("the new topic is read", |session| session.owned.len() == 1).await;
    append(&mut node.log().await, "orders", 0, b"first").await;
    session.until("its record comes", |session| session.records.len() == 1).await;
}

#[tokio::test]
async fn a_group_that_starts_at_latest_misses_no_record_of_added_partitions() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    append(&mut nodes[0].log().await, "orders", 0, b"before the group").await;
    let latest = v1::start_position::Position::Named(v1::NamedPosition::Latest.into());
    let latest = Some(v1::StartPosition { position: Some(latest) });
    let from_the_end = || v1::GroupSessionStart { position: latest, ..start("g", &["orders"]) };
    // Adds a partition, and appends a record to it before the group discovers it. The test first does this
    // while the group has a member, and later while it has none.
    let grow = async |total: u32| {
        let add =
            v1::AddPartitionsRequest { topic: "orders".into(), total_partitions: total, ..Default::default() };
        nodes[0].admin().await.add_partitions(add).await.expect("added");
        append(&mut nodes[0].log().await, "orders", total - 1, &total.to_be_bytes()).await;
    };
    let came = |totals: std::ops::RangeInclusive<u32>| {
        totals.map(|total| total.to_be_bytes().to_vec()).collect::<BTreeSet<_>>()
    };
    let mut session = Session::open(&nodes[1], from_the_end()).await;
    session.until("it has the first partition", |session| session.owned.len() == 1).await;
    for total in 2..=8 {
        grow(total).await;
    }
    session.until("every record comes", |session| session.values() == came(2..=8)).await;
    session.half_close();
    session.end().await.expect("it left");
    for total in 9..=10 {
        grow(total).await;
    }
    let mut session = Session::open(&nodes[2], from_the_end()).await;
    session.until("it has all partitions", |session| session.owned.len() == 10).await;
    // No offset was committed, so the records are delivered again.
    session.until("every record comes", |session| session.values() == came(2..=10)).await;
}

#[tokio::test]
async fn unread_records_that_retention_deleted_are_counted() {
    let node = node_with_orders().await;
    append_numbers(&node, 0..40).await;
    let mut session = Session::open(&node, start("g", &["orders"])).await;
    session.until("it has its partitions", |session| session.owned.len() == 4).await;
    session.commit(&[(0, 2), (1, 10)]).await;
    session.half_close();
    session.end().await.expect("it left");
    let before = |partition| v1::DeleteRecordsPartition { partition, before_offset: 7 };
    let delete = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![before(0), before(1)],
        ..Default::default()
    };
    node.admin().await.delete_records(delete).await.expect("deleted");
    let mut session = Session::open(&node, start("g", &["orders"])).await;
    session.until("it has its partitions", |session| session.owned.len() == 4).await;
    assert_eq!(session.deleted_unread, [(0, 5), (1, 0), (2, 0), (3, 0)].into());
}

#[tokio::test]
async fn invalid_messages_end_the_session_with_an_error() {
    let node = node_with_orders().await;
    let refused = async |start| code(&Session::try_open(&node, start).await.err().expect("refused"));
    assert_eq!(refused(start("", &["orders"])).await, "INVALID_REQUEST");
    assert_eq!(refused(start("g", &[])).await, "INVALID_REQUEST");
    assert_eq!(refused(start("g", &["or ders"])).await, "INVALID_TOPIC_NAME");
    let good = || start("g", &["orders"]);
    assert_eq!(refused(v1::GroupSessionStart { format: 9, ..good() }).await, "INVALID_REQUEST");
    assert_eq!(refused(v1::GroupSessionStart { assignor: 9, ..good() }).await, "UNSUPPORTED");
    assert_eq!(
        refused(v1::GroupSessionStart { member_id: "m".repeat(300), ..good() }).await,
        "INVALID_REQUEST"
    );
    let slow = v1::GroupSessionStart { rebalance_timeout_ms: u32::MAX, ..good() };
    assert_eq!(refused(slow).await, "INVALID_REQUEST");

    let ended = async |mut session: Session| -> Status { session.end().await.expect_err("refused") };
    let credit = RequestMessage::Credit(v1::SubscribeCredit { bytes: 1 });
    let wrong = Session::begin(&node, credit, String::new()).await.expect("open");
    assert_eq!(code(&ended(wrong).await), "INVALID_REQUEST");
    let twice = Session::open(&node, good()).await;
    twice.say(RequestMessage::Start(good()));
    assert_eq!(code(&ended(twice).await), "INVALID_REQUEST");

    let with_place = || v1::GroupSessionStart { instance_id: "place".to_owned(), ..start("h", &["orders"]) };
    let mut holder = Session::open(&node, with_place()).await;
    assert_eq!(refused(with_place()).await, "INSTANCE_IN_USE");
    // The static member leaves only for a restart. The next process with the same instance id gets its
    // partitions.
    holder.until("it has all", |session| session.owned.len() == 4).await;
    holder.half_close();
    holder.end().await.expect("it left");
    let mut next = Session::open(&node, with_place()).await;
    next.until("it has all", |session| session.owned.len() == 4).await;
}

#[tokio::test]
async fn a_session_resumes_on_another_node_after_a_shutdown() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 4, 3, &[]).await;
    append_numbers(&nodes[0], 0..20).await;
    let mut session = Session::open(&nodes[2], start("g", &["orders"])).await;
    session.until("every record comes", |session| session.records.len() == 20).await;
    session.commit_all().await;
    let again = v1::GroupSessionStart { member_id: session.member_id.clone(), ..start("g", &["orders"]) };
    let stopping = nodes.remove(2);
    let (directory, status) = tokio::join!(stopping.stop(), session.end());
    assert_eq!(code(&status.expect_err("the node stops")), "UNAVAILABLE");
    let mut session = Session::open(&nodes[0], again).await;
    append_numbers(&nodes[0], 20..40).await;
    session.until("the rest comes", |session| session.records.len() == 20).await;
    assert_eq!(session.values(), numbers(20..40));
    drop(directory);
}
