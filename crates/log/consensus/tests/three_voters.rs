//! Tests groups of three voters on simulated disks and a simulated network.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_consensus::{
    DesiredMembers, NodeProcess, PeerReply, PeerRequest, Proposal, ReconcileOutcome, RefusedRequest,
    TransferLeader, Vote, VoteReply, VoteRequest,
};
use highwater_harness::{until, until_within};
use highwater_types::{NodeId, Offset, ProcessEpoch, Term};
use tokio::time::Instant;

use crate::support::cluster::{Cluster, group_id};
use crate::support::{NODES, SERVING, batch, expected, other_than};

#[tokio::test(start_paused = true)]
async fn acked_records_are_on_every_replica_in_the_same_order() {
    let cluster = Cluster::new(11);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    for value in 0..200 {
        assert_eq!(cluster.produce(leader, value).await.unwrap(), Offset(value as i64));
    }
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..200)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_candidate_of_a_new_or_restored_group_becomes_its_first_leader_at_once() {
    for restored_term in [None, Some(Term(1)), Some(Term(70))] {
        for preferred in NODES {
            let cluster = Cluster::new(11).restored_in(restored_term);
            cluster.start_all(&NODES).await;
            let began = Instant::now();
            for node in NODES {
                cluster.group(node).set_first_candidate(preferred);
            }
            assert_eq!(cluster.leader().await, preferred, "{restored_term:?}");
            // A node may vote about 600 ms after its start.
            assert!(began.elapsed() < Duration::from_millis(700), "{restored_term:?}: {:?}", began.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_first_candidate_wins_in_the_same_term_as_a_fast_one() {
    for delay_ms in [0, 60, 90, 120, 150] {
        let (cluster, preferred) = (Cluster::new(11), NODES[0]);
        cluster.start_all(&NODES).await;
        for node in NODES {
            cluster.group(node).set_first_candidate(preferred);
            cluster.slow(preferred, node, Duration::from_millis(delay_ms));
        }
        let leader = cluster.leader().await;
        assert_eq!((leader, cluster.group(leader).status().term), (preferred, Term(2)), "{delay_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_group_elects_another_leader_if_its_first_candidate_never_campaigns() {
    for restored_term in [None, Some(Term(70))] {
        let (cluster, preferred) = (Cluster::new(11).restored_in(restored_term), NODES[0]);
        cluster.start_all(&NODES).await;
        for node in NODES {
            cluster.group(node).set_first_candidate(preferred);
        }
        cluster.remove(preferred).await;
        let leader = cluster.leader_among(|node| node != preferred).await;
        assert_eq!(cluster.produce(leader, 0).await.unwrap(), Offset(0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_leader_is_replaced_and_no_acked_record_is_lost() {
    let cluster = Cluster::new(12);
    cluster.start_all(&NODES).await;
    let mut next = 0;
    for _ in 0..4 {
        let leader = cluster.leader().await;
        for _ in 0..50 {
            cluster.produce(leader, next).await.unwrap();
            next += 1;
        }
        cluster.kill(leader);
        let successor = cluster.leader().await;
        assert_ne!(successor, leader);
        assert_eq!(cluster.values(successor), expected(0..next));
        cluster.start(leader).await;
    }
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..next)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_commits_nothing_and_truncates_its_entries_when_it_is_back() {
    let cluster = Cluster::new(13);
    cluster.start_all(&NODES).await;
    let old = cluster.leader().await;
    cluster.produce(old, 0).await.unwrap();
    cluster.isolate(old);
    // The old leader has not noticed that it is isolated, so it accepts the proposal.
    let log = cluster.group(old).log().clone();
    let lost = batch(666);
    let reservation = log.reserve(lost.size_in_bytes()).unwrap();
    let proposals = vec![Proposal::Batch { batch: lost, reservation }];
    let handle = cluster.group(old).propose_many(None, proposals).await.remove(0);
    let successor = cluster.leader_among(|node| node != old).await;
    for value in 1..20 {
        cluster.produce(successor, value).await.unwrap();
    }
    assert_eq!(cluster.values(old), expected(0..1));
    cluster.heal();
    let outcome = tokio::time::timeout(Duration::from_secs(20), handle).await.expect("answered");
    assert!(outcome.is_err(), "{outcome:?}");
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..20)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_minority_that_was_down_catches_up() {
    let cluster = Cluster::new(14);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    let away = other_than(leader);
    cluster.kill(away);
    for value in 0..500 {
        cluster.produce(leader, value).await.unwrap();
    }
    cluster.start(away).await;
    until("the replica has the values", || cluster.values(away) == expected(0..500)).await;
    assert_eq!(cluster.group(away).log().watermarks().high_watermark(), Offset(500));
}

#[tokio::test(start_paused = true)]
async fn without_two_of_three_voters_the_group_stops_until_one_is_back() {
    let cluster = Cluster::new(15);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let others: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    cluster.kill(others[0]);
    cluster.kill(others[1]);
    let waiting = tokio::time::timeout(Duration::from_millis(300), cluster.produce(leader, 1)).await;
    assert!(!matches!(waiting, Ok(Ok(_))), "acked by a minority: {waiting:?}");
    cluster.start(others[0]).await;
    let leader = cluster.leader().await;
    until("the replica has the values", || cluster.values(leader).starts_with(&expected(0..1))).await;
    let base = cluster.produce(leader, 2).await.unwrap();
    assert!(base >= Offset(1));
}

#[tokio::test(start_paused = true)]
async fn the_leadership_is_transferred_back_and_forth_between_records() {
    let cluster = Cluster::new(16);
    cluster.start_all(&NODES).await;
    let mut leader = cluster.leader().await;
    let mut next = 0;
    for _ in 0..4 {
        for _ in 0..20 {
            cluster.produce(leader, next).await.unwrap();
            next += 1;
        }
        let successor = other_than(leader);
        cluster.group(leader).transfer_leader(successor).await.unwrap();
        leader = cluster.leader().await;
        assert_eq!(leader, successor);
    }
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..next)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_continues_to_lead_after_a_failed_transfer() {
    let cluster = Cluster::new(17);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let gone = other_than(leader);
    cluster.kill(gone);
    assert!(cluster.group(leader).transfer_leader(gone).await.is_err());
    assert_eq!(cluster.leader().await, leader);
    cluster.produce(leader, 1).await.unwrap();
    assert!(cluster.group(leader).transfer_leader(NodeId(9)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_replica_moves_to_a_new_node_and_the_old_one_is_removed() {
    let cluster = Cluster::new(18);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    for value in 0..200 {
        cluster.produce(leader, value).await.unwrap();
    }
    let leaving = other_than(leader);
    let joining = NodeId(4);
    cluster.start(joining).await;
    let voters: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leaving).chain([joining]).collect();
    cluster.change_voters(&voters).await;
    until("the replica has the values", || cluster.values(joining) == expected(0..200)).await;
    let status = cluster.group(leader).status();
    assert_eq!(status.voters.len(), 1);
    assert_eq!(status.voters[0], voters.iter().copied().collect());
    // The group works without the removed replica.
    cluster.kill(leaving);
    cluster.kill(leader);
    let successor = cluster.leader().await;
    assert_eq!(cluster.produce(successor, 200).await.unwrap(), Offset(200));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_emptied_disk_rejoins_as_a_learner_and_then_votes() {
    let cluster = Cluster::new(19);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    for value in 0..100 {
        cluster.produce(leader, value).await.unwrap();
    }
    let emptied = other_than(leader);
    cluster.wipe(emptied);
    cluster.start(emptied).await;
    // The replica neither votes nor accepts entries until the leader adds it as a new member.
    for value in 100..150 {
        cluster.produce(leader, value).await.unwrap();
    }
    assert_eq!(cluster.group(emptied).log().vote(), None);
    assert_eq!(cluster.group(emptied).log().bounds(), (None, None));
    cluster.change_voters(&NODES).await;
    until("the replica has the values", || cluster.values(emptied) == expected(0..150)).await;
    let other = *NODES.iter().find(|node| **node != leader && **node != emptied).unwrap();
    cluster.kill(other);
    assert_eq!(cluster.produce(leader, 150).await.unwrap(), Offset(150));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_does_not_hear_its_followers_is_replaced() {
    let cluster = Cluster::new(20);
    cluster.start_all(&NODES).await;
    let old = cluster.leader().await;
    cluster.produce(old, 0).await.unwrap();
    for other in NODES.into_iter().filter(|node| *node != old) {
        cluster.cut(other, old);
    }
    let successor = cluster.leader_among(|node| node != old).await;
    cluster.produce(successor, 1).await.unwrap();
    assert!(!cluster.group(old).status().is_serving);
    cluster.heal();
    for node in NODES {
        until("the replica has the values", || cluster.values(node) == expected(0..2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_stops_serving_before_another_serves() {
    let cluster = Cluster::new(21);
    cluster.start_all(&NODES).await;
    for _ in 0..3 {
        let old = cluster.leader().await;
        let before = cluster.group(old);
        cluster.isolate(old);
        // By the time another leader serves, the old one must have stopped serving.
        cluster.leader_among(|node| node != old).await;
        assert!(!before.status().is_serving);
        cluster.heal();
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_restarts_under_a_parked_leader_follows_it_without_an_election() {
    let cluster = Cluster::new(22);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    for value in 0..10 {
        cluster.produce(leader, value).await.unwrap();
    }
    let term = cluster.group(leader).status().term;
    for follower in NODES.into_iter().filter(|node| *node != leader) {
        cluster.kill(follower);
        cluster.start(follower).await;
        until("the replica has the values", || cluster.values(follower) == expected(0..10)).await;
        until("the follower knows the leader", || cluster.group(follower).status().leader == Some(leader))
            .await;
    }
    assert_eq!(cluster.group(leader).status().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_a_log_grants_no_vote() {
    let cluster = Cluster::new(23);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let blank = NodeId(4);
    cluster.start(blank).await;
    // An earlier replica on this node was a voter, but its data and promises are gone. A lagging replica may
    // still request the node's vote.
    let candidate = NodeId(2);
    let vote = Vote { term: Term(99), node: candidate, committed: false };
    // A node is allowed to vote in a leadership transfer even while it has promised to support the current
    // leader.
    let vote_request = VoteRequest { vote, last: None, is_leadership_transfer: true };
    let from = NodeProcess { node: candidate, epoch: ProcessEpoch(1) };
    let here = cluster.group(blank).log().incarnation().unwrap();
    let ask = async |request| cluster.host(blank).receive(from, here, group_id(), request).await.unwrap();
    let before = cluster.member(blank).incarnation;
    let for_the_one_before =
        cluster.host(blank).receive(from, before, group_id(), PeerRequest::Vote(vote_request)).await;
    assert!(
        matches!(for_the_one_before, Err(RefusedRequest::OtherIncarnation { .. })),
        "{for_the_one_before:?}"
    );
    for request in [PeerRequest::Vote(vote_request), PeerRequest::PreVote(vote_request)] {
        let reply = ask(request).await;
        assert!(matches!(reply, PeerReply::Vote(VoteReply { is_granted: false, .. })), "{reply:?}");
    }
    let transfer = TransferLeader { vote: Vote { committed: true, ..vote }, to: blank, last: None };
    assert_eq!(ask(PeerRequest::TransferLeader(transfer)).await, PeerReply::TransferLeader(false));
    assert_eq!(cluster.group(blank).log().vote(), None);
    // The leader first copies its log to the replica and then makes the replica a voter.
    let voters: Vec<NodeId> = NODES.into_iter().filter(|node| *node != candidate).chain([blank]).collect();
    cluster.change_voters(&voters).await;
    until("the replica has the values", || cluster.values(blank) == expected(0..1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_replica_on_a_reachable_node_is_not_in_sync() {
    let cluster = Cluster::new(24);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let absent = other_than(leader);
    let standing = || {
        let standing = *cluster.group(leader).member_statuses()?.get(&absent)?;
        Some((standing.is_reachable, standing.is_in_sync()))
    };
    until("the replica is in sync", || standing() == Some((true, true))).await;
    cluster.kill(absent);
    until("the node is unreachable", || standing() == Some((false, false))).await;
    // The node is up but its replica is not running, as happens when the disk is full.
    cluster.start(absent).await;
    cluster.host(absent).stop_group(group_id()).await;
    cluster.produce(leader, 1).await.unwrap();
    until("only the replica is missing", || standing() == Some((true, false))).await;
    cluster.kill(absent);
    cluster.start(absent).await;
    until("the replica is in sync", || standing() == Some((true, true))).await;
}

#[tokio::test(start_paused = true)]
async fn the_leader_may_fail_as_soon_as_it_calls_a_new_voter_in_sync() {
    let cluster = Cluster::new(26);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let new = other_than(leader);
    cluster.change_voters(&NODES.into_iter().filter(|node| *node != new).collect::<Vec<_>>()).await;
    cluster.renew(new).await;
    NODES.into_iter().for_each(|node| cluster.slow(leader, node, Duration::from_millis(50)));
    let is_in_sync = || cluster.group(leader).member_statuses()?.get(&new).map(|member| member.is_in_sync());
    tokio::select! {
        () = cluster.supervise() => {}
        () = until_within(SERVING, "the new voter is in sync", || is_in_sync() == Some(true)) => {}
    }
    cluster.kill(leader);
    let successor = cluster.leader_among(|node| node != leader).await;
    assert_eq!(cluster.produce(successor, 1).await.unwrap(), Offset(1));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_to_be_removed_serves_until_its_successor_removes_it() {
    let cluster = Cluster::new(25);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    let stay: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    let desired = DesiredMembers {
        voters: stay.iter().map(|node| cluster.member(*node)).collect(),
        ..DesiredMembers::default()
    };
    for _ in 0..3 {
        let waits = cluster.group(leader).reconcile(&desired).await.unwrap();
        assert_eq!(waits, ReconcileOutcome::CatchingUp(BTreeMap::new()), "only it is left to go");
    }
    assert_eq!(cluster.group(leader).status().voters[..], [BTreeSet::from(NODES)]);
    cluster.produce(leader, 0).await.unwrap();
    cluster.change_voters(&stay).await;
    let successor = cluster.leader().await;
    assert!(stay.contains(&successor));
    until("the old leader is removed", || {
        let status = cluster.group(successor).status();
        status.voters[..] == [stay.iter().copied().collect()] && status.learners.is_empty()
    })
    .await;
    cluster.produce(successor, 1).await.unwrap();
    assert_eq!(cluster.values(successor), expected(0..2));
}

#[tokio::test(start_paused = true)]
async fn a_healthy_voter_stays_while_one_that_is_to_remain_is_down() {
    let cluster = Cluster::new(1);
    cluster.start_all(&NODES).await;
    let leader = cluster.leader().await;
    cluster.produce(leader, 0).await.unwrap();
    let down = other_than(leader);
    let voters = [cluster.member(leader), cluster.member(down)].into();
    until_within(SERVING, "it lacks nothing", || cluster.values(down) == expected(0..1)).await;
    cluster.kill(down);
    until_within(SERVING, "the leader notices", || !cluster.host(leader).is_reachable(down)).await;
    let desired = DesiredMembers { voters, ..DesiredMembers::default() };
    let outcome = cluster.group(leader).reconcile(&desired).await.unwrap();
    assert_eq!(outcome, ReconcileOutcome::CatchingUp([(down, u64::MAX)].into()));
    cluster.produce(leader, 1).await.unwrap();
    cluster.start(down).await;
    cluster.change_voters(&[leader, down]).await;
    cluster.produce(leader, 2).await.unwrap();
}
