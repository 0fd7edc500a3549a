//! Asks the other nodes for their parts of a response. A node that does not answer leaves an error in its place,
//! because these responses matter most while a node is down.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_gateway::forward::{Origin, PooledClient};
use highwater_proto::v1::ErrorDetail;
use highwater_proto::v1::monitor_service_client::MonitorServiceClient;
use highwater_types::{ErrorCode, NodeId};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Monitor;

/// A node answers from its memory.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

type Call<Q, A> =
    fn(MonitorServiceClient<Channel>, Request<Q>) -> BoxFuture<'static, Result<Response<A>, Status>>;

impl Monitor {
    /// Asks with the node's own rights, so the caller must apply the client's. Asks nobody for a forwarded request.
    pub(crate) async fn ask_others<Q: Clone, A>(
        &self,
        origin: Origin,
        request: &Q,
        call: Call<Q, A>,
        errors: &mut Vec<ErrorDetail>,
    ) -> Vec<A> {
        if origin == Origin::Node {
            return Vec::new();
        }
        let nodes = self.broker.cluster().describe().map(|described| described.nodes).unwrap_or_default();
        let others = nodes.into_iter().filter(|(node, _)| *node != self.node());
        let asked: Vec<_> = others.map(|(node, _)| self.ask(node, request.clone(), call)).collect();
        let mut parts = Vec::new();
        for answer in join_all(asked).await {
            match answer {
                Ok(part) => parts.push(part),
                Err(why) => errors.push(ErrorDetail::new(ErrorCode::Unavailable, why)),
            }
        }
        parts
    }

    pub(crate) async fn ask<Q, A>(&self, node: NodeId, request: Q, call: Call<Q, A>) -> Result<A, String> {
        let missing = || format!("the part of node {node} is missing, because it does not answer");
        let pooled =
            self.broker.cluster().reachable_node(node).and_then(|other| self.forwarding.monitor(&other).ok());
        let PooledClient { client, slot: _slot } = pooled.ok_or_else(missing)?;
        match timeout(TIMEOUT, call(client, self.forwarding.request(request))).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            _ => Err(missing()),
        }
    }
}
