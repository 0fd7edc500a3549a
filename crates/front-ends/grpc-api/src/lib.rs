//! The front end for gRPC: the public API, server reflection and health checks.
//!
//! This crate translates calls for a session, and limits the resources available to clients. It never makes decisions about
//! data. The node passes in the services for other nodes, which share the server and its layers.

mod admin_calls;
mod call_layer;
mod commit_stream;
mod date_header;
mod forward_service;
mod group_service;
mod health;
mod log_service;
mod login_layer;
mod multiplex_service;
mod multiplexed_calls;
mod queue_service;
mod record_service;
mod response_stream;
pub mod starting_node;
mod subscribe;
mod transaction_service;
mod work_service;

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use highwater_gateway::access::{Principal, Rights};
use highwater_gateway::forward::Origin;
use highwater_gateway::{Gateway, OutboundBudget, Session, grpc_server};
use highwater_listener::silent_clients::{FROZEN_AFTER, PING_AFTER};
use highwater_listener::{Budgets, ClientConnection};
use highwater_management::{Management, ManagementSession};
use highwater_monitor::Monitor;
use highwater_proto::DESCRIPTORS;
use highwater_proto::internal::v1::forward_service_server::ForwardServiceServer;
use highwater_proto::v1::access_service_server::AccessServiceServer;
use highwater_proto::v1::admin_service_server::AdminServiceServer;
use highwater_proto::v1::backup_service_server::BackupServiceServer;
use highwater_proto::v1::group_service_server::GroupServiceServer;
use highwater_proto::v1::log_service_server::LogServiceServer;
use highwater_proto::v1::monitor_service_server::MonitorServiceServer;
use highwater_proto::v1::multiplex_service_server::MultiplexServiceServer;
use highwater_proto::v1::queue_service_server::QueueServiceServer;
use highwater_proto::v1::rabbit_mq_service_server::RabbitMqServiceServer;
use highwater_proto::v1::record_service_server::RecordServiceServer;
use highwater_proto::v1::schema_service_server::SchemaServiceServer;
use highwater_proto::v1::transaction_service_server::TransactionServiceServer;
use highwater_proto::v1::work_service_server::WorkServiceServer;
use highwater_queues::QueueEngine;
use highwater_readers::{ReadSession, Readers};
use highwater_registry::Registry;
use highwater_types::limits;
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::Router;
use tower_layer::{Identity, Layer as _, Stack};
use tower_service::Service as _;

use self::call_layer::{CallLayer, CallService};
use self::date_header::DateLayer;
use self::login_layer::LoginLayer;

pub use self::call_layer::{CallStats, EndCall};
pub use self::login_layer::StartingNode;

/// HTTP/2 flow-control window of a stream: the amount of data that a client can send before the node reads any
/// of it. Unread data does not count toward the inbound budget, so the window should be small. But a call can send only
/// this much in each round trip, which makes 100 MB/s at 20 ms.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// HTTP/2 flow-control window of a connection.
///
/// The size also limits how many small frames can be unread. For each unread frame shorter than 256 bytes, the
/// HTTP/2 library adds the missing bytes to a total. It closes the connection if the total exceeds half of this
/// window. With 32 MiB, a client can fill a stream's window with frames of only 29 bytes and still stay
/// connected while the handler waits, for example during an election. Frames that arrive faster than the node
/// reads them are merged before the library counts them; see `join_data_frames.rs` in the `listener` crate.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// Maximum size of a request's headers in bytes.
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;
/// Maximum number of streams that a client can open and reset before the node has accepted them. Exceeding this
/// limit closes the connection.
const PENDING_RESETS_MAX: usize = 64;
/// Maximum size of a health check request in bytes. Health checks need no login, so they must not occupy much memory.
const HEALTH_CHECK_BYTES_MAX: usize = 1 << 10;

/// Layers of the gRPC server, from innermost to outermost. The server adds them in reverse order.
type Layers = Stack<LoginLayer, Stack<CallLayer, Stack<DateLayer, Identity>>>;

/// A gRPC server that is not serving yet.
pub struct Grpc {
    router: Router<Layers>,
    in_process: CallService<Routes>,
    stopping: CancellationToken,
}

/// The parts of a node that execute calls.
pub struct Backends {
    /// For topics, groups and the cluster.
    pub gateway: Gateway,
    /// For reading topics.
    pub readers: Readers,
    /// For queues.
    pub engine: QueueEngine,
    /// For virtual hosts and definitions.
    pub management: Management,
    /// For the unanswered calls on the clients' multiplexed streams.
    pub multiplexed: highwater_gateway::ByteBudget,
    /// For schemas.
    pub registry: Registry,
    /// For recent metrics and connections.
    pub monitor: Arc<Monitor>,
    /// `None` if the console is off.
    pub console_url: Option<Arc<str>>,
}

/// Implements the services of the public API. Clones share the state.
#[derive(Clone)]
struct Api {
    gateway: Gateway,
    readers: Readers,
    engine: QueueEngine,
    management: Management,
    registry: Registry,
    monitor: Arc<Monitor>,
    console_url: Option<Arc<str>>,
    /// Memory budget for responses that clients have not received yet.
    outbound: OutboundBudget,
    multiplexed: highwater_gateway::ByteBudget,
    calls: Arc<CallStats>,
    stopping: CancellationToken,
}

impl Api {
    fn add_services(&self, routes: Routes) -> Routes {
        routes
            .add_service(grpc_server!(LogServiceServer, self.clone()))
            .add_service(grpc_server!(RecordServiceServer, self.clone()))
            .add_service(grpc_server!(MultiplexServiceServer, self.clone()))
            .add_service(grpc_server!(GroupServiceServer, self.clone()))
            .add_service(grpc_server!(QueueServiceServer, self.clone()))
            .add_service(grpc_server!(RabbitMqServiceServer, self.admin_calls::<ManagementSession>()))
            .add_service(grpc_server!(WorkServiceServer, self.clone()))
            .add_service(grpc_server!(MonitorServiceServer, self.admin_calls::<Monitor>()))
            .add_service(grpc_server!(TransactionServiceServer, self.clone()))
            .add_service(grpc_server!(SchemaServiceServer, self.admin_calls::<Registry>()))
            .add_service(grpc_server!(BackupServiceServer, self.admin_calls::<Gateway>()))
            .add_service(grpc_server!(AccessServiceServer, self.admin_calls::<Gateway>()))
            .add_service(grpc_server!(AdminServiceServer, self.admin_calls::<Gateway>()))
    }

    /// Opens a session for the sender of a call, whom the login layer has identified.
    fn session<T>(&self, request: &Request<T>) -> Session {
        let rights = request.extensions().get::<Rights>().cloned();
        let rights = rights.unwrap_or_else(|| self.gateway.access().rights(Principal::Nobody, None));
        self.gateway.session(rights, Origin::of(request))
    }

    fn read_session<T>(&self, request: &Request<T>) -> ReadSession {
        self.readers.session(self.session(request))
    }
}

impl Grpc {
    /// Adds the public services to `for_nodes`. Cancelling `stopping` ends their streams.
    pub fn build(
        Backends { gateway, readers, engine, management, registry, monitor, console_url, multiplexed }: Backends,
        for_nodes: Routes,
        budgets: Budgets,
        calls: Arc<CallStats>,
        stopping: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, tonic_reflection::server::Error>> {
        Box::pin(async move {
            let reflection = || {
                tonic_reflection::server::Builder::configure()
                    .register_encoded_file_descriptor_set(DESCRIPTORS)
                    .register_encoded_file_descriptor_set(highwater_proto::ERROR_DESCRIPTORS)
                    .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            };
            // Python's gRPC tools, and older tools in other languages, support only v1alpha.
            let (reflection, older_reflection) = (reflection().build_v1()?, reflection().build_v1alpha()?);
            let (reporter, health) = tonic_health::server::health_reporter();
            let health = health.max_decoding_message_size(HEALTH_CHECK_BYTES_MAX);
            let stopped = health::start(reporter, gateway.clone(), stopping.clone()).await;

            let (outbound, access) = (budgets.outbound.clone(), gateway.access().clone());
            let api = Api {
                gateway,
                readers,
                engine,
                management,
                registry,
                monitor,
                console_url,
                outbound,
                multiplexed,
                calls: Arc::clone(&calls),
                stopping: stopping.clone(),
            };
            let calls = CallLayer::new(calls, budgets, stopped);
            let in_process = calls.layer(api.add_services(Routes::default()).prepare());
            let router = Server::builder()
                .max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX)
                .max_frame_size(limits::HTTP2_FRAME_BYTES)
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .http2_keepalive_interval(Some(PING_AFTER))
                // The connection itself decides earlier whether its client is gone.
                .http2_keepalive_timeout(Some(FROZEN_AFTER))
                .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
                .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
                .layer(DateLayer::new(Arc::clone(api.gateway.clock())))
                .layer(calls)
                .layer(LoginLayer { login: access.login(), access: Some(access) })
                .add_routes(api.add_services(for_nodes))
                .add_service(grpc_server!(ForwardServiceServer, api.clone()))
                .add_service(reflection)
                .add_service(older_reflection)
                .add_service(health);
            Ok(Self { router, in_process, stopping })
        })
    }

    /// Returns a function that calls the public services without a connection. It checks no login, so a request must
    /// have the sender's [`Rights`] in its extensions.
    pub fn in_process(
        &self,
    ) -> impl Fn(http::Request<Body>) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> + use<>
    {
        let services = self.in_process.clone();
        move |request| services.clone().call(request)
    }

    /// Returns a function that counts and logs work on a session as if it were the given call.
    pub fn tracker(&self) -> impl Fn(http::Request<Body>) -> EndCall + use<> {
        let services = self.in_process.clone();
        move |request| services.track(&request)
    }

    /// Serves connections until the node shuts down. Calls in progress are completed.
    pub fn serve(
        self,
        incoming: BoxStream<'_, io::Result<ClientConnection>>,
    ) -> BoxFuture<'_, Result<(), tonic::transport::Error>> {
        Box::pin(async move {
            let stopping = self.stopping;
            let stops = stopping.clone().cancelled_owned();
            let incoming = incoming.map_ok(|connection| connection.pinged().silent_until(stopping.clone()));
            self.router.serve_with_incoming_shutdown(incoming, stops).await
        })
    }
}
