//! The gRPC listener: the public API, calls between nodes, server reflection and health checks.
//!
//! This module translates requests for the broker and limits the resources available to clients. It never
//! makes decisions about data.

mod access_service;
mod admin_service;
pub(crate) mod authorize;
mod call_layer;
mod cluster_service;
mod commit_stream;
pub(crate) mod convert;
mod date_header;
pub(crate) mod delete_records;
mod describe_topics;
pub(crate) mod fetch;
pub(crate) mod forward;
mod group_service;
mod group_session;
pub(crate) mod groups;
pub(crate) mod list_offsets;
mod log_service;
mod login_layer;
mod meter;
pub(crate) mod produce;
pub(crate) mod produce_stream;
mod queue_service;
pub(crate) mod record_format;
mod response_stream;
mod share_group_service;
pub(crate) mod starting_node;
mod subscribe;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt as _};
use highwater_broker::{Broker, BrokerError, ByteBudget};
use highwater_proto::DESCRIPTORS;
use highwater_proto::internal::v1::cluster_service_server::ClusterServiceServer;
use highwater_proto::internal::v1::share_group_service_server::ShareGroupServiceServer;
use highwater_proto::v1::access_service_server::AccessServiceServer;
use highwater_proto::v1::admin_service_server::AdminServiceServer;
use highwater_proto::v1::group_service_server::GroupServiceServer;
use highwater_proto::v1::log_service_server::LogServiceServer;
use highwater_proto::v1::queue_service_server::QueueServiceServer;
use highwater_types::{ErrorCode, limits};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::server::NamedService as _;
use tonic::transport::Server;
use tonic::transport::server::Router;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower_layer::{Identity, Stack};

use self::access_service::AccessCalls;
use self::admin_service::Admin;
use self::call_layer::CallLayer;
pub(crate) use self::call_layer::CallStats;
use self::cluster_service::Cluster;
use self::date_header::DateLayer;
pub(crate) use self::forward::Forwarding;
pub(crate) use self::forward::Origin;
use self::group_service::GroupCalls;
pub(crate) use self::groups::Groups;
use self::log_service::Log;
use self::login_layer::LoginLayer;
use self::queue_service::QueueCalls;
use self::share_group_service::ShareGroups;
use crate::access::Access;
use crate::bootstrap::Bootstrap;
use crate::error::StartError;
use crate::listener::connection::{ClientStream, Connection};
use crate::listener::inbound_budget::InboundBudget;
use crate::listener::slow_readers::BudgetExhausted;
use crate::queues::QueueEngine;

/// Idle time before a keep-alive ping is sent. If a client vanishes without closing its connection, its messages return to
/// their queues after this time and the timeout: 15 seconds, like those of a node that vanishes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for the response to a keep-alive ping.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// HTTP/2 flow-control window of a stream: the amount of data that a client can send before the node reads any
/// of it. Unread data does not count toward the inbound budget, so the window is small.
const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// HTTP/2 flow-control window of a connection.
///
/// The size also limits how many small frames can be unread. For each unread frame shorter than 256 bytes, the
/// HTTP/2 library adds the missing bytes to a total. It closes the connection if the total exceeds half of this
/// window. With 8 MiB, a client can fill a stream's window with frames of only 29 bytes and still stay
/// connected while the handler waits, for example during an election. Frames that arrive faster than the node
/// reads them are merged before the library counts them; see `listener/connection/join_data_frames.rs`.
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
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
pub(crate) struct Grpc {
    router: Router<Layers>,
    stopping: CancellationToken,
    pub(crate) inbound: InboundBudget,
    pub(crate) outbound: ByteBudget,
}

impl Grpc {
    /// Builds all services. Cancelling `stopping` ends their streams.
    pub(crate) async fn build(
        broker: Arc<Broker>,
        bootstrap: Arc<Bootstrap>,
        forwarding: Forwarding,
        engine: QueueEngine,
        calls: Arc<CallStats>,
        access: Access,
        stopping: CancellationToken,
    ) -> Result<Self, StartError> {
        let reflection = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        // Python's gRPC tools, and older tools in other languages, support only v1alpha.
        let (reflection, older_reflection) = (reflection().build_v1()?, reflection().build_v1alpha()?);
        let (reporter, health) = tonic_health::server::health_reporter();
        let health = health.max_decoding_message_size(HEALTH_CHECK_BYTES_MAX);
        let serves = broker.cluster().read_only().is_none();
        report_health(&reporter, if serves { ServingStatus::Serving } else { ServingStatus::NotServing }).await;
        let stopped = CancellationToken::new();
        tokio::spawn(report_stop(reporter, stopping.clone(), stopped.clone()));

        let inbound = InboundBudget::new(limits::NODE_INBOUND_BYTES_MAX);
        let outbound = ByteBudget::new(limits::NODE_OUTBOUND_BYTES_MAX);
        let log = Log {
            broker: Arc::clone(&broker),
            access: access.clone(),
            forwarding: forwarding.clone(),
            outbound: outbound.clone(),
            stopping: stopping.clone(),
        };
        let log = LogServiceServer::new(log)
            .max_decoding_message_size(limits::GRPC_REQUEST_BYTES_MAX)
            .max_encoding_message_size(limits::GRPC_MESSAGE_BYTES_MAX);
        let groups = GroupCalls {
            broker: Arc::clone(&broker),
            access: access.clone(),
            forwarding: forwarding.clone(),
            outbound: outbound.clone(),
            stopping: stopping.clone(),
        };
        let groups = GroupServiceServer::new(groups)
            .max_decoding_message_size(limits::GRPC_REQUEST_BYTES_MAX)
            .max_encoding_message_size(limits::GRPC_MESSAGE_BYTES_MAX);
        let queues = QueueCalls {
            broker: Arc::clone(&broker),
            access: access.clone(),
            forwarding: forwarding.clone(),
            engine,
            outbound: outbound.clone(),
            stopping: stopping.clone(),
        };
        let queues = QueueServiceServer::new(queues)
            .max_decoding_message_size(limits::GRPC_REQUEST_BYTES_MAX)
            .max_encoding_message_size(limits::GRPC_MESSAGE_BYTES_MAX);
        let router = Server::builder()
            .max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX)
            .max_frame_size(limits::HTTP2_FRAME_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
            .layer(DateLayer::new(Arc::clone(broker.clock())))
            .layer(CallLayer::new(calls, inbound.clone(), stopped))
            .layer(LoginLayer { login: access.login(), access: Some(access.clone()) })
            .add_service(log)
            .add_service(groups)
            .add_service(queues)
            .add_service(ClusterServiceServer::new(Cluster {
                broker: Arc::clone(&broker),
                bootstrap,
                stopping: stopping.clone(),
            }))
            // A consumer lists all records that it holds when it joins a new coordinator.
            .add_service(
                ShareGroupServiceServer::new(ShareGroups(Arc::clone(&broker)))
                    .max_decoding_message_size(limits::GRPC_MESSAGE_BYTES_MAX),
            )
            .add_service(AccessServiceServer::new(AccessCalls {
                broker: Arc::clone(&broker),
                access: access.clone(),
            }))
            .add_service(AdminServiceServer::new(Admin { broker, access, forwarding }))
            .add_service(reflection)
            .add_service(older_reflection)
            .add_service(health);
        Ok(Self { router, stopping, inbound, outbound })
    }

    /// Serves connections until the node shuts down. Calls in progress are completed.
    pub(crate) async fn serve<IO: ClientStream>(
        self,
        incoming: impl Stream<Item = io::Result<Connection<IO>>> + Send,
    ) -> Result<(), tonic::transport::Error> {
        let stopping = self.stopping;
        let stops = stopping.clone().cancelled_owned();
        let incoming = incoming.map_ok(|connection| connection.silent_until(stopping.clone()));
        self.router.serve_with_incoming_shutdown(incoming, stops).await
    }
}

/// Services with a health status. The empty name represents the whole node.
const SERVICES: [&str; 6] = [
    "",
    AccessServiceServer::<AccessCalls>::NAME,
    LogServiceServer::<Log>::NAME,
    AdminServiceServer::<Admin>::NAME,
    GroupServiceServer::<GroupCalls>::NAME,
    QueueServiceServer::<QueueCalls>::NAME,
];

/// Sets the health of all services.
async fn report_health(reporter: &HealthReporter, health: ServingStatus) {
    for service in SERVICES {
        reporter.set_service_status(service, health).await;
    }
}

/// Notifies health watchers that the node is shutting down, then ends their streams.
async fn report_stop(reporter: HealthReporter, stopping: CancellationToken, stopped: CancellationToken) {
    stopping.cancelled().await;
    report_health(&reporter, ServingStatus::NotServing).await;
    stopped.cancel();
}

/// Returns the error for a response that does not fit into the node's outbound budget. Responses to slow
/// clients have used up the budget.
fn budget_exhausted(exhausted: BudgetExhausted) -> Status {
    let max = limits::NODE_OUTBOUND_BYTES_MAX;
    let message = format!(
        "a response of {} bytes does not fit into the {max} bytes that the node holds for slow clients; try \
         again later",
        exhausted.bytes
    );
    convert::broker_error::status(BrokerError::new(ErrorCode::Throttled, message))
}
