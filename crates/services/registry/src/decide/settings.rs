//! Decides whether settings can change, and what the start and the end of an import require.

use highwater_broker::BrokerError;
use highwater_types::ErrorCode;

use super::{Draft, refused, scope, wrong_mode};
use crate::catalog::{Among, Change};
use crate::settings::{Mode, Settings};
use crate::subject::{Subject, VersionNumber};

#[derive(Debug, Clone, Default)]
pub(crate) struct SettingsChange {
    /// `None` for the registry.
    pub(crate) subject: Option<Subject>,
    pub(crate) set: Settings,
    /// Removes all settings but the mode first.
    pub(crate) resets_config: bool,
    pub(crate) resets_mode: bool,
    /// Allows an import although versions exist.
    pub(crate) is_forced: bool,
}

impl Draft<'_> {
    pub(crate) fn alter_settings(&mut self, change: &SettingsChange) -> Result<(), BrokerError> {
        let subject = change.subject.as_ref();
        if subject.is_some() && change.set.mode == Some(Mode::ReadOnlyOverride) {
            let message = "only the registry can have the mode READONLY_OVERRIDE: use READONLY for a subject";
            return Err(BrokerError::new(ErrorCode::InvalidConfig, message));
        }
        let before = self.catalog.own_settings(subject);
        let kept = if change.resets_config { Settings::default() } else { before.clone() };
        let after =
            change.set.clone().or(Settings { mode: before.mode.filter(|_| !change.resets_mode), ..kept });
        if after == before {
            return Ok(());
        }
        let mode_before = self.catalog.settings(subject).mode();
        self.add(Change::SetSettings { subject: subject.cloned(), settings: after.clone() });
        let mode = self.catalog.settings(subject).mode();
        let changes_config = Settings { mode: before.mode, ..after } != before;
        if changes_config && mode_before.is_read_only() && mode.is_read_only() {
            return Err(wrong_mode(subject, mode, Mode::ReadWrite));
        }
        let starts_import = change.set.mode == Some(Mode::Import) && mode_before != Mode::Import;
        if starts_import && !change.is_forced && self.has_versions(subject) {
            let scope = scope(subject);
            return Err(refused(format!(
                "{scope} has versions, whose ids an import can conflict with: force the mode to go on"
            )));
        }
        if mode_before == Mode::Import && mode != Mode::Import {
            self.skip_ids_of_source();
        }
        Ok(())
    }

    fn has_versions(&self, subject: Option<&Subject>) -> bool {
        match subject {
            Some(subject) => self.catalog.latest(subject, Among::Live).is_some(),
            None => {
                let mut all = self.catalog.versions_after(Subject::unchecked("").version(VersionNumber::NONE));
                all.any(|version| Among::Live.includes(version))
            }
        }
    }
}
