//! Process exit codes. They let a supervisor tell failures apart, for example an invalid command from a failed
//! disk. Codes documented with an `EX_` name have the same number as in `sysexits.h`.

/// The command succeeded.
pub const SUCCESS: i32 = 0;
/// The command failed. The reason is printed to stderr.
pub const FAILURE: i32 = 1;
/// The command line is invalid. Nothing was done.
pub const USAGE: i32 = 2;
/// The node has found a bug in its replication or its log (`EX_SOFTWARE`). The next start recovers from the durable data.
pub const BROKEN_INVARIANT: i32 = 70;
/// The node no longer belongs to its cluster (`EX_NOPERM`), because it was removed or its data directory was
/// replaced. Restarting it does not help, but it can join again with an empty data directory.
pub const NODE_REMOVED: i32 = 77;
/// The disk failed (`EX_IOERR`): a sync returned an error, or a mapped page could not be read. The page cache
/// may no longer match the disk, so the process must exit. The next start recovers from the durable data.
pub const DISK_FAILED: i32 = 74;
