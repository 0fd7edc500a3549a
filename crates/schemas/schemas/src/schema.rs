//! A parsed schema of any format.

use std::fmt;

use crate::avro::AvroSchema;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::frame::{Frame, SchemaId};
use crate::json_schema::JsonSchema;
use crate::limits::{IMPORTS_MAX, RESOLVED_BYTES_MAX, SCHEMA_BYTES_MAX};
use crate::protobuf::ProtobufSchema;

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
        if text.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes", max: SCHEMA_BYTES_MAX });
        }
        if imports.len() > IMPORTS_MAX {
            return Err(SchemaError::TooLarge { what: "references", max: IMPORTS_MAX });
        }
        if text.len() + imports.iter().map(|import| import.text.len()).sum::<usize>() > RESOLVED_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes with its references", max: RESOLVED_BYTES_MAX });
        }
        let text = text.trim_start_matches('\u{feff}');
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

    /// Returns the text that a registry stores. Two spellings of one schema have the same text, and parsing it gives it
    /// again.
    pub fn canonical_text(&self) -> String {
        in_its_format!(self, schema => schema.canonical_text())
    }

    /// Like [`Schema::canonical_text`], but also sorts whatever has no meaningful order.
    pub fn normalized_text(&self) -> String {
        in_its_format!(self, schema => schema.normalized_text())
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
    /// message, or the title of a JSON schema.
    pub fn record_name(&self, frame: &Frame<'_>) -> Option<String> {
        match &self.0 {
            Parsed::Avro(schema) => schema.record_name(),
            Parsed::Protobuf(schema) => schema.record_name(frame),
            Parsed::Json(schema) => schema.record_name(),
        }
    }

    /// Checks that a payload fits the schema, up to its last byte.
    pub fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        in_its_format!(self, schema => schema.validate(frame))
    }

    /// Returns a payload as one line of JSON, which [`Schema::encode`] accepts. Fails unless every byte is used.
    pub fn decode(&self, frame: &Frame<'_>) -> Result<String, RecordError> {
        in_its_format!(self, schema => schema.decode(frame))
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
