//! Fetches the records of a queue from its leader, and decodes them. Keeps none of them.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{Broker, BrokerError, OutboundBudget};
use highwater_gateway::convert::record_format::{FetchedRecords, copy_batches};
use highwater_gateway::forward::Forwarding;
use highwater_gateway::leader_calls::{FetchFormat, LeaderCalls, PartitionFetch};
use highwater_proto::v1;
use highwater_records::{Compression, Header, Record, split_batches};
use highwater_types::{LeaderEpoch, Offset, TimestampMs};

use crate::QueueTopic;

/// Maximum size of the records in one fetch.
const FETCH_BYTES: usize = 256 << 10;
/// The same while the memory for queues is used up. Each queue with a consumer then keeps one such fetch.
const SCARCE_FETCH_BYTES: usize = 32 << 10;
/// Maximum size and number of records of the batches in one fetch that this node decodes itself.
const DECODED_BYTES_MAX: usize = 1 << 20;
const DECODED_RECORDS_MAX: usize = 16 << 10;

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
    pub(crate) log_start: Offset,
    /// Offset after the last record.
    pub(crate) next: Offset,
    /// Leader epoch of the log then.
    pub(crate) epoch: Option<LeaderEpoch>,
}

impl Read {
    fn new(records: Vec<Record>, fetched: &FetchedRecords) -> Self {
        Self { records, log_start: fetched.log_start, next: fetched.next_offset, epoch: fetched.leader_epoch }
    }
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
        let mut query = PartitionFetch { offset, wait, bytes_max, format: FetchFormat::Batches };
        if !self.is_decoded_by_leader.load(Relaxed) {
            let mut data = self.fetch(query).await?;
            if let Some(records) = decode(std::mem::take(&mut data.batches), offset) {
                return Ok(Read::new(records, &data));
            }
            self.is_decoded_by_leader.store(true, Relaxed);
        }
        query.format = FetchFormat::Records;
        let mut data = self.fetch(query).await?;
        let records = std::mem::take(&mut data.records);
        Ok(Read::new(records.into_iter().map(stored).collect(), &data))
    }

    pub(crate) async fn fetch(&self, fetch: PartitionFetch) -> Result<FetchedRecords, BrokerError> {
        self.leader_calls().fetch_once(&self.queue.partition_ref(), fetch).await
    }

    pub(crate) fn leader_calls(&self) -> LeaderCalls<'_> {
        LeaderCalls::of_node(&self.broker, &self.forwarding)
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
