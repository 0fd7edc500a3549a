//! Short histories of one key, each with an answer that is right and one that is wrong.

use super::*;
use highwater_checker::Violation::{
    Corrupted, Duplicated, KeyReturned, ReaderWentBack, RefusedButStored, Skipped, UncommittedRead,
    WrongCondition,
};

const KEY: u64 = 7;

impl KeyHistory {
    fn put(&mut self, offset: i64, expected: Option<i64>, is_tombstone: bool) -> KeyRecord {
        let write = self.sending(vec![KEY], expected.map(Offset));
        let record = KeyRecord { offset: Offset(offset), key: KEY, write, is_tombstone };
        self.stored(&[record]);
        record
    }

    fn refuse(&mut self, expected: i64, is_slow: bool) -> usize {
        let write = self.sending(vec![KEY], Some(Offset(expected)));
        self.mismatched(write, is_slow);
        write
    }

    fn end(&mut self, record: KeyRecord, commits: bool) {
        let began = self.now();
        self.ended(record.write, began, commits);
    }

    /// Returns a read that has stopped right after its last record.
    fn reading(&mut self, records: &[KeyRecord]) -> KeyRead {
        let end = records.iter().map(|record| record.offset.next()).max().unwrap_or_default();
        let (offsets, began) = (Offset::ZERO..end, self.now());
        KeyRead { key: KEY, offsets, records: records.to_vec(), began, ..KeyRead::default() }
    }

    fn get(&mut self, records: &[KeyRecord]) {
        let read = self.reading(records);
        self.read(read);
    }
}

/// Plays a scenario after a value at offset 2 and a tombstone at offset 5.
fn verdict(cleanup: Cleanup, scenario: impl Fn(&mut KeyHistory, KeyRecord, KeyRecord)) -> Option<Violation> {
    let mut history = KeyHistory::new(cleanup);
    let (value, tombstone) = (history.put(2, Some(0), false), history.put(5, Some(3), true));
    scenario(&mut history, value, tombstone);
    history.check().err().map(|(violation, _)| violation)
}

#[test]
fn a_history_has_each_acknowledged_record_once_and_nothing_else() {
    let read = |records: fn(KeyRecord, KeyRecord) -> Vec<KeyRecord>| {
        verdict(Cleanup::Nothing, |history, value, tombstone| {
            history.refuse(0, false);
            history.get(&records(value, tombstone));
        })
    };
    assert_eq!(read(|a, b| vec![a, b]), None);
    assert_eq!(read(|_, b| vec![b]), Some(Skipped));
    assert_eq!(read(|a, _| vec![a]), Some(KeyReturned));
    assert_eq!(read(|a, b| vec![b, a]), Some(ReaderWentBack));
    assert_eq!(read(|a, b| vec![a, KeyRecord { offset: Offset(3), ..a }, b]), Some(Duplicated));
    assert_eq!(read(|a, b| vec![a, b, KeyRecord { offset: Offset(6), write: 2, ..a }]), Some(RefusedButStored));
    assert_eq!(read(|a, b| vec![a, KeyRecord { is_tombstone: false, ..b }]), Some(Corrupted));
    assert_eq!(read(|a, b| vec![a, b, KeyRecord { offset: Offset(6), key: 8, ..a }]), Some(Corrupted));
}

#[test]
fn a_watcher_may_not_pass_a_record_that_is_acknowledged_later() {
    for (end, expected) in [(8, None), (9, Some(Skipped))] {
        let found = verdict(Cleanup::Nothing, |history, _, _| {
            let read = KeyRead { offsets: Offset(6)..Offset(end), ..history.reading(&[]) };
            history.read(read);
            history.put(8, None, false);
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn a_latest_value_may_be_held_back_only_until_somebody_has_seen_it() {
    for (is_held_back, is_seen, expected) in
        [(true, false, None), (false, false, Some(Skipped)), (true, true, Some(Skipped))]
    {
        let found = verdict(Cleanup::Nothing, |history, value, tombstone| {
            let newer = history.put(6, None, false);
            history.put(7, None, false);
            if is_seen {
                let read = KeyRead { began: Moment::default(), ..history.reading(&[value, tombstone, newer]) };
                history.read(read);
            }
            let read = KeyRead { only_latest: true, is_held_back, ..history.reading(&[tombstone]) };
            history.read(read);
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn a_record_of_a_transaction_is_read_only_after_its_commit() {
    for (commits, is_early, expected) in
        [(true, false, None), (true, true, Some(UncommittedRead)), (false, false, Some(UncommittedRead))]
    {
        let found = verdict(Cleanup::Nothing, |history, value, tombstone| {
            let record = history.put(6, None, false);
            if is_early {
                history.get(&[value, tombstone, record]);
            }
            history.end(record, commits);
            history.get(&[value, tombstone, record]);
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn a_tombstone_goes_only_with_its_values_and_only_where_tombstones_are_dropped() {
    let read = |cleanup, has_value: bool| {
        verdict(cleanup, |history, value, _| {
            let records: Vec<_> = has_value.then_some(value).into_iter().collect();
            let read = KeyRead { offsets: Offset::ZERO..Offset(6), ..history.reading(&records) };
            history.read(read);
        })
    };
    assert_eq!(verdict(Cleanup::Superseded, |history, _, tombstone| history.get(&[tombstone])), None);
    assert_eq!(read(Cleanup::Superseded, false), Some(Skipped));
    assert_eq!(read(Cleanup::Tombstones, false), None);
    assert_eq!(read(Cleanup::Tombstones, true), Some(KeyReturned));
}

#[test]
fn a_write_succeeds_only_if_its_key_is_unchanged_or_gone() {
    for (cleanup, deleted_below, offset, expected) in [
        (Cleanup::Nothing, 0, 6, None),
        (Cleanup::Nothing, 0, 5, Some(WrongCondition)),
        (Cleanup::Nothing, 0, 10, Some(WrongCondition)),
        (Cleanup::Nothing, 6, 0, None),
        (Cleanup::Nothing, 5, 0, Some(WrongCondition)),
        (Cleanup::Nothing, 6, 3, Some(WrongCondition)),
        (Cleanup::Superseded, 0, 0, Some(WrongCondition)),
        (Cleanup::Tombstones, 0, 0, None),
        (Cleanup::Tombstones, 0, 3, Some(WrongCondition)),
    ] {
        let found = verdict(cleanup, |history, _, _| {
            history.deleting(Offset(deleted_below));
            history.put(9, Some(offset), false);
        });
        assert_eq!(found, expected, "{cleanup:?}, deleted below {deleted_below}, expecting {offset}");
    }
}

#[test]
fn an_open_transaction_is_a_change_and_an_aborted_one_is_not() {
    for (is_open, expected) in [(false, None), (true, Some(WrongCondition))] {
        let found = verdict(Cleanup::Nothing, |history, _, _| {
            let record = history.put(6, None, false);
            history.refuse(6, false);
            history.end(record, false);
            history.put(9, Some(6), false);
            if is_open {
                history.end(record, false);
            }
        });
        assert_eq!(found, expected);
    }
}

#[test]
fn a_mismatch_needs_a_cause() {
    for (cleanup, deleted_below, offset, is_slow, expected) in [
        (Cleanup::Nothing, 0, 5, false, None),
        (Cleanup::Nothing, 0, 6, true, Some(WrongCondition)),
        (Cleanup::Nothing, 0, 7, false, None),
        (Cleanup::Nothing, 7, 6, false, None),
        (Cleanup::Tombstones, 0, 6, true, None),
        (Cleanup::Tombstones, 0, 6, false, Some(WrongCondition)),
    ] {
        let found = verdict(cleanup, |history, _, _| {
            history.deleting(Offset(deleted_below));
            history.refuse(offset, is_slow);
            history.put(9, None, false);
        });
        assert_eq!(found, expected, "{cleanup:?}, deleted below {deleted_below}, expecting {offset}");
    }
}

#[test]
fn a_copy_has_what_was_committed_before_its_point() {
    for (is_point_first, expected) in [(true, None), (false, Some(Skipped))] {
        let found = verdict(Cleanup::Nothing, |history, value, tombstone| {
            let record = history.put(6, None, false);
            let early = history.now();
            history.end(record, true);
            let began = if is_point_first { early } else { history.now() };
            let read = KeyRead { is_of_copy: true, began, ..history.reading(&[value, tombstone]) };
            history.read(read);
        });
        assert_eq!(found, expected);
    }
}
