//! Checks that each key of a keyed partition is linearizable: its reads, and its writes with a condition.
//!
//! Clients repeat each write until they know its outcome, so the acknowledgements tell the whole log. The checks
//! compare each answer with that log, and with what the clients knew when the call began.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::Offset;

use highwater_checker::Violation;

/// The calls on one partition of a keyed topic.
#[derive(Default)]
pub struct KeyHistory {
    cleanup: Cleanup,
    now: Moment,
    writes: Vec<Write>,
    /// Each with its end.
    reads: Vec<(KeyRead, Moment)>,
    records: Vec<KeyRecord>,
}

/// What a topic removes by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cleanup {
    /// No record.
    #[default]
    Nothing,
    /// Records whose key has a newer one.
    Superseded,
    /// Also tombstones.
    Tombstones,
}

/// A point in the history, with what the clients knew then. The default is the beginning.
#[derive(Debug, Clone, Copy, Default)]
pub struct Moment {
    order: u64,
    /// The log reaches at least to here, exclusive.
    end: Offset,
    /// No open transaction has a record below this offset.
    stable_end: Offset,
    /// The log starts at most here.
    deleted_below: Offset,
}

/// A record, as it was acknowledged or read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRecord {
    /// Its place in the partition.
    pub offset: Offset,
    /// Stands for the key.
    pub key: u64,
    /// From [`KeyHistory::sending`].
    pub write: usize,
    /// Whether it has no value.
    pub is_tombstone: bool,
}

/// The pages of a key, up to one that is at the end.
#[derive(Debug, Clone, Default)]
pub struct KeyRead {
    /// Stands for the key.
    pub key: u64,
    /// Whether the reader has asked only for the newest record.
    pub only_latest: bool,
    /// From the reader's position before the first page to its position after the last.
    pub offsets: Range<Offset>,
    /// Of all pages.
    pub records: Vec<KeyRecord>,
    /// Before the call for the last page. For a copy, before its restore point.
    pub began: Moment,
    /// Whether the last page has reported records behind an open transaction.
    pub is_held_back: bool,
    /// Whether the read may have outlasted the life of a tombstone.
    pub is_slow: bool,
    /// Whether a restored copy of the partition was read.
    pub is_of_copy: bool,
}

struct Write {
    keys: Vec<u64>,
    expected: Option<Offset>,
    began: Moment,
    /// When it was refused, and whether its expected offset was older than the life of a tombstone.
    mismatch: Option<(Moment, bool)>,
    /// When it was acknowledged, and its first offset. A late copy can be stored after a mismatch.
    stored: Option<(Moment, Offset)>,
    transaction: Option<Ending>,
}

/// The call that has ended a transaction.
#[derive(Clone, Copy)]
struct Ending {
    began: Moment,
    returned: Moment,
    commits: bool,
}

type Checked = Result<(), (Violation, String)>;

impl KeyHistory {
    /// For a partition that is still empty.
    pub fn new(cleanup: Cleanup) -> Self {
        Self { cleanup, ..Self::default() }
    }

    /// Returns a moment after all that has been noted.
    pub fn now(&mut self) -> Moment {
        self.now.order += 1;
        self.now
    }

    /// Returns an offset that the log has reached.
    pub fn known_end(&self) -> Offset {
        self.now.end
    }

    /// Notes a write before it is sent, and returns its number. `expected` is its condition for each of the keys.
    pub fn sending(&mut self, keys: Vec<u64>, expected: Option<Offset>) -> usize {
        let began = self.now();
        self.writes.push(Write { keys, expected, began, mismatch: None, stored: None, transaction: None });
        self.writes.len() - 1
    }

    /// Notes the acknowledgement of a write with these records, at least one.
    pub fn stored(&mut self, records: &[KeyRecord]) {
        self.now.end = records.iter().map(|record| record.offset.next()).fold(self.now.end, Offset::max);
        self.writes[records[0].write].stored = Some((self.now(), records[0].offset));
        self.records.extend(records);
    }

    /// Notes that a condition has failed. `is_slow` if the offset was the end longer ago than a tombstone lives.
    pub fn mismatched(&mut self, write: usize, is_slow: bool) {
        self.writes[write].mismatch = Some((self.now(), is_slow));
    }

    /// Notes that a write was in a transaction, and that the call to end it, which `began` earlier, has returned.
    pub fn ended(&mut self, write: usize, began: Moment, commits: bool) {
        self.writes[write].transaction = Some(Ending { began, returned: self.now(), commits });
    }

    /// Notes a request to delete records, before it is sent.
    pub fn deleting(&mut self, below: Offset) {
        self.now.deleted_below = self.now.deleted_below.max(below);
    }

    /// Notes a read that has just reached the end.
    pub fn read(&mut self, read: KeyRead) {
        if !read.is_of_copy {
            let seen_end = read.records.last().map_or(Offset::ZERO, |record| record.offset.next());
            self.now.stable_end = self.now.stable_end.max(seen_end);
            self.now.end = self.now.end.max(read.offsets.end);
        }
        let ended = self.now();
        self.reads.push((read, ended));
    }

    /// Checks all calls. Each write must have its outcome by now, and each transaction must have ended.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(&self) -> Checked {
        let mut log = BTreeMap::new();
        for record in &self.records {
            if let Some(other) = log.insert(record.offset, *record) {
                return Err((Violation::OffsetConflict, format!("{record:?} and {other:?} were acknowledged")));
            }
        }
        let log: Vec<KeyRecord> = log.into_values().collect();
        for (number, write) in self.writes.iter().enumerate() {
            let others = log.iter().filter(|record| write.keys.contains(&record.key) && record.write != number);
            let Some(expected) = write.expected else { continue };
            self.check_condition(write, expected, &others.copied().collect::<Vec<_>>()).map_err(|what| {
                let what = format!("write {number} for keys {:?} expected {expected}, and {what}", write.keys);
                (Violation::WrongCondition, what)
            })?;
        }
        for (read, ended) in &self.reads {
            let of_key: Vec<KeyRecord> = log.iter().filter(|record| record.key == read.key).copied().collect();
            self.check_returned(read, *ended, &of_key)
                .and_then(|()| self.check_complete(read, *ended, &of_key))
                .map_err(|(violation, what)| (violation, format!("{what}: {read:?}")))?;
        }
        Ok(())
    }

    /// `others` are the records that other writes have stored under the same keys.
    fn check_condition(&self, write: &Write, expected: Offset, others: &[KeyRecord]) -> Result<(), String> {
        let since = others.iter().filter(|record| record.offset >= expected);
        let changes: Vec<_> =
            since.filter(|record| write.stored.is_none_or(|(_, own)| record.offset < own)).collect();
        if let Some((refused, is_slow)) = write.mismatch {
            let is_cause = |record: &&KeyRecord| {
                self.writes[record.write].began.order < refused.order
                    && (self.is_committed(record) || record.offset >= write.began.stable_end)
            };
            let lacks_proof = expected > Offset::ZERO
                && (expected < refused.deleted_below || (self.cleanup == Cleanup::Tombstones && is_slow));
            if !changes.iter().any(is_cause) && expected <= write.began.end && !lacks_proof {
                return Err("was refused without a cause".to_owned());
            }
        }
        let Some((acknowledged, own)) = write.stored else { return Ok(()) };
        if own < expected {
            return Err(format!("was stored below that, at {own}"));
        }
        let counts = |record: &KeyRecord| {
            let ending = self.writes[record.write].transaction;
            ending.is_none_or(|ending| ending.commits || ending.began.order > acknowledged.order)
        };
        // A key whose records are all gone is new again.
        let may_be_gone = |record: &KeyRecord| {
            record.offset < acknowledged.deleted_below || self.may_be_dropped(record, others, own)
        };
        match changes.iter().find(|record| counts(record) && !(expected == Offset::ZERO && may_be_gone(record)))
        {
            Some(change) => Err(format!("was stored at {own}, after {change:?}")),
            None => Ok(()),
        }
    }

    /// Checks that the reader has got nothing but committed records of its key, in order.
    fn check_returned(&self, read: &KeyRead, ended: Moment, of_key: &[KeyRecord]) -> Checked {
        if !read.records.is_sorted_by(|one, next| one.offset < next.offset)
            || read.records.iter().any(|record| !read.offsets.contains(&record.offset))
            || read.offsets.end < read.offsets.start
        {
            return Err((Violation::ReaderWentBack, "the offsets are out of order".to_owned()));
        }
        for record in &read.records {
            let is_at_offset = of_key.iter().any(|stored| stored.offset == record.offset);
            let violation = match self.writes.get(record.write) {
                Some(write) if of_key.contains(record) => match write.transaction {
                    Some(ending) if !ending.commits || ending.began.order > ended.order => {
                        Violation::UncommittedRead
                    }
                    _ => continue,
                },
                Some(write) if record.key == read.key && !is_at_offset => match write.stored {
                    Some(_) => Violation::Duplicated,
                    None => Violation::RefusedButStored,
                },
                _ => Violation::Corrupted,
            };
            return Err((violation, format!("a reader must not get {record:?}")));
        }
        let may_be_held = |record: &KeyRecord| {
            record.offset >= read.began.stable_end && self.writes[record.write].began.order < ended.order
        };
        if read.is_held_back && !of_key.iter().any(may_be_held) {
            return Err((Violation::Corrupted, "the key has no record that could be held back".to_owned()));
        }
        Ok(())
    }

    /// Checks that the reader has got each record that it has passed, or that was there before its call.
    fn check_complete(&self, read: &KeyRead, ended: Moment, of_key: &[KeyRecord]) -> Checked {
        let newest = read.records.last().map(|record| record.offset);
        // A copy ends with markers of its own, at offsets where the original has records.
        let passed = if read.is_of_copy { newest.unwrap_or_default() } else { read.offsets.end };
        let known = if read.is_held_back { read.began.stable_end } else { read.began.end };
        let due = read.offsets.start..passed.max(known);
        for record in of_key.iter().filter(|record| due.contains(&record.offset) && self.is_committed(record)) {
            let is_superseded =
                (read.only_latest || self.cleanup != Cleanup::Nothing) && newest > Some(record.offset);
            let is_first = read.records.first().is_none_or(|first| first.offset > record.offset);
            let is_deleted = is_first && record.offset < ended.deleted_below;
            let is_dropped =
                (is_first || read.is_slow) && self.may_be_dropped(record, of_key, read.offsets.end);
            let ending = self.writes[record.write].transaction;
            let is_undone = read.is_of_copy && ending.is_some_and(|end| end.returned.order > read.began.order);
            if !(read.records.contains(record) || is_superseded || is_deleted || is_dropped || is_undone) {
                let violation =
                    if record.is_tombstone && !is_first { Violation::KeyReturned } else { Violation::Skipped };
                return Err((violation, format!("a reader at the end lacks {record:?}")));
            }
        }
        Ok(())
    }

    fn is_committed(&self, record: &KeyRecord) -> bool {
        self.writes[record.write].transaction.is_none_or(|ending| ending.commits)
    }

    /// Returns whether a tombstone `below` an offset may have left nothing of a record, not even itself.
    fn may_be_dropped(&self, record: &KeyRecord, log: &[KeyRecord], below: Offset) -> bool {
        let mut later = log
            .iter()
            .filter(|other| other.key == record.key && (record.offset..below).contains(&other.offset));
        self.cleanup == Cleanup::Tombstones && later.any(|other| other.is_tombstone && self.is_committed(other))
    }
}

#[cfg(test)]
mod tests;
