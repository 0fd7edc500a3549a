//! Tests the nodes' promises to support a leader, in simulated time.
//!
//! - A leader that loses majority support stops serving. It resumes when it regains the support, unless it
//!   has been replaced.
//! - A leader with majority support is not replaced, even while its group is parked.
//! - A dead leader is replaced.
//! - Elections that produce no leader become less frequent.

use std::time::Duration;

use bytes::Bytes;
use highwater_consensus::{
    ConsensusError, NodeProcess, PeerReply, PeerRequest, Proposal, RaftGroup, Vote, VoteReply, VoteRequest,
};
use highwater_harness::until_within;
use highwater_types::{NodeId, Offset, ProcessEpoch, Term};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, SERVING, batch, expected};

/// Starts three nodes and produces one record. Returns the cluster, the leader and the two followers.
async fn three(seed: u64) -> (Cluster, NodeId, [NodeId; 2]) {
    let cluster = Cluster::new(seed);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    (cluster, leader, others.try_into().unwrap())
}

/// Spawns a task that waits for the leader to serve again, as a producer would.
async fn waiting_for(group: &RaftGroup) -> JoinHandle<()> {
    let waits = {
        let group = group.clone();
        tokio::spawn(async move { group.until_settled().await })
    };
    // Give the task time to process all earlier status changes.
    sleep(Duration::from_millis(50)).await;
    assert!(!waits.is_finished() && !group.status().is_serving);
    waits
}

async fn goes_on(cluster: &Cluster, leader: NodeId, waits: JoinHandle<()>) {
    timeout(SERVING, waits).await.expect("whoever waits is told").unwrap();
    assert!(cluster.group(leader).status().is_serving);
    assert_eq!(cluster.produce(leader, 1).await.unwrap(), Offset(1));
    assert_eq!(cluster.values(leader), expected(0..2));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_regains_support_in_time_serves_again_and_wakes_waiting_callers() {
    let (cluster, leader, others) = three(31).await;
    let group = cluster.group(leader);
    let before = group.status();
    // The other nodes can still hear the leader, so they support it for a while longer.
    others.into_iter().for_each(|other| cluster.cut(other, leader));
    until_within(SERVING, "the leader stops serving", || !group.status().is_serving).await;
    let waits = waiting_for(&group).await;
    cluster.heal();
    goes_on(&cluster, leader, waits).await;
    assert_eq!(group.status(), before, "nothing has changed but whether it serves");
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_transfer_reached_nobody_serves_again_and_wakes_waiting_callers() {
    let (cluster, leader, [successor, _]) = three(32).await;
    let group = cluster.group(leader);
    let before = group.status();
    cluster.cut(leader, successor);
    let cannot = group.transfer_leader(successor).await;
    assert!(cannot.is_err(), "{cannot:?}");
    let waits = tokio::spawn({
        let group = group.clone();
        async move { group.until_settled().await }
    });
    goes_on(&cluster, leader, waits).await;
    assert_eq!(group.status(), before, "nothing has changed");
}

#[tokio::test(start_paused = true)]
async fn no_ordered_proposal_overtakes_a_batch_that_was_refused_for_want_of_a_lease() {
    let (cluster, leader, others) = three(33).await;
    let group = cluster.group(leader);
    let proposal = |value| {
        let batch = batch(value);
        let reservation = group.log().reserve(batch.size_in_bytes()).unwrap();
        vec![Proposal::Batch { batch, reservation }]
    };
    others.into_iter().for_each(|other| cluster.cut(other, leader));
    // Wait until more than half of the lease has passed. From then on, the leader accepts a proposal only after
    // a majority has acknowledged the leader again.
    sleep(Duration::from_millis(250)).await;
    let mut refused = group.propose_many(None, proposal(7)).await;
    cluster.heal();
    until_within(SERVING, "the leader serves", || group.status().is_serving).await;
    // The proposer has not received the error of the first proposal yet, so the next proposals must fail too.
    let mut next = proposal(8);
    next.push(Proposal::InOrder(Bytes::from_static(b"it would stand behind")));
    for behind in group.propose_many(None, next).await {
        let behind = behind.await;
        assert!(matches!(behind, Err(ConsensusError::PredecessorRejected)), "{behind:?}");
    }
    let refused = refused.remove(0).await;
    assert!(matches!(refused, Err(ConsensusError::NotLeader { .. })), "{refused:?}");
    assert_eq!(cluster.produce(leader, 1).await.unwrap(), Offset(1));
    assert_eq!(cluster.values(leader), expected(0..2));
}

/// Waits until `condition` is true. Checks it again only when a change is reported.
async fn told(changes: &mut watch::Receiver<highwater_consensus::GroupChanges>, condition: impl Fn() -> bool) {
    let looked = timeout(SERVING, async {
        while !condition() {
            changes.changed().await.unwrap();
        }
    });
    looked.await.expect("it is told");
}

#[tokio::test(start_paused = true)]
async fn changes_report_that_a_leader_is_cut_off_and_that_it_is_back() {
    let (cluster, leader, others) = three(33).await;
    let group = cluster.group(leader);
    let mut changes = cluster.host(leader).changes();
    for round in 0..3 {
        // The group is parked, because there are no proposals.
        sleep(Duration::from_secs(5)).await;
        assert!(group.status().is_serving, "round {round}");
        changes.mark_unchanged();
        others.into_iter().for_each(|other| cluster.cut(other, leader));
        told(&mut changes, || !group.status().is_serving).await;
        cluster.heal();
        told(&mut changes, || group.status().is_serving).await;
    }
    cluster.isolate(leader);
    told(&mut changes, || !group.status().is_serving).await;
    cluster.leader_among(|node| node != leader).await;
    assert!(group.status().is_leader && !group.status().is_serving, "it hears of no other");
}

#[tokio::test(start_paused = true)]
async fn a_node_grants_no_vote_against_a_leader_that_it_supports() {
    let (cluster, leader, [follower, candidate]) = three(34).await;
    // The group is parked, so openraft's leases have expired. The nodes' promises to support the leader are now
    // the only reason to deny the vote.
    sleep(Duration::from_secs(5)).await;
    let before = cluster.group(leader).status();
    let vote = Vote { term: Term(before.term.0 + 1), node: candidate, committed: false };
    let from = NodeProcess { node: candidate, epoch: ProcessEpoch(1) };
    for voter in [follower, leader] {
        let log = cluster.group(voter).log().clone();
        let (own, last) = (log.vote(), log.bounds().1);
        let vote_request = VoteRequest { vote, last, is_leadership_transfer: false };
        for request in [PeerRequest::PreVote(vote_request), PeerRequest::Vote(vote_request)] {
            let to = cluster.member(voter).incarnation;
            let reply = cluster.host(voter).receive(from, to, group_id(), request).await.unwrap();
            assert!(matches!(reply, PeerReply::Vote(VoteReply { is_granted: false, .. })), "{reply:?}");
            assert_eq!(log.vote(), own);
        }
    }
    assert_eq!(cluster.produce(leader, 1).await.unwrap(), Offset(1));
    assert_eq!(cluster.group(leader).status(), before);
}

#[tokio::test(start_paused = true)]
async fn a_single_record_costs_one_request_per_follower() {
    const RECORDS: u64 = 40;
    let (cluster, leader, followers) = three(36).await;
    cluster.group(leader).expect_follower_readers();
    sleep(Duration::from_secs(5)).await;
    let said = cluster.requests();
    for value in 1..=RECORDS {
        cluster.produce(leader, value).await.unwrap();
        // The request that replicates a record also tells the follower that the previous record is committed.
        sleep(Duration::from_millis(25)).await;
        followers.iter().for_each(|follower| assert!(cluster.values(*follower).len() as u64 >= value));
    }
    sleep(Duration::from_millis(200)).await;
    followers.iter().for_each(|follower| assert_eq!(cluster.values(*follower), expected(0..RECORDS + 1)));
    // One more request per follower reports that the last record is committed.
    assert_eq!(cluster.requests() - said, 2 * (RECORDS + 1));
}

#[tokio::test(start_paused = true)]
async fn a_parked_group_sends_nothing_and_accepts_the_next_record_at_once() {
    let (cluster, leader, _) = three(35).await;
    sleep(Duration::from_secs(5)).await;
    let (before, said) = (cluster.group(leader).status(), cluster.requests());
    sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.requests() - said, 0, "requests in a minute");
    assert_eq!(cluster.produce(leader, 1).await.unwrap(), Offset(1));
    assert_eq!(cluster.group(leader).status(), before);
    for node in NODES {
        until_within(SERVING, "the replica has the values", || cluster.values(node) == expected(0..2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn if_the_first_replica_in_line_is_behind_the_next_one_leads() {
    // Run the test once for each follower, because either of them might be first in the election order.
    for place in 0..2 {
        let (cluster, leader, others) = three(36).await;
        let (behind, whole) = (others[place], others[1 - place]);
        cluster.isolate(behind);
        for value in 1..21 {
            cluster.produce(leader, value).await.unwrap();
        }
        cluster.kill(leader);
        cluster.heal();
        let leads = timeout(Duration::from_secs(5), cluster.leader_among(|node| node == whole));
        leads.await.unwrap_or_else(|_| panic!("{whole} does not lead: {}", cluster.account()));
        assert_eq!(cluster.values(whole), expected(0..21));
    }
}

#[tokio::test(start_paused = true)]
async fn elections_without_a_result_become_less_frequent() {
    // Simulate an overloaded machine, on which no vote arrives in time. Candidates must campaign less and less
    // often, because their vote requests would otherwise sustain the overload.
    let cluster = Cluster::new(37);
    for from in NODES {
        NODES.into_iter().for_each(|to| cluster.slow(from, to, Duration::from_secs(1)));
    }
    cluster.start_all(&NODES).await;
    sleep(Duration::from_secs(5)).await;
    let before = cluster.requests();
    sleep(Duration::from_secs(20)).await;
    let sent = cluster.requests() - before;
    assert!(sent < 100, "{sent} requests in 20 s");
    cluster.heal();
    timeout(Duration::from_secs(5), cluster.leader()).await.expect("a leader soon after the overload");
}
