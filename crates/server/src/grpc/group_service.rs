//! The `GroupService`: the API for consumer groups. The calls are implemented in `groups` and
//! `group_session`.

use std::sync::Arc;

use highwater_access::Transfer;
use highwater_broker::{Broker, ByteBudget};
use highwater_proto::v1;
use highwater_proto::v1::group_service_server::GroupService;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument as _;

use super::commit_stream::{self, ANSWERS_WAITING_MAX};
use super::forward::{Forwarding, Origin};
use super::group_session::GroupSession;
use super::groups::Groups;
use super::response_stream::{PUSHES_WAITING_MAX, ResponseSender, ResponseStream};
use crate::access::Access;
use crate::grpc::call_layer::RequestAborted;
use crate::grpc::convert::broker_error::status;
use crate::listener::connection::ConnectionInfo;
use crate::quotas::Meter;

/// Implements the `GroupService`.
pub(crate) struct GroupCalls {
    pub(crate) broker: Arc<Broker>,
    pub(crate) access: Access,
    /// Forwards calls to group coordinators and partition leaders on other nodes.
    pub(crate) forwarding: Forwarding,
    /// Memory budget for responses that clients have not received yet.
    pub(crate) outbound: ByteBudget,
    pub(crate) stopping: CancellationToken,
}

impl GroupCalls {
    fn groups<T>(&self, request: &Request<T>) -> Groups {
        let rights = self.access.sender(request);
        Groups::new(Arc::clone(&self.broker), self.forwarding.clone(), Origin::of(request), rights)
    }
}

#[tonic::async_trait]
impl GroupService for GroupCalls {
    type GroupSessionStream = ResponseStream<v1::GroupSessionResponse>;
    type CommitStreamStream = ResponseStream<v1::CommitStreamResponse>;

    async fn group_session(
        &self,
        request: Request<Streaming<v1::GroupSessionRequest>>,
    ) -> Result<Response<Self::GroupSessionStream>, Status> {
        let connection = ConnectionInfo::of(&request);
        let host = connection.as_ref().and_then(|connection| connection.peer);
        let (responses, response) = ResponseSender::open(PUSHES_WAITING_MAX, self.outbound.clone(), connection);
        let session = GroupSession {
            broker: Arc::clone(&self.broker),
            forwarding: self.forwarding.on_behalf_of(&self.access.sender(&request)),
            groups: self.groups(&request),
            meter: Meter::of(&self.access, &request, Transfer::Consume),
            host,
            aborted: request.extensions().get::<RequestAborted>().cloned().unwrap_or_default(),
            requests: request.into_inner(),
            responses,
            stopping: self.stopping.clone(),
        };
        tokio::spawn(session.run().in_current_span());
        Ok(response)
    }

    async fn join_group(
        &self,
        request: Request<v1::JoinGroupRequest>,
    ) -> Result<Response<v1::JoinGroupResponse>, Status> {
        let host = ConnectionInfo::of(&request).and_then(|connection| connection.peer);
        let groups = self.groups(&request);
        groups.join(host, request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        let groups = self.groups(&request);
        groups.heartbeat(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn leave_group(
        &self,
        request: Request<v1::LeaveGroupRequest>,
    ) -> Result<Response<v1::LeaveGroupResponse>, Status> {
        let groups = self.groups(&request);
        groups.leave(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Result<Response<v1::CommitOffsetsResponse>, Status> {
        let groups = self.groups(&request);
        groups.commit(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn commit_stream(
        &self,
        request: Request<Streaming<v1::CommitStreamRequest>>,
    ) -> Result<Response<Self::CommitStreamStream>, Status> {
        let connection = ConnectionInfo::of(&request);
        let (responses, response) =
            ResponseSender::open(ANSWERS_WAITING_MAX, self.outbound.clone(), connection);
        let (groups, stopping) = (self.groups(&request), self.stopping.clone());
        tokio::spawn(commit_stream::serve(groups, request.into_inner(), responses, stopping).in_current_span());
        Ok(response)
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Result<Response<v1::FetchOffsetsResponse>, Status> {
        let groups = self.groups(&request);
        groups.fetch_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn reset_offsets(
        &self,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Result<Response<v1::ResetOffsetsResponse>, Status> {
        let groups = self.groups(&request);
        groups.reset_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn delete_offsets(
        &self,
        request: Request<v1::DeleteOffsetsRequest>,
    ) -> Result<Response<v1::DeleteOffsetsResponse>, Status> {
        let groups = self.groups(&request);
        groups.delete_offsets(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        self.access.admit(&request, &self.broker)?;
        let groups = self.groups(&request);
        Ok(Response::new(groups.list(request.into_inner()).await))
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        let groups = self.groups(&request);
        groups.describe(request.into_inner()).await.map(Response::new).map_err(status)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Result<Response<v1::DeleteGroupResponse>, Status> {
        let groups = self.groups(&request);
        groups.delete(request.into_inner()).await.map(Response::new).map_err(status)
    }
}
