//! Collects values and errors from the file, the environment and the flags, in that order. Later values
//! override earlier ones. Overridden values must be valid too.

use std::collections::BTreeSet;

use highwater_server::StorageUrl;

use super::setting::Setting;
use super::setting_error::{Origin, SettingError};
use super::value::Kind;
use super::value::Value;

#[derive(Debug, Default)]
pub(super) struct CollectedValues {
    given: Vec<GivenValue>,
    problems: Vec<SettingError>,
    /// Names of settings with an invalid value in at least one source.
    invalid: BTreeSet<&'static str>,
    /// True if any part of the file could not be read.
    is_file_unreadable: bool,
}

#[derive(Debug, Clone)]
pub(super) struct GivenValue {
    pub(super) setting: &'static Setting,
    pub(super) value: Value,
    pub(super) origin: Origin,
}

impl CollectedValues {
    /// Parses and adds a value, or adds an error if the value is invalid.
    pub(super) fn add(&mut self, setting: &'static Setting, text: &str, origin: Origin) {
        let Some(value) = setting.kind.parse(text) else {
            return self.reject_value(setting, text, origin);
        };
        match value.first_duplicate() {
            None => self.given.push(GivenValue { setting, value, origin }),
            Some(element) => self.reject(setting, SettingError::Repeated { origin, setting, element }),
        }
    }

    /// Adds an error about a value that the setting does not accept.
    pub(super) fn reject_value(&mut self, setting: &'static Setting, text: &str, origin: Origin) {
        let error = match text.trim().parse::<StorageUrl>() {
            // The text may contain a key.
            Err(error) if setting.kind == Kind::Bucket => {
                SettingError::Syntax { origin, message: error.worded(setting.name, "") }
            }
            _ => SettingError::WrongValue { origin, setting, text: text.to_owned() },
        };
        self.reject(setting, error);
    }

    /// Adds an error and marks the setting as invalid.
    pub(super) fn reject(&mut self, setting: &'static Setting, problem: SettingError) {
        self.invalid.insert(setting.name);
        self.problems.push(problem);
    }

    /// Adds an error that does not concern a particular value.
    pub(super) fn add_error(&mut self, problem: SettingError) {
        self.problems.push(problem);
    }

    /// Adds an error and marks all values from the file as unknown.
    pub(super) fn reject_file(&mut self, problem: SettingError) {
        self.is_file_unreadable = true;
        self.problems.push(problem);
    }

    /// Returns true if the given settings are valid in every source. Rules that involve several settings are
    /// checked only in this case.
    pub(super) fn is_complete_for(&self, settings: &[&'static Setting]) -> bool {
        !self.is_file_unreadable && !settings.iter().any(|setting| self.invalid.contains(setting.name))
    }

    /// Returns the value that overrides all others.
    pub(super) fn last(&self, setting: &Setting) -> Option<&GivenValue> {
        self.given.iter().rev().find(|given| given.setting.name == setting.name)
    }

    pub(super) fn into_errors(self) -> Vec<SettingError> {
        self.problems
    }
}
