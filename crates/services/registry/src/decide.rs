//! Decides which changes a request makes to a catalog. Nothing here has a clock, randomness or IO.

mod candidate;
mod compatibility;
mod delete;
mod ids;
mod import;
mod look_up;
mod register;
mod settings;
#[cfg(test)]
mod tests;

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;

pub(crate) use self::candidate::Candidate;
pub(crate) use self::ids::{Numbering, is_ahead_of_clock};
pub(crate) use self::import::{ImportMode, ImportedVersion};
pub(crate) use self::register::Registered;
pub(crate) use self::settings::SettingsChange;
use crate::catalog::{Among, Catalog, Change};
use crate::parsed_schemas::ParsedSchemas;
use crate::settings::{Mode, Named as _};
use crate::subject::{Subject, VersionNumber};

/// The changes of one request, and the catalog that they lead to. After an error, the draft must be dropped.
pub(crate) struct Draft<'a> {
    catalog: Catalog,
    changes: Vec<Change>,
    /// Only for schemas that are in the log: another writer may give a drafted id to another schema.
    parsed: &'a ParsedSchemas,
    numbering: Numbering,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(catalog: Catalog, parsed: &'a ParsedSchemas, numbering: Numbering) -> Self {
        Self { catalog, changes: Vec::new(), parsed, numbering }
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(crate) fn into_changes(self) -> Vec<Change> {
        self.changes
    }

    fn add(&mut self, change: Change) {
        self.catalog.change(&change);
        self.changes.push(change);
    }

    fn mode_of(&self, subject: &Subject) -> Mode {
        self.catalog.settings(Some(subject)).mode()
    }

    /// Soft-deleted versions keep their numbers.
    fn next_number(&self, subject: &Subject) -> Result<VersionNumber, BrokerError> {
        match self.catalog.latest(subject, Among::All).map_or(VersionNumber::NONE, |latest| latest.key.number) {
            VersionNumber::MAX => {
                Err(refused(format!("subject '{subject}' has reached the highest version number")))
            }
            VersionNumber(latest) => Ok(VersionNumber(latest + 1)),
        }
    }
}

pub(crate) fn refused(message: String) -> BrokerError {
    BrokerError::new(ErrorCode::SchemaChangeRefused, message)
}

pub(crate) fn invalid_schema(reason: impl std::fmt::Display) -> BrokerError {
    BrokerError::new(ErrorCode::InvalidSchema, format!("the schema is not valid: {reason}"))
}

/// Names what a mode or a setting belongs to.
fn scope(subject: Option<&Subject>) -> String {
    subject.map_or_else(|| "the registry".to_owned(), |subject| format!("subject '{subject}'"))
}

fn wrong_mode(subject: Option<&Subject>, mode: Mode, needed: Mode) -> BrokerError {
    let advice = match mode {
        Mode::Import => {
            "make the change in the other registry, or run `highwater schema import --finish`".to_owned()
        }
        _ => format!("set the mode {} first", needed.name()),
    };
    refused(format!("{} is in the mode {}: {advice}", scope(subject), mode.name()))
}
