//! Counts leader elections and leader changes in a node's Raft groups.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use highwater_types::Term;

use crate::raft_group::RaftGroupStatus;

/// Number of elections and leader changes since the node started.
#[derive(Debug, Default)]
pub struct ElectionMetrics {
    won: AtomicU64,
    changes: AtomicU64,
}

impl ElectionMetrics {
    /// Returns the number of times that a replica on this node became leader.
    pub fn won(&self) -> u64 {
        self.won.load(Relaxed)
    }

    /// Returns the number of leader changes observed by replicas on this node. A new term counts as a change
    /// even if the same node leads again. The first leader observed by a replica does not count.
    pub fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    /// Updates the counts if `status` shows a leader in a new term. `led` is the term of the last observed
    /// leader and is updated as well.
    pub(crate) fn observe(&self, status: &RaftGroupStatus, led: &mut Option<Term>) {
        if status.leader.is_none() || *led == Some(status.term) {
            return;
        }
        if status.is_leader {
            self.won.fetch_add(1, Relaxed);
        }
        if led.replace(status.term).is_some() {
            self.changes.fetch_add(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::NodeId;

    use super::*;

    #[test]
    fn a_leader_counts_once_and_the_first_is_no_change() {
        let (elections, mut led) = (ElectionMetrics::default(), None);
        let status = |leader: Option<u64>, term| RaftGroupStatus {
            leader: leader.map(NodeId),
            term: Term(term),
            is_leader: leader == Some(1),
            ..RaftGroupStatus::default()
        };
        for (seen, counts) in [
            (status(None, 1), (0, 0)),
            (status(Some(2), 1), (0, 0)),
            (status(Some(2), 1), (0, 0)),
            (status(None, 2), (0, 0)),
            (status(Some(1), 3), (1, 1)),
            (status(Some(1), 3), (1, 1)),
            (status(Some(1), 4), (2, 2)),
        ] {
            elections.observe(&seen, &mut led);
            assert_eq!((elections.won(), elections.changes()), counts, "{seen:?}");
        }
    }
}
