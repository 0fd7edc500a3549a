//! Decides how much of a queue's log can be deleted, and copies the stragglers in this part.

use std::ops::Range;

use highwater_broker::BrokerError;
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{PartitionLog, RecordCopy, ShareCopies, Unfinished};
use highwater_proto::v1;
use highwater_types::{ErrorCode, Offset, mutant};
use prost::Message as _;

use super::{append, copy_of};
use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::engine::READ_BYTES;
use crate::leader_calls::read_records;

/// Stragglers are copied when they keep this many bytes in the log, or `segment.bytes` if that is less.
const PINNED_BYTES: u64 = 64 << 20;
/// The same while a disk is full. The copies then come out of its reserve.
const PINNED_BYTES_IF_FULL: u64 = 1 << 20;
/// A message is copied only if this frees at least this many finished ones. The messages that workers are processing at the
/// moment, and those of a backlog, therefore stay where they are.
const FINISHED_PER_COPY: u64 = 8;
/// Size after which no further stragglers are copied in one call, because other queues wait for their upkeep.
const COPIED_BYTES_MAX: usize = 64 << 20;

/// Returns the offset before which a queue's log can be deleted. If stragglers keep a large part of the log, copies them
/// first. This node must lead the queue. `floor` is its first unfinished message.
///
/// # Errors
/// Returns an error if the queue has no coordinator, or if the topic for the copies cannot be created.
pub(crate) async fn evacuate(
    calls: &CoordinatorCalls,
    queue: &QueueTopic,
    log: PartitionLog,
    floor: Offset,
) -> Result<Offset, BrokerError> {
    let partitions = calls.broker.partitions();
    let pinned_max = if partitions.is_any_disk_full() { PINNED_BYTES_IF_FULL } else { PINNED_BYTES };
    let pinned_max = partitions.segment_bytes(queue.id).map_or(pinned_max, |bytes| bytes.min(pinned_max));
    let is_large = |offsets| partitions.bytes_in(log.partition, offsets) >= pinned_max;
    if floor >= log.start && !is_large(floor..log.end) {
        return Ok(floor);
    }
    let group = GroupName::new(queue.name.as_str())?;
    let unfinished = calls.unfinished(&group, log.partition, log.start..log.end).await?;
    let Some(first) = unfinished.ranges.first().map(|range| range.start) else { return Ok(log.end) };
    let end = end_of_stragglers(&unfinished, log.end);
    if !is_large(first..end) {
        return Ok(first);
    }
    match calls.broker.queues().ensure_stragglers_topic().await {
        Err(error) if error.code == ErrorCode::Unsupported => return Ok(first),
        ensured => ensured?,
    }
    let ranges = unfinished.ranges.iter().take_while(|range| range.start < end);
    let wanted: Vec<Offset> = ranges.flat_map(|range| (range.start.0..range.end.0).map(Offset)).collect();
    let mut copies = Vec::new();
    // After an error, keep the copies made so far. Otherwise, each attempt would leave further ones that nothing refers to.
    if let Err(error) = copy(calls, queue, &wanted, &mut copies).await {
        tracing::debug!(queue = %queue.name, %error, "a straggler is not copied, so its queue keeps all later messages");
    }
    let end = wanted.get(copies.len()).copied().unwrap_or(end);
    if !copies.is_empty() && !mutant!(CopiesUnlogged) {
        calls.store_copies(&ShareCopies { group, log, copies }).await?;
    }
    Ok(end)
}

/// Returns the offset before which it is most worthwhile to copy all unfinished messages. This is the first unfinished one
/// if copying is not worthwhile at all.
fn end_of_stragglers(unfinished: &Unfinished, log_end: Offset) -> Offset {
    let count = |range: &Range<Offset>| range.end.0.abs_diff(range.start.0);
    // Messages that have a copy already need no further room in the ledger.
    let copies_max = unfinished.copies_left as u64;
    let (mut best, mut best_gain) = (unfinished.ranges.first().map_or(log_end, |first| first.start), 0);
    let (mut copies, mut finished) = (0, 0);
    for (place, range) in unfinished.ranges.iter().enumerate() {
        let next = unfinished.ranges.get(place + 1).map_or(log_end, |next| next.start);
        (copies, finished) = (copies + count(range), finished + count(&(range.end..next)));
        let copied = unfinished.copies.partition_point(|copy| copy.original < next) as u64;
        if copies - copied.min(copies) > copies_max {
            break;
        }
        let gain = (finished + 1).saturating_sub(copies * FINISHED_PER_COPY);
        if gain > best_gain {
            (best, best_gain) = (next, gain);
        }
    }
    best
}

/// Copies the `wanted` messages in order, or as many as [`COPIED_BYTES_MAX`] allows, and adds them to `copies`.
async fn copy(
    calls: &CoordinatorCalls,
    queue: &QueueTopic,
    wanted: &[Offset],
    copies: &mut Vec<RecordCopy>,
) -> Result<(), BrokerError> {
    let mut copied_bytes = 0;
    let (mut batch, mut batch_bytes): (Vec<v1::Record>, usize) = (Vec::new(), 0);
    while let Some(next) = wanted.get(copies.len() + batch.len()).filter(|_| copied_bytes < COPIED_BYTES_MAX) {
        let records = read_records(calls.leader_calls(), queue, *next, READ_BYTES).await?;
        if records.first().and_then(|first| first.offset) != Some(next.0) {
            return Err(BrokerError::new(ErrorCode::OffsetNotAvailable, "the queue has a new leader"));
        }
        for record in records {
            if wanted.get(copies.len() + batch.len()).map(|next| next.0) != record.offset {
                continue;
            }
            let copy = copy_of(record, queue.id, calls.broker.cluster().version());
            let bytes = copy.encoded_len();
            // A message can be almost as large as a batch, so a large one gets its own.
            if batch_bytes + bytes > READ_BYTES as usize {
                store(calls, std::mem::take(&mut batch), wanted, copies).await?;
                batch_bytes = 0;
            }
            (batch_bytes, copied_bytes) = (batch_bytes + bytes, copied_bytes + bytes);
            batch.push(copy);
        }
    }
    store(calls, batch, wanted, copies).await
}

/// Appends the copies of the next `wanted` messages, and adds them to `copies`.
async fn store(
    calls: &CoordinatorCalls,
    batch: Vec<v1::Record>,
    wanted: &[Offset],
    copies: &mut Vec<RecordCopy>,
) -> Result<(), BrokerError> {
    if !batch.is_empty() {
        let originals = wanted[copies.len()..][..batch.len()].iter().copied();
        let stored = originals.zip(append(calls, batch).await?);
        copies.extend(stored.map(|(original, copy)| RecordCopy { original, copy }));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(ranges: &[(i64, i64)], log_end: i64, copies_left: usize) -> i64 {
        let ranges = ranges.iter().map(|(first, end)| Offset(*first)..Offset(*end)).collect();
        end_of_stragglers(&Unfinished { ranges, copies: Vec::new(), copies_left }, Offset(log_end)).0
    }

    #[test]
    fn stragglers_are_copied_but_not_the_messages_in_progress_or_a_backlog() {
        assert_eq!(end(&[(3, 4)], 1000, 100), 1000);
        assert_eq!(end(&[(3, 4), (500, 502), (900, 910), (912, 920), (921, 5000)], 5000, 10_000), 900);
        assert_eq!(end(&[(3, 5000)], 5000, 10_000), 3);
        assert_eq!(end(&[(3, 103), (900, 1000)], 1000, 10_000), 3, "100 copies would free only 797 messages");
    }

    #[test]
    fn no_more_stragglers_are_copied_than_the_ledger_has_room_for() {
        let stragglers = [(0, 1), (100, 101), (200, 201)];
        assert_eq!([0, 1, 2, 3].map(|left| end(&stragglers, 300, left)), [0, 100, 200, 300]);
    }
}
