//! Process exit codes. They let a supervisor tell failures apart, for example an invalid command from a failed
//! disk. 70, 74 and 77 have the same meaning as in `sysexits.h`. The manual's table is generated from this file.

/// The command succeeded.
pub const SUCCESS: i32 = 0;
/// The command failed. Standard error has the reason.
pub const FAILURE: i32 = 1;
/// The command line or the node's configuration is invalid. Nothing was done.
pub const USAGE: i32 = 2;
/// `diff` has found differences, `group lag` has found a lag above its limit, or the key of a conditional `produce` has
/// changed.
pub const CONDITION_FAILED: i32 = 3;
/// The node has found a bug in its replication or its log, and has stopped before it could harm records. Start the node
/// again, and report the last lines of its log.
pub const BROKEN_INVARIANT: i32 = 70;
/// A sync or a read of the disk failed, or the disk is an old copy. The node exits because its page cache may no longer
/// match the disk. Check the disk, and start the node again: it recovers from the durable data, or from the other nodes.
pub const DISK_FAILED: i32 = 74;
/// The node was removed, its data directory was replaced, or another process has its id. A restart does not help. With an
/// empty data directory, the node joins as a new member.
pub const NODE_REMOVED: i32 = 77;
/// The command was interrupted by Ctrl-C.
pub const INTERRUPTED: i32 = 130;
