//! Reads the settings that are in effect in Kafka, also those that a topic inherits from its brokers (M2).

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::Admin;
use highwater_kafka_wire::Api;
use highwater_kafka_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
};
use highwater_types::ConfigOverrides;
use highwater_types::dynamic_settings::TRANSACTION_TIMEOUT_MAX;
use highwater_types::topic_config::Setting;

use crate::MoveError;
use crate::error::check;
use crate::kafka::Kafka;

/// Kafka's numbers for the kinds of resources, and for the sources of values.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET_FOR_TOPIC: i8 = 1;
const DEFAULT: i8 = 5;
/// Kafka's default, which is assumed if Kafka does not show the setting.
const DEFAULT_TRANSACTION_TIMEOUT_MAX_MS: u32 = 900_000;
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

/// Kafka 3.6 split the first setting into the others, and Kafka 4 removed it.
const TIME_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIME_LIMITS: [&str; 2] = ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];
/// With these values of `message.format.version`, a topic gets records in format 0 or 1.
const OLD_FORMATS: [&str; 3] = ["0.8", "0.9", "0.10"];

#[derive(Default)]
pub(crate) struct TopicSettings {
    /// Those that the topic sets, or that differ from the built-in default or from that of Highwater's cluster.
    pub(crate) overrides: ConfigOverrides,
    /// The names of the other settings that both sides have.
    equal_to_defaults: BTreeSet<String>,
    /// Each is `name=value`.
    pub(crate) unsupported: Vec<String>,
}

impl TopicSettings {
    fn of(entries: Vec<DescribeConfigsResourceResult>, own_defaults: &ConfigOverrides) -> Self {
        let mut settings = Self::default();
        for DescribeConfigsResourceResult { name, value, config_source, .. } in modernized(entries) {
            let Some(value) = value.filter(|_| !OF_THE_CLUSTER.iter().any(|start| name.starts_with(start)))
            else {
                continue;
            };
            match Setting::named(&name).and_then(|setting| Some((setting, setting.canonical(&value).ok()?))) {
                Some((setting, value))
                    if config_source == SET_FOR_TOPIC
                        || value != setting.default
                        || own_defaults.get(&name).is_some_and(|own| *own != value) =>
                {
                    settings.overrides.insert(name, value);
                }
                Some(_) => _ = settings.equal_to_defaults.insert(name),
                None if config_source != DEFAULT => settings.unsupported.push(format!("{name}={value}")),
                _ => {}
            }
        }
        settings
    }

    /// Returns whether the topic takes Highwater's default for a setting, whatever Kafka has done.
    pub(crate) fn inherits(&self, name: &str) -> bool {
        !self.overrides.contains_key(name) && !self.equal_to_defaults.contains(name)
    }
}

/// Rewrites the settings of an older Kafka as Kafka 4 has them. Only an old record format remains, for a warning.
fn modernized(mut entries: Vec<DescribeConfigsResourceResult>) -> Vec<DescribeConfigsResourceResult> {
    entries.retain(|entry| {
        let value = entry.value.as_deref().unwrap_or_default();
        entry.name != "message.format.version" || OLD_FORMATS.iter().any(|old| value.starts_with(old))
    });
    let Some(difference) = entries.extract_if(.., |entry| entry.name == TIME_DIFFERENCE).next() else {
        return entries;
    };
    let unlimited = Some(i64::MAX.to_string());
    for name in TIME_LIMITS {
        // Where Kafka has all three, the old one stands in for each new one without a limit.
        entries.retain(|entry| entry.name != name || entry.value != unlimited);
        if entries.iter().all(|entry| entry.name != name) {
            entries.push(DescribeConfigsResourceResult { name: name.to_owned(), ..difference.clone() });
        }
    }
    entries
}

/// Returns for how many milliseconds Kafka keeps a tombstone, or `None` if the topic is not compacted.
pub(crate) fn tombstone_lifetime_ms(overrides: &ConfigOverrides) -> Option<i64> {
    let value = |name| overrides.get(name).map(String::as_str).or(Some(Setting::named(name)?.default));
    value("cleanup.policy")?.contains("compact").then(|| value("delete.retention.ms")?.parse().ok())?
}

/// Returns them in the order of the names.
pub(crate) async fn of_topics(
    kafka: &Kafka,
    names: &[String],
    own_defaults: &ConfigOverrides,
) -> Result<Vec<TopicSettings>, MoveError> {
    let mut described = BTreeMap::new();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let answer: DescribeConfigsResponse =
            kafka.call_any(Api::DescribeConfigs, &request(TOPIC, names)).await?;
        for result in answer.results {
            check(result.error_code, || format!("describe the settings of {}", result.resource_name))?;
            described.insert(result.resource_name, TopicSettings::of(result.configs, own_defaults));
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

/// Returns a warning if Highwater would refuse a transactional producer that Kafka accepts.
pub(crate) async fn shorter_transactions(kafka: &Kafka, admin: &Admin) -> Result<Option<String>, MoveError> {
    let name = TRANSACTION_TIMEOUT_MAX.name;
    let of_kafka = match of_a_broker(kafka).await {
        Ok(mut settings) => settings.remove(name).flatten().and_then(|value| value.parse().ok()),
        // A move needs no right to see a broker's settings.
        Err(error @ MoveError::Kafka { .. }) if !error.is_passing() => None,
        Err(error) => return Err(error),
    };
    let of_kafka = of_kafka.unwrap_or(DEFAULT_TRANSACTION_TIMEOUT_MAX_MS);
    let own = admin.cluster_settings().await?.into_iter().find(|setting| setting.name == name);
    Ok(own.and_then(|own| own.value.parse::<u32>().ok()).filter(|own| *own < of_kafka).map(|own| {
        format!(
            "Highwater would refuse producers whose transactions may last longer than {own} ms: to allow what Kafka \
             does, run `highwater cluster set {name}={of_kafka}`"
        )
    }))
}

fn request(resource_type: i8, names: &[String]) -> DescribeConfigsRequest {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type,
        resource_name: name.clone(),
        configuration_keys: None,
    };
    DescribeConfigsRequest { resources: names.iter().map(resource).collect(), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNLIMITED: &str = "9223372036854775807";
    const STATIC_OF_BROKER: i8 = 4;

    fn of(entries: &[(&str, &str)]) -> TopicSettings {
        let entry = |&(name, value): &(&str, &str)| DescribeConfigsResourceResult {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            config_source: STATIC_OF_BROKER,
            ..Default::default()
        };
        TopicSettings::of(entries.iter().map(entry).collect(), &ConfigOverrides::new())
    }

    #[test]
    fn a_topic_accepts_the_timestamps_that_an_older_kafka_did() {
        let [before, after] = TIME_LIMITS;
        let cases: [(&[_], _); 4] = [
            (&[(TIME_DIFFERENCE, UNLIMITED)], [None, Some(UNLIMITED)]),
            (&[(TIME_DIFFERENCE, "60000")], [Some("60000"), Some("60000")]),
            (&[(before, "5"), (TIME_DIFFERENCE, "60000"), (after, UNLIMITED)], [Some("5"), Some("60000")]),
            (&[(before, UNLIMITED), (after, "3600000")], [None, None]),
        ];
        for (entries, expected) in cases {
            let TopicSettings { overrides, unsupported, .. } = of(entries);
            assert_eq!(
                TIME_LIMITS.map(|name| overrides.get(name).map(String::as_str)),
                expected,
                "{entries:?}"
            );
            assert_eq!(unsupported, [""; 0]);
        }
    }

    #[test]
    fn only_a_record_format_that_cannot_move_is_reported() {
        for (version, is_reported) in [("0.10.2-IV0", true), ("0.11.0", false), ("2.6-IV0", false)] {
            let settings = of(&[("message.format.version", version)]);
            assert_eq!(!settings.unsupported.is_empty(), is_reported, "{version}");
        }
    }
}
