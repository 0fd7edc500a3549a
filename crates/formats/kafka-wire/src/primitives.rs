//! Encodings of numbers, strings, byte strings and arrays.

use bytes::Bytes;
use uuid::Uuid;

use crate::message::{Message, Nullable, Version};
use crate::reader::{DecodeError, Reader};
use crate::writer::{Writer, wire_length};

macro_rules! number {
    ($($type:ty),*) => {$(
        impl Message for $type {
            fn read(reader: &mut Reader, _version: Version) -> Result<Self, DecodeError> {
                reader.array().map(Self::from_be_bytes)
            }

            fn write(&self, writer: &mut Writer, _version: Version) {
                writer.put(&self.to_be_bytes());
            }
        }
    )*};
}

number!(i8, i16, i32, i64, u16, f64);

impl Message for bool {
    fn read(reader: &mut Reader, _version: Version) -> Result<Self, DecodeError> {
        reader.array().map(|[byte]| byte != 0)
    }

    fn write(&self, writer: &mut Writer, _version: Version) {
        writer.put(&[u8::from(*self)]);
    }
}

impl Message for Uuid {
    fn read(reader: &mut Reader, _version: Version) -> Result<Self, DecodeError> {
        reader.array().map(Self::from_bytes)
    }

    fn write(&self, writer: &mut Writer, _version: Version) {
        writer.put(self.as_bytes());
    }
}

/// Implements [`Message`] for a type based on its [`Nullable`] implementation. Used for types whose encoded
/// length can also represent null.
macro_rules! not_null {
    ($type:ty $(, $parameter:ident: $bound:ident)?) => {
        impl$(<$parameter: $bound>)? Message for $type {
            fn read(reader: &mut Reader, version: Version) -> Result<Self, DecodeError> {
                Self::read_nullable(reader, version)?.ok_or(DecodeError::UnexpectedNull)
            }

            fn write(&self, writer: &mut Writer, version: Version) {
                Self::write_nullable(Some(self), writer, version);
            }
        }
    };
}

not_null!(String);
not_null!(Bytes);
not_null!(Vec<T>, T: Message);

/// Without compact lengths, a string's length prefix has 16 bits.
impl Nullable for String {
    fn read_nullable(reader: &mut Reader, version: Version) -> Result<Option<Self>, DecodeError> {
        let length = match version.is_flexible {
            true => reader.compact_length()?,
            false => usize::try_from(i16::read(reader, version)?).ok(),
        };
        let Some(length) = length else { return Ok(None) };
        let bytes = reader.take(length)?;
        std::str::from_utf8(&bytes).map(|text| Some(text.to_owned())).map_err(|_| DecodeError::NotUtf8)
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer, version: Version) {
        let text = value.map(|text| shortened(text, i16::MAX as usize));
        if version.is_flexible {
            writer.compact_length(text.map(str::len));
        } else {
            text.map_or(-1, |text| text.len() as i16).write(writer, version);
        }
        writer.put(text.unwrap_or_default().as_bytes());
    }
}

/// Truncates the text to at most `bytes_max` bytes, at a character boundary. In practice, this affects only
/// error messages.
fn shortened(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

impl Nullable for Bytes {
    fn read_nullable(reader: &mut Reader, version: Version) -> Result<Option<Self>, DecodeError> {
        read_length(reader, version)?.map(|length| reader.take(length)).transpose()
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer, version: Version) {
        write_length(value.map(Self::len), writer, version);
        if let Some(bytes) = value {
            writer.append(bytes.clone());
        }
    }
}

impl<T: Message> Nullable for Vec<T> {
    fn read_nullable(reader: &mut Reader, version: Version) -> Result<Option<Self>, DecodeError> {
        let Some(count) = read_length(reader, version)? else { return Ok(None) };
        let mut elements = reader.vec_for(count)?;
        for _ in 0..count {
            elements.push(T::read(reader, version)?);
        }
        Ok(Some(elements))
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer, version: Version) {
        write_length(value.map(Self::len), writer, version);
        for element in value.into_iter().flatten() {
            element.write(writer, version);
        }
    }
}

/// Reads the length of a byte string or an array. Returns `None` for null.
fn read_length(reader: &mut Reader, version: Version) -> Result<Option<usize>, DecodeError> {
    match version.is_flexible {
        true => reader.compact_length(),
        false => Ok(usize::try_from(i32::read(reader, version)?).ok()),
    }
}

/// Writes the length of a byte string or an array, or null.
pub(crate) fn write_length(length: Option<usize>, writer: &mut Writer, version: Version) {
    match version.is_flexible {
        true => writer.compact_length(length),
        false => length.map_or(-1, wire_length).write(writer, version),
    }
}
