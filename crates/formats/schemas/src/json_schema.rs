//! JSON Schema, from draft 4 to 2020-12. A schema that names no draft has draft 7, as in Confluent's registry.
//!
//! This does not use a library's validator. Those cannot be stopped, and a few `$ref`s can double the work at each
//! level. They also need the record as a tree, which is many times its size. The compatibility check needs a compiled
//! model anyway, so the validator walks that, and counts its steps.
//!
//! `format` and the `content` keywords are annotations, which every draft allows. All vocabularies are always on.

mod assertion;
mod compatibility;
mod compile;
mod model;
mod pattern;
mod resources;
mod types;
mod validate;

use self::model::{Model, NodeId};
use self::validate::Validator;
use crate::budget::Budget;
use crate::error::{Incompatibility, RecordError, SchemaError};
use crate::fault::{Fault, in_import};
use crate::frame::Frame;
use crate::json::{Document, Json, KeyOrder, Numbers, without_whitespace};
use crate::limits::SCHEMA_BYTES_MAX;
use crate::schema::{Import, Reading};

/// Steps for each byte of a record. Ordinary schemas take one or two, and hundreds of alternatives still fit.
const STEPS_PER_BYTE: usize = 128;

pub(crate) struct JsonSchema {
    model: Model,
    title: Option<String>,
    canonical: Box<str>,
    normalized: Box<str>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        let document = Document::of_schema(text)?;
        let mut imported = Vec::new();
        for Import { name, text } in imports {
            imported.push((*name, Document::of_schema(*text).map_err(|error| in_import(name, error))?));
        }
        let root = document.root();
        let canonical = root.to_text(KeyOrder::AsWritten);
        // It can be longer than the original, and has to be parsed again.
        if canonical.len() > SCHEMA_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes", max: SCHEMA_BYTES_MAX });
        }
        Ok(Self {
            model: compile::compile(root, &imported)?,
            title: root.get("title").and_then(Json::as_str).map(String::from),
            canonical: canonical.into(),
            normalized: root.to_text(KeyOrder::Sorted).into(),
        })
    }

    pub(crate) fn meaning(text: &str) -> Result<String, SchemaError> {
        let mut meaning = String::new();
        Document::of_schema(text)?.root().print_value(Numbers::Exact, &mut meaning);
        Ok(meaning)
    }

    pub(crate) fn canonical_text(&self) -> String {
        self.canonical.to_string()
    }

    pub(crate) fn normalized_text(&self) -> String {
        self.normalized.to_string()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let texts =
            self.canonical.len() + self.normalized.len() + self.title.as_ref().map_or(0, String::capacity);
        size_of::<Self>() + self.model.memory_bytes + texts
    }

    pub(crate) fn incompatibilities_with(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::check(&self.model, &writer.model)
    }

    pub(crate) fn record_names(&self, _: &Frame<'_>) -> Vec<&str> {
        Vec::from_iter(self.title.as_deref())
    }

    pub(crate) fn validate(&self, frame: &Frame<'_>) -> Result<(), RecordError> {
        Ok(self.check(Document::of_record(text_of(frame)?)?.root(), frame.body.len())?)
    }

    /// A record that does not fit the schema is shown too. It is often the one that people look for.
    pub(crate) fn decode(&self, frame: &Frame<'_>, _: Reading) -> Result<String, RecordError> {
        Ok(without_whitespace(text_of(frame)?)?)
    }

    pub(crate) fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), RecordError> {
        let document = Document::of_record(json)?;
        document.root().refuse_repeated_keys()?;
        self.check(document.root(), json.len())?;
        drop(document);
        out.extend_from_slice(without_whitespace(json)?.as_bytes());
        Ok(())
    }

    fn check(&self, record: Json<'_>, bytes: usize) -> Result<(), Fault> {
        // Even the shortest record may meet every rule of the schema.
        let steps = self.model.memory_bytes / 4 + STEPS_PER_BYTE * bytes;
        Validator::new(&self.model, &mut Budget::new(steps)).check(NodeId::ROOT, record)
    }
}

fn text_of<'a>(frame: &Frame<'a>) -> Result<&'a str, Fault> {
    str::from_utf8(frame.body).map_err(|error| Fault::new(format!("this is not JSON: {error}")))
}
