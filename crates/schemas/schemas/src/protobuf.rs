//! Protocol Buffers, with the syntaxes `proto2` and `proto3`.
//!
//! `protox` parses a file, and `prost-reflect` resolves its names and options. Both trust their input, so [`source`],
//! [`descriptor`] and [`declarations`] check it first. Neither library sees a record: records are read and written with
//! the tables in [`types`].

mod built_in;
mod compatibility;
mod declarations;
mod decode;
mod descriptor;
mod encode;
mod file;
mod json;
mod linker;
mod message_indexes;
mod options;
mod printer;
mod scalar;
mod source;
mod types;
mod validate;
mod wire;

use base64::prelude::{BASE64_STANDARD, Engine};

use self::printer::Order;
use self::types::Types;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::frame::Frame;
use crate::schema::Import;

/// A `.proto` file with its imports.
pub(crate) struct ProtobufSchema {
    canonical: Box<str>,
    normalized: Box<str>,
    descriptor: Box<[u8]>,
    types: Types,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let mut linked = linker::link(text, imports)?;
        let canonical = printer::print(&linked, Order::Declared)?;
        if canonical != text {
            // The registry stores only the canonical text, and a descriptor can say things that no text can.
            drop(linked);
            linked = linker::link(&canonical, imports).map_err(|error| within("its canonical text", error))?;
            if printer::print(&linked, Order::Declared)? != canonical {
                return Err(invalid("the descriptor", "no .proto file compiles to it"));
            }
        }
        Ok(Self {
            canonical: canonical.into(),
            normalized: printer::print(&linked, Order::Sorted)?.into(),
            descriptor: linked.descriptor()?.into(),
            types: Types::new(&linked.file)?,
        })
    }

    pub(crate) fn canonical_text(&self) -> String {
        self.canonical.to_string()
    }

    pub(crate) fn normalized_text(&self) -> String {
        self.normalized.to_string()
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.descriptor)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let forms = self.canonical.len() + self.normalized.len() + self.descriptor.len();
        size_of::<Self>() + forms + self.types.memory_bytes()
    }

    pub(crate) fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.types, &writer.types)
    }

    pub(crate) fn record_name(&self, frame: &Frame<'_>) -> Option<String> {
        let (message, _) = message_indexes::read(&self.types, frame).ok()?;
        Some(message.name.to_string())
    }

    pub(crate) fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        let (message, payload) = message_indexes::read(&self.types, frame)?;
        validate::validate(&self.types, message, payload)
    }

    pub(crate) fn decode(&self, frame: &Frame<'_>) -> Result<String, RecordError> {
        let (message, payload) = message_indexes::read(&self.types, frame)?;
        decode::decode(&self.types, message, payload)
    }

    pub(crate) fn encode(
        &self,
        json: &str,
        message: Option<&str>,
        out: &mut Vec<u8>,
    ) -> Result<(), RecordError> {
        let message = message_indexes::write(&self.types, message, out)?;
        encode::encode(&self.types, message, json, out)
    }
}

/// Length of a quotation from a record, enough to recognize the value.
const QUOTED_BYTES_MAX: usize = 40;
/// Length of a place or a reason. The libraries quote whole tokens, of any size.
const REASON_BYTES_MAX: usize = 300;

fn invalid(place: &str, reason: &str) -> SchemaError {
    SchemaError::Invalid {
        place: shortened(place, REASON_BYTES_MAX),
        reason: shortened(reason, REASON_BYTES_MAX),
    }
}

/// Says which text the place of an error is in.
fn within(text: &str, error: SchemaError) -> SchemaError {
    match error {
        SchemaError::Invalid { place, reason } => {
            SchemaError::Invalid { place: format!("{text}, {place}"), reason }
        }
        other => other,
    }
}

/// Returns an error about the current value. Its path grows with [`below`] while the calls return.
fn misfit(reason: impl Into<String>) -> RecordError {
    RecordError { path: "$".to_owned(), reason: reason.into() }
}

/// Puts a step such as `.price` or `[2]` at the start of an error's path.
fn below(step: &str, mut error: RecordError) -> RecordError {
    error.path.insert_str("$".len(), step);
    error
}

fn start_of(value: &str) -> String {
    shortened(value, QUOTED_BYTES_MAX)
}

fn shortened(text: &str, bytes_max: usize) -> String {
    let ellipsis = if text.len() > bytes_max { "..." } else { "" };
    format!("{}{ellipsis}", &text[..text.floor_char_boundary(bytes_max)])
}
