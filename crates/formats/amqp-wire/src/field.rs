//! Encodings of the values in methods and message properties.

use std::borrow::Cow;
use std::fmt;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::cursor::Cursor;
use crate::decode_error::Malformed;
use crate::name_text::{name_of_text, text_of_name};
use crate::table::Table;

/// Maximum length of a short string.
const SHORT_STRING_BYTES_MAX: usize = u8::MAX as usize;
const BITS_PER_OCTET: u8 = 8;

/// A value in a method or in a message's properties.
pub(crate) trait Field: Sized {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed>;

    fn write(&self, writer: &mut FieldWriter<'_>);
}

/// Reads values one after another. Up to eight consecutive bits share an octet, beginning with the lowest bit.
#[derive(Debug)]
pub(crate) struct FieldReader<'a> {
    /// Long strings and tables are slices of these bytes.
    payload: &'a Bytes,
    rest: Cursor<'a>,
    bits: u8,
    bits_left: u8,
}

impl<'a> FieldReader<'a> {
    pub(crate) fn new(payload: &'a Bytes) -> Self {
        Self { payload, rest: Cursor(payload), bits: 0, bits_left: 0 }
    }

    /// Returns the remaining bytes, for a value that is not a bit. Skips the unread bits of the current octet.
    fn values(&mut self) -> &mut Cursor<'a> {
        self.bits_left = 0;
        &mut self.rest
    }

    fn bit(&mut self) -> Result<bool, Malformed> {
        if self.bits_left == 0 {
            [self.bits] = self.rest.array()?;
            self.bits_left = BITS_PER_OCTET;
        }
        let bit = self.bits & 1 == 1;
        self.bits >>= 1;
        self.bits_left -= 1;
        Ok(bit)
    }

    fn slice(
        &mut self,
        read: impl FnOnce(&mut Cursor<'a>) -> Result<&'a [u8], Malformed>,
    ) -> Result<Bytes, Malformed> {
        let found = read(self.values())?;
        Ok(self.payload.slice_ref(found))
    }

    /// Checks that everything has been read.
    pub(crate) fn finish(self) -> Result<(), Malformed> {
        self.rest.finish()
    }
}

/// Appends values to a buffer.
#[derive(Debug)]
pub(crate) struct FieldWriter<'a> {
    out: &'a mut BytesMut,
    /// Number of bits in the last octet, or 0 if the next bit begins a new one.
    bits: u8,
}

impl<'a> FieldWriter<'a> {
    pub(crate) fn new(out: &'a mut BytesMut) -> Self {
        Self { out, bits: 0 }
    }

    /// Returns the buffer, for a value that is not a bit. The next bit begins a new octet.
    fn values(&mut self) -> &mut BytesMut {
        self.bits = 0;
        self.out
    }

    fn bit(&mut self, is_set: bool) {
        if self.bits == 0 {
            self.out.put_u8(0);
        }
        if let Some(octet) = self.out.last_mut() {
            *octet |= u8::from(is_set) << self.bits;
        }
        self.bits = (self.bits + 1) % BITS_PER_OCTET;
    }
}

/// Writes a string with an 8-bit length prefix. Truncates the string to 255 bytes.
pub(crate) fn put_short_string(out: &mut BytesMut, string: &[u8]) {
    let string = &string[..string.len().min(SHORT_STRING_BYTES_MAX)];
    out.put_u8(string.len() as u8);
    out.put_slice(string);
}

/// Writes a string, table or array with a 32-bit length prefix.
pub(crate) fn put_long_string(out: &mut BytesMut, string: &[u8]) {
    out.put_u32(wire_length(string.len()));
    out.put_slice(string);
}

/// Converts a length to the type that the protocol uses.
pub(crate) fn wire_length(length: usize) -> u32 {
    u32::try_from(length).expect("a frame has less than 4 GiB")
}

macro_rules! number {
    ($($type:ty),*) => {$(
        impl Field for $type {
            fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
                reader.values().array().map(Self::from_be_bytes)
            }

            fn write(&self, writer: &mut FieldWriter<'_>) {
                writer.values().put_slice(&self.to_be_bytes());
            }
        }
    )*};
}

number!(u8, u16, u32, u64);

impl Field for bool {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        reader.bit()
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        writer.bit(*self);
    }
}

/// A short string in a method.
impl Field for String {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        reader.values().short_string().map(text_of_name)
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        match name_of_text(self) {
            Cow::Borrowed(text) => {
                put_short_string(writer.values(), &text[..self.floor_char_boundary(SHORT_STRING_BYTES_MAX)])
            }
            Cow::Owned(name) => put_short_string(writer.values(), &name),
        }
    }
}

/// A long string.
impl Field for Bytes {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        reader.slice(Cursor::long_string)
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        put_long_string(writer.values(), self);
    }
}

impl Field for Table {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        reader.slice(Cursor::long_string).and_then(Self::decode)
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        put_long_string(writer.values(), self.encoded());
    }
}

/// A long string with a password or token. `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Bytes);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Field for Secret {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        Bytes::read(reader).map(Self)
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        self.0.write(writer);
    }
}

/// A short string in a message's properties. It should be UTF-8, but some clients send binary ids, and the
/// receiver of the message needs them unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShortString(pub Bytes);

impl ShortString {
    /// Returns the text, or `None` if the string is not valid UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }
}

impl From<&str> for ShortString {
    fn from(text: &str) -> Self {
        Self(Bytes::copy_from_slice(text.as_bytes()))
    }
}

impl Field for ShortString {
    fn read(reader: &mut FieldReader<'_>) -> Result<Self, Malformed> {
        reader.slice(Cursor::short_string).map(Self)
    }

    fn write(&self, writer: &mut FieldWriter<'_>) {
        put_short_string(writer.values(), &self.0);
    }
}
