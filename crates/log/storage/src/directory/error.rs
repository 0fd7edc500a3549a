//! Errors that prevent a data directory from being opened. Each message describes the problem and what the
//! operator can do about it.

use std::io;
use std::os::unix::fs::MetadataExt as _;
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
    /// The journal is in a directory of its own, but none was given.
    #[error(
        "data directory {} keeps its journal in {}: set data.journal_dir to that directory, or pass it to \
         `highwater recover` as --journal-dir. To move the journal back, start the node with that setting, and then \
         with data.journal_dir set to the data directory",
        path.display(),
        last.as_deref().unwrap_or(Path::new("another directory")).display()
    )]
    JournalElsewhere {
        /// Path of the data directory.
        path: PathBuf,
        /// Path of the journal directory at the last start, if known.
        last: Option<PathBuf>,
    },
    /// The journal directory cannot be used.
    #[error("journal directory {} {problem}", path.display())]
    Journal {
        /// Path of the journal directory.
        path: PathBuf,
        /// What is wrong with it.
        problem: JournalProblem,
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

/// Why a journal directory cannot be used. Each message follows the directory's path.
#[derive(Debug, thiserror::Error)]
pub enum JournalProblem {
    /// The data directory has a journal directory, but this one is missing or has no owner.
    #[error(
        "is missing or does not hold this node's journal: mount its disk, or correct data.journal_dir. If the \
         journal is lost, the data directory is of no use: {START_EMPTY}"
    )]
    Missing,
    /// The journal cannot move to a directory that does not exist.
    #[error("does not exist: mount its disk and create the directory, or correct data.journal_dir")]
    NotCreated,
    /// The journal cannot move to a directory with other files.
    #[error("is not empty (it holds {found}): choose an empty directory, and the node moves its journal there")]
    NotEmpty {
        /// Name of one of the files.
        found: String,
    },
    /// The directory belongs to another data directory.
    #[error(
        "belongs to another data directory, or to another copy of this one (node {node} of cluster {cluster}): check \
         data.dir, data.journal_dir and which disks are mounted there"
    )]
    OtherOwner {
        /// Node that the directory belongs to.
        node: NodeId,
        /// Cluster of that node when its journal moved there.
        cluster: ClusterId,
    },
    /// The directory has an owner, but the data directory is empty.
    #[error(
        "holds the journal of node {node} of cluster {cluster}, but the data directory is empty: mount the data \
         disk, or correct data.dir and data.journal_dir. If that node's data is gone for good, empty the journal \
         directory too, and the node starts anew"
    )]
    DataMissing {
        /// Node that the directory belongs to.
        node: NodeId,
        /// Cluster of that node when its journal moved there.
        cluster: ClusterId,
    },
    /// The journal and the checkpoint are from different times.
    #[error(
        "lacks {}, which the data directory needs: one of the two directories is an old or incomplete copy. Mount \
         the current disks. If they are lost, empty both directories: {START_EMPTY}",
        file.display()
    )]
    OtherAge {
        /// The journal file in which the replay begins.
        file: PathBuf,
    },
    /// The data directory has journal files too.
    #[error(
        "is this node's, but journal/ in the data directory has journal files too: if they were moved by hand, move \
         them back; if they are copies, remove them"
    )]
    SecondJournal,
    /// The file that names the owner is corrupt.
    #[error(
        "has a damaged file `owner` ({problem}): check data.journal_dir. If it is right, empty both directories: \
         {START_EMPTY}"
    )]
    OwnerDamaged {
        /// Problem with the file.
        problem: &'static str,
    },
    /// The two directories are nested, or the path cannot be recorded.
    #[error(
        "must not contain the data directory or be inside it, and its path must be one line of at most 1024 bytes: \
         choose another data.journal_dir"
    )]
    UnsuitablePath,
    /// Another process is using the directory.
    #[error("is in use by {}: give each node a journal directory of its own", holder(*pid))]
    Locked {
        /// Pid of the other process, or `None` if it has not written its pid yet.
        pid: Option<u32>,
    },
    /// A disk error. If it interrupted a move of the journal, the next start completes or repeats the move.
    #[error("cannot be used ({0}): check the permissions and the free space of this and the data directory")]
    Io(#[from] io::Error),
}

impl DirectoryError {
    /// Converts an I/O error for the directory at `path`.
    pub fn from_io(path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::PermissionDenied => Self::NotWritable { source: with_owners(source, &path), path },
            io::ErrorKind::ReadOnlyFilesystem => Self::NotWritable { path, source },
            io::ErrorKind::NotADirectory => Self::NotADirectory { path },
            _ => Self::Io { path, source },
        }
    }
}

/// Adds the user of this process, and the owner of the directory or of its nearest parent that exists.
fn with_owners(error: io::Error, path: &Path) -> io::Error {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let found = absolute.ancestors().find_map(|folder| Some((folder, folder.metadata().ok()?)));
    let Some((folder, metadata)) = found else { return error };
    let (user, folder) = (highwater_system::os::effective_user_id(), folder.display());
    let (owner, group, mode) = (metadata.uid(), metadata.gid(), metadata.mode() & 0o7777);
    let owners = format!(
        "this process runs as user {user}, and {folder} belongs to {owner}:{group} with mode {mode:04o}"
    );
    io::Error::new(error.kind(), format!("{error}; {owners}"))
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

/// Advice for data that cannot be used. Never advise a copy of the directory, which would be an old one (R23).
pub(crate) const START_EMPTY: &str = "start the node in an empty directory, so that it copies its data from the \
                                      other nodes; without any, use `highwater backup restore`";
