//! Asks the other nodes for their parts of a response. A node that does not answer leaves an error in its place,
//! because these responses matter most while a node is down.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_gateway::forward::{Origin, Within};
use highwater_gateway::leader_calls::{Effect, LeaderCalls};
use highwater_proto::UnaryCall;
use highwater_proto::v1::ErrorDetail;
use highwater_types::{ErrorCode, NodeId};
use tokio::time::timeout;

use crate::Monitor;

/// A node answers from its memory.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

impl Monitor {
    /// Asks with the node's own rights, so the caller must apply the client's. Asks nobody for a forwarded request.
    pub(crate) async fn ask_others<Q: UnaryCall>(
        &self,
        origin: Origin,
        request: &Q,
        errors: &mut Vec<ErrorDetail>,
    ) -> Vec<Q::Response> {
        if origin == Origin::Node {
            return Vec::new();
        }
        let nodes = self.broker.cluster().describe().map(|described| described.nodes).unwrap_or_default();
        let others = nodes.into_iter().filter(|(node, _)| *node != self.node());
        let asked: Vec<_> = others.map(|(node, _)| self.ask(node, request.clone())).collect();
        let mut parts = Vec::new();
        for answer in join_all(asked).await {
            match answer {
                Ok(part) => parts.push(part),
                Err(why) => errors.push(ErrorDetail::new(ErrorCode::Unavailable, why)),
            }
        }
        parts
    }

    pub(crate) async fn ask<Q: UnaryCall>(&self, node: NodeId, request: Q) -> Result<Q::Response, String> {
        let missing = || format!("the part of node {node} is missing, because it does not answer");
        let other = self.broker.cluster().reachable_node(node).ok_or_else(missing)?;
        let call = self.forwarding.call(&other, Effect::Read, request, Within::work(TIMEOUT));
        let call = LeaderCalls::of_node(&self.broker, &self.forwarding).while_reachable(&other, call);
        timeout(TIMEOUT, call).await.ok().and_then(Result::ok).ok_or_else(missing)
    }
}
