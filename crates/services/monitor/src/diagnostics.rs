//! `GetNodeDiagnostics`: what one node says about itself. Any node fetches it from the others.

use futures_util::future::BoxFuture;
use highwater_gateway::forward::Origin;
use highwater_gateway::{BrokerError, Session, to};
use highwater_proto::v1;
use highwater_types::{ErrorCode, NodeId};

use crate::Monitor;

pub(crate) type Source = dyn Fn() -> BoxFuture<'static, v1::GetNodeDiagnosticsResponse> + Send + Sync;

impl Monitor {
    /// Sets the function that collects this node's diagnostics.
    pub fn set_diagnostics(
        &self,
        source: impl Fn() -> BoxFuture<'static, v1::GetNodeDiagnosticsResponse> + Send + Sync + 'static,
    ) {
        self.diagnostics.get_or_init(|| Box::new(source));
    }

    /// Returns the diagnostics of a node.
    pub fn diagnostics(
        &self,
        session: Session,
        origin: Origin,
        request: v1::GetNodeDiagnosticsRequest,
    ) -> BoxFuture<'_, Result<v1::GetNodeDiagnosticsResponse, BrokerError>> {
        Box::pin(async move {
            session.rights().require(to::DescribeCluster, "GetNodeDiagnostics")?;
            session.rights().require(to::DescribeClusterSettings, "GetNodeDiagnostics")?;
            let (node, unavailable) =
                (NodeId(request.node_id), |why| BrokerError::new(ErrorCode::Unavailable, why));
            if node == self.node() {
                let source =
                    self.diagnostics.get().ok_or_else(|| unavailable(format!("node {node} is starting")))?;
                return Ok(source().await);
            }
            if origin == Origin::Node || !self.broker.cluster().has_node(node) {
                return Err(BrokerError::invalid_request(format!("there is no node {node}")));
            }
            let asked = self.ask(node, request);
            asked.await.map_err(unavailable)
        })
    }
}
