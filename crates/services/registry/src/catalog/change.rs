//! The entries of the registry's log, and their effect on the catalog. Applying one parses no schema (SR5).
//!
//! Invariant: an id keeps its first meaning (SR1), and a version has a stored schema. A writer applies its entry before it
//! appends it, so an entry that breaks this never reaches the log.

use std::sync::Arc;

use highwater_schemas::SchemaId;
use highwater_types::ClusterId;

use super::{Catalog, Status, Version};
use crate::definition::StoredSchema;
use crate::settings::Settings;
use crate::subject::{Subject, VersionKey, VersionNumber};

/// Memory for a schema's fields and its places in the indexes, beside its texts.
const SCHEMA_BYTES: usize = 640;
/// The same for a version, a reference, or the settings of a subject.
const ITEM_BYTES: usize = 384;
/// What a retired id keeps: its digest, and a node of the tree.
const RETIRED_BYTES: usize = 96;

/// One record of the log. Its changes take effect together, or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The entry counts only if the catalog still has this revision.
    pub(crate) decided_on: Revision,
    pub(crate) nonce: Nonce,
    pub(crate) changes: Vec<Change>,
}

/// The number of entries that have counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision(pub(crate) u64);

/// A random number by which a writer recognizes its entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Nonce(pub(crate) u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    AddSchema(Arc<StoredSchema>),
    /// Adds a version, or changes its status.
    PutVersion {
        key: VersionKey,
        id: SchemaId,
        status: Status,
    },
    DeleteVersions {
        subject: Subject,
        numbers: Vec<VersionNumber>,
        deletion: Deletion,
    },
    SetSettings {
        subject: Option<Subject>,
        settings: Settings,
    },
    /// New schemas get ids above `last`.
    SkipIds {
        last: SchemaId,
        by: ClusterId,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Deletion {
    Soft,
    Permanent,
}

impl Catalog {
    /// Returns whether the entry has counted. It has not if another writer was first, or if it is a repetition.
    pub(crate) fn apply(&mut self, entry: &Entry) -> bool {
        if entry.decided_on != self.revision {
            return false;
        }
        entry.changes.iter().for_each(|change| self.change(change));
        self.revision.0 += 1;
        true
    }

    pub(crate) fn change(&mut self, change: &Change) {
        match change {
            Change::AddSchema(schema) => self.add_schema(schema),
            Change::PutVersion { key, id, status } => self.put_version(key, *id, *status),
            Change::DeleteVersions { subject, numbers, deletion } => {
                numbers.iter().for_each(|number| self.delete_version(&subject.version(*number), *deletion));
            }
            Change::SetSettings { subject, settings } => self.set_settings(subject, settings),
            Change::SkipIds { last, by } => {
                self.last_id = self.last_id.max(Some(*last));
                self.skipped_by = Some(*by);
            }
        }
    }

    fn add_schema(&mut self, schema: &Arc<StoredSchema>) {
        let id = schema.id;
        assert!(self.schema(id).is_none(), "schema {id} is added twice");
        if let Some(earlier) = self.retired.get(&id).copied() {
            assert_eq!(earlier, schema.meaning, "id {id} gets a second meaning");
            self.retired.remove_mut(&id);
            self.memory_bytes -= RETIRED_BYTES;
        }
        self.schemas.insert_mut(id, Arc::clone(schema));
        self.by_guid.insert_mut((schema.guid, id));
        self.by_normalized_form.insert_mut((schema.forms.normalized, id));
        for reference in &schema.definition.references {
            self.referrers.insert_mut((reference.version.clone(), id));
        }
        self.last_id = self.last_id.max(Some(id));
        self.memory_bytes += schema_bytes(schema);
    }

    fn retire(&mut self, schema: &StoredSchema) {
        let id = schema.id;
        self.schemas.remove_mut(&id);
        self.by_guid.remove_mut(&(schema.guid, id));
        self.by_normalized_form.remove_mut(&(schema.forms.normalized, id));
        for reference in &schema.definition.references {
            self.referrers.remove_mut(&(reference.version.clone(), id));
        }
        self.retired.insert_mut(id, schema.meaning);
        self.memory_bytes -= schema_bytes(schema) - RETIRED_BYTES;
    }

    fn put_version(&mut self, key: &VersionKey, id: SchemaId, status: Status) {
        let schema = Arc::clone(self.schema(id).expect("a schema is added before its version"));
        match self.version(key) {
            Some(earlier) => assert_eq!(earlier.schema.id, id, "{key} gets another schema"),
            None => {
                self.uses.insert_mut((id, key.clone()));
                self.memory_bytes += item_bytes(&key.subject);
            }
        }
        self.versions.insert_mut(key.clone(), Version { key: key.clone(), schema, status });
    }

    fn delete_version(&mut self, key: &VersionKey, deletion: Deletion) {
        let schema = Arc::clone(&self.version(key).expect("only an existing version is deleted").schema);
        if deletion == Deletion::Soft {
            return self.put_version(key, schema.id, Status::SoftDeleted);
        }
        self.versions.remove_mut(key);
        self.uses.remove_mut(&(schema.id, key.clone()));
        self.memory_bytes -= item_bytes(&key.subject);
        if self.uses(schema.id).next().is_none() {
            self.retire(&schema);
        }
    }

    fn set_settings(&mut self, subject: &Option<Subject>, settings: &Settings) {
        let bytes = subject.as_ref().map_or(0, item_bytes);
        if self.settings.remove_mut(subject) {
            self.memory_bytes -= bytes;
        }
        if *settings != Settings::default() {
            self.settings.insert_mut(subject.clone(), settings.clone());
            self.memory_bytes += bytes;
        }
    }
}

fn schema_bytes(schema: &StoredSchema) -> usize {
    SCHEMA_BYTES + schema.definition.text_bytes() + schema.definition.references.len() * ITEM_BYTES
}

fn item_bytes(subject: &Subject) -> usize {
    ITEM_BYTES + subject.as_str().len()
}
