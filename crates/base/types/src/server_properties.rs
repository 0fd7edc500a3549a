//! Kafka's names for the settings in a node's configuration file. A node does not accept these names. Errors use them to
//! name the setting that a user of Kafka means.

/// Each name in Kafka's `server.properties`, with the name in a node's configuration.
pub const NAMES: [(&str, &str); 9] = [
    ("advertised.listeners", "advertise.kafka"),
    ("auto.create.topics.enable", "topic.auto_create"),
    ("broker.id", "node.id"),
    ("broker.rack", "node.rack"),
    ("default.replication.factor", "topic.replication_factor"),
    ("listeners", "listen.kafka"),
    ("log.dirs", "data.dir"),
    ("num.partitions", "topic.partitions"),
    ("offsets.retention.minutes", "groups.offsets_retention"),
];

/// Returns the name that a node's configuration has for one of Kafka's settings. An underscore counts as a dot, as in
/// an environment variable.
pub fn our_name(kafka_name: &str) -> Option<&'static str> {
    let kafka_name = kafka_name.replace('_', ".");
    NAMES.iter().find(|(kafkas, _)| *kafkas == kafka_name).map(|(_, ours)| *ours)
}
