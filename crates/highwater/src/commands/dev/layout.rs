//! Directories and ports of the nodes in a local cluster.
//!
//! The layout is saved in the cluster's directory when the cluster is created, so that later starts and fault
//! commands find the same nodes:
//!
//! ```text
//! highwater-cluster/
//! ├── cluster.json    number of nodes and first port
//! ├── lock            locked by the running `dev --nodes`
//! ├── control         socket on which `dev --nodes` accepts requests to start a node
//! ├── secrets/        certificates, and the administrator's profile; only with `--secure`
//! ├── node-1/         data directory of node 1
//! └── node-1.log      output of node 1
//! ```

use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use highwater_cli::error::CliError;
use highwater_launcher::{NodeAddresses, serve_arguments};
use highwater_server::{AMQP_PORT, GRPC_PORT, KAFKA_PORT, MANAGEMENT_PORT};
use highwater_storage::directory::DirectoryError;
use highwater_system::replace_file;
use highwater_types::{Random as _, SystemRandom};
use serde::{Deserialize, Serialize};

use super::ImportArgs;
use super::bucket::DevBucket;
use crate::commands::cluster::prepare::prepare_local;

/// File that stores the layout.
const FILE: &str = "cluster.json";
const SECRETS: &str = "secrets";
/// Difference between the first ports of consecutive nodes.
const PORTS_PER_NODE: u16 = 10;
/// Range that is searched for free ports. It lies below the usual range of ephemeral ports.
const FREE_PORTS: std::ops::Range<u16> = 10_000..30_000;
const FREE_PORTS_ATTEMPTS: u32 = 200;

/// Directories and addresses of the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Layout {
    data: PathBuf,
    file: LayoutFile,
    /// Applies to this run, and is not saved.
    storage_url: Option<String>,
    /// Is not saved either.
    import: ImportArgs,
}

/// Contents of `cluster.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct LayoutFile {
    nodes: u8,
    port: u16,
}

/// Returns the HTTP port of a node whose first port is `first`. Port 0 stays 0, which lets the system pick a
/// free port.
pub(super) fn http_port(first: u16) -> u16 {
    if first == 0 { 0 } else { first.saturating_add(2) }
}

/// Returns the Kafka port of a node whose first port is `first`. Port 0 stays 0.
pub(super) fn kafka_port(first: u16) -> u16 {
    if first == 0 { 0 } else { first.saturating_add(3) }
}

/// Returns the AMQP port of a node whose first port is `first`. Port 0 stays 0.
pub(super) fn amqp_port(first: u16) -> u16 {
    if first == 0 { 0 } else { first.saturating_add(4) }
}

/// Returns whether the directory contains a cluster with TLS.
pub(super) fn is_secure(data: &Path) -> bool {
    data.join(SECRETS).exists()
}

impl Layout {
    /// Reads the layout that is saved in a directory, or creates a new one. A saved layout must match `nodes`
    /// and `port`, where `None` and 0 match any port. In a new layout, `None` selects the default port, and 0
    /// selects free ports.
    pub(crate) fn open(data: PathBuf, nodes: u8, port: Option<u16>) -> Result<Self, CliError> {
        if let Some(found) = Self::read(&data)? {
            let matches =
                found.file.nodes == nodes && port.is_none_or(|port| port == 0 || port == found.file.port);
            let other = || CliError::OtherCluster { data, nodes: found.file.nodes, port: found.file.port };
            return if matches { Ok(found) } else { Err(other()) };
        }
        if data.join("identity").exists() {
            return Err(CliError::SingleNode { data });
        }
        let port = match port.unwrap_or(GRPC_PORT) {
            0 => free_ports(nodes)?,
            port => port,
        };
        if port.checked_add(PORTS_PER_NODE * u16::from(nodes)).is_none() {
            return Err(CliError::PortTooHigh { port, nodes });
        }
        let layout =
            Self { data, file: LayoutFile { nodes, port }, storage_url: None, import: ImportArgs::default() };
        layout.write().map_err(|cause| layout.failed("write", layout.data.join(FILE), cause))?;
        Ok(layout)
    }

    /// Reads the layout from a directory. Returns `None` if the directory does not contain one.
    pub(crate) fn read(data: &Path) -> Result<Option<Self>, CliError> {
        let path = data.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            // If `data` is a file, the caller's next operation fails and reports the problem.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            Err(source) if source.kind() == io::ErrorKind::PermissionDenied => {
                return Err(DirectoryError::from_io(data, source).into());
            }
            Err(cause) => return Err(CliError::ClusterFolder { doing: "read", path, cause }),
        };
        let malformed = |reason: String| CliError::ClusterFolder {
            doing: "read",
            path: path.clone(),
            cause: io::Error::new(io::ErrorKind::InvalidData, reason),
        };
        let file: LayoutFile = serde_json::from_str(&text).map_err(|error| malformed(error.to_string()))?;
        if file.nodes == 0 || file.port.checked_add(PORTS_PER_NODE * u16::from(file.nodes)).is_none() {
            return Err(malformed(format!("{} nodes from port {}", file.nodes, file.port)));
        }
        Ok(Some(Self { data: data.to_path_buf(), file, storage_url: None, import: ImportArgs::default() }))
    }

    /// Gives all nodes this bucket.
    pub(super) fn with_bucket(self, bucket: Option<DevBucket>) -> Self {
        Self { storage_url: bucket.map(|bucket| bucket.address), ..self }
    }

    /// Lets all nodes import these definitions.
    pub(super) fn with_import(self, import: ImportArgs) -> Self {
        Self { import, ..self }
    }

    fn write(&self) -> io::Result<()> {
        fs::create_dir_all(&self.data)?;
        replace_file(&self.data.join(FILE), &serde_json::to_vec(&self.file)?)
    }

    /// Returns the cluster's directory.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the number of nodes.
    pub(crate) fn nodes(&self) -> u8 {
        self.file.nodes
    }

    /// Returns the gRPC port of node 1.
    pub(crate) fn port(&self) -> u16 {
        self.file.port
    }

    /// Returns the node numbers, which start at 1.
    pub(crate) fn ids(&self) -> std::ops::RangeInclusive<u8> {
        1..=self.file.nodes
    }

    /// Returns an error if the cluster has no node with this number.
    pub(crate) fn check(&self, node: u8) -> Result<(), CliError> {
        if self.ids().contains(&node) {
            Ok(())
        } else {
            Err(CliError::NoSuchNode { node, nodes: self.file.nodes })
        }
    }

    /// Returns a node's data directory.
    pub(crate) fn folder(&self, node: u8) -> PathBuf {
        self.data.join(format!("node-{node}"))
    }

    /// Returns the path of a node's log file.
    pub(crate) fn log(&self, node: u8) -> PathBuf {
        self.data.join(format!("node-{node}.log"))
    }

    pub(crate) fn grpc(&self, node: u8) -> SocketAddr {
        self.addresses(node).grpc
    }

    pub(crate) fn http(&self, node: u8) -> SocketAddr {
        self.addresses(node).http
    }

    /// Returns the address for the Kafka listener of a node that is about to start. If another process, such as
    /// a Kafka broker, already uses the port, returns `None`. The node then runs without a Kafka listener.
    pub(super) fn free_kafka_address(&self, node: u8) -> Option<SocketAddr> {
        self.addresses(node).kafka.filter(|address| TcpListener::bind(address).is_ok())
    }

    /// Returns the address for the AMQP listener of a node that is about to start. If another process, such as
    /// RabbitMQ, already uses the port, returns `None`. The node then runs without an AMQP listener.
    pub(super) fn free_amqp_address(&self, node: u8) -> Option<SocketAddr> {
        // With the default gRPC port, the AMQP ports start at 5672, the port on which clients expect RabbitMQ.
        let port = match self.file.port {
            GRPC_PORT => AMQP_PORT + u16::from(node - 1),
            first => amqp_port(first + u16::from(node - 1) * PORTS_PER_NODE),
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        TcpListener::bind(address).is_ok().then_some(address)
    }

    fn addresses(&self, node: u8) -> NodeAddresses {
        let first = self.file.port + u16::from(node - 1) * PORTS_PER_NODE;
        let listener = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        // With the default gRPC port, the Kafka ports start at 9092, the port on which Kafka's tools expect a
        // broker.
        let kafka = match self.file.port {
            GRPC_PORT => KAFKA_PORT + u16::from(node - 1),
            _ => kafka_port(first),
        };
        NodeAddresses {
            grpc: listener(first),
            peer: listener(first + 1),
            http: listener(first + 2),
            kafka: Some(listener(kafka)),
        }
    }

    /// Creates certificates for a new cluster. Its nodes then use TLS and require users to log in.
    pub(super) fn secure(&self) -> Result<(), CliError> {
        match self.secrets() {
            Some(_) => Ok(()),
            None if self.folder(1).exists() => Err(CliError::PlainCluster { data: self.data.clone() }),
            None => prepare_local(self.data.join(SECRETS), &self.servers()),
        }
    }

    /// Returns the directory with the certificates, if the cluster has any.
    pub(super) fn secrets(&self) -> Option<PathBuf> {
        is_secure(&self.data).then(|| self.data.join(SECRETS))
    }

    /// Returns the gRPC addresses of all nodes.
    pub(crate) fn servers(&self) -> Vec<String> {
        self.ids().map(|node| self.grpc(node).to_string()).collect()
    }

    /// Returns the `highwater` arguments for running a node. `kafka` and `amqp` are the addresses of the node's Kafka
    /// and AMQP listeners.
    pub(super) fn arguments(
        &self,
        node: u8,
        kafka: Option<SocketAddr>,
        amqp: Option<SocketAddr>,
    ) -> Vec<OsString> {
        let addresses = |node| NodeAddresses { kafka, ..self.addresses(node) };
        let nodes: Vec<NodeAddresses> = self.ids().map(addresses).collect();
        let mut arguments = serve_arguments(node.into(), &self.folder(node), &nodes);
        arguments.extend(["--topic-auto-create".into(), "--http-api".into()]);
        if let Some(amqp) = amqp {
            arguments.extend(["--listen-amqp".into(), amqp.to_string().into()]);
            let management = SocketAddr::from((Ipv4Addr::LOCALHOST, MANAGEMENT_PORT + u16::from(node - 1)));
            if self.file.port == GRPC_PORT && TcpListener::bind(management).is_ok() {
                arguments.extend(["--listen-management".into(), management.to_string().into()]);
            }
        }
        if let Some(file) = &self.import.definitions {
            arguments.extend(["--definitions-file".into(), file.into()]);
            arguments.extend(self.import.skip_unsupported.then(|| "--definitions-skip-unsupported".into()));
        }
        if let Some(url) = &self.storage_url {
            arguments.extend(["--storage-url".into(), url.into()]);
        }
        if let Some(secrets) = self.secrets() {
            arguments.extend(["--config".into(), secrets.join(format!("node-{node}.toml")).into()]);
        }
        arguments
    }

    /// Creates an error about a file in the cluster's directory.
    pub(super) fn failed(&self, doing: &'static str, path: PathBuf, cause: io::Error) -> CliError {
        CliError::ClusterFolder { doing, path, cause }
    }
}

/// Finds a free port range for all nodes, and returns its first port. If another process takes one of the ports
/// before the node binds to it, the node reports the error.
fn free_ports(nodes: u8) -> Result<u16, CliError> {
    let random = SystemRandom;
    let ranges = u64::from((FREE_PORTS.end - FREE_PORTS.start) / PORTS_PER_NODE);
    for _ in 0..FREE_PORTS_ATTEMPTS {
        let range = u16::try_from(random.next_u64() % ranges).unwrap_or_default();
        let file = LayoutFile { nodes, port: FREE_PORTS.start + range * PORTS_PER_NODE };
        let layout = Layout { data: PathBuf::new(), file, storage_url: None, import: ImportArgs::default() };
        let mut addresses = layout.ids().flat_map(|node| {
            let NodeAddresses { grpc, peer, http, kafka } = layout.addresses(node);
            [grpc, peer, http].into_iter().chain(kafka)
        });
        if addresses.all(|address| TcpListener::bind(address).is_ok()) {
            return Ok(layout.file.port);
        }
    }
    Err(CliError::NoFreePorts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_keeps_its_nodes_and_ports_and_refuses_others() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let data = folder.path().join("cluster");
        assert_eq!(Layout::read(&data).expect("no layout yet"), None);
        let created = Layout::open(data.clone(), 3, Some(9000)).expect("created");
        assert_eq!(Layout::open(data.clone(), 3, None).expect("opened again"), created);
        assert_eq!(created.servers(), ["127.0.0.1:9000", "127.0.0.1:9010", "127.0.0.1:9020"]);
        for (nodes, port) in [(5, None), (3, Some(9100))] {
            let error = Layout::open(data.clone(), nodes, port).expect_err("another cluster");
            assert!(matches!(error, CliError::OtherCluster { nodes: 3, port: 9000, .. }), "{error}");
        }
        assert!(matches!(created.check(4), Err(CliError::NoSuchNode { node: 4, nodes: 3 })));
        assert!(matches!(created.check(0), Err(CliError::NoSuchNode { .. })));
    }

    #[test]
    fn a_layout_that_is_damaged_or_out_of_bounds_is_an_error() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let texts = [
            "",
            r#"{"nodes":3}"#,
            r#"{"nodes":0,"port":7400}"#,
            r#"{"nodes":9,"port":65500}"#,
            r#"{"nodes":3,"port":1,"x":1}"#,
        ];
        for text in texts {
            fs::write(folder.path().join(FILE), text).expect("written");
            let error = Layout::read(folder.path()).expect_err(text);
            assert!(matches!(error, CliError::ClusterFolder { .. }), "{text}: {error}");
        }
        let other = folder.path().join("other");
        assert!(matches!(Layout::open(other, 3, Some(65_530)), Err(CliError::PortTooHigh { .. })));
    }
}
