//! One file, read from its text or from its descriptor. Its names are not resolved yet.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::Message;
use prost_types::FileDescriptorProto;

use super::map_positions::{self, Knowledge};
use super::source::Source;
use super::{built_in, descriptor, invalid};
use crate::error::SchemaError;

pub(super) const NO_EDITIONS: &str =
    r#"Protobuf editions are not supported: use syntax = "proto3" or "proto2""#;

/// Reads base64 with or without padding.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A descriptor without source positions.
pub(super) struct File {
    pub(super) decoded: FileDescriptorProto,
    /// Set if the client has sent a descriptor. Only this form then has its custom options.
    pub(super) encoded: Option<Vec<u8>>,
    pub(super) map_positions: Knowledge,
}

impl File {
    /// Reads a `.proto` file or a descriptor in base64. Each statement has a `;` or a `{`, so no text is both.
    pub(super) fn read(text: &str) -> Result<Self, SchemaError> {
        match BASE64.decode(text.trim().replace(['\r', '\n'], "")) {
            Ok(encoded) if !encoded.is_empty() => Self::from_descriptor(&encoded),
            _ => {
                let mut decoded = parse(text)?;
                decoded.source_code_info = None;
                let map_positions = map_positions::restore(&mut decoded, text);
                Ok(Self { decoded, encoded: None, map_positions })
            }
        }
    }

    pub(super) fn from_descriptor(encoded: &[u8]) -> Result<Self, SchemaError> {
        let encoded = descriptor::prepare(encoded)?;
        let mut decoded = FileDescriptorProto::decode(encoded.as_slice()).map_err(descriptor::malformed)?;
        match decoded.syntax() {
            "" | "proto2" => decoded.syntax = None,
            "proto3" => {}
            "editions" => return Err(invalid("the descriptor", NO_EDITIONS)),
            other => return Err(invalid("the descriptor", &format!("unknown syntax '{other}'"))),
        }
        Ok(Self { decoded, encoded: Some(encoded), map_positions: Knowledge::Stated })
    }
}

/// Returns where a text declares the part of its descriptor with this path.
///
/// It parses the text again. The linker gets no positions, because it would search them all for each option and error.
pub(super) fn place(text: &str, path: &[i32]) -> String {
    let positions = parse(text).ok().and_then(|file| file.source_code_info).unwrap_or_default();
    let enclosing = positions.location.iter().filter(|each| path.starts_with(&each.path));
    match enclosing.max_by_key(|each| each.path.len()).map(|each| each.span.as_slice()) {
        Some([line, column, ..]) => format!("line {}, column {}", line + 1, column + 1),
        _ => "the descriptor".to_owned(),
    }
}

fn parse(text: &str) -> Result<FileDescriptorProto, SchemaError> {
    let source = Source::prepare(text)?;
    let mut file: FileDescriptorProto =
        protox::file::File::from_source("", &source.text).map_err(syntax_error)?.into();
    if source.has_confluent_options && !file.dependency.iter().any(|name| name == built_in::CONFLUENT_OPTIONS) {
        file.dependency.push(built_in::CONFLUENT_OPTIONS.to_owned());
    }
    Ok(file)
}

fn syntax_error(error: protox::Error) -> SchemaError {
    // Only the debug form has the position, as `file:line:column: reason`.
    let place = match format!("{error:?}").splitn(4, ':').collect::<Vec<_>>()[..] {
        ["", line, column, _] => format!("line {line}, column {column}"),
        _ => "the end of the text".to_owned(),
    };
    invalid(&place, &error.to_string())
}
