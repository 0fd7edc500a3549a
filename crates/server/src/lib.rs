//! Runs a node inside a process: configuration, listeners, startup and shutdown.
//!
//! ```text
//! TCP ─▶ listener ─▶ grpc, kafka, amqp ─▶ broker
//!                 └▶ http (health, metrics)
//! ```
//!
//! `listener` accepts connections and limits the memory that clients can use. It does not depend on any
//! protocol. Each protocol has its own module: `grpc`, `kafka`, `amqp` and `http`. These modules translate
//! requests and never make decisions about data.
//!
//! Invariant: everything that the node keeps in memory for a client has a named limit and a deadline. This
//! includes connections, streams, requests being received, requests in flight, and responses that the client
//! does not read.

mod access;
mod amqp;
mod bootstrap;
mod caller;
mod cluster_client;
mod config;
mod embedded;
mod error;
mod grpc;
mod http;
mod kafka;
mod listener;
mod metrics;
mod node;
mod queues;
mod quotas;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::Stream;
use highwater_broker::{Broker, KnownNodes};
use highwater_types::SystemRandom;
use tokio_util::sync::CancellationToken;

use crate::listener::connection_limit::{Slots, limited};

pub use cluster_client::Dial;
pub use config::{
    AMQP_PORT, FirstVoter, GRPC_PORT, HTTP_PORT, KAFKA_EXTERNAL_PORT, KAFKA_PORT, NodeConfig, OidcConfig,
    PEER_PORT, TlsConfig,
};
pub use embedded::EmbeddedNode;
pub use error::{NodeFailure, ShutdownError, StartError};
/// Functions and types for making a stopped node the sole voter of its Raft groups.
pub use highwater_consensus::{ConsensusError, LogSummary, Member, make_sole_voter, summarize_log};
/// Earlier names of [`LogSummary`] and [`summarize_log`], which released programs use.
pub use highwater_consensus::{LogSummary as Standing, summarize_log as standing};
/// Certificates of a node.
pub use highwater_tls::{Authority, CredentialsError, Issued, PemSource, Reloaded};
/// Permissions of files with private keys.
pub use highwater_tls::{ExposedSecret, check_secret_file, contains_private_key};
pub use listener::Listener;
pub use listener::connection::ClientStream;
/// Earlier name of [`NodeEnvironment`], which released programs use.
pub use node::NodeEnvironment as NodeParts;
pub use node::{Node, NodeData, NodeEnvironment, load_certificates};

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
    let forwarding =
        grpc::Forwarding::new(node, Arc::new(|endpoint| endpoint.connect_lazy()), KnownNodes::new());
    let (stats, access) = (
        grpc::CallStats::new(&config),
        access::Access::new(Arc::clone(&broker), access::Login::NotRequired, &config, stopping.clone()),
    );
    let engine = queues::QueueEngine::new(Arc::clone(&broker), forwarding.clone(), stopping.clone());
    let grpc = grpc::Grpc::build(broker, bootstrap, forwarding, engine, stats, access, stopping).await?;
    let incoming = limited(incoming, Slots::new(connections_max), CancellationToken::new());
    if let Err(error) = grpc.serve(incoming).await {
        tracing::warn!(%error, "the gRPC listener ended with an error");
    }
    Ok(())
}
