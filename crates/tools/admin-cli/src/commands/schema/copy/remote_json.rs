//! Versions and settings as Confluent's HTTP API spells them.

use std::collections::BTreeMap;

use highwater_client::v1;
use highwater_schemas::Format;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Config;

/// Leaves out what is not set, because some registries refuse fields that they do not know.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RemoteVersion {
    id: u32,
    version: u32,
    schema: String,
    schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<Vec<RemoteReference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Value>,
}

#[derive(Debug, Serialize, Deserialize)]
struct RemoteReference {
    name: String,
    subject: String,
    /// Can be -1, for the latest.
    version: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemoteConfig {
    compatibility_level: Option<String>,
    compatibility: Option<String>,
    normalize: Option<bool>,
    compatibility_group: Option<String>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Deserialize)]
pub(super) struct RemoteMode {
    pub(super) mode: Option<String>,
}

impl RemoteVersion {
    pub(crate) fn new(version: &v1::SchemaVersion) -> Self {
        let definition = version.definition.clone().unwrap_or_default();
        let reference = |to: v1::SchemaReference| RemoteReference {
            name: to.name,
            subject: to.subject,
            version: to.version.into(),
        };
        let references: Vec<_> = definition.references.into_iter().map(reference).collect();
        Self {
            id: version.id,
            version: version.version,
            schema: definition.text,
            schema_type: Some(definition.format),
            guid: Some(version.guid.clone()),
            references: (!references.is_empty()).then_some(references),
            metadata: serde_json::from_str(&definition.metadata).ok(),
            rule_set: serde_json::from_str(&definition.rule_set).ok(),
        }
    }

    pub(super) fn into_version(self, subject: &str) -> v1::SchemaVersion {
        // No version has the number 0, so the plan reports a reference without a fixed version.
        let reference = |to: RemoteReference| v1::SchemaReference {
            name: to.name,
            subject: to.subject,
            version: to.version.try_into().unwrap_or(0),
        };
        let definition = v1::SchemaDefinition {
            format: self.schema_type.unwrap_or_else(|| Format::Avro.name().to_owned()),
            text: self.schema,
            references: self.references.into_iter().flatten().map(reference).collect(),
            metadata: self.metadata.as_ref().map(Value::to_string).unwrap_or_default(),
            rule_set: self.rule_set.as_ref().map(Value::to_string).unwrap_or_default(),
        };
        v1::SchemaVersion {
            subject: subject.to_owned(),
            version: self.version,
            id: self.id,
            guid: self.guid.unwrap_or_default(),
            is_deleted: false,
            definition: Some(definition),
        }
    }
}

impl RemoteConfig {
    /// Returns the settings that Highwater has, and the names of the others that are in use.
    pub(super) fn split(mut self) -> (Config, Vec<String>) {
        self.others.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
        let config = Config {
            compatibility: self.compatibility_level.or(self.compatibility),
            normalize: self.normalize,
            compatibility_group: self.compatibility_group,
        };
        (config, self.others.into_keys().collect())
    }
}
