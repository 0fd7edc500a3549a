//! A topic setting: its name, type, default, documentation and parser.

use super::suggestion::{nearest, renamed};
use super::{
    ConfigError, ConfigOverrides, KEYED, SCHEMA_SETTINGS, SETTINGS, SETTINGS_WITHOUT_EFFECT, TopicConfig,
    UNSUPPORTED_SETTINGS,
};
use crate::limits::BATCH_BYTES_MAX;

/// Type of a setting, including its valid values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingType {
    /// A whole number within inclusive bounds.
    Number {
        /// Minimum, inclusive.
        min: i64,
        /// Maximum, inclusive.
        max: i64,
    },
    /// A number from 0 to 1.
    Ratio,
    /// Replicas as in Kafka's throttles: `*`, or a list of `partition:broker` that may be empty.
    Replicas,
    /// The name of a cluster, or nothing.
    Name,
    /// Any text. Whoever uses the setting checks it before it is proposed.
    Text,
    /// One of a fixed set of words.
    Choice {
        /// Valid words.
        supported: &'static [&'static str],
        /// Words that Kafka supports but Highwater does not. The error for them says so.
        unsupported: &'static [&'static str],
    },
}

/// A parsed and validated value.
#[derive(Debug, Clone)]
pub(super) enum Value {
    /// Value of a [`SettingType::Number`].
    Number(i64),
    /// Value of a [`SettingType::Ratio`].
    Ratio(f64),
    /// Value of a [`SettingType::Replicas`], a [`SettingType::Name`] or a [`SettingType::Text`].
    Text(String),
    /// Value of a [`SettingType::Choice`].
    Choice(&'static str),
}

/// An entry of [`SETTINGS`], [`SCHEMA_SETTINGS`] or [`SETTINGS_WITHOUT_EFFECT`].
#[derive(Debug)]
pub struct Setting {
    /// Name of the setting. Same as in Kafka if the setting exists there.
    pub name: &'static str,
    /// Type and valid values.
    pub kind: SettingType,
    /// Default value.
    pub default: &'static str,
    /// User documentation, in a few sentences at most.
    pub documentation: &'static str,
    /// Stores a validated value in a [`TopicConfig`].
    pub(super) store: fn(&mut TopicConfig, Value),
}

/// Source of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// The built-in default.
    Default,
    /// A default that was changed for the cluster or for a node.
    Cluster,
    /// An override set for the topic.
    Topic,
}

/// A setting as shown by `describe`.
#[derive(Debug, Clone)]
pub struct ConfigEntry {
    /// The setting.
    pub setting: &'static Setting,
    /// Value as text.
    pub value: String,
    /// Source of the value.
    pub source: ConfigSource,
}

impl ConfigEntry {
    /// Returns the value and the source of a setting for a topic with the given overrides. `defaults` contains the
    /// defaults that were changed.
    pub(super) fn of(
        setting: &'static Setting,
        overrides: &ConfigOverrides,
        defaults: &ConfigOverrides,
    ) -> Self {
        let (value, source) = match (overrides.get(setting.name), defaults.get(setting.name)) {
            (Some(value), _) => (value.clone(), ConfigSource::Topic),
            (None, Some(value)) => (value.clone(), ConfigSource::Cluster),
            (None, None) => (setting.default.to_owned(), ConfigSource::Default),
        };
        Self { setting, value, source }
    }
}

impl Setting {
    /// Creates a setting that has no field in [`TopicConfig`].
    pub(crate) const fn without_field(
        name: &'static str,
        kind: SettingType,
        default: &'static str,
        documentation: &'static str,
    ) -> Self {
        Self { name, kind, default, documentation, store: |_, _| {} }
    }

    /// Like [`Setting::find`], but spends no time on a suggestion.
    pub fn named(name: &str) -> Option<&'static Self> {
        SETTINGS
            .iter()
            .chain(SCHEMA_SETTINGS)
            .chain(SETTINGS_WITHOUT_EFFECT)
            .chain([KEYED])
            .find(|setting| setting.name == name)
    }

    /// Looks up a setting by name.
    ///
    /// # Errors
    /// Returns [`ConfigError::Unsupported`] for a Kafka setting that is rejected. For any other unknown name,
    /// returns [`ConfigError::Renamed`] or [`ConfigError::Unknown`], with a suggestion if a known name is similar.
    pub fn find(name: &str) -> Result<&'static Self, ConfigError> {
        if let Some(setting) = Self::named(name) {
            return Ok(setting);
        }
        if let Some(unsupported) = UNSUPPORTED_SETTINGS.iter().find(|row| row.name == name) {
            return Err(ConfigError::Unsupported { name: unsupported.name, reason: unsupported.reason });
        }
        let known = SETTINGS.iter().chain(SCHEMA_SETTINGS).chain([KEYED]).map(|setting| setting.name);
        Err(renamed(name)
            .unwrap_or_else(|| ConfigError::Unknown { name: name.to_owned(), nearest: nearest(name, known) }))
    }

    /// Returns whether the first releases of Highwater reject this setting or, if `value` is given, this
    /// value of it. Those releases reject compaction, a codec for the topic, and all settings and values that
    /// have no effect.
    pub fn is_rejected_by_first_releases(&self, value: Option<&str>) -> bool {
        match self.name {
            "cleanup.policy" => value.is_some_and(|value| value != "delete"),
            "compression.type" => value.is_some_and(|value| value != "producer"),
            name => {
                self.tunes_compaction()
                    || self.tunes_tiering()
                    || self.tuned_codec().is_some()
                    || SETTINGS_WITHOUT_EFFECT.iter().any(|setting| setting.name == name)
            }
        }
    }

    /// Returns whether version 0.2.0 rejects this setting or, if `text` is given, this value as the client wrote it.
    pub fn is_rejected_by_second_release(&self, text: Option<&str>) -> bool {
        let text = text.map(str::trim);
        match self.name {
            "cleanup.policy" => text == Some(""),
            "share.auto.offset.reset" => text == Some("latest"),
            "max.message.bytes" => text.and_then(|text| text.parse().ok()) > Some(BATCH_BYTES_MAX),
            "errors.deadletterqueue.group.enable"
            | "max.decompressed.message.bytes"
            | "remote.copy.lag.bytes"
            | "remote.copy.lag.ms"
            | "replica.alter.log.dirs.io.max.bytes.per.second"
            | "share.delivery.count.limit" => true,
            name if name.contains(".replication.throttled.") => true,
            _ => {
                self.is_boolean()
                    && text.is_some_and(|text| text.chars().any(|letter| letter.is_ascii_uppercase()))
            }
        }
    }

    /// Returns whether builds without compaction reject this value. Their smallest segment is one page.
    pub fn is_rejected_before_compaction(&self, text: &str) -> bool {
        self.name == "segment.bytes" && text.trim().parse::<u64>().is_ok_and(|bytes| bytes < 4096)
    }

    pub(super) fn tunes_compaction(&self) -> bool {
        matches!(
            self.name,
            "delete.retention.ms"
                | "max.compaction.lag.ms"
                | "min.cleanable.dirty.ratio"
                | "min.compaction.lag.ms"
        )
    }

    pub(super) fn tunes_tiering(&self) -> bool {
        self.name.starts_with("local.retention.") || self.name.starts_with("remote.")
    }

    /// Returns the `compression.type` whose level this setting is.
    pub(super) fn tuned_codec(&self) -> Option<&'static str> {
        self.name.strip_prefix("compression.")?.strip_suffix(".level")
    }

    /// Returns whether the setting is either on or off.
    pub fn is_boolean(&self) -> bool {
        matches!(self.kind, SettingType::Choice { supported, .. } if supported.contains(&"false"))
    }

    /// Returns the canonical form of a value, without surrounding whitespace or leading zeros.
    ///
    /// # Errors
    /// Returns an error if the value is invalid for this setting.
    pub fn canonical(&self, text: &str) -> Result<String, ConfigError> {
        Ok(match self.parse(text)? {
            Value::Number(number) => number.to_string(),
            Value::Ratio(ratio) => ratio.to_string(),
            Value::Text(text) => text,
            Value::Choice(word) => word.to_owned(),
        })
    }

    /// Parses a value and stores it in `config`.
    pub(super) fn assign(&self, config: &mut TopicConfig, text: &str) -> Result<(), ConfigError> {
        let value = self.parse(text)?;
        (self.store)(config, value);
        Ok(())
    }

    /// Parses and validates a value.
    fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        let text = text.trim();
        match self.kind {
            SettingType::Number { min, max } => {
                let value = text
                    .parse::<i64>()
                    .map_err(|_| ConfigError::NotANumber { name: self.name, value: text.to_owned() })?;
                if value < min || value > max {
                    return Err(ConfigError::OutOfRange { name: self.name, value, min, max });
                }
                Ok(Value::Number(value))
            }
            SettingType::Ratio => match text.parse::<f64>() {
                Ok(ratio) if (0.0..=1.0).contains(&ratio) => Ok(Value::Ratio(ratio)),
                _ => Err(ConfigError::NotARatio { name: self.name, value: text.to_owned() }),
            },
            SettingType::Name => match text.is_empty() || crate::cluster_name::is_valid(text) {
                true => Ok(Value::Text(text.to_owned())),
                false => Err(ConfigError::NotAName { name: self.name, value: text.to_owned() }),
            },
            SettingType::Text => Ok(Value::Text(text.to_owned())),
            SettingType::Replicas => {
                let is_number = |text: &str| text.parse::<u32>().is_ok();
                let is_replica =
                    |item: &str| item.split_once(':').is_some_and(|(a, b)| is_number(a) && is_number(b));
                let list = without_spaces(text);
                match list.is_empty() || list == "*" || list.split(',').all(is_replica) {
                    true => Ok(Value::Text(list)),
                    false => Err(ConfigError::NotReplicas { name: self.name, value: text.to_owned() }),
                }
            }
            SettingType::Choice { supported, unsupported } => {
                // Kafka ignores the case of booleans, and Python writes `False`.
                let listed = if self.is_boolean() { text.to_ascii_lowercase() } else { without_spaces(text) };
                if let Some(word) = supported.iter().find(|word| **word == listed) {
                    return Ok(Value::Choice(word));
                }
                match supported {
                    [only] if unsupported.contains(&listed.as_str()) => Err(ConfigError::UnsupportedValue {
                        name: self.name,
                        value: text.to_owned(),
                        supported: only,
                    }),
                    _ => Err(ConfigError::NotAChoice {
                        name: self.name,
                        value: text.to_owned(),
                        allowed: supported,
                    }),
                }
            }
        }
    }
}

/// Removes the spaces that Kafka allows in lists, such as `cleanup.policy=compact, delete`.
fn without_spaces(list: &str) -> String {
    list.split(',').map(str::trim).collect::<Vec<_>>().join(",")
}

impl Value {
    /// Returns the value of a numeric setting whose minimum is not negative.
    pub(super) fn unsigned(self) -> u64 {
        u64::try_from(self.number()).expect("the setting's smallest value is not negative")
    }

    /// Returns the value of a numeric setting, or `None` if it is −1, which means "no limit".
    pub(super) fn optional(self) -> Option<i64> {
        Some(self.number()).filter(|number| *number >= 0)
    }

    /// Returns the value of a [`SettingType::Number`].
    pub(super) fn number(self) -> i64 {
        match self {
            Self::Number(number) => number,
            other => unreachable!("the setting is a whole number, not {other:?}"),
        }
    }

    /// Returns the value of a [`SettingType::Ratio`].
    pub(super) fn millionths(self) -> u32 {
        match self {
            Self::Ratio(ratio) => (ratio * 1e6).round() as u32,
            other => unreachable!("the setting is a ratio, not {other:?}"),
        }
    }

    /// Returns the value of a [`SettingType::Choice`].
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Choice(word) => word,
            other => unreachable!("the setting is a word, not {other:?}"),
        }
    }
}
