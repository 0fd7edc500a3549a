//! One round of the balancer: the moves for each reason, in the order of their urgency.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_types::disk_report;
use highwater_types::dynamic_settings::{BALANCE_DEAD_NODE, BALANCE_DELAY, DISK_NEARLY_FULL};
use highwater_types::limits::{MOVES_AT_ONCE, MOVES_PER_COMMAND_MAX};
use highwater_types::{Gather as _, NodeId, PartitionId, PartitionIndex};

use super::{BalancerMoves, BalancerPlan, DISK_MARGIN_PERCENT, DiskUse, NodeCondition, Observations, Obstacle};
use crate::image::MetadataImage;
use crate::node::{NodeMode, NodeTrouble};
use crate::partition::{PartitionPhase, PartitionRecord};
use crate::partition_move::{MoveReason, PartitionMove};
use crate::plan::balance::{
    Counted, Movable, even_leaders, even_replicas, even_topics, moves_of, replica_counts,
};
use crate::plan::choose_target_node::Load;
use crate::seeded_shuffle::shuffle;
use crate::topic::{DEFAULT_REPLICAS, TopicRecord};

/// Nodes may differ by this fraction of their replicas. A few more replicas on a node are not worth a copy.
const UNEVENNESS_DIVISOR: u32 = 10;

pub(super) struct Round<'a> {
    image: &'a MetadataImage,
    seen: &'a Observations,
    seed: u64,
    /// Only nodes that can take replicas count as serving.
    load: Load,
    disks: Disks,
    /// `disk.nearly.full.percent`.
    limit: u64,
    /// Number of moves that may still start.
    room: usize,
    obstacles: BTreeSet<Obstacle>,
}

/// The disks of the nodes that answer, as they will be after the moves so far.
struct Disks(BTreeMap<NodeId, DiskUse>);

impl Disks {
    /// Returns whether a node stays below a share of its disk with more data, and goes on taking records.
    fn fits(&self, node: NodeId, bytes: u64, percent: u64) -> bool {
        self.0.get(&node).is_some_and(|disk| {
            let after = DiskUse { used_bytes: disk.used_bytes + bytes, ..*disk };
            let free_bytes = after.total_bytes.saturating_sub(after.used_bytes);
            !disk_report::is_full(after.total_bytes, free_bytes) && !after.is_full && !after.reaches(percent)
        })
    }

    fn add(&mut self, node: NodeId, bytes: u64) {
        self.0.entry(node).and_modify(|disk| disk.used_bytes += bytes);
    }

    fn free(&mut self, node: NodeId, bytes: u64) {
        self.0.entry(node).and_modify(|disk| disk.used_bytes = disk.used_bytes.saturating_sub(bytes));
    }
}

impl<'a> Round<'a> {
    pub(super) fn new(image: &'a MetadataImage, seen: &'a Observations, seed: u64) -> Self {
        let disks = seen.nodes.iter().filter_map(|(node, condition)| match condition {
            NodeCondition::Answers { disk, .. } => Some((*node, *disk)),
            NodeCondition::Silent { .. } => None,
        });
        let (mut disks, mut load) = (Disks(disks.gather()), Load::of(image, seed));
        for node in image.nodes().filter(|node| node.trouble.is_some() || !disks.0.contains_key(&node.id)) {
            load.node_mut(node.id).mode = NodeMode::Maintenance;
        }
        let mut room = MOVES_AT_ONCE;
        for (id, _, record) in image.partitions() {
            let (Some(moving), Some(condition)) = (&record.reassignment, seen.partitions.get(&id)) else {
                continue;
            };
            let added = || record.replicas.iter().filter(|node| !moving.before.contains(node));
            added().for_each(|node| disks.add(*node, condition.size_bytes));
            moving.leaving.iter().for_each(|node| disks.free(*node, condition.size_bytes));
            // A move to a node that is down copies nothing, and must not hold up the others.
            room = room.saturating_sub(usize::from(added().all(|node| disks.0.contains_key(node))));
        }
        let limit = image.settings().number_of_cluster(DISK_NEARLY_FULL);
        Self { image, seen, seed, load, disks, limit, room, obstacles: BTreeSet::new() }
    }

    pub(super) fn plan(mut self) -> BalancerPlan {
        let next = self
            .evacuate(NodeTrouble::Dead)
            .or_else(|| self.grow_topic())
            .or_else(|| self.evacuate(NodeTrouble::DiskFull))
            .or_else(|| self.evacuate(NodeTrouble::DiskNearlyFull))
            .or_else(|| self.even_out());
        BalancerPlan { next, obstacles: self.obstacles.into_iter().collect() }
    }

    fn size(&self, id: PartitionId) -> u64 {
        self.seen.partitions.get(&id).map_or(0, |condition| condition.size_bytes)
    }

    /// Returns whether a partition has a leader, is at rest, and has all its replicas in sync.
    fn is_healthy(&self, id: PartitionId, record: &PartitionRecord) -> bool {
        record.is_at_rest() && self.seen.partitions.get(&id).is_some_and(|seen| seen.out_of_sync.is_empty())
    }

    /// Plans to replace one replica, and accounts for it.
    fn replace(
        &mut self,
        id: PartitionId,
        record: &PartitionRecord,
        from: NodeId,
        to: NodeId,
    ) -> PartitionMove {
        self.load.move_replica(from, to);
        self.disks.free(from, self.size(id));
        self.disks.add(to, self.size(id));
        self.room = self.room.saturating_sub(1);
        let replicas = record.replicas.iter().map(|node| if *node == from { to } else { *node }).collect();
        PartitionMove { partition: id, replicas, replicas_before: record.replicas.to_vec() }
    }

    /// Moves replicas off the nodes with a trouble, the largest ones first. A disk that is only nearly full keeps the rest once
    /// it is half of the margin below the limit.
    fn evacuate(&mut self, trouble: NodeTrouble) -> Option<BalancerMoves> {
        let image = self.image;
        let mut moves: BTreeMap<PartitionId, PartitionMove> = BTreeMap::new();
        // A drain moves the replicas of its node anyway.
        let troubled =
            image.nodes().filter(|node| node.trouble == Some(trouble) && node.mode != NodeMode::Draining);
        for node in troubled.map(|node| node.id) {
            let mut held: Vec<_> =
                image.partitions().filter(|(_, _, record)| record.replicas.contains(&node)).collect();
            held.sort_by_key(|(id, ..)| Reverse(self.size(*id)));
            for (id, _, record) in held {
                let is_relieved = self.disks.fits(node, 0, self.limit - DISK_MARGIN_PERCENT / 2);
                if trouble == NodeTrouble::DiskNearlyFull && (is_relieved || self.size(id) == 0) {
                    break;
                }
                // A move whose target has failed gets another target, however many moves are running.
                let is_stalled =
                    record.reassignment.as_ref().is_some_and(|moving| !moving.before.contains(&node));
                if (self.room == 0 && !is_stalled) || moves.contains_key(&id) {
                    continue;
                }
                match self.refuge(id, record, node, trouble) {
                    Ok(to) => drop(moves.insert(id, self.replace(id, record, node, to))),
                    Err(obstacle) => drop(self.obstacles.insert(obstacle)),
                }
            }
        }
        let reason = if trouble == NodeTrouble::Dead { MoveReason::DeadNode } else { MoveReason::FullDisk };
        with_reason(reason, moves.into_values().collect())
    }

    /// Chooses the node that takes a replica from a node with a trouble.
    fn refuge(
        &self,
        id: PartitionId,
        record: &PartitionRecord,
        from: NodeId,
        trouble: NodeTrouble,
    ) -> Result<NodeId, Obstacle> {
        if record.is_pinned {
            return Err(Obstacle::Pinned(from));
        }
        let is_urgent = trouble != NodeTrouble::DiskNearlyFull;
        let is_led = record.phase == PartitionPhase::Ready && self.seen.partitions.contains_key(&id);
        if !is_led || (!is_urgent && !self.is_healthy(id, record)) {
            return Err(Obstacle::Unhealthy(from));
        }
        let percent = if is_urgent { self.limit } else { self.limit - DISK_MARGIN_PERCENT };
        let rack_mates = |node| self.load.on_rack_of(node, &record.replicas, from);
        let fits = |to| {
            self.disks.fits(to, self.size(id), percent) && (is_urgent || rack_mates(to) <= rack_mates(from))
        };
        self.load.least_loaded_of(&record.replicas, Some(from), fits).ok_or(Obstacle::NoTarget(from))
    }

    /// Adds replicas to a topic that was created while the cluster was smaller. Internal topics come first, and do not
    /// wait for other moves, because all groups depend on them.
    fn grow_topic(&self) -> Option<BalancerMoves> {
        let can_grow = |topic: &&Arc<TopicRecord>| {
            let is_ready = |(index, record): (u32, &PartitionRecord)| {
                !record.is_pinned
                    && self.is_healthy(PartitionId { topic: topic.id, index: PartitionIndex(index) }, record)
            };
            topic.replication_factor() < DEFAULT_REPLICAS && (0..).zip(&topic.partitions).all(is_ready)
        };
        if self.load.serving().count() < DEFAULT_REPLICAS as usize {
            return None;
        }
        let internal = self.image.topics().filter(|topic| topic.name.is_internal());
        let others = self.image.topics().filter(|topic| topic.awaits_nodes && self.room > 0);
        internal.chain(others).filter(can_grow).find_map(|topic| self.add_replicas(topic))
    }

    fn add_replicas(&self, topic: &TopicRecord) -> Option<BalancerMoves> {
        let (mut load, mut moves) = (self.load.clone(), Vec::new());
        let mut disks = Disks(self.disks.0.clone());
        for (index, record) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let id = PartitionId { topic: topic.id, index };
            let mut replicas = record.replicas.to_vec();
            for _ in topic.replication_factor()..DEFAULT_REPLICAS {
                let to =
                    load.least_loaded_of(&replicas, None, |to| disks.fits(to, self.size(id), self.limit))?;
                disks.add(to, self.size(id));
                load.node_mut(to).replicas += 1;
                replicas.push(to);
            }
            moves.push(PartitionMove { partition: id, replicas, replicas_before: record.replicas.to_vec() });
        }
        let replication_factors = [(topic.id, DEFAULT_REPLICAS)].into();
        Some(BalancerMoves { reason: MoveReason::Growth, moves, replication_factors })
    }

    /// Improves racks, then the counts of replicas, then those of leaders. None of this is urgent, so it waits while a node is
    /// away or has just come.
    fn even_out(&mut self) -> Option<BalancerMoves> {
        let (image, delay) = (self.image, self.image.settings().duration_of_cluster(BALANCE_DELAY));
        let mut partitions = Vec::new();
        let mut is_busy = false;
        for (id, topic, record) in image.partitions() {
            let age_ms = self.seen.now.0.saturating_sub(topic.created_at.0);
            if Duration::from_millis(u64::try_from(age_ms).unwrap_or(0)) < delay {
                record.replicas.iter().for_each(|node| self.load.node_mut(*node).replicas -= 1);
                self.load.node_mut(record.replicas[0]).leaders -= 1;
            } else if !record.is_pinned && self.is_healthy(id, record) {
                partitions.push((id, record));
            } else {
                is_busy |= !record.is_pinned;
            }
        }
        shuffle(&mut partitions, self.seed);
        let has_room = self.room > 0;
        self.room = self.room.max(1);
        let planned = self.spread_over_racks(&partitions).or_else(|| self.even_replicas(&partitions, is_busy));
        // Moves change the preferred leaders too, so these are evened out last.
        let planned = planned.or_else(|| if is_busy { None } else { self.even_leaders(&partitions) });
        let mut waits = self.unsettled_nodes(delay);
        if planned.is_none() {
            waits.retain(|wait| !matches!(wait, Obstacle::New(..)));
        }
        if waits.is_empty() && (!has_room || (planned.is_none() && is_busy)) {
            waits.push(Obstacle::Busy);
        }
        let planned = planned.filter(|_| waits.is_empty());
        self.obstacles.extend(waits);
        planned
    }

    fn unsettled_nodes(&self, delay: Duration) -> Vec<Obstacle> {
        let dead_after = self.image.settings().duration_of_cluster(BALANCE_DEAD_NODE);
        let unsettled = self.image.nodes().filter(|node| !node.is_out_of_service()).filter_map(|node| {
            match (node.mode, *self.seen.nodes.get(&node.id)?) {
                (NodeMode::Serving, NodeCondition::Silent { since }) => {
                    Some(Obstacle::Silent(node.id, dead_after.saturating_sub(since)))
                }
                (NodeMode::Serving, NodeCondition::Answers { since, .. }) => {
                    (since < delay).then(|| Obstacle::New(node.id, delay.saturating_sub(since)))
                }
                (mode, _) => Some(Obstacle::Mode(node.id, mode)),
            }
        });
        unsettled.collect()
    }

    fn spread_over_racks(&mut self, partitions: &[(PartitionId, &PartitionRecord)]) -> Option<BalancerMoves> {
        let mut moves = Vec::new();
        for (id, record) in partitions {
            let rack_mates = |node, from| self.load.on_rack_of(node, &record.replicas, from);
            let crowded = record
                .replicas
                .iter()
                .copied()
                .max_by_key(|node| (rack_mates(*node, *node), self.load.node(*node).replicas));
            let Some(from) = crowded.filter(|_| self.room > 0) else { break };
            let fits = |to| {
                rack_mates(to, from) < rack_mates(from, from)
                    && self.disks.fits(to, self.size(*id), self.limit - DISK_MARGIN_PERCENT)
            };
            if let Some(to) = self.load.least_loaded_of(&record.replicas, Some(from), fits) {
                moves.push(self.replace(*id, record, from, to));
            }
        }
        with_reason(MoveReason::Racks, moves)
    }

    fn even_replicas(
        &mut self,
        partitions: &[(PartitionId, &PartitionRecord)],
        is_busy: bool,
    ) -> Option<BalancerMoves> {
        let (mut movable, mut counts) = (movable(partitions), replica_counts(self.image));
        let (seen, percent) = (self.seen, self.limit - DISK_MARGIN_PERCENT);
        let (disks, room) = (&mut self.disks, &mut self.room);
        let mut even = |load: &mut Load, movable: &mut [Movable<'_>]| {
            let fewest = load.serving().map(|(_, load)| load.replicas).min().unwrap_or(0);
            even_replicas(load, &mut counts, movable, 2 + fewest / UNEVENNESS_DIVISOR, |partition, to| {
                let size = seen.partitions[&partition.id].size_bytes;
                let is_admitted = *room > 0 && !partition.has_moved() && disks.fits(to, size, percent);
                if is_admitted {
                    disks.add(to, size);
                    *room -= 1;
                }
                is_admitted
            });
        };
        even(&mut self.load, &mut movable);
        // Growth leaves little to do here. If one round does not suffice, an earlier version has placed these topics, and
        // an upgrade alone must not start many moves.
        if !is_busy && !movable.iter().any(Movable::has_moved) {
            even_topics(&mut self.load.clone(), &mut movable, Counted::Replicas, even);
            if self.room == 0 {
                return None;
            }
        }
        with_reason(MoveReason::ReplicaCount, moves_of(movable))
    }

    /// Evens out the leaders of internal topics among themselves, and then the total with the other topics alone. A new
    /// coordinator interrupts its consumer groups, which must not happen each time that somebody creates or deletes a topic.
    fn even_leaders(&mut self, partitions: &[(PartitionId, &PartitionRecord)]) -> Option<BalancerMoves> {
        let (mut internal, mut others): (Vec<_>, Vec<_>) =
            movable(partitions).into_iter().partition(|partition| {
                self.image.topic(partition.id.topic).is_some_and(|topic| topic.name.is_internal())
            });
        let mut internal_load = self.load.of_only(internal.iter().map(|partition| &partition.replicas[..]));
        even_leaders(&mut internal_load, &mut internal);
        let mut moves = moves_of(internal);
        if moves.is_empty() {
            even_leaders(&mut self.load, &mut others);
            let were_totals_uneven = others.iter().any(Movable::has_moved);
            even_topics(&mut self.load, &mut others, Counted::Leaders, even_leaders);
            moves = moves_of(others);
            // As for replicas, uneven topics alone cause only a few moves.
            if !were_totals_uneven && moves.len() >= MOVES_AT_ONCE {
                return None;
            }
        }
        moves.truncate(MOVES_PER_COMMAND_MAX);
        with_reason(MoveReason::LeaderCount, moves)
    }
}

fn movable<'a>(partitions: &[(PartitionId, &'a PartitionRecord)]) -> Vec<Movable<'a>> {
    partitions.iter().map(|(id, record)| Movable::new(*id, record)).collect()
}

fn with_reason(reason: MoveReason, moves: Vec<PartitionMove>) -> Option<BalancerMoves> {
    (!moves.is_empty()).then(|| BalancerMoves { reason, moves, replication_factors: BTreeMap::new() })
}
