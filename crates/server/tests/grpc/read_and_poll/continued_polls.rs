//! Tests members that ask for their next page before they have committed the last one.

use super::*;

async fn manual_member(node: &Simulated) -> Member {
    let mut member = Member::new(node).await;
    member.request.manual_commit = true;
    member.request.max_records = 2;
    member
}

async fn read_ahead(member: &mut Member) -> v1::PollResponse {
    member.request.continues = true;
    let response = member.poll().await.unwrap();
    member.request.continues = false;
    response
}

#[tokio::test(start_paused = true)]
async fn pages_that_were_read_ahead_come_again_until_a_commit_covers_them() {
    let node = simulated_orders(1, 7).await;
    let mut member = manual_member(&node).await;
    for _ in 0..2 {
        assert_eq!(member.next().await, [(0, 0), (0, 1)]);
        for expected in [[(0, 2), (0, 3)], [(0, 4), (0, 5)]] {
            let page = read_ahead(&mut member).await;
            assert!(page.is_continued);
            assert_eq!(places(&page.records), expected);
        }
    }
    member.commit(v1::CommitRequest::default()).await.unwrap();
    let last = member.poll().await.unwrap();
    assert_eq!(places(&last.records), [(0, 6)]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_covers_a_partition_that_only_an_earlier_page_had() {
    let node = simulated_orders(2, 2).await;
    let mut member = manual_member(&node).await;
    assert_eq!(member.next().await.len(), 2);
    assert_eq!(read_ahead(&mut member).await.records.len(), 2);
    member.commit(v1::CommitRequest::default()).await.unwrap();
    member.gets_nothing().await;
}

#[tokio::test(start_paused = true)]
async fn reading_ahead_ends_at_a_rebalance_and_releases_no_partition() {
    let node = simulated_orders(2, 1).await;
    let mut first = manual_member(&node).await;
    let mut second = manual_member(&node).await;
    assert_eq!(first.next().await.len(), 2);
    second.gets_nothing().await;
    soon("the member hears of the other", async { while read_ahead(&mut first).await.is_continued {} }).await;
    for _ in 0..3 {
        assert!(!read_ahead(&mut first).await.is_continued);
        second.gets_nothing().await;
    }
    assert_eq!(
        [first.next().await.len(), first.poll().await.unwrap().records.len(), second.next().await.len()],
        [1; 3]
    );
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_lease_has_expired_cannot_read_ahead() {
    let node = simulated_orders(1, 4).await;
    let mut member = manual_member(&node).await;
    member.request.lease_ms = 10_000;
    member.next().await;
    sleep(Duration::from_secs(60)).await;
    let page = read_ahead(&mut member).await;
    assert!(!page.is_continued && page.records.is_empty());
    assert!(member.poll().await.unwrap().lease_expired);
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_polls_commit_cannot_read_ahead() {
    let node = simulated_orders(1, 4).await;
    let mut member = Member::new(&node).await;
    member.next().await;
    member.request.continues = true;
    assert_eq!(code(&member.poll().await.unwrap_err()), "INVALID_REQUEST");
}
