//! Commands that start, cancel or complete replica moves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_types::limits::MOVES_PER_COMMAND_MAX;
use highwater_types::{Gather as _, NodeId, PartitionId, PartitionIndex, TimestampMs, TopicId};

use super::{Decision, Effect, partitions};
use crate::cluster::{FeatureLevel, MetadataVersion};
use crate::delta::MetadataChange;
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::{PartitionPhase, PartitionRecord, Reassignment};
use crate::partition_move::{MoveReason, PartitionMove};
use crate::response::Outcome;
use crate::topic::TopicRecord;

/// Topics changed by one command, and the resulting metadata changes.
struct Changed<'a> {
    image: &'a MetadataImage,
    topics: BTreeMap<TopicId, TopicRecord>,
    changes: Vec<MetadataChange>,
}

impl<'a> Changed<'a> {
    fn new(image: &'a MetadataImage) -> Self {
        Self { image, topics: BTreeMap::new(), changes: Vec::new() }
    }

    /// Sets the target replicas of a partition, and starts a reassignment that remembers the previous replicas.
    ///
    /// There is one exception: if only the order of the replicas changes, the Raft group already has the right
    /// members, so no reassignment is started. This exception does not apply during a reassignment, because the
    /// group's members may still be a mix of old and new replicas.
    fn retarget(
        &mut self,
        id: PartitionId,
        replicas: Arc<[NodeId]>,
        reason: Option<MoveReason>,
        started_at: TimestampMs,
    ) -> Result<(), MetadataError> {
        let since = self.image.version().next();
        let pins = reason.is_none() && self.image.has_level(FeatureLevel::SELF_CARE);
        let keeps_founders = self.image.has_level(FeatureLevel::FOUNDERS_DURING_MOVE);
        let partition = self.partition(id)?;
        let wanted: BTreeSet<NodeId> = replicas.iter().copied().gather();
        let held: BTreeSet<NodeId> = partition.holders().gather();
        if partition.reassignment.is_some() || held != wanted {
            let before = Arc::clone(
                partition.reassignment.as_ref().map_or(&partition.replicas, |moving| &moving.before),
            );
            let leaving = held.difference(&wanted).copied().collect();
            partition.reassignment =
                Some(Arc::new(Reassignment { before, leaving, since, started_at, reason }));
            partition.initial.take_if(|_| !keeps_founders);
        }
        partition.replicas = replicas;
        partition.is_pinned |= pins;
        partition.assert_invariants();
        self.changes.push(MetadataChange::PartitionReassigned(id));
        Ok(())
    }

    /// Returns a mutable partition record, cloning its topic on first use.
    fn partition(&mut self, id: PartitionId) -> Result<&mut PartitionRecord, MetadataError> {
        let current = known_topic(self.image, id)?;
        let topic = self.topics.entry(id.topic).or_insert_with(|| TopicRecord::clone(current));
        topic.partition_mut(id.index).ok_or_else(|| unknown_partition(id, current))
    }

    /// Checks the replica count of every partition of the changed topics. It must equal the topic's replication
    /// factor, and the topic's settings must allow this factor. `factors` contains the new factor of each topic
    /// whose replication factor changes.
    fn check_factors(&self, factors: &BTreeMap<TopicId, u32>) -> Result<(), MetadataError> {
        for id in self.topics.keys().chain(factors.keys()) {
            let Some(current) = self.image.topic(*id) else { continue };
            let expected = factors.get(id).copied().unwrap_or_else(|| current.replication_factor());
            let topic = self.topics.get(id).unwrap_or(current);
            topic.check_replication_factor(expected)?;
            self.image.check_replication(topic, expected)?;
        }
        Ok(())
    }

    fn decision(self) -> Decision {
        let effects = self.topics.into_values().map(|topic| Effect::Topic(Arc::new(topic)));
        Decision::done(effects.collect(), self.changes)
    }
}

/// Moves partitions to other nodes or reorders their replicas. `reason` is `None` if an operator asks for this.
pub(super) fn reassign(
    image: &MetadataImage,
    moves: &[PartitionMove],
    factors: &BTreeMap<TopicId, u32>,
    reason: Option<MoveReason>,
    at: TimestampMs,
) -> Result<Decision, MetadataError> {
    if moves.len() > MOVES_PER_COMMAND_MAX {
        return Err(MetadataError::TooManyMoves { requested: moves.len(), max: MOVES_PER_COMMAND_MAX });
    }
    for (topic, factor) in factors {
        image.topic(*topic).ok_or(MetadataError::UnknownTopic { topic: *topic })?;
        let nodes = image.nodes().len();
        if !(1..=nodes as u64).contains(&u64::from(*factor)) {
            return Err(MetadataError::ReplicationFactor { requested: *factor, nodes });
        }
    }
    let mut changed = Changed::new(image);
    let mut seen = BTreeSet::new();
    for wanted in moves {
        let id = wanted.partition;
        if !seen.insert(id) {
            return Err(MetadataError::DuplicateMove { partition: id });
        }
        let topic = known_topic(image, id)?;
        let current = topic.partition(id.index).ok_or_else(|| unknown_partition(id, topic))?;
        if current.replicas.as_ref() == wanted.replicas.as_slice() {
            continue;
        }
        let factor = factors.get(&id.topic).copied().unwrap_or_else(|| topic.replication_factor());
        check_move(image, current, wanted, factor, reason).map_err(|reason| MetadataError::Immovable {
            name: topic.name.clone(),
            index: id.index,
            reason: Box::new(reason),
        })?;
        changed.retarget(id, Arc::from(wanted.replicas.as_slice()), reason, at)?;
    }
    changed.check_factors(factors)?;
    for topic in changed.topics.values_mut().filter(|topic| factors.contains_key(&topic.id)) {
        topic.awaits_nodes = false;
    }
    Ok(changed.decision())
}

/// Validates a single move against the current state of the partition.
fn check_move(
    image: &MetadataImage,
    current: &PartitionRecord,
    wanted: &PartitionMove,
    factor: u32,
    reason: Option<MoveReason>,
) -> Result<(), MetadataError> {
    if current.is_pinned && reason.is_some_and(|reason| reason != MoveReason::Drain) {
        return Err(MetadataError::Pinned);
    }
    if current.replicas.as_ref() != wanted.replicas_before.as_slice() {
        return Err(MetadataError::StalePlacement {
            expected: wanted.replicas_before.clone(),
            actual: current.replicas.to_vec(),
        });
    }
    if current.phase == PartitionPhase::Creating {
        return Err(MetadataError::StillCreating);
    }
    let factor = usize::try_from(factor).unwrap_or(usize::MAX);
    partitions::check_replicas(image, wanted.partition.index, factor, &current.replicas, &wanted.replicas)
}

/// Pins or unpins the partitions of a topic from `first` on.
pub(super) fn pin(
    image: &MetadataImage,
    topic: TopicId,
    first: PartitionIndex,
    is_pinned: bool,
) -> Result<Decision, MetadataError> {
    let current = image.topic(topic).ok_or(MetadataError::UnknownTopic { topic })?;
    let mut changed = Changed::new(image);
    for (index, partition) in (0..).map(PartitionIndex).zip(&current.partitions) {
        if index >= first && partition.is_pinned != is_pinned {
            let id = PartitionId { topic, index };
            changed.partition(id)?.is_pinned = is_pinned;
            changed.changes.push(MetadataChange::PartitionReassigned(id));
        }
    }
    Ok(changed.decision())
}

/// Cancels reassignments and restores the previous replicas.
pub(super) fn cancel(image: &MetadataImage, ids: &[PartitionId]) -> Result<Decision, MetadataError> {
    if ids.len() > MOVES_PER_COMMAND_MAX {
        return Err(MetadataError::TooManyMoves { requested: ids.len(), max: MOVES_PER_COMMAND_MAX });
    }
    let mut changed = Changed::new(image);
    let mut factors = BTreeMap::new();
    for id in ids.iter().gather::<BTreeSet<_>>() {
        let topic = known_topic(image, *id)?;
        let current = topic.partition(id.index).ok_or_else(|| unknown_partition(*id, topic))?;
        let Some(moving) = &current.reassignment else { continue };
        if moving.before == current.replicas {
            continue;
        }
        // Restoring the previous replicas can change the topic's replication factor. All partitions of a topic
        // have the same factor, so the command must then restore every partition of the topic.
        let factor = u32::try_from(moving.before.len()).unwrap_or(u32::MAX);
        factors.insert(id.topic, factor);
        changed.retarget(*id, Arc::clone(&moving.before), None, moving.started_at)?;
    }
    changed.check_factors(&factors)?;
    Ok(changed.decision())
}

/// Completes a reassignment after the Raft group has reached its target membership.
pub(super) fn done(
    image: &MetadataImage,
    id: PartitionId,
    replicas: &[NodeId],
    since: MetadataVersion,
) -> Result<Decision, MetadataError> {
    let topic = known_topic(image, id)?;
    let current = topic.partition(id.index).ok_or_else(|| unknown_partition(id, topic))?;
    let is_wanted = current.replicas.as_ref() == replicas;
    match &current.reassignment {
        None if is_wanted => return Ok(Decision::unchanged(Outcome::Done)),
        Some(moving) if is_wanted && moving.since == since => {}
        Some(_) | None => {
            let wanted_since = current.reassignment.as_ref().map(|moving| moving.since);
            return Err(MetadataError::OtherReassignment { partition: id, since, wanted_since });
        }
    }
    let left =
        current.leaving().iter().map(|node| MetadataChange::PartitionLeft { partition: id, node: *node });
    let mut changed = Changed::new(image);
    changed.changes.extend(left);
    changed.changes.push(MetadataChange::PartitionSettled(id));
    let partition = changed.partition(id)?;
    // Nodes may now remove their logs, so a missing log no longer proves that a member has never voted (R16).
    (partition.reassignment, partition.initial) = (None, None);
    Ok(changed.decision())
}

fn known_topic(image: &MetadataImage, id: PartitionId) -> Result<&Arc<TopicRecord>, MetadataError> {
    image.topic(id.topic).ok_or(MetadataError::UnknownTopic { topic: id.topic })
}

fn unknown_partition(id: PartitionId, topic: &TopicRecord) -> MetadataError {
    let partitions = topic.partition_count();
    MetadataError::UnknownPartition { topic: id.topic, index: id.index, partitions }
}
