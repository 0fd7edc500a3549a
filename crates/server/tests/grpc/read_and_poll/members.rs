//! Tests members that restart under their names, that an operator removes, or whose topics are deleted.

use std::collections::BTreeSet;

use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::start_position::Position;
use tokio::time::{Duration, sleep};

use super::{Member, fill, leave, node_with_orders, simulated_orders};
use crate::support::simulated::live;
use crate::support::{AnyNode, append, code, three_nodes};

async fn named(node: &impl AnyNode) -> Member {
    let mut member = Member::new(node).await;
    member.request.instance_id = "biller-1".to_owned();
    member
}

#[tokio::test]
async fn a_restarted_member_has_its_partitions_at_once_and_the_old_one_stays_fenced() {
    let node = node_with_orders(2, 1).await;
    let (mut old, mut new) = (named(&node).await, named(&node).await);
    let uncommitted = old.next().await;
    assert_eq!(new.next().await, uncommitted);
    for _ in 0..3 {
        let refusal = old.poll().await.unwrap_err();
        assert_eq!(code(&refusal), "FENCED_INSTANCE");
        assert!(refusal.message().contains("'biller-1'"), "{refusal:?}");
    }
    assert_eq!(old.commit(leave()).await.unwrap_err(), "UNKNOWN_MEMBER");
    fill(&node, 1, 1).await;
    assert_eq!(new.next().await, [(0, 1)]);
}

#[test]
fn a_member_whose_lease_has_expired_gets_its_name_back_only_if_it_is_free() {
    live(async {
        let node = simulated_orders(1, 1).await;
        let (mut old, mut new) = (named(&node).await, named(&node).await);
        old.request.lease_ms = 1000;
        for _ in 0..2 {
            assert_eq!(old.next().await, [(0, 0)]);
            sleep(Duration::from_secs(3)).await;
            assert!(old.poll().await.unwrap().lease_expired);
        }
        assert_eq!(new.next().await, [(0, 0)]);
        assert_eq!(code(&old.poll().await.unwrap_err()), "FENCED_INSTANCE");
        assert!(!new.poll().await.unwrap().lease_expired);
    });
}

#[tokio::test]
async fn an_operator_frees_the_partitions_of_a_crashed_member_through_any_node() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    fill(&nodes[0], 1, 1).await;
    for node in &nodes {
        let (mut crashed, mut heir) = (named(&nodes[0]).await, Member::new(&nodes[0]).await);
        crashed.next().await;
        heir.gets_nothing().await;
        let mut groups = GroupServiceClient::new(node.connect().await);
        let remove =
            v1::RemoveGroupMemberRequest { group: "billing".to_owned(), member: "biller-1".to_owned() };
        groups.remove_group_member(remove.clone()).await.unwrap();
        assert_eq!(heir.next().await, [(0, 0)]);
        assert_eq!(code(&groups.remove_group_member(remove).await.unwrap_err()), "UNKNOWN_MEMBER");
        assert!(crashed.poll().await.unwrap().lease_expired);
        heir.commit(v1::CommitRequest { abandon: true, ..leave() }).await.unwrap();
    }
}

#[tokio::test]
async fn a_deleted_topic_is_named_and_the_last_one_fails_the_poll_until_it_is_back() {
    let node = node_with_orders(1, 1).await;
    node.create("refunds", 1, &[]).await;
    let (mut member, mut admin) = (Member::new(&node).await, node.admin().await);
    member.request.topics.push("refunds".to_owned());
    member.next().await;
    let delete = |topic: &str| v1::DeleteTopicRequest { topic: topic.to_owned(), ..Default::default() };
    admin.delete_topic(delete("refunds")).await.unwrap();
    member.gets_nothing().await;
    append(&mut node.log().await, "orders", 0, b"more").await;
    let v1::PollResponse { records, errors, .. } = member.poll().await.unwrap();
    assert_eq!((records.len(), errors.len()), (1, 1));
    assert!(errors[0].message.contains("'refunds'"), "{errors:?}");

    admin.delete_topic(delete("orders")).await.unwrap();
    member.request.wait_ms = Some(60_000);
    // The responses of the rebalance can come first.
    let refusal = soon("a poll fails", async {
        loop {
            if let Err(refusal) = member.poll().await {
                return refusal;
            }
        }
    })
    .await;
    assert_eq!(code(&refusal), "UNKNOWN_TOPIC_OR_PARTITION");
    node.create("refunds", 1, &[]).await;
    append(&mut node.log().await, "refunds", 0, b"again").await;
    assert_eq!(member.next().await, [(0, 0)]);
}

#[tokio::test]
async fn a_group_that_starts_at_latest_misses_no_record_of_added_partitions() {
    let nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    append(&mut nodes[0].log().await, "orders", 0, b"before the group").await;
    let latest = Position::Named(v1::NamedPosition::Latest.into());
    // Each new partition gets a record before the group discovers it: first with a member, and then without one.
    let grow = async |total: u32| {
        let add =
            v1::AddPartitionsRequest { topic: "orders".into(), total_partitions: total, ..Default::default() };
        nodes[0].admin().await.add_partitions(add).await.expect("added");
        append(&mut nodes[0].log().await, "orders", total - 1, b"new").await;
    };
    for (node, added) in [(&nodes[1], 1..8), (&nodes[2], 8..10)] {
        let mut member = Member::new(node).await;
        member.request.start = Some(v1::StartPosition { position: Some(latest) });
        if added.start == 1 {
            soon("it joins", async { while member.poll().await.unwrap().owned_partitions == 0 {} }).await;
            member.gets_nothing().await;
        }
        for partition in added.clone() {
            grow(partition + 1).await;
        }
        let mut seen = BTreeSet::new();
        while seen.len() < added.len() {
            seen.extend(member.next().await);
        }
        assert_eq!(seen, added.map(|partition| (partition, 0)).collect());
        member.commit(leave()).await.unwrap();
    }
}
