//! Kafka's topic settings that have no effect in Highwater. Some are accepted anyway, because Kafka's clients
//! and tools send them. The others are rejected with a reason.
//!
//! A setting is accepted if ignoring it makes no difference to users. Either the log already does what every
//! value of the setting requires, or the setting only tunes a feature that the topic does not have. The
//! documentation of each accepted setting says that it has no effect.

use super::setting::{Setting, SettingType};

/// Values of a Kafka setting that is either on or off.
pub(super) const ON_OR_OFF: SettingType =
    SettingType::Choice { supported: &["false", "true"], unsupported: &[] };
/// Values of a Kafka setting that switches on a feature that Highwater does not have. Only `false` is accepted.
const ALWAYS_OFF: SettingType = SettingType::Choice { supported: &["false"], unsupported: &["true"] };

/// Accepted settings without an effect, ordered by name.
pub const SETTINGS_WITHOUT_EFFECT: &[Setting] = &[
    without_effect(
        "compression.lz4.level",
        number(1, 17),
        "9",
        "Has no effect: a leader always uses the fast mode of LZ4.",
    ),
    without_effect(
        "errors.deadletterqueue.group.enable",
        ALWAYS_OFF,
        "false",
        "Whether share groups can use the topic for undeliverable records. Only 'false' is possible.",
    ),
    without_effect("flush.messages", number(1, i64::MAX), "9223372036854775807", FLUSHING),
    without_effect("flush.ms", number(0, i64::MAX), "9223372036854775807", FLUSHING),
    without_effect("follower.replication.throttled.replicas", SettingType::Replicas, "", THROTTLED_REPLICAS),
    without_effect("leader.replication.throttled.replicas", SettingType::Replicas, "", THROTTLED_REPLICAS),
    without_effect(
        "max.decompressed.message.bytes",
        number(0, i32::MAX as i64),
        "67108864",
        "Has no effect: in all topics, a batch can have 64 MiB after decompression.",
    ),
    without_effect(
        "preallocate",
        ON_OR_OFF,
        "false",
        "Has no effect: space for records is always allocated before they are written.",
    ),
    without_effect("remote.copy.lag.bytes", number(-1, i64::MAX), "-1", COPY_LAG),
    without_effect("remote.copy.lag.ms", number(-1, i64::MAX), "0", COPY_LAG),
    without_effect(
        "remote.log.delete.on.disable",
        ON_OR_OFF,
        "false",
        "Has no effect: records in the bucket stay readable until retention or a client deletes them.",
    ),
    without_effect(
        "segment.index.bytes",
        number(4, i32::MAX as i64),
        "10485760",
        "Has no effect: an index grows with its segment and has no size of its own.",
    ),
    without_effect(
        "segment.jitter.ms",
        number(0, i64::MAX),
        "0",
        "Has no effect: each partition already starts its segments at its own times.",
    ),
    without_effect(
        "unclean.leader.election.enable",
        ALWAYS_OFF,
        "false",
        "Whether a replica without all acknowledged records may lead. Only 'false' is possible.",
    ),
];

const FLUSHING: &str = "Has no effect: 'durability' decides when records are synced to disk.";
const THROTTLED_REPLICAS: &str =
    "Has no effect: a node's throttled rate applies to all replicas that catch up.";
const COPY_LAG: &str =
    "Has no effect: records are uploaded when they fill an object, or reach their local retention.";

const fn number(min: i64, max: i64) -> SettingType {
    SettingType::Number { min, max }
}

const fn without_effect(
    name: &'static str,
    kind: SettingType,
    default: &'static str,
    documentation: &'static str,
) -> Setting {
    Setting::without_field(name, kind, default, documentation)
}

/// A Kafka setting that is rejected.
#[derive(Debug)]
pub struct UnsupportedSetting {
    /// Name of the setting in Kafka.
    pub name: &'static str,
    /// Why it is rejected, and what to use instead.
    pub reason: &'static str,
}

const REMOVED: &str = "Kafka 4 removed it";

/// Rejected Kafka topic settings, ordered by name.
pub const UNSUPPORTED_SETTINGS: &[UnsupportedSetting] = &[
    UnsupportedSetting { name: "message.downconversion.enable", reason: REMOVED },
    UnsupportedSetting { name: "message.format.version", reason: REMOVED },
    UnsupportedSetting {
        name: "message.timestamp.difference.max.ms",
        reason: "Kafka 4 removed it; use message.timestamp.before.max.ms and \
                 message.timestamp.after.max.ms",
    },
];
