//! Tests which topic configurations are accepted, which are rejected, and with what error messages.

use super::*;
use crate::limits::BATCH_BYTES_MAX;

fn overrides(pairs: &[(&str, &str)]) -> ConfigOverrides {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn configure(pairs: &[(&str, &str)]) -> Result<TopicConfig, ConfigError> {
    TopicConfig::from_overrides(&overrides(pairs))
}

#[test]
fn a_topic_without_overrides_has_kafkas_defaults() {
    let config = configure(&[]).expect("defaults are valid");
    assert_eq!(config, TopicConfig::default());
    assert_eq!(config.retention_ms, Some(7 * 24 * 60 * 60 * 1000));
    assert_eq!(config.retention_bytes, None);
    assert_eq!(config.segment_bytes, 1 << 30);
    assert_eq!(config.max_message_bytes, 1_048_588);
    assert_eq!(config.message_timestamp_after_max_ms, 60 * 60 * 1000);
    assert_eq!(config.message_timestamp_before_max_ms, i64::MAX);
    assert_eq!(config.message_timestamp_type, TimestampType::CreateTime);
    assert_eq!(config.durability, Durability::Fsync);
}

#[test]
fn every_setting_takes_effect() {
    let config = configure(&[
        ("cleanup.policy", "compact, delete"),
        ("compression.gzip.level", "1"),
        ("compression.type", "lz4"),
        ("compression.zstd.level", "-5"),
        ("delete.retention.ms", "11"),
        ("max.compaction.lag.ms", "13"),
        ("min.cleanable.dirty.ratio", "0.25"),
        ("min.compaction.lag.ms", "12"),
        ("durability", "memory"),
        ("file.delete.delay.ms", "1"),
        ("index.interval.bytes", "2"),
        ("max.message.bytes", "3"),
        ("message.timestamp.after.max.ms", "4"),
        ("message.timestamp.before.max.ms", "5"),
        ("message.timestamp.type", "LogAppendTime"),
        ("min.insync.replicas", "6"),
        ("retention.bytes", "7"),
        ("retention.ms", "-1"),
        ("segment.bytes", "4096"),
        ("segment.ms", " 9 "),
    ]);
    let expected = TopicConfig {
        is_keyed: false,
        schemas: super::SchemaRules::default(),
        local_retention_bytes: None,
        local_retention_ms: None,
        is_remote_copy_disabled: false,
        is_remote_storage_enabled: false,
        cleanup_policy: CleanupPolicy::CompactAndDelete,
        compression_type: CompressionType::Lz4,
        gzip_level: Some(1),
        zstd_level: Some(-5),
        delete_retention_ms: 11,
        dirty_millionths_min: 250_000,
        max_compaction_lag_ms: 13,
        min_compaction_lag_ms: 12,
        durability: Durability::Memory,
        file_delete_delay_ms: 1,
        index_interval_bytes: 2,
        max_message_bytes: 3,
        message_timestamp_after_max_ms: 4,
        message_timestamp_before_max_ms: 5,
        message_timestamp_type: TimestampType::LogAppendTime,
        min_insync_replicas: 6,
        retention_bytes: Some(7),
        retention_ms: None,
        segment_bytes: 4096,
        segment_ms: 9,
    };
    assert_eq!(config, Ok(expected));
}

#[test]
fn the_tables_are_sorted_and_share_no_name() {
    let effective = SETTINGS.iter().map(|setting| setting.name);
    let ignored = SETTINGS_WITHOUT_EFFECT.iter().map(|setting| setting.name);
    let unsupported = UNSUPPORTED_SETTINGS.iter().map(|row| row.name);
    assert!(effective.clone().is_sorted() && ignored.clone().is_sorted() && unsupported.clone().is_sorted());
    let mut names: Vec<_> = effective.chain(ignored).chain(unsupported).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
    for setting in SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT) {
        assert_eq!(setting.canonical(setting.default).as_deref(), Ok(setting.default));
    }
}

#[test]
fn each_bound_is_inclusive_and_the_next_value_is_refused() {
    for setting in SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT) {
        let SettingType::Number { min, max } = setting.kind else {
            continue;
        };
        assert!(configure(&[(setting.name, &min.to_string())]).is_ok(), "{}", setting.name);
        assert!(configure(&[(setting.name, &max.to_string())]).is_ok(), "{}", setting.name);
        let below = configure(&[(setting.name, &(min - 1).to_string())]);
        let name = setting.name;
        assert_eq!(below, Err(ConfigError::OutOfRange { name, value: min - 1, min, max }));
        if let Some(above) = max.checked_add(1) {
            let refused = configure(&[(name, &above.to_string())]);
            assert_eq!(refused, Err(ConfigError::OutOfRange { name, value: above, min, max }));
        }
    }
    let above = configure(&[("max.message.bytes", &(BATCH_BYTES_MAX + 1).to_string())]);
    assert_eq!(above.map(|config| config.max_message_bytes), Ok(BATCH_BYTES_MAX));
}

#[test]
fn error_messages_say_what_to_do_instead() {
    for (name, value, message) in [
        ("retention_ms", "1", "unknown topic setting 'retention_ms'; did you mean 'retention.ms'?"),
        (
            "retention.hours",
            "1",
            "there is no setting 'retention.hours'; use 'retention.ms', which is in milliseconds",
        ),
        (
            "log.roll.hours",
            "1",
            "there is no setting 'log.roll.hours'; use 'segment.ms', which is in milliseconds",
        ),
        ("message.max.bytes", "1", "there is no setting 'message.max.bytes'; use 'max.message.bytes'"),
        ("colour", "red", "unknown topic setting 'colour'"),
        (
            "cleanup.policy",
            "compress",
            "cleanup.policy='compress' is not possible: it must be one of 'delete', 'compact', 'compact,delete', \
             'delete,compact', ''",
        ),
        (
            "unclean.leader.election.enable",
            "true",
            "unclean.leader.election.enable=true is not supported: only 'false' is",
        ),
        ("min.cleanable.dirty.ratio", "50%", "min.cleanable.dirty.ratio='50%' is not a number from 0 to 1"),
        ("min.cleanable.dirty.ratio", "1.5", "min.cleanable.dirty.ratio='1.5' is not a number from 0 to 1"),
        ("durability", "disk", "durability='disk' is not possible: it must be one of 'fsync', 'memory'"),
        ("segment.ms", "1h", "segment.ms='1h' is not a whole number"),
        ("retention.ms", "-2", "retention.ms=-2 is out of range: it must be from -1 to 9223372036854775807"),
        (
            "message.format.version",
            "3.0",
            "'message.format.version' is a Kafka setting that is not supported here: Kafka 4 removed it",
        ),
    ] {
        let refused = configure(&[(name, value)]).expect_err(name);
        assert_eq!(refused.to_string(), message);
    }
}

#[test]
fn compacted_topics_of_kafkas_tools_are_accepted() {
    let config = configure(&[
        ("cleanup.policy", "compact"),
        ("compression.type", "zstd"),
        ("delete.retention.ms", "100"),
        ("min.cleanable.dirty.ratio", "0.10"),
        ("segment.ms", "100"),
        ("unclean.leader.election.enable", "false"),
    ]);
    let config = config.expect("all are accepted");
    assert!(config.cleanup_policy.compacts() && !config.cleanup_policy.deletes_segments());
    let ratio = Setting::find("min.cleanable.dirty.ratio").expect("it exists");
    assert_eq!(ratio.canonical("0.10").as_deref(), Ok("0.1"));
}

#[test]
fn values_that_the_first_releases_reject_are_recognized() {
    for (name, value, is_rejected) in [
        ("cleanup.policy", Some("delete"), false),
        ("cleanup.policy", Some("compact"), true),
        ("cleanup.policy", None, false),
        ("compression.type", Some("zstd"), true),
        ("compression.gzip.level", Some("1"), true),
        ("compression.zstd.level", None, true),
        ("retention.ms", Some("1"), false),
        ("flush.ms", Some("1"), true),
        ("flush.ms", None, true),
    ] {
        let setting = Setting::find(name).expect("it exists");
        assert_eq!(setting.is_rejected_by_first_releases(value), is_rejected, "{name}={value:?}");
    }
}

#[test]
fn more_in_sync_replicas_than_a_majority_are_refused() {
    let config = configure(&[("min.insync.replicas", "2")]).expect("possible with three");
    assert_eq!(config.check_replication(3), Ok(()));
    assert_eq!(
        config.check_replication(1),
        Err(ConfigError::BeyondMajority { requested: 2, majority: 1, replication_factor: 1 })
    );
}

#[test]
fn describe_lists_every_setting_with_an_effect_and_the_overrides() {
    let defaults = overrides(&[("retention.ms", "6"), ("segment.ms", "6")]);
    let entries = TopicConfig::describe(&overrides(&[("flush.ms", "5"), ("retention.ms", "5")]), &defaults);
    assert_eq!(entries.len(), SETTINGS.len() + 1 - 10, "four need compaction, four tiering, and two a codec");
    assert_eq!(
        TopicConfig::describe(
            &overrides(&[
                ("cleanup.policy", "compact"),
                ("compression.type", "zstd"),
                ("remote.storage.enable", "true")
            ]),
            &defaults
        )
        .len(),
        SETTINGS.len() - 1,
        "only the level of gzip is left out"
    );
    assert!(entries.iter().map(|entry| entry.setting.name).is_sorted());
    for entry in entries {
        assert!(!entry.setting.documentation.is_empty());
        if ["flush.ms", "retention.ms"].contains(&entry.setting.name) {
            assert_eq!((entry.value.as_str(), entry.source), ("5", ConfigSource::Topic));
        } else if entry.setting.name == "segment.ms" {
            assert_eq!((entry.value.as_str(), entry.source), ("6", ConfigSource::Cluster));
        } else {
            let expected = (entry.setting.default, ConfigSource::Default);
            assert_eq!((entry.value.as_str(), entry.source), expected);
        }
    }
}
