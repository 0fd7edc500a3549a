//! Node configuration.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use highwater_bucket::StorageUrl;
use highwater_consumer_groups::GroupsConfig;
use highwater_gateway::access::{Login, OidcConfig};
use highwater_storage::journal::JournalOptions;
use highwater_tls::{PemSource, TlsFiles};
use highwater_types::{NodeId, limits};

/// Default port for gRPC.
pub const GRPC_PORT: u16 = 7400;
/// Default port for connections from other nodes in the cluster.
pub const PEER_PORT: u16 = 7401;
/// Default port for HTTP.
pub const HTTP_PORT: u16 = 7402;
/// Default port for Kafka clients.
pub const KAFKA_PORT: u16 = 9092;
/// Default port for Kafka clients outside the cluster's network.
pub const KAFKA_EXTERNAL_PORT: u16 = 9094;
/// Default port for RabbitMQ clients.
pub const AMQP_PORT: u16 = 5672;
/// Port on which RabbitMQ's tools expect the management API.
pub const MANAGEMENT_PORT: u16 = 15672;
/// With this prefix, the `AWS_` variables apply to [`NodeConfig::storage_restore_url`].
pub(crate) const RESTORE_VARIABLES_PREFIX: &str = "RESTORE_";

/// Configuration of a node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// Id of the node.
    pub node: NodeId,
    /// Path of the data directory.
    pub data: PathBuf,
    /// Listen address for gRPC. With port 0, the system chooses a port.
    pub grpc: SocketAddr,
    /// Listen address for HTTP. With port 0, the system chooses a port.
    pub http: SocketAddr,
    /// Further address of the HTTP listener, for RabbitMQ's tools. With port 0, the system chooses a port.
    pub management: Option<SocketAddr>,
    /// Whether the HTTP listener also serves the APIs below `/v1` and `/api`.
    pub http_api: bool,
    /// Host names by which clients may reach that API on a node without logins, apart from `localhost`.
    pub http_hosts: Vec<String>,
    /// Listen address for connections from other nodes. With port 0, the system chooses a port.
    pub peer: SocketAddr,
    /// gRPC address advertised to clients, as host:port. Defaults to the listen address.
    pub advertised_grpc: Option<String>,
    /// Address advertised to other nodes, as host:port. Defaults to the listen address.
    pub advertised_peer: Option<String>,
    /// Address to listen on for Kafka clients. With port 0, the system chooses a port. `None` disables the
    /// listener.
    pub kafka: Option<SocketAddr>,
    /// Kafka address that this node advertises to clients, as host:port. Defaults to the address it listens on.
    pub advertised_kafka: Option<String>,
    /// Second address to listen on for Kafka clients, for those outside the cluster's network. Needs [`NodeConfig::kafka`].
    pub kafka_external: Option<SocketAddr>,
    /// Address that the clients of the second listener are told, as host:port. Defaults to the address it listens on.
    pub advertised_kafka_external: Option<String>,
    /// Address at which clients outside the cluster's network reach the gRPC listener, as host:port.
    pub advertised_grpc_external: Option<String>,
    /// Address to listen on for RabbitMQ clients (AMQP 0-9-1). With port 0, the system chooses a port. `None` disables
    /// the listener.
    pub amqp: Option<SocketAddr>,
    /// Whether an unknown topic is created when a Kafka client requests its metadata
    /// (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// Whether Kafka clients see node 1 as broker 0, node 2 as broker 1, and so on. Must be the same on all nodes.
    pub broker_ids_from_zero: bool,
    /// Whether Kafka clients may send a password or token over a connection without TLS.
    pub allows_plaintext_passwords: bool,
    /// Whether RabbitMQ's clients and tools may connect and log in without TLS, although the node has certificates.
    pub amqp_allows_plaintext_passwords: bool,
    /// Rack of this machine. The replicas of a partition are spread across racks.
    pub rack: Option<String>,
    /// gRPC addresses of nodes in the cluster to join, as host:port.
    pub seeds: Vec<String>,
    /// Initial voters of a new cluster. Only nodes without data use this list: the first voter bootstraps the
    /// cluster, and the others join it.
    pub first_voters: Vec<FirstVoter>,
    /// Whether to wait for `highwater cluster init` if the node has no data, no seeds and no initial voters. If
    /// false, such a node bootstraps a cluster of its own.
    pub awaits_init: bool,
    /// Feature level (inclusive) beyond which the cluster does not rise while this node is a member. A cluster that
    /// already has a higher level keeps that one.
    pub feature_level_max: Option<u32>,
    /// Whether to listen on the Unix socket `admin.sock` in the data directory. Clients that connect to it have
    /// full access.
    pub admin_socket: bool,
    /// Certificates of the node. Without them, its listeners do not use TLS.
    pub tls: TlsConfig,
    /// Identity provider whose tokens are accepted.
    pub oidc: OidcConfig,
    /// Claim of a token that must contain [`OidcConfig::audience`].
    pub oidc_audience_claim: String,
    /// Whether to serve clients without a login or TLS. This includes clients on other machines, and applies
    /// even if the node has certificates.
    pub insecure: bool,
    /// Maximum number of connections per listener.
    pub connections_max: usize,
    /// Memory that the node plans with. Defaults to the limit of its cgroup, or else to the machine's memory.
    pub memory_bytes_max: Option<u64>,
    /// Maximum time that a shutdown waits for requests in progress.
    pub shutdown_deadline: Duration,
    /// Interval at which maintenance, such as retention, runs on all partitions.
    pub maintenance_interval: Duration,
    /// Default number of partitions for a new topic.
    pub default_partitions: u32,
    /// Default replication factor for new topics. If unset, a new topic gets one replica per node, but at most
    /// three.
    pub default_replication_factor: Option<u32>,
    /// Number of partitions of the internal `__groups` topic, which stores the consumer groups. Used only when
    /// this node creates the topic.
    pub group_shards: u32,
    /// Timeouts and limits for the consumer groups coordinated by this node.
    pub groups: GroupsConfig,
    /// Size limits for the journal.
    pub journal: JournalOptions,
    /// Duration from which a call is logged as slow. Does not apply to methods that wait by design. Zero
    /// disables this logging.
    pub slow_call: Duration,
    /// Read rate of the scrub, the background task that checks stored records for corruption. Zero disables
    /// the scrub.
    pub scrub_bytes_per_second: u64,
    /// Maximum rate at which this node sends data to replicas that are catching up or being repaired. Zero
    /// means unlimited.
    pub catch_up_bytes_per_second: u64,
    /// The bucket for backups and tiered topics. Its credentials come from the process's environment.
    pub storage_url: Option<StorageUrl>,
    /// A further bucket to restore from, which is only read. Has no effect without `storage_url`.
    pub storage_restore_url: Option<StorageUrl>,
    /// A definitions file of RabbitMQ. The start completes only when it is imported, which needs a majority of the nodes.
    pub definitions: Option<PathBuf>,
    /// Whether that import leaves out what is not supported, instead of failing.
    pub skips_unsupported_definitions: bool,
}

/// A node's certificates and key. Set all three fields, or none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// Certificates of the trusted certificate authorities.
    pub ca: Option<PemSource>,
    /// Certificate of the node.
    pub certificate: Option<PemSource>,
    /// Private key of the node.
    pub key: Option<PemSource>,
}

impl TlsConfig {
    /// Returns the sources, or `None` if any is missing.
    pub fn files(&self) -> Option<TlsFiles> {
        let Self { ca, certificate, key } = self.clone();
        Some(TlsFiles { ca: ca?, certificate: certificate?, key: key? })
    }
}

/// An initial voter of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstVoter {
    /// Id of the node.
    pub node: NodeId,
    /// gRPC address of the node, as host:port.
    pub address: String,
}

impl NodeConfig {
    /// Returns a configuration for a single node that uses the default ports and is reachable only from this
    /// machine.
    pub fn local(data: PathBuf) -> Self {
        let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
        Self {
            node: NodeId(1),
            data,
            grpc: SocketAddr::new(loopback, GRPC_PORT),
            http: SocketAddr::new(loopback, HTTP_PORT),
            management: None,
            http_api: false,
            http_hosts: Vec::new(),
            peer: SocketAddr::new(loopback, PEER_PORT),
            advertised_grpc: None,
            advertised_peer: None,
            kafka: None,
            advertised_kafka: None,
            kafka_external: None,
            advertised_kafka_external: None,
            advertised_grpc_external: None,
            amqp: None,
            auto_create_topics: false,
            broker_ids_from_zero: false,
            allows_plaintext_passwords: false,
            amqp_allows_plaintext_passwords: false,
            rack: None,
            seeds: Vec::new(),
            first_voters: Vec::new(),
            awaits_init: false,
            feature_level_max: None,
            admin_socket: false,
            tls: TlsConfig::default(),
            oidc: OidcConfig::default(),
            oidc_audience_claim: "aud".to_owned(),
            insecure: false,
            connections_max: limits::CONNECTIONS_MAX,
            memory_bytes_max: None,
            shutdown_deadline: Duration::from_secs(10),
            maintenance_interval: Duration::from_secs(10),
            default_partitions: 1,
            default_replication_factor: None,
            group_shards: limits::GROUP_SHARDS,
            groups: GroupsConfig::default(),
            journal: JournalOptions::default(),
            slow_call: Duration::from_secs(5),
            scrub_bytes_per_second: limits::SCRUB_BYTES_PER_SECOND,
            catch_up_bytes_per_second: limits::CATCH_UP_BYTES_PER_SECOND,
            storage_url: None,
            storage_restore_url: None,
            definitions: None,
            skips_unsupported_definitions: false,
        }
    }

    /// Returns whether this node is configured to bootstrap a cluster. The node does this only if it has no
    /// data and finds no existing cluster to join.
    pub(crate) fn founds(&self) -> bool {
        match self.first_voters.first() {
            Some(first) => first.node == self.node,
            None => self.seeds.is_empty() && !self.awaits_init,
        }
    }

    /// Returns whether this node, if started without data, would bootstrap a cluster without contacting any other node
    /// first.
    pub(crate) fn founds_by_itself(&self) -> bool {
        self.founds() && self.addresses_to_join().is_empty()
    }

    /// Returns the addresses that a node without data queries to find an existing cluster: the seeds and the other
    /// initial voters, without duplicates.
    pub(crate) fn addresses_to_join(&self) -> Vec<String> {
        let others = self.first_voters.iter().filter(|voter| voter.node != self.node);
        let mut addresses: Vec<String> = Vec::new();
        for address in self.seeds.iter().chain(others.map(|voter| &voter.address)) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// Sets all ports to 0, so that the system chooses them. For tests.
    #[must_use]
    pub fn on_free_ports(mut self) -> Self {
        self.grpc.set_port(0);
        self.http.set_port(0);
        self.peer.set_port(0);
        for address in [&mut self.kafka, &mut self.kafka_external, &mut self.amqp, &mut self.management]
            .into_iter()
            .flatten()
        {
            address.set_port(0);
        }
        self
    }
}

impl NodeConfig {
    /// Returns whether clients must log in.
    pub(crate) fn login(&self) -> Login {
        match self.tls.files().is_some() && !self.insecure {
            true => Login::Required,
            false => Login::NotRequired,
        }
    }
}
