//! The registry's state after some revision of its log. It has no clock, no randomness and no IO.
//!
//! A clone costs a few pointers and never changes, so a request works on one state without holding a lock.

mod change;
mod imports;

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use highwater_broker::BrokerError;
use highwater_schemas::{SchemaId, SchemaRef};
use highwater_types::{ClusterId, ErrorCode};
use uuid::Uuid;

pub(crate) use self::change::{Change, Deletion, Entry, Nonce, Revision};
use crate::definition::{Digest, StoredSchema};
use crate::settings::{Mode, Settings};
use crate::subject::{Subject, VersionChoice, VersionKey, VersionNumber};

type Map<K, V> = rpds::RedBlackTreeMapSync<K, V>;
type Set<K> = rpds::RedBlackTreeSetSync<K>;

/// All schemas, versions and settings.
#[derive(Clone, Default)]
pub(crate) struct Catalog {
    revision: Revision,
    schemas: Map<SchemaId, Arc<StoredSchema>>,
    /// The meanings of ids that have lost their last version. Not even an import may give them another (SR1).
    retired: Map<SchemaId, Digest>,
    versions: Map<VersionKey, Version>,
    /// The registry's own settings have no subject.
    settings: Map<Option<Subject>, Settings>,
    /// The highest id that was used or skipped.
    last_id: Option<SchemaId>,
    /// The cluster that has last skipped ids (SR2).
    skipped_by: Option<ClusterId>,
    memory_bytes: usize,

    // Indexes. An import can bring one schema under several ids, so none of them is unique.
    by_guid: Set<(Uuid, SchemaId)>,
    by_normalized_form: Set<(Digest, SchemaId)>,
    uses: Set<(SchemaId, VersionKey)>,
    referrers: Set<(VersionKey, SchemaId)>,
}

/// A schema in a subject. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) key: VersionKey,
    pub(crate) schema: Arc<StoredSchema>,
    pub(crate) status: Status,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Live,
    /// Its records can still be read.
    SoftDeleted,
}

/// Which versions a request is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Among {
    Live,
    All,
    SoftDeleted,
}

impl Catalog {
    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    pub(crate) fn last_id(&self) -> Option<SchemaId> {
        self.last_id
    }

    pub(crate) fn skipped_by(&self) -> Option<ClusterId> {
        self.skipped_by
    }

    /// Returns an estimate, which is the same on all nodes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the schema of an id, or all those with a GUID.
    pub(crate) fn schemas_named(&self, name: SchemaRef) -> impl Iterator<Item = &Arc<StoredSchema>> {
        let (id, guid) = match name {
            SchemaRef::Id(id) => (Some(id), None),
            SchemaRef::Guid(guid) => (None, Some(guid)),
        };
        let of_guid = guid.into_iter().flat_map(|guid| ids_under(&self.by_guid, guid));
        id.into_iter().chain(of_guid).filter_map(|id| self.schemas.get(&id))
    }

    pub(crate) fn schema(&self, id: SchemaId) -> Option<&Arc<StoredSchema>> {
        self.schemas.get(&id)
    }

    /// Returns what an id means, or has meant.
    pub(crate) fn meaning_of(&self, id: SchemaId) -> Option<Digest> {
        self.schema(id).map(|schema| schema.meaning).or_else(|| self.retired.get(&id).copied())
    }

    pub(crate) fn schemas_normalized_to(&self, form: Digest) -> impl Iterator<Item = &Arc<StoredSchema>> {
        ids_under(&self.by_normalized_form, form).filter_map(|id| self.schemas.get(&id))
    }

    /// Returns the schemas that import a version.
    pub(crate) fn referrers(&self, version: &VersionKey) -> impl Iterator<Item = SchemaId> + use<'_> {
        ids_under(&self.referrers, version.clone())
    }

    pub(crate) fn version(&self, key: &VersionKey) -> Option<&Version> {
        self.versions.get(key)
    }

    /// Returns the versions of a subject, oldest first.
    pub(crate) fn versions_of(
        &self,
        subject: &Subject,
        among: Among,
    ) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        let all = self.versions.range(subject.all_versions()).map(|(_, version)| version);
        all.filter(move |version| among.includes(version))
    }

    pub(crate) fn latest(&self, subject: &Subject, among: Among) -> Option<&Version> {
        self.versions_of(subject, among).next_back()
    }

    /// Returns the versions of all subjects in order, after an exclusive bound.
    pub(crate) fn versions_after(&self, bound: VersionKey) -> impl Iterator<Item = &Version> {
        self.versions.range((Excluded(bound), Unbounded)).map(|(_, version)| version)
    }

    /// Returns the versions that have a schema.
    pub(crate) fn uses(&self, id: SchemaId) -> impl Iterator<Item = &Version> {
        let first = (id, Subject::unchecked("").version(VersionNumber::NONE));
        self.uses
            .range(first..)
            .take_while(move |(used, _)| *used == id)
            .filter_map(|(_, key)| self.version(key))
    }

    /// Like [`Catalog::uses`], for one subject.
    pub(crate) fn uses_in(&self, id: SchemaId, subject: &Subject) -> impl Iterator<Item = &Version> + use<'_> {
        let (first, last) = subject.all_versions().into_inner();
        self.uses.range((id, first)..=(id, last)).filter_map(|(_, key)| self.version(key))
    }

    /// Finds a version, or says whether the subject or only the version is missing.
    pub(crate) fn choose(
        &self,
        subject: &Subject,
        choice: VersionChoice,
        among: Among,
    ) -> Result<&Version, BrokerError> {
        let latest = self.latest(subject, among).ok_or_else(|| {
            let is_deleted = among == Among::Live && self.latest(subject, Among::All).is_some();
            let state = if is_deleted { "is soft-deleted" } else { "does not exist" };
            BrokerError::new(ErrorCode::UnknownSubject, format!("subject '{subject}' {state}"))
        })?;
        let VersionChoice::Number(number) = choice else { return Ok(latest) };
        let key = subject.version(number);
        let state = match self.version(&key) {
            Some(version) if among.includes(version) => return Ok(version),
            Some(_) => "is soft-deleted",
            None => "does not exist",
        };
        let message = format!("{key} {state}; the latest is {}", latest.key.number);
        Err(BrokerError::new(ErrorCode::UnknownSchemaVersion, message))
    }

    /// Returns what was set for a subject, or for the registry.
    pub(crate) fn own_settings(&self, subject: Option<&Subject>) -> Settings {
        self.settings.get(&subject.cloned()).cloned().unwrap_or_default()
    }

    /// Returns what applies to a subject, or to the registry.
    pub(crate) fn settings(&self, subject: Option<&Subject>) -> Settings {
        let registry = self.own_settings(None);
        let overriding = registry.mode.filter(|mode| *mode == Mode::ReadOnlyOverride);
        let settings = self.own_settings(subject).or(registry);
        Settings { mode: overriding.or(settings.mode), ..settings }
    }
}

impl Among {
    pub(crate) fn all_if(condition: bool) -> Self {
        if condition { Self::All } else { Self::Live }
    }

    pub(crate) fn includes(self, version: &Version) -> bool {
        match self {
            Self::Live => version.status == Status::Live,
            Self::All => true,
            Self::SoftDeleted => version.status == Status::SoftDeleted,
        }
    }
}

impl Status {
    pub(crate) fn deleted_if(condition: bool) -> Self {
        if condition { Self::SoftDeleted } else { Self::Live }
    }
}

fn ids_under<K: Ord + Clone>(index: &Set<(K, SchemaId)>, key: K) -> impl Iterator<Item = SchemaId> {
    index.range((key.clone(), SchemaId(0))..=(key, SchemaId::MAX)).map(|(_, id)| *id)
}
