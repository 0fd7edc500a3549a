//! `GetNodeDiagnostics`: what one node says about itself. Any node fetches it from the others.

use futures_util::future::BoxFuture;
use highwater_gateway::admin::{AdminCall, Call, Reply};
use highwater_gateway::forward::Origin;
use highwater_gateway::{BrokerError, to};
use highwater_proto::v1;
use highwater_types::{ErrorCode, NodeId};

use crate::Monitor;

pub(crate) type Source = dyn Fn() -> BoxFuture<'static, v1::GetNodeDiagnosticsResponse> + Send + Sync;

/// Returns the diagnostics of a node.
impl AdminCall<Monitor> for v1::GetNodeDiagnosticsRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right, Monitor>) -> Reply<Self> {
        let monitor = call.service;
        call.session.rights().require(to::DescribeClusterSettings, "GetNodeDiagnostics")?;
        let (node, unavailable) = (NodeId(self.node_id), |why| BrokerError::new(ErrorCode::Unavailable, why));
        if node == monitor.node() {
            let source =
                monitor.diagnostics.get().ok_or_else(|| unavailable(format!("node {node} is starting")))?;
            return Ok(source().await);
        }
        if call.session.origin() == Origin::Node || !monitor.broker.cluster().has_node(node) {
            return Err(BrokerError::invalid_request(format!("there is no node {node}")));
        }
        let asked = monitor.ask(node, self);
        asked.await.map_err(unavailable)
    }
}

impl Monitor {
    /// Sets the function that collects this node's diagnostics.
    pub fn set_diagnostics(
        &self,
        source: impl Fn() -> BoxFuture<'static, v1::GetNodeDiagnosticsResponse> + Send + Sync + 'static,
    ) {
        self.diagnostics.get_or_init(|| Box::new(source));
    }
}
