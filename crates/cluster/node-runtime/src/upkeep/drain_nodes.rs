//! Drains nodes: the metadata leader moves replicas off draining nodes, a few at a time.
//!
//! All progress is stored in the metadata, so a new metadata leader continues where the old one stopped, and
//! never requests a move twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_controller::{MetadataCommand, MetadataImage, MoveReason, NodeMode, PartitionMove, plan_drain};
use highwater_types::limits::MOVES_AT_ONCE;
use highwater_types::{Clock, NodeId, PartitionId, Random};

use crate::cluster::Cluster;
use crate::error::BrokerError;
use crate::leaders::Leaders;
use crate::replicas::LocalReplicas;

/// Maximum number of concurrent moves, including stalled moves of partitions without a reachable leader.
const MOVES_AT_ONCE_MAX: usize = 1000;

/// Moves replicas off draining nodes.
pub(super) struct NodeDrain {
    cluster: Arc<Cluster>,
    leaders: Arc<Leaders>,
    replicas: Arc<LocalReplicas>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    logged: LoggedFailures,
}

/// Remembers which failures have been logged, so that each one is logged only once.
#[derive(Debug, Default)]
struct LoggedFailures {
    /// Maps each partition that cannot be moved to the reason.
    refused: BTreeMap<PartitionId, String>,
    /// Error from the last attempt to start moves, if it failed.
    failure: Option<String>,
}

impl NodeDrain {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        leaders: Arc<Leaders>,
        replicas: Arc<LocalReplicas>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> Self {
        Self { cluster, leaders, replicas, clock, random, logged: LoggedFailures::default() }
    }

    /// Starts moving more replicas off draining nodes. Returns true if another attempt is needed soon.
    pub(super) async fn move_replicas(&mut self, image: &MetadataImage) -> bool {
        let draining = image.nodes().filter(|node| node.mode == NodeMode::Draining);
        let draining: Vec<NodeId> = draining.map(|node| node.id).collect();
        if draining.is_empty() {
            self.logged = LoggedFailures::default();
            return false;
        }
        let (running, all) = self.moves_in_progress(image);
        let room = MOVES_AT_ONCE.saturating_sub(running).min(MOVES_AT_ONCE_MAX.saturating_sub(all));
        let plans = draining.iter().filter_map(|node| plan_drain(image, *node, self.random.next_u64()).ok());
        let planned = plans.flat_map(|plan| plan.moves);
        let next =
            NextMoves::choose(planned, room, |wanted| self.cluster.check(&self.reassign(vec![wanted.clone()])));
        self.logged.log_refused(next.refused);
        if next.moves.is_empty() {
            return false;
        }
        let count = next.moves.len();
        match self.cluster.propose(&self.reassign(next.moves)).await {
            Ok(_) => {
                self.logged.failure = None;
                tracing::info!(count, "replicas begin to move away from nodes that are being drained");
                false
            }
            Err(error) => {
                self.logged.log_failure(error.to_string());
                true
            }
        }
    }

    fn reassign(&self, moves: Vec<PartitionMove>) -> MetadataCommand {
        let (at, replication_factors) = (self.clock.now(), BTreeMap::new());
        MetadataCommand::MoveReplicas { moves, replication_factors, reason: MoveReason::Drain, at }
    }

    /// Returns the number of reassignments in progress: first those whose partition has a reachable leader,
    /// then all of them.
    fn moves_in_progress(&self, image: &MetadataImage) -> (usize, usize) {
        let (mut running, mut all) = (0, 0);
        for (id, ..) in image.partitions().filter(|(_, _, record)| record.reassignment.is_some()) {
            let leader = self.leaders.current(&self.replicas, id);
            running += usize::from(leader.is_some_and(|leader| self.cluster.is_reachable(leader)));
            all += 1;
        }
        (running, all)
    }
}

impl LoggedFailures {
    fn log_refused(&mut self, refused: BTreeMap<PartitionId, String>) {
        for (partition, reason) in &refused {
            if self.refused.get(partition) != Some(reason) {
                tracing::warn!(%partition, reason, "a replica cannot move away from a node that is being drained; the others go on");
            }
        }
        self.refused.extend(refused);
    }

    fn log_failure(&mut self, reason: String) {
        if self.failure.as_ref() != Some(&reason) {
            tracing::warn!(
                reason,
                "no replica could move away from a node that is being drained; it is tried again"
            );
        }
        self.failure = Some(reason);
    }
}

/// Replica moves to start next.
#[derive(Debug, Default)]
struct NextMoves {
    moves: Vec<PartitionMove>,
    /// Maps each partition that cannot be moved to the reason.
    refused: BTreeMap<PartitionId, String>,
}

impl NextMoves {
    /// Chooses up to `room` of the planned moves. Skips moves that fail `check`. A single command starts all
    /// chosen moves, so one invalid move would make the whole command fail.
    fn choose(
        planned: impl Iterator<Item = PartitionMove>,
        room: usize,
        check: impl Fn(&PartitionMove) -> Result<(), BrokerError>,
    ) -> Self {
        let mut next = Self::default();
        let mut taken = BTreeSet::new();
        for wanted in planned {
            if next.moves.len() >= room {
                break;
            }
            // Skip a second move of the same partition. If two of its replicas are on draining nodes, they move
            // one at a time.
            if !taken.insert(wanted.partition) {
                continue;
            }
            match check(&wanted) {
                Ok(()) => next.moves.push(wanted),
                Err(error) => drop(next.refused.insert(wanted.partition, error.to_string())),
            }
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, TopicId};

    use super::*;

    fn partition(index: u32) -> PartitionId {
        PartitionId { topic: TopicId(uuid::Uuid::from_bytes([7; 16])), index: PartitionIndex(index) }
    }

    #[test]
    fn a_refused_move_does_not_block_other_moves() {
        let planned = [0, 1, 1, 2, 3].map(|index| PartitionMove {
            partition: partition(index),
            replicas: vec![NodeId(2)],
            replicas_before: vec![NodeId(1)],
        });
        let next = NextMoves::choose(planned.into_iter(), 2, |wanted| match wanted.partition.index.0 {
            0 => Err(BrokerError::invalid_request("its topic is gone")),
            _ => Ok(()),
        });
        let moved: Vec<PartitionId> = next.moves.iter().map(|wanted| wanted.partition).collect();
        assert_eq!(moved, [partition(1), partition(2)]);
        assert_eq!(next.refused, BTreeMap::from([(partition(0), "its topic is gone".to_owned())]));
    }
}
