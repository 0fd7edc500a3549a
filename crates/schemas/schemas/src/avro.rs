//! Apache Avro: schemas, their resolution rules, and the binary encoding.
//!
//! This does not use `apache-avro`. That library adds 21 crates to the build, names no field in its errors, and cannot
//! bound the work for a record.

mod binary;
mod canonical;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod model;
mod name;
mod parse;

use self::model::{Model, TypeId};
use self::parse::Parser;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::fault::in_import;
use crate::frame::Frame;
use crate::json::{Document, KeyOrder};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::schema::Import;

pub(crate) struct AvroSchema {
    model: Model,
    root: TypeId,
    canonical: Box<str>,
    normalized: Box<str>,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let mut parser = Parser::new();
        for import in imports {
            Document::of_schema(import.text)
                .and_then(|document| parser.add(document.root()))
                .map_err(|error| in_import(import.name, error))?;
        }
        let document = Document::of_schema(text)?;
        let root = parser.add(document.root())?;
        let canonical = canonical::print(document.root(), KeyOrder::AsWritten)?;
        // It can be longer than the original, and has to be parsed again.
        if canonical.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes", max: SCHEMA_BYTES_MAX });
        }
        let normalized = canonical::print(document.root(), KeyOrder::Sorted)?;
        Ok(Self { model: parser.finish(), root, canonical, normalized })
    }

    pub(crate) fn canonical_text(&self) -> String {
        self.canonical.to_string()
    }

    pub(crate) fn normalized_text(&self) -> String {
        self.normalized.to_string()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let types = size_of_val(self.model.types.as_slice());
        size_of::<Self>() + types + self.model.footprint.bytes() + self.canonical.len() + self.normalized.len()
    }

    pub(crate) fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(self, writer)
    }

    pub(crate) fn record_name(&self) -> Option<String> {
        self.model[self.root].identity().map(|identity| identity.full_name.to_string())
    }

    pub(crate) fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        Ok(decode::validate(&self.model, self.root, frame.body)?)
    }

    pub(crate) fn decode(&self, frame: &Frame<'_>) -> Result<String, RecordError> {
        Ok(decode::to_json(&self.model, self.root, frame.body)?)
    }

    pub(crate) fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), RecordError> {
        Ok(encode::from_json(&self.model, self.root, json, out)?)
    }
}
