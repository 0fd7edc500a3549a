//! Interface between the log and the state machine of a Raft group. The cluster metadata and the producer state
//! of a partition are such state machines. Every checkpoint includes their state.

use bytes::Bytes;
use highwater_types::Offset;

use crate::entry::Entry;

/// The state machine of a Raft group.
///
/// After [`Applier::restore`], the state machine receives every later committed entry exactly once, in index
/// order. It must be deterministic: no clock, no randomness, no I/O.
pub trait Applier: Send + 'static {
    /// Checks whether this version of Highwater can apply a committed control entry. If it cannot, the group
    /// and the node stop, because skipping the entry would lose its effect permanently.
    ///
    /// # Errors
    /// Returns the reason if this version cannot apply the entry.
    fn check(&self, _entry: &Entry) -> Result<(), String> {
        Ok(())
    }

    /// Applies one committed entry. A record batch has already been written to its segment, and a control
    /// entry has already passed [`Applier::check`].
    fn apply(&mut self, entry: &Entry) -> Applied;

    /// Called after applied entries become visible to readers. Implementations wake waiting readers here.
    fn applied(&mut self) {}

    /// Returns the offset down to which [`crate::RaftLog::prepend`] may lower the log start, if it may at all.
    fn returnable_from(&self) -> Option<Offset> {
        None
    }

    /// Encodes the complete state as of the last applied entry.
    fn snapshot(&self) -> Bytes;

    /// Restores the state encoded by [`Applier::snapshot`]. An empty slice represents the state before the
    /// first entry.
    ///
    /// # Errors
    /// Returns an error if the bytes cannot be decoded. The group is then quarantined.
    fn restore(&mut self, state: &[u8]) -> Result<(), RestoreError>;
}

/// Result of applying an entry.
#[derive(Debug, Clone, Default)]
pub struct Applied {
    /// Response returned to the proposer.
    pub response: Bytes,
    /// New log start offset, if the entry moves it (R8). Ignored if it is below the current log start.
    pub log_start: Option<Offset>,
}

/// Error returned when an encoded state cannot be decoded.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the stored state of the group cannot be read: {0}")]
pub struct RestoreError(pub String);
