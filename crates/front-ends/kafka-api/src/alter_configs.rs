//! `AlterConfigs` and `IncrementalAlterConfigs`: change the settings of topics, nodes and groups.

use std::collections::BTreeSet;

use highwater_gateway::{AlterTopic, SettingChanges, TopicRef, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::{alter_configs as full, incremental_alter_configs as incremental};
use highwater_types::ConfigOverrides;
use highwater_types::dynamic_settings::CLUSTER_SETTINGS;
use highwater_types::topic_config::{
    DELETION_PROTECTION, KEYED, SCHEMA_SETTINGS, Setting, setting_of_broker_name,
};

use crate::config_entry::is_list;
use crate::describe_configs::resource_type;
use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, duplicate, outcome};

impl Handler {
    /// Replaces all settings that were changed for the given resources.
    pub(crate) async fn alter_configs(
        &self,
        call: &Call,
        request: full::AlterConfigsRequest,
    ) -> full::AlterConfigsResponse {
        let refreshed = self.refresh_before(request.resources.len()).await;
        let mut seen = BTreeSet::new();
        let mut responses = Vec::with_capacity(request.resources.len());
        for resource in request.resources {
            let full::AlterConfigsResource { resource_type, resource_name, configs } = resource;
            let altered = match (&refreshed, seen.insert((resource_type, resource_name.clone()))) {
                (Err(rejection), _) => Err(rejection.clone()),
                (Ok(()), true) => {
                    let plan = |overrides: &ConfigOverrides| replace(overrides, configs);
                    self.alter(call, resource_type, &resource_name, request.validate_only, plan).await
                }
                (Ok(()), false) => Err(duplicate()),
            };
            let (error_code, error_message) = outcome(altered);
            responses.push(full::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type,
                resource_name,
            });
        }
        full::AlterConfigsResponse { responses, ..Default::default() }
    }

    /// Changes individual settings.
    pub(crate) async fn incremental_alter_configs(
        &self,
        call: &Call,
        request: incremental::IncrementalAlterConfigsRequest,
    ) -> incremental::IncrementalAlterConfigsResponse {
        let refreshed = self.refresh_before(request.resources.len()).await;
        let mut seen = BTreeSet::new();
        let mut responses = Vec::with_capacity(request.resources.len());
        for resource in request.resources {
            let incremental::AlterConfigsResource { resource_type, resource_name, configs } = resource;
            let altered = match (&refreshed, seen.insert((resource_type, resource_name.clone()))) {
                (Err(rejection), _) => Err(rejection.clone()),
                (Ok(()), true) => {
                    let plan = |overrides: &ConfigOverrides| change(overrides, configs);
                    self.alter(call, resource_type, &resource_name, request.validate_only, plan).await
                }
                (Ok(()), false) => Err(duplicate()),
            };
            let (error_code, error_message) = outcome(altered);
            responses.push(incremental::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type,
                resource_name,
            });
        }
        incremental::IncrementalAlterConfigsResponse { responses, ..Default::default() }
    }

    /// Brings this node's metadata up to date, unless the request changes no resources. Most changes depend on the current
    /// settings. Clients send these requests to any node, even if another one has changed the settings a moment ago.
    async fn refresh_before(&self, resources: usize) -> Result<(), Rejection> {
        match resources {
            0 => Ok(()),
            _ => Ok(self.gateway.cluster().refresh().await?),
        }
    }

    /// Changes the settings of a resource. `plan` derives the changes from the settings that were changed before.
    async fn alter(
        &self,
        call: &Call,
        resource_type: i8,
        name: &str,
        validate_only: bool,
        plan: impl FnOnce(&ConfigOverrides) -> Result<SettingChanges, Rejection>,
    ) -> Result<(), Rejection> {
        let grant = match resource_type {
            resource_type::TOPIC => {
                let grant = call.session.grant_change(to::AlterTopicSettings, name, validate_only)?;
                let topic = grant.describe()?;
                let SettingChanges { set, reset } = plan(&topic.configs)?;
                let validate_only = validate_only || (set.is_empty() && reset.is_empty());
                let topic = TopicRef { name: topic.summary.name, id: Some(topic.summary.id) };
                let alter = AlterTopic { topic, set, reset, validate_only };
                return Ok(grant.alter(alter).await.map(drop)?);
            }
            resource_type::GROUP => {
                let grant = call.session.grant_change(to::AlterGroupSettings, name, validate_only)?;
                let changes = plan(&grant.settings()?)?;
                if changes != SettingChanges::default() {
                    grant.alter_settings(changes, validate_only).await?;
                }
                return Ok(());
            }
            _ => call.cluster(to::AlterClusterSettings)?,
        };
        let reason = match resource_type {
            resource_type::NODE => return self.alter_node(&grant, name, validate_only, plan).await,
            resource_type::NODE_LOGGER => "log levels are set when the node starts",
            resource_type::CLIENT_METRICS => "subscriptions to client metrics are not supported",
            _ => return Err(Rejection::new(Kafka::InvalidRequest, "there are no resources of this type")),
        };
        match plan(&ConfigOverrides::new())? {
            nothing if nothing == SettingChanges::default() => Ok(()),
            _ => Err(Rejection::new(Kafka::InvalidRequest, reason)),
        }
    }
}

/// Returns the changes that replace all overrides with `configs`. Kafka's tools know nothing of Highwater's own
/// settings, so omitting one does not ask for its removal.
fn replace(
    overrides: &ConfigOverrides,
    configs: Vec<full::AlterableConfig>,
) -> Result<SettingChanges, Rejection> {
    let mut set = ConfigOverrides::new();
    for full::AlterableConfig { name, value } in configs {
        let value = value.ok_or_else(|| without_value(&name))?;
        set.insert(name, value);
    }
    let reset = overrides.keys().filter(|name| !set.contains_key(*name) && !is_own(name)).cloned().collect();
    Ok(SettingChanges { set, reset })
}

/// Returns whether Kafka has no setting of this name.
fn is_own(name: &str) -> bool {
    [DELETION_PROTECTION, KEYED.name, "durability"].contains(&name)
        || SCHEMA_SETTINGS.iter().chain(CLUSTER_SETTINGS).any(|setting| setting.name == name)
}

/// Converts the requested operations into changes to the overrides.
fn change(
    overrides: &ConfigOverrides,
    configs: Vec<incremental::AlterableConfig>,
) -> Result<SettingChanges, Rejection> {
    let mut changes = SettingChanges::default();
    let mut seen = BTreeSet::new();
    for incremental::AlterableConfig { name, config_operation, value } in configs {
        if !seen.insert(name.clone()) {
            let message = format!("the request contains the setting '{name}' more than once");
            return Err(Rejection::new(Kafka::InvalidRequest, message));
        }
        let operation = Operation::parse(config_operation)?;
        if operation == Operation::Delete {
            // As in Kafka, it is not an error to delete a setting that was never set. Kafka's tools do so with
            // throttles.
            changes.reset.extend(Some(name).filter(|name| overrides.contains_key(name)));
            continue;
        }
        let value = value.ok_or_else(|| without_value(&name))?;
        let value = match operation {
            Operation::Set | Operation::Delete => value,
            Operation::Append | Operation::Subtract => edit_list(overrides, &name, &value, operation)?,
        };
        changes.set.insert(name, value);
    }
    Ok(changes)
}

/// Adds the entries in `value` to a list setting, or removes them from it. Returns the new list.
fn edit_list(
    overrides: &ConfigOverrides,
    name: &str,
    value: &str,
    operation: Operation,
) -> Result<String, Rejection> {
    let setting =
        Setting::named(name).or_else(|| setting_of_broker_name(name)).filter(|setting| is_list(setting));
    let Some(setting) = setting else {
        let message = format!("words can be added and removed only in lists, and '{name}' is none");
        return Err(Rejection::new(Kafka::InvalidConfig, message));
    };
    let current = overrides.get(name).map_or(setting.default, String::as_str);
    let given: Vec<&str> = value.split(',').map(str::trim).collect();
    let mut words: Vec<&str> = current.split(',').filter(|word| !given.contains(word)).collect();
    if operation == Operation::Append {
        words = current.split(',').collect();
        let new = given.into_iter().filter(|word| !current.split(',').any(|known| known == *word));
        words.extend(new);
    }
    words.retain(|word| !word.is_empty());
    Ok(words.join(","))
}

/// Type of change to a setting. The discriminants are the values in Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Operation {
    fn parse(operation: i8) -> Result<Self, Rejection> {
        match operation {
            0 => Ok(Self::Set),
            1 => Ok(Self::Delete),
            2 => Ok(Self::Append),
            3 => Ok(Self::Subtract),
            other => {
                let message = format!("there is no operation {other}");
                Err(Rejection::new(Kafka::InvalidRequest, message))
            }
        }
    }
}

fn without_value(name: &str) -> Rejection {
    Rejection::new(Kafka::InvalidRequest, format!("the setting '{name}' has no value"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_keeps_highwaters_own_settings_unless_it_names_them() {
        let names =
            ["deletion.protection", "keyed", "value.schema.validation", "backup.enable", "retention.ms"];
        let current = names.map(|name| (name.to_owned(), "1".to_owned())).into();
        let config = full::AlterableConfig { name: "keyed".to_owned(), value: Some("false".to_owned()) };
        let changes = replace(&current, vec![config]).expect("valid");
        assert_eq!((changes.set["keyed"].as_str(), changes.reset), ("false", vec!["retention.ms".to_owned()]));
    }

    fn overrides(pairs: &[(&str, &str)]) -> ConfigOverrides {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn operation(name: &str, config_operation: i8, value: Option<&str>) -> incremental::AlterableConfig {
        incremental::AlterableConfig {
            name: name.to_owned(),
            config_operation,
            value: value.map(str::to_owned),
        }
    }

    #[test]
    fn replacing_resets_every_override_that_the_request_lacks() {
        let config = full::AlterableConfig { name: "retention.ms".to_owned(), value: Some("2".to_owned()) };
        let current = overrides(&[("retention.ms", "1"), ("segment.ms", "1")]);
        let changes = replace(&current, vec![config]).expect("valid");
        assert_eq!(changes.set, overrides(&[("retention.ms", "2")]));
        assert_eq!(changes.reset, ["segment.ms"]);
    }

    #[test]
    fn words_are_added_to_and_removed_from_a_list() {
        let append = |current: &[(&str, &str)], words| {
            let changes = change(&overrides(current), vec![operation("cleanup.policy", 2, Some(words))]);
            changes.map(|changes| changes.set["cleanup.policy"].clone()).map_err(|error| error.code)
        };
        assert_eq!(append(&[], "compact").as_deref(), Ok("delete,compact"));
        assert_eq!(append(&[("cleanup.policy", "compact")], "compact").as_deref(), Ok("compact"));
        let subtract = vec![operation("cleanup.policy", 3, Some("delete"))];
        let changes = change(&overrides(&[("cleanup.policy", "compact,delete")]), subtract).expect("valid");
        assert_eq!(changes.set, overrides(&[("cleanup.policy", "compact")]));
        let rejected = change(&ConfigOverrides::new(), vec![operation("retention.ms", 2, Some("1"))]);
        assert_eq!(rejected.map_err(|error| error.code), Err(Kafka::InvalidConfig));
    }

    #[test]
    fn deleting_a_setting_without_an_override_changes_nothing() {
        let delete = vec![operation("leader.replication.throttled.replicas", 1, None)];
        assert_eq!(change(&ConfigOverrides::new(), delete).ok(), Some(SettingChanges::default()));
    }
}
