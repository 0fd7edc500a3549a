//! Requests to the leader of a queue's log, which may be another node: fetch, append, and find offsets. They use the
//! node's own rights.

use std::time::Duration;

use highwater_broker::{BrokerError, OffsetLookup, OffsetQuery};
use highwater_consumer_groups::share::{Gaps, PartitionLog};
use highwater_gateway::convert::new_records;
use highwater_gateway::convert::record_format::FetchedRecords;
use highwater_gateway::forward::missing_result;
use highwater_gateway::leader_calls::{Effect, LeaderCalls, PartitionFetch, Payload};
use highwater_proto::v1;
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionId};

use crate::QueueTopic;

/// Reads records, beginning at an offset. Returns at most `bytes_max` bytes, but at least one record. Returns none if the
/// log ends there.
pub(crate) async fn read_records(
    calls: LeaderCalls<'_>,
    queue: &QueueTopic,
    offset: Offset,
    bytes_max: u32,
) -> Result<Vec<v1::Record>, BrokerError> {
    read_past_gaps(offset, |next| fetch_now(calls, queue, next, bytes_max)).await
}

/// Fetches single records without a wait, from whichever node leads the queue.
pub(crate) async fn fetch_now(
    calls: LeaderCalls<'_>,
    queue: &QueueTopic,
    offset: Offset,
    bytes_max: u32,
) -> Result<FetchedRecords, BrokerError> {
    let fetch = PartitionFetch::records(offset, bytes_max);
    calls.fetch(&queue.partition_ref(), fetch).await
}

/// Fetches until there are records, or the log ends. An aborted transaction can fill many responses.
pub(crate) async fn read_past_gaps<F>(
    mut next: Offset,
    fetch: impl Fn(Offset) -> F,
) -> Result<Vec<v1::Record>, BrokerError>
where
    F: Future<Output = Result<FetchedRecords, BrokerError>>,
{
    loop {
        let fetched = fetch(next).await?;
        if !fetched.records.is_empty() || fetched.next_offset <= next {
            return Ok(fetched.records);
        }
        next = fetched.next_offset;
    }
}

/// Appends records with one request, either all of them or none. Returns the offset of the first one once they are
/// durable. After `TIMEOUT`, the records may have been stored.
pub(crate) async fn append_records(
    calls: LeaderCalls<'_>,
    topic: &QueueTopic,
    records: Vec<v1::Record>,
    timeout: Duration,
) -> Result<Offset, BrokerError> {
    topic.check_writable()?;
    let records = Payload::Records(new_records(records)?);
    calls.append(&topic.partition_ref(), records, Effect::Once, timeout).await
}

/// Returns the current start and end of a queue's log.
pub(crate) async fn find_ends(calls: LeaderCalls<'_>, queue: &QueueTopic) -> Result<PartitionLog, BrokerError> {
    Ok(find_extent(calls, queue).await?.log)
}

/// What the leader of a queue knows about its log.
pub(crate) struct Extent {
    /// The part that consumers can read. It ends at the first open transaction.
    pub(crate) log: PartitionLog,
    /// Number of further offsets up to the last confirmed message.
    pub(crate) blocked: u64,
}

/// Like [`find_ends`], but also looks behind open transactions.
pub(crate) async fn find_extent(calls: LeaderCalls<'_>, queue: &QueueTopic) -> Result<Extent, BrokerError> {
    let lookups =
        [OffsetQuery::Earliest, OffsetQuery::LastStable].map(|query| OffsetLookup::new(queue.partition, query));
    let found = calls.list_offsets(&queue.partition_ref().topic, &lookups).await?;
    let [start, end] = found.try_into().map_err(|_| missing_result())?;
    let (start, end) = (start?, end?);
    let ends = end.ends.ok_or_else(missing_result)?;
    let log = PartitionLog {
        partition: queue.partition_id(),
        start: start.offset.unwrap_or_default(),
        end: ends.last_stable.offset(),
        epoch: end.leader_epoch,
        gaps: if ends.may_have_gaps() { Gaps::Possible } else { Gaps::Absent },
    };
    Ok(Extent { log, blocked: ends.blocked_records() })
}

/// Returns where the records of a leader epoch end in a log (exclusive).
pub(crate) async fn end_of_epoch(
    calls: LeaderCalls<'_>,
    partition: PartitionId,
    epoch: LeaderEpoch,
) -> Result<Offset, BrokerError> {
    // Only a leader that has just been replaced does not know the epoch.
    let replaced = || BrokerError::new(ErrorCode::LeaderNotAvailable, "the partition has a newer leader");
    calls.find_offset(partition, OffsetQuery::EndOfEpoch(epoch)).await?.ok_or_else(replaced)
}
