//! Tests members that commit a part of a page.

use super::*;

fn up_to(offsets: &[(u32, i64)]) -> v1::CommitRequest {
    let processed =
        |&(partition, offset)| v1::ProcessedOffset { topic: "orders".to_owned(), partition, offset };
    v1::CommitRequest { offsets: offsets.iter().map(processed).collect(), ..Default::default() }
}

fn renew(offsets: &[(u32, i64)]) -> v1::CommitRequest {
    v1::CommitRequest { renew: true, ..up_to(offsets) }
}

fn sorted(mut places: Vec<(u32, i64)>) -> Vec<(u32, i64)> {
    places.sort_unstable();
    places
}

#[tokio::test(start_paused = true)]
async fn a_member_that_leaves_in_a_page_hands_over_exactly_the_rest_also_if_it_repeats_the_call() {
    for manual_commit in [false, true] {
        let node = simulated_orders(3, 3).await;
        let (mut first, mut second) = (Member::new(&node).await, Member::new(&node).await);
        first.request.manual_commit = manual_commit;
        assert_eq!(first.next().await.len(), 9);
        let request = v1::CommitRequest { leave: true, ..up_to(&[(0, 3), (1, 2), (1, 1)]) };
        for _ in 0..2 {
            assert!(first.answer_to(request.clone()).await.unwrap().is_partial);
        }
        assert_eq!(sorted(second.next().await), [(1, 2), (2, 0), (2, 1), (2, 2)]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_offset_outside_the_page_commits_nothing_and_a_late_one_does_not_go_back() {
    let node = simulated_orders(1, 10).await;
    let mut member = Member::new(&node).await;
    (member.request.manual_commit, member.request.max_records) = (true, 4);
    assert_eq!(member.next().await.len(), 4);
    for wrong in [(0, 5), (0, -1), (1, 1)] {
        assert_eq!(member.commit(up_to(&[(0, 4), wrong])).await.unwrap_err(), "INVALID_REQUEST");
    }
    assert_eq!(
        member.commit(v1::CommitRequest { renew: true, ..leave() }).await.unwrap_err(),
        "INVALID_REQUEST"
    );
    assert_eq!(member.next().await[0], (0, 0));
    for offset in [3, 1] {
        member.commit(up_to(&[(0, offset)])).await.unwrap();
    }
    assert_eq!(member.next().await[0], (0, 3));
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_keeps_its_lease_while_it_renews_and_then_loses_only_the_rest() {
    let node = simulated_orders(1, 10).await;
    let mut member = Member::new(&node).await;
    member.request.lease_ms = 10_000;
    assert_eq!(member.next().await.len(), 10);
    member.commit(renew(&[])).await.unwrap();
    for offset in 1..=7 {
        sleep(Duration::from_secs(8)).await;
        assert!(!member.answer_to(renew(&[(0, offset)])).await.unwrap().should_poll);
    }
    sleep(Duration::from_secs(15)).await;
    assert_eq!(member.commit(renew(&[(0, 8)])).await.unwrap_err(), "UNKNOWN_MEMBER");
    assert!(member.poll().await.unwrap().lease_expired);
    // After an expired lease, the pages begin with one record.
    let mut rest = member.next().await;
    while rest.len() < 3 {
        rest.extend(member.next().await);
    }
    assert_eq!(rest, [(0, 7), (0, 8), (0, 9)]);
}

#[tokio::test(start_paused = true)]
async fn a_renewal_tells_of_a_rebalance_and_releases_no_partition() {
    let node = simulated_orders(2, 3).await;
    let (mut first, mut second) = (Member::new(&node).await, Member::new(&node).await);
    first.request.manual_commit = true;
    assert_eq!(first.next().await.len(), 6);
    second.gets_nothing().await;
    soon("the member hears of the other", async {
        while !first.answer_to(renew(&[(0, 1)])).await.unwrap().should_poll {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    second.gets_nothing().await;
    assert!(first.answer_to(renew(&[(0, 2), (1, 2)])).await.unwrap().should_poll);
    let rest = [first.next().await, second.next().await].concat();
    assert_eq!(sorted(rest), [(0, 2), (1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_part_takes_effect_with_its_transaction() {
    let node = simulated_orders(1, 5).await;
    let mut transactions = TransactionServiceClient::new(node.grpc().await);
    let init = v1::InitTransactionsRequest { transactional_id: "biller".to_owned(), timeout_ms: 60_000 };
    let mut handle = once_led(async || transactions.init_transactions(init.clone()).await).await.next;
    let mut member = Member::new(&node).await;
    member.request.manual_commit = true;
    for commit in [false, true] {
        assert_eq!(member.next().await.len(), 5);
        let request = v1::CommitRequest { transaction: handle.clone(), abandon: true, ..renew(&[(0, 3)]) };
        member.commit(request).await.unwrap();
        let end = v1::EndTransactionRequest { transaction: handle, commit };
        handle = transactions.end_transaction(end).await.unwrap().into_inner().next;
    }
    assert_eq!(member.next().await, [(0, 3), (0, 4)]);
}
