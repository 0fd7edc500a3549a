//! Tests topics with `cleanup.policy=compact`, and the list of active producers.

use highwater_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::*;
use crate::ActiveProducer;

fn keyed(keys: &[Option<&str>]) -> Batch {
    let mut builder = BatchBuilder::new();
    for key in keys {
        builder.append(key.map(str::as_bytes), Some(b"value"), &[], START).unwrap();
    }
    builder.build().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_compacted_topic_rejects_records_without_a_key_and_keeps_all_others() {
    let scenario = Scenario::new(&[("cleanup.policy", "compact"), ("retention.ms", "1000")]);
    scenario.append(keyed(&[Some("a"), Some("")])).await.unwrap();
    let rejected = scenario.append(keyed(&[None, Some("a"), None])).await.unwrap_err();
    let missing = |records: &[u32]| PartitionError::MissingKeys { records: records.to_vec() };
    assert_eq!((rejected.clone(), rejected.code()), (missing(&[0, 2]), ErrorCode::InvalidRecord));
    let rejected = outcome_within(scenario.records_later(&["no key"])).await.unwrap().unwrap_err();
    assert_eq!(rejected, missing(&[0]));

    scenario.replica.roll();
    assert_eq!(expired_end_much_later(&scenario), None);
    assert_eq!(scenario.partition.describe().watermarks.high_watermark(), Offset(2));
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_is_compacted_and_deleted_has_retention() {
    let scenario = Scenario::new(&[("cleanup.policy", "compact,delete"), ("retention.ms", "1000")]);
    scenario.append(keyed(&[Some("a")])).await.unwrap();
    scenario.replica.roll();
    assert_eq!(expired_end_much_later(&scenario), Some(Offset(1)));
}

fn expired_end_much_later(scenario: &Scenario) -> Option<Offset> {
    scenario.partition.check_retention(Some(START), None).unwrap();
    let pass = scenario.partition.check_retention(Some(TimestampMs(START.0 + 90_000)), None).unwrap();
    pass.due.map(|(offset, _)| offset)
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_has_not_compacted_up_to_the_mark_serves_only_later_offsets() {
    let (scenario, mark) = (Scenario::new(&[("cleanup.policy", "compact")]), Offset(2));
    scenario.append(keyed(&[Some("a"), Some("a"), Some("b")])).await.unwrap();
    let goals = crate::CompactionGoals { clean_below: mark, mark, ..Default::default() };
    scenario.partition.inner.propose(crate::PartitionCommand::Compact(goals)).await.unwrap();
    assert_eq!(scenario.partition.fetch(Offset(1), 1).await, Err(PartitionError::CompactionBehind { mark }));
    assert_eq!(scenario.partition.fetch(mark, 1).await.unwrap().next_offset, Offset(3));
}

#[tokio::test(start_paused = true)]
async fn any_replica_lists_each_producer_with_its_last_batch() {
    let scenario = Scenario::new(&[]);
    for batch in [sequenced(7, 0, 0, 2), sequenced(5, 1, 0, 1), sequenced(7, 0, 2, 3)] {
        scenario.append(batch).await.unwrap();
    }
    scenario.append(batch_of(1)).await.unwrap();
    let expected = |id, epoch, last| ActiveProducer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
        last_sequence: Sequence(last),
        last_timestamp: START,
        transaction_start: None,
    };
    scenario.replica.set_supported(false);
    assert_eq!(scenario.partition.active_producers(), [expected(5, 1, 0), expected(7, 0, 4)]);
}
