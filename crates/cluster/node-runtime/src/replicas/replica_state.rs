//! The state of each replica of a partition. The leader knows the state of every replica, a follower only its
//! own.

use std::time::Duration;

use highwater_consensus::{MemberStatus, RaftGroup};
use highwater_controller::PartitionRecord;
use highwater_types::{NodeId, PartitionId};

use super::LocalReplicas;
use crate::node_report::{ReplicaRole, ReplicaState};

impl LocalReplicas {
    /// Returns the states of all replicas of a partition: first the assigned replicas in order, then those
    /// being removed by a reassignment.
    pub fn replica_states(&self, id: PartitionId, record: &PartitionRecord) -> Vec<ReplicaState> {
        let group = self.group(id);
        let standing = group.as_ref().and_then(RaftGroup::member_statuses);
        let entry_bytes = group.as_ref().map_or(0, bytes_per_entry);
        record
            .holders()
            .map(|node| {
                let mut state = self.state_of_node(node);
                state.is_leaving = !record.replicas.contains(&node);
                if let Some(standing) = &standing {
                    add_progress(&mut state, standing.get(&node), entry_bytes, self.node);
                }
                if node == self.node {
                    if let Some(damage) = self.damage_of(id) {
                        state.quarantine = Some(damage.reason);
                        state.quarantined_ranges = damage.ranges;
                    }
                    state.high_watermark =
                        group.as_ref().map(|group| group.log().watermarks().high_watermark());
                }
                state
            })
            .collect()
    }

    /// Returns the state of the replica on `node`, without any information from its Raft group.
    fn state_of_node(&self, node: NodeId) -> ReplicaState {
        let own = node == self.node;
        ReplicaState {
            node,
            role: None,
            is_leader: false,
            is_in_sync: false,
            is_reachable: own || self.host.is_reachable(node),
            lag_entries: None,
            lag_bytes: None,
            high_watermark: None,
            last_seen: if own { Some(Duration::ZERO) } else { self.host.last_heard(node) },
            quarantine: None,
            quarantined_ranges: Vec::new(),
            is_leaving: false,
        }
    }
}

/// Adds the leader's information about a replica to `state`.
fn add_progress(state: &mut ReplicaState, standing: Option<&MemberStatus>, entry_bytes: u64, leader: NodeId) {
    let Some(standing) = standing else {
        state.role = (!state.is_leaving).then_some(ReplicaRole::Missing);
        return;
    };
    state.role = Some(if standing.is_voter { ReplicaRole::Voter } else { ReplicaRole::Learner });
    state.is_leader = state.node == leader;
    state.is_reachable = standing.is_reachable;
    state.is_in_sync = standing.is_in_sync();
    // Report the lag only while the replica follows the leader. Otherwise, its last known position may be
    // stale.
    if standing.is_following {
        state.lag_entries = Some(standing.lag_entries);
        state.lag_bytes = Some(standing.lag_entries.saturating_mul(entry_bytes));
    }
}

/// Returns the average size of a log entry in bytes.
fn bytes_per_entry(group: &RaftGroup) -> u64 {
    let log = group.log();
    let (purged, last) = log.bounds();
    let index = |id: Option<highwater_consensus::LogId>| id.map_or(0, |id| id.index.0 + 1);
    let entries = index(last).saturating_sub(index(purged));
    let stored = log.segments().map_or(0, |segments| segments.size_bytes());
    let tail = u64::try_from(log.tail_bytes()).unwrap_or(u64::MAX);
    stored.saturating_add(tail).checked_div(entries).unwrap_or(0)
}
