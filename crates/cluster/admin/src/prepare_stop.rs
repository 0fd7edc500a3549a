//! Prepares this node for a stop that cannot be refused, as in Kubernetes: waits for what waiting can mend, and then hands
//! the leaderships over.
//!
//! Two nodes that the cluster cannot spare together are both told to leave only if all running nodes are stopping.
//! Each node shows its phase before it reads those of the others, so at least one of two sees the other.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_node_runtime::node_report::StopPhase;
use highwater_types::{Gather as _, NodeId, PartitionId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Admin, ClusterReports, StopCheck};

/// A node that is not stopped after all must not lead nothing for ever, and keep the others from stopping.
const ANNOUNCED_FOR: Duration = Duration::from_secs(120);
/// A smaller group needs all its members, however long a node waits.
const SPARING_VOTERS_MIN: usize = 3;

/// What the stop of this node still waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StopProgress {
    /// What would lose its majority now, but can keep it later.
    pub check: StopCheck,
    /// Whether all nodes that answer are about to be stopped.
    pub is_cluster_stopping: bool,
    /// Number of groups with other replicas that the node still leads.
    pub leaders_left: usize,
}

/// This node's phase, and when it ends.
#[derive(Default)]
pub(crate) struct AnnouncedStop(Mutex<Option<(StopPhase, Instant)>>);

impl AnnouncedStop {
    pub(crate) fn phase(&self) -> Option<StopPhase> {
        self.0.lock().filter(|(_, until)| Instant::now() < *until).map(|(phase, _)| phase)
    }

    fn set(&self, phase: StopPhase) {
        *self.0.lock() = Some((phase, Instant::now() + ANNOUNCED_FOR));
    }
}

impl Admin {
    /// Takes the next step towards a stop. The caller repeats this until nothing is left to wait for.
    pub async fn prepare_stop(&self) -> StopProgress {
        let own = self.cluster.node();
        if self.announced_stop.phase() != Some(StopPhase::Leaving) {
            self.announced_stop.set(StopPhase::Waiting);
            let mut reports = self.collect_reports().await;
            reports.yield_to_lower_ids(own);
            let progress = self.stop_progress(&reports);
            if progress.check != StopCheck::default() {
                return progress;
            }
        }
        self.announced_stop.set(StopPhase::Leaving);
        let progress = self.stop_progress(&self.collect_reports().await);
        if progress.check == StopCheck::default() {
            self.replicas.host().leave_until(Instant::now() + ANNOUNCED_FOR);
        } else {
            self.announced_stop.set(StopPhase::Waiting);
        }
        progress
    }

    fn stop_progress(&self, reports: &ClusterReports) -> StopProgress {
        if reports.nodes.values().flatten().all(|report| report.stop_phase.is_some()) {
            return StopProgress { is_cluster_stopping: true, ..StopProgress::default() };
        }
        let (own, metadata) = (self.cluster.node(), self.cluster.metadata_group());
        let (status, replicas_of) = (metadata.status(), |id| reports.replica_count(id));
        let voters = status.all_voters();
        let mut check = reports.check_stop(own, &voters, &metadata.pending_voters());
        let lost = reports.unavailable().into_iter().filter(|problem| problem.is_lost);
        let lost: BTreeSet<PartitionId> = lost.map(|problem| problem.id).gather();
        check.partitions.retain(|one| replicas_of(one.id) >= SPARING_VOTERS_MIN && !lost.contains(&one.id));
        check.metadata.take_if(|_| voters.len() < SPARING_VOTERS_MIN);
        let led = reports.led.iter().filter(|(id, (leader, _))| *leader == own && replicas_of(**id) > 1);
        let leaders_left = led.count() + usize::from(status.leader == Some(own) && voters.len() > 1);
        StopProgress { check, is_cluster_stopping: false, leaders_left }
    }
}

impl ClusterReports {
    /// Of several waiting nodes, the one with the lowest id goes first. Otherwise, they could back off together for ever.
    fn yield_to_lower_ids(&mut self, own: NodeId) {
        for report in self.nodes.range_mut(..own).filter_map(|(_, report)| report.as_mut().ok()) {
            report.stop_phase = report.stop_phase.and(Some(StopPhase::Leaving));
        }
    }

    fn replica_count(&self, id: PartitionId) -> usize {
        self.image.partition(id).map_or(0, |record| record.replicas.len())
    }
}
