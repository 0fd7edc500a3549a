//! Settings of groups, of nodes and of the cluster that can be changed while it runs. Those that Kafka has keep their names.
//!
//! The settings of nodes are the defaults for topic settings, under the names of the topic settings. Each default can
//! be changed for the whole cluster and for a single node.

use crate::server_properties;
use crate::topic_config::{
    ConfigError, DELETION_PROTECTION, REMOTE_STORAGE_ENABLE, SETTINGS, SETTINGS_WITHOUT_EFFECT, Setting,
    SettingType, nearest, renamed,
};

/// Minimum time between two assignments of a consumer group.
pub const CONSUMER_ASSIGNMENT_INTERVAL: &str = "consumer.assignment.interval.ms";
/// Interval between the heartbeats of a consumer group's members.
pub const CONSUMER_HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
/// Time without a heartbeat after which a consumer group removes a member.
pub const CONSUMER_SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
/// Where a share group starts to read a partition.
pub const SHARE_AUTO_OFFSET_RESET: &str = "share.auto.offset.reset";
/// Number of deliveries after which a share group gives a record up.
pub const SHARE_DELIVERY_COUNT_LIMIT: &str = "share.delivery.count.limit";
/// Interval between the heartbeats of a share group's members.
pub const SHARE_HEARTBEAT_INTERVAL: &str = "share.heartbeat.interval.ms";
/// Which records of transactions a share group gets.
pub const SHARE_ISOLATION_LEVEL: &str = "share.isolation.level";
/// Time that a member of a share group has to acknowledge a record.
pub const SHARE_RECORD_LOCK_DURATION: &str = "share.record.lock.duration.ms";
/// Time without a heartbeat after which a share group removes a member.
pub const SHARE_SESSION_TIMEOUT: &str = "share.session.timeout.ms";

const HEARTBEAT_INTERVAL_MS: SettingType = number(20, 60 * 1000);
const SESSION_TIMEOUT_MS: SettingType = number(100, 30 * 60 * 1000);

/// Settings of consumer groups and share groups, ordered by name. The node that coordinates a group can have other
/// defaults for intervals and session timeouts.
pub const GROUP_SETTINGS: &[Setting] = &[
    Setting::without_field(
        CONSUMER_ASSIGNMENT_INTERVAL,
        number(0, 60 * 1000),
        "50",
        "Minimum time between two assignments of a consumer group.",
    ),
    Setting::without_field(
        CONSUMER_HEARTBEAT_INTERVAL,
        HEARTBEAT_INTERVAL_MS,
        "3000",
        "Interval between the heartbeats of a member.",
    ),
    Setting::without_field(
        CONSUMER_SESSION_TIMEOUT,
        SESSION_TIMEOUT_MS,
        "15000",
        "Time without a heartbeat after which a member is removed. A longer time applies from a member's next \
         heartbeat, a shorter one only to members that join afterwards.",
    ),
    Setting::without_field(
        SHARE_AUTO_OFFSET_RESET,
        SettingType::Choice { supported: &["earliest", "latest"], unsupported: &[] },
        "earliest",
        "Where a share group starts in a partition that it has not read before. A queue always starts at its first message.",
    ),
    Setting::without_field(
        SHARE_DELIVERY_COUNT_LIMIT,
        number(1, i32::MAX as i64),
        "2147483647",
        "Number of deliveries after which a record that is released again counts as finished. The record stays in \
         its topic.",
    ),
    Setting::without_field(
        SHARE_HEARTBEAT_INTERVAL,
        HEARTBEAT_INTERVAL_MS,
        "3000",
        "Interval between the heartbeats of a member of a share group.",
    ),
    Setting::without_field(
        SHARE_ISOLATION_LEVEL,
        SettingType::Choice { supported: &["read_committed"], unsupported: &["read_uncommitted"] },
        "read_committed",
        "A share group gets the records of a transaction only after its commit.",
    ),
    Setting::without_field(
        SHARE_RECORD_LOCK_DURATION,
        number(1000, 60 * 60 * 1000),
        "30000",
        "Time that a member of a share group has to acknowledge a record. After that, the record is delivered again.",
    ),
    Setting::without_field(
        SHARE_SESSION_TIMEOUT,
        SESSION_TIMEOUT_MS,
        "15000",
        "Time without a heartbeat after which a member of a share group is removed.",
    ),
];

/// The largest number, which means that there is no limit.
const LARGEST: &str = "9223372036854775807";
const CLEANER: &str = "Has no effect: a node has one cleaner, which is limited only in memory and in rate.";
const THREADS: &str = "Has no effect: a node has no separate threads for this.";

/// Kafka's replication throttles, which `kafka-reassign-partitions.sh --throttle` sets. While a node has one of them, the
/// lower one replaces its `replication.catch_up_rate`.
pub const REPLICATION_THROTTLES: &[Setting] = &[
    Setting::without_field("follower.replication.throttled.rate", number(0, i64::MAX), LARGEST, THROTTLE),
    Setting::without_field("leader.replication.throttled.rate", number(0, i64::MAX), LARGEST, THROTTLE),
];
const THROTTLE: &str =
    "Bytes per second that the node sends to replicas that catch up. Replaces replication.catch_up_rate.";

/// The default holds ten million keys, as many as a whole segment of small records can have.
pub const CLEANER_MEMORY: Setting = Setting::without_field(
    "log.cleaner.dedupe.buffer.size",
    number(0, i64::MAX),
    "201326592",
    "Memory for the keys of a compaction pass, at 19 bytes each. More new keys need several passes.",
);
/// Kafka has no limit by default. Here, producers wait for syncs of the same disk.
pub const CLEANER_RATE: Setting = Setting::without_field(
    "log.cleaner.io.max.bytes.per.second",
    number(0, i64::MAX),
    "268435456",
    "Bytes per second that compaction reads and writes on a node.",
);

/// Kafka's default of 15 minutes rejects Flink's default of an hour.
pub const TRANSACTION_TIMEOUT_MAX: Setting = Setting::without_field(
    "transaction.max.timeout.ms",
    number(1, i32::MAX as i64),
    "3600000",
    "Longest timeout that a producer may choose for its transactions.",
);

/// Whether RabbitMQ's account `guest` can log in from other machines.
pub const AMQP_REMOTE_GUEST: &str = "amqp.remote.guest.enable";
/// Whether the cluster writes restore points to its bucket.
pub const BACKUP_ENABLE: &str = "backup.enable";
/// Time between two restore points.
pub const BACKUP_INTERVAL: &str = "backup.interval.ms";
/// How far back restore points reach.
pub const BACKUP_RETENTION: &str = "backup.retention.ms";
/// Whether the cluster moves replicas and leaders by itself.
pub const BALANCE_ENABLE: &str = "balance.enable";
/// Time for which nodes and topics must have existed before they affect the balance.
pub const BALANCE_DELAY: &str = "balance.delay.ms";
/// Time without an answer after which a node's replicas are rebuilt on other nodes.
pub const BALANCE_DEAD_NODE: &str = "balance.dead.node.ms";
/// What operators call the cluster.
pub const CLUSTER_NAME: &str = "cluster.name";
/// Share of a disk at which it counts as nearly full.
pub const DISK_NEARLY_FULL: &str = "disk.nearly.full.percent";
/// The claim of a login token that lists the user's groups.
pub const GROUPS_CLAIM: &str = "oidc.groups.claim";
/// The rules that map the subject of a certificate to a user.
pub const SUBJECT_MAPPING: &str = "ssl.principal.mapping.rules";
/// The value of [`SUBJECT_MAPPING`] with which a cluster keeps the users that it had before there was such a setting.
pub const LEGACY_SUBJECT_MAPPING: &str = "LEGACY";
/// The users and groups with full access.
pub const SUPER_USERS: &str = "super.users";
/// The settings that decide who a client is, and so what it may do.
pub const IDENTITY_SETTINGS: [&str; 3] = [GROUPS_CLAIM, SUBJECT_MAPPING, SUPER_USERS];
/// Time for which a deleted topic can be brought back.
pub const TOPIC_UNDELETE: &str = "topic.undelete.ms";

/// Settings that only the whole cluster has, ordered by name.
pub const CLUSTER_SETTINGS: &[Setting] = &[
    Setting::without_field(
        AMQP_REMOTE_GUEST,
        SettingType::Choice { supported: &["true", "false"], unsupported: &[] },
        "false",
        "Whether the account guest can log in from other machines, like RabbitMQ's loopback_users = none.",
    ),
    Setting::without_field(
        BACKUP_ENABLE,
        SettingType::Choice { supported: &["true", "false"], unsupported: &[] },
        "false",
        "Whether the cluster writes restore points to the bucket in storage.url.",
    ),
    Setting::without_field(
        BACKUP_INTERVAL,
        number(1000, 24 * 60 * 60 * 1000),
        "300000",
        "Time between two restore points.",
    ),
    Setting::without_field(
        BACKUP_RETENTION,
        number(0, i64::MAX),
        "604800000",
        "How far back restore points reach. Deleted records stay in the bucket for this time.",
    ),
    Setting::without_field(
        BALANCE_DEAD_NODE,
        number(1000, i64::MAX),
        "900000",
        "Time without an answer after which a node's replicas are rebuilt on other nodes.",
    ),
    Setting::without_field(
        BALANCE_DELAY,
        number(0, i64::MAX),
        "120000",
        "Time for which all nodes must have been up before replicas and leaders are evened out. Younger topics do not count.",
    ),
    Setting::without_field(
        BALANCE_ENABLE,
        SettingType::Choice { supported: &["true", "false"], unsupported: &[] },
        "false",
        "Whether the cluster moves replicas and leaders by itself. A new cluster starts with true.",
    ),
    Setting::without_field(
        CLUSTER_NAME,
        SettingType::Name,
        "",
        "Names the cluster in its status and its restore points. If empty, a name is generated from its id.",
    ),
    Setting::without_field(
        DISK_NEARLY_FULL,
        number(20, 100),
        "90",
        "Share of a disk, in percent, at which deleted topics are erased early, replicas move to other nodes, \
         and retention no longer waits for the bucket.",
    ),
    Setting::without_field(
        GROUPS_CLAIM,
        SettingType::Text,
        "groups",
        "Claim of a login token that lists the user's groups. Dots lead into objects, as in realm_access.roles.",
    ),
    Setting::without_field(
        SUBJECT_MAPPING,
        SettingType::Text,
        "COMMON_NAME",
        "Rules that map the subject of a certificate to a user. An upgraded cluster has LEGACY.",
    ),
    Setting::without_field(
        SUPER_USERS,
        SettingType::Text,
        "",
        "Users and groups that have full access, like admin. Semicolons separate them: User:ada;Group:ops.",
    ),
    Setting::without_field(
        TOPIC_UNDELETE,
        number(0, i64::MAX),
        "21600000",
        "Time for which a deleted topic can be brought back, unless the topic sets file.delete.delay.ms.",
    ),
];

/// Returns whether this value switches on something that needs a bucket.
pub fn needs_bucket(name: &str, value: &str) -> bool {
    [BACKUP_ENABLE, REMOTE_STORAGE_ENABLE].contains(&name) && value.trim().eq_ignore_ascii_case("true")
}

/// Returns the settings of nodes that are not defaults for topics.
pub fn settings_of_nodes_only() -> impl Iterator<Item = &'static Setting> {
    REPLICATION_THROTTLES
        .iter()
        .chain(&[CLEANER_MEMORY, CLEANER_RATE, TRANSACTION_TIMEOUT_MAX])
        .chain(NODE_SETTINGS_WITHOUT_EFFECT)
}

/// Kafka's broker settings that are accepted although they have no effect, ordered by name. They only tune components
/// that a node does not have.
const NODE_SETTINGS_WITHOUT_EFFECT: &[Setting] = &[
    Setting::without_field("background.threads", number(1, i32::MAX as i64), "10", THREADS),
    Setting::without_field("log.cleaner.backoff.ms", number(0, i64::MAX), "15000", CLEANER),
    Setting::without_field("log.cleaner.io.buffer.load.factor", SettingType::Ratio, "0.9", CLEANER),
    Setting::without_field("log.cleaner.io.buffer.size", number(0, i32::MAX as i64), "524288", CLEANER),
    Setting::without_field("log.cleaner.threads", number(0, i32::MAX as i64), "1", CLEANER),
    Setting::without_field("num.io.threads", number(1, i32::MAX as i64), "8", THREADS),
    Setting::without_field("num.network.threads", number(1, i32::MAX as i64), "3", THREADS),
    Setting::without_field("num.recovery.threads.per.data.dir", number(1, i32::MAX as i64), "2", THREADS),
    Setting::without_field("num.replica.fetchers", number(1, i32::MAX as i64), "1", THREADS),
    Setting::without_field(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        number(0, i64::MAX),
        LARGEST,
        "Has no effect: a node has one log directory.",
    ),
    Setting::without_field(
        "sasl.kerberos.min.time.before.relogin",
        number(0, i64::MAX),
        "60000",
        "Has no effect: clients cannot log in with Kerberos.",
    ),
];

/// Topic settings whose default cannot be changed, neither for the cluster nor for a node.
const FIXED_DEFAULTS: [&str; 3] = [DELETION_PROTECTION, "durability", "file.delete.delay.ms"];
/// Topic setting whose default must be the same on all nodes, because the metadata depends on it.
const CLUSTER_DEFAULT: &str = "min.insync.replicas";

/// Looks up a setting of consumer groups and share groups.
///
/// # Errors
/// Returns [`ConfigError::NoGroupSetting`] if groups have no such setting.
pub fn group_setting(name: &str) -> Result<&'static Setting, ConfigError> {
    let found = GROUP_SETTINGS.iter().find(|setting| setting.name == name);
    found.ok_or_else(|| ConfigError::NoGroupSetting {
        name: name.to_owned(),
        nearest: nearest(name, GROUP_SETTINGS.iter().map(|setting| setting.name)),
    })
}

/// Looks up a setting of the whole cluster or, if `is_of_one_node` is true, of a single node.
///
/// # Errors
/// Returns an error if there is no such setting, or if it cannot be changed while the cluster runs.
pub fn node_setting(name: &str, is_of_one_node: bool) -> Result<&'static Setting, ConfigError> {
    let of_cluster = if is_of_one_node { &[] } else { CLUSTER_SETTINGS };
    let all =
        || SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT).chain(settings_of_nodes_only()).chain(of_cluster);
    let setting = all().find(|setting| setting.name == name).ok_or_else(|| {
        if let Some(instead) = server_properties::our_name(name) {
            return ConfigError::OfNodeConfiguration { name: name.to_owned(), instead };
        }
        let nearest = nearest(name, all().map(|setting| setting.name));
        renamed(name).unwrap_or_else(|| ConfigError::NotDynamic { name: name.to_owned(), nearest })
    })?;
    let reason = match setting.name {
        name if FIXED_DEFAULTS.contains(&name) => "set it for each topic",
        CLUSTER_DEFAULT if is_of_one_node => "it is the same on all nodes, so change it for the whole cluster",
        _ => return Ok(setting),
    };
    Err(ConfigError::FixedDefault { name: setting.name, reason })
}

const fn number(min: i64, max: i64) -> SettingType {
    SettingType::Number { min, max }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_sorted_and_contain_valid_defaults() {
        for table in [GROUP_SETTINGS, CLUSTER_SETTINGS, REPLICATION_THROTTLES, NODE_SETTINGS_WITHOUT_EFFECT] {
            assert!(table.iter().map(|setting| setting.name).is_sorted());
            for setting in table {
                assert_eq!(setting.canonical(setting.default).as_deref(), Ok(setting.default));
            }
        }
        assert!(settings_of_nodes_only().all(|setting| Setting::find(setting.name).is_err()));
    }

    #[test]
    fn settings_that_cannot_change_are_refused_with_the_reason() {
        assert!(
            node_setting("retention.ms", true).is_ok() && node_setting("min.insync.replicas", false).is_ok()
        );
        for (refused, message) in [
            (
                group_setting("consumer.session.timeout"),
                "groups have no setting 'consumer.session.timeout'; did you mean 'consumer.session.timeout.ms'?",
            ),
            (
                node_setting("topic.auto_create", false),
                "'topic.auto_create' is not a setting that can change while the cluster runs; `highwater serve \
                 --example` shows the settings of a node's configuration file",
            ),
            (
                node_setting("log.retention.ms", false),
                "there is no setting 'log.retention.ms'; use 'retention.ms', which is in milliseconds",
            ),
            (
                node_setting("durability", false),
                "the default of durability cannot be changed: set it for each topic",
            ),
            (
                node_setting("min.insync.replicas", true),
                "the default of min.insync.replicas cannot be changed: it is the same on all nodes, so change it for \
                 the whole cluster",
            ),
        ] {
            assert_eq!(refused.expect_err(message).to_string(), message);
        }
    }
}
