//! What a partition knows about transactions: which are open, which batches and markers it may still accept, and where aborted
//! records are. No clock and no I/O.
//!
//! Invariants:
//! - `open` has the first offset of each producer's open transaction, and `last_markers` that of its last marker.
//! - A producer's admission is after its last marker.
//! - An aborted transaction is in `long_aborts`, or its marker follows its first batch within [`SHORT_BYTES_MAX`] (T5).

mod snapshot;

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_records::{AbortedTransactions, BatchHeader};
use highwater_types::limits::PRODUCERS_PER_PARTITION_MAX;
use highwater_types::{Marker, Offset, ProducerEpoch, ProducerId, TransactionNumber, mutant};

pub(crate) use snapshot::TransactionsMessage;

/// A reader finds the marker of a shorter transaction in the log. A program that aborts all day therefore needs no memory.
pub(crate) const SHORT_BYTES_MAX: u64 = 512 << 10;

/// The transactions of one replica. Public for the model check.
#[derive(Debug, Clone, Default, Hash)]
pub struct TransactionState {
    producers: BTreeMap<ProducerId, Entry>,
    open: BTreeMap<Offset, ProducerId>,
    /// The last marker of each producer, so that the longest idle one can be forgotten.
    last_markers: BTreeMap<Offset, ProducerId>,
    pub(crate) long_aborts: AbortedTransactions,
    /// Spans the records of all other aborted transactions.
    pub(crate) short_aborts: Range<Offset>,
    /// Nothing is known about older records.
    pub(crate) log_start: Offset,
    /// The offset after the last record that is neither a marker, aborted nor open. `None` before the first transaction.
    pub(crate) records_end: Option<Offset>,
    /// The size of the batches that this replica has applied. Only differences matter.
    applied_bytes: u64,
}

#[derive(Debug, Clone, Copy, Default, Hash)]
struct Entry {
    open: Option<Open>,
    /// The newest transaction whose marker is in the log.
    ended: TransactionNumber,
    last_marker: Option<Offset>,
    /// What the coordinator has told this node. Not replicated, so a new leader asks again.
    admission: Option<Admission>,
    /// Like `ended`, but also counts a marker that is only proposed. Its decision is durable, whatever becomes of the proposal.
    decided: TransactionNumber,
}

/// Lets the batches of one epoch in, until the marker with this number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Admission {
    epoch: ProducerEpoch,
    number: TransactionNumber,
}

#[derive(Debug, Clone, Copy, Hash)]
struct Open {
    epoch: ProducerEpoch,
    first: Offset,
    /// The offset after its last record so far.
    next: Offset,
    /// Bytes of the log before the first batch. Unknown after a snapshot.
    position: Option<u64>,
}

/// A transaction that has records in a partition, and no marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenTransaction {
    /// Also names the coordinator.
    pub producer: ProducerId,
    /// The epoch in its batches.
    pub epoch: ProducerEpoch,
    /// Readers of committed records wait here.
    pub first_offset: Offset,
    /// A new admission makes the value differ, so that the transaction is not aborted as an orphan.
    admission: Option<Admission>,
}

/// What becomes of a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerVerdict {
    /// It must be appended before any further batch.
    New,
    /// It is confirmed without a write.
    Repeated,
    /// The partition has an open transaction, but no number to compare with. Ask the coordinator, and `admit` its answer.
    Unverified,
}

impl TransactionState {
    /// Applies a committed batch. Call this for each one from the first transactional batch on.
    pub fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        let offset = header.base_offset;
        let next = header.next_offset();
        self.records_end.get_or_insert(offset);
        if let Some(marker) = marker {
            self.apply_marker(marker, offset);
        } else if header.attributes.is_transactional() {
            let new =
                Open { epoch: header.producer_epoch, first: offset, next, position: Some(self.applied_bytes) };
            let open = self.producers.entry(header.producer_id).or_default().open.get_or_insert(new);
            open.next = next;
            self.open.insert(open.first, header.producer_id);
        } else {
            self.records_end = Some(next);
        }
        self.applied_bytes += header.size_in_bytes as u64;
    }

    fn apply_marker(&mut self, marker: Marker, offset: Offset) {
        let entry = self.producers.entry(marker.producer).or_default();
        entry.decide(marker.number);
        if marker.number.is_after(entry.ended) {
            entry.ended = marker.number;
        }
        if let Some(earlier) = entry.last_marker.replace(offset) {
            self.last_markers.remove(&earlier);
        }
        self.last_markers.insert(offset, marker.producer);
        if let Some(open) = entry.open.take() {
            self.open.remove(&open.first);
            if marker.is_commit {
                self.records_end = self.records_end.max(Some(open.next));
            } else {
                self.note_abort(marker.producer, open, offset);
            }
        }
        if self.last_markers.len() > PRODUCERS_PER_PARTITION_MAX {
            self.forget_longest_idle();
        }
    }

    /// Remembers a long transaction by itself, and a short one only as a part of one span (T5).
    fn note_abort(&mut self, producer: ProducerId, open: Open, marker: Offset) {
        let is_short = open.position.is_some_and(|position| self.applied_bytes - position <= SHORT_BYTES_MAX);
        if !is_short {
            self.long_aborts.insert(producer, open.first..marker);
        } else if self.short_aborts.is_empty() {
            self.short_aborts = open.first..marker;
        } else {
            self.short_aborts = open.first.min(self.short_aborts.start)..marker;
        }
    }

    /// Notes that the coordinator has enlisted the partition. Has no effect if the marker has overtaken this news (T1).
    pub fn admit(&mut self, producer: ProducerId, epoch: ProducerEpoch, number: TransactionNumber) {
        let entry = self.producers.entry(producer).or_default();
        if number.is_after(entry.newest()) || mutant!(LateBatchAdmitted) {
            entry.admission = Some(Admission { epoch, number });
        }
    }

    /// Returns whether a batch may be appended now, because its marker is certain to follow.
    pub fn admits(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producers.get(&producer).is_some_and(|entry| {
            entry.admission.is_some_and(|admission| admission.epoch == epoch)
                && entry.open.is_none_or(|open| open.epoch == epoch)
        })
    }

    /// Decides about a coordinator's marker. From now on, its transaction gets no further batch.
    pub fn check_marker(&mut self, marker: Marker) -> MarkerVerdict {
        let entry = self.producers.entry(marker.producer).or_default();
        let newest = entry.newest();
        let is_late = !marker.number.is_after(entry.ended) || newest.is_after(marker.number);
        if is_late && !mutant!(LateMarkerWritten) {
            return MarkerVerdict::Repeated;
        }
        if entry.open.is_some() && newest == TransactionNumber::NONE {
            return MarkerVerdict::Unverified;
        }
        entry.decide(marker.number);
        assert!(entry.admission.is_none() || mutant!(LateMarkerWritten), "a batch could follow {marker:?}");
        MarkerVerdict::New
    }

    /// Returns the marker for a transaction that its coordinator does not know, unless something has happened to it since.
    pub(crate) fn abort_orphan(&mut self, orphan: OpenTransaction) -> Option<Marker> {
        if self.open_of(orphan.producer) != Some(orphan) {
            return None;
        }
        self.producers.get_mut(&orphan.producer)?.admission = None;
        Some(Marker {
            producer: orphan.producer,
            epoch: orphan.epoch,
            number: TransactionNumber::NONE,
            is_commit: false,
        })
    }

    /// Returns the open transactions, oldest first.
    pub fn open(&self) -> impl Iterator<Item = OpenTransaction> {
        self.open.iter().map(|(first, producer)| {
            let open = self.open_of(*producer).expect("`open` names only producers with an open transaction");
            assert_eq!(open.first_offset, *first, "readers would stop at the wrong offset for {producer}");
            open
        })
    }

    pub(crate) fn open_of(&self, producer: ProducerId) -> Option<OpenTransaction> {
        let Entry { open, admission, .. } = *self.producers.get(&producer)?;
        open.map(|open| OpenTransaction { producer, epoch: open.epoch, first_offset: open.first, admission })
    }

    /// Forgets the producers whose last marker is below an offset.
    pub(crate) fn forget_before(&mut self, offset: Offset) {
        while self.last_markers.first_key_value().is_some_and(|(marker, _)| *marker < offset) {
            self.forget_longest_idle();
        }
    }

    /// Forgets the numbers of ended transactions. In another cluster, the same ids belong to other producers.
    pub(crate) fn prepare_restore(&mut self, log_start: Offset) {
        self.log_start = log_start;
        self.last_markers.clear();
        self.producers.retain(|_, entry| entry.open.is_some());
        for entry in self.producers.values_mut() {
            *entry = Entry { open: entry.open, ..Entry::default() };
        }
    }

    fn forget_longest_idle(&mut self) {
        let (marker, producer) = self.last_markers.pop_first().expect("there is a marker");
        let entry = &self.producers[&producer];
        assert_eq!(entry.last_marker, Some(marker), "`last_markers` is outdated for {producer}");
        if entry.open.is_none() && entry.admission.is_none() && entry.decided == entry.ended {
            self.producers.remove(&producer);
        }
    }
}

impl Entry {
    /// Returns the newest transaction that this node has heard of.
    fn newest(&self) -> TransactionNumber {
        self.admission.map_or(self.decided, |admission| admission.number)
    }

    /// Notes that a transaction has an outcome, which ends its admission and any earlier one.
    fn decide(&mut self, number: TransactionNumber) {
        if number.is_after(self.decided) {
            self.decided = number;
        }
        self.admission.take_if(|admission| !admission.number.is_after(number));
    }
}
