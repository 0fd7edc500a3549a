//! The gRPC server that a node runs while it is still starting. It responds to `Identify` requests and accepts
//! a cluster assignment. All other calls fail with `UNAVAILABLE` and instructions for the operator.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::BoxStream;
use futures_util::{Stream, TryStreamExt as _};
use highwater_broker::BrokerError;
use highwater_proto::internal::v1;
use highwater_proto::internal::v1::cluster_service_server::{ClusterService, ClusterServiceServer};
use highwater_types::{Clock, ErrorCode, limits};
use tokio_util::sync::CancellationToken;
use tonic::server::NamedService as _;
use tonic::transport::Server;
use tonic::{Request, Response, Status};
use tonic_health::ServingStatus;
use tower_layer::Layer;
use tower_service::Service;

use super::cluster_service::{birth, identify};
use super::{HEADER_LIST_BYTES_MAX, HEALTH_CHECK_BYTES_MAX, PENDING_RESETS_MAX, report_health};
use crate::access::Login;
use crate::bootstrap::Bootstrap;
use crate::grpc::convert::broker_error::status;
use crate::grpc::date_header::DateLayer;
use crate::grpc::login_layer::LoginLayer;
use crate::listener::connection::{ClientStream, Connection};

/// Serves connections until `stopping` is cancelled. Calls in progress are completed.
pub(crate) async fn serve<IO: ClientStream>(
    incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    bootstrap: Arc<Bootstrap>,
    clock: Arc<dyn Clock>,
    login: Login,
    stopping: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    let (reporter, health) = tonic_health::server::health_reporter();
    let health = health.max_decoding_message_size(HEALTH_CHECK_BYTES_MAX);
    report_health(&reporter, ServingStatus::NotServing).await;
    let stops = stopping.clone().cancelled_owned();
    let incoming = incoming.map_ok(|connection| connection.silent_until(stopping.clone()));
    Server::builder()
        .max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX)
        .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .layer(DateLayer::new(clock))
        .layer(LoginLayer { login, access: None })
        .layer(UnavailableLayer { bootstrap: Arc::clone(&bootstrap) })
        .add_service(ClusterServiceServer::new(StartingNode { bootstrap }))
        .add_service(health)
        .serve_with_incoming_shutdown(incoming, stops)
        .await
}

/// Returns the status for calls that require a fully started node.
fn unavailable(bootstrap: &Bootstrap) -> Status {
    status(BrokerError::new(ErrorCode::Unavailable, bootstrap.unavailable_reason()))
}

/// Rejects calls that require a fully started node.
#[derive(Clone)]
struct UnavailableLayer {
    bootstrap: Arc<Bootstrap>,
}

impl<S> Layer<S> for UnavailableLayer {
    type Service = Unavailable<S>;

    fn layer(&self, inner: S) -> Unavailable<S> {
        Unavailable { inner, bootstrap: Arc::clone(&self.bootstrap) }
    }
}

/// Service that [`UnavailableLayer`] wraps around the handlers.
#[derive(Clone)]
struct Unavailable<S> {
    inner: S,
    bootstrap: Arc<Bootstrap>,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<http::Response<tonic::body::Body>, E>> + Send>>;

impl<S, Body> Service<http::Request<Body>> for Unavailable<S>
where
    S: Service<http::Request<Body>, Response = http::Response<tonic::body::Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Answer<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = request.uri().path().split('/').nth(1).unwrap_or_default();
        if [ClusterServiceServer::<StartingNode>::NAME, "grpc.health.v1.Health"].contains(&service) {
            return Box::pin(self.inner.call(request));
        }
        let answer = unavailable(&self.bootstrap).into_http();
        Box::pin(std::future::ready(Ok(answer)))
    }
}

/// The `ClusterService` that a starting node provides.
struct StartingNode {
    bootstrap: Arc<Bootstrap>,
}

#[tonic::async_trait]
impl ClusterService for StartingNode {
    async fn identify(
        &self,
        _request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::IdentifyResponse>, Status> {
        Ok(identify(&self.bootstrap))
    }

    async fn birth(&self, request: Request<v1::BirthRequest>) -> Result<Response<v1::BirthResponse>, Status> {
        birth(&self.bootstrap, request).await
    }

    async fn propose(
        &self,
        _request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    async fn spare_data(
        &self,
        _request: Request<v1::SpareDataRequest>,
    ) -> Result<Response<v1::SpareDataResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    async fn find_nodes(
        &self,
        _request: Request<v1::FindNodesRequest>,
    ) -> Result<Response<v1::FindNodesResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    async fn report_node(
        &self,
        _request: Request<v1::ReportNodeRequest>,
    ) -> Result<Response<v1::ReportNodeResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    async fn await_metadata(
        &self,
        _request: Request<v1::AwaitMetadataRequest>,
    ) -> Result<Response<v1::AwaitMetadataResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    async fn describe_metadata_quorum(
        &self,
        _request: Request<v1::DescribeMetadataQuorumRequest>,
    ) -> Result<Response<v1::DescribeMetadataQuorumResponse>, Status> {
        Err(unavailable(&self.bootstrap))
    }

    type FollowLeadersStream = BoxStream<'static, Result<v1::FollowLeadersResponse, Status>>;

    async fn follow_leaders(
        &self,
        _request: Request<v1::FollowLeadersRequest>,
    ) -> Result<Response<Self::FollowLeadersStream>, Status> {
        Err(unavailable(&self.bootstrap))
    }
}
