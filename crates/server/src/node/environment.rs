//! A node's environment: clock, randomness, disk and network. A simulation replaces all of them, so that the
//! node does not access the machine.

use std::sync::Arc;

use highwater_archive::Bucket;
use highwater_gateway::dial::Dial;
use highwater_peer::{Dialer, TcpDialer};
use highwater_storage::disk::{Disk, raise_open_files_max};
use highwater_system::MachineClock;
use highwater_system::os;
use highwater_tls::{Application, CertificateOwner, NodeTls, PlainClients, TlsConnector};
use highwater_types::{Clock, Random, SystemRandom};
use tonic::transport::Endpoint;

use super::tls_dialer::TlsDialer;
use crate::config::{NodeConfig, RESTORE_VARIABLES_PREFIX};
use crate::error::StartError;
use crate::listener::Listener;

/// A node's environment.
pub struct NodeEnvironment {
    /// Wall clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness for ids and election timeouts.
    pub random: Arc<dyn Random>,
    /// The data directory, or a disk that replaces it.
    pub data: NodeData,
    /// Accepts gRPC connections. By default, the node advertises the address of this listener to clients.
    pub grpc: Listener,
    /// Accepts HTTP connections.
    pub http: Listener,
    /// Accepts connections from the other nodes of the cluster.
    pub peer: Listener,
    /// Accepts connections from Kafka clients. `None` if the node does not serve them.
    pub kafka: Option<Listener>,
    /// Accepts connections from RabbitMQ clients. `None` if the node does not serve them.
    pub amqp: Option<Listener>,
    /// The node's certificates, which can be replaced while the node is running. `None` if it has none.
    pub tls: Option<NodeTls>,
    /// Connects to the peer listeners of other nodes.
    pub dialer: Arc<dyn Dialer>,
    /// Connects to the gRPC listeners of other nodes.
    pub dial: Dial,
    /// Whether to use a separate thread for heartbeats to other nodes and for other work that must not be
    /// delayed.
    pub own_thread: bool,
}

/// Location of a node's data.
pub enum NodeData {
    /// The data directory is the configured one. The node locks it against other processes.
    Directory,
    /// The data directory is the root of this disk and is not locked. The configured path is used only in
    /// messages.
    Disk(Arc<dyn Disk>),
}

/// Loads the certificates of a node, and checks that they belong to this node. Returns `None` if none are
/// configured.
///
/// # Errors
/// Returns an error that names the file and the problem.
pub fn load_certificates(config: &NodeConfig) -> Result<Option<NodeTls>, StartError> {
    let tls = config.tls.files().map(|files| NodeTls::load(&files)).transpose()?;
    match tls.as_ref().map(NodeTls::owner) {
        Some(owner) if owner != CertificateOwner::Node(config.node) => {
            Err(StartError::OtherCertificate { node: config.node, owner })
        }
        _ => Ok(tls),
    }
}

/// Builds the client for the node's bucket, if it has one. Sends no request.
///
/// # Errors
/// Returns an error if the process's environment has no credentials for it.
pub fn open_bucket(config: &NodeConfig) -> Result<Option<Arc<dyn Bucket>>, StartError> {
    Ok(config.storage_url.as_ref().map(|url| url.open_with_variables("")).transpose()?)
}

/// Like [`open_bucket`], for [`NodeConfig::storage_restore_url`]. That bucket may belong to another account, so
/// variables that start with `RESTORE_AWS_` replace all that start with `AWS_`.
///
/// # Errors
/// Returns an error if the process's environment has no credentials for it.
pub fn open_restore_bucket(config: &NodeConfig) -> Result<Option<Arc<dyn Bucket>>, StartError> {
    let opened =
        config.storage_restore_url.as_ref().map(|url| url.open_with_variables(RESTORE_VARIABLES_PREFIX));
    opened.transpose().map_err(StartError::RestoreBucket)
}

impl NodeEnvironment {
    /// Creates an environment that uses this machine. On return, the listeners accept connections. Raises the
    /// process's limit on open files as far as the operating system allows.
    ///
    /// # Errors
    /// Returns an error if a listener cannot listen on its address or is not allowed to.
    pub async fn machine(config: &NodeConfig) -> Result<Self, StartError> {
        Self::machine_with(config, load_certificates(config)?).await
    }

    pub(super) async fn machine_with(config: &NodeConfig, tls: Option<NodeTls>) -> Result<Self, StartError> {
        os::warn_unless_linux();
        raise_open_files_max();
        let plain = if config.insecure { PlainClients::Allowed } else { PlainClients::Refused };
        // Health checks and metrics scrapers on this machine are allowed to connect without TLS.
        let plain_http = if config.insecure { PlainClients::Allowed } else { PlainClients::Local };
        let bind = async |name, address, application, plain| {
            let listener = Listener::bind(name, address, config.insecure || tls.is_some()).await?;
            Ok::<_, StartError>(match &tls {
                Some(tls) => listener.secured(tls.clone(), application, plain),
                None => listener,
            })
        };
        let mut kafka = match config.kafka {
            Some(address) => Some(bind("Kafka", address, Application::Kafka, plain).await?),
            None => None,
        };
        if let Some((usual, address)) = kafka.as_mut().zip(config.kafka_external) {
            usual.external =
                Some(Box::new(bind("the external Kafka listener", address, Application::Kafka, plain).await?));
        }
        let plain_amqp = if config.amqp_allows_plaintext_passwords { PlainClients::Allowed } else { plain };
        let amqp = match config.amqp {
            Some(address) => Some(bind("AMQP", address, Application::Kafka, plain_amqp).await?),
            None => None,
        };
        let grpc = bind("gRPC", config.grpc, Application::Grpc, plain).await?;
        let mut http = bind("HTTP", config.http, Application::Http, plain_http).await?;
        if let Some(address) = config.management {
            let plain = if config.amqp_allows_plaintext_passwords { PlainClients::Allowed } else { plain_http };
            http.external =
                Some(Box::new(bind("the management API", address, Application::Http, plain).await?));
        }
        let peer = bind("the peers' listener", config.peer, Application::Peer, plain).await?;
        let (dialer, dial): (Arc<dyn Dialer>, Dial) = match &tls {
            Some(tls) => {
                let connector = TlsConnector::of_node(tls.clone(), plain);
                let dial = move |endpoint: Endpoint| endpoint.connect_with_connector_lazy(connector.clone());
                (Arc::new(TlsDialer::new(tls.clone(), plain)), Arc::new(dial))
            }
            None => (Arc::new(TcpDialer), Arc::new(|endpoint| endpoint.connect_lazy())),
        };
        let (clock, random) = (Arc::new(MachineClock::default()), Arc::new(SystemRandom));
        let data = NodeData::Directory;
        Ok(Self { clock, random, data, grpc, http, peer, kafka, amqp, tls, dialer, dial, own_thread: true })
    }
}
