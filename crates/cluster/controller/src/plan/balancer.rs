//! Plans what the cluster moves by itself, one round at a time. A round has moves for a single [`MoveReason`], the most
//! urgent one for which anything can be done.
//!
//! No move lowers the safety of a partition:
//! - The new replica is in sync before the old one goes, as with every move.
//! - Only a replica that is out of service moves while other replicas are not in sync, or to a worse rack.
//!
//! Nothing moves back and forth:
//! - Racks take precedence over counts. A move for the racks always improves them, and one for the counts never worsens them.
//! - Counts are evened out only between nodes that differ by more than the move changes, and young topics do not count.
//! - A node that has shed replicas gets none until its disk is [`DISK_MARGIN_PERCENT`] below the limit, and no move for the
//!   racks or counts fills a disk beyond that.

mod observations;
mod round;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_types::dynamic_settings::{BALANCE_DEAD_NODE, DISK_NEARLY_FULL};
use highwater_types::{NodeId, TopicId};

use crate::image::MetadataImage;
use crate::node::{NodeMode, NodeRecord, NodeTrouble};
use crate::partition_move::{MoveReason, PartitionMove};

pub use observations::{DiskUse, NodeCondition, Observations, PartitionCondition};
use round::Round;

/// Distance, in percent of a disk, between the use at which replicas leave and the use up to which they come.
const DISK_MARGIN_PERCENT: u64 = 10;

/// The result of a round.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BalancerPlan {
    /// The moves to start now.
    pub next: Option<BalancerMoves>,
    /// What keeps other replicas from moving.
    pub obstacles: Vec<Obstacle>,
}

/// Moves with the same reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BalancerMoves {
    /// Why the replicas move.
    pub reason: MoveReason,
    /// The moves. Never empty.
    pub moves: Vec<PartitionMove>,
    /// New replication factors, by topic.
    pub replication_factors: BTreeMap<TopicId, u32>,
}

/// Why replicas that should move stay where they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// No other node can take replicas of this node.
    NoTarget(NodeId),
    /// Partitions on this node cannot move, because they have no leader or too few replicas in sync.
    Unhealthy(NodeId),
    /// An operator has placed partitions on this node.
    Pinned(NodeId),
    /// This node does not answer. It counts as dead after the given time.
    Silent(NodeId, Duration),
    /// This node is in maintenance or is being drained.
    Mode(NodeId, NodeMode),
    /// This node has just joined or restarted. It gets replicas after the given time.
    New(NodeId, Duration),
    /// The cluster is uneven, and its partitions are not all at rest and in sync.
    Busy,
}

/// Returns the nodes whose trouble has changed, each with the new one. While the balancer is off, troubles only end.
pub fn plan_troubles<'a>(
    image: &'a MetadataImage,
    seen: &Observations,
) -> Vec<(&'a NodeRecord, Option<NodeTrouble>)> {
    let changed = image.nodes().filter_map(|node| {
        let found = trouble(image, node, seen.nodes.get(&node.id)?);
        let may_change = image.settings().is_balancing() || found.is_none();
        (found != node.trouble && may_change).then_some((node, found))
    });
    changed.collect()
}

fn trouble(image: &MetadataImage, node: &NodeRecord, condition: &NodeCondition) -> Option<NodeTrouble> {
    let settings = image.settings();
    let disk = match *condition {
        NodeCondition::Answers { disk, .. } => disk,
        // The operator has announced that a node in maintenance comes back.
        NodeCondition::Silent { since } => {
            let is_dead =
                node.mode != NodeMode::Maintenance && since >= settings.duration_of_cluster(BALANCE_DEAD_NODE);
            return if is_dead { Some(NodeTrouble::Dead) } else { node.trouble };
        }
    };
    let limit = settings.number_of_cluster(DISK_NEARLY_FULL);
    let was_short = matches!(node.trouble, Some(NodeTrouble::DiskNearlyFull | NodeTrouble::DiskFull));
    if disk.is_full || (node.trouble == Some(NodeTrouble::DiskFull) && disk.reaches(limit)) {
        Some(NodeTrouble::DiskFull)
    } else if disk.reaches(limit) || (was_short && disk.reaches(limit - DISK_MARGIN_PERCENT)) {
        Some(NodeTrouble::DiskNearlyFull)
    } else {
        None
    }
}

/// Plans the next round, whether or not the balancer is on. The troubles of the nodes are taken from the image.
pub fn plan_next_moves(image: &MetadataImage, seen: &Observations, seed: u64) -> BalancerPlan {
    Round::new(image, seen, seed).plan()
}
