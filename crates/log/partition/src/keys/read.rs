//! Reads the history or the latest record of one key, and waits for its next record.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_records::{Record, murmur2};
use highwater_types::{LeaderEpoch, Offset};
use tokio::time::{Instant, timeout};

use super::search::{Budget, Search};
use crate::waiters::{DataWaiter, WaitRegistration};
use crate::{Partition, PartitionError};

/// A read of a history returns what it has after this time, or after it has read this much of the log.
const PAGE_TIME: Duration = Duration::from_millis(500);
const EXAMINED_BYTES_MAX: usize = 16 << 20;
/// Only a search without an index or in a slow bucket takes this long.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// What to read of a key.
#[derive(Debug, Clone)]
pub struct KeyQuery {
    /// It must belong to the partition.
    pub key: Bytes,
    /// First offset to look at, or `None` for the log start.
    pub from: Option<Offset>,
    /// Whether only the newest record is wanted.
    pub only_latest: bool,
    /// Whether the reader has got a value below `from`, so that it must learn of the key's deletion.
    pub knows_value: bool,
    /// At least 1.
    pub records_max: usize,
    /// The read ends with the record that reaches this size.
    pub bytes_max: usize,
}

/// The committed records of a key, as a serving leader has them.
#[derive(Debug)]
pub struct KeyRecords {
    /// In order. They share no memory with the log.
    pub records: Vec<Record>,
    /// Where the next read continues.
    pub next_offset: Offset,
    /// Where the log ends for this reader.
    pub end: Offset,
    /// The number of offsets from `end` to the high watermark. It is 0 unless the key has a record there.
    pub held_back: u64,
    /// First readable offset.
    pub log_start: Offset,
    /// Of the leader.
    pub leader_epoch: LeaderEpoch,
    /// Size of the batches that were read.
    pub examined_bytes: usize,
}

/// Notices a new record of a key, and whatever else makes its reader ask again.
pub struct KeyWatch {
    partition: Partition,
    waiter: Arc<DataWaiter>,
    _registration: WaitRegistration,
}

impl Partition {
    /// Reads a key. The result has all records up to its end that were acknowledged before the call. Cancel-safe.
    ///
    /// # Errors
    /// Returns [`PartitionError::NotKeyed`], [`PartitionError::KeyDeletionMissed`], an error of [`Partition::fetch`], or
    /// an error if this node is no serving leader.
    pub async fn read_key(&self, query: &KeyQuery) -> Result<KeyRecords, PartitionError> {
        self.keyed()?.home.check(&[murmur2(&query.key)])?;
        let read = async {
            loop {
                let mut search = Search::begin(self, [query.key.clone()].into())?;
                match read_once(self, &mut search, query).await {
                    Err(_) if search.has_lost_start() => {}
                    Err(PartitionError::KeyDeletionMissed { .. }) if search.is_overtaken() => {}
                    Ok(read) if read.next_offset == read.end && search.is_overtaken() => {}
                    outcome => return outcome,
                }
            }
        };
        timeout(READ_TIME_MAX, read).await.unwrap_or(Err(PartitionError::KeySearchTooLong))
    }

    /// Call this before the read after which the reader may wait, so that no record slips between the two.
    pub fn watch_key(&self, key: &[u8]) -> KeyWatch {
        let waiter = DataWaiter::new(usize::MAX);
        let _registration =
            self.inner.applied.waiters.register_keys(Arc::clone(&waiter), [murmur2(key)].into());
        KeyWatch { partition: self.clone(), waiter, _registration }
    }
}

impl KeyWatch {
    /// Completes when a read after `read` may have another result. Cancel-safe.
    pub async fn changed_after(&self, read: &KeyRecords) {
        // The end of a transaction wakes the readers of the whole log.
        let _registration = (read.held_back > 0)
            .then(|| self.partition.inner.applied.waiters.register(Arc::clone(&self.waiter)));
        if read.held_back == 0 || self.partition.last_stable_offset().offset() <= read.end {
            self.waiter.wait().await;
        }
    }
}

async fn read_once(
    partition: &Partition,
    search: &mut Search<'_>,
    query: &KeyQuery,
) -> Result<KeyRecords, PartitionError> {
    let (log_start, high_watermark) = (search.log.start, search.log.end);
    let from = query.from.unwrap_or(log_start);
    if !(log_start..=high_watermark).contains(&from) {
        return Err(PartitionError::OffsetOutOfRange { offset: from, log_start, high_watermark });
    }
    let stable_end = search.stable_end.max(from);
    let (records, reached): (Vec<_>, _) = if query.only_latest {
        (search.last_in(from..stable_end).await?.into_iter().collect(), stable_end)
    } else {
        // The older records of an erased key are not shown while they wait for their removal (K6).
        let pending = partition.pending_erasers();
        let eraser = search.last_eraser_in(pending.start.max(from)..pending.end.min(stable_end)).await?;
        let budget = Budget {
            records: query.records_max,
            record_bytes: query.bytes_max,
            examined_bytes: EXAMINED_BYTES_MAX,
            until: Some(Instant::now() + PAGE_TIME),
        };
        let found = search.forward(eraser.unwrap_or(from)..stable_end, budget).await?;
        (found.records, found.end)
    };
    // An empty page would tell the reader that its value still holds (K5).
    let may_lack_tombstone =
        query.knows_value && records.is_empty() && from < partition.compaction_goals().drop_tombstones_below;
    if may_lack_tombstone && search.last_in(log_start..stable_end).await?.is_none() {
        return Err(PartitionError::KeyDeletionMissed { since: from });
    }
    // An open transaction does not hold up a key that has no record behind it.
    let is_held_back = reached == stable_end && search.first_in(stable_end..high_watermark).await?.is_some();
    let end = if is_held_back { stable_end } else { high_watermark };
    Ok(KeyRecords {
        records,
        next_offset: if reached == stable_end { end } else { reached },
        end,
        held_back: high_watermark.0.abs_diff(end.0),
        log_start,
        leader_epoch: search.term.into(),
        examined_bytes: search.examined_bytes,
    })
}
