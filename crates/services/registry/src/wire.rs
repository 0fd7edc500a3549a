//! An entry as the value of a record. The batch's checksum covers it.
//!
//! ```text
//! 0        1
//! ┌────────┬──────────────────────────────┐
//! │ format │ `messages::Entry`, protobuf  │
//! └────────┴──────────────────────────────┘
//! ```

mod messages;

use std::sync::Arc;

use bytes::Bytes;
use highwater_schemas::{Format, SchemaId};
use highwater_types::ClusterId;
use prost::Message as _;
use uuid::Uuid;

use self::messages::Kind;
use crate::catalog::{Change, Deletion, Entry, Nonce, Revision, Status};
use crate::definition::{Definition, Digest, Forms, Reference, StoredSchema};
use crate::likeness::LazyLikeness;
use crate::settings::{Named, Settings, Spelling};
use crate::subject::{Subject, VersionKey, VersionNumber};

const FORMAT: u8 = 1;

#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    #[error("this version does not know its {0}")]
    Unknown(&'static str),
}

pub(crate) fn encode(entry: &Entry) -> Bytes {
    let changes = entry.changes.iter().map(|change| messages::Change { kind: Some(write_change(change)) });
    let message =
        messages::Entry { decided_on: entry.decided_on.0, nonce: entry.nonce.0, changes: changes.collect() };
    let mut bytes = vec![FORMAT];
    message.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Entry, WireError> {
    let message = messages::Entry::decode(bytes.strip_prefix(&[FORMAT]).ok_or(WireError::Unknown("format"))?)?;
    Ok(Entry {
        decided_on: Revision(message.decided_on),
        nonce: Nonce(message.nonce),
        changes: message.changes.into_iter().map(read_change).collect::<Result<_, _>>()?,
    })
}

fn write_change(change: &Change) -> Kind {
    match change {
        Change::AddSchema(schema) => Kind::AddSchema(write_schema(schema)),
        Change::PutVersion { key, id, status } => Kind::PutVersion(messages::PutVersion {
            subject: key.subject.to_string(),
            number: key.number.0,
            id: id.0,
            is_deleted: *status == Status::SoftDeleted,
        }),
        Change::DeleteVersions { subject, numbers, deletion } => {
            Kind::DeleteVersions(messages::DeleteVersions {
                subject: subject.to_string(),
                numbers: numbers.iter().map(|number| number.0).collect(),
                is_permanent: *deletion == Deletion::Permanent,
            })
        }
        Change::SetSettings { subject, settings } => Kind::SetSettings(messages::SetSettings {
            subject: subject.as_ref().map(Subject::to_string),
            compatibility: settings.compatibility.map(|level| level.name().to_owned()),
            normalize: settings.spelling.map(|spelling| spelling == Spelling::Normalized),
            compatibility_group: settings.compatibility_group.clone(),
            mode: settings.mode.map(|mode| mode.name().to_owned()),
        }),
        Change::SkipIds { last, by } => Kind::SkipIds(messages::SkipIds { last: last.0, by: by.0.into() }),
    }
}

fn read_change(change: messages::Change) -> Result<Change, WireError> {
    Ok(match change.kind.ok_or(WireError::Unknown("kind of change"))? {
        Kind::AddSchema(schema) => Change::AddSchema(Arc::new(read_schema(schema)?)),
        Kind::PutVersion(put) => Change::PutVersion {
            key: read_key(&put.subject, put.number),
            id: SchemaId(put.id),
            status: Status::deleted_if(put.is_deleted),
        },
        Kind::DeleteVersions(delete) => Change::DeleteVersions {
            subject: Subject::unchecked(&delete.subject),
            numbers: delete.numbers.into_iter().map(VersionNumber).collect(),
            deletion: if delete.is_permanent { Deletion::Permanent } else { Deletion::Soft },
        },
        Kind::SetSettings(set) => Change::SetSettings {
            subject: set.subject.as_deref().map(Subject::unchecked),
            settings: Settings {
                compatibility: read_name(set.compatibility)?,
                spelling: set.normalize.map(Spelling::normalized_if),
                compatibility_group: set.compatibility_group,
                mode: read_name(set.mode)?,
            },
        },
        Kind::SkipIds(skip) => {
            Change::SkipIds { last: SchemaId(skip.last), by: ClusterId(Uuid::from_bytes(read_array(skip.by)?)) }
        }
    })
}

fn write_schema(schema: &StoredSchema) -> messages::AddSchema {
    let Definition { format, text, references, metadata, rule_set } = schema.definition.clone();
    let references = references.into_iter().map(|Reference { name, version }| messages::Reference {
        name,
        subject: version.subject.to_string(),
        number: version.number.0,
    });
    messages::AddSchema {
        id: schema.id.0,
        guid: schema.guid.into(),
        format: format.name().to_owned(),
        text,
        references: references.collect(),
        metadata,
        rule_set,
        canonical: schema.forms.canonical.0.into(),
        normalized: schema.forms.normalized.0.into(),
        meaning: schema.meaning.0.into(),
    }
}

fn read_schema(schema: messages::AddSchema) -> Result<StoredSchema, WireError> {
    let references = schema.references.into_iter().map(|reference| Reference {
        name: reference.name,
        version: read_key(&reference.subject, reference.number),
    });
    Ok(StoredSchema {
        id: SchemaId(schema.id),
        guid: Uuid::from_bytes(read_array(schema.guid)?),
        definition: Definition {
            format: Format::from_name(&schema.format).ok_or(WireError::Unknown("kind of schema"))?,
            text: schema.text,
            references: references.collect(),
            metadata: schema.metadata,
            rule_set: schema.rule_set,
        },
        forms: Forms {
            canonical: Digest(read_array(schema.canonical)?),
            normalized: Digest(read_array(schema.normalized)?),
        },
        meaning: Digest(read_array(schema.meaning)?),
        likeness: LazyLikeness::default(),
    })
}

fn read_key(subject: &str, number: u32) -> VersionKey {
    Subject::unchecked(subject).version(VersionNumber(number))
}

fn read_name<T: Named>(name: Option<String>) -> Result<Option<T>, WireError> {
    name.as_deref().map(T::parse).transpose().map_err(|_| WireError::Unknown(T::SETTING))
}

fn read_array<const N: usize>(bytes: Vec<u8>) -> Result<[u8; N], WireError> {
    bytes.try_into().map_err(|_| WireError::Unknown("length of a digest or UUID"))
}
