//! Decides whether the versions of another registry fit into this one, with their ids, numbers and texts.

use highwater_broker::BrokerError;
use highwater_schemas::{SchemaId, SchemaRef};
use uuid::Uuid;

use super::{Candidate, Draft, invalid_schema, wrong_mode};
use crate::catalog::{Among, Change, Status};
use crate::definition::Definition;
use crate::settings::{Mode, Spelling};
use crate::subject::{Subject, VersionKey, VersionNumber};

#[derive(Debug, Clone)]
pub(crate) struct ImportedVersion {
    pub(crate) subject: Subject,
    /// `None` for the next one.
    pub(crate) number: Option<VersionNumber>,
    pub(crate) id: SchemaId,
    pub(crate) guid: Option<Uuid>,
    pub(crate) status: Status,
    pub(crate) definition: Definition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportMode {
    /// The referenced versions may be part of another request, so they need not exist.
    ValidateOnly,
    Apply,
}

#[derive(Debug, Default)]
pub(crate) struct ImportReport {
    pub(crate) conflicts: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) changed_count: u32,
}

impl Draft<'_> {
    /// Changes nothing if there is a conflict.
    pub(crate) fn import(
        &mut self,
        versions: &[ImportedVersion],
        mode: ImportMode,
    ) -> Result<ImportReport, BrokerError> {
        let mut trial = Draft::new(self.catalog.clone(), self.parsed, self.numbering);
        let mut report = ImportReport::default();
        for version in versions {
            trial.import_version(version, mode, &mut report)?;
        }
        if mode == ImportMode::Apply && report.conflicts.is_empty() {
            self.catalog = trial.catalog;
            self.changes.extend(trial.changes);
        }
        Ok(report)
    }

    fn import_version(
        &mut self,
        version: &ImportedVersion,
        mode: ImportMode,
        report: &mut ImportReport,
    ) -> Result<(), BrokerError> {
        let &ImportedVersion { ref subject, id, guid, status, ref definition, .. } = version;
        let key = self.key_of(version)?;
        let missing =
            definition.references.iter().find(|reference| self.catalog.version(&reference.version).is_none());
        if let Some(missing) = missing.filter(|_| mode == ImportMode::Apply && report.conflicts.is_empty()) {
            return Err(invalid_schema(format!("{key} refers to {}: import that first", missing.version)));
        }
        if let Some(present) = self.catalog.version(&key).filter(|present| present.schema.id != id) {
            report.conflicts.push(format!("{key} has the id {id}, but {} in this registry", present.schema.id));
            return Ok(());
        }
        match self.catalog.schema(id) {
            Some(stored) if stored.definition == *definition => {}
            // Without its references, the meaning is unknown. Only an id that never had one is certain to fit.
            None if missing.is_some() && self.catalog.meaning_of(id).is_none() => {
                report.changed_count += 1;
                return Ok(());
            }
            stored => {
                let mut candidate = Candidate::new(&self.catalog, definition.clone(), Spelling::Canonical);
                candidate.keep_digests_of(&self.catalog, id);
                // Each registry prints a schema in its own way.
                let is_known = stored.is_some_and(|stored| candidate.is_spelling_of(&self.catalog, stored));
                if let Some(name) = self.name_in_conflict(version, &candidate).filter(|_| !is_known) {
                    report.conflicts.push(format!(
                        "{key} has the id {name}, which this registry has given to another schema"
                    ));
                    return Ok(());
                }
                if stored.is_none() {
                    if let Err(error) = &candidate.parsed {
                        report.warnings.push(format!(
                            "{key} is served, but its records cannot be decoded or validated: {error}"
                        ));
                    }
                    candidate.definition.text.clone_from(&definition.text);
                    self.add(Change::AddSchema(candidate.into_stored(&self.catalog, id, guid)));
                }
            }
        }
        if self.catalog.version(&key).is_some_and(|present| present.status == status) {
            return Ok(());
        }
        if mode == ImportMode::Apply && self.mode_of(subject) != Mode::Import {
            return Err(wrong_mode(Some(subject), self.mode_of(subject), Mode::Import));
        }
        self.add(Change::PutVersion { key, id, status });
        report.changed_count += 1;
        Ok(())
    }

    /// Without a number, a repeated request means the version that the first one has added.
    fn key_of(
        &self,
        ImportedVersion { subject, number, id, .. }: &ImportedVersion,
    ) -> Result<VersionKey, BrokerError> {
        let added = self.catalog.uses_in(*id, subject).find(|version| Among::Live.includes(version));
        let known = number.or(added.map(|version| version.key.number));
        Ok(subject.version(known.map_or_else(|| self.next_number(subject), Ok)?))
    }

    /// Returns the id or the GUID if it already has another meaning.
    fn name_in_conflict(&self, version: &ImportedVersion, candidate: &Candidate) -> Option<SchemaRef> {
        let meaning = candidate.meaning(&self.catalog);
        if self.catalog.meaning_of(version.id).is_some_and(|earlier| earlier != meaning) {
            return Some(SchemaRef::Id(version.id));
        }
        let guid = SchemaRef::Guid(version.guid?);
        self.catalog.schemas_named(guid).any(|stored| stored.meaning != meaning).then_some(guid)
    }
}
