//! Field tables: arguments of methods, and headers of messages.
//!
//! A table stays encoded: it is checked once, and its fields are decoded only on access. It therefore uses no more
//! memory than its encoding, and consumers receive the headers exactly as the producer sent them.
//!
//! The type tags are those of RabbitMQ and its clients. They differ from the specification: `s` is a 16-bit
//! integer instead of a short string, `l` and `L` are both signed, and `x` is a byte string.

use std::fmt;

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::cursor::Cursor;
use crate::decode_error::Malformed;
use crate::field::{put_long_string, put_short_string};

/// Maximum nesting depth of tables and arrays. Clients support only about 32 levels.
const NESTING_MAX: usize = 64;
const CHECKED: &str = "a table is checked when it is decoded";

/// A field table.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Table(Bytes);

impl Table {
    /// Decodes a table without its length prefix.
    ///
    /// # Errors
    /// Returns an error if the bytes are not a valid table.
    pub fn decode(encoded: Bytes) -> Result<Self, Malformed> {
        check_fields(Cursor(&encoded), 0)?;
        Ok(Self(encoded))
    }

    /// Returns the encoded table without its length prefix.
    pub fn encoded(&self) -> &Bytes {
        &self.0
    }

    /// Returns the fields in their order on the wire.
    pub fn fields(&self) -> Fields<'_> {
        Fields(Cursor(&self.0))
    }

    /// Returns the value of a field, or `None` if the table does not contain it.
    pub fn get(&self, name: &str) -> Option<Value<'_>> {
        self.fields().get(name)
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.fields(), f)
    }
}

/// Truncates names to 255 bytes.
impl<'a, N: AsRef<[u8]>> FromIterator<(N, Value<'a>)> for Table {
    fn from_iter<I: IntoIterator<Item = (N, Value<'a>)>>(fields: I) -> Self {
        let mut out = BytesMut::new();
        for (name, value) in fields {
            put_short_string(&mut out, name.as_ref());
            value.write(&mut out);
        }
        Self(out.freeze())
    }
}

/// The fields of a table: pairs of a name and a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fields<'a>(Cursor<'a>);

impl<'a> Fields<'a> {
    /// Returns the value of a field, or `None` if the table does not contain it.
    pub fn get(mut self, name: &str) -> Option<Value<'a>> {
        self.find(|(found, _)| *found == name.as_bytes()).map(|(_, value)| value)
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = (&'a [u8], Value<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| {
            let name = self.0.short_string().expect(CHECKED);
            (name, Value::read(&mut self.0).expect(CHECKED))
        })
    }
}

impl fmt::Debug for Fields<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.map(|(name, value)| (String::from_utf8_lossy(name), value))).finish()
    }
}

/// An array for a field table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Array(Bytes);

impl Array {
    /// Returns the items.
    pub fn items(&self) -> Items<'_> {
        Items(Cursor(&self.0))
    }
}

impl<'a> FromIterator<Value<'a>> for Array {
    fn from_iter<I: IntoIterator<Item = Value<'a>>>(items: I) -> Self {
        let mut out = BytesMut::new();
        items.into_iter().for_each(|item| item.write(&mut out));
        Self(out.freeze())
    }
}

/// The items of an array.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Items<'a>(Cursor<'a>);

impl<'a> Iterator for Items<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| Value::read(&mut self.0).expect(CHECKED))
    }
}

impl fmt::Debug for Items<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(*self).finish()
    }
}

/// A value in a field table.
#[allow(missing_docs, reason = "the names of the types say what they are")]
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Value<'a> {
    Bool(bool),
    I8(i8),
    U8(u8),
    I16(i16),
    U16(u16),
    I32(i32),
    U32(u32),
    I64(i64),
    F32(f32),
    F64(f64),
    /// `digits` divided by 10 to the power of `scale`.
    Decimal {
        scale: u8,
        digits: i32,
    },
    /// Text, usually UTF-8.
    LongString(&'a [u8]),
    ByteString(&'a [u8]),
    /// Seconds since 1970.
    Timestamp(u64),
    Array(Items<'a>),
    Table(Fields<'a>),
    Void,
}

impl<'a> Value<'a> {
    /// Returns the value of an integer of any type.
    pub fn as_integer(&self) -> Option<i64> {
        match *self {
            Self::I8(number) => Some(number.into()),
            Self::U8(number) => Some(number.into()),
            Self::I16(number) => Some(number.into()),
            Self::U16(number) => Some(number.into()),
            Self::I32(number) => Some(number.into()),
            Self::U32(number) => Some(number.into()),
            Self::I64(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the text of a long string that is valid UTF-8.
    pub fn as_str(&self) -> Option<&'a str> {
        match self {
            Self::LongString(text) => std::str::from_utf8(text).ok(),
            _ => None,
        }
    }

    /// Reads a type tag and the value. Does not decode the contents of nested tables and arrays.
    fn read(rest: &mut Cursor<'a>) -> Result<Self, Malformed> {
        let [tag] = rest.array()?;
        Ok(match tag {
            b't' => Self::Bool(rest.array()? != [0]),
            b'b' => Self::I8(i8::from_be_bytes(rest.array()?)),
            b'B' => Self::U8(u8::from_be_bytes(rest.array()?)),
            b's' => Self::I16(i16::from_be_bytes(rest.array()?)),
            b'u' => Self::U16(u16::from_be_bytes(rest.array()?)),
            b'I' => Self::I32(i32::from_be_bytes(rest.array()?)),
            b'i' => Self::U32(u32::from_be_bytes(rest.array()?)),
            b'l' | b'L' => Self::I64(i64::from_be_bytes(rest.array()?)),
            b'f' => Self::F32(f32::from_be_bytes(rest.array()?)),
            b'd' => Self::F64(f64::from_be_bytes(rest.array()?)),
            b'D' => {
                let [scale] = rest.array()?;
                Self::Decimal { scale, digits: i32::from_be_bytes(rest.array()?) }
            }
            b'S' => Self::LongString(rest.long_string()?),
            b'x' => Self::ByteString(rest.long_string()?),
            b'T' => Self::Timestamp(u64::from_be_bytes(rest.array()?)),
            b'A' => Self::Array(Items(Cursor(rest.long_string()?))),
            b'F' => Self::Table(Fields(Cursor(rest.long_string()?))),
            b'V' => Self::Void,
            tag => return Err(Malformed::UnknownValueType { tag }),
        })
    }

    fn write(&self, out: &mut BytesMut) {
        let mut fixed = |tag: u8, bytes: &[u8]| {
            out.put_u8(tag);
            out.put_slice(bytes);
        };
        match self {
            Self::Bool(value) => fixed(b't', &[u8::from(*value)]),
            Self::I8(value) => fixed(b'b', &value.to_be_bytes()),
            Self::U8(value) => fixed(b'B', &value.to_be_bytes()),
            Self::I16(value) => fixed(b's', &value.to_be_bytes()),
            Self::U16(value) => fixed(b'u', &value.to_be_bytes()),
            Self::I32(value) => fixed(b'I', &value.to_be_bytes()),
            Self::U32(value) => fixed(b'i', &value.to_be_bytes()),
            Self::I64(value) => fixed(b'l', &value.to_be_bytes()),
            Self::F32(value) => fixed(b'f', &value.to_be_bytes()),
            Self::F64(value) => fixed(b'd', &value.to_be_bytes()),
            Self::Decimal { scale, digits } => {
                fixed(b'D', &[*scale]);
                out.put_i32(*digits);
            }
            Self::Timestamp(value) => fixed(b'T', &value.to_be_bytes()),
            Self::Void => fixed(b'V', &[]),
            Self::LongString(bytes) => put_tagged(out, b'S', bytes),
            Self::ByteString(bytes) => put_tagged(out, b'x', bytes),
            Self::Array(items) => put_tagged(out, b'A', items.0.0),
            Self::Table(fields) => put_tagged(out, b'F', fields.0.0),
        }
    }
}

fn put_tagged(out: &mut BytesMut, tag: u8, bytes: &[u8]) {
    out.put_u8(tag);
    put_long_string(out, bytes);
}

/// Checks the fields of a table. `depth` is the number of tables and arrays that enclose it.
fn check_fields(mut rest: Cursor<'_>, depth: usize) -> Result<(), Malformed> {
    while !rest.is_empty() {
        rest.short_string()?;
        check_value(&mut rest, depth)?;
    }
    Ok(())
}

fn check_value(rest: &mut Cursor<'_>, depth: usize) -> Result<(), Malformed> {
    let value = Value::read(rest)?;
    if matches!(value, Value::Table(_) | Value::Array(_)) && depth == NESTING_MAX {
        return Err(Malformed::NestedTooDeep { max: NESTING_MAX });
    }
    match value {
        Value::Table(Fields(fields)) => check_fields(fields, depth + 1),
        Value::Array(Items(mut items)) => {
            while !items.is_empty() {
                check_value(&mut items, depth + 1)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
