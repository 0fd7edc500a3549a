//! Tests shards on a fake log that can delay and reject proposals and change its leader on command.
#![allow(clippy::unwrap_used)]

mod support;

use std::time::Duration;

use highwater_consumer_groups::classic::{ClassicJoin, ClassicJoinAnswer, ClassicProtocol};
use highwater_consumer_groups::{
    CommitRequest, Committer, Epoch, GroupPhase, GroupsError, MemberAnswer, OffsetCommit,
};
use highwater_group_coordinator::CoordinatorError;
use highwater_harness::until_in_no_time;
use highwater_types::Offset;
use support::{A, B, FakeLog, FakeTopics, group, heartbeat, join, member, partition, start, topic_id};
use tokio::time::{advance, sleep, timeout};

/// Timeout for requests and wake-ups that should complete promptly.
const SOON: Duration = Duration::from_secs(3);
/// Short wait, during which requests keep waiting for a leader.
const MOMENT: Duration = Duration::from_millis(100);

fn commit(heard: &MemberAnswer, name: &str, index: u32, offset: i64) -> CommitRequest {
    CommitRequest {
        group: group(),
        committer: Committer::Member { member: member(name), epoch: heard.epoch },
        offsets: vec![OffsetCommit {
            partition: partition(index),
            offset: Offset(offset),
            leader_epoch: None,
            metadata: String::new(),
            may_rewind: false,
        }],
    }
}

fn outsiders(offset: i64) -> CommitRequest {
    let member = MemberAnswer {
        epoch: Default::default(),
        revision: Default::default(),
        assignment: None,
        is_to_give_up: false,
        heartbeat_interval: Duration::from_secs(9),
        session_timeout: Duration::from_secs(45),
    };
    CommitRequest { committer: Committer::Outsider, ..commit(&member, "nobody", 0, offset) }
}

fn held(answer: &MemberAnswer) -> usize {
    answer.assignment.as_ref().map_or(0, |partitions| partitions.iter().count())
}

#[tokio::test(start_paused = true)]
async fn requests_are_answered_after_the_commit_and_waiting_ones_share_an_entry() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let first = shard.join(join("m0")).await.unwrap();
    assert_eq!(held(&first), 8);
    let before = log.entries();
    log.hold();
    let asking: Vec<_> = (0..100i64)
        .map(|offset| {
            let (shard, request) = (shard.clone(), commit(&first, "m0", 0, offset));
            tokio::spawn(async move { shard.commit(request).await })
        })
        .collect();
    until_in_no_time("an entry waits", || log.waiting() == 1).await;
    assert!(asking.iter().all(|asking| !asking.is_finished()));
    log.commit();
    for asked in asking {
        assert_eq!(asked.await.unwrap().unwrap(), vec![Ok(())]);
    }
    // The first request has its own entry. All others share one.
    assert!(log.entries() - before <= 2, "{} entries", log.entries() - before);
    let committed = shard.read(|state| Ok(state.group(&group()).unwrap().offset(partition(0)).cloned()));
    assert_eq!(committed.await.unwrap().unwrap().offset, Offset(99));
}

#[tokio::test(start_paused = true)]
async fn decisions_made_while_an_entry_is_in_flight_follow_it_and_are_answered_in_order() {
    for is_lost in [false, true] {
        let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
        let (shard, _stopping) = start(&log, A, &topics);
        log.elect(A);
        let mine = shard.join(join("m0")).await.unwrap();
        let before = log.entries();
        log.hold();
        let ask = |offset| {
            let (shard, request) = (shard.clone(), commit(&mine, "m0", 0, offset));
            tokio::spawn(async move { shard.commit(request).await })
        };
        let first = ask(1);
        until_in_no_time("an entry waits", || log.waiting() == 1).await;
        let second = ask(2);
        until_in_no_time("another one waits behind it", || log.waiting() == 2).await;
        // This request changes nothing, but depends on an uncommitted entry.
        let (beating, request) = (shard.clone(), heartbeat("m0", &mine));
        let beat = tokio::spawn(async move { beating.heartbeat(request).await });
        let rest: Vec<_> = (3..50).map(ask).collect();
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(log.waiting(), 2, "no more than two at one time");
        assert!(!first.is_finished() && !second.is_finished() && !beat.is_finished());
        if is_lost {
            log.elect(A);
            log.commit();
            for lost in [first, second] {
                let outcome = lost.await.unwrap();
                assert!(matches!(outcome, Err(CoordinatorError::OutcomeUnknown { .. })), "{outcome:?}");
            }
            timeout(SOON, async { while shard.heartbeat(heartbeat("m0", &mine)).await.is_err() {} })
                .await
                .unwrap();
            continue;
        }
        log.commit();
        for asked in [first, second].into_iter().chain(rest) {
            assert_eq!(asked.await.unwrap().unwrap(), vec![Ok(())]);
        }
        assert!(beat.await.unwrap().is_ok());
        assert!(log.entries() - before <= 4, "{} entries", log.entries() - before);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_depend_on_an_entry_are_answered_only_by_the_current_leader() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let mine = shard.join(join("m0")).await.unwrap();
    log.hold();
    let (committing, request) = (shard.clone(), commit(&mine, "m0", 0, 1));
    let committed = tokio::spawn(async move { committing.commit(request).await });
    until_in_no_time("an entry waits", || log.waiting() == 1).await;
    let (beating, request) = (shard.clone(), heartbeat("m0", &mine));
    let beat = tokio::spawn(async move { beating.heartbeat(request).await });
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    // After the quorum is lost, another leader may have committed the entry and made further decisions.
    log.support(false);
    log.commit();
    assert_eq!(committed.await.unwrap().unwrap(), vec![Ok(())]);
    assert_eq!(beat.await.unwrap(), Err(CoordinatorError::NotLeader { leader: None }));
}

#[tokio::test(start_paused = true)]
async fn a_follower_names_the_leader() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    let (other, _other_stopping) = start(&log, B, &topics);
    assert_eq!(shard.join(join("m0")).await, Err(CoordinatorError::NotLeader { leader: None }));
    log.elect(B);
    assert_eq!(shard.join(join("m0")).await, Err(CoordinatorError::NotLeader { leader: Some(B) }));
    assert!(other.join(join("m0")).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_continues_at_the_end_of_the_log_and_restarts_all_sessions() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    let (other, _other_stopping) = start(&log, B, &topics);
    log.elect(A);
    let mine = shard.join(join("m0")).await.unwrap();
    // Each of the two delays is just under the session timeout.
    advance(Duration::from_secs(40)).await;
    log.elect(B);
    advance(Duration::from_secs(40)).await;
    let again = other.heartbeat(heartbeat("m0", &mine)).await.unwrap();
    assert_eq!((again.epoch, again.assignment), (mine.epoch, None), "nothing changed for it");
    assert_eq!(other.commit(commit(&mine, "m0", 3, 7)).await.unwrap(), vec![Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn requests_to_a_lost_leader_take_effect_once() {
    for is_committed in [false, true] {
        let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
        let (shard, _stopping) = start(&log, A, &topics);
        log.elect(A);
        shard.join(join("m0")).await.unwrap();
        log.hold();
        let asking = tokio::spawn({
            let shard = shard.clone();
            async move { shard.join(join("m1")).await }
        });
        until_in_no_time("it waits for the log", || log.waiting() == 1).await;
        match is_committed {
            true => log.commit_in_silence(),
            false => {
                log.elect(A);
                log.commit();
            }
        }
        let outcome = asking.await.unwrap();
        assert!(matches!(outcome, Err(CoordinatorError::OutcomeUnknown { .. })), "{outcome:?}");
        timeout(SOON, shard.join(join("m1"))).await.unwrap().unwrap();
        let members = shard.read(|state| Ok(state.group(&group()).unwrap().members().len())).await;
        assert_eq!(members.unwrap(), 2, "committed: {is_committed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_briefly_for_a_new_leader() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    let ask = || {
        let shard = shard.clone();
        tokio::spawn(async move { shard.join(join("m0")).await })
    };
    log.elect(A);
    log.support(false);
    let early = ask();
    sleep(MOMENT).await;
    assert!(!early.is_finished());
    log.support(true);
    assert!(early.await.unwrap().is_ok());
    // If the node knows of another leader, the request fails immediately, and the error names that leader.
    log.elect(B);
    assert_eq!(ask().await.unwrap(), Err(CoordinatorError::NotLeader { leader: Some(B) }));
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_answers_only_when_it_has_one_again() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let mine = shard.join(join("m0")).await.unwrap();
    let beat = || shard.heartbeat(heartbeat("m0", &mine));
    assert!(beat().await.is_ok());
    let entries = log.entries();
    log.support(false);
    // This request changes nothing, so it needs no entry.
    assert_eq!(beat().await, Err(CoordinatorError::NotLeader { leader: None }));
    let (asking, request) = (shard.clone(), heartbeat("m0", &mine));
    let patient = tokio::spawn(async move { asking.heartbeat(request).await });
    sleep(MOMENT).await;
    assert!(!patient.is_finished());
    let committed = timeout(MOMENT, shard.commit(commit(&mine, "m0", 0, 1))).await;
    assert_eq!(committed.expect("who waits holds up nobody").unwrap(), vec![Ok(())]);
    assert!(!patient.is_finished());
    log.support(true);
    assert!(patient.await.unwrap().is_ok(), "a lapse that passes is nobody's business");
    assert_eq!(log.entries(), entries + 1, "that of the commit");
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_is_fenced_by_the_clock_alone_and_the_others_are_woken() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let mut first = shard.join(join("m0")).await.unwrap();
    let woken = shard.wait_for(group(), member("m0"));
    let second = shard.join(join("m1")).await.unwrap();
    assert_eq!(held(&second), 0, "all of it is the first one's still");
    timeout(SOON, woken.woken()).await.expect("it is to give up half");
    first = shard.heartbeat(heartbeat("m0", &first)).await.unwrap();
    assert_eq!(held(&first), 4);
    shard.heartbeat(heartbeat("m0", &first)).await.unwrap();
    let second = shard.heartbeat(heartbeat("m1", &second)).await.unwrap();
    assert_eq!(held(&second), 4);
    // The second member stops sending heartbeats.
    for _ in 0..10 {
        advance(Duration::from_secs(5)).await;
        match shard.heartbeat(heartbeat("m0", &first)).await.unwrap() {
            answer if answer.assignment.is_some() => first = answer,
            _ => {}
        }
    }
    timeout(SOON, woken.woken()).await.expect("the rest is free");
    if held(&first) < 8 {
        first = shard.heartbeat(heartbeat("m0", &first)).await.unwrap();
    }
    assert_eq!(held(&first), 8);
    let fenced = shard.heartbeat(heartbeat("m1", &second)).await;
    assert!(matches!(fenced, Err(CoordinatorError::Refused(GroupsError::UnknownMember { .. }))), "{fenced:?}");
}

#[tokio::test(start_paused = true)]
async fn offsets_of_a_deleted_topic_are_removed_once_the_metadata_is_up_to_date() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    let (other, _other_stopping) = start(&log, B, &topics);
    log.elect(A);
    assert_eq!(shard.commit(outsiders(5)).await.unwrap(), vec![Ok(())]);
    // The topic is deleted while there is no leader. The next leader cannot tell whether its metadata is
    // current.
    topics.set_fresh(false);
    topics.clear();
    log.elect(B);
    let offset = async |shard: &highwater_group_coordinator::Shard<_>| {
        let read = shard.read(|state| {
            Ok(state.group(&group()).and_then(|group| group.offset(partition(0)).map(|found| found.offset)))
        });
        read.await.unwrap()
    };
    assert_eq!(offset(&other).await, Some(Offset(5)), "its metadata may be old");
    topics.set_fresh(true);
    timeout(SOON, async { while offset(&other).await.is_some() {} }).await.expect("it is gone");
    topics.set("orders", topic_id(2), 8);
    assert_eq!(offset(&other).await, None);
}

#[tokio::test(start_paused = true)]
async fn outdated_metadata_revokes_nothing_and_does_not_extend_sessions() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    let (other, _other_stopping) = start(&log, B, &topics);
    log.elect(A);
    let mine = shard.join(join("m0")).await.unwrap();
    // The next leader's metadata predates the topic.
    topics.set_fresh(false);
    topics.clear();
    log.elect(B);
    for _ in 0..3 {
        advance(Duration::from_secs(1)).await;
        let answer = other.heartbeat(heartbeat("m0", &mine)).await.unwrap();
        assert_eq!(answer.assignment, None, "it keeps what it has");
    }
    topics.set("orders", topic_id(1), 8);
    topics.set_fresh(true);
    advance(Duration::from_secs(10)).await;
    let answer = other.heartbeat(heartbeat("m0", &mine)).await.unwrap();
    assert_eq!((answer.epoch, answer.assignment), (mine.epoch, None));
    // Even with stale metadata, a membership change assigns all partitions.
    topics.set_fresh(false);
    topics.clear();
    log.elect(A);
    let second = shard.join(join("m1")).await.unwrap();
    let mine = shard.heartbeat(heartbeat("m0", &mine)).await.unwrap();
    assert_eq!(held(&mine), 4);
    shard.heartbeat(heartbeat("m0", &mine)).await.unwrap();
    assert_eq!(held(&shard.heartbeat(heartbeat("m1", &second)).await.unwrap()), 4);
    // Members that stop sending heartbeats are fenced even if the leader never learns whether its metadata is
    // current.
    log.elect(B);
    let members =
        async || other.read(|state| Ok(state.group(&group()).unwrap().members().len())).await.unwrap();
    assert_eq!(members().await, 2);
    advance(Duration::from_secs(60)).await;
    timeout(SOON, async { while members().await > 0 {} }).await.expect("they are fenced");
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_restores_the_groups_and_a_damaged_one_is_refused() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let mine = shard.join(join("m0")).await.unwrap();
    shard.commit(commit(&mine, "m0", 1, 9)).await.unwrap();
    let (_, applied) = log.add(B);
    let snapshot = applied.applier().snapshot();
    let restored = highwater_group_coordinator::AppliedGroups::default();
    restored.applier().restore(&snapshot).unwrap();
    assert_eq!(restored.now(), applied.now());
    for length in 1..snapshot.len() {
        assert!(restored.applier().restore(&snapshot[..length]).is_err(), "{length} bytes of it");
    }
    assert_eq!(restored.now(), applied.now(), "what could not be read changed nothing");
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_stopped_answers_at_once() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, stopping) = start(&log, A, &topics);
    log.elect(A);
    log.hold();
    let asking = tokio::spawn({
        let shard = shard.clone();
        async move { shard.join(join("m0")).await }
    });
    until_in_no_time("it takes over", || log.waiting() == 1).await;
    stopping.cancel();
    assert!(timeout(SOON, asking).await.unwrap().unwrap().is_err());
    assert!(timeout(SOON, shard.join(join("m0"))).await.unwrap().is_err());
}

fn classic_join(name: &str, pending_since: Option<Epoch>) -> ClassicJoin {
    ClassicJoin {
        group: group(),
        member: member(name),
        is_new: true,
        needs_id_first: false,
        can_skip_assignment: false,
        pending_since,
        instance: None,
        client_id: String::new(),
        client_host: String::new(),
        session_timeout: Duration::from_secs(45),
        rebalance_timeout: None,
        protocol_type: "connect".to_owned(),
        protocols: vec![ClassicProtocol { name: "eager".to_owned(), metadata: "m".into() }],
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiting_classic_member_is_woken_when_the_others_have_rejoined() {
    let (log, topics) = (FakeLog::default(), FakeTopics::of("orders", 8));
    let (shard, _stopping) = start(&log, A, &topics);
    log.elect(A);
    let first = shard.join_classic(classic_join("m0", None)).await.unwrap();
    assert!(matches!(first, ClassicJoinAnswer::Joined(_)), "{first:?}");
    let woken = shard.wait_for(group(), member("m1"));
    let second = shard.join_classic(classic_join("m1", None)).await.unwrap();
    let ClassicJoinAnswer::Pending(since) = second else { panic!("{second:?}") };
    assert!(timeout(MOMENT, woken.woken()).await.is_err(), "m0 has not rejoined");
    let phase =
        shard.read_coordinator(|shard| Ok(shard.phase(&group(), shard.state().group(&group()).unwrap())));
    assert_eq!(phase.await.unwrap(), GroupPhase::Reconciling);
    shard.join_classic(classic_join("m0", None)).await.unwrap();
    timeout(MOMENT, woken.woken()).await.unwrap();
    let joined = shard.join_classic(classic_join("m1", Some(since))).await.unwrap();
    assert!(matches!(joined, ClassicJoinAnswer::Joined(_)), "{joined:?}");
}
