//! The `GroupService`: the API for consumer groups.

use highwater_gateway::convert::broker_error::status;
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::v1;
use highwater_proto::v1::group_service_server::GroupService;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use crate::Api;
use crate::commit_stream::{self, ANSWERS_WAITING_MAX};
use crate::response_stream::heartbeats::Heartbeats;
use crate::response_stream::{ResponseSender, ResponseStream};

#[highwater_macros::grpc_service(
    reset_offsets,
    delete_offsets,
    list_groups,
    describe_group,
    delete_group,
    remove_group_member
)]
impl GroupService for Api {
    type CommitStreamStream = ResponseStream<v1::CommitStreamResponse>;

    async fn join_group(
        &self,
        request: Request<v1::JoinGroupRequest>,
    ) -> Result<Response<v1::JoinGroupResponse>, Status> {
        let host = ConnectionInfo::of(&request).and_then(|connection| connection.peer);
        self.session(&request).join_group(host, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        self.session(&request).heartbeat(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn leave_group(
        &self,
        request: Request<v1::LeaveGroupRequest>,
    ) -> Result<Response<v1::LeaveGroupResponse>, Status> {
        self.session(&request).leave_group(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        self.session(&request).commit_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn commit_stream(
        &self,
        request: Request<Streaming<v1::CommitStreamRequest>>,
    ) -> Result<Response<ResponseStream<v1::CommitStreamResponse>>, Status> {
        let connection = ConnectionInfo::of(&request);
        let (responses, response) =
            ResponseSender::open(ANSWERS_WAITING_MAX, self.outbound.clone(), connection);
        let response = Heartbeats::on_request(&request).add_to(response);
        let (session, stopping) = (self.session(&request), self.stopping.clone());
        tokio::spawn(
            commit_stream::serve(session, request.into_inner(), responses, stopping).in_current_span(),
        );
        Ok(response)
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        self.session(&request).fetch_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }
}
