//! `FindCoordinator`: finds the node that coordinates a consumer group or a transactional id.

use futures_util::future::join_all;
use highwater_gateway::to;
use highwater_kafka_wire::ErrorCode as Kafka;
use highwater_kafka_wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use highwater_types::NodeId;

use crate::handler::{Call, Handler};
use crate::rejection::Rejection;

/// Key type of consumer groups.
const GROUP: i8 = 0;
/// Key type of transactional ids.
const TRANSACTION: i8 = 1;
/// First version in which one request can contain several keys.
const BATCHED_SINCE: i16 = 4;

impl Handler {
    pub(crate) async fn find_coordinator(
        &self,
        call: &Call,
        request: FindCoordinatorRequest,
    ) -> FindCoordinatorResponse {
        let key_type = request.key_type;
        if call.version.number >= BATCHED_SINCE {
            let found = request.coordinator_keys.into_iter().map(|key| self.coordinator(call, key_type, key));
            return FindCoordinatorResponse { coordinators: join_all(found).await, ..Default::default() };
        }
        let found = self.coordinator(call, key_type, request.key).await;
        FindCoordinatorResponse {
            error_code: found.error_code,
            error_message: found.error_message,
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..Default::default()
        }
    }

    async fn coordinator(&self, call: &Call, key_type: i8, key: String) -> Coordinator {
        let found = match key_type {
            GROUP => self.group_coordinator(call, &key).await,
            TRANSACTION => self.transaction_coordinator(call, &key).await,
            other => Err(Rejection::new(
                Kafka::InvalidRequest,
                format!("coordinators of type {other} are not supported"),
            )),
        };
        match found {
            Ok(coordinator) => Coordinator { key, ..coordinator },
            Err(Rejection { code, message }) => Coordinator {
                key,
                node_id: -1,
                port: -1,
                error_code: code.code(),
                error_message: Some(message),
                ..Default::default()
            },
        }
    }

    async fn group_coordinator(&self, call: &Call, group: &str) -> Result<Coordinator, Rejection> {
        let (grant, _) = call.group(to::DescribeGroup, group)?;
        self.coordinator_at(call, grant.coordinator().await.map_err(Rejection::of_group)?, group)
    }

    async fn transaction_coordinator(&self, call: &Call, id: &str) -> Result<Coordinator, Rejection> {
        let node = async { call.session.grant(to::DescribeTransaction, id)?.coordinator().await };
        self.coordinator_at(call, node.await.map_err(Rejection::of_group)?, id)
    }

    fn coordinator_at(&self, call: &Call, node: NodeId, key: &str) -> Result<Coordinator, Rejection> {
        // Clients connect only to nodes that are listed in the `Metadata` response.
        let broker = self.kafka_broker(node).map(|broker| broker.reached_at(call.local)).ok_or_else(|| {
            let message = format!("node {node} coordinates '{key}'; it is dead or has no Kafka listener");
            Rejection::new(Kafka::CoordinatorNotAvailable, message)
        })?;
        Ok(Coordinator {
            node_id: self.options.ids.broker(broker.node),
            host: broker.host,
            port: i32::from(broker.port),
            ..Default::default()
        })
    }
}
