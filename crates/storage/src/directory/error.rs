//! Errors that prevent a data directory from being opened. Each message describes the problem and what the
//! operator can do about it.

use std::io;
use std::path::{Path, PathBuf};

use highwater_types::{ClusterId, NodeId};

/// Error returned when a data directory cannot be opened. The directory is unchanged unless noted otherwise.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The path is a file.
    #[error("{} is not a directory: choose a directory for the data", path.display())]
    NotADirectory {
        /// Path that was expected to be a directory.
        path: PathBuf,
    },
    /// The directory contains files that do not belong to Highwater.
    #[error(
        "{} is not empty and not a Highwater data directory (it holds {found}): \
         choose an empty directory or one that does not exist yet",
        path.display()
    )]
    Foreign {
        /// Path of the directory.
        path: PathBuf,
        /// Names of some of the foreign files.
        found: String,
    },
    /// The directory contains data but no identity file.
    #[error(
        "{} holds data ({found}) but its identity file is missing: if it was moved, move it back; otherwise \
         start the node in an empty directory; a new one is never created over existing data",
        path.display()
    )]
    IdentityMissing {
        /// Path of the data directory.
        path: PathBuf,
        /// Names of some of the data files.
        found: String,
    },
    /// The identity file exists, but a subdirectory is missing.
    #[error(
        "data directory {} lacks its subdirectory {missing}: part of the data was removed; \
         if it was moved, move it back; otherwise start this node in an empty directory",
        path.display()
    )]
    Incomplete {
        /// Path of the data directory.
        path: PathBuf,
        /// Name of the missing subdirectory.
        missing: &'static str,
    },
    /// The identity file is corrupt.
    #[error(
        "the identity file of data directory {} is damaged ({problem}): {START_EMPTY}",
        path.display()
    )]
    IdentityDamaged {
        /// Path of the data directory.
        path: PathBuf,
        /// Problem with the file.
        problem: &'static str,
    },
    /// The directory was written by a newer version of Highwater.
    #[error(
        "data directory {} has format version {found}, and this version of Highwater reads up to {supported}: \
         use the version that wrote it, or a newer one",
        path.display()
    )]
    NewerFormat {
        /// Path of the data directory.
        path: PathBuf,
        /// Format version of the directory.
        found: u32,
        /// Highest format version supported by this program.
        supported: u32,
    },
    /// The directory belongs to another node.
    #[error(
        "data directory {} belongs to node {found}, not to node {expected}: check the node id and the directory",
        path.display()
    )]
    OtherNode {
        /// Path of the data directory.
        path: PathBuf,
        /// Configured node id.
        expected: NodeId,
        /// Node id found in the directory.
        found: NodeId,
    },
    /// The directory belongs to another cluster.
    #[error(
        "data directory {} belongs to cluster {found}, not to cluster {expected}: \
         check the cluster id and the directory",
        path.display()
    )]
    OtherCluster {
        /// Path of the data directory.
        path: PathBuf,
        /// Configured cluster id.
        expected: ClusterId,
        /// Cluster id found in the directory.
        found: ClusterId,
    },
    /// `highwater recover --unsafe` was interrupted.
    #[error(
        "data directory {} is half recovered: run `highwater recover --unsafe` on it again to finish the recovery",
        path.display()
    )]
    RecoveryCutShort {
        /// Path of the data directory.
        path: PathBuf,
    },
    /// Another process is using the directory.
    #[error("data directory {} is in use by {}: stop it first, or choose another directory", path.display(), holder(*pid))]
    Locked {
        /// Path of the data directory.
        path: PathBuf,
        /// Pid of the other process, or `None` if it has not written its pid yet.
        pid: Option<u32>,
    },
    /// The current user lacks permission, or the file system is read-only.
    #[error(
        "data directory {} cannot be read and written ({source}): give this user read and write permission on it \
         and on all in it, mount its file system read-write, or choose another directory",
        path.display()
    )]
    NotWritable {
        /// Path of the data directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Any other disk error. If it interrupted a change to the directory, the next start completes or repeats
    /// that change.
    #[error("data directory {}: {source}", path.display())]
    Io {
        /// Path of the data directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

impl DirectoryError {
    /// Converts an I/O error for the directory at `path`.
    pub(super) fn from_io(path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                Self::NotWritable { path, source }
            }
            io::ErrorKind::NotADirectory => Self::NotADirectory { path },
            _ => Self::Io { path, source },
        }
    }
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

/// Advice for data that cannot be used. Never advise a copy of the directory, which would be an old one (R23).
pub(crate) const START_EMPTY: &str = "start the node in an empty directory, so that it copies its data from the \
                                      other nodes; without any, use `highwater backup restore`";
