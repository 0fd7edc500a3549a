//! The gRPC server that a node runs while it is still starting. It responds to `Identify` requests and accepts
//! a cluster assignment. All other calls fail with `UNAVAILABLE` and instructions for the operator.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use highwater_gateway::BrokerError;
use highwater_gateway::access::Login;
use highwater_gateway::convert::broker_error::status;
use highwater_gateway::inbound_body::gzip;
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_listener::Incoming;
use highwater_proto::internal::v1::cluster_service_server::SERVICE_NAME;
use highwater_types::{Clock, limits};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tower_layer::Layer;
use tower_service::Service;

use crate::date_header::DateLayer;
use crate::login_layer::LoginLayer;
use crate::{HEADER_LIST_BYTES_MAX, HEALTH_CHECK_BYTES_MAX, PENDING_RESETS_MAX, health};

/// Returns the error for calls that require a fully started node.
pub type NotStarted = Arc<dyn Fn() -> BrokerError + Send + Sync>;

/// Serves connections until `stopping` is cancelled. Calls in progress are completed. `for_nodes` contains the
/// `ClusterService`.
pub fn serve(
    incoming: Incoming,
    for_nodes: Routes,
    not_started: NotStarted,
    clock: Arc<dyn Clock>,
    login: Login,
    stopping: CancellationToken,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    Box::pin(async move {
        let (reporter, health) = tonic_health::server::health_reporter();
        let health = health.max_decoding_message_size(HEALTH_CHECK_BYTES_MAX);
        health::report_all(&reporter, ServingStatus::NotServing).await;
        let stops = stopping.clone().cancelled_owned();
        let incoming = incoming.map_ok(|connection| connection.silent_until(stopping.clone()));
        Server::builder()
            .max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX)
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
            .layer(DateLayer::new(clock))
            .layer(LoginLayer { login, access: None })
            .layer(UnavailableLayer { not_started })
            .add_routes(for_nodes)
            .add_service(health)
            .serve_with_incoming_shutdown(incoming, stops)
            .await
    })
}

/// Rejects calls that require a fully started node.
#[derive(Clone)]
struct UnavailableLayer {
    not_started: NotStarted,
}

impl<S> Layer<S> for UnavailableLayer {
    type Service = Unavailable<S>;

    fn layer(&self, inner: S) -> Unavailable<S> {
        Unavailable { inner, not_started: Arc::clone(&self.not_started) }
    }
}

/// Service that [`UnavailableLayer`] wraps around the handlers.
#[derive(Clone)]
struct Unavailable<S> {
    inner: S,
    not_started: NotStarted,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for Unavailable<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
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
        if [SERVICE_NAME, "grpc.health.v1.Health"].contains(&service) {
            // Nodes do not compress, and health checks are too small to need a shared budget.
            let budget = InboundBudget::new(usize::MAX);
            return Box::pin(self.inner.call(gzip::decompressed(request, &budget, HEALTH_CHECK_BYTES_MAX)));
        }
        let answer = status((self.not_started)()).into_http();
        Box::pin(std::future::ready(Ok(answer)))
    }
}
