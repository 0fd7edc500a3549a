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
mod map_positions;
mod message_indexes;
mod options;
mod printer;
mod scalar;
mod source;
mod textual_options;
mod types;
mod validate;
mod wire;

use base64::prelude::{BASE64_STANDARD, Engine};

pub(crate) use self::built_in::is_built_in;
use self::linker::Linked;
use self::map_positions::Knowledge;
pub use self::map_positions::may_have_placeholders;
pub(crate) use self::map_positions::with_visible_placeholders;
use self::message_indexes::Candidates;
use self::printer::Form;
use self::types::Types;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::frame::Frame;
use crate::meaning::{MapPositions, Meaning};
use crate::schema::{Import, Reading};

/// A `.proto` file with its imports.
pub(crate) struct ProtobufSchema {
    canonical: Box<str>,
    /// Set if the client has told the positions of its maps, and they can matter.
    with_map_positions: Option<(Box<str>, MapPositions)>,
    normalized: Box<str>,
    descriptor: Box<[u8]>,
    types: Types,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let mut linked = linker::link(text, imports)?;
        let canonical = printer::print(&linked, Form::Canonical)?;
        let with_map_positions = match positions_of(&linked) {
            Some(positions) => Some((printer::print(&linked, Form::WithMapPositions)?.into(), positions)),
            None => None,
        };
        // Without a statement, a stored text may be one that has lost the positions.
        let stated = with_map_positions.as_ref().filter(|(_, positions)| positions.is_stated);
        let stored = stated.map_or(&*canonical, |(text, _): &(Box<str>, _)| text);
        if stored != text {
            // The registry stores only that text, and a descriptor can say things that no text can.
            drop(linked);
            linked = linker::link(stored, imports).map_err(|error| within("its canonical text", error))?;
            if printer::print(&linked, Form::Canonical)? != canonical {
                return Err(invalid("the descriptor", "no .proto file compiles to it"));
            }
        }
        let file = linked.file_of_records();
        Ok(Self {
            canonical: canonical.into(),
            with_map_positions,
            normalized: printer::print(&linked, Form::Normalized)?.into(),
            descriptor: linked.descriptor()?.into(),
            types: Types::new(&file, linked.map_positions(&file) == Knowledge::Stated)?,
        })
    }

    pub(crate) fn meaning(text: &str, imports: &[Import<'_>]) -> Result<Meaning, SchemaError> {
        let linked = linker::link(text, imports)?;
        let reduced =
            linked.is_from_descriptor.then(|| printer::print(&linked, Form::MeaningWithoutCustomOptions));
        Ok(Meaning {
            text: printer::print(&linked, Form::Meaning)?,
            without_custom_options: reduced.transpose()?,
            without_oneof_options: Some(printer::print(&linked, Form::MeaningWithoutOneofOptions)?),
            map_positions: positions_of(&linked),
        })
    }

    pub(crate) fn with_map_positions(&self) -> Option<(&str, &MapPositions)> {
        self.with_map_positions.as_ref().map(|(text, positions)| (&**text, positions))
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
        let positions =
            self.with_map_positions().map_or(0, |(text, positions)| text.len() + positions.entries.len());
        size_of::<Self>() + forms + positions + self.types.memory_bytes()
    }

    pub(crate) fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.types, &writer.types)
    }

    pub(crate) fn record_names(&self, frame: &Frame<'_>) -> Vec<&str> {
        let candidates = Candidates::to_validate(&self.types, frame);
        candidates
            .map_or(Vec::new(), |candidates| candidates.messages().map(|message| &*message.name).collect())
    }

    pub(crate) fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        Candidates::to_validate(&self.types, frame)?.validate()
    }

    pub(crate) fn decode(&self, frame: &Frame<'_>, reading: Reading) -> Result<String, RecordError> {
        let (message, payload) = message_indexes::read(&self.types, frame, reading.map_entries)?;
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

fn positions_of(linked: &Linked) -> Option<MapPositions> {
    let knowledge = linked.map_positions(&linked.file);
    let entries = map_positions::describe(&linked.file).filter(|_| knowledge != Knowledge::Unknown)?;
    Some(MapPositions { entries, is_stated: knowledge == Knowledge::Stated })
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
