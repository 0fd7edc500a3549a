//! Tests a replica that moves away, loses its data and later moves back to the same node. While the replica is
//! catching up, its log contains old memberships that list the node as a voter. The replica must not act on
//! them.
#![allow(clippy::print_stdout)]

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_consensus::{AppendEntries, DesiredMembers, NodeProcess, PeerRequest, ReconcileOutcome};
use highwater_harness::Wait;
use highwater_types::{Incarnation, NodeId, Offset, ProcessEpoch};
use tokio::time::{Instant, sleep};

use crate::support::cluster::{Cluster, group_id};
use crate::support::expected;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);
const D: NodeId = NodeId(4);
/// How long to watch for events that must not happen.
const WATCHED_FOR: Duration = Duration::from_secs(20);
/// Number of records. Copying them takes several requests.
const RECORDS: u64 = 1500;
/// Artificial delay per request, which lets a test interrupt the copying.
const REQUEST: Duration = Duration::from_millis(50);

/// Waits until a condition holds. A failure describes the cluster.
async fn reaches(what: &str, cluster: &Cluster, condition: impl Fn() -> bool) {
    let wait = Wait::new(what).every(Duration::from_millis(5));
    while !condition() {
        wait.pause().await.unwrap_or_else(|error| panic!("{error}: {}", cluster.account()));
    }
}

async fn never_led_by(cluster: &Cluster, nodes: &[NodeId]) {
    let deadline = Instant::now() + WATCHED_FOR;
    while Instant::now() < deadline {
        for node in nodes {
            assert!(!cluster.group(*node).status().is_leader, "node {node} leads: {}", cluster.account());
        }
        sleep(Duration::from_millis(20)).await;
    }
}

async fn produce(cluster: &Cluster, values: std::ops::Range<u64>) {
    for value in values {
        let leader = cluster.leader().await;
        assert_eq!(cluster.produce(leader, value).await.unwrap(), Offset(i64::try_from(value).unwrap()));
    }
}

/// Returns the number of entries in a node's log.
fn entries(cluster: &Cluster, node: NodeId) -> u64 {
    cluster.group(node).log().bounds().1.map_or(0, |last| last.index.0 + 1)
}

/// Copies only part of the log to the empty replica on `node`. Starts to change the group's voters to `voters`,
/// which include `node`, and abandons the change as soon as the replica has any entries. Panics if `most` or
/// more entries have been copied by then.
async fn copy_a_part(cluster: &Cluster, node: NodeId, voters: &[NodeId], most: u64) {
    let leader = cluster.leader().await;
    cluster.slow(leader, node, REQUEST);
    let partly = reaches("a part is copied", cluster, || entries(cluster, node) > 0);
    tokio::select! {
        () = partly => {}
        _ = cluster.change_voters(voters) => panic!("it was copied as a whole"),
    }
    let copied = entries(cluster, node);
    println!("{copied} entries are copied");
    assert!(copied < most, "{copied} entries are copied");
    let named = cluster.group(node).status().voters.iter().flatten().copied().collect::<BTreeSet<_>>();
    assert!(named.contains(&node), "its log names it as a voter: {named:?}");
}

#[tokio::test(start_paused = true)]
async fn an_only_replica_that_moved_back_does_not_lead_before_it_has_caught_up() {
    for seed in 1..=3 {
        println!("seed {seed}");
        let cluster = Cluster::new(seed);
        cluster.start_all(&[A]).await;
        cluster.start(B).await;
        produce(&cluster, 0..RECORDS / 2).await;
        cluster.change_voters(&[B]).await;
        cluster.remove(A).await;
        produce(&cluster, RECORDS / 2..RECORDS).await;

        cluster.place(A).await;
        copy_a_part(&cluster, A, &[A], RECORDS / 2).await;
        cluster.kill(B);
        never_led_by(&cluster, &[A]).await;
        // Even after a restart with this partial log, the replica must not lead.
        cluster.kill(A);
        cluster.start(A).await;
        assert!(entries(&cluster, A) > 0);
        never_led_by(&cluster, &[A]).await;

        cluster.heal();
        cluster.start(B).await;
        assert_eq!(cluster.leader().await, B);
        assert_eq!(cluster.values(B), expected(0..RECORDS));
        cluster.change_voters(&[A]).await;
        reaches("it leads", &cluster, || cluster.group(A).status().is_serving).await;
        assert_eq!(cluster.values(A), expected(0..RECORDS));
        produce(&cluster, RECORDS..RECORDS + 10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_moved_back_elects_nobody_by_an_old_membership() {
    for seed in 1..=3 {
        println!("seed {seed}");
        let cluster = Cluster::new(seed);
        cluster.start_all(&[A, B, C]).await;
        cluster.start(D).await;
        produce(&cluster, 0..RECORDS).await;
        let leader = cluster.leader().await;
        let [back, behind] =
            [0, 1].map(|place| [A, B, C].into_iter().filter(|node| *node != leader).nth(place).unwrap());
        reaches("all have it", &cluster, || cluster.values(behind) == expected(0..RECORDS)).await;
        // This replica does not learn that the other one has moved away.
        cluster.isolate(behind);
        cluster.change_voters(&[leader, behind, D]).await;
        cluster.remove(back).await;
        produce(&cluster, RECORDS..RECORDS + 100).await;

        cluster.place(back).await;
        copy_a_part(&cluster, back, &[leader, behind, back], RECORDS / 2).await;
        // These two replicas can reach only each other. According to their stale membership, they are a
        // majority.
        cluster.kill(leader);
        cluster.heal();
        cluster.isolate(D);
        never_led_by(&cluster, &[back, behind]).await;

        cluster.heal();
        cluster.start(leader).await;
        let voters = [leader, behind, back];
        cluster.change_voters(&voters).await;
        for node in voters {
            reaches("it has all", &cluster, || cluster.values(node) == expected(0..RECORDS + 100)).await;
        }
        // The replica that moved back counts toward the majority again.
        cluster.kill(D);
        cluster.kill(behind);
        produce(&cluster, RECORDS + 100..RECORDS + 110).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_gets_a_new_incarnation_each_time_it_is_placed_again() {
    let cluster = Cluster::new(1);
    cluster.start_all(&[A, B, C]).await;
    cluster.start(D).await;
    cluster.remove(D).await;
    produce(&cluster, 0..10).await;
    let leader = cluster.leader().await;
    let leaves = [A, B, C].into_iter().find(|node| *node != leader).unwrap();
    let stay: Vec<NodeId> = [A, B, C].into_iter().filter(|node| *node != leaves).collect();
    cluster.change_voters(&stay).await;
    let mut lives = Vec::new();
    for round in 0..4 {
        cluster.place(D).await;
        // Two steps: the replica is added as a learner, then the voters change.
        assert_eq!(cluster.change_voters(&[stay[0], stay[1], D]).await, 2, "round {round}");
        reaches("it has all", &cluster, || cluster.values(D) == expected(0..10)).await;
        lives.push(cluster.group(D).log().incarnation());
        if round % 2 == 0 {
            cluster.kill(D);
            cluster.start(D).await;
            assert_eq!(cluster.group(D).log().incarnation(), lives[round], "it is who it was after a crash");
        }
        // Two steps: the voters change, then the replica is removed.
        assert_eq!(cluster.change_voters(&stay).await, 2, "round {round}");
        cluster.remove(D).await;
    }
    assert!(lives.is_sorted() && lives[0].is_some(), "{lives:?}");
    assert_eq!(lives.iter().collect::<BTreeSet<_>>().len(), lives.len(), "{lives:?}");
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_peers_tells_its_leader_that_it_has_another_incarnation() {
    for seed in 1..=3 {
        println!("seed {seed}");
        let cluster = Cluster::new(seed);
        cluster.start_all(&[A, B, C]).await;
        cluster.knows_nobody(D);
        cluster.start(D).await;
        produce(&cluster, 0..3).await;
        // The leader sends a heartbeat to the incarnation of an earlier replica on this node. From now on, the
        // replica requests to be added under a new incarnation.
        let leader = cluster.leader().await;
        let vote = cluster.group(leader).log().vote().unwrap();
        let heartbeat = AppendEntries { vote, previous: None, entries: Vec::new(), committed: None };
        let from = NodeProcess { node: leader, epoch: ProcessEpoch(1) };
        let append = PeerRequest::AppendEntries(heartbeat);
        let _ = cluster.host(D).receive(from, Incarnation(1), group_id(), append).await;

        cluster.slow(leader, D, REQUEST);
        let voters = [A, B, C, D].map(|node| cluster.member(node)).into();
        let desired = DesiredMembers { voters, ..DesiredMembers::default() };
        assert_eq!(cluster.group(leader).reconcile(&desired).await.unwrap(), ReconcileOutcome::Stepped);
        // The replica stops before adopting that incarnation.
        cluster.kill(D);
        cluster.heal();
        cluster.start(D).await;
        let whole = reaches("it is a voter as who it is", &cluster, || cluster.is_whole());
        tokio::select! {
            () = whole => {}
            () = cluster.supervise() => {}
        }
        produce(&cluster, 3..4).await;
        reaches("it has all", &cluster, || cluster.values(D) == expected(0..4)).await;
    }
}
