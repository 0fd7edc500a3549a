//! Tests writers with a token: gaps, outdated tokens and expected offsets.

use highwater_types::{ErrorCode, Offset};

use super::*;
use crate::producer_state::ProducerState;
use crate::{Condition, PendingAppend, WriterBatch};

async fn queue(scenario: &Scenario, batch: Batch, expected: Option<i64>) -> PendingAppend {
    let sent = WriterBatch {
        batch,
        condition: expected.map(Offset).map(Condition::EndsAt),
        is_continuation: false,
        deadline: in_a_minute(),
    };
    scenario.partition.new_append_of_writer(&sent, None).unwrap().wait_and_queue().await.unwrap()
}

async fn offset_of(append: PendingAppend) -> Result<i64, ErrorCode> {
    append.outcome().await.map(|appended| appended.base_offset.0).map_err(|error| error.code())
}

#[tokio::test(start_paused = true)]
async fn a_writer_may_skip_sequences_and_wrap_around_but_never_goes_back() {
    let scenario = Scenario::new(&[]);
    let outdated = Err(ErrorCode::OutOfOrderSequence);
    for (sequence, count, outcome) in [
        (i32::MAX - 100, 2, Ok(0)),
        (i32::MAX, 3, Ok(2)),
        (50, 1, Ok(5)),
        (i32::MAX, 3, Ok(2)),
        (50, 2, outdated),
        (40, 1, outdated),
        (i32::MAX - 50, 1, outdated),
    ] {
        let append = queue(&scenario, sequenced(1, 0, sequence, count), None).await;
        assert_eq!(offset_of(append).await, outcome, "{sequence}");
    }
    let producers = scenario.partition.inner.applied.producers.lock().clone();
    assert_eq!(ProducerState::restore(&producers.snapshot()), Ok(producers));

    scenario.partition.inner.applied.producers.lock().forget_before(Offset(6));
    assert_eq!(offset_of(queue(&scenario, sequenced(1, 0, 50, 1), None).await).await, outdated);
    assert_eq!(offset_of(queue(&scenario, sequenced(1, 0, 90, 1), None).await).await, Ok(6));
}

#[tokio::test(start_paused = true)]
async fn an_expected_offset_counts_batches_in_flight_and_lets_a_retry_pass() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let winner = queue(&scenario, sequenced(1, 0, 7, 2), Some(0)).await;
    let retry = queue(&scenario, sequenced(1, 0, 7, 2), Some(0)).await;
    let loser = queue(&scenario, batch_of(1), Some(0)).await;
    let next = queue(&scenario, batch_of(1), Some(2)).await;
    scenario.until_pending(1).await;
    scenario.replica.release();
    assert_eq!(offset_of(winner).await, Ok(0));
    assert!(retry.outcome().await.unwrap().is_duplicate);
    assert_eq!(
        loser.outcome().await,
        Err(PartitionError::OffsetMismatch { expected: Offset(0), end: Offset(2) })
    );
    assert_eq!(offset_of(next).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn an_expected_offset_counts_a_failed_batch_that_survived() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let lost = queue(&scenario, batch_of(1), None).await;
    scenario.until_pending(1).await;
    scenario.replica.fail_pending(&PartitionError::OutcomeUnknown { reason: "lost".to_owned() }, true);
    assert_eq!(offset_of(lost).await, Err(ErrorCode::Timeout));
    let conditional = queue(&scenario, batch_of(1), Some(0)).await;
    scenario.until_pending(2).await;
    scenario.replica.release();
    assert_eq!(offset_of(conditional).await, Err(ErrorCode::OffsetMismatch));
}

#[tokio::test(start_paused = true)]
async fn small_writes_without_a_condition_share_a_batch() {
    let scenario = Scenario::new(&[]);
    scenario.replica.hold();
    let mut appends = vec![queue(&scenario, batch_of(2), None).await];
    scenario.until_pending(1).await;
    for _ in 0..3 {
        appends.push(queue(&scenario, batch_of(2), None).await);
    }
    scenario.replica.release();
    for (append, offset) in appends.into_iter().zip([0, 2, 4, 6]) {
        assert_eq!(offset_of(append).await, Ok(offset));
    }
    let (stored, _) = scenario.partition.read_batches(Offset(2), Offset(8), 1 << 20).await.unwrap();
    let mut batches = highwater_records::split_batches(stored.slices[0].clone());
    assert_eq!(batches.next().unwrap().unwrap().record_count(), 6);
}

#[tokio::test(start_paused = true)]
async fn small_writes_are_never_merged_beyond_the_limit_of_a_batch() {
    for bytes in 50..80 {
        let scenario = Scenario::new(&[("max.message.bytes", "200")]);
        let mut builder = highwater_records::BatchBuilder::new();
        builder.append(None, Some(&vec![0; bytes]), &[], START).unwrap();
        let batch = builder.build().unwrap();
        let appends = [queue(&scenario, batch.clone(), None).await, queue(&scenario, batch, None).await];
        for (append, offset) in appends.into_iter().zip(0..) {
            assert_eq!(offset_of(append).await, Ok(offset), "with values of {bytes} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_batch_of_a_request_is_appended_only_directly_after_the_one_before_it() {
    let scenario = Scenario::new(&[]);
    let continue_at = async |sequence| {
        let batch = sequenced(1, 0, sequence, 2);
        let sent = WriterBatch { batch, condition: None, is_continuation: true, deadline: in_a_minute() };
        scenario.partition.new_append_of_writer(&sent, None).unwrap().wait_and_queue().await.unwrap()
    };
    for sequence in [0, 12] {
        assert_eq!(offset_of(continue_at(sequence).await).await, Err(ErrorCode::UnknownProducerId));
    }
    let first = queue(&scenario, sequenced(1, 0, 10, 2), None).await;
    let (third, second) = (continue_at(14).await, continue_at(12).await);
    assert_eq!(offset_of(first).await, Ok(0));
    assert_eq!(offset_of(third).await, Err(ErrorCode::OutOfOrderSequence));
    assert_eq!(offset_of(second).await, Ok(2));
}
