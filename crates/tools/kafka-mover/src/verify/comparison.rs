//! Finds the differences in one partition.
//!
//! Both sides delete and compact at their own pace, also during the comparison. So a record only counts while both must
//! have it, and of a compacted topic only the last record of each key counts.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use highwater_records::Record;
use highwater_types::{Offset, TimestampMs};

use super::reader::{CopyReader, Deletions, KafkaReader};
use crate::MoveError;

/// How often Kafka's newest records are read to explain a key that differs. One round is enough, unless compaction
/// overtakes that round too.
const CATCH_UP_ROUNDS_MAX: usize = 5;

pub(super) struct Comparison<'a> {
    pub(super) kafka: KafkaReader<'a>,
    pub(super) copy: CopyReader<'a>,
    /// Where the copy ended when it was made. Exclusive.
    pub(super) end: Offset,
}

/// The last record of a key on one side.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Last {
    offset: Offset,
    timestamp: TimestampMs,
    /// Of its value and its headers.
    hash: u64,
}

/// By the hash of each key: Kafka's last record, and that of the copy. `None` stands for a tombstone too.
struct Keys {
    hasher: RandomState,
    last: HashMap<u64, [Option<Last>; 2]>,
    end: Offset,
}

impl Comparison<'_> {
    /// Returns the first record that Highwater has deleted too early, and the first other difference.
    pub(super) async fn of_records(mut self) -> Result<Vec<String>, MoveError> {
        let (end, mut deletions, mut too_early) = (self.end, None::<Deletions>, None);
        let is_copied = |record: &Record| record.offset < end;
        let (mut theirs, mut own) =
            (self.kafka.next().await?.filter(is_copied), self.copy.next().await?.filter(is_copied));
        let difference = loop {
            let [their_offset, own_offset] =
                [&theirs, &own].map(|record| record.as_ref().map_or(end, |it| it.offset));
            if own_offset < their_offset && own_offset >= self.kafka.partition.start {
                break Some(format!("only the copy has offset {own_offset}"));
            }
            if let Some(record) = theirs.as_ref().filter(|_| their_offset < own_offset) {
                if deletions.is_none_or(|known| known.start <= their_offset) {
                    deletions = self.copy.deletions().await?;
                }
                let Some(deleted) = deletions.filter(|it| their_offset < it.start) else {
                    break Some(format!("the copy lacks offset {their_offset}"));
                };
                too_early = too_early.or((record.timestamp >= deleted.kept_since).then_some(their_offset));
            }
            if their_offset == own_offset && (theirs != own || own.is_none()) {
                break own.map(|_| format!("offset {own_offset} differs"));
            }
            if their_offset <= own_offset {
                theirs = self.kafka.next().await?.filter(is_copied);
            }
            if own_offset <= their_offset {
                own = self.copy.next().await?.filter(is_copied);
            }
        };
        Ok(too_early.map(deleted_too_early).into_iter().chain(difference).collect())
    }

    /// Like [`Comparison::of_records`]. Leaves out the keys that either side has got again since the copy. With
    /// `may_have_lost_tombstones`, a side that has grown may have deleted a key without a trace.
    pub(super) async fn of_keys(mut self, may_have_lost_tombstones: bool) -> Result<Vec<String>, MoveError> {
        let mut keys = Keys { hasher: RandomState::new(), last: HashMap::new(), end: self.end };
        while let Some(record) = self.copy.next().await? {
            keys.add(1, record);
        }
        for _ in 0..=CATCH_UP_ROUNDS_MAX {
            while let Some(record) = self.kafka.next().await? {
                keys.add(0, record);
            }
            // Compaction may have removed a record before its turn, for a newer one beyond the end that was known.
            if keys.differing().next().is_none() || !self.kafka.update_bounds().await? {
                break;
            }
        }
        let deletions = if keys.differing().next().is_some() { self.copy.deletions().await? } else { None };
        let has_grown = [self.kafka.partition.end > self.end, deletions.is_some_and(|it| it.end > self.end)];
        let (mut too_early, mut changed) = (Vec::new(), Vec::new());
        for (both, newest) in keys.differing().filter(|(_, newest)| newest.offset >= self.kafka.partition.start)
        {
            match deletions.filter(|it| newest.offset < it.start) {
                Some(deleted) => {
                    too_early.extend((newest.timestamp >= deleted.kept_since).then_some(newest.offset))
                }
                None if may_have_lost_tombstones
                    && (0..2).any(|side| both[side].is_none() && has_grown[side]) => {}
                None => changed.push(newest.offset),
            }
        }
        let changed =
            changed.iter().min().map(|offset| format!("the key of offset {offset} has another last value"));
        Ok(too_early.into_iter().min().map(deleted_too_early).into_iter().chain(changed).collect())
    }
}

impl Keys {
    fn add(&mut self, side: usize, Record { offset, timestamp, key, value, headers }: Record) {
        let headers: Vec<_> = headers.iter().map(|header| (&header.key, &header.value)).collect();
        let last = (value.is_some() || offset >= self.end).then(|| Last {
            offset,
            timestamp,
            hash: self.hasher.hash_one((&value, headers)),
        });
        self.last.entry(self.hasher.hash_one(key)).or_default()[side] = last;
    }

    /// Returns the two sides of each key that differs, and the newer of them.
    fn differing(&self) -> impl Iterator<Item = (&[Option<Last>; 2], Last)> {
        self.last.values().filter(|[theirs, own]| theirs != own).filter_map(|both| {
            let newest =
                both.iter().flatten().max_by_key(|last| last.offset).filter(|last| last.offset < self.end)?;
            Some((both, *newest))
        })
    }
}

fn deleted_too_early(offset: Offset) -> String {
    format!(
        "the copy lacks offset {offset}, which was deleted in Highwater although the topic's retention would keep it"
    )
}
