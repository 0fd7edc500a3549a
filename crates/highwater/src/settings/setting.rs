//! Definition of a setting. Its environment variable, flag and place in the file are derived from its name.

use std::fmt;

use highwater_cli::serve_config::ServeConfig;
use highwater_types::server_properties;

use super::definitions::SETTINGS;
use super::value::{Kind, Value};

pub(super) const PREFIX: &str = "HIGHWATER_";

#[derive(Debug)]
pub(crate) struct Setting {
    /// Path of the setting in the TOML file (for example, `listen.grpc`).
    pub(super) name: &'static str,
    /// Type and bounds of the setting's values.
    pub(super) kind: Kind,
    pub(super) default: Default,
    /// A plausible value that differs from the default.
    pub(super) example: &'static str,
    /// Explanation shown in `--help` and in the example file.
    pub(super) documentation: &'static str,
    /// Stores a parsed value in the configuration.
    pub(super) store: fn(&mut ServeConfig, Value),
}

/// Default of a setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Default {
    Required,
    /// No default value. The setting's documentation explains what happens if the setting is omitted.
    Unset,
    Is(&'static str),
}

impl Setting {
    pub(super) fn variable(&self) -> String {
        match self.name {
            // All other commands read their log filter from this variable, too.
            "log.level" => format!("{PREFIX}LOG"),
            name => format!("{PREFIX}{}", name.replace('.', "_").to_ascii_uppercase()),
        }
    }

    /// Returns the flag without the leading dashes.
    pub(super) fn flag(&self) -> String {
        self.name.replace(['.', '_'], "-")
    }

    /// Formats a value as TOML.
    pub(super) fn literal(&self, text: &str) -> String {
        match self.kind {
            Kind::Number { .. } | Kind::Share | Kind::Switch => text.to_owned(),
            kind if kind.is_list() => {
                let elements = text.split(',').filter(|element| !element.is_empty());
                format!("[{}]", elements.map(|element| format!("{element:?}")).collect::<Vec<_>>().join(", "))
            }
            _ => format!("{text:?}"),
        }
    }

    pub(super) fn find(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }

    /// Returns the setting that the user probably meant: the one with this name in Kafka, or with the most similar
    /// name. If no name is similar, returns a setting with the same key in another table.
    pub(super) fn nearest(name: &str) -> Option<&'static Self> {
        if let Some(ours) = server_properties::our_name(name) {
            return Self::find(ours);
        }
        let known = SETTINGS.iter().map(|setting| setting.name);
        if let Some(nearest) = highwater_types::topic_config::nearest(name, known) {
            return Self::find(nearest);
        }
        let key = name.rsplit_once('.').map_or(name, |(_, key)| key);
        SETTINGS.iter().find(|setting| setting.section_and_key().1 == key)
    }

    /// Splits the name into the table's name and the key. The table's name is empty for a top-level setting.
    pub(super) fn section_and_key(&self) -> (&'static str, &'static str) {
        self.name.rsplit_once('.').unwrap_or(("", self.name))
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
    }
}
