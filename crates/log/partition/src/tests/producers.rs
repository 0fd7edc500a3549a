//! Tests idempotent producers (R19): duplicates, gaps, fencing, and leadership loss with batches in flight.

use highwater_types::{ErrorCode, NodeId, Offset, Term};

use super::fake_replica::leader_of;
use super::*;
use crate::replica::{NoRoom, RaftGroupStatus};

#[tokio::test(start_paused = true)]
async fn a_duplicate_of_an_applied_batch_gets_the_original_offset() {
    let scenario = Scenario::new(&[]);
    scenario.append(sequenced(1, 0, 0, 3)).await.unwrap();
    scenario.append(sequenced(1, 0, 3, 2)).await.unwrap();
    let again = scenario.append(sequenced(1, 0, 0, 3)).await.unwrap();
    assert_eq!(again.base_offset, Offset(0));
    let again = scenario.append(sequenced(1, 0, 3, 2)).await.unwrap();
    assert_eq!(again.base_offset, Offset(3));
    assert_eq!(scenario.replica.committed().len(), 2);
    assert_eq!(scenario.partition.traffic().counts().records_in, 5, "a retry is not counted again");
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_in_flight_waits_for_the_original_and_gets_its_offset() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let original = scenario.append_later(sequenced(1, 0, 0, 3));
    let other = scenario.append_later(batch_of(1));
    let duplicates = [(); 2].map(|()| scenario.append_later(sequenced(1, 0, 0, 3)));
    scenario.until_pending(2).await;
    scenario.settle().await;
    assert!(duplicates.iter().all(|duplicate| !duplicate.is_finished()));
    scenario.replica.commit(1);
    for append in [original].into_iter().chain(duplicates) {
        let appended = outcome_within(append).await.unwrap().unwrap();
        assert_eq!(appended.base_offset, Offset(0));
    }
    scenario.replica.release();
    outcome_within(other).await.unwrap().unwrap();
    assert_eq!(scenario.replica.committed().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn pipelined_batches_are_checked_against_what_is_in_flight() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let appends: Vec<_> =
        [0, 2, 4].into_iter().map(|sequence| scenario.append_later(sequenced(1, 0, sequence, 2))).collect();
    scenario.until_pending(3).await;
    let error = scenario.append(sequenced(1, 0, 8, 2)).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::OutOfOrderSequence);
    scenario.replica.release();
    for (append, expected) in appends.into_iter().zip([0, 2, 4]) {
        let appended = outcome_within(append).await.unwrap().unwrap();
        assert_eq!(appended.base_offset, Offset(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_newer_epoch_fences_the_older_one() {
    let scenario = Scenario::new(&[]);
    scenario.append(sequenced(1, 0, 0, 1)).await.unwrap();
    scenario.append(sequenced(1, 1, 0, 1)).await.unwrap();
    let error = scenario.append(sequenced(1, 0, 1, 1)).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::InvalidProducerEpoch);
}

#[tokio::test(start_paused = true)]
async fn leadership_lost_between_check_and_commit_clears_what_was_in_flight() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let lost = scenario.append_later(sequenced(1, 0, 0, 1));
    scenario.until_pending(1).await;
    let leader = Some(NodeId(2));
    let not_leader = PartitionError::NotLeader { leader };
    let follower = RaftGroupStatus { leader, is_leader: false, is_serving: false, ..leader_of(Term(2)) };
    scenario.replica.set_status(follower);
    scenario.replica.fail_pending(&not_leader, false);
    assert_eq!(outcome_within(lost).await.unwrap(), Err(not_leader));

    // The node leads again. The batch from term 1 was never committed, so its retry is accepted as new.
    scenario.replica.set_status(leader_of(Term(3)));
    scenario.replica.release();
    let appended = scenario.append(sequenced(1, 0, 0, 1)).await.unwrap();
    assert_eq!(appended.base_offset, Offset(0));
    assert_eq!(scenario.replica.committed().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_failed_answer_is_not_written_twice_when_the_entry_survived() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let lost = scenario.append_later(sequenced(1, 0, 0, 2));
    scenario.until_pending(1).await;
    let unknown = PartitionError::OutcomeUnknown { reason: "the answer was lost".to_owned() };
    scenario.replica.fail_pending(&unknown, true);
    assert_eq!(outcome_within(lost).await.unwrap(), Err(unknown));

    // The batch is in the log but has not been applied yet. The retry therefore waits until a barrier, which is
    // a later log entry, has been applied.
    let retry = scenario.append_later(sequenced(1, 0, 0, 2));
    scenario.until_pending(2).await;
    scenario.replica.release();
    let appended = outcome_within(retry).await.unwrap().unwrap();
    assert_eq!(appended.base_offset, Offset(0));
    assert_eq!(scenario.replica.committed().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_batch_fails_later_ones_so_that_none_overtakes_its_retry() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let mut lost: Vec<_> = [0, 1].map(|sequence| scenario.append_later(sequenced(1, 0, sequence, 1))).into();
    scenario.until_pending(2).await;
    // This batch is waiting for log space and has not been proposed yet.
    scenario.replica.set_room(Some(NoRoom::Busy));
    lost.push(scenario.append_later(sequenced(1, 0, 2, 1)));
    scenario.settle().await;
    let failed = PartitionError::NotLeader { leader: None };
    scenario.replica.fail_pending(&failed, false);
    scenario.replica.set_room(None);
    for append in lost {
        assert_eq!(outcome_within(append).await.unwrap(), Err(failed.clone()));
    }
    scenario.replica.release();
    for sequence in 0..3 {
        let appended = scenario.append(sequenced(1, 0, sequence, 1)).await.unwrap();
        assert_eq!(appended.base_offset, Offset(i64::from(sequence)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_space_fails_the_later_batches_of_its_producer() {
    let scenario = Scenario::new(&[]);
    scenario.replica.set_room(Some(NoRoom::Busy));
    let large = scenario.append_later(sequenced(1, 0, 0, 50));
    let small = scenario.append_later(sequenced(1, 0, 50, 1));
    let other = scenario.append_later(sequenced(2, 0, 0, 1));
    scenario.settle().await;
    scenario.replica.set_space(sequenced(1, 0, 50, 1).size_in_bytes());
    for append in [large, small] {
        let error = outcome_within(append).await.unwrap().unwrap_err();
        assert_eq!(error.code(), ErrorCode::NoSpace);
    }
    let appended = outcome_within(other).await.unwrap().unwrap();
    assert_eq!(appended.base_offset, Offset(0));
}

#[tokio::test(start_paused = true)]
async fn a_producer_is_forgotten_after_a_day_without_batches() {
    let day = std::time::Duration::from_millis(highwater_types::limits::PRODUCER_EXPIRY_MS.unsigned_abs());
    let scenario = Scenario::new(&[]);
    let known = || {
        scenario.partition.forget_idle_producers();
        scenario.partition.active_producers().iter().map(|producer| producer.id.0).collect::<Vec<_>>()
    };
    scenario.append(sequenced(1, 0, 0, 1)).await.unwrap();
    assert_eq!(known(), [1]);
    tokio::time::advance(day / 2).await;
    scenario.append(sequenced(2, 0, 0, 1)).await.unwrap();
    assert_eq!(known(), [1, 2]);
    tokio::time::advance(day / 2).await;
    assert_eq!(known(), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_begin_the_day_anew_but_leaves_an_hour_for_retries() {
    let (before, after) = (Scenario::new(&[]), Scenario::new(&[]));
    before.append(sequenced(1, 0, 0, 1)).await.unwrap();
    // The first look of a node can come before it has compared its clock with the others.
    for now in [TestClock::DISPUTED, START.0] {
        before.clock.0.store(now, Ordering::SeqCst);
        before.partition.forget_idle_producers();
    }
    before.append(sequenced(2, 0, 0, 1)).await.unwrap();
    let snapshot = before.partition.inner.applied.producers.lock().snapshot();
    *after.partition.inner.applied.producers.lock() =
        crate::producer_state::ProducerState::restore(&snapshot).unwrap();
    after.clock.0.fetch_add(highwater_types::limits::PRODUCER_EXPIRY_MS, Ordering::SeqCst);
    for expected in [vec![1, 2], vec![2]] {
        after.partition.forget_idle_producers();
        let known: Vec<_> = after.partition.active_producers().iter().map(|producer| producer.id.0).collect();
        assert_eq!(known, expected);
        tokio::time::advance(std::time::Duration::from_secs(3600)).await;
    }
}
