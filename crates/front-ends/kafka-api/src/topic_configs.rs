//! A topic's configuration, as reported to Kafka clients. It contains all of Kafka's topic settings, because
//! Kafka's tools read them.

use highwater_gateway::ChangedDefaults;
use highwater_types::topic_config::{KEYED, SCHEMA_SETTINGS, SETTINGS, SETTINGS_WITHOUT_EFFECT, Setting};
use highwater_types::{ConfigOverrides, Gather as _};

use crate::config_entry::{ConfigEntry, ConfigSource};

/// Returns the configuration of a topic, ordered by name. `defaults` contains the defaults that were changed.
pub(crate) fn topic_configs(overrides: &ConfigOverrides, defaults: &ChangedDefaults) -> Vec<ConfigEntry> {
    // Kafka lacks these. A tool that sends back all settings that it has read must not remove them.
    let own = SCHEMA_SETTINGS.iter().chain([KEYED]).filter(|setting| overrides.contains_key(setting.name));
    let settings = SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT).chain(own);
    let mut entries: Vec<ConfigEntry> = settings.map(|setting| entry(setting, overrides, defaults)).collect();
    entries.sort_unstable_by_key(|entry| entry.name);
    entries
}

/// Converts the overrides of a new topic to the form in which they are stored.
pub(crate) fn canonical(overrides: ConfigOverrides) -> ConfigOverrides {
    let stored = overrides.into_iter().map(|(name, value)| {
        let canonical = Setting::find(&name).and_then(|setting| setting.canonical(&value));
        (name, canonical.unwrap_or(value))
    });
    stored.gather()
}

fn entry(setting: &'static Setting, overrides: &ConfigOverrides, defaults: &ChangedDefaults) -> ConfigEntry {
    let node_setting = node_setting(setting.name);
    let mut entry = ConfigEntry::with_default(setting, node_setting);
    let layers = [
        (node_setting, &defaults.cluster, ConfigSource::Cluster),
        (node_setting, &defaults.node, ConfigSource::Node),
        (Some(setting.name), overrides, ConfigSource::Topic),
    ];
    for (name, values, source) in layers {
        if let (Some(name), Some(value)) = (name, values.get(setting.name)) {
            entry.override_value(name, value, source);
        }
    }
    entry
}

/// Returns the name of the Kafka broker setting that contains the default for a topic setting.
pub(crate) fn node_setting(name: &str) -> Option<&'static str> {
    Some(match name {
        "cleanup.policy" => "log.cleanup.policy",
        "compression.gzip.level" => "compression.gzip.level",
        "compression.lz4.level" => "compression.lz4.level",
        "compression.type" => "compression.type",
        "compression.zstd.level" => "compression.zstd.level",
        "delete.retention.ms" => "log.cleaner.delete.retention.ms",
        "file.delete.delay.ms" => "log.segment.delete.delay.ms",
        "flush.messages" => "log.flush.interval.messages",
        "flush.ms" => "log.flush.interval.ms",
        "index.interval.bytes" => "log.index.interval.bytes",
        "local.retention.bytes" => "log.local.retention.bytes",
        "local.retention.ms" => "log.local.retention.ms",
        "max.compaction.lag.ms" => "log.cleaner.max.compaction.lag.ms",
        "max.message.bytes" => "message.max.bytes",
        "message.timestamp.after.max.ms" => "log.message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms" => "log.message.timestamp.before.max.ms",
        "message.timestamp.type" => "log.message.timestamp.type",
        "min.cleanable.dirty.ratio" => "log.cleaner.min.cleanable.ratio",
        "min.compaction.lag.ms" => "log.cleaner.min.compaction.lag.ms",
        "min.insync.replicas" => "min.insync.replicas",
        "preallocate" => "log.preallocate",
        "retention.bytes" => "log.retention.bytes",
        "retention.ms" => "log.retention.ms",
        "segment.bytes" => "log.segment.bytes",
        "segment.index.bytes" => "log.index.size.max.bytes",
        "segment.jitter.ms" => "log.roll.jitter.ms",
        "segment.ms" => "log.roll.ms",
        "unclean.leader.election.enable" => "unclean.leader.election.enable",
        _ => return None,
    })
}

/// Returns the topic setting whose default is in a Kafka broker setting.
pub(crate) fn topic_setting(node_setting_name: &str) -> Option<&'static Setting> {
    let mut settings = SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT);
    settings.find(|setting| node_setting(setting.name) == Some(node_setting_name))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names of the topic settings in Kafka 4.4.
    const KAFKAS: &[&str] = &[
        "cleanup.policy",
        "compression.gzip.level",
        "compression.lz4.level",
        "compression.type",
        "compression.zstd.level",
        "delete.retention.ms",
        "errors.deadletterqueue.group.enable",
        "file.delete.delay.ms",
        "flush.messages",
        "flush.ms",
        "follower.replication.throttled.replicas",
        "index.interval.bytes",
        "leader.replication.throttled.replicas",
        "local.retention.bytes",
        "local.retention.ms",
        "max.compaction.lag.ms",
        "max.decompressed.message.bytes",
        "max.message.bytes",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
        "message.timestamp.type",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        "min.insync.replicas",
        "preallocate",
        "remote.copy.lag.bytes",
        "remote.copy.lag.ms",
        "remote.log.copy.disable",
        "remote.log.delete.on.disable",
        "remote.storage.enable",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.index.bytes",
        "segment.jitter.ms",
        "segment.ms",
        "unclean.leader.election.enable",
    ];

    #[test]
    fn a_setting_for_schemas_is_listed_under_the_name_that_it_was_given() {
        let name = "confluent.value.schema.validation";
        let entries =
            topic_configs(&[(name.to_owned(), "true".to_owned())].into(), &ChangedDefaults::default());
        let listed = entries.iter().find(|entry| entry.name == name).expect("it is listed");
        assert_eq!(listed.value.as_deref(), Some("true"));
    }

    #[test]
    fn a_topic_has_all_settings_that_it_has_in_kafka() {
        let overrides = ConfigOverrides::from([("retention.ms".to_owned(), "5".to_owned())]);
        let default = |value: &str| ConfigOverrides::from([("retention.ms".to_owned(), value.to_owned())]);
        let defaults = ChangedDefaults { cluster: default("6"), node: default("7") };
        let entries = topic_configs(&overrides, &defaults);
        let names: Vec<&str> = entries.iter().map(|entry| entry.name).collect();
        assert!(names.is_sorted());
        for name in KAFKAS {
            assert!(names.contains(name), "{name}");
        }
        assert_eq!(
            names.len(),
            KAFKAS.len() + 2,
            "only 'deletion.protection' and 'durability' are not Kafka's"
        );
        let retention = entries.iter().find(|entry| entry.name == "retention.ms").expect("it is listed");
        let sources: Vec<_> = retention.synonyms.iter().map(|synonym| (synonym.name, synonym.source)).collect();
        let expected = [
            ("retention.ms", ConfigSource::Topic),
            ("log.retention.ms", ConfigSource::Node),
            ("log.retention.ms", ConfigSource::Cluster),
            ("log.retention.ms", ConfigSource::Default),
        ];
        assert_eq!((retention.value.as_deref(), sources.as_slice()), (Some("5"), expected.as_slice()));
    }
}
