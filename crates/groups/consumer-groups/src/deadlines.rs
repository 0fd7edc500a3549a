//! Deadlines of a coordinator. They are not replicated, so a new coordinator has to set all of them again.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{GroupName, MemberId};
use crate::time::Uptime;

/// Action to take when a deadline expires.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Due {
    /// Fence a member that has sent no request within its session timeout.
    Session(GroupName, MemberId),
    /// Fence a member that has not released its revoked partitions within its rebalance timeout.
    Revocation(GroupName, MemberId),
    /// End the join phase of a classic group.
    Join(GroupName),
    /// Remove the members of a classic group that have joined but not requested their assignments.
    Sync(GroupName),
    /// Compute a group's delayed assignment.
    Assignment(GroupName),
    /// Remove a share group's consumer that has sent no request within the session timeout.
    ShareSession(GroupName, MemberId),
    /// Deliver the share group's records that no consumer has claimed since the coordinator changed.
    ShareClaims(GroupName),
    /// Deliver a share group's returned records whose delay is over.
    ShareDelay(GroupName),
    /// Return a share group's records whose leases have expired.
    ShareLeases(GroupName),
    /// Check for expired offsets.
    OffsetsCheck,
}

/// A set of deadlines, at most one for each action or other key.
#[derive(Debug, Clone)]
pub(crate) struct Deadlines<K = Due> {
    by_time: BTreeSet<(Uptime, K)>,
    times: BTreeMap<K, Uptime>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self { by_time: BTreeSet::new(), times: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Deadlines<K> {
    /// Sets the deadline for an action, replacing any existing one.
    pub(crate) fn set(&mut self, due: K, at: Uptime) {
        if let Some(before) = self.times.insert(due.clone(), at) {
            self.by_time.remove(&(before, due.clone()));
        }
        self.by_time.insert((at, due));
    }

    /// Sets the deadline for an action unless it already has one.
    pub(crate) fn set_if_none(&mut self, due: K, at: Uptime) {
        if !self.times.contains_key(&due) {
            self.set(due, at);
        }
    }

    /// Brings an existing deadline forward to `at`. Never postpones it.
    pub(crate) fn bring_forward(&mut self, due: K, at: Uptime) {
        if self.times.get(&due).is_some_and(|before| *before > at) {
            self.set(due, at);
        }
    }

    /// Removes the deadline for an action.
    pub(crate) fn clear(&mut self, due: K) {
        if let Some(at) = self.times.remove(&due) {
            self.by_time.remove(&(at, due));
        }
    }

    /// Returns the deadline for an action.
    pub(crate) fn get(&self, due: &K) -> Option<Uptime> {
        self.times.get(due).copied()
    }

    /// Returns the earliest deadline.
    pub(crate) fn next(&self) -> Option<Uptime> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes the earliest expired deadline and returns its action, or `None` if no deadline has expired.
    pub(crate) fn pop(&mut self, now: Uptime) -> Option<K> {
        let (at, _) = self.by_time.first()?;
        if *at > now {
            return None;
        }
        let (_, due) = self.by_time.pop_first()?;
        self.times.remove(&due);
        Some(due)
    }
}
