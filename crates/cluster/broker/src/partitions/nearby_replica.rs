//! Lets a consumer read from a replica in its own rack (KIP-392). A follower serves committed records while it is in sync.
//!
//! The leader sends one of Kafka's consumers to such a follower, which sends it back with `NOT_LEADER` if need be. For a
//! member that polls, the nodes ask where to read instead.

use highwater_node_runtime::request::PartitionRef;
use highwater_partition::ReadFrom;
use highwater_types::{LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex};

use super::{Partitions, Route};

/// Whether this node can serve a reader's position as a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerRead {
    /// It has the records up to the position.
    Possible,
    /// The reader has got further at the leader, and this replica should catch up in a moment.
    Behind,
    /// Only the leader can serve it, which may be this node.
    Impossible,
}

impl Partitions {
    /// Returns the leader of a partition, and the node from which a client in `rack` should read it.
    pub fn leader_and_reader(
        &self,
        topic: &str,
        index: PartitionIndex,
        rack: &str,
    ) -> Option<(NodeId, NodeId)> {
        let image = self.cluster.image();
        let topic = image.topic_by_name(topic)?;
        let id = PartitionId { topic: topic.id, index };
        let leader = self.leader_and_epoch(id).0?;
        if rack.is_empty() {
            return Some((leader, leader));
        }
        let lagging = self.leaders.out_of_sync(id);
        let in_sync = topic.partition(index)?.replicas.iter().copied().filter(|node| !lagging.contains(node));
        let is_near = |node: &NodeId| image.node(*node).is_some_and(|node| node.rack.as_deref() == Some(rack));
        Some((leader, std::iter::once(leader).chain(in_sync).find(is_near).unwrap_or(leader)))
    }

    /// Decides whether this node serves a reader whose `offset` was last valid in `epoch`.
    pub fn follower_read(&self, partition: &PartitionRef, offset: Offset, epoch: LeaderEpoch) -> FollowerRead {
        let Ok(route) = self.route(&partition.topic, partition.index) else { return FollowerRead::Impossible };
        let may_serve = self.source_for(&route, &[self.cluster.node()]) == ReadFrom::AnyReplica;
        match route.partition.follower_offsets() {
            Some(own) if may_serve && offset >= *own.start() => {
                // The reader would take over an older epoch, in which its offset may never have existed.
                let is_behind = offset > *own.end() || LeaderEpoch::from(route.partition.term()) < epoch;
                if is_behind { FollowerRead::Behind } else { FollowerRead::Possible }
            }
            _ => FollowerRead::Impossible,
        }
    }

    /// Makes this leader tell its followers of each commit at once, because a reader waits there.
    pub fn expect_follower_reader(&self, partition: &PartitionRef) {
        let route = self.route(&partition.topic, partition.index).ok();
        if let Some(group) = route.and_then(|route| self.replicas.group(id(&route))) {
            group.expect_follower_readers();
        }
    }

    /// Returns the follower among `near` that a consumer should read from instead of this node.
    pub(super) fn nearby_follower(&self, route: &Route, near: &[NodeId]) -> Option<NodeId> {
        if near.is_empty() || route.partition.is_compacted() || near.contains(&self.cluster.node()) {
            return None;
        }
        let lagging = self.leaders.out_of_sync(id(route));
        let is_fit = |node: &NodeId| near.contains(node) && !lagging.contains(node);
        let follower = route.topic.partition(route.index)?.replicas.iter().copied().find(is_fit)?;
        self.replicas.group(id(route))?.expect_follower_readers();
        Some(follower)
    }

    /// Returns whether this node may serve a consumer as a follower.
    pub(super) fn source_for(&self, route: &Route, near: &[NodeId]) -> ReadFrom {
        let own = self.cluster.node();
        let may_serve = near.contains(&own)
            && route.partition.status().leader.is_some_and(|leader| self.cluster.is_reachable(leader))
            && route.topic.partition(route.index).is_some_and(|record| record.replicas.contains(&own))
            && !self.leaders.out_of_sync(id(route)).contains(&own);
        if may_serve { ReadFrom::AnyReplica } else { ReadFrom::Leader }
    }
}

fn id(route: &Route) -> PartitionId {
    PartitionId { topic: route.topic.id, index: route.index }
}
