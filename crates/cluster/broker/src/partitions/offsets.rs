//! Looks up the log start, the high watermark or the offset for a timestamp, and deletes records before a
//! given offset.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_controller::{MetadataImage, TopicRecord};
use highwater_node_runtime::cluster::find_topic;
use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::{DeleteRecords, FoundOffset, ListedOffsets, OffsetLookup, TopicRef};
use highwater_partition::{DeleteBefore, OffsetQuery};
use highwater_types::{LogEnds, NodeId, Offset, PartitionId, PartitionIndex, TimestampMs, TopicId, limits};
use tokio::time::Instant;

use super::{Partitions, Route};

impl Partitions {
    /// Runs several offset queries on one topic. Each query succeeds or fails independently.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or if the number of queries is out of bounds.
    pub async fn list_offsets(
        &self,
        topic: &TopicRef,
        queries: Vec<OffsetLookup>,
    ) -> Result<ListedOffsets, BrokerError> {
        check_count(queries.len())?;
        let image = self.cluster.image();
        let record = find_topic(&image, topic)?;
        let mut results = Vec::with_capacity(queries.len());
        for lookup in queries {
            results.push(self.look_up(&image, record, lookup).await);
        }
        Ok(ListedOffsets { topic_id: record.id, results })
    }

    async fn look_up(
        &self,
        image: &MetadataImage,
        topic: &Arc<TopicRecord>,
        lookup: OffsetLookup,
    ) -> Result<FoundOffset, BrokerError> {
        let route = self.route_within(image, topic, lookup.partition)?;
        self.check_leader_epoch(&route, lookup.leader_epoch)?;
        self.find_offset(&route, lookup.query).await
    }

    /// Returns the first readable offset of a partition according to this node's replica, which might lag
    /// behind the leader. Returns `None` if no replica of the partition is running on this node.
    pub fn log_start(&self, topic: &TopicRef, index: PartitionIndex) -> Option<Offset> {
        self.route(topic, index).ok().map(|route| route.partition.log_start())
    }

    /// Lets retention on this node delete the messages of a queue below `floor`, which are finished.
    pub fn note_finished(&self, topic: &TopicRef, floor: Offset) {
        if let Ok(route) = self.route(topic, PartitionIndex(0)) {
            route.partition.note_finished(floor);
        }
    }

    /// Returns the last stable offset of a partition according to this node's replica, like [`Partitions::log_start`].
    pub fn last_stable_offset(&self, topic: &TopicRef, index: PartitionIndex) -> Option<Offset> {
        self.route(topic, index).ok().map(|route| route.partition.last_stable_offset().offset())
    }

    /// Returns the ends of a partition's log according to this node's replica, like [`Partitions::log_start`].
    pub fn log_ends(&self, partition: PartitionId) -> Option<LogEnds> {
        self.replicas.partition(partition).map(|partition| partition.log_ends()).ok()
    }

    /// Returns the start and the ends of a partition's log, if this node serves it as its leader.
    pub fn led_log(&self, partition: PartitionId) -> Option<(Offset, LogEnds)> {
        let partition = self.replicas.partition(partition).ok()?;
        let (start, _) = partition.list_offset(OffsetQuery::Earliest).ok()??;
        Some((start, partition.log_ends()))
    }

    /// Returns how many records this node has stored as a leader, in the whole topic of one of its replicas.
    pub fn records_in(&self, partition: PartitionId) -> u64 {
        self.replicas.partition(partition).map_or(0, |partition| partition.traffic().counts().records_in)
    }

    /// Returns the nodes that are meant to have a replica of a partition.
    pub fn replica_nodes(&self, partition: PartitionId) -> Vec<NodeId> {
        self.cluster.image().partition(partition).map(|found| found.replicas.to_vec()).unwrap_or_default()
    }

    /// Estimates the total size of some records in this node's replica, in bytes. Returns 0 if it has no replica.
    pub fn bytes_in(&self, partition: PartitionId, offsets: Range<Offset>) -> u64 {
        self.replicas.partition(partition).map_or(0, |partition| partition.bytes_in(offsets))
    }

    /// Returns `segment.bytes` of a topic on this node, or `None` if the topic does not exist.
    pub fn segment_bytes(&self, topic: TopicId) -> Option<u64> {
        Some(self.cluster.image().topic_on(self.cluster.node(), topic)?.config.segment_bytes)
    }

    /// Runs a single offset query. Queries by timestamp have to read records, possibly from disk.
    pub(super) async fn find_offset(
        &self,
        route: &Route,
        query: OffsetQuery,
    ) -> Result<FoundOffset, BrokerError> {
        let found = route.partition.find_offset(query).await.map_err(|error| self.explain(&error, route))?;
        let has_time = |time: &TimestampMs| *time != TimestampMs::NONE;
        let partition = &route.partition;
        if query == OffsetQuery::LastStable {
            // All ends come from one look. An append between two looks would seem to be an open transaction.
            let ends = partition.log_ends();
            return Ok(FoundOffset {
                leader_epoch: Some(partition.term().into()),
                ends: Some(ends),
                offset: Some(ends.last_stable.offset()),
                timestamp: None,
            });
        }
        Ok(FoundOffset {
            leader_epoch: found.map(|(offset, _)| partition.leader_epoch_at(offset)),
            ends: None,
            offset: found.map(|(offset, _)| offset),
            timestamp: found.map(|(_, time)| time).filter(has_time),
        })
    }

    /// Deletes the records before the given offsets. Returns the new log start of each partition, in the
    /// order of `deletes`. Each partition succeeds or fails independently.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, if the length of `deletes` is out of bounds, or if
    /// `deletes` contains a partition twice.
    pub async fn delete_records(
        &self,
        topic: &TopicRef,
        deletes: &[DeleteRecords],
    ) -> Result<Vec<Result<Offset, BrokerError>>, BrokerError> {
        check_count(deletes.len())?;
        let mut seen = HashSet::new();
        if let Some(twice) = deletes.iter().find(|delete| !seen.insert(delete.partition)) {
            let error = BrokerError::invalid_request("the request names a partition twice");
            return Err(error.with_topic(&topic.name).with_partition(twice.partition));
        }
        let image = self.cluster.image();
        let record = find_topic(&image, topic)?;
        if record.name.is_internal() {
            let message =
                format!("'{}' is the cluster's own topic: clients cannot delete its records", record.name);
            return Err(BrokerError::invalid_request(message).with_topic(&topic.name));
        }
        let deletions = deletes.iter().map(|delete| async {
            let route = self.route_within(&image, record, delete.partition)?;
            let before = delete.before.map_or(DeleteBefore::HighWatermark, DeleteBefore::Offset);
            self.delete_before(&route, before).await
        });
        Ok(futures_util::future::join_all(deletions).await)
    }

    /// Deletes the records before an offset in a partition of an internal topic. This node must lead the partition.
    ///
    /// # Errors
    /// Returns an error if this node does not lead the partition, or if the change was not committed.
    pub async fn delete_own_records(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
        before: Offset,
    ) -> Result<(), BrokerError> {
        let route = self.route(topic, index)?;
        self.delete_before(&route, DeleteBefore::Offset(before)).await.map(drop)
    }

    /// Deletes the oldest records of a partition. Returns the new log start.
    async fn delete_before(&self, route: &Route, before: DeleteBefore) -> Result<Offset, BrokerError> {
        let deadline = Instant::now() + Duration::from_millis(limits::ADMIN_TIMEOUT_MS);
        let deleted = route.partition.delete_records(before, deadline).await;
        deleted.map_err(|error| self.explain(&error, route))
    }
}

fn check_count(count: usize) -> Result<(), BrokerError> {
    let max = limits::PARTITIONS_PER_REQUEST_MAX;
    if count == 0 || count > max {
        let message = format!("{count} partitions were given; 1 to {max} are possible");
        return Err(BrokerError::invalid_request(message));
    }
    Ok(())
}
