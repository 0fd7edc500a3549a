//! Finds the offset at which to start reading a partition. This is the committed offset or, if the group has
//! not committed one, the start position chosen by the client. An offset outside the log is replaced by the
//! nearest offset in the log.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::forward::missing_result;
use highwater_gateway::{BrokerError, Session, StartAt};
use highwater_proto::v1;
use highwater_proto::v1::offset_query::Query;
use highwater_types::{ErrorCode, Offset, PartitionId, TopicId, limits};
use tokio::time::timeout;

use super::partition_cursor::Key;

/// Timeout for the first request to a leader. The timeout doubles with each retry, because finding an offset
/// by timestamp is slow if the leader has to read from disk.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of times that the timeout doubles.
const DOUBLINGS_MAX: u32 = 4;
/// Maximum number of offset queries for one partition.
const QUERIES_PER_PARTITION_MAX: usize = 3;

/// Results of a request for offsets, by partition.
pub(super) enum Found {
    /// Committed offsets.
    Committed(Vec<(Key, Result<Option<Offset>, BrokerError>)>),
    /// Start offsets.
    Start(Vec<(Key, Result<StartOffset, BrokerError>)>),
}

/// Start offset of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StartOffset {
    pub(super) offset: Offset,
    /// Number of records that retention deleted before the group read them: those between the committed
    /// offset and `offset`.
    pub(super) lost_records: u64,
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
                None => Ok(offset.offset.map(Offset)),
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
    pub(super) partitions: Vec<(Key, Option<Offset>)>,
    pub(super) position: StartAt,
    /// Number of failed attempts.
    pub(super) failures: u32,
}

impl StartQuery {
    /// Splits the query into parts that respect the limits of `ListOffsets`.
    pub(super) fn split(self) -> impl Iterator<Item = Self> {
        let Self { topic, topic_id, mut partitions, position, failures } = self;
        let max = limits::PARTITIONS_PER_REQUEST_MAX / QUERIES_PER_PARTITION_MAX;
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
    let request = v1::ListOffsetsRequest {
        topic: query.topic.clone(),
        topic_id: query.topic_id.to_string(),
        queries: query.partitions.iter().flat_map(|(key, _)| queries(key.partition, query.position)).collect(),
    };
    let per_partition = request.queries.len() / query.partitions.len().max(1);
    let listed = match timeout(limit, caller.list_offsets(request)).await {
        Ok(listed) => listed,
        Err(_) => {
            Err(BrokerError::new(ErrorCode::Unavailable, "the leader did not report its offsets in time"))
        }
    };
    let listed = match listed {
        Ok(listed) => listed,
        Err(error) => {
            return Found::Start(query.partitions.iter().map(|(key, _)| (*key, Err(error.clone()))).collect());
        }
    };
    let results = listed.results.chunks(per_partition.max(1)).map(Some).chain(std::iter::repeat(None));
    let found = query.partitions.iter().zip(results);
    let start = |committed, results: Option<&[v1::OffsetResult]>| {
        place(committed, query.position, results.ok_or_else(missing_result)?)
    };
    Found::Start(found.map(|((key, committed), results)| (*key, start(*committed, results))).collect())
}

/// Returns the queries for one partition: the log start offset, the high watermark and, if the client starts
/// at a timestamp, the offset for that timestamp.
fn queries(partition: PartitionId, position: StartAt) -> Vec<v1::OffsetQuery> {
    let time = match position {
        StartAt::Time(time) => Some(Query::TimestampMs(time.0)),
        _ => None,
    };
    let places = [v1::OffsetPlace::Earliest, v1::OffsetPlace::Latest].map(|place| Query::Place(place.into()));
    let queries = places.into_iter().chain(time);
    queries.map(|query| v1::OffsetQuery { partition: partition.index.0, query: Some(query) }).collect()
}

/// Chooses the start offset and clamps it to the range between the log start offset and the high watermark.
fn place(
    committed: Option<Offset>,
    position: StartAt,
    results: &[v1::OffsetResult],
) -> Result<StartOffset, BrokerError> {
    let found = results.iter().map(|result| match &result.result {
        Some(v1::offset_result::Result::Found(found)) => Ok(*found),
        Some(v1::offset_result::Result::Error(error)) => Err(from_detail(error.clone())),
        None => Err(missing_result()),
    });
    let found = found.collect::<Result<Vec<_>, _>>()?;
    let offset_at = |place: usize| found.get(place).and_then(|found| found.offset).map(Offset);
    let (Some(first), Some(ends)) = (offset_at(0), found.get(1).map(v1::FoundOffset::log_ends)) else {
        return Err(missing_result());
    };
    let end = ends.high_watermark.offset();
    let wanted = committed.unwrap_or(match position {
        StartAt::Earliest => first,
        StartAt::Latest => ends.last_stable.offset(),
        StartAt::Offset(offset) => offset,
        StartAt::Time(_) => offset_at(2).unwrap_or(end),
    });
    let lost = committed.map_or(0, |committed| first.0 - committed.0);
    Ok(StartOffset { offset: wanted.min(end).max(first), lost_records: u64::try_from(lost).unwrap_or(0) })
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, TimestampMs};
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
        let asked = |part: &StartQuery| part.partitions.len() * queries(key(0).partition, time).len();
        assert!(parts.iter().all(|part| asked(part) <= limits::PARTITIONS_PER_REQUEST_MAX));
        let together: Vec<_> = parts.into_iter().flat_map(|part| part.partitions).collect();
        assert!(together == partitions);
    }

    fn listed(offsets: &[Option<i64>]) -> Vec<v1::OffsetResult> {
        let found = |offset: &Option<i64>| v1::FoundOffset { offset: *offset, ..Default::default() };
        let result = |offset| v1::offset_result::Result::Found(found(offset));
        offsets.iter().map(|offset| v1::OffsetResult { partition: 0, result: Some(result(offset)) }).collect()
    }

    #[test]
    fn a_committed_offset_wins_over_the_start_position_and_is_limited_to_existing_offsets() {
        let bounds = listed(&[Some(10), Some(20)]);
        for (committed, start, lost_records) in [(15, 15, 0), (3, 10, 7), (20, 20, 0), (99, 20, 0)] {
            let found = place(Some(Offset(committed)), StartAt::Latest, &bounds).expect("there are bounds");
            assert_eq!(found, StartOffset { offset: Offset(start), lost_records }, "{committed}");
        }
    }

    #[test]
    fn an_open_transaction_does_not_rewind_a_committed_offset() {
        let latest = v1::FoundOffset { offset: Some(12), high_watermark: Some(20), ..Default::default() };
        let mut bounds = listed(&[Some(10)]);
        bounds.push(v1::OffsetResult { partition: 0, result: Some(v1::offset_result::Result::Found(latest)) });
        for (committed, start) in [(Some(Offset(18)), 18), (None, 12)] {
            let found = place(committed, StartAt::Latest, &bounds).expect("there are bounds");
            assert_eq!(found.offset, Offset(start));
        }
    }

    #[test]
    fn without_a_commit_a_partition_starts_at_the_requested_position() {
        let time = StartAt::Time(TimestampMs(7));
        let cases = [
            (StartAt::Earliest, None, 10),
            (StartAt::Latest, None, 20),
            (StartAt::Offset(Offset(4)), None, 10),
            (time, Some(13), 13),
            (time, None, 20),
        ];
        for (position, by_time, start) in cases {
            let bounds = listed(&[Some(10), Some(20), by_time]);
            assert_eq!(
                place(None, position, &bounds).expect("there are bounds"),
                StartOffset { offset: Offset(start), lost_records: 0 },
                "{position:?}"
            );
        }
    }
}
