//! Compares a request's leader epoch with the partition's (KIP-320). This detects clients that still rely on an
//! earlier leader, and nodes that have not learned of the new leader yet.

use std::cmp::Ordering::{Equal, Greater, Less};

use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionId, PartitionIndex, mutant};

use super::{Partitions, Route};

impl Partitions {
    /// Returns a partition's leader and leader epoch, if this node knows them.
    pub fn known_leader(&self, topic: &str, index: PartitionIndex) -> Option<(NodeId, LeaderEpoch)> {
        let topic = self.cluster.image().topic_by_name(topic)?.id;
        let (leader, epoch) = self.leader_and_epoch(PartitionId { topic, index });
        Some((leader?, LeaderEpoch(i32::try_from(epoch).ok()?)))
    }

    /// Like [`Partitions::known_leader`], but waits for the election if this node is handing the partition over.
    /// Cancel-safe.
    pub async fn next_leader(&self, topic: &str, index: PartitionIndex) -> Option<(NodeId, LeaderEpoch)> {
        let id = PartitionId { topic: self.cluster.image().topic_by_name(topic)?.id, index };
        if let Some(group) = self.replicas.group(id) {
            group.until_successor_known().await;
        }
        self.known_leader(topic, index)
    }

    /// Returns the latest epoch in a partition's log that is less than or equal to `epoch`, and its end offset.
    /// Returns `None` if `epoch` is newer than the current leader epoch.
    ///
    /// # Errors
    /// Returns an error if the partition does not exist or this node does not lead it. Also returns an error if
    /// `known`, the client's leader epoch, differs from this node's.
    pub fn end_offset_for_epoch(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
        known: Option<LeaderEpoch>,
        epoch: LeaderEpoch,
    ) -> Result<Option<(LeaderEpoch, Offset)>, BrokerError> {
        let route = self.route(topic, index)?;
        self.check_leader_epoch(&route, known)?;
        route.partition.end_offset_for_epoch(epoch).map_err(|error| self.explain(&error, &route))
    }

    /// Checks the leader epoch in a request. Clients that do not know the epoch leave it out.
    ///
    /// # Errors
    /// Returns `FENCED_LEADER_EPOCH` if the client's epoch is older than this node's, and
    /// `UNKNOWN_LEADER_EPOCH` if it is newer.
    pub(super) fn check_leader_epoch(
        &self,
        route: &Route,
        known: Option<LeaderEpoch>,
    ) -> Result<(), BrokerError> {
        let Some(known) = known.filter(|_| !mutant!(EpochUnchecked)) else { return Ok(()) };
        let current = LeaderEpoch::from(route.partition.term());
        let (code, message) = match known.cmp(&current) {
            Less => {
                (ErrorCode::FencedLeaderEpoch, format!("leader epoch {known} is stale; it is {current} now"))
            }
            Greater => {
                let message = format!("this node does not know leader epoch {known} yet; it knows {current}");
                (ErrorCode::UnknownLeaderEpoch, message)
            }
            Equal => return Ok(()),
        };
        let error = BrokerError::new(code, message).with_topic(route.topic.name.as_str());
        Err(error.with_partition(route.index))
    }
}
