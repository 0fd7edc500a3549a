//! Appends a batch only if its keys have had no record since an offset (K3).
//!
//! The writer's own task searches the committed log, so that no other writer waits for that. Before it does, it
//! begins to watch its keys. The appender proposes the batch only if no batch with one of their hashes has completed
//! since then, or is in flight. Otherwise the writer searches again. A hash thus never causes a mismatch, and the
//! partition remembers nothing while nobody checks a key. The queued append owns the watch, because it outlives a
//! writer that stops waiting.

use std::sync::Arc;

use bytes::Bytes;
use highwater_records::{Batch, murmur2};
use highwater_types::{Offset, Term, mutant};
use tokio::time::timeout_at;

use super::search::Search;
use crate::append::{Appended, Expectation, NewAppend};
use crate::waiters::{DataWaiter, WaitRegistration};
use crate::{Partition, PartitionError, WriterBatch};

/// What a writer has found out about its keys.
pub(crate) struct KeyCheck {
    /// Of the search. Another leader may have written since.
    term: Term,
    /// Why the condition does not hold. The appender returns it, because only it can tell that the batch is a retry.
    mismatch: Option<PartitionError>,
    /// The murmur2 hashes of the keys, sorted.
    hashes: Arc<[u32]>,
    /// Done once a batch that may have one of the keys has been applied, or has failed.
    changes: Arc<DataWaiter>,
    /// Without it, nothing would wake `changes`. Only a known bug leaves it out.
    _watch: Option<Arc<WaitRegistration>>,
}

impl KeyCheck {
    /// Decides at the head of the queue. `in_flight` has the hashes of the batches that were proposed before this one.
    pub(crate) fn decide<'a>(
        &self,
        term: Term,
        mut in_flight: impl Iterator<Item = &'a u32>,
    ) -> Result<(), PartitionError> {
        if let Some(mismatch) = &self.mismatch {
            return Err(mismatch.clone());
        }
        if term != self.term {
            self.changes.wake();
        }
        // A batch in flight is no mismatch, because it may still be lost.
        let is_unsettled = self.changes.is_done()
            || !mutant!(KeyIgnoresInFlight) && in_flight.any(|hash| self.hashes.binary_search(hash).is_ok());
        if is_unsettled { Err(PartitionError::KeyContended) } else { Ok(()) }
    }
}

impl Partition {
    /// Appends what [`Partition::new_append_of_writer`] has made of `sent`, unless one of its keys has a record at or
    /// after `since`. If the future is dropped, the batch may still be written, but only under this condition.
    ///
    /// # Errors
    /// Returns [`PartitionError::KeyChanged`] or another mismatch, or an error of [`Partition::append`].
    pub async fn append_if_unchanged(
        &self,
        append: NewAppend,
        sent: &WriterBatch,
        since: Offset,
    ) -> Result<Appended, PartitionError> {
        let keys = self.distinct_keys(&sent.batch).await?;
        let mut hashes: Vec<_> = keys.iter().map(|key| murmur2(key)).collect();
        hashes.sort_unstable();
        let hashes: Arc<[u32]> = hashes.into();
        loop {
            append.wait_until_serving().await?;
            let changes = DataWaiter::new(usize::MAX);
            let watch =
                Arc::new(self.inner.applied.waiters.register_keys(Arc::clone(&changes), Arc::clone(&hashes)));
            let searched = timeout_at(sent.deadline, self.find_change(&keys, since)).await;
            let (term, mismatch) = searched.unwrap_or(Err(PartitionError::KeySearchTooLong))?;
            let _watch = (!mutant!(KeyWatchEndsWithCaller)).then(|| Arc::clone(&watch));
            let check =
                KeyCheck { term, mismatch, hashes: Arc::clone(&hashes), changes: Arc::clone(&changes), _watch };
            match append.expecting(Expectation::Keys(Arc::new(check))).wait_and_queue().await?.outcome().await {
                Err(PartitionError::KeyContended) => {}
                outcome => return outcome,
            }
            timeout_at(sent.deadline, changes.wait()).await.map_err(|_| PartitionError::KeyContended)?;
        }
    }

    /// Returns the keys of a batch, sorted.
    async fn distinct_keys(&self, batch: &Batch) -> Result<Arc<[Bytes]>, PartitionError> {
        let collect = |batch: &Batch, keys: &mut Vec<_>| {
            keys.extend(batch.unpack()?.records()?.iter().map(|record| record.key.map(Bytes::copy_from_slice)));
            Ok(())
        };
        let keys = self.decode_batches(vec![batch.bytes().clone()], collect).await?;
        let mut keys: Vec<_> =
            keys.into_iter().collect::<Option<_>>().ok_or(PartitionError::ConditionWithoutKey)?;
        keys.sort_unstable();
        keys.dedup();
        Ok(keys.into())
    }

    /// Returns the term of the search, and the mismatch if there is one.
    async fn find_change(
        &self,
        keys: &Arc<[Bytes]>,
        since: Offset,
    ) -> Result<(Term, Option<PartitionError>), PartitionError> {
        loop {
            let mut search = Search::begin(self, Arc::clone(keys))?;
            match self.find_change_once(&mut search, keys, since).await {
                Err(_) if search.has_lost_start() => {}
                Ok(None) if search.is_overtaken() => {}
                found => return Ok((search.term, found?)),
            }
        }
    }

    async fn find_change_once(
        &self,
        search: &mut Search<'_>,
        keys: &[Bytes],
        since: Offset,
    ) -> Result<Option<PartitionError>, PartitionError> {
        let log = search.log.clone();
        if since > log.end {
            return Ok(Some(PartitionError::OffsetMismatch { expected: since, end: log.end }));
        }
        if let Some(record) = search.first_in(since.max(log.start)..log.end).await? {
            if since == Offset::ZERO && self.erasure().has_erasers() {
                return self.find_record_since_erasure(search, keys).await;
            }
            let is_held_back = record.offset >= search.stable_end;
            return Ok(Some(PartitionError::KeyChanged { since, offset: record.offset, is_held_back }));
        }
        // A record after `since` may have been removed (K5). All older ones of its key would have gone before it.
        let provable_from = self.log_start().max(self.compaction_goals().drop_tombstones_below);
        if Offset::ZERO < since && since < provable_from {
            for key in keys {
                let mut search = Search::begin(self, [key.clone()].into())?;
                if search.last_in(search.log.start..since).await?.is_none() {
                    return Ok(Some(PartitionError::KeyChangeUnknown { since, provable_from }));
                }
            }
        }
        Ok(None)
    }

    /// An erased key can be created anew, although its eraser stays (K6).
    async fn find_record_since_erasure(
        &self,
        search: &Search<'_>,
        keys: &[Bytes],
    ) -> Result<Option<PartitionError>, PartitionError> {
        for key in keys {
            let mut of_key = Search::begin(self, [key.clone()].into())?;
            let last = of_key.last_in(search.log.clone()).await?.map(|record| record.offset);
            if let Some(offset) = last.filter(|_| last != of_key.newest_eraser) {
                let is_held_back = offset >= of_key.stable_end;
                return Ok(Some(PartitionError::KeyChanged { since: Offset::ZERO, offset, is_held_back }));
            }
        }
        Ok(None)
    }
}
