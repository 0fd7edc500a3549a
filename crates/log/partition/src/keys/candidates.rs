//! Finds the offsets that may have a key: in runs, among the recent keys, or else in the log itself.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_key_index::{Candidates, Direction, KeyEntry, KeyHash, KeyRun, Lookup};
use highwater_records::{Batch, Compression, RecordsError, split_compacted_batches};
use highwater_types::{Offset, Term};

use super::index::gaps;
use crate::{Partition, PartitionError};

const READ_BYTES: usize = 1 << 20;
/// Plain batches of this size are decoded in less time than the switch to another thread takes.
const DECODED_IN_PLACE_BYTES_MAX: usize = 64 << 10;
/// An async worker searches this many cached pages of runs itself, in about a tenth of a millisecond.
const PAGES_IN_PLACE_MAX: usize = 64;
/// They take 1 MiB. So many are without a run only while the indexer is behind.
const RECENT_KEYS_MAX: usize = 1 << 16;
/// A log can only be read forward. A backward search without an index reads this many offsets for each candidate
/// that it asks for.
const WINDOW_OFFSETS: i64 = 1024;

/// The keys after the last run, which a leader reads once for all its searches.
#[derive(Default)]
pub(super) struct RecentKeys {
    /// A log can lose its end only between two terms.
    term: Term,
    offsets: Range<Offset>,
    /// In the order of their offsets.
    entries: Vec<KeyEntry>,
}

/// The keys in the first part of a range.
pub(super) struct KeysRead {
    pub(super) entries: Vec<KeyEntry>,
    pub(super) end: Offset,
    bytes: usize,
}

impl Partition {
    /// The wanted offsets must be below the high watermark, and this node must lead in `term`.
    pub(super) async fn key_candidates(
        &self,
        wanted: &Lookup,
        term: Term,
    ) -> Result<Candidates, PartitionError> {
        let (runs, log) = (self.key_runs(true).await?, self.readable());
        let near = wanted.nearest();
        let gap = gaps(&runs, log.start.min(wanted.offsets.start)..log.end).find(|gap| gap.contains(&near));
        let Some(gap) = gap else { return self.search_runs(runs, wanted).await };
        if gap.end == log.end {
            let mut recent = self.keyed()?.index.recent.lock().await;
            recent.keep_from(gap.start, term);
            // A search that starts far behind their end would wait for keys that it does not need.
            let is_near = recent.offsets.end.plus(RECENT_KEYS_MAX as i64) > near;
            if recent.offsets.end < wanted.offsets.end && recent.entries.len() < RECENT_KEYS_MAX && is_near {
                let read = self.read_keys(recent.offsets.end..log.end).await?;
                recent.entries.extend(read.entries);
                recent.offsets.end = read.end;
            }
            if recent.offsets.contains(&near) {
                return Ok(wanted.among(&recent.entries, recent.offsets.clone(), 0));
            }
        }
        let mut scanned = wanted.offsets.start.max(gap.start)..wanted.offsets.end.min(gap.end);
        if wanted.direction == Direction::Forward {
            let read = self.read_keys(scanned.clone()).await?;
            return Ok(wanted.among(&read.entries, scanned.start..read.end, read.bytes));
        }
        scanned.start = scanned.start.max(scanned.end.plus(-WINDOW_OFFSETS * wanted.limit as i64));
        let (mut found, mut from, mut examined_bytes) = (Vec::new(), scanned.start, 0);
        while from < scanned.end {
            let read = self.read_keys(from..scanned.end).await?;
            found.extend(read.entries.into_iter().filter(|entry| wanted.has(entry.hash)));
            (from, examined_bytes) = (read.end, examined_bytes + read.bytes);
        }
        Ok(wanted.among(&found, scanned, examined_bytes))
    }

    /// Searches the adjacent runs at the beginning of the search, with at most one switch to a thread for reads.
    async fn search_runs(&self, mut runs: Vec<KeyRun>, wanted: &Lookup) -> Result<Candidates, PartitionError> {
        let Lookup { hashes, offsets, direction, .. } = wanted;
        runs.retain(|run| run.offsets().start < offsets.end && run.offsets().end > offsets.start);
        if *direction == Direction::Backward {
            runs.reverse();
        }
        if hashes.len() * runs.len() <= PAGES_IN_PLACE_MAX
            && let Ok(found) = wanted.in_runs(&runs, |run| run.try_find(wanted).ok_or(()))
        {
            return Ok(found);
        }
        let (log, asked) = (Arc::clone(self.log()), wanted.clone());
        let search =
            move || asked.in_runs(&runs, |run| run.find(&log, &asked).map_err(|error| (run.clone(), error)));
        self.log().reading(search).await.or_else(|(run, error)| {
            self.drop_key_run(&run, error)?;
            Ok(wanted.unanswered())
        })
    }

    /// Reads the keys of the first of these offsets, whatever has become of their transactions.
    pub(super) async fn read_keys(&self, offsets: Range<Offset>) -> Result<KeysRead, PartitionError> {
        // The range can end within a batch, which a read up to that end would leave out.
        let (read, _) = self.read_batches(offsets.start, self.readable().end, READ_BYTES).await?;
        if read.next_offset <= offsets.start {
            return Err(PartitionError::ReadFailed {
                offset: offsets.start,
                reason: "it has just moved".to_owned(),
            });
        }
        let (end, bytes) = (read.next_offset.min(offsets.end), read.bytes);
        let hash_keys = move |batch: &Batch, entries: &mut Vec<KeyEntry>| {
            for record in batch.unpack()?.records()? {
                let key = record.key.filter(|_| offsets.contains(&record.offset));
                entries.extend(key.map(|key| KeyEntry { hash: KeyHash::of(key), offset: record.offset }));
            }
            Ok(())
        };
        Ok(KeysRead { entries: self.decode_batches(read.slices, hash_keys).await?, end, bytes })
    }

    /// Collects something from each batch that is no marker.
    pub(super) async fn decode_batches<T: Send + 'static>(
        &self,
        slices: Vec<Bytes>,
        collect: impl Fn(&Batch, &mut Vec<T>) -> Result<(), RecordsError> + Send + 'static,
    ) -> Result<Vec<T>, PartitionError> {
        let is_small = slices.iter().map(Bytes::len).sum::<usize>() <= DECODED_IN_PLACE_BYTES_MAX;
        let batches: Vec<Batch> =
            slices.into_iter().flat_map(split_compacted_batches).collect::<Result<_, _>>()?;
        let is_quick = is_small && batches.iter().all(|batch| batch.compression() == Compression::None);
        let decode = move || {
            let mut found = Vec::new();
            for batch in batches.iter().filter(|batch| !batch.is_control()) {
                let failed = |error: RecordsError| PartitionError::ReadFailed {
                    offset: batch.base_offset(),
                    reason: error.to_string(),
                };
                collect(batch, &mut found).map_err(failed)?;
            }
            Ok(found)
        };
        if is_quick { decode() } else { self.log().reading(decode).await }
    }

    /// Frees the recent keys that runs cover, unless a search is using them.
    pub(super) fn forget_recent_keys(&self, runs: &[KeyRun]) {
        if let Some(mut recent) = self.keyed().ok().and_then(|keyed| keyed.index.recent.try_lock().ok()) {
            recent.keep_from(runs.last().map_or(Offset::ZERO, |run| run.offsets().end), self.term());
            recent.entries.shrink_to_fit();
        }
    }
}

impl RecentKeys {
    fn keep_from(&mut self, start: Offset, term: Term) {
        if self.term != term || self.offsets.end <= start {
            *self = Self { term, offsets: start..start, entries: Vec::new() };
        } else if self.offsets.start < start {
            self.entries.drain(..self.entries.partition_point(|entry| entry.offset < start));
            self.offsets.start = start;
        }
    }
}
