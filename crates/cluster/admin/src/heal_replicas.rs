//! Brings this node's quarantined replicas back while it runs. Each heals on its own, whatever the others wait for.
//!
//! A replica that has only lost batches gets them from any other replica. If that fails, or the damage is of another kind,
//! the replica is **rebuilt**: it deletes its data and joins its group as a new member. It does so only while a majority
//! is in sync and intact without it, so the data holds nothing that is worth keeping.
//!
//! If a majority is damaged, no leader comes. A replica is then rebuilt as soon as an intact one has all its entries.
//! It cannot vote after that, so an operator can continue from the intact one (R30).

use std::time::Duration;

use highwater_consensus::{RaftGroup, TailRepairError};
use highwater_node_runtime::replicas::OldData;
use highwater_types::{NodeId, PartitionId, mutant};
use tokio::time::{Instant, sleep};

use super::discard_damaged_data::why_needed;
use super::{Admin, ClusterReports};

/// Pause between two attempts, in which peers may have returned.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Only its start puts a replica into quarantine, which is rare once the node runs.
const LOOK_ANYWAY: Duration = Duration::from_secs(30);

impl Admin {
    /// Heals quarantined replicas until the future is dropped. A read-only node cannot store a repair.
    pub async fn heal_replicas(&self) {
        while self.cluster.read_only().is_none() && !mutant!(QuarantineStays) {
            let (quarantined, mut reports) = (self.replicas.quarantined_groups(), None);
            for (id, group) in &quarantined {
                match self.heal(*id, group, &mut reports).await {
                    Ok(data) => self.restart(*id, data).await,
                    Err(obstacle) => self.replicas.damage().note_obstacle(*id, obstacle),
                }
            }
            self.replicas.damage().retain_obstacles(&quarantined.iter().map(|(id, _)| *id).collect());
            let is_starting = self.started_at.elapsed() < LOOK_ANYWAY;
            sleep(if is_starting || !quarantined.is_empty() { RETRY_AFTER } else { LOOK_ANYWAY }).await;
        }
    }

    /// Returns what becomes of the replica's data, or what the replica waits for. Replicas share recent `reports`.
    async fn heal(
        &self,
        id: PartitionId,
        group: &RaftGroup,
        reports: &mut Option<(ClusterReports, Instant)>,
    ) -> Result<OldData, String> {
        let Err(unrepaired) = self.replicas.host().repair_tail(group).await else { return Ok(OldData::Kept) };
        if self.cluster.image().partition(id).is_some_and(|record| !record.is_replicated()) {
            return Err("there is no other replica: restore the topic from a backup, or delete it".to_owned());
        }
        reports.take_if(|(_, collected_at)| collected_at.elapsed() > RETRY_AFTER);
        let (reports, _) = match reports {
            Some(reports) => reports,
            None => reports.insert((self.collect_reports().await, Instant::now())),
        };
        if self.leaders.leader(id).is_none() {
            if matches!(unrepaired, TailRepairError::NoSource(_))
                && self.blocks_recovery(id, group, reports).await
            {
                return Ok(OldData::Discarded);
            }
            return Err(format!(
                "{unrepaired}, and they have no leader: start their nodes; if all of them run and this stays, continue \
                 from an intact one with `highwater partition recover`"
            ));
        }
        let damaged_too = || {
            let mut in_sync = reports.attention.get(&id)?.iter().filter(|state| state.is_in_sync);
            let other = in_sync.find(|state| !reports.is_sound(id, state.node))?;
            Some(format!("the replica on node {} is damaged too, or its disk is full", other.node))
        };
        match why_needed(reports, id, self.cluster.node()).or_else(damaged_too) {
            Some(reason) => Err(format!("{unrepaired}, and {reason}")),
            None => Ok(OldData::Discarded),
        }
    }

    /// Returns whether a damaged majority cannot repair itself although all nodes run, and this replica has no entry that
    /// an intact one lacks.
    async fn blocks_recovery(&self, id: PartitionId, group: &RaftGroup, reports: &ClusterReports) -> bool {
        let holders: Vec<_> =
            reports.image.partition(id).into_iter().flat_map(|record| record.holders()).collect();
        let (damaged, others): (Vec<NodeId>, Vec<NodeId>) =
            holders.iter().partition(|node| reports.is_damaged(id, **node));
        // A repair asks only reachable nodes. Right after this node's start, others can answer before they count as such.
        let can_be_asked = |node: &NodeId| reports.answers(*node) && self.cluster.is_reachable(*node);
        if !holders.iter().all(can_be_asked) || damaged.len() * 2 <= holders.len() {
            return false;
        }
        // A node that has started since the last attempt may have the batch.
        if !matches!(self.replicas.host().repair_tail(group).await, Err(TailRepairError::NoSource(_))) {
            return false;
        }
        for node in others {
            if self.replicas.host().is_superseded_by(group, node).await {
                return true;
            }
        }
        false
    }

    async fn restart(&self, id: PartitionId, data: OldData) {
        let Some(topic) = self.cluster.image().topic_on(self.cluster.node(), id.topic) else { return };
        let (name, partition) = (&topic.name, id.index);
        match data {
            OldData::Kept => {
                tracing::warn!(topic = %name, %partition, "a damaged replica is back, with all batches that any replica has")
            }
            OldData::Discarded => {
                tracing::warn!(topic = %name, %partition, "a damaged replica is copied anew from the others");
            }
        }
        self.replicas.end_quarantine(id, &topic, data).await;
    }
}
