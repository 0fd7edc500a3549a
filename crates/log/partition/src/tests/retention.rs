//! Tests retention and record deletion (R8).

use highwater_types::{ErrorCode, Offset, Term, TimestampMs};

use super::fake_replica::leader_of;
use super::*;
use crate::replica::RaftGroupStatus;
use crate::{DeleteBefore, LogStartReason, RetentionPass};

/// Creates three segments, each with one batch of two records. The batches start at offsets 0, 2 and 4, and
/// they arrive one second apart, with the time as their timestamp. The last segment is active.
async fn three_segments(settings: &[(&str, &str)]) -> Scenario {
    let scenario = Scenario::new(settings);
    for second in 0..3 {
        if second > 0 {
            scenario.replica.roll();
        }
        let time = START.0 + second * 1000;
        scenario.append(batch_at(&[time, time])).await.unwrap();
        date(&scenario, second * 1000).await;
    }
    scenario
}

async fn date(scenario: &Scenario, after_ms: i64) -> RetentionPass {
    let pass = scenario.partition.check_retention(Some(TimestampMs(START.0 + after_ms)), None).unwrap();
    if !pass.marks.is_empty() {
        scenario.partition.date_records(pass.marks.clone()).await.unwrap();
    }
    pass
}

async fn enforce(scenario: &Scenario, after_ms: i64) -> RetentionPass {
    let pass = date(scenario, after_ms).await;
    if let Some((offset, reason)) = pass.due {
        scenario.partition.move_log_start(offset, reason, in_a_minute()).await.unwrap();
    }
    pass
}

#[tokio::test(start_paused = true)]
async fn time_retention_moves_the_log_start_to_the_end_of_the_last_expired_segment() {
    let scenario = three_segments(&[("retention.ms", "10000")]).await;
    let cases = [
        (10_000, None),
        (10_001, Some(Offset(2))),
        // The clock jumps back, but the log start does not.
        (0, None),
        (11_500, Some(Offset(4))),
        (11_500, None),
        // The active segment expires too.
        (20_000, Some(Offset(6))),
        (90_000, None),
    ];
    for (after_ms, expected) in cases {
        let pass = enforce(&scenario, after_ms).await;
        let expected = expected.map(|offset| (offset, LogStartReason::RetentionTime));
        assert_eq!(pass.due, expected, "after {after_ms} ms");
    }
    let watermarks = scenario.partition.describe().watermarks;
    assert_eq!(watermarks.log_start(), Offset(6));
    assert_eq!(watermarks.high_watermark(), Offset(6));
}

#[tokio::test(start_paused = true)]
async fn size_retention_keeps_at_least_the_stated_bytes() {
    let segment_bytes = batch_of(2).size_in_bytes();
    let cases = [
        (3 * segment_bytes, None),
        (2 * segment_bytes + 1, None),
        (2 * segment_bytes, Some(Offset(2))),
        (segment_bytes + 1, Some(Offset(2))),
        (segment_bytes, Some(Offset(4))),
    ];
    for (retention_bytes, expected) in cases {
        let retention_bytes = retention_bytes.to_string();
        let scenario = three_segments(&[("retention.bytes", &retention_bytes)]).await;
        let pass = enforce(&scenario, 0).await;
        let expected = expected.map(|offset| (offset, LogStartReason::RetentionBytes));
        assert_eq!(pass.due, expected, "retention.bytes={retention_bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_lives_for_the_retention_from_its_arrival_or_from_a_later_timestamp() {
    for (timestamp, last_ms) in [(-1, 10_000), (START.0 - 90_000, 10_000), (START.0 + 5000, 15_000)] {
        let scenario = Scenario::new(&[("retention.ms", "10000")]);
        scenario.append(batch_at(&[timestamp])).await.unwrap();
        for after_ms in [0, last_ms] {
            assert_eq!(enforce(&scenario, after_ms).await.due, None, "{timestamp} after {after_ms} ms");
        }
        let moved = enforce(&scenario, last_ms + 1).await.due;
        assert_eq!(moved, Some((Offset(1), LogStartReason::RetentionTime)), "{timestamp}");
    }
}

#[tokio::test(start_paused = true)]
async fn records_expire_although_their_segment_keeps_getting_new_ones() {
    let scenario = Scenario::new(&[("retention.ms", "10000")]);
    for second in 0..60 {
        scenario.append(batch_at(&[START.0 + second * 1000])).await.unwrap();
        enforce(&scenario, second * 1000).await;
        assert_eq!(scenario.partition.log_start(), Offset((second - 10).max(0)));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_expires_or_is_dated_without_a_trusted_time() {
    let scenario = Scenario::new(&[("retention.ms", "1")]);
    scenario.append(batch_at(&[0])).await.unwrap();
    assert_eq!(scenario.partition.check_retention(None, None).unwrap(), RetentionPass::default());
}

#[tokio::test(start_paused = true)]
async fn a_segment_that_is_due_is_rolled() {
    let scenario = three_segments(&[("retention.ms", "-1")]).await;
    scenario.replica.expire_segment();
    let pass = enforce(&scenario, 0).await;
    assert_eq!((pass.rolled, pass.due), (true, None));
}

#[tokio::test(start_paused = true)]
async fn a_follower_does_not_enforce_retention() {
    let scenario = three_segments(&[("retention.ms", "1")]).await;
    scenario.replica.expire_segment();
    scenario.replica.set_status(RaftGroupStatus { is_leader: false, is_serving: false, ..leader_of(Term(2)) });
    assert_eq!(enforce(&scenario, 90_000).await, RetentionPass::default());
}

#[tokio::test(start_paused = true)]
async fn delete_records_moves_the_log_start_forward_only_and_never_beyond_the_watermark() {
    let scenario = three_segments(&[]).await;
    let delete = |before| scenario.partition.delete_records(before, in_a_minute());
    assert_eq!(delete(DeleteBefore::Offset(Offset(3))).await, Ok(Offset(3)));
    assert_eq!(delete(DeleteBefore::Offset(Offset(1))).await, Ok(Offset(3)));
    for beyond in [Offset(7), Offset(-1)] {
        let error = delete(DeleteBefore::Offset(beyond)).await.unwrap_err();
        assert_eq!(error.code(), ErrorCode::OffsetOutOfRange);
    }
    assert_eq!(delete(DeleteBefore::HighWatermark).await, Ok(Offset(6)));
    let appended = scenario.append(batch_of(1)).await.unwrap();
    assert_eq!(appended.base_offset, Offset(6));
    assert_eq!(appended.log_start, Offset(6));
}

#[tokio::test(start_paused = true)]
async fn delete_records_that_is_not_applied_by_its_deadline_says_so() {
    let scenario = three_segments(&[]).await;
    scenario.replica.hold();
    let before = DeleteBefore::HighWatermark;
    let error = scenario.partition.delete_records(before, in_a_minute()).await;
    assert_eq!(error, Err(PartitionError::DeadlinePassed));
}
