//! A topic's configuration, as reported to Kafka clients. It contains all of Kafka's topic settings, because
//! Kafka's tools read them.

use highwater_gateway::ChangedDefaults;
use highwater_types::topic_config::{
    KEYED, SCHEMA_SETTINGS, SETTINGS, SETTINGS_WITHOUT_EFFECT, Setting, broker_name,
};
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
    let node_setting = broker_name(setting.name);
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
