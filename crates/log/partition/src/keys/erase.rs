//! Erases the history of a key (K6).
//!
//! The leader appends an eraser. Everything else follows from that entry, also if the caller has gone: readers of the key
//! skip its older records, and the leader commits a goal up to which each replica and the bucket remove them.

use std::ops::Range;

use bytes::Bytes;
use highwater_records::{Batch, murmur2};
use highwater_types::Offset;
use tokio::time::{Instant, timeout_at};

use super::ErasureState;
use super::search::Search;
use crate::append::NewAppend;
use crate::replica::Replica;
use crate::validation::CheckedBatch;
use crate::{FirstSequence, Partition, PartitionCommand, PartitionError, WriterBatch};

/// What a request to erase a key has found and done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErasedKey {
    /// The offset of the key's eraser, or `None` if the partition cannot have had the key.
    pub eraser: Option<Offset>,
    /// Whether the key had a record, also an aborted one, since its last erasure.
    pub had_records: bool,
}

impl<R: Replica> Partition<R> {
    /// Returns the offset below which the erasers are due on this replica.
    pub fn erasure_goal(&self) -> Offset {
        self.erasure().goal()
    }

    pub(crate) fn erasure(&self) -> ErasureState {
        *self.inner.applied.erasure.lock()
    }
}

impl Partition {
    /// Appends an eraser, unless the key has a record at or after `since`. A key that is erased already gets no second
    /// one, so a retry succeeds. If the future is dropped, the key may still be erased, but only under this condition.
    ///
    /// # Errors
    /// Returns [`PartitionError::NotKeyed`], or an error of [`Partition::append_if_unchanged`].
    pub async fn erase_key(
        &self,
        key: Bytes,
        since: Option<Offset>,
        deadline: Instant,
    ) -> Result<ErasedKey, PartitionError> {
        let key_hashes = Box::new([murmur2(&key)]);
        self.keyed()?.home.check(&*key_hashes)?;
        let (last, is_eraser) = self.last_stored(&key, deadline).await?;
        // Deleted records can still be in a file or an object, and only an eraser removes them from there.
        let may_have_lost_it = self.log_start() > Offset::ZERO || self.compaction_goals().exist();
        if is_eraser || (last.is_none() && !may_have_lost_it) {
            return Ok(ErasedKey { eraser: last, had_records: false });
        }
        let batch = Batch::of_eraser(&key, self.inner.clock.latest())?;
        let checked = CheckedBatch { batch: batch.clone(), key_hashes };
        let append =
            NewAppend::of_batch(&self.inner, checked, FirstSequence::OfWriter, None, &self.config(), deadline)?;
        let sent = WriterBatch { batch, condition: None, is_continuation: false, deadline };
        let appended = match since {
            Some(since) => self.append_if_unchanged(append, &sent, since).await,
            None => append.wait_and_queue().await?.outcome().await,
        };
        // An earlier attempt may have been in flight during the first search.
        if matches!(appended, Err(PartitionError::KeyChanged { .. }))
            && let (eraser, true) = self.last_stored(&key, deadline).await?
        {
            return Ok(ErasedKey { eraser, had_records: false });
        }
        Ok(ErasedKey { eraser: Some(appended?.base_offset), had_records: last.is_some() })
    }

    /// Commits the next goal of an erasure, if this node leads and one is due. Returns whether it has committed anything.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the command was not committed.
    pub async fn schedule_erasure(&self) -> Result<bool, PartitionError> {
        let state = self.erasure();
        let Some(Ok(status)) = state.has_erasers().then(|| self.inner.serving_status()) else {
            return Ok(false);
        };
        let on_disk = self.log().history().keys_removed_below();
        let steps = state.next_steps(on_disk, self.keys_removed_below(), self.goal_limit(status.term));
        if steps == state.steps {
            return Ok(false);
        }
        self.commit_goals(PartitionCommand::EraseKeys(steps)).await?;
        Ok(true)
    }

    /// Returns a range with all erasers whose older records this replica may still serve.
    pub(super) fn pending_erasers(&self) -> Range<Offset> {
        let state = self.erasure();
        state.erasers_from(if state.has_erasers() { self.keys_removed_below() } else { Offset::ZERO })
    }

    /// The bucket's records are removed later than those on the disk.
    fn keys_removed_below(&self) -> Offset {
        let cold = self.manifest_with(self.log_start()).map(|manifest| manifest.bounds.keys_removed_below);
        let on_disk = self.log().history().keys_removed_below();
        cold.map_or(on_disk, |cold| cold.min(on_disk))
    }

    /// Returns the offset of the key's last record, whatever its transaction, and whether it is an eraser.
    async fn last_stored(
        &self,
        key: &Bytes,
        deadline: Instant,
    ) -> Result<(Option<Offset>, bool), PartitionError> {
        loop {
            let mut search = Search::begin(self, [key.clone()].into())?;
            search.stable_end = Offset::ZERO;
            let found = timeout_at(deadline, search.last_in(search.log.clone())).await;
            match found.unwrap_or(Err(PartitionError::KeySearchTooLong)) {
                Err(_) if search.has_lost_start() => {}
                found => {
                    let last = found?.map(|record| record.offset);
                    return Ok((last, last.is_some() && last == search.newest_eraser));
                }
            }
        }
    }
}
