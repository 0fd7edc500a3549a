//! Topic configuration. Clients send settings as text, which this module validates. Settings that also exist in
//! Kafka keep Kafka's names and defaults.
//!
//! A topic stores only its *overrides*, the settings that were set explicitly. Each one is stored by name, as
//! canonical text. [`TopicConfig`] contains a typed value for every setting, including the defaults. The table
//! [`SETTINGS`] defines the settings. Overrides, [`TopicConfig`] and the output of `describe` are based on it.
//!
//! Invariant: every override accepted by [`TopicConfig::from_overrides`] takes effect, or its documentation
//! says that it has no effect. The accepted settings that never have an effect are listed in
//! [`SETTINGS_WITHOUT_EFFECT`]. All other settings without an effect are rejected.

mod broker_names;
mod config_error;
mod kafka_settings;
mod schema_settings;
mod setting;
mod settings_table;
mod suggestion;

use std::collections::BTreeMap;

pub use broker_names::{broker_name, setting_of_broker_name};
pub use config_error::ConfigError;
pub use kafka_settings::{SETTINGS_WITHOUT_EFFECT, UNSUPPORTED_SETTINGS, UnsupportedSetting};
pub use schema_settings::{SCHEMA_SETTINGS, SchemaRule, SchemaRules, SchemaValidation, SubjectNaming};
pub use setting::{ConfigEntry, ConfigSource, Setting, SettingType};
pub use settings_table::{DELETION_PROTECTION, FILE_DELETE_DELAY, KEYED, REMOTE_STORAGE_ENABLE, SETTINGS};
pub use suggestion::nearest;
pub(crate) use suggestion::renamed;

/// Said to whoever gives a topic two replicas. Kafka goes on writing with one of two, so people expect that here too.
pub const TWO_REPLICAS_WARNING: &str = "with two replicas, each record needs both, so one stopped node halts the \
                                        topic's writes and reads; three replicas go on without one";

/// Settings that a topic overrides, as a map from name to value. All other settings have their defaults.
pub type ConfigOverrides = BTreeMap<String, String>;

/// Source of record timestamps. This is both a topic setting and an attribute of each batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum TimestampType {
    /// Each record keeps the timestamp set by the producer.
    #[default]
    CreateTime,
    /// All records of a batch get the time at which the leader appended the batch.
    LogAppendTime,
}

/// How a topic's old records are cleaned up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum CleanupPolicy {
    /// Records do not need a key. Retention deletes old segments.
    #[default]
    Delete,
    /// Every record must have a key. The newest record of each key stays, and retention does not apply.
    Compact,
    /// Like `Compact`, but retention also deletes the newest record of a key.
    CompactAndDelete,
    /// Records do not need a key, and nothing is deleted.
    Keep,
}

impl CleanupPolicy {
    /// Returns whether a record supersedes older ones with its key. Every record must then have a key.
    pub fn compacts(self) -> bool {
        matches!(self, Self::Compact | Self::CompactAndDelete)
    }

    /// Returns whether `retention.ms` and `retention.bytes` apply.
    pub fn deletes_segments(self) -> bool {
        matches!(self, Self::Delete | Self::CompactAndDelete)
    }
}

/// The codec with which a leader stores new batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum CompressionType {
    /// Each batch is stored as its producer sent it.
    #[default]
    Producer,
    /// No codec, even if the producer used one.
    Uncompressed,
    /// Gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// When a batch is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum Durability {
    /// The batch is on disk on a majority of the replicas.
    #[default]
    Fsync,
    /// The batch is in memory on a majority of the replicas. It is lost if all of them lose power at the same
    /// time.
    Memory,
}

/// Typed values of all topic settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`.
    pub compression_type: CompressionType,
    /// `compression.gzip.level`, from 1 to 9. `None` means the codec's default.
    pub gzip_level: Option<i32>,
    /// `compression.zstd.level`, at most 22. `None` means the codec's default.
    pub zstd_level: Option<i32>,
    /// `delete.retention.ms`, at least 0.
    pub delete_retention_ms: i64,
    /// `min.cleanable.dirty.ratio`.
    pub dirty_millionths_min: u32,
    /// `max.compaction.lag.ms`, at least 1.
    pub max_compaction_lag_ms: i64,
    /// `min.compaction.lag.ms`, at least 0.
    pub min_compaction_lag_ms: i64,
    /// `durability`.
    pub durability: Durability,
    /// `file.delete.delay.ms`, at least 0.
    pub file_delete_delay_ms: i64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
    /// `max.message.bytes`: maximum size of a batch in the log, inclusive.
    pub max_message_bytes: usize,
    /// `message.timestamp.after.max.ms`, at least 0.
    pub message_timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`, at least 0.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.type`.
    pub message_timestamp_type: TimestampType,
    /// `min.insync.replicas`, at least 1. Does not affect how many replicas a write waits for. The setting's
    /// documentation explains why.
    pub min_insync_replicas: u32,
    /// `retention.bytes`, per partition. `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`, at least 0. `None` keeps records forever.
    pub retention_ms: Option<i64>,
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`, at least 1.
    pub segment_ms: i64,
    /// `local.retention.bytes`, per partition.
    pub local_retention_bytes: Option<u64>,
    /// `local.retention.ms`, at least 0.
    pub local_retention_ms: Option<i64>,
    /// `remote.log.copy.disable`.
    pub is_remote_copy_disabled: bool,
    /// `remote.storage.enable`.
    pub is_remote_storage_enabled: bool,
    /// `keyed`.
    pub is_keyed: bool,
    /// The [`SCHEMA_SETTINGS`].
    pub schemas: SchemaRules,
}

impl Default for TopicConfig {
    /// Returns the defaults listed in [`SETTINGS`].
    fn default() -> Self {
        let mut config = Self {
            cleanup_policy: CleanupPolicy::Delete,
            compression_type: CompressionType::Producer,
            gzip_level: None,
            zstd_level: None,
            delete_retention_ms: 0,
            dirty_millionths_min: 0,
            max_compaction_lag_ms: 0,
            min_compaction_lag_ms: 0,
            durability: Durability::Fsync,
            file_delete_delay_ms: 0,
            index_interval_bytes: 0,
            max_message_bytes: 0,
            message_timestamp_after_max_ms: 0,
            message_timestamp_before_max_ms: 0,
            message_timestamp_type: TimestampType::CreateTime,
            min_insync_replicas: 0,
            retention_bytes: None,
            retention_ms: None,
            segment_bytes: 0,
            segment_ms: 0,
            local_retention_bytes: None,
            local_retention_ms: None,
            is_remote_copy_disabled: false,
            is_remote_storage_enabled: false,
            is_keyed: false,
            schemas: SchemaRules::default(),
        };
        for setting in SETTINGS {
            setting.assign(&mut config, setting.default).expect("the default of every setting is valid");
        }
        config
    }
}

impl TopicConfig {
    /// Applies overrides to the defaults.
    ///
    /// # Errors
    /// Returns an error for the first override that is unknown, unsupported or invalid. Overrides are checked
    /// in alphabetical order.
    pub fn from_overrides(overrides: &ConfigOverrides) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        for (name, value) in overrides {
            Setting::find(name)?.assign(&mut config, value)?;
        }
        Ok(config)
    }

    /// Returns whether records move to the bucket.
    pub fn is_tiered(&self) -> bool {
        self.is_remote_storage_enabled && !self.is_remote_copy_disabled
    }

    /// Validates the settings that depend on the replication factor.
    ///
    /// # Errors
    /// Returns an error if `min.insync.replicas` exceeds the majority that every write waits for.
    pub fn check_replication(&self, replication_factor: u32) -> Result<(), ConfigError> {
        let majority = replication_factor / 2 + 1;
        if self.min_insync_replicas > majority {
            return Err(ConfigError::BeyondMajority {
                requested: self.min_insync_replicas,
                majority,
                replication_factor,
            });
        }
        Ok(())
    }

    /// Returns the settings with their values and sources, ordered by name. `defaults` contains the defaults that
    /// were changed. Leaves out [`KEYED`], settings without an effect and those for schemas, unless the topic overrides them.
    pub fn describe(overrides: &ConfigOverrides, defaults: &ConfigOverrides) -> Vec<ConfigEntry> {
        let is_set = |setting: &&Setting| overrides.contains_key(setting.name);
        let has = |name, word| {
            overrides.get(name).or_else(|| defaults.get(name)).is_some_and(|value| value.contains(word))
        };
        let (compacts, is_tiered) = (has("cleanup.policy", "compact"), has(REMOTE_STORAGE_ENABLE, "true"));
        let applies = |setting: &&Setting| {
            is_set(setting)
                || (compacts || !setting.tunes_compaction())
                    && (is_tiered || !setting.tunes_tiering())
                    && setting.tuned_codec().is_none_or(|codec| has("compression.type", codec))
        };
        let optional = SCHEMA_SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT).chain([KEYED]).filter(is_set);
        let settings = SETTINGS.iter().filter(applies).chain(optional);
        let mut entries: Vec<ConfigEntry> =
            settings.map(|setting| ConfigEntry::of(setting, overrides, defaults)).collect();
        entries.sort_unstable_by_key(|entry| entry.setting.name);
        entries
    }
}

#[cfg(test)]
mod tests;
