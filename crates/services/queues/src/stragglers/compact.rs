//! Deletes the copies that are no longer needed. The leader of their topic appends the others again, and then deletes the
//! old part of the log.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_broker::{BrokerError, TopicRef};
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{RecordCopy, ShareCopies};
use highwater_proto::v1;
use highwater_types::topic_name::STRAGGLERS_TOPIC;
use highwater_types::{Offset, PartitionIndex, TopicId, TopicName};
use tokio::time::{Instant, sleep};

use super::{Original, append, copies_topic};
use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::engine::READ_BYTES;
use crate::leader_calls::{find_ends, read_records};

/// Interval between checks of the log's size.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time between two compactions, after which the copies of finished messages are gone.
const COMPACT_AFTER: Duration = Duration::from_secs(60 * 60);

/// Compacts the copies while this node leads their topic, until the future is dropped.
pub(crate) async fn run(calls: CoordinatorCalls) {
    let (mut kept_bytes, mut compacted_at) = (0, Instant::now());
    loop {
        sleep(INTERVAL).await;
        let Ok(topic) = copies_topic(&calls.broker) else { continue };
        if calls.leader_calls().partition_leader(STRAGGLERS_TOPIC, 0).is_some() {
            continue;
        }
        // Waiting until the log has doubled limits the cost: each new byte causes at most two more to be copied.
        let bytes_min = if compacted_at.elapsed() < COMPACT_AFTER { 2 * kept_bytes } else { 0 };
        match compact(&calls, &topic, bytes_min).await {
            Ok(Some(kept)) => (kept_bytes, compacted_at) = (kept, Instant::now()),
            Ok(None) => {}
            Err(error) => tracing::debug!(%error, "the copies of stragglers are not compacted yet"),
        }
    }
}

/// Compacts the log if it has more than `bytes_min`, and returns its new size. Returns `None` if the log is smaller, or if
/// a part of it has to wait for the next attempt.
async fn compact(
    calls: &CoordinatorCalls,
    topic: &QueueTopic,
    bytes_min: u64,
) -> Result<Option<u64>, BrokerError> {
    let broker = &calls.broker;
    let log = find_ends(calls.leader_calls(), topic).await?;
    let bytes_from = |first| broker.partitions().bytes_in(log.partition, first..Offset(i64::MAX));
    if bytes_from(log.start) <= bytes_min {
        return Ok(None);
    }
    let mut next = log.start;
    while next < log.end {
        let mut copies = read_records(calls.leader_calls(), topic, next, READ_BYTES).await?;
        copies.retain(|copy| copy.offset < Some(log.end.0));
        let Some(last) = copies.last().and_then(|last| last.offset) else { return Ok(None) };
        let needed = keep_needed(calls, copies).await?;
        let end = needed.unwrap_or(Offset(last).next());
        if end > next {
            let topic = TopicRef::named(STRAGGLERS_TOPIC);
            broker.partitions().delete_own_records(&topic, PartitionIndex(0), end).await?;
        }
        if needed.is_some() {
            return Ok(None);
        }
        next = end;
    }
    Ok(Some(bytes_from(next)))
}

/// Appends those of the copies again that their queues need. Returns the first one that must stay where it is.
async fn keep_needed(calls: &CoordinatorCalls, copies: Vec<v1::Record>) -> Result<Option<Offset>, BrokerError> {
    let mut by_queue: BTreeMap<TopicId, Vec<(RecordCopy, v1::Record)>> = BTreeMap::new();
    let (known_version, mut staying) = (calls.broker.cluster().version(), Vec::new());
    for record in copies {
        let Some(original) = Original::of(&record) else { continue };
        let copy =
            RecordCopy { original: Offset(original.offset), copy: Offset(record.offset.unwrap_or_default()) };
        match original.topic() {
            // This node may not know the queue yet.
            _ if original.metadata_version > known_version => staying.push(copy.copy),
            Some(topic) => by_queue.entry(topic).or_default().push((copy, record)),
            None => {}
        }
    }
    for (id, copies) in by_queue {
        // Asked twice, because the queue can be deleted or brought back in between.
        let was_deleted = calls.broker.queues().may_return(id);
        if let Some(name) = calls.broker.cluster().topic_name(id) {
            let queue = QueueTopic {
                id,
                name: TopicName::new(&name)?,
                partition: PartitionIndex(0),
                is_ordered: false,
                stream: None,
            };
            staying.extend(keep_needed_by(calls, &queue, copies).await?);
        } else if was_deleted || calls.broker.queues().may_return(id) {
            staying.extend(copies.first().map(|(first, _)| first.copy));
        }
    }
    Ok(staying.into_iter().min())
}

/// Like [`keep_needed`], for the copies of one queue.
async fn keep_needed_by(
    calls: &CoordinatorCalls,
    queue: &QueueTopic,
    copies: Vec<(RecordCopy, v1::Record)>,
) -> Result<Option<Offset>, BrokerError> {
    let originals = || copies.iter().map(|(copy, _)| copy.original);
    let (Some(first), Some(last)) = (originals().min(), originals().max()) else { return Ok(None) };
    let (group, log) = (GroupName::new(queue.name.as_str())?, find_ends(calls.leader_calls(), queue).await?);
    let unfinished = calls.unfinished(&group, log.partition, first..last.next()).await?;
    let (mut originals, mut records, mut staying) = (Vec::new(), Vec::new(), None);
    for (RecordCopy { original, copy }, record) in copies {
        let latest = unfinished.copy_of(original);
        if latest == Some(copy) {
            originals.push(original);
            records.push(v1::Record { offset: None, timestamp_ms: None, ..record });
        } else if unfinished.contains(original) && latest < Some(copy) {
            // The queue's leader is about to store this copy in the ledger. If it has failed to, it makes another one.
            staying = Some(copy);
            break;
        }
    }
    if !records.is_empty() {
        let moved = originals.into_iter().zip(append(calls, records).await?);
        let copies = moved.map(|(original, copy)| RecordCopy { original, copy }).collect();
        calls.store_copies(&ShareCopies { group, log, copies }).await?;
    }
    Ok(staying)
}
