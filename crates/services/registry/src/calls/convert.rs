//! Converts between the messages of the API and the registry's types, and checks their sizes.

use std::collections::BTreeMap;

use highwater_broker::BrokerError;
use highwater_gateway::access::Rights;
use highwater_proto::v1;
use highwater_schemas::limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
use highwater_schemas::{Format, SchemaId};
use highwater_types::ErrorCode;
use serde_json::{Map, Value};
use uuid::Uuid;

use crate::catalog::{Among, Catalog, Status, Version};
use crate::decide::{Candidate, ImportedVersion, invalid_schema};
use crate::definition::{Definition, Reference};
use crate::rights::require_version;
use crate::settings::{Named, Settings, Spelling};
use crate::subject::{Subject, VersionChoice, VersionNumber};

/// For the metadata, and for the rules. Tags on some thousand fields fit.
const OBJECT_BYTES_MAX: usize = 256 << 10;
/// For the name of a reference, or of a property.
const NAME_BYTES_MAX: usize = 1024;

/// Parses a client's schema for a subject. The client must be allowed to read what it refers to, because a reference
/// would give it that right.
pub(super) fn candidate(
    rights: &Rights,
    catalog: &Catalog,
    subject: &Subject,
    sent: Option<&v1::SchemaDefinition>,
    spelling: Spelling,
) -> Result<Candidate, BrokerError> {
    let mut definition = read_definition(sent)?;
    for Reference { name, version } in &mut definition.references {
        let choice = VersionChoice::of(version.number.0);
        require_version(rights, catalog, &version.subject, choice)?;
        let found = catalog.choose(&version.subject, choice, Among::all_if(choice != VersionChoice::Latest));
        let found = found.map_err(|error| invalid_schema(format!("reference '{name}': {error}")))?;
        let format = found.schema.definition.format;
        if format != definition.format {
            return Err(invalid_schema(format!(
                "it is {}, but its reference '{name}' is {format}",
                definition.format
            )));
        }
        *version = found.key.clone();
    }
    Ok(Candidate::new(catalog, definition, spelling.max(catalog.settings(Some(subject)).spelling())))
}

pub(super) fn read_imported(version: &v1::SchemaVersion) -> Result<ImportedVersion, BrokerError> {
    let subject = Subject::new(&version.subject)?;
    let number = VersionNumber(version.version);
    let about =
        |error: BrokerError| BrokerError::new(error.code, format!("{}: {error}", subject.version(number)));
    let id = SchemaId(version.id);
    if id > SchemaId::MAX || number > VersionNumber::MAX {
        return Err(about(invalid_schema(format!("ids and version numbers end at {}", SchemaId::MAX))));
    }
    Ok(ImportedVersion {
        number: Some(number).filter(|number| *number != VersionNumber::NONE),
        id,
        guid: read_guid(&version.guid).map_err(about)?,
        status: Status::deleted_if(version.is_deleted),
        definition: read_definition(version.definition.as_ref()).map_err(about)?,
        subject,
    })
}

pub(super) fn read_guid(text: &str) -> Result<Option<Uuid>, BrokerError> {
    let guid = (!text.is_empty()).then(|| text.parse()).transpose();
    guid.map_err(|_| BrokerError::invalid_request(format!("the GUID '{text:.40}' is not a UUID")))
}

/// An empty name means the registry.
pub(super) fn read_scope(name: &str) -> Result<Option<Subject>, BrokerError> {
    (!name.is_empty()).then(|| Subject::new(name)).transpose()
}

pub(super) fn read_settings(settings: v1::SchemaSettings) -> Result<Settings, BrokerError> {
    if settings.compatibility_group.as_ref().is_some_and(|name| name.len() > NAME_BYTES_MAX) {
        let message = format!("the compatibility group has more than {NAME_BYTES_MAX} bytes");
        return Err(BrokerError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(Settings {
        compatibility: settings.compatibility.as_deref().map(Named::parse).transpose()?,
        spelling: settings.normalize.map(Spelling::normalized_if),
        compatibility_group: settings.compatibility_group,
        mode: settings.mode.as_deref().map(Named::parse).transpose()?,
    })
}

fn read_definition(sent: Option<&v1::SchemaDefinition>) -> Result<Definition, BrokerError> {
    let sent = sent.filter(|sent| !sent.text.is_empty()).ok_or_else(|| invalid_schema("it is empty"))?;
    let format = match sent.format.as_str() {
        "" => Format::Avro,
        name => Format::from_name(name)
            .ok_or_else(|| invalid_schema(format!("its format is '{name:.40}', not AVRO, PROTOBUF or JSON")))?,
    };
    check_limit("bytes", sent.text.len(), SCHEMA_BYTES_MAX)?;
    check_limit("references", sent.references.len(), IMPORTS_MAX)?;
    let mut by_name = BTreeMap::new();
    let references = sent.references.iter().map(|reference| {
        check_limit("bytes in the name of a reference", reference.name.len(), NAME_BYTES_MAX)?;
        // Their order would decide the meaning, and the order is not part of a schema's identity.
        if by_name.insert(&reference.name, reference).is_some_and(|earlier| earlier != reference) {
            return Err(invalid_schema(format!("two different references have the name '{}'", reference.name)));
        }
        let version = Subject::new(&reference.subject)?.version(VersionNumber(reference.version));
        Ok(Reference { name: reference.name.clone(), version })
    });
    Ok(Definition {
        format,
        text: sent.text.clone(),
        references: references.collect::<Result<_, BrokerError>>()?,
        metadata: read_object("metadata", &sent.metadata)?,
        rule_set: read_object("rule set", &sent.rule_set)?,
    })
}

/// Drops the members that say nothing, because clients differ in whether they send them.
fn read_object(what: &str, json: &str) -> Result<Option<String>, BrokerError> {
    if json.is_empty() {
        return Ok(None);
    }
    check_limit(&format!("bytes in its {what}"), json.len(), OBJECT_BYTES_MAX)?;
    let mut object: Map<String, Value> =
        serde_json::from_str(json).map_err(|_| invalid_schema(format!("its {what} is not a JSON object")))?;
    object.retain(|_, member| match member {
        Value::Null => false,
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
        _ => true,
    });
    Ok(Some(Value::Object(object).to_string()))
}

fn check_limit(what: &str, count: usize, max: usize) -> Result<(), BrokerError> {
    if count > max {
        return Err(invalid_schema(format!("it has {count} {what}, and the limit is {max}")));
    }
    Ok(())
}

pub(super) fn write_definition(definition: &Definition) -> v1::SchemaDefinition {
    let references = definition.references.iter().map(|Reference { name, version }| v1::SchemaReference {
        name: name.clone(),
        subject: version.subject.to_string(),
        version: version.number.0,
    });
    v1::SchemaDefinition {
        format: definition.format.name().to_owned(),
        text: definition.text.clone(),
        references: references.collect(),
        metadata: definition.metadata.clone().unwrap_or_default(),
        rule_set: definition.rule_set.clone().unwrap_or_default(),
    }
}

pub(super) fn write_version(version: &Version, definition: Option<v1::SchemaDefinition>) -> v1::SchemaVersion {
    v1::SchemaVersion {
        subject: version.key.subject.to_string(),
        version: version.key.number.0,
        id: version.schema.id.0,
        guid: version.schema.guid.to_string(),
        is_deleted: version.status == Status::SoftDeleted,
        definition,
    }
}

/// Returns what was set for a subject or the registry, and what applies to it.
pub(super) fn write_settings(catalog: &Catalog, subject: Option<&Subject>) -> v1::GetSchemaSettingsResponse {
    let write = |settings: Settings| v1::SchemaSettings {
        compatibility: settings.compatibility.map(|level| level.name().to_owned()),
        normalize: settings.spelling.map(|spelling| spelling == Spelling::Normalized),
        compatibility_group: settings.compatibility_group,
        mode: settings.mode.map(|mode| mode.name().to_owned()),
    };
    let applied = catalog.settings(subject);
    let effective = Settings {
        compatibility: Some(applied.compatibility()),
        spelling: Some(applied.spelling()),
        mode: Some(applied.mode()),
        ..applied
    };
    v1::GetSchemaSettingsResponse {
        own: Some(write(catalog.own_settings(subject))),
        effective: Some(write(effective)),
    }
}
