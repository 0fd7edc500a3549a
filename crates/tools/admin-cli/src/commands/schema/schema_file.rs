//! Reads a schema from a file. Its byte order mark, its encoding and its line ends do not change the schema.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::output::bytes;
use highwater_client::v1;
use highwater_schemas::limits::SCHEMA_BYTES_MAX;
use highwater_schemas::{Format, Schema, SchemaError};
use highwater_types::text_file;
use serde_json::Value;

use super::{LATEST, parse_version};

/// Leaves room for the carriage returns, which are removed.
const FILE_BYTES_MAX: usize = 2 * SCHEMA_BYTES_MAX;

#[derive(Debug, Args)]
pub(super) struct SchemaFile {
    /// The file with the schema, or - for stdin
    file: PathBuf,
    /// The schema's language: avro, protobuf or json [default: what the file's name or contents show]
    #[arg(long, value_parser = parse_format)]
    format: Option<Format>,
    /// A schema that this one imports as NAME: an Avro type, a Protobuf file or a URI; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<v1::SchemaReference>,
}

impl SchemaFile {
    pub(super) fn read(self) -> Result<v1::SchemaDefinition, CliError> {
        let (name, source): (_, io::Result<Box<dyn io::Read>>) = match self.file.to_str() {
            Some("-") => ("stdin".to_owned(), Ok(Box::new(io::stdin().lock()))),
            _ => (self.file.display().to_string(), File::open(&self.file).map(|file| Box::new(file) as _)),
        };
        let mut contents = Vec::new();
        source
            .and_then(|source| source.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut contents))
            .map_err(|cause| CliError::Unreadable { name: name.clone(), cause })?;
        let invalid = |reason| CliError::SchemaFile { name: name.clone(), reason };
        let text = text_of(&contents).map_err(invalid)?;
        let format = match self.format.or_else(|| format_of_name(&self.file)) {
            Some(format) => format,
            None => {
                format_of_text(&text).map_err(|error| invalid(error.to_string()))?.ok_or(CliError::Options {
                    reason: "the schema could be Avro or JSON Schema: add `--format avro` or `--format json`",
                })?
            }
        };
        Ok(v1::SchemaDefinition {
            format: format.name().to_owned(),
            text,
            references: self.references,
            ..Default::default()
        })
    }
}

fn text_of(contents: &[u8]) -> Result<String, String> {
    if contents.len() > FILE_BYTES_MAX {
        return Err(format!("it is larger than {}", bytes(SCHEMA_BYTES_MAX as u64)));
    }
    match text_file::decode(contents) {
        Ok(text) if text.trim().is_empty() => Err("it is empty".to_owned()),
        Ok(text) => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
        Err(_) => Err("it is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8".to_owned()),
    }
}

/// Both Avro and JSON Schema are saved as `.json`.
fn format_of_name(file: &Path) -> Option<Format> {
    match file.extension()?.to_ascii_lowercase().to_str()? {
        "avsc" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        _ => None,
    }
}

/// Does not guess: `{"type": "string"}` is valid in two formats, whose records differ.
fn format_of_text(text: &str) -> Result<Option<Format>, serde_json::Error> {
    // Only Avro can be JSON with comments.
    let is_avro =
        || matches!(Schema::parse(Format::Avro, text, &[]), Ok(_) | Err(SchemaError::UnknownReference { .. }));
    if serde_json::from_str::<Value>(text).is_err() && is_avro() {
        return Ok(Some(Format::Avro));
    }
    // Other JSON with a comment at its top gets an error about JSON.
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with("//"));
    if !first.unwrap_or_default().starts_with(['{', '[', '"']) {
        return Ok(Some(Format::Protobuf));
    }
    let Value::Object(schema) = serde_json::from_str(text)? else { return Ok(Some(Format::Avro)) };
    Ok(match schema.get("type").and_then(Value::as_str) {
        Some("record" | "enum" | "fixed" | "map" | "int" | "long" | "float" | "double" | "bytes") => {
            Some(Format::Avro)
        }
        Some("object" | "integer" | "number") => Some(Format::Json),
        _ => ["$schema", "$ref", "properties"]
            .iter()
            .any(|key| schema.contains_key(*key))
            .then_some(Format::Json),
    })
}

fn parse_format(name: &str) -> Result<Format, &'static str> {
    Format::from_name(name).ok_or("expected avro, protobuf or json")
}

fn parse_reference(text: &str) -> Result<v1::SchemaReference, &'static str> {
    let parts = text.split_once('=').filter(|(name, target)| !name.is_empty() && !target.is_empty());
    let (name, target) =
        parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION, such as money.proto=money:1")?;
    // A subject can contain colons too.
    let numbered = target.rsplit_once(':').and_then(|(subject, end)| Some((subject, parse_version(end).ok()?)));
    let (subject, version) = numbered.unwrap_or((target, LATEST));
    Ok(v1::SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version })
}
