//! `DescribeConfigs`: shows the configuration of topics, of this node and of consumer groups.

use std::collections::BTreeSet;

use highwater_gateway::{SettingsRecords, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use highwater_types::limits::{GROUPS_WITH_SETTINGS_MAX, PARTITIONS_PER_CLUSTER_MAX};

use crate::config_entry::ConfigEntry;
use crate::handler::{Call, Handler};
use crate::rejection::{Rejection, duplicate};
use crate::topic_configs::topic_configs;

/// Types of resources with a configuration, as numbered by Kafka.
pub(crate) mod resource_type {
    pub(crate) const TOPIC: i8 = 2;
    pub(crate) const NODE: i8 = 4;
    pub(crate) const NODE_LOGGER: i8 = 8;
    pub(crate) const CLIENT_METRICS: i8 = 16;
    pub(crate) const GROUP: i8 = 32;
}

/// Maximum number of resources that one request can describe. Enough for all topics in the largest possible
/// cluster.
const CONFIG_RESOURCES_MAX: usize = PARTITIONS_PER_CLUSTER_MAX as usize;

impl Handler {
    pub(crate) fn describe_configs(
        &self,
        call: &Call,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let (synonyms, documentation) = (request.include_synonyms, request.include_documentation);
        // Describe each resource only once, even if the request repeats it. Otherwise, a small request could
        // cause a huge response.
        let (mut seen, mut groups) = (BTreeSet::new(), 0);
        let results = request.resources.into_iter().map(|resource| {
            let DescribeConfigsResource { resource_type, resource_name, configuration_keys } = resource;
            let is_new =
                seen.len() < CONFIG_RESOURCES_MAX && seen.insert((resource_type, resource_name.clone()));
            let is_group = resource_type == resource_type::GROUP;
            groups += usize::from(is_group);
            let described = match is_new {
                true if is_group && groups > GROUPS_WITH_SETTINGS_MAX => {
                    // Groups need not exist, so their number in the cluster does not limit the response.
                    let message = format!("a request can describe {GROUPS_WITH_SETTINGS_MAX} groups");
                    Err(Rejection::new(Kafka::InvalidRequest, message))
                }
                true => self.configs_of(call, resource_type, &resource_name),
                false => Err(duplicate()),
            };
            let (error_code, message, entries) = match described {
                Ok(entries) => (Kafka::None, String::new(), entries),
                Err(rejection) => (rejection.code, rejection.message, Vec::new()),
            };
            let keys = configuration_keys.unwrap_or_default();
            let is_asked = |entry: &ConfigEntry| keys.is_empty() || keys.iter().any(|key| key == entry.name);
            let configs = entries.into_iter().filter(is_asked);
            DescribeConfigsResult {
                error_code: error_code.code(),
                error_message: Some(message),
                resource_type,
                resource_name,
                configs: configs.map(|entry| entry.describe(synonyms, documentation)).collect(),
            }
        });
        DescribeConfigsResponse { results: results.collect(), ..Default::default() }
    }

    fn configs_of(&self, call: &Call, resource_type: i8, name: &str) -> Result<Vec<ConfigEntry>, Rejection> {
        match resource_type {
            resource_type::TOPIC => self.configs_of_topic(call, name),
            resource_type::GROUP => {
                Ok(self.configs_of_group(&call.session.grant(to::DescribeGroupSettings, name)?.settings()?))
            }
            _ => self.configs_of_cluster(
                &call.cluster(to::DescribeClusterSettings)?.settings(),
                resource_type,
                name,
            ),
        }
    }

    fn configs_of_cluster(
        &self,
        settings: &SettingsRecords,
        resource_type: i8,
        name: &str,
    ) -> Result<Vec<ConfigEntry>, Rejection> {
        match resource_type {
            resource_type::NODE => self.configs_of_node(settings, name),
            // There are no subscriptions to client metrics.
            resource_type::CLIENT_METRICS => Ok(Vec::new()),
            resource_type::NODE_LOGGER => {
                let message = "log levels are set when the node starts";
                Err(Rejection::new(Kafka::InvalidRequest, message))
            }
            other => {
                let message = format!("there are no resources of type {other}");
                Err(Rejection::new(Kafka::InvalidRequest, message))
            }
        }
    }

    fn configs_of_topic(&self, call: &Call, name: &str) -> Result<Vec<ConfigEntry>, Rejection> {
        match call.session.grant(to::DescribeTopicSettings, name)?.describe()? {
            topic if topic.summary.internal => {
                Err(Rejection::new(Kafka::UnknownTopicOrPartition, "the topic is for the cluster's own use"))
            }
            topic => Ok(topic_configs(&topic.configs, &topic.changed_defaults)),
        }
    }
}
