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
mod meaning;
mod model;
mod name;
mod parse;
mod resolved;
mod temporal;

use std::collections::HashSet;

use self::model::{Model, Type, TypeId};
use self::parse::Parser;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::fault::in_import;
use crate::frame::Frame;
use crate::json::{Document, KeyOrder};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::names::Names;
use crate::schema::{Import, Reading};

pub(crate) struct AvroSchema {
    model: Model,
    root: TypeId,
    has_times: bool,
    /// The names of the branches of all unions.
    branches: Names,
    canonical: Box<str>,
    normalized: Box<str>,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let mut parser = Parser::new();
        for import in imports {
            Document::of_schema_with_comments(import.text)
                .and_then(|document| parser.add(document.root()))
                .map_err(|error| in_import(import.name, error))?;
        }
        let document = Document::of_schema_with_comments(text)?;
        let root = parser.add(document.root())?;
        let canonical = canonical::print(document.root(), KeyOrder::AsWritten)?;
        // It can be longer than the original, and has to be parsed again.
        if canonical.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes", max: SCHEMA_BYTES_MAX });
        }
        let normalized = canonical::print(document.root(), KeyOrder::Sorted)?;
        let model = parser.finish();
        let has_times = model.types.iter().any(|each| each.temporal().is_some());
        let unions = model.types.iter().filter_map(|each| match each {
            Type::Union(union) => Some(union.names.iter()),
            _ => None,
        });
        let branches =
            Names::new(unions.flatten().collect::<HashSet<_>>().into_iter().map(Box::from).collect());
        Ok(Self { model, root, has_times, branches, canonical, normalized })
    }

    pub(crate) fn meaning(text: &str, imports: &[Import<'_>]) -> Result<String, SchemaError> {
        let texts = imports.iter().map(|import| import.text).chain([text]);
        let documents = texts.map(Document::of_schema_with_comments).collect::<Result<Vec<_>, _>>()?;
        let mut parser = Parser::new();
        documents.iter().try_for_each(|document| parser.add(document.root()).map(drop))?;
        meaning::print(documents.iter().map(Document::root))
    }

    pub(crate) fn resolved_text(&self, imports: &[Import<'_>]) -> Result<String, SchemaError> {
        let texts = imports.iter().map(|import| import.text);
        let imports = texts.map(Document::of_schema_with_comments).collect::<Result<Vec<_>, _>>()?;
        let own = Document::of_schema(&*self.canonical)?;
        let resolved = resolved::print(imports.iter().map(Document::root), own.root())?;
        Ok(canonical::print(Document::of_schema(resolved)?.root(), KeyOrder::AsWritten)?.into())
    }

    pub(crate) fn canonical_text(&self) -> String {
        self.canonical.to_string()
    }

    pub(crate) fn normalized_text(&self) -> String {
        self.normalized.to_string()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let types = size_of_val(self.model.types.as_slice());
        let branches = self.branches.bytes() + self.branches.len() * 3 * size_of::<Box<str>>();
        let texts = self.canonical.len() + self.normalized.len();
        size_of::<Self>() + types + self.model.footprint.bytes() + branches + texts
    }

    pub(crate) fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(self, writer)
    }

    pub(crate) fn record_names(&self, _: &Frame<'_>) -> Vec<&str> {
        Vec::from_iter(self.model[self.root].identity().map(|identity| &*identity.full_name))
    }

    pub(crate) fn has_times(&self) -> bool {
        self.has_times
    }

    pub(crate) fn has_branch(&self, name: &str) -> bool {
        self.branches.contains(name)
    }

    pub(crate) fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        Ok(decode::validate(&self.model, self.root, frame.body)?)
    }

    pub(crate) fn decode(&self, frame: &Frame<'_>, reading: Reading) -> Result<String, RecordError> {
        Ok(decode::to_json(&self.model, self.root, frame.body, reading.times_as_text)?)
    }

    pub(crate) fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), RecordError> {
        Ok(encode::from_json(&self.model, self.root, json, out)?)
    }
}
