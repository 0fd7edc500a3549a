//! Decides when a node has caught up after its start: it has reached a majority, and each of its replicas has been in sync.
//!
//! Replicas that waiting would not bring in sync do not count: damaged ones, those without a leader, and new ones whose vote
//! depends on an unreachable node. Neither do replicas of a partition that is being moved.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_types::{Gather as _, PartitionId};
use tokio::time::Instant;

use super::Admin;

/// Time after which a partition counts as leaderless. Until then, its leader's report may still be on its way.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// How far a node has caught up since its start.
#[derive(Debug, Default)]
pub struct CatchUp {
    /// When the node first had the newest metadata, and its replicas that have not been in sync since.
    behind: Option<(Instant, BTreeSet<PartitionId>)>,
}

impl Admin {
    /// Returns what this node still waits for, or `None` once it has caught up. Call this regularly until then.
    pub fn reason_not_ready(&self, progress: &mut CatchUp) -> Option<String> {
        if !self.cluster.is_registered() {
            let reason = "this node has reached no majority of its cluster since its start; start the other nodes, or check \
                          the network between them";
            return Some(reason.to_owned());
        }
        let (image, own) = (self.cluster.image(), self.cluster.node());
        let (since, behind) = progress.behind.get_or_insert_with(|| {
            (Instant::now(), self.replicas.groups().into_iter().map(|(id, _)| id).gather())
        });
        let is_behind = |id: &PartitionId| {
            let (Some(record), Some(group)) = (image.partition(*id), self.replicas.group(*id)) else {
                return false;
            };
            let status = group.status();
            // The new replicas of a partition get their votes together.
            let awaits_others = status.learners.contains(&own)
                && record.replicas.iter().any(|node| !self.cluster.is_reachable(*node));
            if record.replicas.len() == 1
                || record.reassignment.is_some()
                || status.quarantined.is_some()
                || awaits_others
            {
                return false;
            }
            match self.leaders.current(&self.replicas, *id).filter(|leader| self.cluster.is_reachable(*leader))
            {
                Some(leader) if leader == own => false,
                Some(_) => !group.has_caught_up() || self.leaders.out_of_sync(*id).contains(&own),
                None => since.elapsed() < LEADER_TIMEOUT,
            }
        };
        behind.retain(is_behind);
        let count = behind.len();
        (count > 0).then(|| format!("catching up: {count} of this node's replicas are not in sync yet; see `highwater cluster status`"))
    }
}
