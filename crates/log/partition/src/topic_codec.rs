//! Gives a new batch the codec that its topic's `compression.type` names. It works on validated batches and never
//! decodes a record, so producer fields, timestamps and headers stay as they are. Markers and batches that are already
//! in the log never pass through here.
//!
//! A batch has its final size before it is proposed, and [`encode`] rejects a result above `max.message.bytes`. A
//! semaphore limits the growth of all producer-built batches that wait for their outcome to [`GROWTH_BYTES_MAX`].

use highwater_records::{Batch, Compression, RecordsError};
use highwater_types::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use highwater_types::{CompressionType, TopicConfig};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::PartitionError;
use crate::validation::in_turn;

/// Gzip, the slowest codec, compresses records of this size within a few milliseconds.
const SHORT_ENCODING_BYTES_MAX: usize = 64 << 10;
/// Highest level of gzip and zstd that is so fast. Higher levels would hold up the async worker.
const SHORT_ENCODING_LEVEL_MAX: i32 = 6;
/// More than any codec needs for its frame.
const FRAME_BYTES_MAX: usize = 256;
/// A node counts a request at the size at which it arrived, but a kilobyte of zstd can grow to 16 MiB. This is room for
/// eight such batches.
const GROWTH_BYTES_MAX: usize = 128 << 20;

/// Shared by all partitions, because one request can have a batch for each of them.
static GROWTH_BYTES: Semaphore = Semaphore::const_new(GROWTH_BYTES_MAX);

/// The memory by which a batch has grown. Dropping it makes room for other batches.
pub(crate) type Growth = SemaphorePermit<'static>;

/// Checks that a validated batch will still fit `max.message.bytes` with the topic's codec.
///
/// # Errors
/// Returns the error with which the leader would reject the batch.
pub fn check_stored_size(batch: &Batch, config: &TopicConfig) -> Result<(), PartitionError> {
    if batch.compression() == Compression::None && batch.size_in_bytes() <= plain_bytes_max(config) {
        return Ok(());
    }
    encode(batch.clone(), config).map(drop)
}

/// Like [`encode`], and reserves the memory by which the batch grows. Does not wait for it, because the waiting batches
/// would take that memory too.
pub(crate) fn encode_within_budget(
    batch: Batch,
    config: &TopicConfig,
) -> Result<(Batch, Option<Growth>), PartitionError> {
    let sent_bytes = batch.size_in_bytes();
    let batch = encode(batch, config)?;
    let bytes = batch.size_in_bytes();
    if bytes <= sent_bytes {
        return Ok((batch, None));
    }
    let more = u32::try_from(bytes - sent_bytes).expect("the size of a batch fits 32 bits");
    let growth = GROWTH_BYTES.try_acquire_many(more).map_err(|_| PartitionError::NoRoomToGrow { bytes })?;
    Ok((batch, Some(growth)))
}

/// Returns a validated batch as the topic stores it. As in Kafka, it gets the codec even if that makes it larger.
/// A batch that already has the codec stays as it is, whatever its level.
pub(crate) fn encode(batch: Batch, config: &TopicConfig) -> Result<Batch, PartitionError> {
    let Some(codec) = codec_of(config).filter(|codec| *codec != batch.compression()) else { return Ok(batch) };
    let level = level_of(codec, config);
    let is_short = batch.size_in_bytes() <= SHORT_ENCODING_BYTES_MAX
        && level.is_none_or(|level| level <= SHORT_ENCODING_LEVEL_MAX);
    let encoded = match is_short.then(|| batch.with_compression(codec, level, SHORT_ENCODING_BYTES_MAX)) {
        None | Some(Err(RecordsError::DecompressedTooLarge { .. })) => {
            in_turn(|| batch.with_compression(codec, level, BATCH_DECOMPRESSED_BYTES_MAX))
        }
        Some(encoded) => encoded,
    };
    let max = config.max_message_bytes;
    let bytes = match encoded {
        Ok(encoded) if encoded.size_in_bytes() <= max => return Ok(encoded),
        Ok(encoded) => encoded.size_in_bytes(),
        Err(RecordsError::BatchTooLarge { bytes, .. }) => bytes,
        Err(error) => return Err(error.into()),
    };
    Err(PartitionError::StoredBatchTooLarge { bytes, max })
}

/// Returns an upper bound on the stored size of an uncompressed batch. Snappy is the worst case: it can add a sixth.
pub(crate) fn stored_bytes_max(plain_bytes: usize, config: &TopicConfig) -> usize {
    match codec_of(config) {
        None | Some(Compression::None) => plain_bytes,
        Some(_) => plain_bytes + plain_bytes / 4 + FRAME_BYTES_MAX,
    }
}

/// Returns the size up to which an uncompressed batch is certain to fit `max.message.bytes` when it is stored. Inverse of
/// `stored_bytes_max`.
pub fn plain_bytes_max(config: &TopicConfig) -> usize {
    match codec_of(config) {
        None | Some(Compression::None) => config.max_message_bytes,
        Some(_) => config.max_message_bytes.saturating_sub(FRAME_BYTES_MAX) / 5 * 4,
    }
}

/// Returns `None` for the codec's default level. Snappy has no levels, and the LZ4 library has only the fast mode.
fn level_of(codec: Compression, config: &TopicConfig) -> Option<i32> {
    match codec {
        Compression::Gzip => config.gzip_level,
        Compression::Zstd => config.zstd_level,
        Compression::None | Compression::Snappy | Compression::Lz4 => None,
    }
}

/// Returns `None` if the producer decides.
fn codec_of(config: &TopicConfig) -> Option<Compression> {
    match config.compression_type {
        CompressionType::Producer => None,
        CompressionType::Uncompressed => Some(Compression::None),
        CompressionType::Gzip => Some(Compression::Gzip),
        CompressionType::Snappy => Some(Compression::Snappy),
        CompressionType::Lz4 => Some(Compression::Lz4),
        CompressionType::Zstd => Some(Compression::Zstd),
    }
}
