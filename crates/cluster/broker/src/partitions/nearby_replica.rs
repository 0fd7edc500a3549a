//! Lets a consumer read from a replica in its own rack (KIP-392). The leader sends the consumer to such a follower. The
//! follower serves committed records while it is in sync, and otherwise sends the consumer back with `NOT_LEADER`.

use highwater_partition::ReadFrom;
use highwater_types::{NodeId, PartitionId};

use super::{Partitions, Route};

impl Partitions {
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
