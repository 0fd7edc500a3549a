//! Plans, starts, tracks and cancels reassignments.
//!
//! Planning has no side effects. Starting a reassignment writes it to the metadata, and the partition's leader
//! then moves the replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_controller::{
    MetadataCommand, MetadataImage, PartitionMove, PartitionRecord, TopicRecord, plan_balance, plan_drain,
    plan_replication,
};
use highwater_node_runtime::cluster::{find_node, find_partition, find_topic};
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::node_report::ReplicaState;
use highwater_node_runtime::request::{PartitionRef, TopicRef};
use highwater_types::limits::MOVES_PER_COMMAND_MAX;
use highwater_types::{Gather as _, NodeId, PartitionId, PartitionIndex, TimestampMs, TopicId};

use super::nodes::{StuckPartition, cannot_leave};
use super::{Admin, ClusterReports};

/// Goal of a reassignment plan.
#[derive(Debug, Clone)]
pub enum ReassignmentGoal {
    /// Balance replicas and preferred leaders across the active nodes.
    Balance,
    /// Move all replicas off a node.
    Drain(NodeId),
    /// Change the replication factor of a topic.
    Replicate(TopicRef, u32),
    /// Place the replicas of each given partition on the nodes listed for it.
    Assign(Vec<(PartitionRef, Vec<NodeId>)>),
}

/// A set of partition moves that are started together.
#[derive(Debug, Clone, Default)]
pub struct ReassignmentPlan {
    /// The moves to start.
    pub moves: Vec<PlannedMove>,
    /// New replication factors, for topics whose replication factor changes.
    pub replication_factors: BTreeMap<TopicId, u32>,
}

/// A planned move of one partition.
#[derive(Debug, Clone)]
pub struct PlannedMove {
    /// Partition to move.
    pub partition: PartitionRef,
    /// New replicas.
    pub replicas: Vec<NodeId>,
    /// Replicas at the time of planning. The move is rejected if they have changed since.
    pub replicas_before: Vec<NodeId>,
    /// Size of the partition in bytes, or 0 if unknown.
    pub size_bytes: u64,
}

/// Result of planning a reassignment.
#[derive(Debug, Clone)]
pub struct PlannedReassignment {
    /// Planned moves.
    pub plan: ReassignmentPlan,
    /// Partitions that cannot be moved, although the goal requires it.
    pub stuck: Vec<StuckPartition>,
    /// Number of further moves that are needed to reach the goal but did not fit in this plan. Once this plan's
    /// moves are complete, create another plan for the rest.
    pub more: usize,
    /// Metadata version that the plan is based on.
    pub metadata_version: u64,
}

/// A reassignment in progress.
#[derive(Debug, Clone)]
pub struct ReassignmentProgress {
    /// Name of the topic.
    pub topic: String,
    /// Id of the partition.
    pub id: PartitionId,
    /// New replicas.
    pub replicas: Vec<NodeId>,
    /// Previous replicas, which are restored if the reassignment is cancelled.
    pub before: Vec<NodeId>,
    /// Nodes whose replicas are being removed.
    pub leaving: Vec<NodeId>,
    /// Time at which the reassignment was requested.
    pub started_at: TimestampMs,
    /// Leader of the partition, if any.
    pub leader: Option<NodeId>,
    /// Replica states reported by the leader.
    pub states: Vec<ReplicaState>,
    /// Size of the partition, in bytes.
    pub size_bytes: u64,
    /// Description of what the reassignment is waiting for.
    pub waits_for: String,
}

impl Admin {
    /// Plans a reassignment without starting it.
    ///
    /// # Errors
    /// Returns an error if the goal refers to an unknown node, topic or partition, or if the cluster would
    /// reject the moves.
    pub async fn plan_reassignment(&self, goal: ReassignmentGoal) -> Result<PlannedReassignment, BrokerError> {
        let reports = self.collect_reports().await;
        let image = &reports.image;
        let seed = self.random.next_u64();
        let (mut moves, stuck, replication_factors) = match goal {
            ReassignmentGoal::Balance => (plan_balance(image, seed), Vec::new(), BTreeMap::new()),
            ReassignmentGoal::Drain(node) => {
                find_node(image, node)?;
                let plan = plan_drain(image, node, seed)
                    .map_err(|error| BrokerError::new(error.code(), error.to_string()))?;
                let stuck = plan.stuck.iter().filter_map(|found| {
                    let topic = image.topic(found.partition.topic)?;
                    Some(cannot_leave(topic, found))
                });
                let stuck = stuck.collect();
                (plan.moves, stuck, BTreeMap::new())
            }
            ReassignmentGoal::Replicate(topic, factor) => {
                let topic = find_topic(image, &topic)?.id;
                let is_sound =
                    |id, node| reports.is_sound(id, node) || highwater_types::mutant!(PlanIgnoresSync);
                let moves = plan_replication(image, topic, factor, is_sound, seed)
                    .map_err(|error| BrokerError::new(error.code(), error.to_string()))?;
                let (moves, factors) = self.check_moves(image, moves)?;
                (moves, Vec::new(), factors)
            }
            ReassignmentGoal::Assign(wanted) => {
                let (moves, factors) = self.check_moves(image, assigned(image, &wanted)?)?;
                (moves, Vec::new(), factors)
            }
        };
        let more = moves.len().saturating_sub(MOVES_PER_COMMAND_MAX);
        moves.truncate(MOVES_PER_COMMAND_MAX);
        let moves = moves.into_iter().filter_map(|wanted| planned(&reports, wanted)).collect();
        let plan = ReassignmentPlan { moves, replication_factors };
        Ok(PlannedReassignment { plan, stuck, more, metadata_version: image.version().0 })
    }

    /// Drops moves that change nothing and validates the rest. Returns the remaining moves and the replication
    /// factors that change as a result.
    pub(crate) fn check_moves(
        &self,
        image: &MetadataImage,
        mut moves: Vec<PartitionMove>,
    ) -> Result<(Vec<PartitionMove>, BTreeMap<TopicId, u32>), BrokerError> {
        let replication_factors = changed_factors(image, &moves);
        moves.retain(|wanted| wanted.replicas != wanted.replicas_before);
        let check = MetadataCommand::ReassignPartitions {
            moves: moves.clone(),
            replication_factors: replication_factors.clone(),
            at: self.clock.now(),
        };
        self.cluster.check(&check)?;
        Ok((moves, replication_factors))
    }

    /// Starts the moves in a plan, or only validates them if `validate_only` is set. Returns the metadata
    /// version that reflects the moves.
    ///
    /// # Errors
    /// If any move is invalid, returns an error and starts none of them. After a `TIMEOUT`, the moves might
    /// still start.
    pub async fn apply_reassignment(
        &self,
        plan: ReassignmentPlan,
        validate_only: bool,
    ) -> Result<u64, BrokerError> {
        let image = self.cluster.image();
        let moves = plan.moves.into_iter().map(|planned| {
            let partition = find_partition(&image, &planned.partition)?.1;
            let PlannedMove { replicas, replicas_before, .. } = planned;
            Ok(PartitionMove { partition, replicas, replicas_before })
        });
        let moves = moves.collect::<Result<Vec<_>, BrokerError>>()?;
        self.check_keeps_intact_replicas(&moves).await?;
        let replication_factors = plan.replication_factors;
        let at = self.clock.now();
        let reassign = MetadataCommand::ReassignPartitions { moves, replication_factors, at };
        self.cluster.check_or_propose(&reassign, validate_only).await
    }

    /// Refuses to drop the replicas from which those that stay have to be repaired. A replica with a damaged segment is in
    /// sync, so the steps of the move would not wait for it.
    async fn check_keeps_intact_replicas(&self, moves: &[PartitionMove]) -> Result<(), BrokerError> {
        let shrinking: Vec<_> =
            moves.iter().filter(|one| (1..one.replicas_before.len()).contains(&one.replicas.len())).collect();
        if shrinking.is_empty() {
            return Ok(());
        }
        let reports = self.collect_reports().await;
        let harmful = shrinking
            .iter()
            .find(|one| one.replicas.iter().all(|node| reports.is_damaged(one.partition, *node)));
        let Some((topic, id)) =
            harmful.and_then(|one| Some((reports.image.topic(one.partition.topic)?, one.partition)))
        else {
            return Ok(());
        };
        Err(BrokerError::invalid_request(format!(
            "{}-{} would keep only damaged replicas: keep an intact one, or wait until they are repaired",
            topic.name, id.index
        )))
    }

    /// Returns the reassignments in progress, and the metadata version that the list is based on.
    pub async fn list_reassignments(&self) -> (Vec<ReassignmentProgress>, u64) {
        let reports = self.collect_reports().await;
        (self.reassignments(&reports, |_| true), reports.image.version().0)
    }

    /// Cancels the reassignments of the given partitions, or all reassignments if `partitions` is `None`. This
    /// restores the partitions' previous replicas. Returns the resulting metadata version and the partitions
    /// whose reassignment was cancelled.
    ///
    /// # Errors
    /// Returns an error if any of the partitions does not exist. After a `TIMEOUT`, the cancellation might
    /// still take effect.
    pub async fn cancel_reassignments(
        &self,
        partitions: Option<Vec<PartitionRef>>,
    ) -> Result<(u64, Vec<PartitionRef>), BrokerError> {
        let image = self.cluster.image();
        let requested: Option<BTreeSet<PartitionId>> = match partitions {
            Some(partitions) => {
                let ids = partitions.iter().map(|one| find_partition(&image, one).map(|(_, id)| id));
                Some(ids.collect::<Result<_, _>>()?)
            }
            None => None,
        };
        let mut cancelled = Vec::new();
        let mut topics: Vec<&Arc<TopicRecord>> = image.topics().collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        for topic in topics {
            for (index, record) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                let id = PartitionId { topic: topic.id, index };
                let is_requested = requested.as_ref().is_none_or(|requested| requested.contains(&id));
                // Skip a reassignment that was already cancelled. It is moving the partition back to its
                // previous replicas.
                let is_cancellable =
                    record.reassignment.as_ref().is_some_and(|moving| moving.before != record.replicas);
                if is_requested && is_cancellable {
                    cancelled.push((id, partition_ref(topic, index)));
                }
            }
        }
        let mut version = image.version().0;
        for of_topic in cancelled.chunk_by(|(one, _), (other, _)| one.topic == other.topic) {
            self.restore_replication_factor(&image, of_topic[0].0, of_topic.len()).await?;
        }
        for part in cancelled.chunks(MOVES_PER_COMMAND_MAX) {
            let partitions = part.iter().map(|(id, _)| *id).collect();
            version =
                self.cluster.propose(&MetadataCommand::CancelReassignments { partitions }).await?.version.0;
        }
        Ok((version, cancelled.into_iter().map(|(_, named)| named).collect()))
    }

    /// Reverts a change of the replication factor if all its remaining moves are `cancelled`. The partitions that have
    /// completed it go back too, because all partitions of a topic have the same factor.
    async fn restore_replication_factor(
        &self,
        image: &MetadataImage,
        moving: PartitionId,
        cancelled: usize,
    ) -> Result<(), BrokerError> {
        let before = |id| Some(image.partition(id)?.reassignment.as_ref()?.before.to_vec());
        let (Some(topic), Some(replicas)) = (image.topic(moving.topic), before(moving)) else { return Ok(()) };
        let completed = topic.partitions.iter().filter(|partition| partition.reassignment.is_none()).count();
        let factor = replicas.len() as u32;
        if factor == topic.replication_factor()
            || completed == 0
            || completed + cancelled < topic.partitions.len()
        {
            return Ok(());
        }
        let reports = self.collect_reports().await;
        let mut moves = plan_replication(
            image,
            topic.id,
            factor,
            |id, node| reports.is_sound(id, node),
            self.random.next_u64(),
        )
        .map_err(|error| BrokerError::new(error.code(), error.to_string()))?;
        for one in &mut moves {
            if let Some(replicas) = before(one.partition) {
                one.replicas = replicas;
            }
        }
        self.check_keeps_intact_replicas(&moves).await?;
        let (replication_factors, at) = ([(topic.id, factor)].into(), self.clock.now());
        self.cluster
            .propose(&MetadataCommand::ReassignPartitions { moves, replication_factors, at })
            .await
            .map(drop)
    }

    /// Returns the reassignments in progress for partitions that match `is_included`.
    pub(crate) fn reassignments(
        &self,
        reports: &ClusterReports,
        is_included: impl Fn(&PartitionRecord) -> bool,
    ) -> Vec<ReassignmentProgress> {
        let moving = reports.partitions().filter_map(|(topic, id)| {
            let record = topic.partition(id.index).filter(|record| is_included(record))?;
            let moving = record.reassignment.as_ref()?;
            let states = reports.attention.get(&id).cloned().unwrap_or_default();
            let (leader, size_bytes) = match reports.led.get(&id) {
                Some((leader, size)) => (Some(*leader), *size),
                None => (None, 0),
            };
            Some(ReassignmentProgress {
                topic: topic.name.as_str().to_owned(),
                id,
                replicas: record.replicas.to_vec(),
                before: moving.before.to_vec(),
                leaving: moving.leaving.to_vec(),
                started_at: moving.started_at,
                leader,
                waits_for: waits_for(reports, leader, &states),
                states,
                size_bytes,
            })
        });
        moving.collect()
    }
}

/// Describes what a reassignment is waiting for, according to the partition's leader.
fn waits_for(reports: &ClusterReports, leader: Option<NodeId>, states: &[ReplicaState]) -> String {
    if leader.is_none() {
        return "a leader: no node that answers leads the partition".to_owned();
    }
    let problem = |state: &ReplicaState| match reports.nodes.get(&state.node) {
        Some(Ok(report)) if !report.takes_records() => {
            Some(format!("node {} cannot store anything", state.node))
        }
        _ => (!state.is_in_sync).then(|| state.problem()),
    };
    let behind: Vec<String> = states.iter().filter(|state| !state.is_leaving).filter_map(problem).collect();
    if behind.is_empty() { "the change of its members".to_owned() } else { behind.join("; ") }
}

fn partition_ref(topic: &TopicRecord, index: PartitionIndex) -> PartitionRef {
    let topic = TopicRef { name: topic.name.as_str().to_owned(), id: Some(topic.id) };
    PartitionRef { topic, index }
}

fn planned(reports: &ClusterReports, wanted: PartitionMove) -> Option<PlannedMove> {
    let PartitionMove { partition, replicas, replicas_before } = wanted;
    let topic = reports.image.topic(partition.topic)?;
    let size_bytes = reports.led.get(&partition).map_or(0, |(_, size)| *size);
    Some(PlannedMove {
        partition: partition_ref(topic, partition.index),
        replicas,
        replicas_before,
        size_bytes,
    })
}

/// Creates the moves for [`ReassignmentGoal::Assign`].
pub(crate) fn assigned(
    image: &MetadataImage,
    wanted: &[(PartitionRef, Vec<NodeId>)],
) -> Result<Vec<PartitionMove>, BrokerError> {
    let moves = wanted.iter().map(|(named, replicas)| {
        let (record, partition) = find_partition(image, named)?;
        let (replicas, replicas_before) = (replicas.clone(), record.replicas.to_vec());
        Ok(PartitionMove { partition, replicas, replicas_before })
    });
    moves.collect()
}

/// Returns the topics whose replication factor changes due to `moves`, with their new factors. A topic's
/// replication factor changes only if `moves` includes all of its partitions and gives each of them the same
/// number of replicas.
fn changed_factors(image: &MetadataImage, moves: &[PartitionMove]) -> BTreeMap<TopicId, u32> {
    let mut given: BTreeMap<TopicId, Vec<usize>> = BTreeMap::new();
    for wanted in moves {
        given.entry(wanted.partition.topic).or_default().push(wanted.replicas.len());
    }
    let changed = given.into_iter().filter_map(|(id, counts)| {
        let topic = image.topic(id)?;
        let factor = u32::try_from(*counts.first()?).ok()?;
        let is_whole = counts.len() == topic.partitions.len() && counts.iter().all(|count| *count == counts[0]);
        (is_whole && factor != topic.replication_factor()).then_some((id, factor))
    });
    changed.gather()
}
