//! The run table, which maps the Raft index of a batch to the batch's offset and its position in a segment. It
//! does no I/O.
//!
//! A run is a sequence of batches with consecutive Raft indexes, in one term and one segment. The nth batch
//! of a run therefore has the run's nth Raft index. A new run starts with each term, with each segment, and
//! after each Raft entry that is not a batch.
//!
//! Invariants for a run `a` that precedes a run `b`:
//! - `a.last_index() < b.first_index`, `a.term ≤ b.term`, `a.first_offset < b.first_offset`.
//! - Within a segment, `a.ordinal + a.batches == b.ordinal` and `a.position < b.position`.
//! - A run ends at the offset where the next one starts, and the last run ends at `next_offset` (exclusive).
//! - Runs are never empty.

use highwater_types::{FilePosition, LeaderEpoch, Offset, RaftIndex, Term, mutant};

use super::manifest::RunRecord;

/// A maximal sequence of batches with consecutive Raft indexes, in one term and one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// Raft index of the first batch.
    pub first_index: RaftIndex,
    /// Term shared by all batches.
    pub term: Term,
    /// Base offset of the first batch.
    pub first_offset: Offset,
    /// Base offset of the segment that contains the run.
    pub segment: Offset,
    /// Position of the first batch in the segment's file.
    pub position: FilePosition,
    /// Number of preceding batches in the segment.
    pub ordinal: u32,
    /// Number of batches in the run. At least 1.
    pub batches: u32,
}

impl Run {
    /// Returns the Raft index of the last batch.
    #[must_use]
    pub fn last_index(&self) -> RaftIndex {
        RaftIndex(self.first_index.0 + u64::from(self.batches) - 1)
    }

    /// Returns the term as a leader epoch, which is how batch headers store it.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch::from(self.term)
    }
}

/// A batch to add to the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunBatch {
    /// Raft index of the batch.
    pub index: RaftIndex,
    /// Term of the batch.
    pub term: Term,
    /// Base offset of the batch.
    pub base_offset: Offset,
    /// Offset after the batch's last record.
    pub next_offset: Offset,
    /// Base offset of the batch's segment.
    pub segment: Offset,
    /// Position of the batch in the segment's file.
    pub position: FilePosition,
}

/// Location of a batch, looked up by Raft index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocatedBatch {
    /// Run that contains the batch.
    pub run: Run,
    /// Number of preceding batches in the segment.
    pub ordinal: u32,
}

/// The runs of one partition. The table also remembers the Raft index and term of the last batch, even after
/// that batch's run has been dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunTable {
    runs: Vec<Run>,
    next_offset: Offset,
    last: Option<(RaftIndex, Term)>,
}

impl RunTable {
    /// Creates an empty table that starts at offset `start`.
    #[must_use]
    pub fn new(start: Offset) -> Self {
        Self { runs: Vec::new(), next_offset: start, last: None }
    }

    /// Creates a table from the runs in a manifest. Returns a description of the problem if they are
    /// inconsistent.
    pub(crate) fn from_records(
        records: &[RunRecord],
        next_offset: Offset,
        last: Option<(RaftIndex, Term)>,
    ) -> Result<Self, &'static str> {
        let runs: Vec<Run> = records.iter().map(RunRecord::to_run).collect();
        for run in &runs {
            if run.batches == 0 {
                return Err("a run is empty");
            }
            if i32::try_from(run.term.0).is_err() {
                return Err("a run's term is beyond 31 bits");
            }
            if run.first_index.0.checked_add(u64::from(run.batches)).is_none()
                || run.ordinal.checked_add(run.batches).is_none()
            {
                return Err("a run is too long");
            }
        }
        for pair in runs.windows(2) {
            check_order(&pair[0], &pair[1])?;
        }
        if let Some(run) = runs.last() {
            if run.first_offset >= next_offset {
                return Err("a run starts beyond the end");
            }
            if last != Some((run.last_index(), run.term)) {
                return Err("the last entry is not the last run's");
            }
        }
        Ok(Self { runs, next_offset, last })
    }

    /// Returns the offset after the last batch.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Returns the Raft index of the last batch ever added, even if its run has been dropped.
    #[must_use]
    pub fn last_index(&self) -> Option<RaftIndex> {
        self.last.map(|(index, _)| index)
    }

    /// Returns the Raft index and term of the last batch ever added, even if its run has been dropped.
    #[must_use]
    pub fn last_entry(&self) -> Option<(RaftIndex, Term)> {
        self.last
    }

    /// Returns all runs, in order.
    #[must_use]
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the runs of one segment, in order.
    #[must_use]
    pub fn runs_in(&self, segment: Offset) -> &[Run] {
        let from = self.runs.partition_point(|run| run.segment < segment);
        let to = self.runs.partition_point(|run| run.segment <= segment);
        &self.runs[from..to]
    }

    /// Returns whether a batch with this offset, index and term can be added after the last one.
    #[must_use]
    pub fn accepts(&self, base_offset: Offset, index: RaftIndex, term: Term) -> bool {
        base_offset == self.next_offset
            && self.last.is_none_or(|(last_index, last_term)| index > last_index && term >= last_term)
    }

    /// Adds the next batch.
    ///
    /// # Panics
    /// Panics if the batch does not follow the last one.
    pub fn push(&mut self, batch: RunBatch) {
        assert!(
            self.accepts(batch.base_offset, batch.index, batch.term),
            "batch {batch:?} does not follow {:?} at {}",
            self.last,
            self.next_offset
        );
        assert!(batch.base_offset < batch.next_offset, "batch {batch:?} holds no offset");
        self.next_offset = batch.next_offset;
        self.last = Some((batch.index, batch.term));
        let ordinal = match self.runs.last_mut() {
            Some(run) if run.segment == batch.segment => {
                if run.term == batch.term && run.last_index().next() == batch.index {
                    run.batches += 1;
                    return;
                }
                run.ordinal + run.batches
            }
            _ => 0,
        };
        let run = Run {
            first_index: batch.index,
            term: batch.term,
            first_offset: batch.base_offset,
            segment: batch.segment,
            position: batch.position,
            ordinal,
            batches: 1,
        };
        if let Some(previous) = self.runs.last() {
            assert_eq!(check_order(previous, &run), Ok(()), "{run:?} does not follow {previous:?}");
        }
        self.runs.push(run);
    }

    /// Returns the term of the batch that contains `offset`.
    #[must_use]
    pub fn term_at(&self, offset: Offset) -> Option<Term> {
        if offset >= self.next_offset {
            return None;
        }
        let after = self.runs.partition_point(|run| run.first_offset <= offset);
        self.runs[..after].last().map(|run| run.term)
    }

    /// Returns the location of the batch with this Raft index. Returns `None` if the entry is not a batch or
    /// its run has been dropped.
    #[must_use]
    pub fn locate(&self, index: RaftIndex) -> Option<LocatedBatch> {
        let after = self.runs.partition_point(|run| run.first_index <= index);
        let run = *self.runs[..after].last()?;
        let nth = u32::try_from(index.0 - run.first_index.0).ok().filter(|nth| *nth < run.batches)?;
        Some(LocatedBatch { run, ordinal: run.ordinal + nth + u32::from(mutant!(IndexOffByOne)) })
    }

    /// Returns the first Raft index at or after `index` that belongs to a batch in this table.
    #[must_use]
    pub fn next_batch_index(&self, index: RaftIndex) -> Option<RaftIndex> {
        let from = self.runs.partition_point(|run| run.last_index() < index);
        self.runs.get(from).map(|run| run.first_index.max(index))
    }

    /// Returns the highest term in the table that is at most `term`, and the offset after that term's last
    /// batch (KIP-320). Returns `None` if all terms in the table are higher. The answer then depends on the log
    /// start, which only the caller knows.
    #[must_use]
    pub fn end_offset_for_term(&self, term: Term) -> Option<(Term, Offset)> {
        let after = self.runs.partition_point(|run| run.term <= term);
        let run = self.runs[..after].last()?;
        let end = self.runs.get(after).map_or(self.next_offset, |next| next.first_offset);
        Some((run.term, end))
    }

    /// Drops the runs that end at or before `offset`.
    pub fn drop_before(&mut self, offset: Offset) {
        if offset >= self.next_offset {
            self.runs.clear();
            return;
        }
        let after = self.runs.partition_point(|run| run.first_offset <= offset);
        self.runs.drain(..after.saturating_sub(1));
    }

    /// Converts all runs to manifest records.
    pub(crate) fn to_records(&self) -> Vec<RunRecord> {
        self.runs.iter().map(RunRecord::from_run).collect()
    }
}

/// Checks that `b` can follow `a`.
fn check_order(a: &Run, b: &Run) -> Result<(), &'static str> {
    if a.last_index() >= b.first_index || a.term > b.term || a.first_offset >= b.first_offset {
        return Err("runs are out of order");
    }
    let continues = a.segment == b.segment && a.ordinal + a.batches == b.ordinal && a.position < b.position;
    let starts = a.segment < b.segment && b.ordinal == 0 && b.position == FilePosition::ZERO;
    if continues || starts { Ok(()) } else { Err("runs do not fit their segments") }
}
