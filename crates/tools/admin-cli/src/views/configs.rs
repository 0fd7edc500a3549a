//! Settings of a topic or of the cluster, each with the source of its value.

use highwater_cli::output::Table;
use highwater_client::v1;
use serde_json::{Value, json};

pub(crate) fn configs_json(configs: &[v1::ConfigEntry]) -> Value {
    let entry = |config: &v1::ConfigEntry| {
        (config.name.clone(), json!({ "value": config.value, "source": source_name(config.source()) }))
    };
    Value::Object(configs.iter().map(entry).collect())
}

pub(crate) fn config_table(heading: &'static str, configs: &[v1::ConfigEntry]) -> Table {
    let mut table = Table::new(&[heading, "VALUE", "SOURCE"]);
    for config in configs {
        table.row(vec![config.name.clone(), config.value.clone(), source_name(config.source()).to_owned()]);
    }
    table
}

fn source_name(source: v1::ConfigSource) -> &'static str {
    match source {
        v1::ConfigSource::Default => "default",
        v1::ConfigSource::Cluster => "cluster",
        v1::ConfigSource::Topic => "topic",
        v1::ConfigSource::Unspecified => "unknown",
    }
}
