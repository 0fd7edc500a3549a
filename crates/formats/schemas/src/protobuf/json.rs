//! Reads and writes JSON as text. A tree of values would need 16 times the memory, and would round numbers.

use std::{fmt, io};

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{misfit, start_of};
use crate::error::RecordError;
use crate::limits::JSON_BYTES_MAX;

/// The text of one valid JSON value, without whitespace around it.
#[derive(Clone, Copy)]
pub(super) struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    /// Checks the syntax, without recursion.
    pub(super) fn parse(text: &'a str) -> Result<Self, RecordError> {
        if text.len() > JSON_BYTES_MAX {
            return Err(too_long());
        }
        let raw: &RawValue =
            serde_json::from_str(text).map_err(|error| misfit(format!("this is not JSON: {error}")))?;
        Ok(Self(raw.get()))
    }

    pub(super) fn text(self) -> &'a str {
        self.0
    }

    pub(super) fn is_string(self) -> bool {
        self.0.starts_with('"')
    }

    pub(super) fn string(self) -> Result<String, RecordError> {
        serde_json::from_str(self.0).map_err(|_| self.is_not("a string"))
    }

    /// Returns the text without quotes. Protobuf's JSON allows them around any number, and needs them around keys.
    pub(super) fn unquoted(self) -> &'a str {
        if self.is_string() { &self.0[1..self.0.len() - 1] } else { self.0 }
    }

    pub(super) fn elements(self) -> Result<impl Iterator<Item = Self>, RecordError> {
        self.0.strip_prefix('[').map(values).ok_or_else(|| self.is_not("an array"))
    }

    pub(super) fn members(self) -> Result<impl Iterator<Item = (Self, Self)>, RecordError> {
        let mut values = self.0.strip_prefix('{').map(values).ok_or_else(|| self.is_not("an object"))?;
        Ok(std::iter::from_fn(move || values.next().zip(values.next())))
    }

    pub(super) fn is_not(self, expected: &str) -> RecordError {
        misfit(format!("expected {expected}, found {}", start_of(self.0)))
    }
}

/// Returns the keys and values up to the closing bracket.
fn values(mut rest: &str) -> impl Iterator<Item = Json<'_>> {
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches([',', ':', ' ', '\t', '\r', '\n']);
        if rest.starts_with([']', '}']) {
            return None;
        }
        let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(rest)).ok()?.get();
        rest = &rest[value.len()..];
        Some(Json(value))
    })
}

/// JSON that is being written. Neither its length nor its capacity exceeds [`JSON_BYTES_MAX`].
#[derive(Default)]
pub(super) struct JsonWriter(Vec<u8>);

impl JsonWriter {
    pub(super) fn raw(&mut self, text: impl fmt::Display) -> Result<(), RecordError> {
        io::Write::write_fmt(self, format_args!("{text}")).map_err(|_| too_long())
    }

    pub(super) fn value(&mut self, value: impl Serialize) -> Result<(), RecordError> {
        serde_json::to_writer(self, &value).map_err(|_| too_long())
    }

    /// Starts an element or a member.
    pub(super) fn separate(&mut self) -> Result<(), RecordError> {
        if matches!(self.0.last(), Some(b'[' | b'{')) { Ok(()) } else { self.raw(",") }
    }

    pub(super) fn finish(self) -> String {
        String::from_utf8(self.0).expect("only strings were written")
    }
}

impl io::Write for JsonWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = self.0.len() + bytes.len();
        if length > JSON_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.0.reserve_exact(length.next_power_of_two().min(JSON_BYTES_MAX) - self.0.len());
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn too_long() -> RecordError {
    misfit(format!("the record has more than {JSON_BYTES_MAX} bytes as JSON"))
}
