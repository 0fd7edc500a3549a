//! Lag of consumer groups. The partition leaders provide the log start offset and high watermark of each
//! partition.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures_util::future::{BoxFuture, join_all};
use highwater_broker::{BrokerError, GroupDescription, OffsetLookup, OffsetQuery};
use highwater_proto::v1;
use highwater_types::{Gather as _, LogEnds, Offset, PartitionId, PartitionIndex, limits};

use super::time_slice::TimeSlice;
use crate::Session;
use crate::convert::broker_error::detail;
use crate::convert::topic_ref;
use crate::forward::missing_result;

/// The start and the ends of a partition's log, or the reason why they are unknown.
pub(super) type Bounds = Result<(Offset, LogEnds), Box<BrokerError>>;

/// A partition, identified by its topic id and its number.
pub(super) type TopicPartition = (String, u32);

const QUERIES: [OffsetQuery; 2] = [OffsetQuery::Earliest, OffsetQuery::LastStable];

/// Lag of a group in one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupLag {
    /// Name of the group.
    pub group: String,
    /// Name of the topic.
    pub topic: String,
    /// The index of each partition, and the number of records that the group has yet to commit there.
    pub partitions: Vec<(u32, u64)>,
}

impl GroupLag {
    /// Returns the sum over the partitions.
    pub fn total(&self) -> u64 {
        self.partitions.iter().map(|(_, lag)| lag).sum()
    }
}

/// Member counts and lag of the groups coordinated by this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupMetrics {
    /// Number of members, by the name of the group.
    pub members: Vec<(String, usize)>,
    /// One entry for each group and topic.
    pub lags: Vec<GroupLag>,
    /// Whether a leader did not respond.
    pub misses_lags: bool,
}

impl GroupMetrics {
    /// Returns the number of pairs of a group and a partition.
    pub fn partition_count(&self) -> usize {
        self.lags.iter().map(|lag| lag.partitions.len()).sum()
    }
}

impl Session {
    /// Returns the member counts and the lag of all groups coordinated by this node, for metrics. Omits
    /// partitions whose leader does not respond.
    pub fn group_metrics(&self) -> BoxFuture<'_, GroupMetrics> {
        Box::pin(async move {
            let mut all = self.broker.groups().describe_all().await;
            all.retain(|group| self.rights.lists_group(group.name.as_str()));
            let members = all.iter().map(|group| (group.name.as_str().to_owned(), group.group.members().len()));
            let members = members.collect();
            let (mut slice, mut read) = (TimeSlice::default(), BTreeSet::new());
            for GroupDescription { group, .. } in &all {
                let partitions = self.broker.groups().partitions_of(group);
                slice.spend(partitions.len()).await;
                read.extend(partitions);
            }
            let (bounds, mut lags) = (self.bounds_by_id(read).await, Vec::new());
            for group in &all {
                slice.spend(group.group.offsets().len()).await;
                lags.extend(self.lags_of(group, &bounds));
            }
            GroupMetrics { members, lags, misses_lags: bounds.values().any(Result::is_err) }
        })
    }

    fn lags_of(&self, description: &GroupDescription, bounds: &HashMap<PartitionId, Bounds>) -> Vec<GroupLag> {
        let GroupDescription { name, group, .. } = description;
        let lag_in = |id: PartitionId| {
            let (start, ends) = bounds.get(&id)?.as_ref().ok()?;
            Some((id, lag(group.resume_offset(id), *start, *ends)))
        };
        let lags: Vec<_> = self.broker.groups().partitions_of(group).into_iter().filter_map(lag_in).collect();
        let topics = lags.chunk_by(|(a, _), (b, _)| a.topic == b.topic).filter_map(|lags| {
            Some(GroupLag {
                group: name.as_str().to_owned(),
                topic: self.broker.cluster().topic_name(lags[0].0.topic)?,
                partitions: lags.iter().map(|(id, lag)| (id.index.0, *lag)).collect(),
            })
        });
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        topics
    }

    async fn bounds_by_id(&self, ids: BTreeSet<PartitionId>) -> HashMap<PartitionId, Bounds> {
        let named: Vec<_> = ids.iter().map(|id| self.named_partition(*id)).collect();
        let mut bounds = self.bounds(&named).await;
        let pairs = ids.into_iter().zip(named);
        pairs.filter_map(|(id, named)| Some((id, bounds.remove(&(named.topic_id, named.partition))?))).collect()
    }

    /// The name of a deleted topic is empty.
    pub(super) fn named_partition(&self, id: PartitionId) -> v1::GroupPartition {
        v1::GroupPartition {
            topic: self.broker.cluster().topic_name(id.topic).unwrap_or_default(),
            topic_id: id.topic.to_string(),
            partition: id.index.0,
            ..v1::GroupPartition::default()
        }
    }

    /// Returns the log start offset and high watermark of each partition. Omits partitions of deleted topics.
    pub(super) async fn bounds<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a v1::GroupPartition>,
    ) -> BTreeMap<TopicPartition, Bounds> {
        let mut topics: BTreeMap<(&str, &str), BTreeSet<u32>> = BTreeMap::new();
        for partition in partitions.into_iter().filter(|partition| !partition.topic.is_empty()) {
            let topic = (partition.topic.as_str(), partition.topic_id.as_str());
            topics.entry(topic).or_default().insert(partition.partition);
        }
        let asked = topics.into_iter().map(|((topic, topic_id), indexes)| async move {
            let indexes: Vec<u32> = indexes.into_iter().collect();
            let mut found = Vec::with_capacity(indexes.len());
            for indexes in indexes.chunks(limits::PARTITIONS_PER_REQUEST_MAX / QUERIES.len()) {
                found.extend(self.bounds_of(topic, topic_id, indexes).await);
            }
            found.into_iter().map(|(index, bounds)| ((topic_id.to_owned(), index), bounds)).collect::<Vec<_>>()
        });
        join_all(asked).await.into_iter().flatten().gather()
    }

    async fn bounds_of(&self, topic: &str, topic_id: &str, partitions: &[u32]) -> Vec<(u32, Bounds)> {
        let lookups =
            |partition: &u32| QUERIES.map(|query| OffsetLookup::new(PartitionIndex(*partition), query));
        let lookups: Vec<_> = partitions.iter().flat_map(lookups).collect();
        let listed = async {
            self.leader_calls().list_offsets_briefly(&topic_ref(topic.to_owned(), topic_id)?, &lookups).await
        };
        let listed = listed.await.unwrap_or_else(|error| vec![Err(error); lookups.len()]);
        let bounds = listed.as_chunks().0.iter().map(|[earliest, latest]| {
            let start = earliest.clone()?.offset.unwrap_or_default();
            Ok((start, latest.clone()?.ends.ok_or_else(missing_result)?))
        });
        partitions.iter().copied().zip(bounds).collect()
    }
}

/// Sets the offsets and the lag of a partition, or the reason why they are unknown.
pub(super) fn add_lag(partition: &mut v1::GroupPartition, bounds: &BTreeMap<TopicPartition, Bounds>) {
    match bounds.get(&(partition.topic_id.clone(), partition.partition)) {
        Some(Ok((start, ends))) => {
            partition.log_start_offset = Some(start.0);
            partition.high_watermark = Some(ends.high_watermark.offset().0);
            partition.lag = Some(lag(partition.committed_offset.map(Offset), *start, *ends));
        }
        Some(Err(error)) => partition.error = Some(detail(*error.clone())),
        None => {}
    }
}

/// Returns the number of records in the log that the group has not committed yet.
fn lag(committed: Option<Offset>, start: Offset, ends: LogEnds) -> u64 {
    ends.lag(committed.map_or(start, |committed| committed.max(start)))
}

#[cfg(test)]
mod tests {
    use highwater_types::{HighWatermark, LastStableOffset};

    use super::*;

    #[test]
    fn the_lag_counts_existing_records_that_are_not_committed() {
        let ends = LogEnds::new(LastStableOffset(Offset(25)), HighWatermark(Offset(25)), None);
        assert_eq!(lag(None, Offset(10), ends), 15, "nothing is committed");
        assert_eq!(lag(Some(Offset(20)), Offset(10), ends), 5);
        assert_eq!(lag(Some(Offset(5)), Offset(10), ends), 15, "retention took what was not read");
        assert_eq!(lag(Some(Offset(30)), Offset(10), ends), 0, "what was reset beyond the end");
    }
}
