//! `ListConfigResources`: lists the resources that have a configuration. These are topics, nodes, and groups with
//! settings of their own.

use highwater_gateway::{SettingsScope, to};
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::describe_configs::resource_type;
use crate::handler::{Call, Handler};

/// Types of resources that a client can ask for.
const KNOWN_TYPES: [i8; 5] = [
    resource_type::TOPIC,
    resource_type::NODE,
    resource_type::NODE_LOGGER,
    resource_type::CLIENT_METRICS,
    resource_type::GROUP,
];

impl Handler {
    pub(crate) fn list_config_resources(
        &self,
        call: &Call,

        request: &ListConfigResourcesRequest,
    ) -> ListConfigResourcesResponse {
        let grant = match call.cluster(to::DescribeClusterSettings) {
            Ok(grant) => grant,
            Err(denied) => {
                return ListConfigResourcesResponse { error_code: denied.code.code(), ..Default::default() };
            }
        };
        let asked = match request.resource_types.as_slice() {
            // The first version lists only subscriptions to client metrics, and there are none.
            [] if call.version.number == 0 => &[resource_type::CLIENT_METRICS],
            [] => KNOWN_TYPES.as_slice(),
            asked => asked,
        };
        if asked.iter().any(|asked| !KNOWN_TYPES.contains(asked)) {
            let error_code = Kafka::UnsupportedVersion.code();
            return ListConfigResourcesResponse { error_code, ..Default::default() };
        }
        let mut config_resources = Vec::new();
        if asked.contains(&resource_type::TOPIC) {
            let names = grant.topic_names();
            config_resources.extend(names.iter().map(|name| resource(name.as_str(), resource_type::TOPIC)));
        }
        if asked.contains(&resource_type::NODE) {
            let nodes = self.kafka_brokers();
            let brokers = nodes.iter().map(|broker| self.options.ids.broker(broker.node));
            config_resources.extend(brokers.map(|id| resource(&id.to_string(), resource_type::NODE)));
        }
        if asked.contains(&resource_type::GROUP) {
            let settings = grant.settings();
            let groups = settings.iter().filter_map(|(scope, _)| match scope {
                SettingsScope::Group(name) => Some(resource(name, resource_type::GROUP)),
                SettingsScope::Cluster | SettingsScope::Node(_) => None,
            });
            config_resources.extend(groups);
        }
        ListConfigResourcesResponse { config_resources, ..Default::default() }
    }
}

fn resource(name: &str, resource_type: i8) -> ConfigResource {
    ConfigResource { resource_name: name.to_owned(), resource_type }
}
