//! What a schema means, however a client has printed it.
//!
//! Unlike the canonical and the normalized text, a meaning is never stored. So it can learn further spellings.

use crate::avro::AvroSchema;
use crate::error::SchemaError;
use crate::json_schema::JsonSchema;
use crate::protobuf::ProtobufSchema;
use crate::schema::{Format, Import, within_limits};

/// Two schemas of one format and with the same references are the same if their meanings have the same `text`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meaning {
    /// For Avro, it includes the types from references.
    pub text: String,
    /// For a Protobuf descriptor: the `text` of the schema that Confluent's registry stores for it.
    pub without_custom_options: Option<String>,
    /// For Protobuf: the `text` of what Java's serializer sends for a class that was generated from it.
    pub without_oneof_options: Option<String>,
    /// `None` if they are unknown, or cannot matter.
    pub map_positions: Option<MapPositions>,
}

/// Where a Protobuf file has the entry types of its maps. The indexes of nested messages depend on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MapPositions {
    /// Equal for two files whose indexes mean the same.
    pub entries: String,
    /// False if a text only has its maps after its messages. A text that has lost the positions looks like that too.
    pub is_stated: bool,
}

impl Meaning {
    /// Takes the same arguments as [`Schema::parse`](crate::Schema::parse), and about as long.
    pub fn of(format: Format, text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let text = within_limits(text, imports)?;
        let text = match format {
            Format::Avro => AvroSchema::meaning(text, imports)?,
            Format::Json => JsonSchema::meaning(text)?,
            Format::Protobuf => return ProtobufSchema::meaning(text, imports),
        };
        Ok(Self { text, without_custom_options: None, without_oneof_options: None, map_positions: None })
    }
}
