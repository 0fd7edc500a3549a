//! A node's settings, reported as Kafka broker settings. The list contains only the settings that Kafka's tools use,
//! with the values at the node's start. `dynamic_configs` adds the changes since then.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use highwater_consumer_groups::GroupsConfig;
use highwater_types::dynamic_settings::settings_of_nodes_only;
use highwater_types::topic_config::{SETTINGS, SETTINGS_WITHOUT_EFFECT, broker_name};
use highwater_types::{NodeId, dynamic_settings, limits};

use crate::broker_ids::BrokerIds;
use crate::config_entry::{ConfigEntry, ConfigSource, ConfigType, Synonym};

/// Newest version of Kafka whose protocol the node speaks.
const KAFKA_VERSION: &str = "4.4";

/// The settings of a node that concern Kafka's clients.
#[expect(missing_docs, reason = "the node's configuration describes the fields of the same names")]
pub struct NodeSettings {
    pub node: NodeId,
    /// Address of the usual listener.
    pub listening: SocketAddr,
    pub advertised_kafka: Option<String>,
    pub kafka_external: Option<SocketAddr>,
    pub advertised_kafka_external: Option<String>,
    pub has_certificate: bool,
    pub data: PathBuf,
    pub rack: Option<String>,
    pub auto_create_topics: bool,
    pub allows_plaintext_passwords: bool,
    pub broker_ids_from_zero: bool,
    pub connections_max: usize,
    pub default_partitions: u32,
    pub default_replication_factor: Option<u32>,
    pub group_shards: u32,
    pub groups: GroupsConfig,
}

/// A setting of the node.
struct Row {
    name: &'static str,
    value: Option<String>,
    value_type: ConfigType,
    documentation: &'static str,
}

/// Returns the configuration entries of a node, ordered by name.
pub(crate) fn node_configs(config: &NodeSettings, defaults: &NodeSettings) -> Vec<ConfigEntry> {
    let rows = rows(config).into_iter().zip(rows(defaults));
    let mut entries: Vec<ConfigEntry> = rows.map(|(row, default)| entry(row, default.value)).collect();
    entries.extend(topic_defaults());
    entries
        .extend(settings_of_nodes_only().map(|setting| ConfigEntry::with_default(setting, Some(setting.name))));
    entries.sort_unstable_by_key(|entry| entry.name);
    entries
}

fn entry(row: Row, default: Option<String>) -> ConfigEntry {
    let Row { name, value, value_type, documentation } = row;
    let source = if value == default { ConfigSource::Default } else { ConfigSource::NodeSettings };
    let own = Synonym { name, value: value.clone(), source };
    let default = Synonym { name, value: default, source: ConfigSource::Default };
    let synonyms = (source != ConfigSource::Default).then_some(own).into_iter().chain([default]);
    ConfigEntry {
        name,
        source,
        value_type,
        is_read_only: true,
        synonyms: synonyms.filter(|synonym| synonym.value.is_some()).collect(),
        value,
        documentation,
    }
}

/// Returns the default topic settings. In Kafka, these defaults are broker settings.
fn topic_defaults() -> impl Iterator<Item = ConfigEntry> {
    SETTINGS.iter().chain(SETTINGS_WITHOUT_EFFECT).filter_map(|setting| {
        let row = Row {
            name: broker_name(setting.name)?,
            value: Some(setting.default.to_owned()),
            value_type: ConfigType::of(setting),
            documentation: setting.documentation,
        };
        let default = row.value.clone();
        let is_read_only = dynamic_settings::node_setting(setting.name, false).is_err();
        Some(ConfigEntry { is_read_only, ..entry(row, default) })
    })
}

fn rows(config: &NodeSettings) -> Vec<Row> {
    let mut rows = address_rows(config);
    rows.extend(limit_rows(config));
    rows.extend(group_rows(config));
    rows
}

fn address_rows(config: &NodeSettings) -> Vec<Row> {
    let advertised = config.advertised_kafka.clone().unwrap_or_else(|| config.listening.to_string());
    // With certificates, clients can also log in with a certificate alone, which Kafka calls SSL.
    let protocol = if config.has_certificate { "SASL_SSL" } else { "PLAINTEXT" };
    let listeners = |usual: String, external: Option<String>| {
        format!(
            "{protocol}://{usual}{}",
            external.map(|address| format!(",EXTERNAL://{address}")).unwrap_or_default()
        )
    };
    let external = config.kafka_external.map(|address| address.to_string());
    let advertised_external = config.advertised_kafka_external.clone().or_else(|| external.clone());
    let (data, broker) = (config.data.to_string_lossy(), BrokerIds::of(config).broker(config.node));
    vec![
        list(
            "advertised.listeners",
            listeners(advertised, advertised_external),
            "Address that Kafka clients connect to.",
        ),
        text("authorizer.class.name", "", "Always empty. If the node has certificates, access rules apply."),
        integer("broker.id", broker, "Id of the node for Kafka clients."),
        Row {
            name: "broker.rack",
            value: config.rack.clone(),
            value_type: ConfigType::String,
            documentation: "Rack of the node. The replicas of a partition are spread across racks.",
        },
        text(
            "inter.broker.protocol.version",
            KAFKA_VERSION,
            "Version of Kafka whose protocol the node speaks with clients.",
        ),
        list(
            "listeners",
            listeners(config.listening.to_string(), external),
            "Address that the node listens on for Kafka clients.",
        ),
        text("log.dir", &data, "Data directory of the node."),
        list("log.dirs", data.clone().into_owned(), "Data directory of the node."),
        integer("node.id", broker, "Id of the node for Kafka clients."),
        list("process.roles", "broker,controller".to_owned(), "Every node stores records and metadata."),
    ]
}

fn limit_rows(config: &NodeSettings) -> Vec<Row> {
    let week_hours = 7 * 24;
    vec![
        boolean(
            "auto.create.topics.enable",
            config.auto_create_topics,
            "Whether a client that asks for an unknown topic creates it.",
        ),
        boolean("auto.leader.rebalance.enable", true, "Leadership always returns to the preferred leader."),
        integer(
            "default.replication.factor",
            config.default_replication_factor.unwrap_or(1),
            "Replication factor of a topic that is created without one.",
        ),
        boolean("delete.topic.enable", true, "Topics can be deleted."),
        integer("fetch.max.bytes", limits::FETCH_BYTES_MAX, "Maximum size of a fetch response."),
        boolean("log.cleaner.enable", true, "Whether topics with cleanup.policy=compact are compacted."),
        integer("log.retention.hours", week_hours, "Default of the topic setting retention.ms, in hours."),
        integer(
            "log.retention.minutes",
            week_hours * 60,
            "Default of the topic setting retention.ms, in minutes.",
        ),
        integer("log.roll.hours", week_hours, "Default of the topic setting segment.ms, in hours."),
        integer("max.connections", config.connections_max, "Maximum number of connections per listener."),
        integer(
            "num.partitions",
            config.default_partitions,
            "Number of partitions of a topic that is created without one.",
        ),
        long(
            "producer.id.expiration.ms",
            limits::PRODUCER_EXPIRY_MS,
            "Time after which a partition forgets an idle producer.",
        ),
        integer("socket.request.max.bytes", limits::KAFKA_REQUEST_BYTES_MAX, "Maximum size of a request."),
    ]
}

fn group_rows(config: &NodeSettings) -> Vec<Row> {
    let groups = &config.groups;
    let milliseconds =
        |name, duration: Duration, documentation| integer(name, duration.as_millis(), documentation);
    vec![
        milliseconds(
            "group.consumer.assignment.interval.ms",
            groups.assignment_interval,
            "Minimum time between two assignments of a consumer group.",
        ),
        list("group.consumer.assignors", "uniform,range".to_owned(), "Assignors of consumer groups."),
        milliseconds(
            "group.consumer.heartbeat.interval.ms",
            groups.heartbeat_interval,
            "Interval between the heartbeats of a member.",
        ),
        integer("group.consumer.max.size", groups.members_max, "Maximum number of members per consumer group."),
        milliseconds(
            "group.consumer.session.timeout.ms",
            groups.session_timeout,
            "Time without a heartbeat after which a member is removed.",
        ),
        list(
            "group.coordinator.rebalance.protocols",
            "classic,consumer".to_owned(),
            "Protocols that members of consumer groups can use.",
        ),
        milliseconds(
            "group.initial.rebalance.delay.ms",
            groups.initial_rebalance_delay,
            "Time that an empty classic group waits for more members.",
        ),
        milliseconds(
            "group.max.session.timeout.ms",
            groups.classic_session_timeout_max,
            "Maximum session timeout of classic members.",
        ),
        integer("group.max.size", groups.members_max, "Maximum number of members per classic group."),
        milliseconds(
            "group.min.session.timeout.ms",
            groups.classic_session_timeout_min,
            "Minimum session timeout of classic members.",
        ),
        integer(
            "offset.metadata.max.bytes",
            limits::OFFSET_METADATA_BYTES_MAX,
            "Maximum length of the text in a committed offset.",
        ),
        long(
            "offsets.retention.check.interval.ms",
            groups.offsets_check_interval.as_millis(),
            "Interval between checks for expired offsets.",
        ),
        integer(
            "offsets.retention.minutes",
            groups.offsets_retention.as_secs() / 60,
            "Time after which the offsets of an unused group expire.",
        ),
        integer(
            "offsets.topic.num.partitions",
            config.group_shards,
            "Number of partitions of the internal topic for consumer groups.",
        ),
    ]
}

fn boolean(name: &'static str, value: bool, documentation: &'static str) -> Row {
    Row { name, value: Some(value.to_string()), value_type: ConfigType::Boolean, documentation }
}

fn integer(name: &'static str, value: impl ToString, documentation: &'static str) -> Row {
    Row { name, value: Some(value.to_string()), value_type: ConfigType::Int, documentation }
}

fn long(name: &'static str, value: impl ToString, documentation: &'static str) -> Row {
    Row { name, value: Some(value.to_string()), value_type: ConfigType::Long, documentation }
}

fn text(name: &'static str, value: &str, documentation: &'static str) -> Row {
    Row { name, value: Some(value.to_owned()), value_type: ConfigType::String, documentation }
}

fn list(name: &'static str, value: String, documentation: &'static str) -> Row {
    Row { name, value: Some(value), value_type: ConfigType::List, documentation }
}
