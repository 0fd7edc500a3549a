//! Retired node incarnations. Each incarnation identifies a data directory. It is retired when its node is
//! removed or registers with another directory. A retired incarnation must not rejoin the cluster, because
//! the promises it made as a member of Raft groups no longer hold.
//!
//! Incarnations are random and unordered, so each one has to be stored. A single bounded list covers both
//! removed and registered nodes. When the list is full, the oldest entry is dropped. A node that returns with
//! the dropped incarnation would be mistaken for one with a new, empty directory. The alternative would be to
//! reject node removals while the list is full, but then an operator would have to intervene again and again.

use highwater_types::limits::RETIRED_INCARNATIONS_MAX;
use highwater_types::{Incarnation, NodeId, TimestampMs};

/// A retired node incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetiredIncarnation {
    /// Node id.
    pub node: NodeId,
    /// Incarnation of the node's data directory.
    pub incarnation: Incarnation,
    /// Time of the removal or replacement, by the proposer's clock.
    pub at: TimestampMs,
}

/// Bounded list of retired incarnations, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RetiredIncarnations {
    gone: Vec<RetiredIncarnation>,
}

impl RetiredIncarnations {
    /// Returns all retired incarnations, oldest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &RetiredIncarnation> {
        self.gone.iter()
    }

    /// Returns the entry for the given incarnation if it is retired.
    pub fn find(&self, node: NodeId, incarnation: Incarnation) -> Option<&RetiredIncarnation> {
        self.gone.iter().find(|gone| gone.node == node && gone.incarnation == incarnation)
    }

    /// Adds an incarnation, dropping the oldest one if the list is full.
    pub(crate) fn add(&mut self, retired: RetiredIncarnation) {
        if self.gone.len() >= RETIRED_INCARNATIONS_MAX {
            self.gone.remove(0);
        }
        self.gone.push(retired);
    }
}
