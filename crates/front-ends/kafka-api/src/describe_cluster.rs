//! `DescribeCluster`: the nodes of the cluster.

use highwater_access::Resource;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use crate::authorized_operations as operations;
use crate::handler::{Call, Handler};

/// Endpoint type of brokers, to which clients usually connect.
const BROKERS: i8 = 1;
/// Endpoint type of nodes that only store metadata. Highwater has no such nodes, because every node is both a
/// broker and a controller.
const CONTROLLERS: i8 = 2;

impl Handler {
    pub(crate) fn describe_cluster(
        &self,
        call: &Call,
        request: &DescribeClusterRequest,
    ) -> DescribeClusterResponse {
        let failed = |code: Kafka, message: &str| DescribeClusterResponse {
            error_code: code.code(),
            error_message: Some(message.to_owned()),
            ..Default::default()
        };
        match request.endpoint_type {
            BROKERS => {}
            CONTROLLERS => {
                let message = "this address is for clients; there are no separate controllers";
                return failed(Kafka::MismatchedEndpointType, message);
            }
            _ => return failed(Kafka::UnsupportedEndpointType, "there are no nodes of this type"),
        }
        let cluster = self.gateway.cluster();
        let brokers = self.kafka_brokers_for(call).into_iter().map(|broker| DescribeClusterBroker {
            broker_id: self.options.ids.broker(broker.node),
            host: broker.host,
            port: i32::from(broker.port),
            rack: broker.rack,
            is_fenced: !cluster.is_reachable(broker.node),
        });
        let mut response = DescribeClusterResponse {
            cluster_id: cluster.identity().0.to_string(),
            controller_id: self.controller(),
            brokers: brokers.filter(|broker| request.include_fenced_brokers || !broker.is_fenced).collect(),
            ..Default::default()
        };
        if request.include_cluster_authorized_operations {
            response.cluster_authorized_operations = operations::allowed(call, Resource::CLUSTER);
        }
        response
    }
}
