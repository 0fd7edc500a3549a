//! Runs a node inside a process: configuration, ports, startup and shutdown, health and metrics.
//!
//! ```text
//! TCP ─▶ listener ─┬─▶ grpc-api, kafka-api, amqp-api ─▶ queues, gateway ─▶ broker
//!                  └─▶ http (health, metrics)
//! ```
//!
//! This crate puts these parts together. It handles no request for records itself.

mod bootstrap;
mod cluster_client;
mod cluster_service;
mod config;
mod embedded;
mod error;
mod front_ends;
mod http;
mod listener;
mod memory_plan;
mod metrics;
mod node;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use highwater_broker::{Broker, KnownNodes};
use highwater_gateway::forward::Forwarding;
use highwater_listener::connection_limit::{Slots, limited};
use highwater_types::SystemRandom;
use tokio_util::sync::CancellationToken;

use self::front_ends::FrontEnds;
use self::memory_plan::MemoryPlan;

pub use self::config::{
    AMQP_PORT, FirstVoter, GRPC_PORT, HTTP_PORT, KAFKA_EXTERNAL_PORT, KAFKA_PORT, MANAGEMENT_PORT, NodeConfig,
    PEER_PORT, TlsConfig,
};
pub use self::embedded::EmbeddedNode;
pub use self::error::{NodeFailure, ShutdownError, StartError};
pub use self::listener::Listener;
pub use self::node::{
    BeforeReady, Node, NodeCertificates, NodeData, NodeEnvironment, StartOptions, check_definitions,
    load_certificates, open_bucket, open_restore_bucket,
};
pub use highwater_broker::FEATURE_LEVEL_OLDEST;
/// What a recovery appends to the log of a partition.
pub use highwater_broker::PartitionCommand;
pub use highwater_bucket::StorageUrl;
/// Functions and types for recovering the Raft groups of a stopped node.
pub use highwater_consensus::{
    ConsensusError, LogSummary, Member, make_sole_voter, put_in_doubt, summarize_log,
};
pub use highwater_gateway::access::OidcConfig;
pub use highwater_gateway::dial::Dial;
pub use highwater_listener::connection::ClientStream;
/// Certificates of a node.
pub use highwater_tls::{Authority, CredentialsError, Issued, PemSource, Reloaded};
/// Permissions of files with private keys.
pub use highwater_tls::{ExposedSecret, check_secret_file, contains_private_key};

/// Serves the gRPC API of a broker on the given connections until `stopping` is cancelled. To start a
/// complete node, use [`Node::start_with`].
///
/// # Errors
/// Returns an error if the gRPC services cannot be built. A broken connection is not an error.
pub async fn serve_grpc<IO: ClientStream>(
    broker: Arc<Broker>,
    incoming: impl Stream<Item = io::Result<IO>> + Send,
    connections_max: usize,
    stopping: CancellationToken,
) -> Result<(), StartError> {
    let (cluster, node) = broker.cluster().identity();
    // The gRPC services use only the node id and the logging settings of this configuration.
    let config = NodeConfig { node, ..NodeConfig::local(PathBuf::new()) };
    let (bootstrap, _) = bootstrap::Bootstrap::new(&config, String::new(), &SystemRandom);
    bootstrap.set_stage(bootstrap::Stage::InCluster { cluster, founder: true, is_member: true });
    let forwarded_bytes = MemoryPlan::of(&config).forwarded_bytes;
    let forwarding =
        Forwarding::new(node, Arc::new(|endpoint| endpoint.connect_lazy()), KnownNodes::new(), forwarded_bytes);
    let grpc = FrontEnds::new(broker, forwarding, Default::default(), &config, None, stopping)
        .grpc(bootstrap, None)
        .await?;
    let incoming = incoming.map(|accepted| accepted.map(|io| Box::new(io) as Box<dyn ClientStream>));
    let incoming = limited(incoming, Slots::new(connections_max), CancellationToken::new());
    if let Err(error) = grpc.serve(incoming.boxed()).await {
        tracing::warn!(%error, "the gRPC listener ended with an error");
    }
    Ok(())
}
