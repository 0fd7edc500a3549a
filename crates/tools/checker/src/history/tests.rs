//! Tests that every kind of violation is detected, without false positives.

use super::*;

/// Name of a partition.
type Name = &'static str;

const CONSUMER: Reader = Reader { name: "consumer", number: 1 };
const LAST: Reader = Reader { name: "last reader", number: 0 };

fn record(number: u64) -> RecordId {
    RecordId { producer: 1, number }
}

/// Returns a history in which an idempotent producer sent these records to partition "p", and all of them
/// were acknowledged at consecutive offsets from 0.
fn acknowledged(numbers: &[u64]) -> History<Name> {
    sent_by(true, numbers)
}

fn sent_by(is_idempotent: bool, numbers: &[u64]) -> History<Name> {
    let mut history = History::default();
    for (offset, number) in (0..).zip(numbers) {
        history.sending(record(*number), &"p", is_idempotent);
        history.acknowledged(record(*number), Offset(offset));
    }
    history
}

/// Returns a batch with these records, starting at offset `first`. `None` stands for a record with bytes that
/// no producer sent.
fn batch(first: i64, numbers: &[Option<u64>]) -> ReadBatch {
    let records: Vec<_> = (first..).map(Offset).zip(numbers.iter().map(|number| number.map(record))).collect();
    let next_offset = Offset(first).plus(records.len().try_into().expect("a small batch"));
    ReadBatch { records, next_offset, high_watermark: next_offset }
}

/// Reads exactly these records from offset 0, as if they were the complete content of the partition. Then runs
/// the final checks.
fn read_all(history: &mut History<Name>, numbers: &[Option<u64>]) {
    history.starts_reading(LAST, &"p", Offset::ZERO);
    history.read(LAST, &"p", &batch(0, numbers));
    history.check_complete_read(LAST, &"p");
    history.finish();
}

/// Returns the number of violations of each detected kind.
fn found(history: &History<Name>) -> Vec<(Violation, u64)> {
    let report = history.report();
    let counts = Violation::ALL.into_iter().map(|violation| (violation, report.count(violation)));
    counts.filter(|(_, count)| *count > 0).collect()
}

#[test]
fn records_that_are_read_as_they_were_acknowledged_break_nothing() {
    let mut history = acknowledged(&[0, 1, 2]);
    history.starts_reading(CONSUMER, &"p", Offset(1));
    history.read(CONSUMER, &"p", &batch(1, &[Some(1), Some(2)]));
    let floor = history.floor(&"p");
    assert_eq!(floor, Floor { high_watermark: Offset(3), log_start: Offset(0) });
    history.high_watermark_reported(&"p", Offset(3), floor);
    history.log_start_reported(&"p", Offset(0), floor);
    // A record without an outcome may or may not be stored.
    history.sending(record(3), &"p", true);
    history.sending(record(4), &"p", true);
    read_all(&mut history, &[Some(0), Some(1), Some(2), Some(3)]);
    assert_eq!(found(&history), []);
    let stats = RecordStats { acknowledged: 3, unknown: 2, read: 4, ..RecordStats::default() };
    assert_eq!(history.stats(), stats);
}

#[test]
fn an_acknowledged_record_that_is_not_there_is_lost() {
    for numbers in [&[Some(0), Some(1)][..], &[Some(0)], &[]] {
        let mut history = acknowledged(&[0, 1, 2]);
        read_all(&mut history, numbers);
        assert_eq!(found(&history), [(Violation::Lost, 3 - numbers.len() as u64)]);
    }
    // A missing acknowledged record counts as lost even if another reader has already read it.
    let mut history = acknowledged(&[0, 1]);
    history.read(CONSUMER, &"p", &batch(0, &[Some(0), Some(1)]));
    read_all(&mut history, &[Some(0)]);
    assert_eq!(found(&history), [(Violation::Lost, 1)]);
}

#[test]
fn a_record_that_was_read_and_is_not_there_in_the_end_has_vanished() {
    let mut history = acknowledged(&[0]);
    history.sending(record(1), &"p", true);
    history.read(CONSUMER, &"p", &batch(0, &[Some(0), Some(1)]));
    read_all(&mut history, &[Some(0)]);
    assert_eq!(found(&history), [(Violation::Vanished, 1)]);
}

#[test]
fn deleted_records_are_not_lost() {
    let mut history = acknowledged(&[0, 1, 2]);
    history.deleting(&"p", Offset(2));
    history.read(LAST, &"p", &batch(2, &[Some(2)]));
    history.check_complete_read(LAST, &"p");
    history.finish();
    assert_eq!(found(&history), []);

    let mut history = acknowledged(&[0, 1, 2]);
    history.retention_is_on(&"p");
    history.read(LAST, &"p", &batch(2, &[Some(2)]));
    let floor = history.floor(&"p");
    history.log_start_reported(&"p", Offset(2), floor);
    history.check_complete_read(LAST, &"p");
    history.finish();
    assert_eq!(found(&history), []);
}

#[test]
fn a_log_start_excuses_no_loss_where_nothing_was_deleted() {
    let mut history = acknowledged(&[0, 1]);
    history.log_start_reported(&"p", Offset(2), Floor::default());
    history.check_complete_read(LAST, &"p");
    assert_eq!(found(&history), [(Violation::Lost, 2)]);
}

#[test]
fn two_records_at_one_offset_are_a_conflict_whether_they_were_acknowledged_or_read() {
    let mut history = acknowledged(&[0]);
    history.sending(record(1), &"p", true);
    history.acknowledged(record(1), Offset(0));
    assert_eq!(found(&history), [(Violation::OffsetConflict, 1)]);

    let mut history = acknowledged(&[0, 1]);
    read_all(&mut history, &[Some(1), Some(0)]);
    assert_eq!(found(&history), [(Violation::Lost, 2), (Violation::OffsetConflict, 2)]);
}

#[test]
fn a_second_copy_is_a_duplicate_if_the_producer_is_idempotent() {
    let mut history = acknowledged(&[0, 1]);
    read_all(&mut history, &[Some(0), Some(1), Some(0)]);
    assert_eq!(found(&history), [(Violation::Duplicated, 1)]);

    let mut history = sent_by(false, &[0, 1]);
    read_all(&mut history, &[Some(0), Some(1), Some(0)]);
    assert_eq!((found(&history), history.stats().repeated), (vec![], 1));

    // The record was acknowledged at one offset but read at another.
    let mut history = acknowledged(&[0]);
    history.starts_reading(CONSUMER, &"p", Offset(1));
    history.read(CONSUMER, &"p", &batch(1, &[Some(0)]));
    assert_eq!(found(&history), [(Violation::Duplicated, 1)]);
}

#[test]
fn records_behind_later_ones_of_their_producer_are_out_of_order() {
    for is_idempotent in [true, false] {
        let mut history = sent_by(is_idempotent, &[1, 0]);
        read_all(&mut history, &[Some(1), Some(0)]);
        assert_eq!(found(&history), [(Violation::Reordered, 1)]);
    }
    // Idempotent producers keep their records in order, even without acknowledgements.
    let mut history = History::default();
    (0..3).for_each(|number| history.sending(record(number), &"p", true));
    read_all(&mut history, &[Some(0), Some(2), Some(1)]);
    assert_eq!(found(&history), [(Violation::Reordered, 1)]);
}

#[test]
fn a_record_that_was_given_up_may_arrive_late_without_idempotence_or_after_a_restart() {
    for is_idempotent in [false, true] {
        let mut history = History::default();
        history.sending(record(0), &"p", is_idempotent);
        if is_idempotent {
            history.producer_restarted(1);
        }
        history.sending(record(1), &"p", is_idempotent);
        history.acknowledged(record(1), Offset(0));
        read_all(&mut history, &[Some(1), Some(0)]);
        assert_eq!(found(&history), []);
    }
}

#[test]
fn a_refused_record_must_not_be_there_before_or_after() {
    for is_read_first in [true, false] {
        let mut history = History::default();
        history.sending(record(0), &"p", true);
        if !is_read_first {
            history.refused(record(0));
        }
        history.read(CONSUMER, &"p", &batch(0, &[Some(0)]));
        if is_read_first {
            history.refused(record(0));
        }
        read_all(&mut history, &[Some(0)]);
        assert_eq!(found(&history), [(Violation::RefusedButStored, 1)]);
    }
}

#[test]
fn bytes_that_nobody_sent_and_records_of_another_partition_are_found() {
    let mut history = acknowledged(&[0]);
    read_all(&mut history, &[Some(0), None]);
    assert_eq!(found(&history), [(Violation::Corrupted, 1)]);
    // A corrupt record was read in place of record 1, so record 1 also counts as lost.
    let mut history = acknowledged(&[0, 1]);
    read_all(&mut history, &[Some(0), None]);
    assert_eq!(found(&history), [(Violation::Lost, 1), (Violation::Corrupted, 1)]);

    let mut history = acknowledged(&[0]);
    history.read(CONSUMER, &"q", &batch(0, &[Some(0)]));
    history.read(CONSUMER, &"q", &batch(1, &[Some(99)]));
    assert_eq!(found(&history), [(Violation::Corrupted, 2)]);
}

#[test]
fn a_reader_that_skips_a_record_or_goes_back_is_found() {
    let mut history = acknowledged(&[0, 1, 2]);
    history.read(CONSUMER, &"p", &batch(1, &[Some(1)]));
    assert_eq!(found(&history), [(Violation::Skipped, 1)]);
    history.read(CONSUMER, &"p", &batch(1, &[Some(1)]));
    assert_eq!(found(&history), [(Violation::Skipped, 1), (Violation::ReaderWentBack, 1)]);

    // The batch contains only offset 0, but the reader continues at offset 2.
    let mut history = acknowledged(&[0, 1, 2]);
    let jumps = ReadBatch { next_offset: Offset(2), high_watermark: Offset(3), ..batch(0, &[Some(0)]) };
    history.read(CONSUMER, &"p", &jumps);
    assert_eq!(found(&history), [(Violation::Skipped, 1)]);
}

#[test]
fn with_retention_a_reader_may_skip_up_to_the_log_start_and_no_further() {
    for (log_start, expected) in [(1, vec![(Violation::Skipped, 1)]), (2, vec![])] {
        let mut history = acknowledged(&[0, 1, 2]);
        history.retention_is_on(&"p");
        history.read(CONSUMER, &"p", &batch(2, &[Some(2)]));
        history.log_start_reported(&"p", Offset(log_start), Floor::default());
        history.finish();
        assert_eq!(found(&history), expected);
    }
}

#[test]
fn a_high_watermark_that_goes_back_is_found_by_a_reader_and_by_a_question() {
    let mut history = acknowledged(&[0, 1]);
    history.read(CONSUMER, &"p", &ReadBatch { high_watermark: Offset(2), ..batch(0, &[Some(0)]) });
    history.starts_reading(CONSUMER, &"p", Offset(0));
    history.read(CONSUMER, &"p", &ReadBatch { high_watermark: Offset(1), ..batch(0, &[Some(0)]) });
    assert_eq!(found(&history), [(Violation::HighWatermarkWentBack, 1)]);

    // Readers must receive only records below the high watermark.
    let mut history = acknowledged(&[0, 1]);
    history.read(CONSUMER, &"p", &ReadBatch { high_watermark: Offset(1), ..batch(0, &[Some(0), Some(1)]) });
    assert_eq!(found(&history), [(Violation::HighWatermarkWentBack, 1)]);

    // Both records were acknowledged before the query, so a high watermark of 1 is too low.
    let mut history = acknowledged(&[0, 1]);
    let floor = history.floor(&"p");
    history.high_watermark_reported(&"p", Offset(1), floor);
    assert_eq!(found(&history), [(Violation::HighWatermarkWentBack, 1)]);

    // The cluster has already reported a higher high watermark.
    let mut history = acknowledged(&[]);
    history.high_watermark_reported(&"p", Offset(9), Floor::default());
    let floor = history.floor(&"p");
    history.high_watermark_reported(&"p", Offset(8), floor);
    assert_eq!(found(&history), [(Violation::HighWatermarkWentBack, 1)]);
}

#[test]
fn a_log_start_that_goes_back_is_found() {
    let mut history = acknowledged(&[]);
    history.log_start_reported(&"p", Offset(5), Floor::default());
    let floor = history.floor(&"p");
    history.log_start_reported(&"p", Offset(4), floor);
    assert_eq!(found(&history), [(Violation::LogStartWentBack, 1)]);
}

#[test]
fn a_report_names_the_partition_the_offset_and_the_record() {
    let mut history = acknowledged(&[0]);
    history.check_complete_read(LAST, &"p");
    let expected = "lost (1):\n  \
                    p: offset 0 had record 0 of producer 1, which was acknowledged and is not there\n";
    assert_eq!(history.report().to_string(), expected);
}
