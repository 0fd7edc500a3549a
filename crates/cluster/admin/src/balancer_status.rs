//! Tells an operator what the balancer does and why. Any node can, because it plans the same round as the metadata leader.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_controller::{MoveReason, NodeTrouble, Obstacle, plan_next_moves, plan_troubles};
use highwater_types::NodeId;

use super::{Admin, ClusterReports};

/// State of the balancer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Balancing {
    /// Whether it is on.
    pub is_enabled: bool,
    /// What moves and why, and what the balancer waits for. Empty if it has nothing to do.
    pub activities: Vec<String>,
    /// Number of partitions that an operator has placed.
    pub pinned_partitions: usize,
}

impl Admin {
    pub(crate) fn balancing(&self, reports: &ClusterReports) -> Balancing {
        let image = &reports.image;
        let is_enabled = image.settings().is_balancing();
        let mut moving: BTreeMap<MoveReason, usize> = BTreeMap::new();
        for reason in image.partitions().filter_map(|(_, _, record)| record.reassignment.as_ref()?.reason) {
            *moving.entry(reason).or_default() += 1;
        }
        let partitions = |count: usize| format!("{count} partition{}", if count == 1 { "" } else { "s" });
        let mut activities: Vec<String> = moving
            .iter()
            .map(|(reason, count)| format!("moving {} {}", partitions(*count), because(*reason)))
            .collect();
        if is_enabled && image.nodes().len() > 1 {
            let seen = self.observe(reports);
            activities.extend(plan_troubles(image, &seen).into_iter().map(|(node, trouble)| match trouble {
                Some(trouble) => trouble_of(node.id, trouble),
                None => format!("node {} can take replicas again", node.id),
            }));
            let plan = plan_next_moves(image, &seen, 0);
            let next = plan.next.filter(|next| !moving.contains_key(&next.reason));
            activities.extend(next.map(|next| format!("about to move partitions {}", because(next.reason))));
            let obstacles =
                plan.obstacles.into_iter().filter(|obstacle| *obstacle != Obstacle::Busy || moving.is_empty());
            activities.extend(obstacles.map(|obstacle| waits_for(obstacle, |node| image.node(node)?.trouble)));
        }
        let pinned_partitions = image.partitions().filter(|(_, _, record)| record.is_pinned).count();
        Balancing { is_enabled, activities, pinned_partitions }
    }
}

/// Completes a sentence about partitions that move.
pub(crate) fn because(reason: MoveReason) -> &'static str {
    match reason {
        MoveReason::Drain => "off a node that is being drained",
        MoveReason::DeadNode => "off a node that has not answered for a long time",
        MoveReason::Growth => "to give a topic more replicas",
        MoveReason::FullDisk => "off a disk that is full or nearly full",
        MoveReason::Racks => "to spread their replicas over racks",
        MoveReason::ReplicaCount => "to even out the number of replicas per node",
        MoveReason::LeaderCount => "to even out the number of leaders per node",
    }
}

pub(crate) fn trouble_of(node: NodeId, trouble: NodeTrouble) -> String {
    match trouble {
        NodeTrouble::Dead => format!("node {node} counts as dead"),
        NodeTrouble::DiskNearlyFull => format!("the disk of node {node} is nearly full"),
        NodeTrouble::DiskFull => format!("the disk of node {node} is full"),
    }
}

fn waits_for(obstacle: Obstacle, trouble: impl Fn(NodeId) -> Option<NodeTrouble>) -> String {
    let why = |node| trouble(node).map_or_else(|| format!("node {node}"), |trouble| trouble_of(node, trouble));
    match obstacle {
        Obstacle::NoTarget(node) => {
            format!("{}, but no other node can take its replicas: add a node", why(node))
        }
        Obstacle::Unhealthy(node) => format!(
            "{}, but some of its partitions cannot move: they lack a leader, or replicas in sync",
            why(node)
        ),
        Obstacle::Pinned(node) => format!(
            "{}, but an operator has placed partitions on it: `highwater reassign unpin --all` lets them move",
            why(node)
        ),
        Obstacle::Silent(node, left) => {
            format!("waiting for node {node}, which counts as dead in {}", roughly(left))
        }
        Obstacle::Mode(node, mode) => format!("waiting while node {node} is in mode '{mode}'"),
        Obstacle::New(node, left) => format!("waiting {}, because node {node} has just started", roughly(left)),
        Obstacle::Busy => "waiting until all partitions are at rest and in sync".to_owned(),
    }
}

fn roughly(time: Duration) -> String {
    match time.as_secs() + 1 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds / 60),
    }
}
