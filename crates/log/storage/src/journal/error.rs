//! Journal errors.

use std::io;
use std::sync::Arc;

use crate::segment::SegmentError;

/// An error that stopped the journal. The process must exit. After the restart, the journal's tail is
/// rewritten before the node votes or acknowledges anything (R2).
#[derive(Debug, Clone, thiserror::Error)]
pub enum JournalError {
    /// A write failed.
    #[error("writing the journal at LSN {lsn} failed: {source}")]
    Write {
        /// LSN of the commit batch being written.
        lsn: u64,
        /// The underlying I/O error.
        source: Arc<io::Error>,
    },
    /// A sync failed. The data may be lost even if it can still be read.
    #[error("syncing the journal up to LSN {lsn} failed: {source}")]
    Sync {
        /// LSN of the newest commit batch covered by the sync.
        lsn: u64,
        /// The underlying I/O error.
        source: Arc<io::Error>,
    },
    /// The sync of a direct write failed. The data may be lost even if it can still be read.
    #[error(transparent)]
    SegmentSync(Arc<SegmentError>),
    /// The commit loop panicked, which is a bug.
    #[error("the journal's writer panicked: see the panic message earlier in the log")]
    Panicked,
    /// The node is shutting down.
    #[error("the journal is closed")]
    Closed,
}
