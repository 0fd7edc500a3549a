//! The slow part of a node's startup: opening the data, starting the Raft groups and the broker, and finding
//! the other nodes. The node serves no requests during this time.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use highwater_archive::Bucket;
use highwater_broker::{Broker, BrokerOptions, ExternalAddresses, KnownNodes, NodeMembership};
use highwater_consensus::{HostParts, RaftHost};
use highwater_peer::{Admission, Dialer, PeerIdentity, PeerLimits, PeerOptions, PeerTransport};
use highwater_storage::Store;
use highwater_storage::directory::{DataDirectory, Identity};
use highwater_types::{Clock, ErrorCode, Random};
use tokio::sync::watch;

use super::bootstrap_or_join::ClusterJoin;
use super::discard_damaged_data::DiscardCheck;
use super::environment::NodeEnvironment;
use super::open_store::{Location, Opened, open};
use super::peer_admission::PeerAdmission;
use super::peer_server::PeerServer;
use crate::cluster_client::{Channels, ClusterClient};
use crate::config::NodeConfig;
use crate::error::{NodeFailure, StartError};
use crate::listener::Listener;
use crate::listener::peer_port::NodeStream;
use crate::memory_plan::MemoryPlan;

/// Everything needed to start the node, mostly from [`NodeEnvironment`].
pub(super) struct NodeStart<'a> {
    pub(super) config: &'a NodeConfig,
    pub(super) addresses: Addresses,
    pub(super) join: ClusterJoin,
    /// Reports failures of the running node.
    pub(super) report: watch::Sender<Option<NodeFailure>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) random: Arc<dyn Random>,
    pub(super) data: Location,
    pub(super) bucket: Option<Arc<dyn Bucket>>,
    pub(super) restore_bucket: Option<Arc<dyn Bucket>>,
    /// Raft connections from other nodes.
    pub(super) replication: BoxStream<'static, io::Result<NodeStream>>,
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) channels: Arc<Channels>,
    /// Nodes of the cluster, once the metadata is available.
    pub(super) known: KnownNodes,
    pub(super) own_thread: bool,
}

/// Listen addresses of the node.
#[derive(Clone, Copy)]
pub(super) struct Addresses {
    pub(super) grpc: SocketAddr,
    pub(super) http: SocketAddr,
    pub(super) management: Option<SocketAddr>,
    pub(super) peer: SocketAddr,
    pub(super) kafka: Option<SocketAddr>,
    pub(super) kafka_external: Option<SocketAddr>,
    pub(super) amqp: Option<SocketAddr>,
}

impl Addresses {
    pub(super) fn of(environment: &NodeEnvironment) -> Self {
        let kafka = environment.kafka.as_ref();
        Self {
            grpc: environment.grpc.address(),
            http: environment.http.address(),
            management: environment.http.external.as_deref().map(Listener::address),
            peer: environment.peer.address(),
            kafka: kafka.map(Listener::address),
            kafka_external: kafka.and_then(|usual| usual.external.as_deref()).map(Listener::address),
            amqp: environment.amqp.as_ref().map(Listener::address),
        }
    }

    /// Names the protocols as RabbitMQ does. A port that takes clients with and without TLS has two names.
    pub(super) fn by_protocol(&self, config: &NodeConfig) -> Vec<(&'static str, SocketAddr)> {
        let has_tls = config.tls.files().is_some();
        let is_plain = !has_tls || config.insecure;
        let is_rabbitmq_plain = is_plain || config.amqp_allows_plaintext_passwords;
        let all = [
            ("amqp", self.amqp.filter(|_| is_rabbitmq_plain)),
            ("amqp/ssl", self.amqp.filter(|_| has_tls)),
            ("clustering", Some(self.peer)),
            ("grpc", Some(self.grpc)),
            ("http", is_plain.then_some(self.http)),
            ("http", self.management.filter(|_| is_rabbitmq_plain)),
            ("https", has_tls.then_some(self.http)),
            ("https", self.management.filter(|_| has_tls)),
            ("kafka", self.kafka),
            ("kafka", self.kafka_external),
        ];
        all.into_iter().filter_map(|(protocol, address)| Some((protocol, address?))).collect()
    }
}

/// Result of a successful startup.
pub(super) struct StartedNode {
    pub(super) directory: DataDirectory,
    pub(super) broker: Arc<Broker>,
    pub(super) peers: PeerServer,
}

impl NodeStart<'_> {
    /// Starts the node. If necessary, waits for the other nodes of the cluster, without a timeout.
    pub(super) async fn start(mut self) -> Result<StartedNode, StartError> {
        let (clock, random, report) = (self.clock, self.random, self.report);
        let (channels, known) = (self.channels, self.known);
        let Opened { directory, store } =
            open(self.config, self.data, &channels, &mut self.join, report.clone(), &clock, &random).await?;
        let discard_check = DiscardCheck::new(self.config, &directory);
        let identity = peer_identity(&directory, &store);
        let admission: Arc<dyn Admission> = Arc::new(PeerAdmission::new(
            identity.cluster,
            directory.recovery(),
            known.clone(),
            Arc::clone(&store),
            report.clone(),
        ));
        let transport = PeerTransport::new(
            peer_options(identity, Arc::clone(&admission)),
            self.dialer,
            Arc::clone(&random),
        );
        let host = RaftHost::new(HostParts {
            member: identity.member(),
            epoch: identity.process,
            store,
            clock,
            random: Arc::clone(&random),
            transport: transport.clone(),
        });
        host.catch_up_memory().set(MemoryPlan::of(self.config).catch_up_bytes);
        let options = broker_options(self.config, &directory, self.addresses, self.bucket, self.restore_bucket);
        // Start the peer server before the broker, because Raft groups with several replicas cannot elect a
        // leader without connections from other nodes.
        let peers = PeerServer::start(&host, identity, admission, self.replication, self.own_thread)
            .map_err(StartError::Thread)?;
        let remote = Arc::new(ClusterClient::new(transport, Arc::clone(&channels)));
        let starting = Broker::start(options, Arc::clone(&host), remote, host.clock(), random, known.clone());
        match self.join.showing_obstacles(&known, starting).await {
            Ok(broker) => {
                if broker.cluster().read_only().is_some() {
                    tokio::spawn(stop_when_discardable(discard_check, channels, report));
                }
                Ok(StartedNode { directory, broker, peers })
            }
            Err(error) => {
                if let Err(error) = host.shutdown().await {
                    tracing::warn!(%error, "the store was not closed cleanly");
                }
                let stands = known.membership(identity.node, identity.incarnation) == NodeMembership::Member;
                // Also check the error code. This node might have been removed without its own metadata showing
                // it yet.
                Err(match stands && error.code != ErrorCode::NodeRemoved {
                    true => error.into(),
                    false => NodeFailure::ShutOut { reason: error.to_string() }.into(),
                })
            }
        }
    }
}

/// Stops a read-only node once the cluster no longer needs its data. The node sets this data aside on its next
/// start.
async fn stop_when_discardable(
    discard_check: DiscardCheck,
    channels: Arc<Channels>,
    report: watch::Sender<Option<NodeFailure>>,
) {
    tokio::select! {
        () = report.closed() => {}
        () = discard_check.wait_until_discardable(&channels) => drop(report.send_replace(Some(NodeFailure::DataNotNeeded))),
    }
}

/// Returns the identity that the node presents to its peers.
fn peer_identity(directory: &DataDirectory, store: &Store) -> PeerIdentity {
    let Identity { cluster, node, incarnation, .. } = directory.identity();
    PeerIdentity {
        cluster,
        node,
        incarnation,
        process: directory.epoch(),
        recovered_lsn: store.recovered_lsn(),
    }
}

/// Returns the options for connections to peers.
fn peer_options(identity: PeerIdentity, admission: Arc<dyn Admission>) -> PeerOptions {
    PeerOptions { identity, admission, limits: PeerLimits::default() }
}

fn broker_options(
    config: &NodeConfig,
    directory: &DataDirectory,
    addresses: Addresses,
    bucket: Option<Arc<dyn Bucket>>,
    restore_bucket: Option<Arc<dyn Bucket>>,
) -> BrokerOptions {
    let Addresses { grpc, peer, kafka, kafka_external, .. } = addresses;
    let advertised_kafka =
        |listening: SocketAddr| config.advertised_kafka.clone().unwrap_or_else(|| listening.to_string());
    let identity = directory.identity();
    let told = directory.seeds().iter().cloned();
    let plan = MemoryPlan::of(config);
    BrokerOptions {
        node: config.node,
        incarnation: identity.incarnation,
        cluster: identity.cluster,
        client_address: config.advertised_grpc.clone().unwrap_or_else(|| grpc.to_string()),
        peer_address: Some(config.advertised_peer.clone().unwrap_or_else(|| peer.to_string())),
        kafka_address: kafka.map(advertised_kafka),
        external: ExternalAddresses {
            grpc: config.advertised_grpc_external.clone(),
            kafka: kafka_external.map(|listening| {
                config.advertised_kafka_external.clone().unwrap_or_else(|| listening.to_string())
            }),
        },
        rack: config.rack.clone(),
        seeds: config.addresses_to_join().into_iter().chain(told).collect(),
        first_voters: config.first_voters.iter().map(|voter| voter.node).collect(),
        first_node_count: directory.seeds().len() + 1,
        founder: identity.founder,
        default_partitions: config.default_partitions,
        default_replication_factor: config.default_replication_factor,
        group_shards: config.group_shards,
        groups: config.groups.clone(),
        maintenance_interval: config.maintenance_interval,
        scrub_bytes_per_second: config.scrub_bytes_per_second,
        catch_up_bytes_per_second: config.catch_up_bytes_per_second,
        feature_level_max: config.feature_level_max,
        in_flight_bytes_max: plan.in_flight_bytes,
        outbound_bytes_max: plan.outbound_bytes,
        bucket_cache_bytes_max: plan.bucket_cache_bytes,
        bucket,
        restore_bucket,
    }
}
