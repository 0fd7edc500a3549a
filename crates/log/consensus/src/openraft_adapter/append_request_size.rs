//! Limits the size of the requests that replicate log entries to a follower.

/// Maximum number of entries per request to a follower.
pub(crate) const ENTRIES_PER_REQUEST_MAX: u64 = 300;

/// Maximum total size of the entries in one read, in bytes. openraft limits only the number of entries (R21).
pub(crate) const READ_BYTES_MAX: usize = 4 << 20;

/// Maximum size in bytes of a read that does not continue the previous one. Such a read is usually part of the
/// search for the end of a follower's log. The first entry is read even if it is larger.
pub(crate) const PROBE_BYTES_MAX: usize = 4 << 10;
