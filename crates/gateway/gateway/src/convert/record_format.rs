//! Converts fetched records to the format requested by the client: whole batches as stored, or single records.

use std::sync::Arc;

use bytes::Bytes;
use highwater_broker::{BatchCache, BrokerError, Fetched, OutboundBudget};
use highwater_proto::v1;
use highwater_records::{
    Batch, BorrowedRecord, BorrowedRecords, Compression, IndexedRecords, Record, RecordsError,
    split_compacted_batches,
};
use highwater_types::{ErrorCode, LeaderEpoch, Offset, TimestampMs, limits};
use parking_lot::Mutex;
use prost::Message as _;

use super::{known_epoch, write_epoch};
use crate::compute::{ComputeThreads, Effort, in_place};

/// Also bounds the number of large batches that are being decompressed.
static CONVERTERS: ComputeThreads = ComputeThreads::new(4);
/// Fewer stored bytes are not worth the switch to another thread.
const CONVERTED_IN_PLACE_BYTES_MAX: usize = 32 << 10;
/// A small batch that decompresses to more than this takes too long for an async worker.
const EXPANDED_IN_PLACE_BYTES_MAX: usize = 2 << 20;
/// Such batches take turns, because each can need 64 MiB.
static EXPANDING: Mutex<()> = Mutex::new(());
/// A decoded record exists decompressed, as a struct in a growing list, and in the encoded response.
const MEMORY_PER_DECODED_BYTE: usize = 4;
/// Records that are a smaller part of their batch are copied. One record from each of a thousand partitions could
/// otherwise keep a thousand decompressed batches in memory, uncounted.
const PINNED_PER_DECODED_BYTE_MAX: usize = 32;

/// Size in bytes of the protobuf tag and length in front of each record in a response.
const FIELD_OVERHEAD_BYTES: usize = 6;

/// Smaller parts of a split batch are not worth starting a compressor.
const COMPRESSED_BYTES_MIN: usize = 64 << 10;

/// Record format requested by a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordFormat {
    /// Whole batches, as they are stored. Compacted ones are split at their gaps.
    Batches,
    /// Single records, which the node decodes.
    Records,
}

/// What a leader has read from one partition. Only the field for the requested format has records.
#[derive(Debug, Clone, Default)]
pub struct FetchedRecords {
    /// Whole batches.
    pub batches: Vec<Bytes>,
    /// Single records.
    pub records: Vec<v1::Record>,
    /// See [`super::encoded_records`].
    pub encoded: Bytes,
    /// The size of the records.
    pub size_bytes: usize,
    /// Where the next read continues.
    pub next_offset: Offset,
    /// The first offset in the log (inclusive).
    pub log_start: Offset,
    /// Where the log ends for a reader (exclusive).
    pub end: Offset,
    /// False while a new leader cannot tell yet where the log ends.
    pub is_end_exact: bool,
    /// The number of further offsets behind open transactions.
    pub held_back: u64,
    /// Of the leader.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl From<Fetched> for FetchedRecords {
    fn from(fetched: Fetched) -> Self {
        Self {
            size_bytes: fetched.size_bytes(),
            next_offset: fetched.next_offset,
            log_start: fetched.log_start,
            end: fetched.readable_end(),
            is_end_exact: fetched.high_watermark_is_exact,
            held_back: fetched.held_back(),
            leader_epoch: Some(fetched.leader_epoch).filter(|epoch| epoch.0 >= 0),
            batches: fetched.batches,
            ..Self::default()
        }
    }
}

impl From<v1::RecordData> for FetchedRecords {
    fn from(data: v1::RecordData) -> Self {
        Self {
            size_bytes: size_bytes(&data),
            batches: data.batches,
            records: data.records,
            encoded: Bytes::new(),
            next_offset: Offset(data.next_offset),
            log_start: Offset(data.log_start_offset),
            end: Offset(data.high_watermark),
            is_end_exact: data.high_watermark_is_exact,
            held_back: data.held_back,
            leader_epoch: known_epoch(data.leader_epoch),
        }
    }
}

impl From<FetchedRecords> for v1::RecordData {
    fn from(fetched: FetchedRecords) -> Self {
        Self {
            batches: fetched.batches,
            records: fetched.records,
            next_offset: fetched.next_offset.0,
            log_start_offset: fetched.log_start.0,
            // Clients compare their position with this field to see whether they have reached the end.
            high_watermark: fetched.end.0,
            high_watermark_is_exact: fetched.is_end_exact,
            held_back: fetched.held_back,
            leader_epoch: fetched.leader_epoch.and_then(write_epoch),
        }
    }
}

impl RecordFormat {
    /// Converts the format from a request.
    pub fn parse(value: i32) -> Result<Self, BrokerError> {
        match v1::RecordFormat::try_from(value) {
            Ok(v1::RecordFormat::Unspecified | v1::RecordFormat::Batches) => Ok(Self::Batches),
            Ok(v1::RecordFormat::Records) => Ok(Self::Records),
            Err(_) => Err(BrokerError::invalid_request(format!("{value} is not a record format"))),
        }
    }

    /// Lowers the size limit of a response to what this format allows.
    pub fn limit(self, max_bytes: usize) -> usize {
        match self {
            Self::Batches => max_bytes,
            Self::Records => max_bytes.min(limits::DECODED_FETCH_BYTES_MAX),
        }
    }

    /// Returns whether [`RecordFormat::render`] has to decode or copy these records.
    pub fn converts(self, fetched: &Fetched) -> bool {
        !fetched.batches.is_empty() && (self == Self::Records || fetched.has_gaps)
    }

    /// Reserves memory for the conversion of `stored_bytes` that have just been read. Then runs `render` with the size
    /// limit that this memory allows.
    pub async fn convert_within<T: Send + 'static>(
        self,
        budget: &OutboundBudget,
        stored_bytes: usize,
        max_bytes: usize,
        render: impl FnOnce(usize) -> T + Send + 'static,
    ) -> T {
        let factor = if self == Self::Records { MEMORY_PER_DECODED_BYTE } else { 1 };
        let (converted, stored) = (budget.share(max_bytes * factor), budget.count(stored_bytes));
        // The result carries the reservations until the caller continues.
        let work = move || (render(converted.bytes() / factor), converted, stored);
        // Splitting a batch decompresses and compresses it, whatever its stored size.
        let effort = Effort::long_if(self == Self::Batches || stored_bytes > CONVERTED_IN_PLACE_BYTES_MAX);
        CONVERTERS.run(effort, work).await.0
    }

    /// Converts the records, starting at offset `from`. In the
    /// single-record format, the result stops before the first record that would exceed `max_bytes`, but
    /// contains at least one record. To continue, start at the result's `next_offset`.
    pub fn render(
        self,
        cache: &BatchCache,
        fetched: Fetched,
        from: Offset,
        max_bytes: usize,
    ) -> Result<FetchedRecords, BrokerError> {
        match self {
            Self::Batches if fetched.has_gaps => {
                Ok(split_at_gaps(fetched, from, max_bytes).map_err(damaged)?.into())
            }
            Self::Batches => Ok(fetched.into()),
            Self::Records => decode(cache, fetched, from, max_bytes, Vec::<v1::Record>::new()),
        }
    }
}

/// Returns the total size of the records in a response, in either format.
pub fn size_bytes(data: &v1::RecordData) -> usize {
    let batches: usize = data.batches.iter().map(Bytes::len).sum();
    let records: usize = data.records.iter().map(|record| record.encoded_len() + FIELD_OVERHEAD_BYTES).sum();
    batches + records
}

/// Like [`size_bytes`], for the result of a partition.
pub(crate) fn result_size_bytes(result: &v1::FetchResult) -> usize {
    match &result.result {
        Some(v1::fetch_result::Result::Data(data)) => size_bytes(data),
        _ => 0,
    }
}

/// Clients of the gRPC API expect consecutive offsets within a batch. Keeps what fits into `max_bytes`, but at least one batch.
fn split_at_gaps(mut fetched: Fetched, from: Offset, max_bytes: usize) -> Result<Fetched, RecordsError> {
    let (stored, mut out) = (std::mem::take(&mut fetched.batches), Vec::new());
    let mut push = |batch: &Batch| {
        let fits = out.is_empty() || out.len() + batch.size_in_bytes() <= max_bytes;
        if fits {
            out.extend_from_slice(batch.bytes());
        } else {
            fetched.next_offset = batch.base_offset();
        }
        fits
    };
    'all: for batch in stored.into_iter().flat_map(split_compacted_batches) {
        let batch = batch?;
        if batch.header().gaps == 0 {
            if push(&batch) { continue } else { break }
        }
        let unpacked = batch.unpack()?;
        let mut records = unpacked.records()?;
        records.retain(|record| record.offset >= from);
        for run in records.chunk_by(|record, next| record.offset.plus(1) == next.offset) {
            let is_large =
                run.iter().map(|record| record.size_in_bytes()).sum::<usize>() >= COMPRESSED_BYTES_MIN;
            let codec = if is_large { batch.compression() } else { Compression::None };
            if !unpacked.pack(run, codec)?.iter().all(&mut push) {
                break 'all;
            }
        }
    }
    fetched.batches.extend((!out.is_empty()).then(|| out.into()));
    Ok(fetched)
}

/// Collects decoded records for a response.
pub(crate) trait Output {
    /// Adds a record and returns its size, unless that exceeds `room`. The record borrows from `memory`.
    fn push(&mut self, record: &BorrowedRecord<'_>, memory: &Bytes, room: usize) -> Option<usize>;
    /// Returns whether the records of a batch are copied, and will most likely all fit into `room`.
    fn copies_whole(&self, batch: &Batch, room: usize) -> bool;
    /// Keeps the last `count` records from holding their batch in memory.
    fn detach_last(&mut self, count: usize);
    /// Moves the records into their field.
    fn finish(self, fetched: &mut FetchedRecords);
}

impl Output for Vec<v1::Record> {
    fn push(&mut self, record: &BorrowedRecord<'_>, memory: &Bytes, room: usize) -> Option<usize> {
        let record = structured(record.share(memory));
        let size = Some(record.encoded_len() + FIELD_OVERHEAD_BYTES).filter(|size| *size <= room)?;
        Vec::push(self, record);
        Some(size)
    }

    fn copies_whole(&self, _: &Batch, _: usize) -> bool {
        false
    }

    fn detach_last(&mut self, count: usize) {
        self.iter_mut().rev().take(count).for_each(detach);
    }

    fn finish(self, fetched: &mut FetchedRecords) {
        fetched.records = self;
    }
}

/// Decodes records, starting at offset `from`: as many as fit into `max_bytes`, but at least one.
pub(crate) fn decode(
    cache: &BatchCache,
    mut fetched: Fetched,
    from: Offset,
    max_bytes: usize,
    mut output: impl Output,
) -> Result<FetchedRecords, BrokerError> {
    let (mut bytes, mut left_at) = (0, None);
    for batch in std::mem::take(&mut fetched.batches).into_iter().flat_map(split_compacted_batches) {
        let batch = batch.map_err(damaged)?;
        let is_whole =
            from <= batch.base_offset() && output.copies_whole(&batch, max_bytes.saturating_sub(bytes));
        // Such a batch needs no copy and no index.
        if let Some(records) = batch.plain_records().filter(|_| is_whole) {
            left_at = fill(&mut output, records, from, &mut bytes, max_bytes)?.1;
            if left_at.is_some() { break } else { continue }
        }
        // Only the first batch can be left over from this reader's last page.
        let version = fetched.version.filter(|_| bytes == 0);
        let kept = version.and_then(|version| cache.find(version, batch.base_offset()));
        let is_resumed = kept.is_some() || from > batch.base_offset();
        let indexed = match kept.filter(|kept| kept.batch().header() == batch.header()) {
            Some(kept) => kept,
            None => Arc::new(index(&batch).map_err(damaged)?),
        };
        let bytes_before = bytes;
        let count;
        (count, left_at) = fill(&mut output, indexed.starting_near(from), from, &mut bytes, max_bytes)?;
        if indexed.memory_bytes() / PINNED_PER_DECODED_BYTE_MAX > bytes - bytes_before {
            output.detach_last(count);
        }
        if let Some(version) = fetched.version.filter(|_| is_resumed || left_at.is_some()) {
            cache.keep(version, indexed, left_at.unwrap_or(batch.next_offset()));
        }
        if left_at.is_some() {
            break;
        }
    }
    let next_offset = left_at.unwrap_or(fetched.next_offset);
    let mut decoded = FetchedRecords { size_bytes: bytes, next_offset, ..fetched.into() };
    output.finish(&mut decoded);
    Ok(decoded)
}

/// Adds the records from an offset on, while `bytes` stays within `max_bytes` or is 0. Returns their number, and the
/// offset of the first one for which there was no room.
fn fill(
    output: &mut impl Output,
    records: BorrowedRecords<'_>,
    from: Offset,
    bytes: &mut usize,
    max_bytes: usize,
) -> Result<(usize, Option<Offset>), BrokerError> {
    let (memory, mut count) = (records.memory(), 0);
    for record in records {
        let record = record.map_err(damaged)?;
        if record.offset < from {
            continue;
        }
        let room = if *bytes == 0 { usize::MAX } else { max_bytes.saturating_sub(*bytes) };
        let Some(size) = output.push(&record, memory, room) else { return Ok((count, Some(record.offset))) };
        (count, *bytes) = (count + 1, *bytes + size);
    }
    Ok((count, None))
}

/// Copies a record, because a slice would keep its whole batch in memory.
pub fn detach(record: &mut v1::Record) {
    let headers = record.headers.iter_mut().map(|header| &mut header.value);
    for bytes in [&mut record.key, &mut record.value].into_iter().chain(headers).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

/// Decompresses a batch. The result never points into a mapped file; see [`copy_batches`].
fn index(batch: &Batch) -> Result<IndexedRecords, RecordsError> {
    let whole = || IndexedRecords::new(batch, limits::BATCH_DECOMPRESSED_BYTES_MAX);
    if batch.size_in_bytes() > CONVERTED_IN_PLACE_BYTES_MAX {
        return whole();
    }
    match IndexedRecords::new(batch, EXPANDED_IN_PLACE_BYTES_MAX) {
        Err(RecordsError::DecompressedTooLarge { .. }) => in_place(|| {
            let _turn = EXPANDING.lock();
            whole()
        }),
        indexed => indexed,
    }
}

/// Replaces fetched batches with copies that can be kept. The originals are slices of mapped files, and nothing
/// verifies a page that is evicted and read back.
pub fn copy_batches(batches: &mut [Bytes]) {
    for batch in batches {
        *batch = Bytes::copy_from_slice(batch);
    }
}

/// Converts a decoded record to the format of the API.
pub fn structured(record: Record) -> v1::Record {
    let timestamp_ms = timestamp_ms(record.timestamp);
    let headers = record.headers.into_iter();
    v1::Record {
        key: record.key,
        value: record.value,
        headers: headers.map(|header| v1::Header { key: lossy(&header.key), value: header.value }).collect(),
        timestamp_ms,
        offset: Some(record.offset.0),
    }
}

/// Returns the timestamp of a record in the format of the API.
pub fn timestamp_ms(timestamp: TimestampMs) -> Option<i64> {
    (timestamp != TimestampMs::NONE).then_some(timestamp.0)
}

/// Converts a header name to text. Replaces invalid UTF-8, which Kafka does not allow in header names.
fn lossy(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}

fn damaged(error: RecordsError) -> BrokerError {
    BrokerError::new(ErrorCode::CorruptMessage, format!("a stored batch cannot be decoded: {error}"))
}

#[cfg(test)]
mod tests {
    use highwater_records::BatchBuilder;
    use highwater_types::{HighWatermark, LastStableOffset, LeaderEpoch};

    use super::*;

    fn cache() -> BatchCache {
        BatchCache::new(OutboundBudget::new(0))
    }

    fn fetched(first: i64, count: i64) -> Fetched {
        let mut builder = BatchBuilder::new();
        for number in 0..count {
            let value = vec![b'v'; 100];
            builder.append(None, Some(&value), &[], TimestampMs(number)).expect("fits");
        }
        let batch = builder.build().expect("not empty");
        let stamped = batch.stamp(Offset(first), LeaderEpoch(1));
        Fetched {
            version: None,
            is_continued: false,
            is_downloading: false,
            has_gaps: false,
            aborted: Vec::new(),
            last_stable_offset: LastStableOffset(Offset(first + count)),
            batches: vec![stamped.to_bytes()],
            next_offset: Offset(first + count),
            high_watermark: HighWatermark(Offset(first + count)),
            high_watermark_is_exact: true,
            log_start: Offset(0),
            leader_epoch: LeaderEpoch(1),
        }
    }

    #[test]
    fn records_below_the_requested_offset_are_left_out() {
        let data = RecordFormat::Records.render(&cache(), fetched(10, 5), Offset(12), 1 << 20).expect("whole");
        let offsets: Vec<_> = data.records.iter().map(|record| record.offset).collect();
        assert_eq!(offsets, [Some(12), Some(13), Some(14)]);
        assert_eq!(data.next_offset, Offset(15));
    }

    #[test]
    fn decoding_continues_at_the_offset_where_max_bytes_was_reached() {
        let mut from = Offset(10);
        let mut seen = Vec::new();
        while from < Offset(15) {
            let data = RecordFormat::Records.render(&cache(), fetched(10, 5), from, 250).expect("whole");
            assert!(data.size_bytes <= 250, "{}", data.size_bytes);
            seen.extend(data.records.iter().filter_map(|record| record.offset));
            from = data.next_offset;
        }
        assert_eq!(seen, [10, 11, 12, 13, 14]);
    }

    #[test]
    fn a_few_records_do_not_keep_a_large_batch_in_memory() {
        let data =
            RecordFormat::Records.render(&cache(), fetched(0, 1000), Offset(998), 1 << 20).expect("whole");
        assert_eq!(data.records.len(), 2);
        assert!(data.records.iter().all(|record| record.value.as_ref().is_some_and(Bytes::is_unique)));
    }

    #[test]
    fn a_damaged_batch_is_an_error() {
        let mut damaged = fetched(0, 2);
        damaged.batches = vec![damaged.batches[0].slice(..80)];
        let error = RecordFormat::Records.render(&cache(), damaged, Offset(0), 1 << 20).expect_err("cut short");
        assert_eq!(error.code, ErrorCode::CorruptMessage);
    }

    #[test]
    fn decoded_records_do_not_point_into_the_stored_batch() {
        let fetched = fetched(0, 1);
        let stored = fetched.batches[0].clone();
        let data = RecordFormat::Records.render(&cache(), fetched, Offset(0), 1 << 20).expect("whole");
        assert!(!stored.as_ptr_range().contains(&data.records[0].value.as_ref().expect("a value").as_ptr()));
    }
}
