//! Requests to the leader of a queue's log, which may be another node: fetch, append, and find offsets. They use the
//! node's own rights.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, LeaderHint};
use highwater_consumer_groups::share::{Gaps, PartitionLog};
use highwater_gateway::calls::fetch::fetch_from;
use highwater_gateway::calls::list_offsets::{self, list_offsets};
use highwater_gateway::calls::produce::produce;
use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::{read_epoch, write_epoch};
use highwater_gateway::forward::{Forwarding, Origin, missing_result};
use highwater_gateway::leader_calls::{Effect, LeaderCalls};
use highwater_proto::v1;
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionId};

use crate::QueueTopic;

/// A request for records.
pub(crate) struct Query {
    pub(crate) offset: Offset,
    /// Maximum time to wait for the first record.
    pub(crate) wait: Duration,
    pub(crate) bytes_max: u32,
    pub(crate) format: v1::RecordFormat,
}

/// Reads records from a leader, which is this node if `leader` is `None`. Waits up to `wait` while there are none.
/// Cancel-safe.
pub(crate) async fn fetch_records(
    leader: Option<&LeaderHint>,
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
    offset: Offset,
    wait: Duration,
    bytes_max: u32,
) -> Result<v1::RecordData, BrokerError> {
    let query = Query { offset, wait, bytes_max, format: v1::RecordFormat::Records };
    fetch(leader, broker, forwarding, queue, &query).await
}

pub(crate) async fn fetch(
    leader: Option<&LeaderHint>,
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
    query: &Query,
) -> Result<v1::RecordData, BrokerError> {
    use v1::fetch_result::Result as Outcome;
    let partition = v1::FetchPartition {
        topic: queue.name.to_string(),
        topic_id: queue.id.to_string(),
        partition: queue.partition.0,
        offset: query.offset.0,
        max_bytes: 0,
    };
    let request = v1::FetchRequest {
        partitions: vec![partition],
        max_wait_ms: u32::try_from(query.wait.as_millis()).unwrap_or(u32::MAX),
        min_bytes: 1,
        max_bytes: query.bytes_max,
        format: query.format.into(),
        max_message_bytes: 0,
    };
    let (fetched, _) = fetch_from(leader, broker, forwarding, request).await?;
    match fetched.results.into_iter().next().and_then(|result| result.result) {
        Some(Outcome::Data(data)) => Ok(data),
        Some(Outcome::Error(error)) => Err(from_detail(error)),
        None => Err(missing_result()),
    }
}

/// Reads records, beginning at an offset. Returns at most `bytes_max` bytes, but at least one record. Returns none if the
/// log ends there.
pub(crate) async fn read_records(
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
    offset: Offset,
    bytes_max: u32,
) -> Result<Vec<v1::Record>, BrokerError> {
    let read = |leader: Option<LeaderHint>| async move {
        read_past_gaps(leader.as_ref(), broker, forwarding, queue, offset, Duration::ZERO, bytes_max).await
    };
    LeaderCalls::new(broker, Origin::ThisNode).call(queue.place(), Effect::Read, read).await
}

/// Like [`fetch_records`], without a wait, from whichever node leads the queue.
pub(crate) async fn fetch_now(
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
    offset: Offset,
    bytes_max: u32,
) -> Result<v1::RecordData, BrokerError> {
    let read = |leader: Option<LeaderHint>| async move {
        fetch_records(leader.as_ref(), broker, forwarding, queue, offset, Duration::ZERO, bytes_max).await
    };
    LeaderCalls::new(broker, Origin::ThisNode).call(queue.place(), Effect::Read, read).await
}

/// Like [`fetch_records`], but returns no records only at the end of the log.
pub(crate) async fn read_past_gaps(
    leader: Option<&LeaderHint>,
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
    offset: Offset,
    wait: Duration,
    bytes_max: u32,
) -> Result<Vec<v1::Record>, BrokerError> {
    let mut next = offset;
    loop {
        let data = fetch_records(leader, broker, forwarding, queue, next, wait, bytes_max).await?;
        // An aborted transaction can fill many responses.
        if !data.records.is_empty() || data.next_offset <= next.0 {
            return Ok(data.records);
        }
        next = Offset(data.next_offset);
    }
}

/// Appends records with one request, either all of them or none. Returns the offset of the first one once they are
/// durable. Uses the node's rights. After `TIMEOUT`, the records may have been stored.
pub(crate) async fn append_records(
    broker: &Arc<Broker>,
    forwarding: &Forwarding,
    topic: &QueueTopic,
    records: Vec<v1::Record>,
    timeout: Duration,
) -> Result<Offset, BrokerError> {
    append_data(
        broker,
        forwarding,
        topic,
        v1::produce_request::Data::Records(v1::RecordList { records }),
        timeout,
    )
    .await
}

/// Like [`append_records`], also for a batch that is already built.
pub(crate) async fn append_data(
    broker: &Arc<Broker>,
    forwarding: &Forwarding,
    topic: &QueueTopic,
    data: v1::produce_request::Data,
    timeout: Duration,
) -> Result<Offset, BrokerError> {
    topic.check_writable()?;
    let request = v1::ProduceRequest {
        topic: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        partition: topic.partition.0,
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        data: Some(data),
        ..Default::default()
    };
    Ok(Offset(produce(broker, forwarding, Origin::ThisNode, request).await?.base_offset))
}

/// Returns the current start and end of a queue's log.
pub(crate) async fn find_ends(
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
) -> Result<PartitionLog, BrokerError> {
    Ok(find_extent(broker, forwarding, queue).await?.log)
}

/// What the leader of a queue knows about its log.
pub(crate) struct Extent {
    /// The part that consumers can read. It ends at the first open transaction.
    pub(crate) log: PartitionLog,
    /// Number of further offsets up to the last confirmed message.
    pub(crate) blocked: u64,
}

/// Like [`find_ends`], but also looks behind open transactions.
pub(crate) async fn find_extent(
    broker: &Broker,
    forwarding: &Forwarding,
    queue: &QueueTopic,
) -> Result<Extent, BrokerError> {
    let query = |place: v1::OffsetPlace| v1::OffsetQuery {
        partition: queue.partition.0,
        query: Some(v1::offset_query::Query::Place(place.into())),
    };
    let request = v1::ListOffsetsRequest {
        topic: queue.name.to_string(),
        topic_id: queue.id.to_string(),
        queries: vec![query(v1::OffsetPlace::Earliest), query(v1::OffsetPlace::Latest)],
    };
    let listed = list_offsets(broker, forwarding, Origin::Client, request).await?;
    let mut results = listed.results.into_iter();
    let (start, end) = (found(results.next())?, found(results.next())?);
    let may_have_gaps = end.log_ends().may_have_gaps();
    let log = PartitionLog {
        partition: queue.partition_id(),
        start: Offset(start.offset.unwrap_or_default()),
        end: Offset(end.offset.unwrap_or_default()),
        epoch: end.leader_epoch.map(read_epoch).transpose()?,
        gaps: if may_have_gaps { Gaps::Possible } else { Gaps::Absent },
    };
    let blocked = end.log_ends().blocked_records();
    Ok(Extent { log, blocked })
}

fn found(result: Option<v1::OffsetResult>) -> Result<v1::FoundOffset, BrokerError> {
    list_offsets::found(result.ok_or_else(missing_result)?)
}

/// Returns where the records of a leader epoch end in a log (exclusive).
pub(crate) async fn end_of_epoch(
    broker: &Broker,
    forwarding: &Forwarding,
    partition: PartitionId,
    epoch: LeaderEpoch,
) -> Result<Offset, BrokerError> {
    let query = write_epoch(epoch).map(v1::offset_query::Query::EndOfEpoch);
    // Only a leader that has just been replaced does not know the epoch.
    let replaced = || BrokerError::new(ErrorCode::LeaderNotAvailable, "the partition has a newer leader");
    find_offset(broker, forwarding, partition, query).await?.ok_or_else(replaced)
}

/// Asks the leader of a partition for an offset. Returns `None` if no record matches.
pub(crate) async fn find_offset(
    broker: &Broker,
    forwarding: &Forwarding,
    partition: PartitionId,
    query: Option<v1::offset_query::Query>,
) -> Result<Option<Offset>, BrokerError> {
    let PartitionId { topic, index } = partition;
    let unknown = || BrokerError::new(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic}"));
    let query = v1::OffsetQuery { partition: index.0, query };
    let request = v1::ListOffsetsRequest {
        topic: broker.cluster().topic_name(topic).ok_or_else(unknown)?,
        topic_id: topic.to_string(),
        queries: vec![query],
    };
    let listed = list_offsets(broker, forwarding, Origin::Client, request).await?;
    Ok(found(listed.results.into_iter().next())?.offset.map(Offset))
}
