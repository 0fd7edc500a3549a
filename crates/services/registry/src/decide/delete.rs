//! Decides whether versions can be deleted (SR6).

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;

use super::{Draft, wrong_mode};
use crate::catalog::{Among, Change, Deletion, Status};
use crate::settings::{Mode, Settings};
use crate::subject::{Subject, VersionChoice, VersionNumber};

impl Draft<'_> {
    /// Without a choice, deletes the whole subject with its settings.
    pub(crate) fn delete(
        &mut self,
        subject: &Subject,
        choice: Option<VersionChoice>,
        deletion: Deletion,
    ) -> Result<Vec<VersionNumber>, BrokerError> {
        let numbers = self.numbers_to_delete(subject, choice, deletion)?;
        let mode = self.mode_of(subject);
        if mode.is_read_only() {
            return Err(wrong_mode(Some(subject), mode, Mode::ReadWrite));
        }
        self.add(Change::DeleteVersions { subject: subject.clone(), numbers: numbers.clone(), deletion });
        // Checked afterwards, so that versions which go together may refer to each other.
        for key in numbers.iter().map(|number| subject.version(*number)) {
            // The records of a soft-deleted schema stay readable, so it keeps the texts that it refers to.
            let among = Among::all_if(deletion == Deletion::Permanent);
            let mut referrers = self.catalog.referrers(&key);
            if let Some(id) = referrers.find(|id| self.catalog.uses(*id).any(|version| among.includes(version)))
            {
                let message = format!("schema {id} refers to {key}: first delete its versions in the same way");
                return Err(BrokerError::new(ErrorCode::SchemaReferenced, message));
            }
        }
        // An import ends only by a change of the mode, which skips ids.
        if choice.is_none() && mode != Mode::Import {
            self.add(Change::SetSettings { subject: Some(subject.clone()), settings: Settings::default() });
        }
        Ok(numbers)
    }

    fn numbers_to_delete(
        &self,
        subject: &Subject,
        choice: Option<VersionChoice>,
        deletion: Deletion,
    ) -> Result<Vec<VersionNumber>, BrokerError> {
        let (what, chosen) = match choice {
            Some(choice) => {
                let among = Among::all_if(choice != VersionChoice::Latest || deletion == Deletion::Permanent);
                let version = self.catalog.choose(subject, choice, among)?;
                (version.key.to_string(), vec![version])
            }
            None => {
                self.catalog.choose(subject, VersionChoice::Latest, Among::All)?;
                (format!("subject '{subject}'"), self.catalog.versions_of(subject, Among::All).collect())
            }
        };
        let (live, soft_deleted): (Vec<_>, Vec<_>) =
            chosen.into_iter().partition(|version| version.status == Status::Live);
        let versions = match deletion {
            Deletion::Soft if live.is_empty() => {
                let message = format!("{what} is already soft-deleted: only a permanent deletion is left");
                return Err(BrokerError::new(ErrorCode::SchemaAlreadyDeleted, message));
            }
            Deletion::Permanent if !live.is_empty() => {
                let message = format!("{what} must be soft-deleted before it is deleted permanently");
                return Err(BrokerError::new(ErrorCode::SchemaNotDeleted, message));
            }
            Deletion::Soft => live,
            Deletion::Permanent => soft_deleted,
        };
        Ok(versions.iter().map(|version| version.key.number).collect())
    }
}
