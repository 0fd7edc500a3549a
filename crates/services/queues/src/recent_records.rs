//! The records of a queue that this node has read recently, in chunks of consecutive records.
//!
//! All queues of a node share one budget. While that is used up, a queue keeps only the chunk that it has read last.
//!
//! In an ordered queue, some keys are far ahead of others, so its consumers need many chunks at once. It keeps those that
//! they have used last, as long as half of the budget is free.

use std::collections::VecDeque;

use bytes::Bytes;
use highwater_broker::{OutboundBudget, OutboundBytes};
use highwater_records::Record;
use highwater_types::Offset;

/// Maximum number of chunks.
const CHUNKS_MAX: usize = 8;
/// The same for an ordered queue. Enough for its whole window of small messages.
const ORDERED_CHUNKS_MAX: usize = 256;
/// Large messages leave fewer chunks, but at least two: the one in use, and the one that was read ahead.
const BYTES_MAX: usize = 8 << 20;
/// Size up to which a chunk gets further records, in bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// Approximate memory that a record needs in addition to its key, value and headers, in bytes.
const RECORD_OVERHEAD_BYTES: usize = 200;

/// Recently read records.
pub(crate) struct RecentRecords {
    budget: OutboundBudget,
    /// The newest chunk comes first.
    chunks: VecDeque<Chunk>,
    is_ordered: bool,
}

/// Consecutive records, at least one.
struct Chunk {
    records: Vec<Record>,
    memory: OutboundBytes,
    /// Whether a consumer has needed one of the records.
    is_used: bool,
}

impl Chunk {
    fn get(&self, offset: Offset) -> Option<&Record> {
        let first = self.records.first()?.offset;
        if offset < first || offset > self.records.last()?.offset {
            return None;
        }
        // Most logs have no gaps, and each step of a search would miss the CPU's cache.
        match self.records.get(offset.0.abs_diff(first.0) as usize) {
            Some(record) if record.offset == offset => Some(record),
            _ => self.records.get(self.records.binary_search_by_key(&offset, |record| record.offset).ok()?),
        }
    }

    /// Returns the offset after the last record.
    fn end(&self) -> Option<Offset> {
        self.records.last().map(|last| last.offset.next())
    }
}

impl RecentRecords {
    pub(crate) fn new(budget: OutboundBudget) -> Self {
        Self { budget, chunks: VecDeque::new(), is_ordered: false }
    }

    pub(crate) fn ordered(self, is_ordered: bool) -> Self {
        Self { is_ordered, ..self }
    }

    /// Adds consecutive records.
    pub(crate) fn add(&mut self, mut records: Vec<Record>) {
        let Some(first) = records.first().map(|first| first.offset) else { return };
        if self.is_ordered {
            // Reads begin anywhere, and would fill the memory with copies.
            let starts = self.chunks.iter().filter_map(|chunk| Some(chunk.records.first()?.offset));
            let known = starts.filter(|start| *start > first).min();
            records.retain(|record| known.is_none_or(|known| record.offset < known));
        }
        let bytes: usize = records.iter().map(size).sum();
        if !self.budget.has_room() {
            self.clear();
        }
        // New records often arrive a few at a time. In chunks of their own, they would soon displace those that consumers
        // need next.
        let before = self
            .chunks
            .iter_mut()
            .find(|chunk| chunk.end() == Some(first) && chunk.memory.bytes() + bytes <= CHUNK_BYTES);
        if let Some(chunk) = before {
            chunk.records.extend(records);
            chunk.memory = self.budget.count(chunk.memory.bytes() + bytes);
            chunk.is_used = false;
            return;
        }
        self.chunks.truncate(if self.is_ordered { ORDERED_CHUNKS_MAX } else { CHUNKS_MAX } - 1);
        self.chunks.push_front(Chunk { records, memory: self.budget.count(bytes), is_used: false });
        while self.chunks.len() > 2
            && (!self.is_ordered || self.budget.held_bytes() > self.budget.capacity_bytes() / 2)
            && self.chunks.iter().map(|chunk| chunk.memory.bytes()).sum::<usize>() > BYTES_MAX
        {
            self.chunks.pop_back();
        }
    }

    /// Returns whether the record is here.
    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.chunks.iter().any(|chunk| chunk.get(offset).is_some())
    }

    /// Returns a record. If it is the first one of its chunk that a consumer needs, also returns the offset after the chunk,
    /// unless the record there is here too.
    pub(crate) fn find(&mut self, offset: Offset) -> Option<(Record, Option<Offset>)> {
        let (record, place) = self
            .chunks
            .iter()
            .enumerate()
            .find_map(|(place, chunk)| Some((chunk.get(offset)?.clone(), place)))?;
        let chunk = &mut self.chunks[place];
        let is_first = !std::mem::replace(&mut chunk.is_used, true);
        let next = chunk.end().filter(|_| is_first);
        if self.is_ordered
            && let Some(used) = self.chunks.remove(place)
        {
            self.chunks.push_front(used);
        }
        Some((record, next.filter(|next| !self.contains(*next))))
    }

    pub(crate) fn clear(&mut self) {
        self.chunks.clear();
    }
}

/// Returns about how much memory a record takes.
pub(crate) fn size(record: &Record) -> usize {
    let bytes = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|header| header.key.len() + bytes(&header.value)).sum();
    bytes(&record.key) + bytes(&record.value) + headers + RECORD_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use highwater_types::TimestampMs;

    use super::*;

    fn records(offsets: std::ops::Range<i64>) -> Vec<Record> {
        let record = |offset| Record {
            offset: Offset(offset),
            timestamp: TimestampMs::NONE,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        offsets.map(record).collect()
    }

    #[test]
    fn new_records_do_not_displace_the_ones_that_a_slow_consumer_needs() {
        let mut recent = RecentRecords::new(OutboundBudget::new(usize::MAX));
        recent.add(records(0..50));
        for offset in 1000..1100 {
            recent.add(records(offset..offset + 1));
        }
        assert!([0, 49, 1000, 1099].into_iter().all(|offset| recent.contains(Offset(offset))));
        assert!([50, 999, 1100].into_iter().all(|offset| !recent.contains(Offset(offset))));
    }

    #[test]
    fn the_records_after_a_chunk_are_needed_once_a_consumer_has_reached_it() {
        let mut recent = RecentRecords::new(OutboundBudget::new(usize::MAX));
        recent.add(records(0..10));
        let mut next = |offset| recent.find(Offset(offset)).expect("it was read").1;
        assert_eq!([next(3), next(4)], [Some(Offset(10)), None]);
        recent.add(records(2000..2010));
        recent.add(records(2010..4000));
        assert_eq!(recent.find(Offset(2000)).expect("it was read").1, None, "they are here already");
        assert!(recent.find(Offset(10)).is_none());
    }

    #[test]
    fn a_queue_keeps_only_its_last_chunk_while_others_use_up_the_budget() {
        let budget = OutboundBudget::new(100 * RECORD_OVERHEAD_BYTES);
        let [mut recent, mut other] = [(); 2].map(|()| RecentRecords::new(budget.clone()));
        recent.add(records(0..10));
        other.add(records(0..100));
        recent.add(records(10..20));
        assert_eq!([0, 10].map(|offset| recent.contains(Offset(offset))), [false, true]);
        drop((recent, other));
        assert_eq!(budget.held_bytes(), 0);
    }

    #[test]
    fn an_ordered_queue_keeps_the_chunks_in_use_within_half_of_the_budget() {
        let budget = OutboundBudget::new(4 * BYTES_MAX);
        let mut recent = RecentRecords::new(budget.clone()).ordered(true);
        for first in (0..100_000).step_by(1000) {
            recent.add(records(first..first + 1000));
            assert!(recent.find(Offset(0)).is_some());
        }
        assert_eq!([1000, 30_000].map(|offset| recent.contains(Offset(offset))), [false, true]);
        assert!(budget.held_bytes() <= 2 * BYTES_MAX);
    }

    #[test]
    fn only_two_huge_messages_are_kept() {
        let (mut recent, value) =
            (RecentRecords::new(OutboundBudget::new(usize::MAX)), Bytes::from(vec![0; BYTES_MAX]));
        for record in records(0..3) {
            recent.add(vec![Record { value: Some(value.clone()), ..record }]);
        }
        assert_eq!([0, 1, 2].map(|offset| recent.contains(Offset(offset))), [false, true, true]);
    }
}
