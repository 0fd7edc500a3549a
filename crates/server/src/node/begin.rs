//! The order in which a node starts: the HTTP port, the peer port, the broker, the front ends, and last the
//! listeners of clients.
//!
//! A start that fails or is cancelled stops what it has started, through the guards in [`Node::begin`].

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use highwater_archive::Bucket;
use highwater_broker::{Broker, KafkaListener, KnownNodes, TlsReport};
use highwater_gateway::access::Rights;
use highwater_gateway::dial::Dial;
use highwater_gateway::forward::{Forwarding, Origin};
use highwater_grpc_api::Grpc;
use highwater_listener::Incoming;
use highwater_listener::connection::Entrance;
use highwater_listener::connection_limit::Slots;
use highwater_proto::v1::GetNodeDiagnosticsResponse;
use highwater_storage::directory::{Identity, Shutdown};
use highwater_tls::NodeTls;
use highwater_types::{Random, parallelism};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::become_ready::become_ready;
use super::bootstrap_or_join::ClusterJoin;
use super::client_ports::ClientPorts;
use super::environment::{NodeData, NodeEnvironment, open_restore_bucket};
use super::import_at_start::ImportAtStart;
use super::open_store::Location;
use super::serve_while_starting::serve_while_starting;
use super::start::{Addresses, NodeStart, StartedNode};
use super::watch_for_failures::{first_failure, watch_listener, watch_node};
use super::{BeforeReady, Members, Node, NodeCertificates, StartOptions, invite_empty_nodes};
use crate::bootstrap::{Bootstrap, PendingAssignment, Stage};
use crate::cluster_client::Channels;
use crate::config::NodeConfig;
use crate::error::{NodeFailure, StartError};
use crate::front_ends::FrontEnds;
use crate::http::{Health, HttpPort, Readiness, console_url};
use crate::listener::admin_socket::{self, AdminSocket};
use crate::listener::peer_port::PeerPort;
use crate::listener::removed_nodes::closing_removed_nodes;
use crate::listener::{Listener, connections_max};
use crate::memory_plan::MemoryPlan;
use crate::metrics::{self, ListenerStats};

impl Node {
    pub(super) async fn begin(
        config: NodeConfig,
        environment: NodeEnvironment,
        bucket: Option<Arc<dyn Bucket>>,
        options: StartOptions,
    ) -> Result<Self, StartError> {
        let StartOptions { journal_dir, before_ready, shown_settings, recent_problems, .. } = options;
        let restore_bucket = open_restore_bucket(&config)?;
        let import = ImportAtStart::read(&config)?;
        let mut node = StartingNode::new(config, &environment);
        let cut_if_failed = node.cut.clone().drop_guard();

        // HTTP comes first, so that the node is reported as alive but not ready during a long recovery.
        let (http_port, http_task) = node.serve_http(environment.http);
        let stop_if_failed = node.stopping.clone().drop_guard();

        let (contacts, assignments) = node.contacts(&*environment.random, &environment.dial);
        let PeerPort { replication, calls, open: peer_port } =
            PeerPort::open(environment.peer, Arc::clone(&contacts.members), environment.own_thread)
                .map_err(StartError::Thread)?;
        let mut incoming = node.accept_grpc(environment.grpc, calls, Arc::clone(&contacts.members));

        let certificates = node.tls.clone().map(|tls| NodeCertificates::of(&node.config, tls));
        certificates.as_ref().map_or(Ok(()), NodeCertificates::check_hosts)?;
        let channels = Arc::new(Channels::new(environment.dial, contacts.known.clone()));
        let start = NodeStart {
            config: &node.config,
            addresses: node.addresses,
            join: ClusterJoin::new(Arc::clone(&contacts.bootstrap), node.readiness.clone(), assignments),
            report: node.report.clone(),
            clock: environment.clock,
            random: environment.random,
            data: Location { data: environment.data, journal_dir },
            bucket,
            restore_bucket,
            replication,
            dialer: environment.dialer,
            channels: Arc::clone(&channels),
            known: contacts.known.clone(),
            own_thread: environment.own_thread,
        };
        let started = node.start_broker(start, &mut incoming, &contacts).await?;
        let amqp = environment.amqp.map(|listener| node.ports.accept("amqp", listener));
        let (front_ends, grpc) = node.start_front_ends(&started.broker, &contacts, &http_port).await?;

        let inviting = invite_empty_nodes::run(Arc::clone(&started.broker), channels);
        tokio::spawn(node.stopping.clone().run_until_cancelled_owned(inviting));
        publish_diagnostics(&front_ends, node.readiness.clone(), shown_settings, recent_problems);
        if let Some(tls) = &node.tls {
            report_tls(&started.broker, tls.clone());
        }
        let (admin_socket, administrators) = node.accept_administrators(started.directory.root());
        let grpc_task = node.serve_grpc(grpc, incoming, administrators);
        let kafka_tasks = node.serve_kafka(&front_ends, environment.kafka);
        let listeners = [grpc_task, http_task].into_iter().chain(kafka_tasks).collect();

        let node = node.finish(started, &front_ends, listeners, peer_port, admin_socket);
        let node = node.complete(import, before_ready, &front_ends, amqp).await?;
        cut_if_failed.disarm();
        stop_if_failed.disarm();
        Ok(node)
    }

    /// Imports the definitions, and lets the node become ready. RabbitMQ's clients wait until then, because a message to an
    /// exchange without its bindings would be dropped.
    async fn complete(
        mut self,
        import: Option<ImportAtStart>,
        before_ready: Option<BeforeReady>,
        front_ends: &FrontEnds,
        amqp: Option<Incoming>,
    ) -> Result<Self, StartError> {
        let preparing = async {
            if let Some(import) = import {
                let session = front_ends.gateway.session(Rights::of_node(), Origin::Client);
                import.run(&self, &front_ends.management.session(session)).await?;
            }
            if let Some(work) = before_ready.filter(|_| self.broker.cluster().read_only().is_none()) {
                self.readiness
                    .set(Health::Waiting("creating the objects that the node starts with".to_owned()));
                work.await.map_err(StartError::BeforeReady)?;
            }
            Ok::<_, StartError>(())
        };
        let prepared = tokio::select! {
            biased;
            prepared = preparing => prepared,
            failure = self.failed() => return Err(failure.into()),
        };
        if let Err(refusal) = prepared {
            if let Err(error) = self.shutdown().await {
                tracing::warn!(%error, "the node did not shut down cleanly");
            }
            return Err(refusal);
        }
        self.listeners.extend(amqp.map(|incoming| front_ends.serve_amqp(incoming)));
        become_ready(&self.broker, &self.readiness, &self.stopping);
        Ok(self)
    }
}

/// What the steps of a start share. Most fields become those of the [`Node`].
struct StartingNode {
    config: NodeConfig,
    addresses: Addresses,
    tls: Option<NodeTls>,
    readiness: Readiness,
    /// For each protocol, and for the calls of other nodes.
    connections_max: usize,
    ports: ClientPorts,
    report: watch::Sender<Option<NodeFailure>>,
    failure: watch::Receiver<Option<NodeFailure>>,
    stopping: CancellationToken,
    cut: CancellationToken,
}

/// The means to deal with other nodes. They exist before the broker, because a new node needs the others to start.
struct Contacts {
    bootstrap: Arc<Bootstrap>,
    known: KnownNodes,
    forwarding: Forwarding,
    members: Arc<Members>,
}

impl StartingNode {
    fn new(mut config: NodeConfig, environment: &NodeEnvironment) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        parallelism::fit_to(cores, MemoryPlan::of(&config).memory_bytes);
        if matches!(&environment.data, NodeData::Disk(disk) if disk.is_simulated()) {
            // A simulation must not depend on the machine's memory.
            config.memory_bytes_max.get_or_insert(u64::MAX);
        }
        let (report, failure) = watch::channel(None);
        let cut = CancellationToken::new();
        let connections_max = connections_max(&config, &environment.data);
        Self {
            addresses: Addresses::of(environment),
            tls: environment.tls.clone(),
            readiness: Readiness::default(),
            connections_max,
            ports: ClientPorts::new(connections_max, config.login(), cut.clone()),
            report,
            failure,
            stopping: CancellationToken::new(),
            cut,
            config,
        }
    }

    fn serve_http(&mut self, mut listener: Listener) -> (Arc<HttpPort>, JoinHandle<()>) {
        let management = listener.external.take();
        let mut incoming = self.ports.accept("http", listener);
        if let Some(management) = management {
            incoming = stream::select(incoming, self.ports.accept("http", *management)).boxed();
        }
        let port = HttpPort::new(&self.config, self.readiness.clone());
        let task = tokio::spawn(Arc::clone(&port).serve(incoming, self.stopping.clone()));
        (port, task)
    }

    /// Also returns the assignments that `highwater cluster init` sends to this node.
    fn contacts(&self, random: &dyn Random, dial: &Dial) -> (Contacts, mpsc::Receiver<PendingAssignment>) {
        let address = self.config.advertised_grpc.clone().unwrap_or_else(|| self.addresses.grpc.to_string());
        let (bootstrap, assignments) = Bootstrap::new(&self.config, address, random);
        let known = KnownNodes::new();
        let forwarded_bytes = MemoryPlan::of(&self.config).forwarded_bytes;
        let forwarding = Forwarding::new(self.config.node, Arc::clone(dial), known.clone(), forwarded_bytes);
        let members = Members::new(known.clone());
        (Contacts { bootstrap, known, forwarding, members }, assignments)
    }

    /// Merges the gRPC connections of clients with those of other nodes, because one server serves both.
    fn accept_grpc(&mut self, clients: Listener, nodes: Listener, members: Arc<Members>) -> Incoming {
        let nodes = nodes.limited(Slots::new(self.connections_max), self.cut.clone());
        let nodes = nodes.map(|accepted| accepted.map(|connection| connection.entered_by(Entrance::Nodes)));
        let nodes = closing_removed_nodes(nodes, members);
        stream::select(self.ports.accept("grpc", clients), nodes).boxed()
    }

    /// Recovers the data and starts the broker. Meanwhile, tells the callers in `incoming` why they have to wait.
    async fn start_broker(
        &self,
        start: NodeStart<'_>,
        incoming: &mut Incoming,
        contacts: &Contacts,
    ) -> Result<StartedNode, StartError> {
        let bootstrap = Arc::clone(&contacts.bootstrap);
        let clock = Arc::clone(&start.clock);
        let starting = serve_while_starting(incoming, bootstrap, clock, self.config.login(), start.start());
        let started = tokio::select! {
            started = starting => started?,
            // The node can fail while it starts. For example, if the cluster has removed the node, all other
            // nodes reject it, and the startup would wait for them forever.
            failure = first_failure(self.failure.clone()) => return Err(failure.into()),
        };
        contacts.members.set_broker(&started.broker);
        let Identity { cluster, founder, .. } = started.directory.identity();
        contacts.bootstrap.set_stage(Stage::InCluster { cluster, founder, is_member: true });
        if started.directory.shutdown() == Shutdown::PowerLost {
            started.broker.warn_of_power_loss();
        }
        Ok(started)
    }

    /// On return, the HTTP port serves the API. The other protocols have no listener yet.
    async fn start_front_ends(
        &self,
        broker: &Arc<Broker>,
        contacts: &Contacts,
        http_port: &HttpPort,
    ) -> Result<(FrontEnds, Grpc), StartError> {
        let front_ends = FrontEnds::new(
            Arc::clone(broker),
            contacts.forwarding.clone(),
            self.ports.open.clone(),
            &self.config,
            self.tls.clone(),
            self.stopping.clone(),
        );
        self.readiness.set_access(front_ends.gateway.access().clone());
        let console_url = console_url(&self.config, self.addresses.http);
        let grpc = front_ends.grpc(Arc::clone(&contacts.bootstrap), console_url).await?;
        let listeners = self.addresses.by_protocol(&self.config);
        let management = front_ends.management_api(
            listeners,
            self.tls.clone(),
            self.readiness.clone(),
            self.ports.slots_of("amqp"),
        );
        http_port.set_api(front_ends.http_api(&self.config, &grpc, management));
        front_ends.engine.start_upkeep();
        Ok((front_ends, grpc))
    }

    /// Opens the Unix socket in the data directory. Without a socket, no connection ever arrives.
    fn accept_administrators(&self, data: &Path) -> (Option<AdminSocket>, Incoming) {
        match self.config.admin_socket.then(|| AdminSocket::listen(data)).flatten() {
            Some((socket, incoming)) => {
                (Some(socket), admin_socket::limited(incoming, self.cut.clone()).boxed())
            }
            None => (None, stream::pending().boxed()),
        }
    }

    fn serve_grpc(&self, server: Grpc, incoming: Incoming, administrators: Incoming) -> JoinHandle<()> {
        let incoming = stream::select(incoming, administrators);
        let serving = async move { server.serve(incoming.boxed()).await.map_err(|error| error.to_string()) };
        tokio::spawn(watch_listener("gRPC", serving, self.report.clone(), self.stopping.clone()))
    }

    fn serve_kafka(&mut self, front_ends: &FrontEnds, listener: Option<Listener>) -> Vec<JoinHandle<()>> {
        let Some(mut usual) = listener else { return Vec::new() };
        let listening = usual.address();
        let external = usual.external.take();
        let mut serve = |kind, listener| {
            front_ends.serve_kafka(&self.config, kind, listening, self.ports.accept("kafka", listener))
        };
        let mut tasks = vec![serve(KafkaListener::Usual, usual)];
        tasks.extend(external.map(|external| serve(KafkaListener::External, *external)));
        tasks
    }

    /// Publishes the metrics, and starts to watch for failures.
    fn finish(
        self,
        StartedNode { directory, broker, peers }: StartedNode,
        front_ends: &FrontEnds,
        listeners: Vec<JoinHandle<()>>,
        peer_port: DropGuard,
        admin_socket: Option<AdminSocket>,
    ) -> Node {
        let Self { config, addresses, tls, readiness, ports, report, failure, stopping, cut, .. } = self;
        publish_metrics(&broker, front_ends, front_ends.stats(ports.slots), tls.clone(), &readiness);
        watch_node(&broker, directory.disk(), ports.open, &report, &stopping);
        Node {
            config,
            addresses,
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
        }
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
    let sources = Arc::new((Arc::clone(broker), session, stats, front_ends.engine.clone()));
    readiness.set_metrics(move |is_ready| {
        let (sources, expires_at) = (Arc::clone(&sources), tls.as_ref().map(NodeTls::expires_at));
        async move {
            let (broker, session, stats, engine) = &*sources;
            metrics::of(broker, session, stats, engine, expires_at, is_ready).await
        }
        .boxed()
    });
}

/// Lets `highwater debug bundle` collect this node's part.
fn publish_diagnostics(
    front_ends: &FrontEnds,
    readiness: Readiness,
    settings: Vec<(String, String)>,
    recent_problems: Option<fn() -> Vec<String>>,
) {
    front_ends.monitor.set_diagnostics(move || {
        let (readiness, settings) = (readiness.clone(), settings.iter().cloned().collect());
        let problems = recent_problems.map(|read| read()).unwrap_or_default();
        async move { GetNodeDiagnosticsResponse { settings, metrics: readiness.metrics_source().await, problems } }.boxed()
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
