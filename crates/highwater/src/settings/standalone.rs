//! The defaults that the setting `standalone` changes.

use highwater_server::NodeConfig;

/// `[::]` is every address of IPv4 and IPv6. The port for other nodes keeps its default, because there are none.
const DEFAULTS: [(&str, &str); 11] = [
    ("insecure", "true"),
    ("node.id", "1"),
    ("listen.grpc", "[::]:7400"),
    ("listen.http", "[::]:7402"),
    ("listen.kafka", "[::]:9092"),
    ("listen.kafka_external", "[::]:9094"),
    ("listen.amqp", "[::]:5672"),
    ("listen.management", "[::]:15672"),
    ("topic.auto_create", "true"),
    ("http.api", "true"),
    ("http.hosts", "*"),
];

/// Returns a setting's default on a standalone node, if it differs. `earlier` has the settings before it in the table.
pub(super) fn default_of(name: &str, earlier: &NodeConfig) -> Option<String> {
    match name {
        "advertise.kafka_external" => {
            let port = earlier.kafka_external?.port();
            (port != 0).then(|| format!("localhost:{port}"))
        }
        name => DEFAULTS.iter().find(|(own, _)| *own == name).map(|(_, value)| (*value).to_owned()),
    }
}
