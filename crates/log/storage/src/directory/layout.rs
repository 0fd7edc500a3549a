//! Names of the files and directories in a data directory.

use std::path::PathBuf;

use highwater_types::RaftGroupId;

/// Directory of the write-ahead journal, which all Raft groups share.
pub const JOURNAL: &str = "journal";
/// Directory with the two copies of the checkpoint.
pub const CHECKPOINT: &str = "checkpoint";
/// Directory of the segments, with one subdirectory per partition, grouped by topic id.
pub const TOPICS: &str = "topics";
/// Directory for data of earlier incarnations and for markers of unreadable files.
pub const QUARANTINE: &str = "quarantine";
/// File that records which node and cluster the data directory belongs to.
pub const IDENTITY: &str = "identity";
/// File with the seed addresses from `highwater cluster init`.
pub const BIRTH: &str = "birth";
/// File with the record of the last `highwater recover --unsafe`.
pub const RECOVERY: &str = "recovery";
/// File with the boot record: the shutdown state, boot id and mount of the last process.
pub const BOOT: &str = "boot";
/// [`BOOT`] is renamed to this if the disk fails while a process is running. The
/// [SIGBUS handler](crate::disk::sigbus) knows both names.
pub const BOOT_REVOKED: &str = "boot.tmp";
/// File locked by the running process. Contains its pid.
pub const LOCK: &str = "lock";
/// Empty file whose allocated blocks are kept for the next start.
pub const RESERVE: &str = "reserve";
/// Like [`RESERVE`], but exists only while a start would need more.
pub const EXTRA_RESERVE: &str = "reserve.extra";
/// Directory of empty files, whose inodes are kept for the next start or checkpoint.
pub const INODE_RESERVE: &str = "checkpoint/inodes";
/// File that records how far the scrub has come. It is in [`CHECKPOINT`], so that it is set aside with the data.
pub const SCRUB: &str = "checkpoint/scrub";
/// File that records how far the journals of the other nodes have come.
pub const PEERS: &str = "peers";
/// File with a recent time that the nodes agreed on.
pub const TIME: &str = "time";
/// Empty file that marks the data as an old copy. It is in [`CHECKPOINT`], so that it is set aside with the data.
pub const OLD_COPY: &str = "checkpoint/old-copy";
/// Empty file that exists while the journal may contain records of removed replicas.
pub const ERASURE_DUE: &str = "checkpoint/erasure-due";
/// File with the paths of the data directory and the journal directory, if the journal has one.
pub const PATHS: &str = "paths";
/// File in a journal directory that names its data directory.
pub const OWNER: &str = "owner";
/// Unix socket that accepts administrative requests from this machine.
pub const ADMIN_SOCKET: &str = "admin.sock";

/// Subdirectories of a data directory. They are durable before [`IDENTITY`] is written.
pub const SUBDIRECTORIES: [&str; 4] = [JOURNAL, CHECKPOINT, TOPICS, QUARANTINE];

/// Suffix of the temporary file used to replace a file atomically.
pub const TEMPORARY_SUFFIX: &str = ".tmp";

/// Directory that mkfs creates in the root of ext file systems.
pub(super) const LOST_AND_FOUND: &str = "lost+found";

/// Returns the directory of a Raft group's segments. The path contains the topic's id, not its name. A topic
/// that is recreated under the same name therefore never finds the old topic's data (R10).
pub fn group_directory(id: RaftGroupId) -> PathBuf {
    match id {
        RaftGroupId::Metadata => PathBuf::from(TOPICS).join("metadata"),
        RaftGroupId::Partition(partition) => {
            PathBuf::from(TOPICS).join(partition.topic.to_string()).join(partition.index.to_string())
        }
    }
}
