//! Errors during the startup, operation and shutdown of a node. Each message tells the operator what to do.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use highwater_broker::BrokerError;
use highwater_storage::OpenError;
use highwater_storage::directory::DirectoryError;
use highwater_tls::{CertificateOwner, CredentialsError};
use highwater_types::{ErrorCode, NodeId};

use crate::config::RESTORE_VARIABLES_PREFIX;

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The store in the data directory cannot be opened.
    #[error("the data cannot be opened: {0}")]
    Store(#[from] OpenError),
    /// The node's certificates cannot be used.
    #[error("{0}")]
    Certificates(#[from] CredentialsError),
    /// The bucket's credentials are missing or malformed. A bucket that refuses them does not keep the node from starting.
    #[error(transparent)]
    Bucket(#[from] highwater_bucket::OpenError),
    /// The client for `storage.restore_url` cannot be built.
    #[error("{}", .0.worded("storage.restore_url", RESTORE_VARIABLES_PREFIX))]
    RestoreBucket(highwater_bucket::OpenError),
    /// The certificate belongs to another node or to a user.
    #[error("this is node {node}, but its configuration has the certificate of {owner}")]
    OtherCertificate {
        /// Node that was started.
        node: NodeId,
        /// Owner of the certificate.
        owner: CertificateOwner,
    },
    /// The certificate is not valid for a host that the node advertises.
    #[error(
        "the certificate of this node is not valid for {host}, its host in {setting}. If the node has moved, write its \
         file with `highwater cluster prepare --move NODE HOST`; otherwise, use `highwater cluster prepare --renew`"
    )]
    CertificateLacksHost {
        /// The setting with the address.
        setting: &'static str,
        /// The host name or IP address.
        host: String,
    },
    /// Another process is already listening on the port.
    #[error(
        "{listener} cannot listen on {address}: another process uses the port. Stop that process or choose \
         another port"
    )]
    PortInUse {
        /// Name of the listener.
        listener: &'static str,
        /// Listen address.
        address: SocketAddr,
    },
    /// The listener has neither TLS nor authentication, but would be reachable from other machines.
    #[error(
        "{listener} must not listen on {address}: whoever reaches that address could read and write \
         everything. Give the node certificates (`highwater cluster prepare`), listen on 127.0.0.1, or say \
         that it is meant with --insecure"
    )]
    NotLoopback {
        /// Name of the listener.
        listener: &'static str,
        /// Listen address.
        address: SocketAddr,
    },
    /// The operating system does not allow the process to listen on the address.
    #[error(
        "{listener} cannot listen on {address}: {source}. Is this an address of this machine, and may the \
         process use the port?"
    )]
    Bind {
        /// Name of the listener.
        listener: &'static str,
        /// Listen address.
        address: SocketAddr,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The operating system could not create a thread.
    #[error("cannot start the thread that serves the other nodes: {0}. Does the process have a thread limit?")]
    Thread(#[source] io::Error),
    /// The definitions file cannot be imported.
    #[error("the definitions in {} cannot be imported:\n  {}", path.display(), problems.join("\n  "))]
    Definitions {
        /// The file.
        path: PathBuf,
        /// All causes.
        problems: Vec<String>,
    },
    /// [`StartOptions::before_ready`](crate::StartOptions::before_ready) has failed.
    #[error("{0}")]
    BeforeReady(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The broker did not start.
    #[error("the node cannot serve: {0}")]
    Broker(#[from] BrokerError),
    /// The node failed during startup, for a reason that can also affect a running node.
    #[error(transparent)]
    Failed(#[from] NodeFailure),
    /// The API description compiled into the program is invalid.
    #[error("the built-in API description cannot be read: {0}; this build is broken")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// A failure that forces a running node to stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeFailure {
    /// Writing or syncing the journal failed, so the page cache might differ from the data on disk. The next
    /// start recovers all durable data.
    #[error(
        "the disk failed: {reason}. Nothing that was acknowledged is lost; check the disk, then start the \
         node again"
    )]
    Disk {
        /// Description of the failed operation.
        reason: String,
    },
    /// The node's data is corrupt, and the cluster does not need it. The next start sets the data aside.
    #[error(
        "the data of this node is damaged, and the cluster does not need it. Start the node again: it sets \
         the data aside and rejoins as a new member"
    )]
    DataNotNeeded,
    /// Another node knows that this one had stored more than its data directory has now. The next start treats the data
    /// as damaged.
    #[error(
        "{reason}. Its vote could erase acknowledged records. Start the node again: it sets the data aside \
         and rejoins as a new member, once the other nodes have all of it"
    )]
    OldCopy {
        /// Reason given by the node that rejected the connection.
        reason: String,
    },
    /// The cluster no longer accepts this node: the node was removed, its data directory was replaced, or the
    /// cluster lost its majority and was recovered from a different node. This node can rejoin only with an
    /// empty data directory.
    #[error("the cluster goes on without this node: {reason}")]
    ShutOut {
        /// Reason given by the node that rejected the connection.
        reason: String,
    },
    /// A listener stopped before the node was shut down.
    #[error("the {listener} listener failed: {reason}")]
    Listener {
        /// Name of the listener.
        listener: &'static str,
        /// Description of the listener's error.
        reason: String,
    },
}

/// An error during a shutdown. No acknowledged record is lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// The final checkpoint failed. The next start replays the journal instead.
    #[error(transparent)]
    Broker(#[from] BrokerError),
    /// The data directory could not be marked as cleanly closed. The next start runs a recovery.
    #[error("the data directory could not be marked as cleanly closed: {0}")]
    MarkClean(io::Error),
}

impl ShutdownError {
    /// Returns whether the final checkpoint failed because of the disk. A full disk does not count as a disk
    /// failure.
    pub fn is_disk_failure(&self) -> bool {
        match self {
            Self::Broker(error) => error.code != ErrorCode::NoSpace,
            Self::MarkClean(_) => false,
        }
    }
}
