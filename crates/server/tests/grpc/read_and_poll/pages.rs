//! Tests how large pages are, and what they say about the end of a partition.

use highwater_harness::soon;
use highwater_proto::v1;
use highwater_proto::v1::start_position::Position;
use prost::Message as _;
use tokio::time::{Duration, sleep};

use super::aborts::{abort, open_transaction};
use super::{Member, fill, node_with_orders, places, read, simulated_orders};
use crate::support::clusters::leader;
use crate::support::simulated::{Simulated, live};
use crate::support::{TestNode, three_nodes};

#[test]
fn a_slow_member_gets_ahead_after_one_expired_lease() {
    for max_records in [0, 1000] {
        live(async {
            let node = simulated_orders(1, 1000).await;
            let (mut member, mut expired, mut end) = (Member::new(&node).await, 0, 0);
            (member.request.lease_ms, member.request.max_records) = (3000, max_records);
            // A page that has come back in time is committed.
            while expired == 0 || end < 1000 {
                let polled = member.poll().await.unwrap();
                expired += u32::from(polled.lease_expired);
                assert!(expired <= 1);
                end = polled.records.last().filter(|_| expired > 0).map_or(end, |record| record.offset + 1);
                sleep(Duration::from_millis(15) * polled.records.len() as u32).await;
            }
            member.gets_nothing().await;
        });
    }
}

#[test]
fn a_fast_member_gets_large_pages_that_fit_its_limit() {
    for max_message_bytes in [0, 300_000] {
        live(async {
            let node = Simulated::with_running_clock(|config| config).await;
            node.create("orders", 2).await;
            for _ in 0..2 {
                fill(&node, 2, 5000).await;
            }
            let (mut member, mut pages) = (Member::new(&node).await, 0);
            member.request.max_message_bytes = max_message_bytes;
            let mut seen = member.next().await;
            assert_eq!(seen.len(), 500);
            let bytes_max = if max_message_bytes == 0 { 1_001_000 } else { max_message_bytes as usize };
            while seen.len() < 20_000 {
                let polled = member.poll().await.unwrap();
                pages += 1;
                assert!(polled.encoded_len() <= bytes_max && pages <= 4_000_000 / bytes_max + 1);
                seen.append(&mut places(&polled.records));
            }
            seen.sort_by_key(|(partition, _)| *partition);
            assert!(
                seen.into_iter().eq((0..2).flat_map(|index| (0..10_000).map(move |offset| (index, offset))))
            );
        });
    }
}

#[tokio::test]
async fn a_poll_says_that_an_open_transaction_holds_records_back() {
    let node = node_with_orders(1, 1).await;
    let transaction = open_transaction(&node, "orders").await;
    fill(&node, 1, 2).await;
    let mut member = Member::new(&node).await;
    assert_eq!(member.next().await, [(0, 0)]);
    assert_eq!(member.poll().await.unwrap().held_back, 3);
    abort(&node, transaction).await;
    assert_eq!(member.next().await, [(0, 2), (0, 3)]);
    assert_eq!(member.poll().await.unwrap().held_back, 0);
}

#[tokio::test]
async fn a_leader_without_a_quorum_returns_its_records_but_claims_no_end() {
    let mut nodes = three_nodes().await;
    nodes[0].create_replicated("orders", 1, 3, &[]).await;
    fill(&nodes[0], 1, 2).await;
    let leading = leader(&nodes, "orders", 0).await;
    let alone: TestNode = nodes.remove(leading as usize - 1);
    for follower in nodes {
        follower.stop().await;
    }
    let start = Some(v1::StartPosition { position: Some(Position::Offset(0)) });
    let page = soon("the leader notices that it is alone", async {
        loop {
            let page = read(&alone, &mut v1::ReadRequest { start, ..Default::default() }).await.unwrap();
            if !page.is_at_end {
                return page;
            }
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    assert_eq!((page.records.len(), page.errors[0].retriable), (2, true));
}
