//! The `MonitorService`: recent metrics, lags, connections and diagnostics.

use highwater_gateway::convert::broker_error::status;
use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use highwater_proto::v1::monitor_service_server::MonitorService;
use tonic::{Request, Response, Status};

use crate::Api;

#[highwater_macros::grpc_service]
impl MonitorService for Api {
    async fn get_metric_history(
        &self,
        request: Request<v1::GetMetricHistoryRequest>,
    ) -> Result<Response<v1::GetMetricHistoryResponse>, Status> {
        let history = self.monitor.history(self.session(&request), Origin::of(&request), request.into_inner());
        history.await.map(Response::new).map_err(status)
    }

    async fn list_lags(
        &self,
        request: Request<v1::ListLagsRequest>,
    ) -> Result<Response<v1::ListLagsResponse>, Status> {
        let lags = self.monitor.lags(self.session(&request), Origin::of(&request), request.into_inner());
        Ok(Response::new(lags.await))
    }

    async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Result<Response<v1::ListConnectionsResponse>, Status> {
        let listed =
            self.monitor.connections(self.session(&request), Origin::of(&request), request.into_inner());
        listed.await.map(Response::new).map_err(status)
    }

    async fn get_node_diagnostics(
        &self,
        request: Request<v1::GetNodeDiagnosticsRequest>,
    ) -> Result<Response<v1::GetNodeDiagnosticsResponse>, Status> {
        let found =
            self.monitor.diagnostics(self.session(&request), Origin::of(&request), request.into_inner());
        found.await.map(Response::new).map_err(status)
    }
}
