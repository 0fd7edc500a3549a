//! Decodes a single record from any [`RecordInput`].
//!
//! ```text
//! length      zigzag varint   size of the rest of the record in bytes
//! attributes  1 byte          unused
//! timestamp   zigzag varlong  relative to the batch's base timestamp
//! offset      zigzag varint   relative to the batch's base offset
//! key         zigzag varint length, −1 for null; then the bytes
//! value       same as key
//! headers     zigzag varint count; then a key (length ≥ 0) and a value (same as key) for each
//! ```
//!
//! No field can extend past the end of its record, and no record past the end of the input.

use highwater_types::limits::RECORD_HEADERS_MAX;
use highwater_types::{TimestampMs, TimestampType};

use crate::error::RecordsError;
use crate::header::BatchHeader;
use crate::record_input::RecordInput;
use crate::varint;

/// Minimum size of a record header: two one-byte lengths.
const HEADER_BYTES_MIN: usize = 2;

/// A decoded record. `C` is [`RecordInput::Chunk`], the type that the input returns for a range of bytes.
pub(crate) struct RawRecord<C> {
    pub(crate) offset_delta: i32,
    pub(crate) timestamp: TimestampMs,
    pub(crate) key: Option<C>,
    pub(crate) value: Option<C>,
    pub(crate) headers: Vec<RawHeader<C>>,
}

/// Key and value of a header.
pub(crate) type RawHeader<C> = (C, Option<C>);

/// Decodes the next record from `input`. `index` is the record's index in the batch.
pub(crate) fn decode_record<I: RecordInput>(
    batch: &BatchHeader,
    index: usize,
    input: &mut I,
) -> Result<RawRecord<I::Chunk>, RecordsError> {
    let remaining = input.remaining_max();
    let mut reader = RecordReader { input, index, count: batch.record_count, remaining };
    if reader.input.at_end()? {
        return Err(reader.ends_early());
    }
    let length = reader.length()?;
    if length > reader.remaining {
        return Err(reader.truncated(length));
    }
    reader.remaining = length;
    reader.byte()?;
    let timestamp = record_timestamp(batch, index, reader.varlong()?)?;
    let offset_delta = reader.varint()?;
    if !(0..=i64::from(batch.gaps)).contains(&(i64::from(offset_delta) - index as i64)) {
        return Err(RecordsError::RecordOffsetDelta { index, offset_delta });
    }
    let key = reader.nullable()?;
    let value = reader.nullable()?;
    let headers = reader.headers()?;
    if reader.remaining > 0 {
        return Err(RecordsError::RecordLeftover { index, extra: reader.remaining });
    }
    Ok(RawRecord { offset_delta, timestamp, key, value, headers })
}

/// Moves past the next record, and checks only its length.
pub(crate) fn skip_record(batch: &BatchHeader, index: usize, input: &mut &[u8]) -> Result<(), RecordsError> {
    let remaining = input.len();
    let mut reader = RecordReader { input, index, count: batch.record_count, remaining };
    let length = reader.length()?;
    reader.chunk(length).map(|_| ())
}

/// Returns the record's timestamp. With `LogAppendTime`, this is the append time in the batch header, and the
/// record's own delta is ignored.
fn record_timestamp(batch: &BatchHeader, index: usize, delta: i64) -> Result<TimestampMs, RecordsError> {
    if batch.timestamp_type() == TimestampType::LogAppendTime {
        return Ok(batch.max_timestamp);
    }
    let base_timestamp = batch.base_timestamp.0;
    match base_timestamp.checked_add(delta) {
        Some(timestamp) if timestamp >= TimestampMs::NONE.0 => Ok(TimestampMs(timestamp)),
        _ => Err(RecordsError::TimestampDelta { index, base_timestamp, delta }),
    }
}

struct RecordReader<'a, I> {
    input: &'a mut I,
    index: usize,
    /// Record count in the batch header.
    count: i32,
    /// Number of bytes left in the record or, before the record's length is known, in the whole input.
    remaining: usize,
}

// Left to itself, the compiler inlines the long integers into `varint`, and then calls `varint` five times for each record.
impl<I: RecordInput> RecordReader<'_, I> {
    #[inline(always)]
    fn byte(&mut self) -> Result<u8, RecordsError> {
        if self.remaining == 0 {
            return Err(self.truncated(1));
        }
        let byte = self.input.byte()?.ok_or_else(|| self.ends_early())?;
        self.remaining -= 1;
        Ok(byte)
    }

    #[inline(always)]
    fn chunk(&mut self, len: usize) -> Result<I::Chunk, RecordsError> {
        if len > self.remaining {
            return Err(self.truncated(len));
        }
        let chunk = self.input.take(len)?.ok_or_else(|| self.ends_early())?;
        self.remaining -= len;
        Ok(chunk)
    }

    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, RecordsError> {
        match self.short_varint()? {
            Some(value) => Ok(varint::unzigzag(u64::from(value))),
            None => Ok(varint::unzigzag(self.long_varint(varint::BYTES_MAX_64, 0x01)?)),
        }
    }

    #[inline(always)]
    fn varint(&mut self) -> Result<i32, RecordsError> {
        match self.short_varint()? {
            Some(value) => Ok(varint::unzigzag_32(value)),
            // The value fits in 32 bits, so the cast is lossless.
            None => Ok(varint::unzigzag_32(self.long_varint(varint::BYTES_MAX_32, 0x0f)? as u32)),
        }
    }

    /// Fast path for integers of one or two bytes, the most common sizes in records. Returns `None` for longer
    /// ones. Speed matters here, because brokers decode every record they receive.
    #[inline(always)]
    fn short_varint(&mut self) -> Result<Option<u32>, RecordsError> {
        let buffered = self.input.buffered()?;
        let (value, len) = match *buffered.get(..self.remaining).unwrap_or(buffered) {
            [low, ..] if low < 0x80 => (u32::from(low), 1),
            [low, high, ..] if high < 0x80 => (u32::from(low & 0x7f) | u32::from(high) << 7, 2),
            _ => return Ok(None),
        };
        self.input.consume(len);
        self.remaining -= len;
        Ok(Some(value))
    }

    /// Reads a varint of at most `bytes_max` bytes. If it has that many bytes and the last one is greater than
    /// `last_byte_max`, the value overflows its type, which is an error.
    #[inline(never)]
    fn long_varint(&mut self, bytes_max: usize, last_byte_max: u8) -> Result<u64, RecordsError> {
        let mut value = 0_u64;
        for position in 0..bytes_max {
            let byte = self.byte()?;
            if position + 1 == bytes_max && byte > last_byte_max {
                break;
            }
            value |= u64::from(byte & 0x7f) << (7 * position);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(RecordsError::VarintOverflow { index: self.index, bytes_max })
    }

    #[inline(always)]
    fn length(&mut self) -> Result<usize, RecordsError> {
        let length = self.varint()?;
        usize::try_from(length).map_err(|_| RecordsError::NegativeLength { index: self.index, length })
    }

    #[inline(always)]
    fn nullable(&mut self) -> Result<Option<I::Chunk>, RecordsError> {
        match self.varint()? {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(len) => self.chunk(len).map(Some),
                Err(_) => Err(RecordsError::NegativeLength { index: self.index, length }),
            },
        }
    }

    fn headers(&mut self) -> Result<Vec<RawHeader<I::Chunk>>, RecordsError> {
        let stated = self.varint()?;
        let max = RECORD_HEADERS_MAX.min(self.remaining / HEADER_BYTES_MIN);
        let count = match usize::try_from(stated) {
            Ok(count) if count <= max => count,
            _ => {
                let count = i64::from(stated);
                return Err(RecordsError::HeaderCount { index: self.index, count, max });
            }
        };
        let mut headers = Vec::with_capacity(count);
        for _ in 0..count {
            let key_len = self.length()?;
            headers.push((self.chunk(key_len)?, self.nullable()?));
        }
        Ok(headers)
    }

    #[cold]
    fn ends_early(&self) -> RecordsError {
        RecordsError::RecordsEndEarly { index: self.index, count: self.count }
    }

    #[cold]
    fn truncated(&self, needed: usize) -> RecordsError {
        RecordsError::RecordTruncated { index: self.index, needed, remaining: self.remaining }
    }
}
