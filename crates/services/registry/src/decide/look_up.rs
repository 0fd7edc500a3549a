//! Answers a producer that does not register its schema, with an id under which its records are read as it means them.
//!
//! No text suits both the producers that count the entries of maps and those that skip them (SR9). So a version with
//! placeholders gets a twin without them, when the first producer needs one. The twin is a soft-deleted version: it is
//! never the latest, and no list shows it, but its records pass validation, and an export takes it along.

use highwater_broker::BrokerError;

use super::{Candidate, Draft};
use crate::catalog::{Among, Change, Status, Version};
use crate::settings::{Mode, Spelling};
use crate::subject::Subject;

impl Draft<'_> {
    /// Returns the version that has the schema, with the id of its twin if the producer needs that.
    ///
    /// # Errors
    /// Returns `UNKNOWN_SCHEMA` or `INVALID_SCHEMA`.
    pub(crate) fn look_up(
        &mut self,
        subject: &Subject,
        candidate: &Candidate,
        among: Among,
    ) -> Result<Version, BrokerError> {
        let version = candidate.look_up(&self.catalog, subject, among)?.clone();
        if !candidate.is_misread_with(&self.catalog, &version.schema) {
            return Ok(version);
        }
        // The canonical text has no placeholders.
        let plain = Candidate::new(&self.catalog, version.schema.definition.clone(), Spelling::Canonical)
            .of_producer(true, false);
        let known =
            plain.existing_id(&self.catalog, None).and_then(|id| self.catalog.uses_in(id, subject).next());
        let schema = match known {
            Some(twin) => twin.schema.clone(),
            // The other registry may still give out any id or number.
            None if self.mode_of(subject) == Mode::Import => return Ok(version),
            None => {
                let (key, id) = (subject.version(self.next_number(subject)?), self.store(plain)?);
                self.add(Change::PutVersion { key, id, status: Status::SoftDeleted });
                self.catalog.schema(id).expect("it has just been stored").clone()
            }
        };
        Ok(Version { schema, ..version })
    }
}
