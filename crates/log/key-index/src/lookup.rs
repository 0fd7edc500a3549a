//! A question to the index, and how the entries of runs or of the log answer it.

use std::ops::Range;
use std::sync::Arc;

use highwater_types::Offset;

use crate::{KeyEntry, KeyHash, KeyRun};

/// A question to the index.
#[derive(Debug, Clone)]
pub struct Lookup {
    /// Of the wanted keys, sorted.
    pub hashes: Arc<[KeyHash]>,
    /// Not empty.
    pub offsets: Range<Offset>,
    /// Where the search begins.
    pub direction: Direction,
    /// The number of candidates that would be enough. At least 1.
    pub limit: usize,
}

/// The end of a range at which a search begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// At the oldest record.
    Forward,
    /// At the newest record.
    Backward,
}

/// No other offset in `covered` has a wanted key.
pub struct Candidates {
    /// Sorted.
    pub offsets: Vec<Offset>,
    /// The part of the wanted offsets at which the search begins. It can be empty: then ask again.
    pub covered: Range<Offset>,
    /// How much of the log was read for this lookup alone.
    pub examined_bytes: usize,
}

impl Lookup {
    /// Returns the offset at which the search begins.
    pub fn nearest(&self) -> Offset {
        if self.direction == Direction::Forward { self.offsets.start } else { self.offsets.end.plus(-1) }
    }

    /// Returns a result that makes the caller ask again.
    pub fn unanswered(&self) -> Candidates {
        let edge = if self.direction == Direction::Forward { self.offsets.start } else { self.offsets.end };
        Candidates { offsets: Vec::new(), covered: edge..edge, examined_bytes: 0 }
    }

    /// `runs` are in the order of the search, which ends at their first gap.
    ///
    /// # Errors
    /// Returns the first error of `find`.
    pub fn in_runs<E>(
        &self,
        runs: &[KeyRun],
        find: impl Fn(&KeyRun) -> Result<Vec<Offset>, E>,
    ) -> Result<Candidates, E> {
        let Candidates { offsets: mut found, mut covered, .. } = self.unanswered();
        for run in runs {
            let Range { start, end } = run.offsets();
            if found.len() >= self.limit || start > covered.end || end < covered.start {
                break;
            }
            found.extend(find(run)?);
            covered = covered.start.min(start)..covered.end.max(end);
        }
        Ok(self.answer(found, covered, 0))
    }

    /// Returns whether a key is wanted.
    pub fn has(&self, hash: KeyHash) -> bool {
        match &*self.hashes {
            [only] => *only == hash,
            hashes => hashes.binary_search(&hash).is_ok(),
        }
    }

    /// `entries` are in the order of their offsets, and contain the wanted keys in `covered`.
    pub fn among(&self, entries: &[KeyEntry], covered: Range<Offset>, examined_bytes: usize) -> Candidates {
        let later = &entries[entries.partition_point(|entry| entry.offset < self.offsets.start)..];
        let found = later.iter().filter(|entry| entry.offset < self.offsets.end && self.has(entry.hash));
        self.answer(found.map(|entry| entry.offset).collect(), covered, examined_bytes)
    }

    /// `offsets` must have each key's first `limit` offsets in `covered`. Only the first `limit` of all are then complete.
    fn answer(&self, mut offsets: Vec<Offset>, covered: Range<Offset>, examined_bytes: usize) -> Candidates {
        let mut covered = covered.start.max(self.offsets.start)..covered.end.min(self.offsets.end);
        offsets.sort_unstable();
        if let Some(surplus) = offsets.len().checked_sub(self.limit) {
            if self.direction == Direction::Forward {
                offsets.truncate(self.limit);
                covered.end = offsets[self.limit - 1].next();
            } else {
                offsets.drain(..surplus);
                covered.start = offsets[0];
            }
        }
        Candidates { offsets, covered, examined_bytes }
    }
}
