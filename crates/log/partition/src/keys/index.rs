//! Which runs a replica has. Searches and the indexer share them.
//!
//! Invariant: the runs are in order, and do not overlap. Only runs that describe the present log are handed out (K2).

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_key_index::KeyRun;
use highwater_storage::disk::is_transient;
use highwater_types::{Offset, Term};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::candidates::RecentKeys;
use super::indexer::Indexer;
use crate::replica::Replica as _;
use crate::{Partition, PartitionError};

#[derive(Default)]
pub(super) struct KeyIndex {
    /// Loaded by whoever needs them first, so that no start waits for it.
    runs: OnceCell<Mutex<Vec<KeyRun>>>,
    pub(super) recent: tokio::sync::Mutex<RecentKeys>,
    pub(super) indexer: tokio::sync::Mutex<Indexer>,
}

impl Partition {
    /// Returns the number of offsets that no run covers, which a search has to read from the log.
    pub fn key_index_lag(&self) -> u64 {
        let Ok(keyed) = self.keyed() else { return 0 };
        let runs = keyed.index.runs.get().map(|runs| runs.lock().clone()).unwrap_or_default();
        gaps(&runs, self.readable()).map(|gap| gap.end.0.abs_diff(gap.start.0)).sum()
    }

    /// Returns the runs. One that ends above the high watermark cannot be checked, and must not be used. A replica that
    /// `knows_end` drops it. Any other may still be catching up after its start.
    pub(super) async fn key_runs(&self, knows_end: bool) -> Result<Vec<KeyRun>, PartitionError> {
        let load = || async {
            let log = Arc::clone(self.log());
            self.log().reading(move || KeyRun::load_all(&log)).await.map(Mutex::new)
        };
        let runs = self.keyed()?.index.runs.get_or_try_init(load).await.map_err(index_failed)?;
        // Under the lock, so that no run is newer than these watermarks.
        let mut runs = runs.lock();
        let readable = self.readable();
        runs.retain(|run| match run.offsets().end {
            end if end > readable.end => !knows_end,
            end => end > readable.start && self.term_before(end) == Some(run.source().term),
        });
        if let Some(first) = runs.first_mut().filter(|first| first.offsets().start < readable.start) {
            *first = first.clone().starting_at(readable.start).expect("it ends after the log start");
        }
        Ok(runs.clone())
    }

    /// Adds a run that begins in a gap or with another run. It takes the place of what it covers.
    pub(super) fn add_key_run(&self, added: KeyRun) {
        self.change_key_runs(|runs| {
            let Range { start, end } = added.offsets();
            let later = runs.split_off(runs.partition_point(|run| run.offsets().end <= start));
            runs.push(added);
            runs.extend(later.into_iter().filter_map(|run| run.starting_at(end)));
            let bounds = runs.iter().flat_map(|run| [run.offsets().start, run.offsets().end]);
            assert!(bounds.is_sorted(), "the runs overlap");
        });
    }

    /// Gives up a run that could not be read, unless the file is not the cause.
    pub(super) fn drop_key_run(&self, failed: &KeyRun, error: io::Error) -> Result<(), PartitionError> {
        if is_transient(&error) {
            return Err(index_failed(error));
        }
        self.change_key_runs(|runs| {
            // A merge may have replaced it during the search.
            if runs.extract_if(.., |run| run.shares_file_with(failed)).count() > 0 {
                let (partition, offsets) = (self.id(), failed.offsets());
                tracing::warn!(%partition, ?offsets, %error, "a file of the key index is built again; no record is lost");
            }
        });
        Ok(())
    }

    /// Returns the term of the record before `end`.
    pub(super) fn term_before(&self, end: Offset) -> Option<Term> {
        self.cold_term_at(end.plus(-1)).or_else(|| self.inner.replica.term_at(end.plus(-1)))
    }

    pub(super) fn readable(&self) -> Range<Offset> {
        let watermarks = self.inner.watermarks();
        watermarks.log_start()..watermarks.high_watermark()
    }

    fn change_key_runs(&self, change: impl FnOnce(&mut Vec<KeyRun>)) {
        let runs = self.inner.keyed.get().and_then(|keyed| keyed.index.runs.get());
        change(&mut runs.expect("the runs are loaded before they change").lock());
    }
}

/// Returns the parts of `log` that no run covers, in order.
pub(super) fn gaps(runs: &[KeyRun], log: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
    let starts = [log.start].into_iter().chain(runs.iter().map(|run| run.offsets().end));
    let ends = runs.iter().map(|run| run.offsets().start).chain([log.end]);
    starts
        .zip(ends)
        .map(move |(start, end)| start.max(log.start)..end.min(log.end))
        .filter(|gap| !gap.is_empty())
}

pub(super) fn index_failed(error: io::Error) -> PartitionError {
    PartitionError::KeyIndexFailed { reason: error.to_string() }
}
