//! Reads the records of a queue, and detects new ones. All consumers of the queue on this node share one log,
//! so each record is usually read once.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{Broker, BrokerError, LeaderHint, OutboundBudget};
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::{
    DeliveredRecords, Gaps, Outcome, PartitionLog, ShareDelivery, ShareSettle, upkeep_member,
};
use highwater_gateway::calls::fetch::fetch_from;
use highwater_gateway::calls::list_offsets::list_offsets;
use highwater_gateway::calls::produce::produce;
use highwater_gateway::convert::broker_error::from_detail;
use highwater_gateway::convert::record_format::copy_batches;
use highwater_gateway::convert::{read_epoch, write_epoch};
use highwater_gateway::forward::{Forwarding, Origin, missing_result};
use highwater_proto::v1;
use highwater_records::{Compression, Header, Record, split_batches};
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::recent_records::RecentRecords;

/// Maximum time that a leader waits for new records before it returns an empty response.
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(10);
/// Delay before a failed read is retried.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum size of the records in one fetch.
const FETCH_BYTES: u32 = 256 << 10;
/// The same while the memory for queues is used up. Each queue with a consumer then keeps one such fetch.
const SCARCE_FETCH_BYTES: u32 = 32 << 10;
/// Maximum time that a task waits until another one has read records. These may be the same ones, but if the other task
/// waits for a leader that hangs, it does not help to wait for it.
const TURN_WAIT: Duration = Duration::from_secs(1);
/// Maximum size and number of records of the batches in one fetch that this node decodes itself.
const DECODED_BYTES_MAX: usize = 1 << 20;
const DECODED_RECORDS_MAX: usize = 16 << 10;

/// Log of a queue.
pub(crate) struct QueueLog {
    reader: Arc<Reader>,
    _task: AbortOnDropHandle<()>,
}

/// Reads the records, and keeps the recent ones.
struct Reader {
    source: Source,
    calls: CoordinatorCalls,
    state: Mutex<State>,
    /// Held while records are read that consumers need, so that each one is usually read once.
    turn: tokio::sync::Mutex<()>,
    /// Notified when [`State::next`] is set.
    is_next_set: Notify,
}

struct State {
    /// The offsets that were last found to have no messages.
    gap: Range<Offset>,
    /// The last known start and end of the log.
    ends: PartitionLog,
    recent: RecentRecords,
    /// The latest leader epoch. All records in `recent` were read in this epoch, because the log may have lost older
    /// ones.
    epoch: Option<LeaderEpoch>,
    /// Offset of the records that consumers will need next.
    next: Option<Offset>,
    /// Whether a consumer has needed a record since the last look for new ones.
    is_in_use: bool,
}

impl State {
    /// Notes a leader epoch of the log. Returns whether there is no later one.
    fn note_epoch(&mut self, epoch: Option<LeaderEpoch>) -> bool {
        if epoch > self.epoch {
            self.epoch = epoch;
            self.gap = Range::default();
            self.recent.clear();
        }
        // Earlier versions do not report the epoch.
        epoch.is_none() || epoch == self.epoch
    }
}

/// Where the records come from.
pub(crate) struct Source {
    pub(crate) broker: Arc<Broker>,
    pub(crate) forwarding: Forwarding,
    pub(crate) queue: QueueTopic,
    pub(crate) memory: OutboundBudget,
    /// Whether the leader has to decode the batches; see [`decode`].
    is_decoded_by_leader: AtomicBool,
}

/// Records, and the part of the log that existed when they were read.
pub(crate) struct Read {
    pub(crate) records: Vec<Record>,
    log_start: Offset,
    /// Offset after the last record.
    pub(crate) next: Offset,
    /// Leader epoch of the log then.
    pub(crate) epoch: Option<LeaderEpoch>,
}

impl Read {
    fn new(records: Vec<Record>, data: &v1::RecordData) -> Result<Self, BrokerError> {
        let (log_start, next) = (Offset(data.log_start_offset), Offset(data.next_offset));
        Ok(Self { records, log_start, next, epoch: data.leader_epoch.map(read_epoch).transpose()? })
    }
}

/// A request for records.
pub(crate) struct Query {
    pub(crate) offset: Offset,
    /// Maximum time to wait for the first record.
    pub(crate) wait: Duration,
    pub(crate) bytes_max: u32,
    pub(crate) format: v1::RecordFormat,
}

impl QueueLog {
    /// Opens the log of a queue. `ends` contains its current start and end. Reports to the coordinator when the
    /// log grows.
    pub(crate) fn open(
        broker: Arc<Broker>,
        forwarding: Forwarding,
        calls: CoordinatorCalls,
        queue: QueueTopic,
        ends: PartitionLog,
        memory: OutboundBudget,
        stopping: CancellationToken,
    ) -> Arc<Self> {
        let state = State {
            ends,
            recent: RecentRecords::new(memory.clone()).ordered(queue.is_ordered),
            is_in_use: false,
            epoch: ends.epoch,
            next: None,
            gap: Range::default(),
        };
        let reader = Arc::new(Reader {
            source: Source::new(broker, forwarding, queue, memory),
            calls,
            state: Mutex::new(state),
            turn: tokio::sync::Mutex::default(),
            is_next_set: Notify::new(),
        });
        let working = Arc::clone(&reader);
        let work = async move {
            tokio::select! {
                () = working.watch() => {}
                () = working.read_ahead() => {}
            }
        };
        let task = tokio::spawn(async move {
            stopping.run_until_cancelled(work).await;
        });
        Arc::new(Self { reader, _task: AbortOnDropHandle::new(task) })
    }

    pub(crate) fn queue(&self) -> &QueueTopic {
        &self.reader.source.queue
    }

    /// Returns the last known start and end of the log.
    pub(crate) fn ends(&self) -> PartitionLog {
        self.reader.state.lock().ends
    }

    /// Returns a delivered record if it was read recently.
    pub(crate) fn find(&self, delivery: &ShareDelivery) -> Option<Record> {
        let mut state = self.reader.state.lock();
        state.note_epoch(delivery.epoch);
        state.is_in_use = true;
        let (record, next) = state.recent.find(delivery.offset)?;
        if next.is_some_and(|next| next < state.ends.end) {
            state.next = next;
            self.reader.is_next_set.notify_one();
        }
        Some(record)
    }

    /// Returns a delivered record, or `None` if it was deleted. Waits while the partition has no
    /// leader. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted.
    pub(crate) async fn read(&self, delivery: ShareDelivery) -> Result<Option<Record>, BrokerError> {
        loop {
            if let Some(found) = self.find(&delivery) {
                return Ok(Some(found));
            }
            if self.reader.state.lock().gap.contains(&delivery.offset) {
                return Ok(None);
            }
            match self.reader.load(delivery.offset).await {
                Ok(Some(first)) if first == delivery.offset => {}
                // The leader has just been elected and does not serve the record yet, or there is already another one.
                Ok(None) => sleep(RETRY_INTERVAL).await,
                Ok(Some(first)) => {
                    self.reader.finish_gap(delivery, first).await?;
                    return Ok(None);
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Ok(None),
                Err(error) if is_deleted(&error) => return Err(error),
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }
}

impl Reader {
    /// Reads the records from an offset on, unless another task has just done so. Returns the first offset that may
    /// have one. Returns `None` at the end of the log, or if they come from a leader that has been replaced. Cancel-safe.
    async fn load(&self, offset: Offset) -> Result<Option<Offset>, BrokerError> {
        let _turn = timeout(TURN_WAIT, self.turn.lock()).await;
        if self.state.lock().recent.contains(offset) {
            return Ok(Some(offset));
        }
        let (records, next, epoch) = match self.source.read(offset, Duration::ZERO).await {
            Ok(Read { records, next, epoch, .. }) => (records, next, epoch),
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                let straggler = self.source.queue.read_straggler(&self.calls, offset).await?;
                (vec![stored(straggler.ok_or(error)?)], offset, None)
            }
            Err(error) => return Err(error),
        };
        let first = records.first().map(|first| first.offset).or((next > offset).then_some(next));
        if first == Some(offset) {
            let mut state = self.state.lock();
            if !state.note_epoch(epoch) {
                return Ok(None);
            }
            state.recent.add(records);
        }
        Ok(first)
    }

    /// Finishes the removed offsets from a delivery up to `end`. If that fails, the coordinator delivers the next one.
    async fn finish_gap(&self, delivery: ShareDelivery, end: Offset) -> Result<(), BrokerError> {
        let ShareDelivery { partition, offset, epoch, .. } = delivery;
        let outcomes = vec![(DeliveredRecords { partition, offsets: offset..end, epoch }, Outcome::Finished)];
        let group = GroupName::new(self.source.queue.name.as_str())?;
        if self
            .calls
            .settle(
                partition,
                ShareSettle { group, consumer: upkeep_member(), outcomes, deliveries: Vec::new() },
            )
            .await
            .is_ok()
        {
            self.state.lock().gap = offset..end;
        }
        Ok(())
    }

    /// Reads the records that consumers will need next, so that they rarely have to wait for them.
    async fn read_ahead(&self) {
        loop {
            self.is_next_set.notified().await;
            let next = self.state.lock().next.take();
            if let Some(next) = next
                && self.source.memory.has_room()
            {
                // Ignore errors: a consumer that needs the records reads them itself, and retries.
                let _ = self.load(next).await;
            }
        }
    }

    /// Reads new records as they are committed, and reports them to the coordinator of the queue's share group. Also
    /// reports each new leader, because the log may have lost its end. Ends when the queue is deleted.
    async fn watch(&self) {
        let Self { source, calls, state, .. } = self;
        let (mut reported, mut wait) = (state.lock().ends, FETCH_WAIT);
        loop {
            let before = state.lock().ends;
            let read = source.read(before.end, std::mem::replace(&mut wait, FETCH_WAIT)).await;
            let ends = match read {
                Ok(Read { records, log_start, next, epoch }) => {
                    let is_gapless = before.end.plus(records.len() as i64) == next;
                    let gaps = if is_gapless { before.gaps } else { Gaps::Possible };
                    let ends = PartitionLog { start: log_start, end: next, epoch, gaps, ..before };
                    let mut state = state.lock();
                    // No new messages are arriving, so free the memory of the old ones. A busy ordered queue would
                    // have to read all of them again.
                    let is_needed = std::mem::take(&mut state.is_in_use) && source.queue.is_ordered;
                    if records.is_empty() && !is_needed {
                        state.recent.clear();
                    }
                    if state.note_epoch(epoch) && source.memory.has_room() {
                        state.recent.add(records);
                    }
                    state.ends = ends;
                    ends
                }
                Err(error) if is_deleted(&error) => return,
                Err(error) => {
                    sleep(RETRY_INTERVAL).await;
                    // There may be a new leader. Report it without waiting for new messages.
                    wait = Duration::ZERO;
                    if error.code != ErrorCode::OffsetOutOfRange {
                        continue;
                    }
                    let Ok(ends) = find_ends(&source.broker, &source.forwarding, &source.queue).await else {
                        continue;
                    };
                    state.lock().ends = ends;
                    ends
                }
            };
            while (ends.end > reported.end || ends.epoch != reported.epoch)
                && let Err(error) = calls.log_grew(&source.queue.name, ends).await
            {
                tracing::debug!(queue = %source.queue.name, %error, "new messages could not be reported");
                sleep(RETRY_INTERVAL).await;
            }
            reported = ends;
        }
    }
}

fn is_deleted(error: &BrokerError) -> bool {
    matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
}

impl Source {
    pub(crate) fn new(
        broker: Arc<Broker>,
        forwarding: Forwarding,
        queue: QueueTopic,
        memory: OutboundBudget,
    ) -> Self {
        Self { broker, forwarding, queue, memory, is_decoded_by_leader: AtomicBool::default() }
    }

    /// Reads the records from an offset on. Waits up to `wait` while there are none. Cancel-safe.
    pub(crate) async fn read(&self, offset: Offset, wait: Duration) -> Result<Read, BrokerError> {
        let bytes_max = if self.memory.has_room() { FETCH_BYTES } else { SCARCE_FETCH_BYTES };
        let mut query = Query { offset, wait, bytes_max, format: v1::RecordFormat::Batches };
        if !self.is_decoded_by_leader.load(Relaxed) {
            let mut data = self.fetch(&query).await?;
            if let Some(records) = decode(std::mem::take(&mut data.batches), offset) {
                return Read::new(records, &data);
            }
            self.is_decoded_by_leader.store(true, Relaxed);
        }
        query.format = v1::RecordFormat::Records;
        let mut data = self.fetch(&query).await?;
        let records = std::mem::take(&mut data.records);
        Read::new(records.into_iter().map(stored).collect(), &data)
    }

    pub(crate) async fn fetch(&self, query: &Query) -> Result<v1::RecordData, BrokerError> {
        let Self { broker, forwarding, queue, .. } = self;
        let leader = Forwarding::target(broker, Origin::Client, queue.name.as_str(), queue.partition.0);
        fetch(leader.as_ref(), broker, forwarding, queue, query).await
    }
}

/// Decodes the records from an offset on. Returns `None` if the leader has to decode them, because a batch is damaged, or
/// because the records would take too much memory: those of a compressed batch, and those of large batches.
fn decode(mut batches: Vec<Bytes>, from: Offset) -> Option<Vec<Record>> {
    if batches.iter().map(Bytes::len).sum::<usize>() > DECODED_BYTES_MAX {
        return None;
    }
    copy_batches(&mut batches);
    let mut records = Vec::new();
    for batch in batches.into_iter().flat_map(split_batches) {
        let batch = batch.ok()?;
        let count = usize::try_from(batch.header().record_count).ok()?;
        if batch.header().compression() != Compression::None || records.len() + count > DECODED_RECORDS_MAX {
            return None;
        }
        for record in batch.records() {
            let record = record.ok()?;
            if record.offset >= from {
                records.push(record);
            }
        }
    }
    Some(records)
}

/// Converts a record that the leader has decoded.
pub(crate) fn stored(record: v1::Record) -> Record {
    let headers = record.headers.into_iter().map(|header| Header::new(header.key, header.value));
    Record {
        offset: Offset(record.offset.unwrap_or_default()),
        timestamp: record.timestamp_ms.map_or(TimestampMs::NONE, TimestampMs),
        key: record.key,
        value: record.value,
        headers: headers.collect(),
    }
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

async fn fetch(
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
    let leader = Forwarding::target(broker, Origin::Client, queue.name.as_str(), queue.partition.0);
    let mut next = offset;
    loop {
        let data =
            fetch_records(leader.as_ref(), broker, forwarding, queue, next, Duration::ZERO, bytes_max).await?;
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
    // Leaders up to version 0.3 report only the gaps of transactions.
    let may_have_gaps = end.log_ends().may_have_gaps() || broker.queues().is_compacted(queue.id);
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
    use v1::offset_result::Result as Outcome;
    match result.and_then(|result| result.result) {
        Some(Outcome::Found(found)) => Ok(found),
        Some(Outcome::Error(error)) => Err(from_detail(error)),
        None => Err(missing_result()),
    }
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
