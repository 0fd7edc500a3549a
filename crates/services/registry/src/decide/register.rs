//! Decides whether a schema becomes a new version, and which id it gets.

use highwater_broker::BrokerError;
use highwater_schemas::SchemaId;
use highwater_types::ErrorCode;

use super::{Candidate, Draft, invalid_schema, wrong_mode};
use crate::catalog::{Among, Change, Status, Version};
use crate::settings::{Mode, Named as _};
use crate::subject::{Subject, VersionNumber};
use crate::version_property;

#[derive(Debug)]
pub(crate) enum Registered {
    New(Version),
    Existing(Version),
}

impl Draft<'_> {
    /// An existing schema is returned in every mode, because producers register theirs whenever they start.
    pub(crate) fn register(
        &mut self,
        subject: &Subject,
        mut candidate: Candidate,
        expected: Option<VersionNumber>,
    ) -> Result<Registered, BrokerError> {
        let mode = self.mode_of(subject);
        let existing = match mode {
            Mode::ReadWrite => candidate.find_in(&self.catalog, subject, Among::Live).cloned(),
            _ => self.look_up(subject, &candidate, Among::Live).ok(),
        };
        if let Some(version) =
            existing.filter(|version| expected.is_none_or(|number| number == version.key.number))
        {
            return Ok(Registered::Existing(version));
        }
        candidate.schema()?;
        if mode != Mode::ReadWrite {
            return Err(wrong_mode(Some(subject), mode, Mode::ReadWrite));
        }
        let key = subject.version(self.next_number(subject)?);
        if let Some(expected) = expected.filter(|expected| *expected != key.number) {
            return Err(invalid_schema(format!("it asks for the number {expected}, but would be {key}")));
        }
        for reference in &candidate.definition.references {
            if self.catalog.version(&reference.version).is_some_and(|version| version.status != Status::Live) {
                return Err(invalid_schema(format!(
                    "it refers to {}, which is soft-deleted",
                    reference.version
                )));
            }
        }
        candidate.inherit(&self.catalog, subject);
        if let Some(metadata) = &mut candidate.definition.metadata {
            version_property::update(metadata, key.number);
        }
        let reasons = self.compare_with_history(subject, &candidate)?;
        if !reasons.is_empty() {
            let level = self.catalog.settings(Some(subject)).compatibility().name();
            let message = format!(
                "the schema is incompatible with subject '{subject}', whose level is {level}: {}",
                reasons.join("; ")
            );
            return Err(BrokerError::new(ErrorCode::IncompatibleSchema, message));
        }
        let id = self.store(candidate)?;
        self.add(Change::PutVersion { key: key.clone(), id, status: Status::Live });
        Ok(Registered::New(self.catalog.version(&key).expect("it has just been added").clone()))
    }

    /// One schema has one id in all subjects.
    pub(super) fn store(&mut self, mut candidate: Candidate) -> Result<SchemaId, BrokerError> {
        let positions = candidate.state_map_positions();
        if let Some(id) = candidate.existing_id(&self.catalog, positions) {
            return Ok(id);
        }
        // The stored text can be longer than the client's, and must be within the limits too.
        self.catalog.parse(&candidate.definition).map_err(invalid_schema)?;
        let id = self.next_id()?;
        // Other positions give another id, but the same digests.
        let guid = positions.map(|positions| candidate.meaning(&self.catalog).and(positions).guid());
        self.add(Change::AddSchema(candidate.into_stored(&self.catalog, id, guid)));
        Ok(id)
    }
}
