//! A parsed schema of any format.

use std::fmt;

use crate::avro::AvroSchema;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::frame::{Frame, SchemaId};
use crate::json_schema::JsonSchema;
use crate::limits::{IMPORTS_MAX, RESOLVED_BYTES_MAX, SCHEMA_BYTES_MAX};
use crate::meaning::MapPositions;
use crate::protobuf::{self, ProtobufSchema};

/// A parsed schema, with all that it refers to.
pub struct Schema(Parsed);

enum Parsed {
    Avro(Box<AvroSchema>),
    Protobuf(Box<ProtobufSchema>),
    Json(Box<JsonSchema>),
}

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers: the text of a `.proto` file, or its descriptor in base64.
    Protobuf,
    /// JSON Schema.
    Json,
}

/// A schema that another one refers to.
#[derive(Debug, Clone, Copy)]
pub struct Import<'a> {
    /// The name in the reference: an Avro type, a Protobuf file or a URI.
    pub name: &'a str,
    /// Its text, in the format of the referring schema.
    pub text: &'a str,
}

/// How to show a record. The default gives the JSON of the released APIs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reading {
    /// Whether Avro's dates and times are text instead of numbers.
    pub times_as_text: bool,
    /// Settles which Protobuf message an ambiguous record is. One without indexes is then the first.
    pub map_entries: Option<MapEntries>,
}

/// Whether a serializer counts the entry types of maps in the index of a nested message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MapEntries {
    /// As in Java, Python and Go. If the schema does not state their positions, they all precede the messages.
    Counted,
    /// As in JavaScript, and in Java with `normalize.schemas`.
    Skipped,
}

macro_rules! in_its_format {
    ($self:ident, $schema:ident => $call:expr) => {
        match &$self.0 {
            Parsed::Avro($schema) => $call,
            Parsed::Protobuf($schema) => $call,
            Parsed::Json($schema) => $call,
        }
    };
}

impl Schema {
    /// Parses a schema. `imports` are its direct and indirect references, each after those that it needs itself.
    pub fn parse(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let text = within_limits(text, imports)?;
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(Box::new(AvroSchema::parse(text, imports)?)),
            Format::Protobuf => Parsed::Protobuf(Box::new(ProtobufSchema::parse(text, imports)?)),
            Format::Json => Parsed::Json(Box::new(JsonSchema::parse(text, imports)?)),
        }))
    }

    /// Returns the schema's language.
    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// Returns the text by which a registry indexes the schema. Parsing it gives it again.
    pub fn canonical_text(&self) -> String {
        in_its_format!(self, schema => schema.canonical_text())
    }

    /// Returns the canonical text with the positions of Protobuf's maps, if they are known and can matter.
    pub fn with_map_positions(&self) -> Option<(&str, &MapPositions)> {
        match &self.0 {
            Parsed::Protobuf(schema) => schema.with_map_positions(),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// Returns a text whose descriptor keeps the placeholders as messages, for readers that skip the entries of maps in a
    /// descriptor. Returns `None` if no entry precedes a message.
    pub fn with_visible_placeholders(&self) -> Option<String> {
        let (text, _) = self.with_map_positions().filter(|(_, positions)| !positions.entries.is_empty())?;
        Some(crate::protobuf::with_visible_placeholders(text))
    }

    /// Like [`Schema::canonical_text`], but also sorts whatever has no meaningful order.
    pub fn normalized_text(&self) -> String {
        in_its_format!(self, schema => schema.normalized_text())
    }

    /// Like [`Schema::canonical_text`], but an Avro schema contains the types from its references. `imports` must be those
    /// with which it was parsed.
    pub fn resolved_text(&self, imports: &[Import<'_>]) -> Result<String, SchemaError> {
        match &self.0 {
            Parsed::Avro(schema) => schema.resolved_text(imports),
            Parsed::Protobuf(_) | Parsed::Json(_) => Ok(self.canonical_text()),
        }
    }

    /// Returns the descriptor of a Protobuf schema in base64. Other formats have none.
    pub fn serialized(&self) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(schema) => Some(schema.serialized()),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// Returns an upper estimate of the memory that this value holds.
    pub fn memory_bytes(&self) -> usize {
        in_its_format!(self, schema => schema.memory_bytes())
    }

    /// Returns why this schema cannot read every record of `writer`. The list is empty if it can.
    pub fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities_with(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities_with(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities_with(writer),
            _ => {
                let reason = format!("the reader uses {}, and the writer {}", self.format(), writer.format());
                vec![Incompatibility { path: "$".to_owned(), reason }]
            }
        }
    }

    /// Returns the name from which serializers derive a subject: the full name of the record's Avro type or Protobuf
    /// message, or the title of a JSON schema. Ambiguous indexes give several.
    pub fn record_names(&self, frame: &Frame<'_>) -> Vec<&str> {
        in_its_format!(self, schema => schema.record_names(frame))
    }

    /// Returns whether [`Reading::times_as_text`] can change a record's JSON.
    pub fn has_times(&self) -> bool {
        matches!(&self.0, Parsed::Avro(schema) if schema.has_times())
    }

    /// Returns whether an object with only this member can be the wrapper around the value of a union.
    pub fn has_branch(&self, name: &str) -> bool {
        matches!(&self.0, Parsed::Avro(schema) if schema.has_branch(name))
    }

    /// Checks that a payload fits the schema, up to its last byte.
    pub fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        in_its_format!(self, schema => schema.validate(frame))
    }

    /// Returns a payload as one line of JSON, which [`Schema::encode`] accepts unless it has fields that the schema
    /// lacks. Fails unless every byte is used.
    pub fn decode(&self, frame: &Frame<'_>, reading: Reading) -> Result<String, RecordError> {
        in_its_format!(self, schema => schema.decode(frame, reading))
    }

    /// Encodes JSON as a key or a value that names the schema `id`. For Protobuf, `message` chooses another message than
    /// the file's first.
    pub fn encode(&self, id: SchemaId, json: &str, message: Option<&str>) -> Result<Vec<u8>, RecordError> {
        let mut framed = id.prefix();
        match (&self.0, message) {
            (Parsed::Protobuf(schema), _) => schema.encode(json, message, &mut framed)?,
            (Parsed::Avro(schema), None) => schema.encode(json, &mut framed)?,
            (Parsed::Json(schema), None) => schema.encode(json, &mut framed)?,
            (_, Some(_)) => {
                let reason =
                    format!("only Protobuf has messages to choose from, and this is {}", self.format());
                return Err(RecordError { path: "$".to_owned(), reason });
            }
        }
        Ok(framed)
    }
}

/// Returns the text without a byte order mark.
pub(crate) fn within_limits<'a>(text: &'a str, imports: &[Import<'_>]) -> Result<&'a str, SchemaError> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(SchemaError::TooLarge { what: "bytes", max: SCHEMA_BYTES_MAX });
    }
    if imports.len() > IMPORTS_MAX {
        return Err(SchemaError::TooLarge { what: "references", max: IMPORTS_MAX });
    }
    if text.len() + imports.iter().map(|import| import.text.len()).sum::<usize>() > RESOLVED_BYTES_MAX {
        return Err(SchemaError::TooLarge { what: "bytes with its references", max: RESOLVED_BYTES_MAX });
    }
    Ok(text.trim_start_matches('\u{feff}'))
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.format()).finish()
    }
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 3] = [Self::Avro, Self::Protobuf, Self::Json];

    /// Returns the format's name in the APIs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// Returns whether a schema can import this name without a reference.
    pub fn has_built_in(self, name: &str) -> bool {
        self == Self::Protobuf && protobuf::is_built_in(name)
    }

    /// Returns the format with this [`Format::name`], in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::Json => "JSON Schema",
        })
    }
}
