//! Tests the offset tracker step by step.

use super::*;
use highwater_types::{PartitionIndex, TopicId};

fn id(index: u32) -> PartitionId {
    // A single topic is enough for these tests.
    let topic = TopicId("11111111-2222-4333-8444-555555555555".parse().expect("an id"));
    PartitionId { topic, index: PartitionIndex(index) }
}

/// Returns a tracker with two partitions. Both have the committed offset 10 and are read from there.
fn two(next_marks_processed: bool) -> OffsetTracker {
    let mut offsets = OffsetTracker::new(next_marks_processed);
    for index in 0..2 {
        let key = PartitionKey { topic: "t".into(), topic_id: "id".into(), partition: PartitionIndex(index) };
        offsets.begin(id(index), key, StartPosition::Offset(Offset(10)), Some(Offset(10)));
        offsets.read(id(index), CursorId(index.into()));
    }
    offsets
}

fn due(offsets: &mut OffsetTracker) -> Vec<(u32, i64, bool)> {
    let due = offsets.due(None).into_iter();
    due.map(|due| (due.partition.index.0, due.commit.offset.0, due.commit.may_rewind)).collect()
}

#[test]
fn returned_records_count_as_processed_at_the_next_poll_except_the_last_one() {
    let mut offsets = two(true);
    for next in 11..14 {
        offsets.finish_processing();
        offsets.on_delivered(id(0), Offset(next));
    }
    assert_eq!(due(&mut offsets), [(0, 12, false)]);
    offsets.finish_processing();
    offsets.on_delivered(id(1), Offset(11));
    assert_eq!((due(&mut offsets), offsets.processing()), (vec![(0, 13, false)], Some(id(1))));
    offsets.committed(id(0), Offset(13));
    assert_eq!(offsets.finish_processing(), Some(id(1)));
    assert_eq!((due(&mut offsets), offsets.processing()), (vec![(1, 11, false)], None));
}

#[test]
fn with_manual_commits_only_marked_records_count_as_processed() {
    let mut offsets = two(false);
    for next in 11..14 {
        offsets.finish_processing();
        offsets.on_delivered(id(0), Offset(next));
    }
    assert_eq!(due(&mut offsets), []);
    offsets.mark_all_processed();
    assert_eq!(due(&mut offsets), [(0, 13, false)]);
    offsets.on_delivered(id(0), Offset(14));
    offsets.finish_processing();
    assert_eq!(due(&mut offsets), [(0, 13, false)]);
}

#[test]
fn only_a_seek_lowers_a_committed_offset() {
    let mut offsets = two(true);
    offsets.committed(id(0), Offset(20));
    assert_eq!(due(&mut offsets), [], "somebody else's commit is ahead");
    offsets.on_delivered(id(1), Offset(15));
    assert_eq!(offsets.seek(id(1), StartPosition::Offset(Offset(3))), Some(CursorId(1)));
    offsets.finish_processing();
    assert_eq!(due(&mut offsets), [(1, 3, true)], "what was in hand does not bring it back");
    assert_eq!(offsets.start(id(1)).map(|(_, start)| start), Some(StartPosition::Offset(Offset(3))));
    offsets.committed(id(1), Offset(3));
    assert_eq!(due(&mut offsets), []);
}

#[test]
fn a_stopped_partition_returns_no_records_and_resumes_at_its_position() {
    let mut offsets = two(true);
    let version = offsets.version();
    offsets.on_delivered(id(0), Offset(12));
    assert_eq!(offsets.stop(id(0)), Some(CursorId(0)));
    assert_ne!(offsets.version(), version);
    assert!(offsets.of_cursor(CursorId(0)).is_none());
    assert_eq!(offsets.start(id(0)).map(|(_, start)| start), Some(StartPosition::Offset(Offset(12))));
    assert_eq!(offsets.stop(id(0)), None);
    offsets.finish_processing();
    assert_eq!(due(&mut offsets), [(0, 12, false)], "it is still owned");
    offsets.remove(id(0));
    assert_eq!(due(&mut offsets), []);
}

#[test]
fn the_start_offset_of_a_partition_without_a_commit_is_committed_once_it_is_known() {
    for next_marks_processed in [true, false] {
        let mut offsets = two(next_marks_processed);
        let key = PartitionKey { topic: "t".into(), topic_id: "id".into(), partition: PartitionIndex(2) };
        offsets.begin(id(2), key, StartPosition::Latest, None);
        assert_eq!(due(&mut offsets), []);
        offsets.on_position(
            id(2),
            Offset(7),
            ReportedWatermark { high_watermark: Offset(7), is_exact: true, leader_epoch: None },
        );
        assert_eq!(due(&mut offsets), [(2, 7, false)]);
    }
}

#[test]
fn a_manual_commit_after_a_seek_may_lower_the_offset_and_counts_as_processed() {
    let mut offsets = two(false);
    offsets.committed(id(0), Offset(90));
    offsets.seek(id(0), StartPosition::Offset(Offset(50)));
    offsets.on_delivered(id(0), Offset(70));
    assert!(offsets.mark_processed(id(0), Offset(70)));
    assert_eq!(due(&mut offsets), [(0, 70, true)], "until it is known to be committed");
    offsets.committed(id(0), Offset(70));
    assert_eq!(due(&mut offsets), []);
    assert!(!offsets.mark_processed(id(0), Offset(60)), "from here on it does not go back");
    assert_eq!(due(&mut offsets), []);
}
