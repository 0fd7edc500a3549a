//! Builds a batch record by record.
//!
//! Records are encoded as they are appended, and compressed together when the batch is built. Until then,
//! only the uncompressed size is known.

use std::borrow::Cow;

use bytes::Bytes;
use highwater_types::limits::{
    BATCH_BYTES_MAX, BATCH_DECOMPRESSED_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_HEADERS_MAX,
};
use highwater_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use crate::attributes::{Attributes, Compression};
use crate::batch::Batch;
use crate::compression::compress;
use crate::error::RecordsError;
use crate::header::BatchHeader;
use crate::record::{Header, Record, Records};
use crate::varint;

/// Id and epoch of the idempotent producer, and the sequence number of the first record.
type Producer = (ProducerId, ProducerEpoch, Sequence);

const NO_PRODUCER: Producer = (ProducerId::NONE, ProducerEpoch(-1), Sequence::NONE);

/// Accumulates the records of one batch. The finished batch has base offset 0 and no leader epoch.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    compression: Compression,
    transactional: bool,
    producer: Producer,
    /// Space for the header, then the encoded records. Empty until there are records, and while they are in `built`.
    buffer: Vec<u8>,
    /// The last batch that was built without copying the records.
    built: Option<Bytes>,
    record_count: usize,
    base_timestamp: TimestampMs,
    max_timestamp: TimestampMs,
}

impl BatchBuilder {
    /// Creates a builder without compression, producer id or transaction.
    pub fn new() -> Self {
        Self {
            compression: Compression::None,
            transactional: false,
            producer: NO_PRODUCER,
            buffer: Vec::new(),
            built: None,
            record_count: 0,
            base_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
        }
    }

    /// Sets the compression codec.
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Sets the idempotent producer.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: Sequence) -> Self {
        self.producer = (id, epoch, base_sequence);
        self
    }

    /// Sets whether the batch is part of a transaction. A transactional batch also needs a producer id.
    #[must_use]
    pub fn transactional(mut self, transactional: bool) -> Self {
        self.transactional = transactional;
        self
    }

    /// Allocates the memory for a batch of this uncompressed size.
    pub fn reserve(&mut self, size_in_bytes: usize) {
        if let Some(built) = self.built.take() {
            self.buffer = built.into();
        }
        self.buffer.reserve(size_in_bytes.saturating_sub(self.buffer.len()));
        if self.buffer.is_empty() {
            self.buffer.resize(BatchHeader::LEN, 0);
        }
    }

    /// Appends a record. [`TimestampMs::NONE`] means no timestamp. On error, the builder is unchanged, so the
    /// batch can still be built from the records appended earlier.
    pub fn append(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
        timestamp: TimestampMs,
    ) -> Result<(), RecordsError> {
        if self.record_count == BATCH_RECORDS_MAX {
            return Err(RecordsError::TooManyRecords { max: BATCH_RECORDS_MAX });
        }
        if headers.len() > RECORD_HEADERS_MAX {
            let count = i64::try_from(headers.len()).unwrap_or(i64::MAX);
            return Err(RecordsError::HeaderCount { index: self.record_count, count, max: RECORD_HEADERS_MAX });
        }
        if timestamp < TimestampMs::NONE {
            return Err(RecordsError::TimestampOutOfRange { timestamp: timestamp.0 });
        }
        let body = self.body_size(key, value, headers, timestamp);
        let bytes = self.size_in_bytes() + len_size(body) + body;
        let max = self.size_in_bytes_max();
        if bytes > max {
            return Err(RecordsError::BatchTooLarge { bytes, max });
        }
        let base_timestamp = self.base_timestamp_with(timestamp);
        // Both timestamps are at least −1, so the subtraction overflows only for `i64::MAX` − (−1).
        let Some(delta) = timestamp.0.checked_sub(base_timestamp.0) else {
            return Err(RecordsError::TimestampOutOfRange { timestamp: timestamp.0 });
        };
        self.reserve(bytes);
        put_len(&mut self.buffer, body);
        self.buffer.push(0);
        varint::put(&mut self.buffer, delta);
        put_len(&mut self.buffer, self.record_count);
        put_nullable(&mut self.buffer, key);
        put_nullable(&mut self.buffer, value);
        put_len(&mut self.buffer, headers.len());
        for header in headers {
            put_nullable(&mut self.buffer, Some(&header.key));
            put_nullable(&mut self.buffer, header.value.as_deref());
        }
        self.base_timestamp = base_timestamp;
        self.max_timestamp = self.max_timestamp.max(timestamp);
        self.record_count += 1;
        Ok(())
    }

    /// Returns the exact uncompressed size that the batch would have after appending this record.
    pub fn size_hint_after(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
        timestamp: TimestampMs,
    ) -> usize {
        let body = self.body_size(key, value, headers, timestamp);
        self.size_in_bytes() + len_size(body) + body
    }

    /// Returns the exact uncompressed size of the batch, including the header.
    pub fn size_in_bytes(&self) -> usize {
        BatchHeader::LEN + self.records().len()
    }

    /// Returns the number of appended records.
    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// Returns whether the builder has no records.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Builds the batch. Fails if it has no records, if the producer fields are inconsistent, or if the batch
    /// is too large after compression.
    pub fn build(&self) -> Result<Batch, RecordsError> {
        let (producer_id, producer_epoch, base_sequence) = self.producer;
        self.build_as(producer_id, producer_epoch, base_sequence)
    }

    /// Like [`BatchBuilder::build`], but with the given producer fields. Use this to retry a batch with a new
    /// sequence number.
    pub fn build_as(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: Sequence,
    ) -> Result<Batch, RecordsError> {
        let payload = self.payload()?;
        self.assemble(self.compression, &payload, (producer_id, producer_epoch, base_sequence))
    }

    /// Like [`BatchBuilder::build_as`], but leaves the batch uncompressed if compression would make it
    /// larger. The batch therefore never exceeds [`BatchBuilder::size_in_bytes`].
    ///
    /// An uncompressed batch shares its memory with the builder. Only building it again copies the records.
    pub fn build_smallest_as(
        &mut self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: Sequence,
    ) -> Result<Batch, RecordsError> {
        let producer = (producer_id, producer_epoch, base_sequence);
        let payload = self.payload()?;
        if payload.len() < self.records().len() {
            return self.assemble(self.compression, &payload, producer);
        }
        drop(payload);
        if self.built.is_some() {
            return self.assemble(Compression::None, self.records(), producer);
        }
        let header = self.header(Compression::None, self.records().len(), producer);
        check(&header)?;
        let batch = Batch::finish(header, std::mem::take(&mut self.buffer));
        self.built = Some(batch.bytes().clone());
        Ok(batch)
    }

    /// Splits the records, in order, into builders of at most `bytes_max` uncompressed bytes each. A record too
    /// large for this limit gets a builder of its own, which exceeds the limit.
    pub fn split(&self, bytes_max: usize) -> Vec<Self> {
        let payload = Bytes::copy_from_slice(self.records());
        let empty = Self {
            compression: self.compression,
            transactional: self.transactional,
            producer: self.producer,
            ..Self::new()
        };
        let mut parts: Vec<Self> = Vec::new();
        let records = (!self.is_empty()).then(|| {
            let header = self.header(Compression::None, payload.len(), NO_PRODUCER);
            Records::new(header, payload, BATCH_DECOMPRESSED_BYTES_MAX)
        });
        for record in records.into_iter().flatten() {
            let record = record.expect("this builder encoded it");
            let Record { timestamp, ref headers, .. } = record;
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let takes = |part: &mut Self| {
                part.size_hint_after(key, value, headers, timestamp) <= bytes_max
                    && part.append(key, value, headers, timestamp).is_ok()
            };
            if !parts.last_mut().is_some_and(takes) {
                let mut part = empty.clone();
                part.append(key, value, headers, timestamp).expect("the record fit into a larger batch");
                parts.push(part);
            }
        }
        parts
    }

    /// Returns the encoded records.
    fn records(&self) -> &[u8] {
        let bytes: &[u8] = match &self.built {
            Some(built) => built,
            None => &self.buffer,
        };
        bytes.get(BatchHeader::LEN..).unwrap_or_default()
    }

    /// Returns the encoded records, compressed if a codec is set.
    fn payload(&self) -> Result<Cow<'_, [u8]>, RecordsError> {
        match self.compression {
            _ if self.is_empty() => Err(RecordsError::EmptyBatch),
            Compression::None => Ok(Cow::Borrowed(self.records())),
            codec => Ok(Cow::Owned(compress(codec, self.records())?)),
        }
    }

    fn assemble(
        &self,
        compression: Compression,
        payload: &[u8],
        producer: Producer,
    ) -> Result<Batch, RecordsError> {
        let header = self.header(compression, payload.len(), producer);
        check(&header)?;
        Ok(Batch::assemble(header, payload))
    }

    fn header(
        &self,
        compression: Compression,
        payload_bytes: usize,
        (producer_id, producer_epoch, base_sequence): Producer,
    ) -> BatchHeader {
        BatchHeader {
            base_offset: Offset::ZERO,
            size_in_bytes: BatchHeader::LEN + payload_bytes,
            partition_leader_epoch: LeaderEpoch(-1),
            crc: 0,
            attributes: Attributes::new(compression, self.transactional),
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            record_count: i32::try_from(self.record_count).expect("the limit on records fits 31 bits"),
            gaps: 0,
        }
    }

    /// Returns the maximum uncompressed size of the batch. For a compressed batch, this is the largest
    /// decompressed size that readers accept, because the compressed size is unknown until the batch is built.
    fn size_in_bytes_max(&self) -> usize {
        match self.compression {
            Compression::None => BATCH_BYTES_MAX,
            _ => BATCH_DECOMPRESSED_BYTES_MAX,
        }
    }

    fn base_timestamp_with(&self, timestamp: TimestampMs) -> TimestampMs {
        if self.is_empty() { timestamp } else { self.base_timestamp }
    }

    /// Returns the size of a record without its length field.
    fn body_size(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
        timestamp: TimestampMs,
    ) -> usize {
        const ATTRIBUTES: usize = 1;
        let delta = timestamp.0.saturating_sub(self.base_timestamp_with(timestamp).0);
        let headers_size: usize = headers
            .iter()
            .map(|header| {
                nullable_size(Some(&header.key)) + nullable_size(header.value.as_ref().map(Bytes::as_ref))
            })
            .sum();
        ATTRIBUTES
            + varint::size(delta)
            + len_size(self.record_count)
            + nullable_size(key)
            + nullable_size(value)
            + len_size(headers.len())
            + headers_size
    }
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new()
    }
}

/// Checks the size of a new batch and its producer fields.
fn check(header: &BatchHeader) -> Result<(), RecordsError> {
    if header.size_in_bytes > BATCH_BYTES_MAX {
        return Err(RecordsError::BatchTooLarge { bytes: header.size_in_bytes, max: BATCH_BYTES_MAX });
    }
    crate::verify::producer_fields(header)
}

fn signed(len: usize) -> i64 {
    i64::try_from(len).expect("a length in memory fits 63 bits")
}

fn len_size(len: usize) -> usize {
    varint::size(signed(len))
}

fn put_len(out: &mut Vec<u8>, len: usize) {
    varint::put(out, signed(len));
}

fn nullable_size(bytes: Option<&[u8]>) -> usize {
    match bytes {
        None => varint::size(-1),
        Some(bytes) => len_size(bytes.len()) + bytes.len(),
    }
}

fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => varint::put(out, -1),
        Some(bytes) => {
            put_len(out, bytes.len());
            out.extend_from_slice(bytes);
        }
    }
}
