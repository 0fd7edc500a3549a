//! The `WorkService`: lends the messages of queues to workers.

use highwater_gateway::convert::broker_error::status;
use highwater_listener::connection::ConnectionInfo;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_proto::v1;
use highwater_proto::v1::work_service_server::WorkService;
use prost::Message as _;
use tonic::{Request, Response, Status};

use crate::Api;
use crate::call_layer::{OutboundPermits, record_topic};
use crate::queue_service::in_host;

#[highwater_macros::grpc_service]
impl WorkService for Api {
    async fn take(&self, request: Request<v1::TakeRequest>) -> Result<Response<v1::TakeResponse>, Status> {
        record_topic(&request.get_ref().queue);
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        let connection = ConnectionInfo::of(&request);
        let client = connection.as_ref().and_then(|connection| connection.peer);
        let taken =
            queues.take_leased(request.into_inner(), client, self.outbound.clone()).await.map_err(status)?;
        let outbound = OutboundPermits::default();
        outbound.add(OutboundPermit::new(&self.outbound, taken.encoded_len(), connection.as_ref()));
        let mut response = Response::new(taken);
        response.extensions_mut().insert(outbound);
        Ok(response)
    }

    async fn extend(
        &self,
        request: Request<v1::ExtendRequest>,
    ) -> Result<Response<v1::ExtendResponse>, Status> {
        record_topic(&request.get_ref().queue);
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        queues.extend_leases(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        record_topic(&request.get_ref().queue);
        let queues = in_host(self.queues(&request), &request.get_ref().virtual_host).await?;
        queues.settle_leases(request.into_inner()).await.map(Response::new).map_err(status)
    }
}
