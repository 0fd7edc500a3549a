//! Reads the settings that are in effect in Kafka, also those that a topic inherits from its brokers (M2).

use std::collections::BTreeMap;

use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
};
use highwater_types::ConfigOverrides;
use highwater_types::topic_config::Setting;

use crate::MoveError;
use crate::error::check;
use crate::kafka::Kafka;

/// Kafka's numbers for the kinds of resources, and for the sources of values.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET_FOR_TOPIC: i8 = 1;
const DEFAULT: i8 = 5;
/// Each topic has about 35 settings.
const TOPICS_PER_REQUEST: usize = 500;
/// These say how Kafka replicates and tiers, which Highwater does in its own way.
const OF_THE_CLUSTER: [&str; 6] = [
    "min.insync.",
    "unclean.leader.",
    "leader.replication.",
    "follower.replication.",
    "remote.",
    "local.retention.",
];

#[derive(Default)]
pub(crate) struct TopicSettings {
    /// Those that the topic sets, or that differ from Highwater's defaults.
    pub(crate) overrides: ConfigOverrides,
    /// Each is `name=value`.
    pub(crate) unsupported: Vec<String>,
}

impl TopicSettings {
    fn of(entries: Vec<DescribeConfigsResourceResult>) -> Self {
        let mut settings = Self::default();
        for DescribeConfigsResourceResult { name, value, config_source, .. } in entries {
            let Some(value) = value.filter(|_| !OF_THE_CLUSTER.iter().any(|start| name.starts_with(start)))
            else {
                continue;
            };
            match Setting::named(&name).and_then(|setting| Some((setting, setting.canonical(&value).ok()?))) {
                Some((setting, value)) if config_source == SET_FOR_TOPIC || value != setting.default => {
                    settings.overrides.insert(name, value);
                }
                None if config_source != DEFAULT => settings.unsupported.push(format!("{name}={value}")),
                _ => {}
            }
        }
        settings
    }
}

/// Returns for how many milliseconds Kafka keeps a tombstone, or `None` if the topic is not compacted.
pub(crate) fn tombstone_lifetime_ms(overrides: &ConfigOverrides) -> Option<i64> {
    let value = |name| overrides.get(name).map(String::as_str).or(Some(Setting::named(name)?.default));
    value("cleanup.policy")?.contains("compact").then(|| value("delete.retention.ms")?.parse().ok())?
}

/// Returns them in the order of the names.
pub(crate) async fn of_topics(kafka: &Kafka, names: &[String]) -> Result<Vec<TopicSettings>, MoveError> {
    let mut described = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let answer: DescribeConfigsResponse =
            kafka.call_any(Api::DescribeConfigs, &request(TOPIC, names)).await?;
        for result in answer.results {
            check(result.error_code, || format!("describe the settings of {}", result.resource_name))?;
            described.insert(result.resource_name, TopicSettings::of(result.configs));
        }
    }
    let missing = |name| MoveError::NoAnswer { what: format!("the settings of {name}") };
    names.iter().map(|name| described.remove(name).ok_or_else(|| missing(name))).collect()
}

/// Returns the settings of one broker. Kafka hides the values of some.
pub(crate) async fn of_a_broker(kafka: &Kafka) -> Result<BTreeMap<String, Option<String>>, MoveError> {
    let broker = kafka.brokers().first().copied().unwrap_or_default();
    let answer: DescribeConfigsResponse =
        kafka.call(broker, Api::DescribeConfigs, &request(BROKER, &[broker.to_string()])).await?;
    let mut settings = BTreeMap::new();
    for result in answer.results {
        check(result.error_code, || "describe the settings of a broker".to_owned())?;
        settings.extend(result.configs.into_iter().map(|entry| (entry.name, entry.value)));
    }
    Ok(settings)
}

fn request(resource_type: i8, names: &[String]) -> DescribeConfigsRequest {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type,
        resource_name: name.clone(),
        configuration_keys: None,
    };
    DescribeConfigsRequest { resources: names.iter().map(resource).collect(), ..Default::default() }
}
