//! Tests what a series of small batches costs, and that followers still store and apply all of it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{NodeProcess, PeerReply, PeerRequest, VoteRequest};
use highwater_harness::until_within;
use highwater_storage::Vote;
use highwater_types::{NodeId, Offset, ProcessEpoch, Term};
use tokio::time::{Instant, sleep};

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, SERVING, expected, other_than};

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns a cluster and the leader of its parked group.
async fn parked() -> (Cluster, NodeId) {
    let cluster = Cluster::new(1);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    sleep(Duration::from_secs(5)).await;
    (cluster, leader)
}

async fn write(cluster: &Cluster, leader: NodeId, values: Range<u64>, pause: Duration) {
    for value in values {
        let began = Instant::now();
        cluster.produce(leader, value).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO, "no timer delays an acknowledgement");
        sleep(pause).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_needs_one_heartbeat_at_its_end() {
    // With the longer pause, each write has to renew the leader's lease.
    for pause in [ms(100), ms(240)] {
        let (cluster, leader) = parked().await;
        let before = cluster.requests();
        write(&cluster, leader, 0..30, pause).await;
        sleep(ms(600)).await;
        NODES.into_iter().for_each(|node| assert_eq!(cluster.values(node), expected(0..30)));
        assert_eq!(cluster.requests() - before, 2 * (30 + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_stores_each_entry_at_once_and_applies_them_every_two_seconds() {
    let (cluster, leader) = parked().await;
    let (follower, mut applied) = (other_than(leader), Vec::new());
    for value in 0..100 {
        write(&cluster, leader, value..value + 1, ms(50)).await;
        assert_eq!(cluster.group(follower).log().watermarks().log_end(), Offset(value.cast_signed() + 1));
        applied.push(cluster.values(follower).len());
    }
    applied.dedup();
    assert_eq!(applied, [0, 40, 80]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_dies_before_its_followers_know_of_its_commits_loses_no_acked_record() {
    let (cluster, leader) = parked().await;
    write(&cluster, leader, 0..10, ms(10)).await;
    assert!(cluster.values(other_than(leader)).is_empty());
    cluster.kill(leader);
    let next = cluster.leader_among(|node| node != leader).await;
    assert_eq!(cluster.values(next), expected(0..10));
}

#[tokio::test(start_paused = true)]
async fn a_follower_does_not_vote_for_one_that_has_missed_the_end_of_a_series() {
    // In one of the rounds, the follower that lags campaigns first.
    for round in 0..2 {
        let (cluster, leader) = parked().await;
        let lagging = NODES.into_iter().filter(|node| *node != leader).nth(round).unwrap();
        write(&cluster, leader, 0..5, ms(10)).await;
        cluster.cut(leader, lagging);
        write(&cluster, leader, 5..10, ms(1)).await;
        cluster.kill(leader);
        let next = cluster.leader_among(|node| node != leader).await;
        assert_ne!(next, lagging);
        assert_eq!(cluster.values(next), expected(0..10));
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_does_not_delay_the_election_after_its_leaders_death() {
    let (cluster, leader) = parked().await;
    write(&cluster, leader, 0..10, ms(10)).await;
    cluster.kill(leader);
    let died = Instant::now();
    cluster.leader_among(|node| node != leader).await;
    // The promises last 600 ms. A lease that began only then would add 450 ms.
    assert!(died.elapsed() < ms(800), "{:?}", died.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_has_campaigned_after_a_series_still_honors_later_leases() {
    let (cluster, leader) = parked().await;
    let follower = other_than(leader);
    write(&cluster, leader, 0..10, ms(10)).await;
    cluster.isolate(follower);
    sleep(Duration::from_secs(2)).await;
    cluster.heal();
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..10)).await;
    write(&cluster, leader, 10..11, ms(10)).await;
    // No promise stands against the leader's own node, so only the lease can refuse this vote.
    let log = cluster.group(follower).log().clone();
    let vote = Vote { term: Term(log.vote().unwrap().term.0 + 1), node: leader, committed: false };
    let request = PeerRequest::Vote(VoteRequest { vote, last: log.bounds().1, is_leadership_transfer: false });
    let from = NodeProcess { node: leader, epoch: ProcessEpoch(1) };
    let reply =
        cluster.host(follower).receive(from, cluster.member(follower).incarnation, group_id(), request).await;
    assert!(matches!(&reply, Ok(PeerReply::Vote(reply)) if !reply.is_granted), "{reply:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_during_a_series_lets_go_of_its_log_at_once() {
    let (cluster, leader) = parked().await;
    write(&cluster, leader, 0..10, ms(10)).await;
    let log = cluster.group(leader).log().clone();
    cluster.host(leader).stop_group(group_id()).await;
    sleep(ms(1)).await;
    let holders = Arc::strong_count(&log);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(Arc::strong_count(&log), holders);
}
