//! Finds the local replica of the partition that a request refers to, and converts partition errors to client
//! errors.

use std::sync::Arc;

use highwater_controller::{MetadataImage, PartitionRecord, TopicRecord};
use highwater_node_runtime::cluster::{find_topic, leader_hint, no_such_partition};
use highwater_node_runtime::error::{BrokerError, LeaderHint};
use highwater_node_runtime::request::TopicRef;
use highwater_partition::{Partition, PartitionError};
use highwater_types::{ErrorCode, NodeId, PartitionId, PartitionIndex, ProducerId, Term, TopicName};

use super::Partitions;

/// Term of a partition's first leader.
const FIRST_TERM: Term = Term(1);

/// A running partition. Includes the topic record for error messages.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) topic: Arc<TopicRecord>,
    pub(crate) index: PartitionIndex,
    pub(crate) partition: Partition,
}

/// Where to execute a request for a partition, as far as this node knows.
pub struct Location {
    /// Leader of the partition, if it is another node. `None` if this node leads the partition. Also `None` if
    /// no leader is known or the partition does not exist. In these cases, this node rejects the request and
    /// states the reason.
    pub leader_elsewhere: Option<LeaderHint>,
    /// Whether a node makes the request for itself. Only then can it write to an internal topic.
    pub is_from_node: bool,
    /// Whether the request is for an internal topic, or may be for one that this node does not know yet.
    pub is_internal: bool,
    /// Replica on this node, or the reason why there is none.
    pub(super) local: Result<Route, BrokerError>,
}

impl Location {
    /// Returns whether the replica on this node knows the producer's last committed sequence.
    pub fn knows_producer(&self, producer: ProducerId) -> bool {
        self.local.as_ref().is_ok_and(|route| route.partition.knows_producer(producer))
    }

    /// Returns the term, if another node may have led the partition before, and may still have to reject batches for it.
    pub fn term_after_other_leader(&self) -> Option<Term> {
        let status = self.local.as_ref().ok()?.partition.status();
        (status.term > FIRST_TERM && status.voters.iter().flatten().nth(1).is_some()).then_some(status.term)
    }
}

impl From<BrokerError> for Location {
    /// Returns the location for a request that fails with this error regardless of the node.
    fn from(error: BrokerError) -> Self {
        Self { leader_elsewhere: None, is_from_node: false, is_internal: false, local: Err(error) }
    }
}

impl Partitions {
    /// Finds the partition that a request refers to.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist. Other errors are the same as for
    /// [`Partitions::route_within`].
    pub(super) fn route(&self, topic: &TopicRef, index: PartitionIndex) -> Result<Route, BrokerError> {
        self.route_by(&self.cluster.image(), topic, index)
    }

    /// Like [`Partitions::route`], but with an image that the caller already has.
    pub(super) fn route_by(
        &self,
        image: &MetadataImage,
        topic: &TopicRef,
        index: PartitionIndex,
    ) -> Result<Route, BrokerError> {
        self.route_within(image, find_topic(image, topic)?, index)
    }

    /// Finds a partition of a known topic.
    ///
    /// # Errors
    /// Returns `NOT_LEADER`, with a leader hint, if this node has no replica of the partition. Any other
    /// error contains the reason why the local replica is not running.
    pub(crate) fn route_within(
        &self,
        image: &MetadataImage,
        topic: &Arc<TopicRecord>,
        index: PartitionIndex,
    ) -> Result<Route, BrokerError> {
        let about = |error: BrokerError| {
            let error = error.with_topic(topic.name.as_str()).with_partition(index);
            error.with_metadata_version(image.version().0)
        };
        let record = topic.partition(index).ok_or_else(|| about(no_such_partition(topic, index)))?;
        // `is_held_by` includes replicas that a reassignment is removing, because one of them may still be
        // the leader.
        if !record.is_held_by(self.cluster.node()) {
            let mut error =
                about(BrokerError::new(ErrorCode::NotLeader, "this node has no replica of the partition"));
            let id = PartitionId { topic: topic.id, index };
            // If no leader has been reported, use the first replica as the hint. Every replica knows the leader
            // of its Raft group.
            let node = self.leaders.leader(id).or_else(|| record.replicas.first().copied());
            error.leader = node.and_then(|node| leader_hint(image, node));
            return Err(error);
        }
        let id = PartitionId { topic: topic.id, index };
        let can_heal = || record.is_replicated() && self.cluster.read_only().is_none();
        let partition = self.replicas.partition_unless_healing(id, can_heal).map_err(about)?;
        Ok(Route { topic: Arc::clone(topic), index, partition })
    }

    /// Determines where a request for a partition can be executed.
    pub fn locate(&self, topic: &TopicRef, index: PartitionIndex) -> Location {
        let image = self.cluster.image();
        match find_topic(&image, topic) {
            Ok(topic) => {
                let local = self.route_within(&image, topic, index);
                let leader_elsewhere = self.other_leader(&image, topic, index, &local);
                Location { leader_elsewhere, is_from_node: false, is_internal: topic.name.is_internal(), local }
            }
            // Look up the leader by topic name only. If the topic was deleted and recreated, this node may not
            // know the new topic id yet.
            Err(error) => {
                let leader_elsewhere = self.leader_elsewhere(&topic.name, index);
                let is_internal = TopicName::new(&topic.name).is_ok_and(|name| name.is_internal());
                Location { leader_elsewhere, is_internal, ..Location::from(error) }
            }
        }
    }

    /// Like [`Partitions::locate`], but does not look for a leader on another node. For clients that find the leader
    /// themselves.
    pub fn locate_here(&self, topic: &TopicRef, index: PartitionIndex) -> Location {
        let local = self.route(topic, index);
        let is_internal = local.as_ref().is_ok_and(|route| route.topic.name.is_internal());
        Location { leader_elsewhere: None, is_from_node: false, is_internal, local }
    }

    /// Returns [`Location::leader_elsewhere`] for a partition.
    pub fn leader_elsewhere(&self, topic: &str, index: PartitionIndex) -> Option<LeaderHint> {
        let image = self.cluster.image();
        let topic = image.topic_by_name(topic)?;
        self.other_leader(&image, topic, index, &self.route_within(&image, topic, index))
    }

    /// See [`Cluster::reaches_majority_of`](highwater_node_runtime::cluster::Cluster::reaches_majority_of).
    pub fn can_elect(&self, topic: &str, index: PartitionIndex) -> bool {
        let topic = self.cluster.image().topic_by_name(topic).map(|topic| topic.id);
        topic.is_some_and(|topic| self.cluster.reaches_majority_of(PartitionId { topic, index }))
    }

    /// Returns the leader of a partition if it is another node. `local` is the result of
    /// [`Partitions::route_within`].
    fn other_leader(
        &self,
        image: &MetadataImage,
        topic: &TopicRecord,
        index: PartitionIndex,
        local: &Result<Route, BrokerError>,
    ) -> Option<LeaderHint> {
        image.nodes().nth(1)?;
        let reported = || {
            let leader = self.leaders.leader(PartitionId { topic: topic.id, index })?;
            leader_hint(image, leader)
        };
        match local {
            Err(error) => error.leader.clone().or_else(reported),
            Ok(route) => {
                let status = route.partition.status();
                // A quarantined replica no longer participates in its Raft group, so it does not know the
                // leader.
                if status.quarantined.is_some() {
                    return reported();
                }
                let leader = self
                    .leaders
                    .newest(route.partition.id(), &status)
                    .0
                    .filter(|node| *node != self.cluster.node());
                leader.and_then(|node| leader_hint(image, node))
            }
        }
    }

    /// Returns the leader and leader epoch of a partition, based on the local replica or on reports from
    /// other nodes.
    pub(crate) fn leader_and_epoch(&self, id: PartitionId) -> (Option<NodeId>, u64) {
        let status = self.replicas.group(id).map(|group| group.status());
        match status.filter(|status| status.quarantined.is_none()) {
            Some(status) => {
                let (leader, term) = self.leaders.newest(id, &status);
                (leader, term.0)
            }
            None => self.leaders.leader_with_term(id).map_or((None, 0), |(term, node)| (Some(node), term.0)),
        }
    }

    /// Checks that the partition is still running. A reader must call this after it has registered as a waiter.
    /// Otherwise, it could miss that the partition has stopped, and wait forever.
    pub(super) fn check_route(&self, route: &Route) -> Result<(), BrokerError> {
        let id = PartitionId { topic: route.topic.id, index: route.index };
        let running = self.replicas.partition(id);
        running.map(drop).map_err(|_| self.explain(&PartitionError::Stopped, route))
    }

    /// Converts a partition error to an error for the client. If the topic has since been deleted, the returned
    /// error reports the deletion instead. A timeout is always reported as a timeout.
    pub(crate) fn explain(&self, error: &PartitionError, route: &Route) -> BrokerError {
        let (image, topic) = (self.cluster.image(), &route.topic);
        let mut explained = BrokerError::new(error.code(), error.to_string())
            .with_topic(topic.name.as_str())
            .with_partition(route.index)
            .with_metadata_version(image.version().0);
        // After a timeout, the batch may or may not have been written. Keep the timeout error even if the topic
        // was deleted, so that the client knows that the outcome is uncertain.
        if error.code() != ErrorCode::Timeout && image.topic(topic.id).is_none() {
            explained.code = ErrorCode::UnknownTopicOrPartition;
            explained.message = format!("topic '{}' was deleted", topic.name);
        } else if let PartitionError::NotLeader { leader: Some(leader) } = error {
            explained.leader = leader_hint(&image, *leader);
        } else if let PartitionError::MissingKeys { records } = error {
            explained.invalid_records = records.as_slice().into();
        } else if let PartitionError::MisplacedKey { .. } = error {
            self.counters.warn_of_misplaced_key(&explained);
        } else if let PartitionError::Quarantined { .. } = error
            && topic.partition(route.index).is_some_and(PartitionRecord::is_replicated)
        {
            // This node is read-only, but the partition goes on elsewhere, so the client must not give up.
            explained.code = ErrorCode::LeaderNotAvailable;
        }
        explained
    }
}
