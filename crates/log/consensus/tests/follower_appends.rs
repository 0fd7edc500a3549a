//! Tests that a follower appends only intact entries that continue its log and fit on its disk. It rejects all
//! others and keeps running.

use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_consensus::{
    AppendEntries, Entry, LogId, NodeProcess, Payload, PeerRequest, RefusedRequest, ReserveError,
};
use highwater_harness::until_within;
use highwater_records::StampedBatch;
use highwater_types::{NodeId, Offset, ProcessEpoch, Term};
use tokio::time::sleep;

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, SERVING, batch, expected, other_than};

/// Starts three nodes and produces one record. Returns the cluster, the leader and a follower.
async fn led(seed: u64) -> (Cluster, NodeId, NodeId) {
    let cluster = Cluster::new(seed);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let follower = other_than(leader);
    (cluster, leader, follower)
}

/// Creates a batch with one corrupt byte in its records.
fn flipped(value: u64, offset: Offset, term: Term) -> StampedBatch {
    let stamped = batch(value).stamp(offset, term.into());
    let (head, body) = stamped.parts();
    let mut body = body.to_vec();
    *body.last_mut().unwrap() ^= 1;
    StampedBatch::from_parts(*head, body.into()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn entries_that_do_not_fit_a_followers_log_are_refused_before_the_append() {
    let (cluster, leader, follower) = led(81).await;
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..1)).await;
    let (host, log) = (cluster.host(follower), cluster.group(follower).log().clone());
    let (bounds, vote) = (log.bounds(), log.vote().unwrap());
    let (last, later) = (bounds.1.unwrap(), Term(vote.term.0 + 1));
    let next = LogId { term: last.term, index: last.index.next() };
    let stamped = |offset, term: Term| Payload::Batch(batch(1).stamp(offset, term.into()));
    let faults = [
        ("offset", next, stamped(Offset(2), next.term), "has offset 2"),
        ("epoch", next, stamped(Offset(1), later), "has offset 1 and epoch"),
        ("bytes", next, Payload::Batch(flipped(1, Offset(1), next.term)), "the batch of entry"),
        ("gap", LogId { index: next.index.next(), ..next }, Payload::Blank, "does not follow"),
        ("earlier term", LogId { term: Term(last.term.0 - 1), ..next }, Payload::Blank, "does not follow"),
        ("later term", LogId { term: later, ..next }, Payload::Blank, "does not follow"),
    ];
    let from = NodeProcess { node: vote.node, epoch: ProcessEpoch(1) };
    let here = cluster.member(follower).incarnation;
    for (fault, id, payload, told) in faults {
        let entries = vec![Entry { id, payload }];
        let append = AppendEntries { vote, previous: bounds.1, entries, committed: bounds.1 };
        let taken = host.receive(from, here, group_id(), PeerRequest::AppendEntries(append)).await;
        let Err(RefusedRequest::Malformed { reason }) = taken else { panic!("{fault}: {taken:?}") };
        assert!(reason.contains(told), "{fault}: {reason}");
        assert_eq!(log.bounds(), bounds, "{fault}");
        assert_eq!(host.failed().now_or_never(), None, "{fault}");
    }
    // A stream of a leader that was deposed and elected again must not commit with what it has learned since.
    let committed = Some(LogId { term: later, ..last });
    let append = AppendEntries { vote, previous: bounds.1, entries: Vec::new(), committed };
    let taken = host.receive(from, here, group_id(), PeerRequest::AppendEntries(append)).await;
    assert!(
        matches!(&taken, Err(RefusedRequest::Malformed { reason }) if reason.contains("later term than its leader")),
        "{taken:?}"
    );
    assert_eq!(cluster.produce(leader, 1).await.unwrap(), Offset(1));
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..2)).await;
    assert_eq!(host.failed().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn a_follower_keeps_committed_entries_that_a_later_leader_lacks() {
    let (cluster, _, follower) = led(83).await;
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..1)).await;
    let (host, log) = (cluster.host(follower), cluster.group(follower).log().clone());
    let (bounds, mut vote) = (log.bounds(), log.vote().unwrap());
    vote.term = Term(vote.term.0 + 1);
    let previous = Some(LogId { term: vote.term, ..bounds.1.unwrap() });
    let append = AppendEntries { vote, previous, entries: Vec::new(), committed: previous };
    let from = NodeProcess { node: vote.node, epoch: ProcessEpoch(1) };
    let here = cluster.member(follower).incarnation;
    let taken = host.receive(from, here, group_id(), PeerRequest::AppendEntries(append)).await;
    let Err(RefusedRequest::Malformed { reason }) = taken else { panic!("{taken:?}") };
    assert!(reason.contains("committed here"), "{reason}");
    assert_eq!((log.bounds(), cluster.values(follower)), (bounds, expected(0..1)));
    assert_eq!(host.failed().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_refuses_a_second_leader_of_its_term_and_keeps_running() {
    let (cluster, leader, rival) = led(84).await;
    cluster.isolate(leader);
    cluster.kill(leader);
    cluster.start(leader).await;
    let (host, log) = (cluster.host(leader), cluster.group(leader).log().clone());
    let own = log.vote().unwrap();
    // A voter on an old copy of its disk has voted again in this term.
    let mut vote = own;
    vote.node = rival;
    let append = AppendEntries { vote, previous: None, entries: Vec::new(), committed: None };
    let from = NodeProcess { node: rival, epoch: ProcessEpoch(1) };
    let here = cluster.member(leader).incarnation;
    let taken = host.receive(from, here, group_id(), PeerRequest::AppendEntries(append)).await;
    let Err(RefusedRequest::Malformed { reason }) = taken else { panic!("{taken:?}") };
    assert!(reason.contains("old copy"), "{reason}");
    assert_eq!((log.vote(), host.failed().now_or_never()), (Some(own), None));
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_disk_refuses_entries_and_catches_up_when_there_is_space() {
    // More batches than fit into a segment's preallocated space.
    const VALUES: u64 = 900;
    let (cluster, leader, follower) = led(82).await;
    let (host, log) = (cluster.host(follower), cluster.group(follower).log().clone());
    cluster.disk(follower).set_capacity(Some(0));
    for value in 1..VALUES {
        assert_eq!(cluster.produce(leader, value).await.unwrap(), Offset(value as i64));
    }
    // Meanwhile, the leader keeps resending the rejected entries.
    sleep(Duration::from_secs(5)).await;
    let refused = log.reserve(batch(VALUES).size_in_bytes()).err();
    assert!(matches!(refused, Some(ReserveError::NoSpace { .. })), "{refused:?}");
    let (last, whole) = (log.bounds().1, cluster.group(leader).log().bounds().1);
    assert!(last < whole, "it has {last:?} of {whole:?}: nothing is appended without room");
    assert!(log.watermarks().high_watermark() < Offset(VALUES as i64));
    assert_eq!(host.failed().now_or_never(), None);
    cluster.disk(follower).set_capacity(None);
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..VALUES))
        .await;
    assert_eq!(host.failed().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_arrives_after_its_commit_index_is_applied_without_another_request() {
    let (cluster, leader, follower) = led(83).await;
    until_within(SERVING, "the replica has the values", || cluster.values(follower) == expected(0..1)).await;
    cluster.isolate(follower);
    let (host, log) = (cluster.host(follower), cluster.group(follower).log().clone());
    let (vote, last) = (log.vote().unwrap(), log.bounds().1.unwrap());
    let id = LogId { index: last.index.next(), ..last };
    let entry = Entry { id, payload: Payload::Batch(batch(1).stamp(Offset(1), id.term.into())) };
    let (from, here) =
        (NodeProcess { node: leader, epoch: ProcessEpoch(1) }, cluster.member(follower).incarnation);
    for (entries, committed) in [(vec![], id), (vec![], last), (vec![entry], last)] {
        let append = AppendEntries { vote, previous: Some(last), entries, committed: Some(committed) };
        host.receive(from, here, group_id(), PeerRequest::AppendEntries(append)).await.unwrap();
    }
    // Later, a campaign would tell the core of the entry.
    sleep(Duration::from_millis(10)).await;
    assert_eq!(cluster.values(follower), expected(0..2));
}
