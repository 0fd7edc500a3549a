//! A node from startup to shutdown: its data directory, broker and listeners.
//!
//! A node never prints anything and never terminates the process. It accesses the machine only through its
//! [`NodeEnvironment`].

mod become_ready;
mod begin;
mod blocked_ports;
mod bootstrap_or_join;
mod certificates;
mod client_ports;
mod discard_damaged_data;
pub(crate) mod environment;
mod import_at_start;
mod invite_empty_nodes;
mod members;
mod open_store;
mod peer_admission;
mod peer_server;
mod seed_discovery;
mod serve_while_starting;
mod shutdown;
mod start;
mod tls_dialer;
mod watch_for_failures;

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_archive::Bucket;
use highwater_broker::Broker;
use highwater_storage::directory::DataDirectory;
use highwater_tls::{CredentialsError, NodeTls, Reloaded};
use highwater_types::NodeId;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::peer_server::PeerServer;
use self::start::Addresses;
use self::watch_for_failures::first_failure;
use crate::config::{NodeConfig, TlsConfig};
use crate::error::{NodeFailure, ShutdownError, StartError};
use crate::http::Readiness;
use crate::listener::admin_socket::AdminSocket;

pub use self::certificates::NodeCertificates;
pub use self::environment::{NodeData, NodeEnvironment, load_certificates, open_bucket, open_restore_bucket};
pub use self::import_at_start::check_definitions;
pub(crate) use self::members::Members;

/// Interval at which a starting node retries its requests to other nodes.
const SEED_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Number of attempts from one log message to the next.
const ATTEMPTS_PER_LOG_LINE: u32 = 20;

/// See [`StartOptions::before_ready`].
pub type BeforeReady = BoxFuture<'static, Result<(), Box<dyn Error + Send + Sync>>>;

/// What a start can have besides its [`NodeConfig`]. Begin with [`StartOptions::default`].
#[derive(Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// An existing directory for the journal. A journal that is still in the data directory is moved there, and the path
    /// of the data directory moves it back. The start fails if the directory is in use, or belongs to other data.
    pub journal_dir: Option<PathBuf>,
    /// Runs once the node serves gRPC, unless it is read-only. The node becomes ready only afterwards, and an error ends
    /// the start.
    pub before_ready: Option<BeforeReady>,
    /// Certificates that the caller has loaded, so that it can replace them during the start. By default, the node loads
    /// those of its configuration.
    pub certificates: Option<NodeCertificates>,
    /// The node's settings by name, without secrets. `highwater debug bundle` collects them.
    pub shown_settings: Vec<(String, String)>,
    /// Returns the newest warnings and errors of the process, for the same command.
    pub recent_problems: Option<fn() -> Vec<String>>,
}

/// A running node.
pub struct Node {
    config: NodeConfig,
    addresses: Addresses,
    tls: Option<NodeTls>,
    directory: DataDirectory,
    broker: Arc<Broker>,
    readiness: Readiness,
    /// Cancelled to stop listeners and streams gracefully.
    stopping: CancellationToken,
    /// Cancelled to close all connections immediately.
    cut: CancellationToken,
    failure: watch::Receiver<Option<NodeFailure>>,
    listeners: Vec<JoinHandle<()>>,
    /// Serves requests from other nodes until the Raft groups have stopped.
    peers: PeerServer,
    /// Accepts connections from other nodes.
    peer_port: DropGuard,
    admin_socket: Option<AdminSocket>,
}

impl Node {
    /// Starts a node that uses this machine's disk, clock and network. On return, all partitions have been
    /// recovered and started, and the node is serving requests. If the journal is corrupt, the node is
    /// read-only and reports that it is not ready.
    ///
    /// Not cancel-safe: if the future is dropped, the data directory might stay locked until the runtime shuts
    /// down.
    ///
    /// # Errors
    /// Returns an error if the node cannot start. Any component that has already started is stopped.
    pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with_options(config, StartOptions::default())
    }

    /// Like [`Node::start`], with further options.
    ///
    /// # Errors
    /// Also returns the errors that the options name.
    pub fn start_with_options(
        config: NodeConfig,
        options: StartOptions,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        async move {
            let tls = match &options.certificates {
                Some(certificates) => Some(certificates.tls().clone()),
                None => load_certificates(&config)?,
            };
            let environment = NodeEnvironment::machine_with(&config, tls).await?;
            let bucket = open_bucket(&config)?;
            Self::begin(config, environment, bucket, options).boxed().await
        }
        .boxed()
    }

    /// Starts a node in the given environment. Ignores the listener addresses in the configuration.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`Node::start`].
    pub fn start_with(
        config: NodeConfig,
        environment: NodeEnvironment,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // Boxed, so that the large future of the startup does not become part of the caller's future.
        let bucket = open_bucket(&config);
        async move { Self::start_with_bucket(config, environment, bucket?).await }.boxed()
    }

    /// Like [`Node::start_with`], with this bucket instead of the one in [`NodeConfig::storage_url`].
    ///
    /// # Errors
    /// Returns the same errors as [`Node::start`].
    pub fn start_with_bucket(
        config: NodeConfig,
        environment: NodeEnvironment,
        bucket: Option<Arc<dyn Bucket>>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::begin(config, environment, bucket, StartOptions::default()).boxed()
    }

    /// Returns the gRPC listen address.
    pub fn grpc_address(&self) -> SocketAddr {
        self.addresses.grpc
    }

    /// Returns the HTTP listen address.
    pub fn http_address(&self) -> SocketAddr {
        self.addresses.http
    }

    /// Returns the HTTP listener's further address for RabbitMQ's tools, if it has one.
    pub fn management_address(&self) -> Option<SocketAddr> {
        self.addresses.management
    }

    /// Returns the listen address for connections from other nodes.
    pub fn peer_address(&self) -> SocketAddr {
        self.addresses.peer
    }

    /// Returns the Kafka listen address, or `None` if the node does not serve Kafka clients.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.addresses.kafka
    }

    /// Returns the listen address for Kafka clients outside the cluster's network, if the node has one.
    pub fn kafka_external_address(&self) -> Option<SocketAddr> {
        self.addresses.kafka_external
    }

    /// Returns the listen address for RabbitMQ clients, or `None` if the node does not serve them.
    pub fn amqp_address(&self) -> Option<SocketAddr> {
        self.addresses.amqp
    }

    /// Returns the path of the data directory.
    pub fn data(&self) -> &Path {
        self.directory.root()
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.config.node
    }

    /// Returns the node's broker.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// Reloads the node's certificates. New connections use the new certificates. If the reload fails, the
    /// current ones stay in use. Does nothing if the node was started without certificates.
    ///
    /// # Errors
    /// Returns an error that names the file and the problem.
    pub fn reload_certificates(&self, tls: &TlsConfig) -> Result<Reloaded, CredentialsError> {
        match (&self.tls, tls.files()) {
            (Some(current), Some(files)) => current.reload(&files),
            _ => Ok(Reloaded::Unchanged),
        }
    }

    /// Waits until the node fails and returns the reason. After a disk error, the process must exit without
    /// calling [`Node::shutdown`]. Cancel-safe.
    pub async fn failed(&self) -> NodeFailure {
        first_failure(self.failure.clone()).await
    }

    /// Shuts down the node. Rejects new requests, finishes requests in progress within
    /// [`NodeConfig::shutdown_deadline`], writes a final checkpoint and marks the data directory as cleanly
    /// closed. Clients that keep their connections open can delay the shutdown of the listeners until the
    /// deadline, but not the shutdown of the partitions.
    ///
    /// Not cancel-safe: if the future is dropped, the node is only partly stopped until its runtime shuts down.
    ///
    /// # Errors
    /// Returns an error if the shutdown was not clean. Even then, no acknowledged record is lost.
    pub fn shutdown(self) -> BoxFuture<'static, Result<(), ShutdownError>> {
        self.end().boxed()
    }
}
