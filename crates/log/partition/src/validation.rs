//! Validates batches and records before they are appended: size, format, keys and timestamps. The checks depend
//! only on the data, the topic's configuration and the current time. The appender checks producer sequences
//! later, because it determines the order of the batches.
//!
//! Every record in a batch is checked, so that no unreadable record enters the log. Compressed batches are
//! decompressed on the fly.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, Mutex};

use highwater_records::{Batch, Compression, Inspector, RecordsError};
use highwater_storage::disk::blocking_in_place;
use highwater_types::limits::{BATCH_DECOMPRESSED_BYTES_MAX, BATCH_RECORDS_MAX};
use highwater_types::{TimestampMs, TimestampType, TopicConfig, parallelism};

use crate::error::PartitionError;
use crate::keys::{KeyHome, KeyInspector};
use crate::new_record::NewRecord;

/// Records of this size are checked within a few milliseconds. Clients send at most 1 MiB by default.
pub(crate) const SHORT_CHECK_BYTES_MAX: usize = 4 << 20;
/// Typical of text. It only saves a first attempt that would probably fail.
const COMPRESSION_RATIO: usize = 4;

/// Long checks and encodings take turns, because each can hold a whole decompressed batch.
static TURNS: LazyLock<Vec<Mutex<()>>> =
    LazyLock::new(|| (0..parallelism::scaled(4)).map(|_| Mutex::new(())).collect());
static NEXT_TURN: AtomicUsize = AtomicUsize::new(0);

/// A batch that may be appended.
pub struct CheckedBatch {
    /// The batch.
    pub batch: Batch,
    /// The murmur2 hashes of its keys, if its topic is keyed.
    pub(crate) key_hashes: Box<[u32]>,
}

/// Checks a batch built by a producer, and returns it. The cheap checks come first. `home` is set if the topic is keyed.
///
/// Also corrects the largest timestamp in the header, as Kafka does. Some producers set it incorrectly, which
/// would break lookups by timestamp.
pub fn check_batch(
    batch: Batch,
    config: &TopicConfig,
    home: Option<KeyHome>,
    now: TimestampMs,
    inspector: Option<&mut dyn Inspector>,
) -> Result<CheckedBatch, PartitionError> {
    assert_eq!(home.is_some(), config.is_keyed, "the keys of a keyed topic are checked");
    let Some(home) = home else {
        return Ok(CheckedBatch {
            batch: verify_batch(batch, config, now, inspector)?,
            key_hashes: Box::default(),
        });
    };
    let mut keys = KeyInspector { hashes: Vec::new(), next: inspector };
    let batch = verify_batch(batch, config, now, Some(&mut keys))?;
    home.check(&keys.hashes)?;
    Ok(CheckedBatch { batch, key_hashes: keys.hashes.into() })
}

fn verify_batch(
    batch: Batch,
    config: &TopicConfig,
    now: TimestampMs,
    mut inspector: Option<&mut dyn Inspector>,
) -> Result<Batch, PartitionError> {
    check_size(batch.size_in_bytes(), config)?;
    let mut verify_records = |batch: &Batch, bytes_max| match &mut inspector {
        Some(inspector) => batch.inspect_records_within(bytes_max, *inspector),
        None => batch.verify_records_within(bytes_max),
    };
    let ratio = if batch.compression() == Compression::None { 1 } else { COMPRESSION_RATIO };
    if batch.size_in_bytes() * ratio <= SHORT_CHECK_BYTES_MAX {
        batch.verify_from_producer()?;
        match verify_records(&batch, SHORT_CHECK_BYTES_MAX) {
            Err(RecordsError::DecompressedTooLarge { .. }) => {}
            verified => return check_contents(batch, verified, config, now),
        }
    }
    in_turn(|| {
        batch.verify_from_producer()?;
        let verified = verify_records(&batch, BATCH_DECOMPRESSED_BYTES_MAX);
        check_contents(batch, verified, config, now)
    })
}

/// Runs long work on a batch, without holding up the other tasks of this async worker. Calls must not be nested.
pub(crate) fn in_turn<T>(work: impl FnOnce() -> T) -> T {
    blocking_in_place(|| {
        let _turn = TURNS[NEXT_TURN.fetch_add(1, Ordering::Relaxed) % TURNS.len()].lock();
        work()
    })
}

/// Checks the timestamps and keys. `verified` is the result of verifying the batch's records.
fn check_contents(
    batch: Batch,
    verified: Result<(), RecordsError>,
    config: &TopicConfig,
    now: TimestampMs,
) -> Result<Batch, PartitionError> {
    let batch = match verified {
        Err(RecordsError::MaxTimestampMismatch { actual, .. }) => batch.with_max_timestamp(TimestampMs(actual)),
        verified => verified.map(|()| batch)?,
    };
    // The right to write is no right to erase. A program that copies batches may still pass an eraser on.
    let batch = batch.without_eraser_mark();
    if let Some(bounds) = TimeBounds::of(config, now) {
        bounds.check(batch.max_timestamp())?;
        // The batch header contains only the latest timestamp, so the lower bound requires a second pass over
        // the records. This is rare, because most topics have no lower bound.
        if bounds.earliest > TimestampMs(0) {
            for record in batch.records() {
                bounds.check(record?.timestamp)?;
            }
        }
    }
    if config.cleanup_policy.compacts() {
        let keys = batch.records().map(|record| Ok(record?.key.is_some()));
        check_keys(keys.collect::<Result<Vec<bool>, RecordsError>>()?.into_iter())?;
    }
    Ok(batch)
}

/// Checks individual records before they are combined into a batch.
pub(crate) fn check_records(
    records: &[NewRecord],
    config: &TopicConfig,
    now: TimestampMs,
) -> Result<(), PartitionError> {
    if records.is_empty() {
        return Err(RecordsError::EmptyBatch.into());
    }
    if records.len() > BATCH_RECORDS_MAX {
        let max = BATCH_RECORDS_MAX;
        return Err(RecordsError::TooManyRecords { max }.into());
    }
    check_size(records.iter().map(NewRecord::payload_bytes).sum(), config)?;
    if config.cleanup_policy.compacts() {
        check_keys(records.iter().map(|record| record.key.is_some()))?;
    }
    let bounds = TimeBounds::of(config, now);
    for (index, record) in records.iter().enumerate() {
        record.check(index)?;
        if let (Some(bounds), Some(timestamp)) = (&bounds, record.timestamp) {
            bounds.check(timestamp)?;
        }
    }
    Ok(())
}

/// Checks that every record has a key.
fn check_keys(has_key: impl Iterator<Item = bool>) -> Result<(), PartitionError> {
    let records: Vec<u32> =
        (0..).zip(has_key).filter(|(_, has_key)| !has_key).map(|(index, _)| index).collect();
    if records.is_empty() { Ok(()) } else { Err(PartitionError::MissingKeys { records }) }
}

/// Checks the size of a batch against the topic's `max.message.bytes`.
pub(crate) fn check_size(bytes: usize, config: &TopicConfig) -> Result<(), PartitionError> {
    let max = config.max_message_bytes;
    if bytes > max {
        return Err(PartitionError::BatchTooLarge { bytes, max });
    }
    Ok(())
}

/// Range of producer timestamps that a topic currently accepts, both ends inclusive (R9).
struct TimeBounds {
    now: TimestampMs,
    earliest: TimestampMs,
    latest: TimestampMs,
}

impl TimeBounds {
    /// Returns the bounds, or `None` if the broker replaces the producer's timestamps.
    fn of(config: &TopicConfig, now: TimestampMs) -> Option<Self> {
        if config.message_timestamp_type == TimestampType::LogAppendTime {
            return None;
        }
        let before_max = config.message_timestamp_before_max_ms;
        let after_max = config.message_timestamp_after_max_ms;
        Some(Self {
            now,
            earliest: TimestampMs(now.0.saturating_sub(before_max)),
            latest: TimestampMs(now.0.saturating_add(after_max)),
        })
    }

    /// Checks that a timestamp is within the bounds. As in Kafka, records without a timestamp are accepted.
    fn check(&self, timestamp: TimestampMs) -> Result<(), PartitionError> {
        if timestamp == TimestampMs::NONE || (self.earliest..=self.latest).contains(&timestamp) {
            return Ok(());
        }
        Err(PartitionError::TimestampOutOfBounds { timestamp, now: self.now })
    }
}
