//! Decides which records are the newest of several partitions, and which partitions must be read to know that. Makes no
//! calls.
//!
//! Within a partition, the offsets give the order. Between partitions, the timestamps do. A producer sets those, so a
//! record can be late: it then counts as being as new as the records shortly before it, and does not hide them.
//!
//! Invariant: a lane's place has passed a matching record only if that record is among the candidates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use highwater_proto::v1;
use highwater_types::{Offset, TimestampMs};
use prost::Message as _;

use crate::read::Page;
use crate::read::page::PAGE_BYTES;
use highwater_gateway::convert::record_format::detach;

/// This many late records in a row keep their place. The oldest records of a window only show which ones are late,
/// and are read again with the next window.
const LATE_RECORDS_MAX: usize = 4;

/// Where a reader stands in a partition. A record has the place at which it is the next one, and the order of the
/// places is that of the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// No unread record counts as newer than this.
    pub(super) time_max: TimestampMs,
    /// The unread records are below this offset.
    pub(super) end: Offset,
    pub(super) partition: u32,
}

/// A page that is being filled.
pub(super) struct Merge {
    lanes: Vec<Lane>,
    /// The newest matches so far.
    candidates: BTreeMap<Place, Candidate>,
    bytes: usize,
    records_max: usize,
}

/// One partition.
struct Lane {
    place: Place,
    log_start: Offset,
    /// Number of records that `place` has passed in this page.
    scanned: u64,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    /// The page has no room for the next record, and so for no older one of any lane.
    Full,
    /// The partition cannot be read now, and must not hold up the others.
    LeftOut,
}

struct Candidate {
    lane: usize,
    scanned_before: u64,
    record: v1::Record,
}

impl Merge {
    /// Each place becomes the lane with its index.
    pub(super) fn new(places: &[Place], records_max: usize) -> Self {
        let lane = |&place| Lane { place, log_start: Offset(0), scanned: 0, state: State::Open };
        Self { lanes: places.iter().map(lane).collect(), candidates: BTreeMap::new(), bytes: 0, records_max }
    }

    /// Keeps a lane within the offsets that can have records.
    pub(super) fn limit(&mut self, lane: usize, readable: Range<Offset>) {
        let lane = &mut self.lanes[lane];
        lane.log_start = readable.start;
        lane.place.end = lane.place.end.min(readable.end);
    }

    pub(super) fn leave_out(&mut self, lane: usize) {
        self.lanes[lane].state = State::LeftOut;
    }

    pub(super) fn unread(&self, lane: usize) -> Range<Offset> {
        self.lanes[lane].unread()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the lanes that can still have a record of this page, the newest first.
    pub(super) fn lanes_to_read(&self, count: usize) -> Vec<usize> {
        let mut lanes: Vec<_> = self.lanes.iter().enumerate().filter(|(_, lane)| lane.is_pending()).collect();
        lanes.sort_unstable_by_key(|(_, lane)| Reverse(lane.place));
        let oldest = self.candidates.keys().next().filter(|_| self.candidates.len() == self.records_max);
        let can_enter = |lane: &Lane| lane.state == State::Open && Some(&lane.place) > oldest;
        lanes.into_iter().take_while(|(_, lane)| can_enter(lane)).map(|(index, _)| index).take(count).collect()
    }

    /// Takes all records from `start` to the lane's place, the newest first. Those without a verdict stay unread.
    pub(super) fn add(&mut self, index: usize, start: Offset, records: Vec<v1::Record>, verdicts: &[bool]) {
        let lane = &self.lanes[index];
        let times: Vec<_> = (0..records.len()).map(|number| time_of(&records[number..])).collect();
        let left_unread = if start > lane.log_start { LATE_RECORDS_MAX.min(records.len() / 2) } else { 0 };
        let count = verdicts.len().min(records.len() - left_unread);
        for ((mut record, &is_match), &time) in records.into_iter().zip(verdicts).zip(&times).take(count) {
            let lane = &mut self.lanes[index];
            if lane.state != State::Open {
                return;
            }
            let offset = Offset(record.offset());
            let place = Place { time_max: time.min(lane.place.time_max), end: offset.next(), ..lane.place };
            assert!(place <= lane.place, "a lane only moves back");
            let scanned_before = lane.scanned;
            lane.place = Place { end: offset, ..place };
            lane.scanned += 1;
            if is_match {
                detach(&mut record);
                self.offer(place, Candidate { lane: index, scanned_before, record });
            }
        }
        let lane = &mut self.lanes[index];
        if count == times.len() && lane.state == State::Open {
            lane.place.end = start;
        }
    }

    /// Fills the page with the candidates that no unread record can be newer than. Returns where the next page begins.
    pub(super) fn finish(mut self, topic: &str, page: &mut Page) -> Vec<Place> {
        let newest_unread = self.lanes.iter().filter(|lane| lane.is_pending()).map(|lane| lane.place).max();
        while self.candidates.keys().next().is_some_and(|&oldest| Some(oldest) < newest_unread) {
            self.give_back_oldest();
        }
        for (Place { partition, .. }, Candidate { record, .. }) in self.candidates.into_iter().rev() {
            let offset = record.offset();
            let v1::Record { key, value, headers, timestamp_ms, .. } = record;
            let topic = topic.to_owned();
            page.records.push(v1::StoredRecord { key, value, headers, timestamp_ms, offset, partition, topic });
        }
        page.has_advanced |= !page.records.is_empty();
        page.scanned = self.lanes.iter().map(|lane| lane.scanned).sum();
        self.lanes.retain(|lane| !lane.unread().is_empty());
        let known = self.lanes.iter().filter(|lane| lane.is_pending());
        page.remaining =
            known.map(|lane| lane.place.end.0.abs_diff(lane.log_start.0)).fold(0, u64::saturating_add);
        page.is_at_end = self.lanes.is_empty();
        self.lanes.into_iter().map(|lane| lane.place).collect()
    }

    fn offer(&mut self, place: Place, candidate: Candidate) {
        self.bytes += candidate.record.encoded_len();
        let earlier = self.candidates.insert(place, candidate);
        assert!(earlier.is_none(), "a place has one record");
        while self.candidates.len() > self.records_max || (self.bytes > PAGE_BYTES && self.candidates.len() > 1)
        {
            self.give_back_oldest();
        }
    }

    /// Makes the oldest candidate the next record of its lane again.
    fn give_back_oldest(&mut self) {
        let (place, candidate) = self.candidates.pop_first().expect("the caller has seen a candidate");
        self.bytes -= candidate.record.encoded_len();
        let lane = &mut self.lanes[candidate.lane];
        assert!(place > lane.place, "a candidate is a record that its lane has passed");
        lane.place = place;
        lane.scanned = candidate.scanned_before;
        if lane.state == State::Open {
            lane.state = State::Full;
        }
    }
}

impl Lane {
    fn unread(&self) -> Range<Offset> {
        self.log_start..self.place.end
    }

    fn is_pending(&self) -> bool {
        self.state != State::LeftOut && !self.unread().is_empty()
    }
}

/// Takes a record followed by its predecessors, and returns the time at which it counts.
fn time_of(records: &[v1::Record]) -> TimestampMs {
    let times = records.iter().take(1 + LATE_RECORDS_MAX).filter_map(|record| record.timestamp_ms);
    TimestampMs(times.max().unwrap_or(-1))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Reads all pages. Each ends after `rounds` rounds, as at a deadline. A record with a value matches.
    fn read_all(logs: &[Vec<v1::Record>], records_max: usize, width: i64, rounds: usize) -> Vec<(u32, i64)> {
        let end = |log: &[v1::Record]| Offset(log.last().map_or(0, |last| last.offset() + 1));
        let place = |(partition, log): (u32, &Vec<_>)| Place {
            time_max: TimestampMs(i64::MAX),
            end: end(log),
            partition,
        };
        let mut places: Vec<Place> = (0..).zip(logs).map(place).collect();
        let mut read = Vec::new();
        let mut scanned = 0;
        while !places.is_empty() {
            let mut merge = Merge::new(&places, records_max);
            for _ in 0..rounds {
                let windows: Vec<_> =
                    merge.lanes_to_read(2).into_iter().map(|lane| (lane, merge.unread(lane).end)).collect();
                for (lane, end) in windows {
                    let window = (end.0 - width).max(0)..end.0;
                    let log = logs[places[lane].partition as usize].iter().rev();
                    let records: Vec<_> =
                        log.filter(|record| window.contains(&record.offset())).cloned().collect();
                    let verdicts: Vec<_> = records.iter().map(|record| record.value.is_some()).collect();
                    merge.add(lane, Offset(window.start), records, &verdicts);
                }
            }
            let mut page = Page::default();
            let next = merge.finish("t", &mut page);
            assert_ne!(next, places, "a page makes progress");
            assert!(page.records.len() <= records_max);
            read.extend(page.records.iter().map(|record| (record.partition, record.offset)));
            scanned += page.scanned;
            places = next;
        }
        assert_eq!(scanned, logs.iter().flatten().count() as u64, "each record counts once");
        read
    }

    fn record(offset: i64, time_ms: i64, is_match: bool) -> v1::Record {
        let value = is_match.then(|| "v".into());
        v1::Record { offset: Some(offset), timestamp_ms: Some(time_ms), value, ..Default::default() }
    }

    /// Logs with gaps between their offsets, and with these steps between their times.
    fn logs(time_steps: Range<i64>) -> impl Strategy<Value = Vec<Vec<v1::Record>>> {
        let log = vec((1..4_i64, time_steps, any::<bool>()), 0..30).prop_map(|steps| {
            let mut last = (-1, 1000);
            let next = |(gap, step_ms, is_match)| {
                last = (last.0 + gap, last.1 + step_ms);
                record(last.0, last.1, is_match)
            };
            steps.into_iter().map(next).collect()
        });
        vec(log, 1..6)
    }

    /// Returns the matches of all logs, the newest first.
    fn by_time(logs: &[Vec<v1::Record>]) -> Vec<(u32, i64)> {
        let mut all = Vec::new();
        for (partition, log) in (0..).zip(logs) {
            let matches = log.iter().filter(|record| record.value.is_some());
            all.extend(matches.map(|record| (record.timestamp_ms, record.offset(), partition)));
        }
        all.sort_unstable();
        all.into_iter().rev().map(|(_, offset, partition)| (partition, offset)).collect()
    }

    proptest! {
        #[test]
        fn the_pages_have_all_matches_by_time(logs in logs(0..5), limit in 1..20_usize, width in 1..30_i64, rounds in 1..5_usize) {
            prop_assert_eq!(read_all(&logs, limit, width, rounds), by_time(&logs));
        }

        #[test]
        fn clocks_that_jump_lose_and_repeat_no_record(logs in logs(-30..30), limit in 1..20_usize, width in 1..30_i64, rounds in 1..5_usize) {
            let mut read = read_all(&logs, limit, width, rounds);
            read.sort_by_key(|(partition, _)| *partition);
            let mut all = by_time(&logs);
            all.sort_by_key(|&(partition, offset)| (partition, Reverse(offset)));
            prop_assert_eq!(read, all);
        }
    }

    #[test]
    fn late_records_do_not_hide_the_new_ones_before_them() {
        let time_ms = |offset| if offset % 10 >= 7 { 0 } else { 1000 + offset };
        let busy = (0..40).map(|offset| record(offset, time_ms(offset), true)).collect();
        let read = read_all(&[busy, vec![record(0, 500, true)]], 7, 12, 3);
        assert_eq!(read.last(), Some(&(1, 0)));
    }

    #[test]
    fn a_time_in_the_future_does_not_make_the_old_records_after_it_new() {
        let dormant =
            (0..20).map(|offset| record(offset, if offset == 5 { i64::MAX } else { 0 }, true)).collect();
        assert_eq!(read_all(&[dormant, vec![record(0, 500, true)]], 7, 30, 3)[0], (1, 0));
    }
}
