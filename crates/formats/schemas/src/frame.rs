//! How a key or a value names its schema, as Confluent's serializers write it.
//!
//! ```text
//! 0   1       5                                 0   1          17
//! ┌───┬───────┬─────────────────┬─────────┐     ┌───┬──────────┬─────────────────┬─────────┐
//! │ 0 │  id   │ message indexes │ payload │     │ 1 │   GUID   │ message indexes │ payload │
//! └───┴───────┴─────────────────┴─────────┘     └───┴──────────┴─────────────────┴─────────┘
//! ```
//!
//! Only Protobuf has message indexes. Everything before the payload can stand in a header of the record instead.

use std::fmt;

use thiserror::Error;
use uuid::Uuid;

const WITH_ID: u8 = 0;
const WITH_GUID: u8 = 1;

/// The number of a schema in its registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SchemaId(pub u32);

/// The two ways to name a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaRef {
    /// What most serializers write.
    Id(SchemaId),
    /// What newer serializers write into a header.
    Guid(Uuid),
}

/// The parts of a record that can have a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Part {
    /// Its subject is usually `{topic}-key`.
    Key,
    /// Its subject is usually `{topic}-value`.
    Value,
}

/// A key or a value, with the name of its schema taken off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The schema that it claims to have.
    pub schema: SchemaRef,
    /// The message indexes, if a header names the schema. Otherwise, `body` starts with them.
    pub(crate) header_rest: Option<&'a [u8]>,
    pub(crate) body: &'a [u8],
}

/// A key or a value names no schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum FrameError {
    /// It was not written by a serializer for a registry.
    #[error("it does not start with a zero byte and the id of a schema")]
    NoPrefix,
    /// The header exists, and has other contents.
    #[error("the header that names its schema contains neither an id nor a GUID")]
    InvalidHeader,
}

impl<'a> Frame<'a> {
    /// Splits a key or a value. `header` is the value of the record's last header with the name [`Part::header`].
    #[inline]
    pub fn parse(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Self, FrameError> {
        match header {
            Some(header) => {
                let (schema, rest) = split_prefix(header).ok_or(FrameError::InvalidHeader)?;
                Ok(Self { schema, header_rest: Some(rest), body: data })
            }
            None => {
                let (schema, body) = split_prefix(data).ok_or(FrameError::NoPrefix)?;
                Ok(Self { schema, header_rest: None, body })
            }
        }
    }
}

/// Returns the number if a key looks like one from Kafka's `LongSerializer`: eight bytes that are no text. Below 2^56, it
/// starts with a zero byte, and thus seems to name a schema too.
pub fn integer_key(key: &[u8]) -> Option<i64> {
    let bytes = key.try_into().ok()?;
    let is_text =
        str::from_utf8(key).is_ok_and(|text| !text.contains(|it: char| it.is_control() && !it.is_whitespace()));
    (!is_text).then(|| i64::from_be_bytes(bytes))
}

#[inline]
fn split_prefix(bytes: &[u8]) -> Option<(SchemaRef, &[u8])> {
    match bytes.split_first()? {
        (&WITH_ID, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaRef::Id(SchemaId(u32::from_be_bytes(*id))), rest))
        }
        (&WITH_GUID, rest) => {
            let (guid, rest) = rest.split_first_chunk()?;
            Some((SchemaRef::Guid(Uuid::from_bytes(*guid)), rest))
        }
        _ => None,
    }
}

impl SchemaId {
    /// The highest id. Clients keep ids in signed integers.
    pub const MAX: Self = Self(i32::MAX as u32);

    pub(crate) fn prefix(self) -> Vec<u8> {
        [WITH_ID].into_iter().chain(self.0.to_be_bytes()).collect()
    }
}

impl Part {
    /// Returns whether a subject has the name that serializers choose by default for this part.
    pub fn has_subject(self, subject: &str) -> bool {
        subject.ends_with(if self == Self::Key { "-key" } else { "-value" })
    }

    /// Returns the name of the header that can name this part's schema.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for SchemaRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}
