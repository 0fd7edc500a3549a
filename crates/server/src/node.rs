//! A node from startup to shutdown: its data directory, broker and listeners.
//!
//! A node never prints anything and never terminates the process. It accesses the machine only through its
//! [`NodeEnvironment`].

mod become_ready;
mod blocked_ports;
mod bootstrap_or_join;
mod client_ports;
mod discard_damaged_data;
pub(crate) mod environment;
mod members;
mod open_store;
mod peer_admission;
mod peer_server;
mod seed_discovery;
mod serve_while_starting;
mod shutdown;
mod start;
mod tls_dialer;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use highwater_archive::Bucket;
use highwater_broker::{Broker, KafkaListener, KnownNodes, TlsReport};
use highwater_gateway::access::Rights;
use highwater_gateway::forward::{Forwarding, Origin};
use highwater_listener::connection::Entrance;
use highwater_listener::connection_limit::Slots;
use highwater_listener::open_connections::OpenConnections;
use highwater_storage::directory::{self, DataDirectory, Shutdown};
use highwater_storage::disk::{Disk, blocking};
use highwater_tls::{CredentialsError, NodeTls, Reloaded};
use highwater_types::{NodeId, TimestampMs};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::bootstrap_or_join::ClusterJoin;
use self::client_ports::ClientPorts;
use self::peer_server::PeerServer;
use self::start::{Addresses, NodeStart, StartedNode};
use crate::bootstrap::{Bootstrap, Stage};
use crate::cluster_client::Channels;
use crate::config::{NodeConfig, TlsConfig};
use crate::error::{NodeFailure, ShutdownError, StartError};
use crate::front_ends::FrontEnds;
use crate::http::{HttpPort, Readiness, console_url};
use crate::listener::admin_socket::{self, AdminSocket};
use crate::listener::peer_port::PeerPort;
use crate::listener::removed_nodes::closing_removed_nodes;
use crate::listener::{Listener, connections_max};
use crate::memory_plan::MemoryPlan;
use crate::metrics::{self, ListenerStats};

pub use self::environment::{NodeData, NodeEnvironment, load_certificates, open_bucket, open_restore_bucket};
pub(crate) use self::members::Members;

/// Interval at which a starting node retries its requests to other nodes.
const SEED_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Number of attempts from one log message to the next.
const ATTEMPTS_PER_LOG_LINE: u32 = 20;

/// A running node.
pub struct Node {
    config: NodeConfig,
    grpc: SocketAddr,
    http: SocketAddr,
    peer: SocketAddr,
    kafka: Option<SocketAddr>,
    kafka_external: Option<SocketAddr>,
    amqp: Option<SocketAddr>,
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
        Self::start_with_journal_dir(config, None)
    }

    /// Like [`Node::start`], with the journal in `journal_dir`, which must exist. A journal that is still in the data
    /// directory is moved there. The path of the data directory moves it back, and `None` is the same as [`Node::start`].
    ///
    /// # Errors
    /// Also returns an error if the directory is missing, in use, or belongs to another data directory.
    pub fn start_with_journal_dir(
        config: NodeConfig,
        journal_dir: Option<PathBuf>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        async move {
            let environment = NodeEnvironment::machine(&config).await?;
            let bucket = open_bucket(&config)?;
            Self::begin(config, environment, bucket, journal_dir).boxed().await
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
        Self::begin(config, environment, bucket, None).boxed()
    }

    async fn begin(
        mut config: NodeConfig,
        mut environment: NodeEnvironment,
        bucket: Option<Arc<dyn Bucket>>,
        journal_dir: Option<PathBuf>,
    ) -> Result<Self, StartError> {
        let restore_bucket = open_restore_bucket(&config)?;
        if matches!(&environment.data, NodeData::Disk(disk) if disk.is_simulated()) {
            // A simulation must not depend on the machine's memory.
            config.memory_bytes_max.get_or_insert(u64::MAX);
        }
        let (grpc, http, peer) =
            (environment.grpc.address(), environment.http.address(), environment.peer.address());
        let kafka = environment.kafka.as_ref().map(Listener::address);
        let external_listener =
            environment.kafka.as_mut().and_then(|usual| usual.external.take()).map(|external| *external);
        let kafka_external = external_listener.as_ref().map(Listener::address);
        let amqp = environment.amqp.as_ref().map(Listener::address);
        let (report, failure) = watch::channel(None);
        let (stopping, cut) = (CancellationToken::new(), CancellationToken::new());
        let undo = cut.clone().drop_guard();

        // Start the HTTP listener first, so that the node is reported as alive but not ready during a long
        // recovery.
        let readiness = Readiness::default();
        let (login, tls) = (config.login(), environment.tls);
        let connections_max = connections_max(&config, &environment.data);
        let mut ports = ClientPorts::new(connections_max, login, cut.clone());
        let incoming = ports.accept("http", environment.http);
        let http_port = HttpPort::new(&config, readiness.clone());
        let http_task = tokio::spawn(Arc::clone(&http_port).serve(incoming, stopping.clone()));
        let stop_http = stopping.clone().drop_guard();

        let address = config.advertised_grpc.clone().unwrap_or_else(|| grpc.to_string());
        let (bootstrap, assignments) = Bootstrap::new(&config, address, &*environment.random);
        let clock = Arc::clone(&environment.clock);
        let known = KnownNodes::new();
        let forwarded_bytes = MemoryPlan::of(&config).forwarded_bytes;
        let forwarding =
            Forwarding::new(config.node, Arc::clone(&environment.dial), known.clone(), forwarded_bytes);
        let members = Members::new(known.clone());
        let PeerPort { replication, calls, open: peer_port } =
            PeerPort::open(environment.peer, Arc::clone(&members), environment.own_thread)
                .map_err(StartError::Thread)?;
        let calls = calls.limited(Slots::new(connections_max), cut.clone());
        let calls = calls.map(|accepted| accepted.map(|connection| connection.entered_by(Entrance::Nodes)));
        let calls = closing_removed_nodes(calls, Arc::clone(&members));
        let mut incoming = stream::select(ports.accept("grpc", environment.grpc), calls).boxed();
        let starting = NodeStart {
            config: &config,
            addresses: Addresses { grpc, peer, kafka, kafka_external },
            join: ClusterJoin::new(Arc::clone(&bootstrap), readiness.clone(), assignments),
            report: report.clone(),
            clock: environment.clock,
            random: environment.random,
            data: open_store::Location { data: environment.data, journal_dir },
            bucket,
            restore_bucket,
            replication,
            dialer: environment.dialer,
            channels: Arc::new(Channels::new(environment.dial, known.clone())),
            known,
            own_thread: environment.own_thread,
        };
        let started = serve_while_starting::serve_while_starting(
            &mut incoming,
            Arc::clone(&bootstrap),
            clock,
            login,
            starting.start(),
        );
        let StartedNode { directory, broker, peers } = tokio::select! {
            started = started => started?,
            // The node can fail while it starts. For example, if the cluster has removed the node, all other
            // nodes reject it, and the startup would wait for them forever.
            failure = first_failure(failure.clone()) => return Err(failure.into()),
        };
        members.set_broker(&broker);
        let (cluster, founder) = (directory.identity().cluster, directory.identity().founder);
        bootstrap.set_stage(Stage::InCluster { cluster, founder, is_member: true });
        if directory.shutdown() == Shutdown::PowerLost {
            broker.warn_of_power_loss();
        }
        let front_ends =
            FrontEnds::new(Arc::clone(&broker), forwarding, ports.open.clone(), &config, stopping.clone());
        readiness.set_access(front_ends.gateway.access().clone());
        let server = front_ends.grpc(bootstrap, console_url(&config, http)).await?;
        http_port.set_api(front_ends.http_api(&config, &server));
        front_ends.engine.start_upkeep();
        let amqp_task = environment.amqp.map(|listener| front_ends.serve_amqp(ports.accept("amqp", listener)));
        if let Some(tls) = &tls {
            report_tls(&broker, tls.clone());
        }
        let admin_socket = config.admin_socket.then(|| AdminSocket::listen(directory.root())).flatten();
        let (admin_socket, administrators) = admin_socket.unzip();
        let administrators =
            administrators.map(|incoming| admin_socket::limited(incoming, cut.clone()).boxed());
        let incoming = stream::select(incoming, administrators.unwrap_or_else(|| stream::pending().boxed()));
        let grpc_task = tokio::spawn(watch_listener(
            "gRPC",
            async move { server.serve(incoming.boxed()).await.map_err(|error| error.to_string()) },
            report.clone(),
            stopping.clone(),
        ));
        let kafka_listeners =
            [(KafkaListener::Usual, environment.kafka), (KafkaListener::External, external_listener)];
        let kafka_tasks = kafka_listeners.into_iter().filter_map(|(kind, listener)| {
            Some(front_ends.serve_kafka(&config, kind, kafka?, ports.accept("kafka", listener?)))
        });
        let listeners = [grpc_task, http_task].into_iter().chain(kafka_tasks).chain(amqp_task).collect();
        publish_metrics(&broker, &front_ends, front_ends.stats(ports.slots), tls.clone(), &readiness);
        watch(&broker, directory.disk(), ports.open, &report, &stopping);
        become_ready::become_ready(&broker, &readiness, &stopping);
        undo.disarm();
        stop_http.disarm();

        Ok(Self {
            config,
            grpc,
            http,
            peer,
            kafka,
            kafka_external,
            amqp,
            tls,
            directory,
            broker,
            readiness,
            stopping,
            cut,
            failure,
            listeners,
            peers,
            peer_port,
            admin_socket,
        })
    }

    /// Returns the gRPC listen address.
    pub fn grpc_address(&self) -> SocketAddr {
        self.grpc
    }

    /// Returns the HTTP listen address.
    pub fn http_address(&self) -> SocketAddr {
        self.http
    }

    /// Returns the listen address for connections from other nodes.
    pub fn peer_address(&self) -> SocketAddr {
        self.peer
    }

    /// Returns the Kafka listen address, or `None` if the node does not serve Kafka clients.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka
    }

    /// Returns the listen address for Kafka clients outside the cluster's network, if the node has one.
    pub fn kafka_external_address(&self) -> Option<SocketAddr> {
        self.kafka_external
    }

    /// Returns the listen address for RabbitMQ clients, or `None` if the node does not serve them.
    pub fn amqp_address(&self) -> Option<SocketAddr> {
        self.amqp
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

    /// Returns the expiry time of the node's certificate, or `None` if the node has no certificate.
    pub fn certificate_expires_at(&self) -> Option<TimestampMs> {
        self.tls.as_ref().map(NodeTls::expires_at)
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

/// Waits for the first failure of the node.
async fn first_failure(mut failure: watch::Receiver<Option<NodeFailure>>) -> NodeFailure {
    let failed = failure.wait_for(Option::is_some).await.map(|failure| failure.clone());
    match failed {
        Ok(Some(failure)) => failure,
        Ok(None) | Err(_) => std::future::pending().await,
    }
}

/// Starts the tasks that watch the running node for failures.
fn watch(
    broker: &Arc<Broker>,
    disk: &Arc<dyn Disk>,
    connections: OpenConnections,
    report: &watch::Sender<Option<NodeFailure>>,
    stopping: &CancellationToken,
) {
    tokio::spawn(watch_membership(Arc::clone(broker), report.clone(), stopping.clone()));
    tokio::spawn(watch_disk(Arc::clone(broker), Arc::clone(disk), report.clone(), stopping.clone()));
    // The addresses of a simulation do not exist on the real network.
    if !disk.is_simulated() {
        let ports = blocked_ports::watch(Arc::clone(broker), connections);
        tokio::spawn(stopping.clone().run_until_cancelled_owned(ports));
    }
}

/// Publishes the metrics of the running node on `/metrics`.
fn publish_metrics(
    broker: &Arc<Broker>,
    front_ends: &FrontEnds,
    stats: ListenerStats,
    tls: Option<NodeTls>,
    readiness: &Readiness,
) {
    let session = front_ends.gateway.session(Rights::of_node(), Origin::Client);
    let sources = Arc::new((Arc::clone(broker), session, stats, front_ends.engine.oldest_messages().clone()));
    readiness.set_metrics(move |is_ready| {
        let (sources, expires_at) = (Arc::clone(&sources), tls.as_ref().map(NodeTls::expires_at));
        async move {
            let (broker, session, stats, oldest_messages) = &*sources;
            metrics::of(broker, session, stats, oldest_messages, expires_at, is_ready).await
        }
        .boxed()
    });
}

/// Adds the certificate's remaining lifetime and the number of connections without TLS to the node's status
/// reports.
fn report_tls(broker: &Broker, tls: NodeTls) {
    let clock = Arc::clone(broker.clock());
    broker.admin().set_tls_report(move || {
        let left = tls.expires_at().0.saturating_sub(clock.now().0);
        let certificate_valid_for = Duration::from_millis(u64::try_from(left).unwrap_or_default());
        TlsReport { certificate_valid_for, plain_connections: tls.plain_connections() }
    });
}

/// Runs a listener. Reports a failure if the listener stops before the node is shut down.
async fn watch_listener(
    listener: &'static str,
    serving: impl Future<Output = Result<(), String>>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    let served = serving.await;
    if !stopping.is_cancelled() {
        let reason = served.err().unwrap_or_else(|| "it ended without being told to".to_owned());
        tracing::error!(listener, reason, "a listener failed");
        report.send_replace(Some(NodeFailure::Listener { listener, reason }));
    }
}

/// Reports a failure once the node detects that the cluster no longer accepts it.
async fn watch_membership(
    broker: Arc<Broker>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    tokio::select! {
        reason = broker.cluster().removed() => {
            report.send_replace(Some(NodeFailure::ShutOut { reason }));
        }
        () = stopping.cancelled() => {}
    }
}

/// Waits until the disk fails during a checkpoint or in a Raft group. Then ensures that the next start does not
/// trust the page cache (R20), and reports the failure.
async fn watch_disk(
    broker: Arc<Broker>,
    disk: Arc<dyn Disk>,
    report: watch::Sender<Option<NodeFailure>>,
    stopping: CancellationToken,
) {
    tokio::select! {
        reason = broker.disk_failed() => {
            let failed = Arc::clone(&disk);
            blocking(&*disk, move || directory::revoke_boot_record(&*failed)).await;
            report.send_replace(Some(NodeFailure::Disk { reason }));
        }
        () = stopping.cancelled() => {}
    }
}
