//! Schemas as Confluent's clients send and expect them. Some send `null` for what others leave out.

use highwater_proto::v1;
use highwater_schemas::Format;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::names;
use super::refusal::{Code, Refusal};
use crate::response::{self, Response};

/// How `SchemaService` names the latest version, or the next one in a registration.
pub(super) const LATEST: u32 = 0;

/// The body of a registration, a lookup or a check.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object with the field 'schema'")]
pub(super) struct SchemaRequest {
    pub(super) id: Option<i32>,
    pub(super) guid: Option<String>,
    pub(super) version: Option<i32>,
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
    schema_tags_to_add: Unsupported,
    schema_tags_to_remove: Unsupported,
}

/// An option of Confluent's registry that this one does not have.
pub(super) type Unsupported = Option<Box<RawValue>>;

#[derive(Deserialize, Serialize)]
#[serde(expecting = "an object with the fields 'name', 'subject' and 'version'")]
struct Reference {
    name: String,
    subject: String,
    version: Option<i32>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Schema {
    id: u32,
    guid: String,
    /// Left out for Avro, because clients from before the other formats refuse the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Box<RawValue>>,
    schema: String,
}

#[derive(Serialize)]
pub(super) struct Version {
    subject: String,
    version: u32,
    #[serde(flatten)]
    schema: Schema,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
}

impl SchemaRequest {
    pub(super) fn into_definition(self) -> Result<v1::SchemaDefinition, Refusal> {
        refuse_unsupported(&[
            ("schemaTagsToAdd", self.schema_tags_to_add),
            ("schemaTagsToRemove", self.schema_tags_to_remove),
        ])?;
        let references = self.references.into_iter().flatten().map(|Reference { name, subject, version }| {
            Ok(v1::SchemaReference {
                name,
                subject: names::subject(&subject)?,
                version: version_number(version)?,
            })
        });
        let text = |json: Option<Box<RawValue>>| json.map(Box::<str>::from).unwrap_or_default().into();
        Ok(v1::SchemaDefinition {
            format: self.schema_type.unwrap_or_default(),
            text: self.schema.unwrap_or_default(),
            references: references.collect::<Result<_, Refusal>>()?,
            metadata: text(self.metadata),
            rule_set: text(self.rule_set),
        })
    }
}

impl Schema {
    pub(super) fn new(id: u32, guid: String, definition: Option<v1::SchemaDefinition>) -> Self {
        let v1::SchemaDefinition { format, text, references, metadata, rule_set } =
            definition.unwrap_or_default();
        let references = references.into_iter().map(|v1::SchemaReference { name, subject, version }| {
            Reference { name, subject, version: version.try_into().ok() }
        });
        Self {
            id,
            guid,
            schema_type: Some(format).filter(|format| format != Format::Avro.name()),
            references: references.collect(),
            metadata: RawValue::from_string(metadata).ok(),
            rule_set: RawValue::from_string(rule_set).ok(),
            schema: text,
        }
    }
}

impl From<v1::SchemaVersion> for Version {
    fn from(
        v1::SchemaVersion { subject, version, id, guid, is_deleted, definition }: v1::SchemaVersion,
    ) -> Self {
        Self { subject, version, schema: Schema::new(id, guid, definition), deleted: is_deleted }
    }
}

/// Converts a version in a body.
pub(super) fn version_number(given: Option<i32>) -> Result<u32, Refusal> {
    match given {
        None | Some(-1) => Ok(LATEST),
        Some(number) => number.try_into().map_err(|_| {
            Refusal::new(
                Code::InvalidVersion,
                format!("versions count from 1, so there is no version {number}"),
            )
        }),
    }
}

/// Refuses options that ask for something. A client could otherwise believe that its rules encrypt a field.
pub(super) fn refuse_unsupported(options: &[(&str, Unsupported)]) -> Result<(), Refusal> {
    let is_empty = |json: &str| json == "false" || json.bytes().all(|byte| b"{}[]\" \t\r\n".contains(&byte));
    match options.iter().find(|(_, value)| value.as_ref().is_some_and(|json| !is_empty(json.get()))) {
        Some((name, _)) => {
            let message =
                format!("this registry does not support '{name}', so nothing was changed: leave it out");
            Err(Refusal::new(Code::NotPermitted, message))
        }
        None => Ok(()),
    }
}

pub(super) fn to_json(answer: &impl Serialize) -> String {
    serde_json::to_string(answer).expect("each answer has a form in JSON")
}

/// For an answer that is too small to count toward a budget.
pub(super) fn short_answer(answer: impl Serialize) -> Response {
    response::with_json(to_json(&answer).into())
}
