//! History of all records in a test run: what producers sent, which responses they got, and what consumers
//! read.
//!
//! `P` is the type of partition names, such as `orders-3`. These names appear in the descriptions of
//! violations.
//!
//! The caller must report events in causal order. For example, it must report a record before sending it, and
//! a deletion before requesting it.

mod partition;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;

use highwater_types::Offset;

use crate::{RecordId, Report, Violation};
use partition::Partition;

/// A consumer, or anything else that reads a partition sequentially. Each reader is checked separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    /// Kind of reader, such as `consumer`.
    pub name: &'static str,
    /// Distinguishes readers of the same kind.
    pub number: u32,
}

impl fmt::Display for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.number)
    }
}

/// A batch that a reader received from a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadBatch {
    /// The records with their offsets. `None` stands for a record that no producer sent.
    pub records: Vec<(Offset, Option<RecordId>)>,
    /// Offset from which the reader continues.
    pub next_offset: Offset,
    /// High watermark received with the records.
    pub high_watermark: Offset,
}

/// Lowest high watermark and log start offset that the cluster may still report for a partition. Get these
/// values before querying the cluster, because concurrent responses can raise them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Floor {
    /// All records below this offset are known to be committed.
    pub high_watermark: Offset,
    /// Highest log start offset reported so far.
    pub log_start: Offset,
}

/// Number of records by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordStats {
    /// Acknowledged records.
    pub acknowledged: u64,
    /// Rejected records, which must not be stored.
    pub refused: u64,
    /// Records that may or may not be stored, because the producer got no conclusive response.
    pub unknown: u64,
    /// Distinct records read.
    pub read: u64,
    /// Duplicates of records from producers that are not idempotent. They do not violate a guarantee.
    pub repeated: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The producer got no response, so the record may or may not be stored.
    Unknown,
    Acknowledged,
    Refused,
}

struct Sent<P> {
    partition: P,
    is_idempotent: bool,
    /// How many times the producer had restarted before it sent the record.
    session: u32,
    outcome: Outcome,
    /// Lowest offset at which the record was acknowledged or read.
    lowest: Option<Offset>,
}

/// Checks the guarantees for records. See the [crate](crate) documentation for a list.
pub struct History<P> {
    sent: BTreeMap<RecordId, Sent<P>>,
    sessions: BTreeMap<u32, u32>,
    partitions: BTreeMap<P, Partition>,
    repeated: u64,
    report: Report,
}

impl<P> Default for History<P> {
    fn default() -> Self {
        Self {
            sent: BTreeMap::new(),
            sessions: BTreeMap::new(),
            partitions: BTreeMap::new(),
            repeated: 0,
            report: Report::default(),
        }
    }
}

impl<P: Ord + Clone + fmt::Display> History<P> {
    /// Adds a record that a producer is about to send. Until its outcome is reported, the record may or may not
    /// be stored.
    pub fn sending(&mut self, record: RecordId, partition: &P, is_idempotent: bool) {
        let session = self.sessions.get(&record.producer).copied().unwrap_or_default();
        let sent = Sent {
            partition: partition.clone(),
            is_idempotent,
            session,
            outcome: Outcome::Unknown,
            lowest: None,
        };
        self.sent.insert(record, sent);
    }

    /// Marks a producer as restarted. The producer keeps its number. A record whose outcome was unknown at the
    /// restart may still be stored, even after records that the producer sends later.
    pub fn producer_restarted(&mut self, producer: u32) {
        *self.sessions.entry(producer).or_default() += 1;
    }

    /// Marks a record as acknowledged.
    pub fn acknowledged(&mut self, record: RecordId, offset: Offset) {
        let Some(sent) = self.sent.get_mut(&record) else { return };
        sent.outcome = Outcome::Acknowledged;
        let partition = sent.partition.clone();
        if self.is_at(record, &partition, offset, "acknowledged") {
            self.partition(&partition).acknowledge(offset);
        }
    }

    /// Marks a record as rejected. The cluster must never store it.
    pub fn refused(&mut self, record: RecordId) {
        let Some(sent) = self.sent.get_mut(&record) else { return };
        sent.outcome = Outcome::Refused;
        if let Some(offset) = sent.lowest {
            let partition = sent.partition.clone();
            self.found(
                Violation::RefusedButStored,
                &partition,
                offset,
                format!("{record} was read, then refused"),
            );
        }
    }

    /// Call this before deleting all records whose offsets are lower than `below`. From then on, their absence
    /// is not a violation.
    pub fn deleting(&mut self, partition: &P, below: Offset) {
        self.partition(partition).deletable(below);
    }

    /// Call this if retention can delete records from the partition at any time. After this call,
    /// [`History::check_complete_read`] and [`History::finish`] ignore missing records below the highest
    /// reported log start offset.
    pub fn retention_is_on(&mut self, partition: &P) {
        self.partition(partition).has_retention = true;
    }

    /// Returns the offset below which records may be missing, because their deletion was requested.
    pub fn deletable_below(&self, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, Partition::deletable_below)
    }

    /// Sets the offset from which a reader starts or restarts.
    pub fn starts_reading(&mut self, reader: Reader, partition: &P, offset: Offset) {
        self.partition(partition).reader(reader).start_at(offset);
    }

    /// Checks a batch that a reader received, and stores its records. Readers start at offset 0 unless
    /// [`History::starts_reading`] is called.
    pub fn read(&mut self, reader: Reader, partition: &P, batch: &ReadBatch) {
        for &(offset, record) in &batch.records {
            self.advance(reader, partition, offset, offset.next());
            let Some(record) = record else {
                self.found(Violation::Corrupted, partition, offset, "has bytes that nobody sent".to_owned());
                continue;
            };
            let Some(sent) = self.sent.get(&record).filter(|sent| sent.partition == *partition) else {
                self.found(
                    Violation::Corrupted,
                    partition,
                    offset,
                    format!("has {record}, which was not sent there"),
                );
                continue;
            };
            let is_refused = sent.outcome == Outcome::Refused;
            if !self.is_at(record, partition, offset, "read") {
                continue;
            }
            let is_new = self.partition(partition).read(reader, offset);
            if is_new && is_refused {
                let what = format!("has {record}, whose producer was told that it is not stored");
                self.found(Violation::RefusedButStored, partition, offset, what);
            }
        }
        self.advance(reader, partition, batch.next_offset, batch.next_offset);
        let least = self.partition(partition).reader(reader).raise_high_watermark(batch.high_watermark);
        if batch.high_watermark < least {
            let what = format!("is the high watermark that {reader} was told, after {least}");
            self.found(Violation::HighWatermarkWentBack, partition, batch.high_watermark, what);
        }
    }

    /// Returns the next offset expected by a reader.
    pub fn position(&self, reader: Reader, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, |known| known.position(reader))
    }

    /// Returns the offset after the last acknowledged record.
    pub fn acknowledged_end(&self, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, Partition::acknowledged_end)
    }

    /// Returns the offset after the last record that was acknowledged or read.
    pub fn committed_end(&self, partition: &P) -> Offset {
        self.partitions.get(partition).map_or(Offset::ZERO, Partition::committed_end)
    }

    /// Returns the lowest values that the cluster is allowed to report when it is queried after this call.
    pub fn floor(&self, partition: &P) -> Floor {
        self.partitions.get(partition).map(Partition::floor).unwrap_or_default()
    }

    /// Checks and stores a high watermark that the cluster reported. `floor` is the value that
    /// [`History::floor`] returned before the cluster was queried.
    pub fn high_watermark_reported(&mut self, partition: &P, reported: Offset, floor: Floor) {
        if reported < floor.high_watermark {
            let what =
                format!("was reported as the high watermark, {} was committed before", floor.high_watermark);
            self.found(Violation::HighWatermarkWentBack, partition, reported, what);
        }
        self.partition(partition).raise_high_watermark(reported);
    }

    /// Checks and stores a log start offset that the cluster reported. `floor` is the value that
    /// [`History::floor`] returned before the cluster was queried.
    pub fn log_start_reported(&mut self, partition: &P, reported: Offset, floor: Floor) {
        if reported < floor.log_start {
            let what = format!("was reported as the log start, it was {} before", floor.log_start);
            self.found(Violation::LogStartWentBack, partition, reported, what);
        }
        self.partition(partition).raise_log_start(reported);
    }

    /// Returns the highest log start offset reported so far.
    pub fn log_start(&self, partition: &P) -> Offset {
        self.floor(partition).log_start
    }

    /// Checks that a reader has received every record that was acknowledged or read earlier and has not been
    /// deleted. Call this only after all records have been sent and the reader has read the whole partition
    /// from the start.
    pub fn check_complete_read(&mut self, reader: Reader, partition: &P) {
        let Some(known) = self.partitions.get(partition) else { return };
        for missing in known.missing_from(reader) {
            let (violation, event) = match missing.is_acknowledged {
                true => (Violation::Lost, "acknowledged"),
                false => (Violation::Vanished, "read"),
            };
            let what = format!("had {}, which was {event} and is not there", missing.record);
            self.report.add(violation, place(partition, missing.offset, &what));
        }
    }

    /// Runs the checks that need the outcomes of all records and deletions. Checks that the records of each
    /// producer are in order. In partitions with retention, also finds records that readers skipped.
    pub fn finish(&mut self) {
        let mut found = Vec::new();
        for (partition, known) in &self.partitions {
            // For each producer: its highest record number so far, and the session in which that record was
            // sent.
            let mut newest: BTreeMap<u32, (u64, u32)> = BTreeMap::new();
            for (offset, record) in known.records() {
                // Only the first copy of a record must be in order.
                let Some(sent) = self.sent.get(&record).filter(|sent| sent.lowest == Some(offset)) else {
                    continue;
                };
                match newest.entry(record.producer) {
                    Entry::Occupied(newest) if newest.get().0 > record.number => {
                        let (number, session) = *newest.get();
                        let may_be_late = !sent.is_idempotent || sent.session < session;
                        if sent.outcome != Outcome::Unknown || !may_be_late {
                            let what = format!("has {record}, behind its record {number}");
                            found.push((Violation::Reordered, place(partition, offset, &what)));
                        }
                    }
                    Entry::Occupied(mut newest) => _ = newest.insert((record.number, sent.session)),
                    Entry::Vacant(empty) => _ = empty.insert((record.number, sent.session)),
                }
            }
            for (reader, from, to) in known.skipped() {
                let what = format!("and what follows were not given to {reader}, which continued at {to}");
                found.push((Violation::Skipped, place(partition, from, &what)));
            }
        }
        found.into_iter().for_each(|(violation, what)| self.report.add(violation, what));
    }

    /// Adds a violation detected by the caller.
    pub fn add(&mut self, violation: Violation, what: String) {
        self.report.add(violation, what);
    }

    /// Returns the violations detected so far.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns the number of records so far, by outcome.
    pub fn stats(&self) -> RecordStats {
        let mut stats = RecordStats { repeated: self.repeated, ..RecordStats::default() };
        for sent in self.sent.values() {
            match sent.outcome {
                Outcome::Acknowledged => stats.acknowledged += 1,
                Outcome::Refused => stats.refused += 1,
                Outcome::Unknown => stats.unknown += 1,
            }
        }
        stats.read = self.partitions.values().map(Partition::records_read).sum();
        stats
    }

    /// Advances a reader past a record or to the end of a batch.
    fn advance(&mut self, reader: Reader, partition: &P, offset: Offset, next: Offset) {
        let known = self.partition(partition);
        let (has_retention, deletable_below) = (known.has_retention, known.deletable_below());
        let reading = known.reader(reader);
        let expected = reading.advance(next);
        if offset < expected {
            let what = format!("was given to {reader}, which expected {expected}");
            self.found(Violation::ReaderWentBack, partition, offset, what);
        } else if offset > expected && has_retention {
            reading.skip(expected, offset);
        } else if offset > expected && offset > deletable_below {
            let what = format!("and what follows were not given to {reader}, which continued at {offset}");
            self.found(Violation::Skipped, partition, expected, what);
        }
    }

    /// Adds a record at an offset. Returns false if a different record is already there.
    fn is_at(&mut self, record: RecordId, partition: &P, offset: Offset, event: &str) -> bool {
        let there = self.partition(partition).insert(offset, record);
        if there.record != record {
            let what = format!("had {}, and {record} was {event} there", there.record);
            self.found(Violation::OffsetConflict, partition, offset, what);
            return false;
        }
        let Some(sent) = self.sent.get_mut(&record).filter(|_| there.is_new) else { return true };
        let other = sent.lowest;
        sent.lowest = Some(other.map_or(offset, |other| other.min(offset)));
        match other {
            Some(other) if sent.is_idempotent => {
                self.found(
                    Violation::Duplicated,
                    partition,
                    offset,
                    format!("has {record}, which is at {other} too"),
                );
            }
            Some(_) => self.repeated += 1,
            None => {}
        }
        true
    }

    fn partition(&mut self, partition: &P) -> &mut Partition {
        if !self.partitions.contains_key(partition) {
            self.partitions.insert(partition.clone(), Partition::default());
        }
        self.partitions.get_mut(partition).expect("it was just inserted")
    }

    fn found(&mut self, violation: Violation, partition: &P, offset: Offset, what: String) {
        self.report.add(violation, place(partition, offset, &what));
    }
}

fn place(partition: &impl fmt::Display, offset: Offset, what: &str) -> String {
    format!("{partition}: offset {offset} {what}")
}

#[cfg(test)]
mod tests;
