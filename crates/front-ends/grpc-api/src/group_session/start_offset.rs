//! Finds the offset at which to start reading a partition. This is the committed offset or, if the group has
//! not committed one, the start position chosen by the client. An offset outside the log is replaced by the
//! nearest offset in the log, and one among lost records by the first of them.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::known_epoch;
use highwater_gateway::forward::missing_result;
use highwater_gateway::{BrokerError, FoundOffset, OffsetLookup, OffsetQuery, Session, StartAt, TopicRef};
use highwater_proto::v1;
pub(super) use highwater_readers::start_offset::StartOffset;
use highwater_readers::start_offset::{QUERIES_PER_PARTITION_MAX, place, queries};
use highwater_types::{ErrorCode, Offset, TopicId, limits};
use tokio::time::timeout;

use super::partition_cursor::Key;

/// Timeout for the first request to a leader. The timeout doubles with each retry, because finding an offset
/// by timestamp is slow if the leader has to read from disk.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of times that the timeout doubles.
const DOUBLINGS_MAX: u32 = 4;

/// An offset, and the leader epoch in which it was last valid.
pub(super) type Position = (Offset, Option<u64>);

/// Results of a request for offsets, by partition.
pub(super) enum Found {
    /// Committed offsets.
    Committed(Vec<(Key, Result<Option<Position>, BrokerError>)>),
    /// Start offsets.
    Start(Vec<(Key, Result<StartOffset, BrokerError>)>),
}

/// Requests the committed offsets from the coordinator. Each partition is passed with its topic name.
pub(super) async fn find_committed(caller: Session, group: String, partitions: Vec<(Key, String)>) -> Found {
    let mut topics: BTreeMap<TopicId, (String, Vec<Key>)> = BTreeMap::new();
    for (key, topic) in partitions {
        topics.entry(key.partition.topic).or_insert((topic, Vec::new())).1.push(key);
    }
    let asked = topics.iter().map(|(id, (topic, keys))| v1::TopicPartitions {
        topic: topic.clone(),
        topic_id: id.to_string(),
        partitions: keys.iter().map(|key| key.partition.index.0).collect(),
    });
    let request = v1::FetchOffsetsRequest { group, topics: asked.collect() };
    let answer = caller.fetch_offsets(request).await;
    let keys = topics.into_values().flat_map(|(_, keys)| keys);
    let found = match answer {
        Ok(answer) => {
            let mut offsets = answer.offsets.into_iter().map(|offset| match offset.error {
                None => Ok(offset.offset.map(|committed| (Offset(committed), offset.leader_epoch))),
                Some(error) => Err(from_detail(error)),
            });
            keys.map(|key| (key, offsets.next().unwrap_or_else(|| Err(missing_result())))).collect()
        }
        Err(error) => keys.map(|key| (key, Err(error.clone()))).collect(),
    };
    Found::Committed(found)
}

/// Query for the start offsets of partitions with the same topic and leader.
pub(super) struct StartQuery {
    pub(super) topic: String,
    pub(super) topic_id: TopicId,
    /// Partitions and their committed offsets.
    pub(super) partitions: Vec<(Key, Option<Position>)>,
    pub(super) position: StartAt,
    /// Number of failed attempts.
    pub(super) failures: u32,
}

impl StartQuery {
    /// Splits the query into parts that respect the limits of `ListOffsets`.
    pub(super) fn split(self) -> impl Iterator<Item = Self> {
        let Self { topic, topic_id, mut partitions, position, failures } = self;
        let max = limits::PARTITIONS_PER_REQUEST_MAX / (QUERIES_PER_PARTITION_MAX + 1);
        std::iter::from_fn(move || {
            let rest = partitions.split_off(partitions.len().min(max));
            let partitions = std::mem::replace(&mut partitions, rest);
            let topic = topic.clone();
            (!partitions.is_empty()).then_some(Self { topic, topic_id, partitions, position, failures })
        })
    }
}

/// Requests the start offsets from the leader.
pub(super) async fn find_start(caller: Session, query: StartQuery) -> Found {
    let limit = LEADER_TIMEOUT * (1 << query.failures.min(DOUBLINGS_MAX));
    let topic = TopicRef { name: query.topic.clone(), id: Some(query.topic_id) };
    let lookups = query.partitions.iter().flat_map(|(key, wanted)| {
        let epoch = known_epoch(wanted.and_then(|(_, epoch)| epoch)).filter(|epoch| epoch.0 > 0);
        // Last, and for each partition, so that all have the same number of results.
        let end = OffsetLookup::new(
            key.partition.index,
            epoch.map_or(OffsetQuery::Earliest, OffsetQuery::EndOfEpoch),
        );
        queries(key.partition.index, query.position).into_iter().chain([end])
    });
    let lookups: Vec<_> = lookups.collect();
    let silent =
        |_| Err(BrokerError::new(ErrorCode::Unavailable, "the leader did not report its offsets in time"));
    let listed = timeout(limit, caller.find_offsets(&topic, &lookups)).await.unwrap_or_else(silent);
    let listed = listed.unwrap_or_else(|error| vec![Err(error); lookups.len()]);
    let start = |wanted: Option<Position>, results: &[Result<FoundOffset, BrokerError>]| {
        let found = results.iter().cloned().collect::<Result<Vec<_>, _>>()?;
        let (end, bounds) = found.split_last().ok_or_else(missing_result)?;
        let valid = match wanted {
            Some((offset, Some(1..))) => Some(offset.min(end.offset.unwrap_or_default())),
            _ => wanted.map(|(offset, _)| offset),
        };
        place(valid, query.position, bounds)
    };
    let found = query.partitions.iter().zip(listed.chunks(lookups.len() / query.partitions.len()));
    Found::Start(found.map(|((key, committed), results)| (*key, start(*committed, results))).collect())
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionId, PartitionIndex, TimestampMs};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn queries_for_many_partitions_are_split_into_several_requests() {
        let topic_id = TopicId(Uuid::from_u128(1));
        let key =
            |index| Key { partition: PartitionId { topic: topic_id, index: PartitionIndex(index) }, serial: 0 };
        let partitions: Vec<_> = (0..10_000).map(|index| (key(index), None)).collect();
        let time = StartAt::Time(TimestampMs(7));
        let topic = "orders".to_owned();
        let all = StartQuery { topic, topic_id, partitions: partitions.clone(), position: time, failures: 0 };
        let parts: Vec<_> = all.split().collect();
        let asked = |part: &StartQuery| part.partitions.len() * queries(key(0).partition.index, time).len();
        assert!(parts.iter().all(|part| asked(part) <= limits::PARTITIONS_PER_REQUEST_MAX));
        let together: Vec<_> = parts.into_iter().flat_map(|part| part.partitions).collect();
        assert!(together == partitions);
    }
}
