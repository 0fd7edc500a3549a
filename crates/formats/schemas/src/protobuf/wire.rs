//! The wire format without a schema: a message is a series of tags, each followed by a value.

use prost::encoding::WireType;
use thiserror::Error;

use super::misfit;
use crate::error::RecordError;
use crate::limits::DEPTH_MAX;

/// Each byte holds 7 of the 64 bits.
const VARINT_BYTES_MAX: usize = 10;

/// The unread rest of a message.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

/// Bytes that fit no schema.
#[derive(Debug, Clone, Copy, Error)]
pub(super) enum WireError {
    #[error("the data ends in the middle of a value")]
    Truncated,
    #[error("a varint has more than 64 bits")]
    LongVarint,
    #[error("{0} is not the tag of a field, so this is not a Protobuf message")]
    InvalidTag(u64),
    #[error("a group ends that has not started")]
    StrayGroupEnd,
    #[error("messages are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
}

impl<'a> Reader<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn varint(&mut self) -> Result<u64, WireError> {
        let mut value = 0;
        for (index, &byte) in self.0.iter().enumerate() {
            if index == VARINT_BYTES_MAX - 1 && byte > 1 {
                return Err(WireError::LongVarint);
            }
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(value);
            }
        }
        Err(WireError::Truncated)
    }

    /// Reads a field's number and wire type.
    pub(super) fn tag(&mut self) -> Result<(u32, WireType), WireError> {
        let tag = self.varint()?;
        match (u32::try_from(tag), WireType::try_from(tag & 7)) {
            (Ok(tag @ 8..), Ok(wire_type)) => Ok((tag >> 3, wire_type)),
            _ => Err(WireError::InvalidTag(tag)),
        }
    }

    /// Reads the bytes of a value, without its length or the tag that ends its group.
    pub(super) fn value(&mut self, wire_type: WireType) -> Result<&'a [u8], WireError> {
        let length = match wire_type {
            WireType::Varint => {
                let start = *self;
                self.varint()?;
                return Ok(start.until(*self));
            }
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::LengthDelimited => usize::try_from(self.varint()?).map_err(|_| WireError::Truncated)?,
            WireType::StartGroup => return self.group(),
            WireType::EndGroup => return Err(WireError::StrayGroupEnd),
        };
        self.0.split_off(..length).ok_or(WireError::Truncated)
    }

    /// Reads a field's number and value. Returns `None` at the end of the message.
    pub(super) fn field(&mut self) -> Result<Option<(u32, &'a [u8])>, WireError> {
        if self.is_empty() {
            return Ok(None);
        }
        let (number, wire_type) = self.tag()?;
        Ok(Some((number, self.value(wire_type)?)))
    }

    /// Returns what a copy of this reader has read since it was made.
    pub(super) fn until(self, later: Self) -> &'a [u8] {
        &self.0[..self.0.len() - later.0.len()]
    }

    fn group(&mut self) -> Result<&'a [u8], WireError> {
        let start = *self;
        let mut inner_groups = 0_usize;
        loop {
            let end = *self;
            match self.tag()?.1 {
                WireType::EndGroup if inner_groups == 0 => return Ok(start.until(end)),
                WireType::EndGroup => inner_groups -= 1,
                WireType::StartGroup => inner_groups += 1,
                other => _ = self.value(other)?,
            }
        }
    }
}

/// Returns the depth of a message inside one at `depth`.
pub(super) fn deeper(depth: usize) -> Result<usize, WireError> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(WireError::TooDeep) }
}

pub(super) fn to_zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub(super) fn from_zigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

impl From<WireError> for RecordError {
    fn from(error: WireError) -> Self {
        misfit(error.to_string())
    }
}
