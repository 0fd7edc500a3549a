//! Buffers records until they are sent. Each partition has at most one open batch and a queue of full
//! batches. Callers append records, and the sender takes batches out. The lock is never held across an await.
//! Each record holds semaphore permits for its memory, which bounds the size of the buffer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use highwater_records::{BatchBuilder, RecordsError};
use highwater_types::{PartitionIndex, Random, TimestampMs};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::error::ClientError;
use crate::producer::batch::{Batch, BatchNumber};
use crate::producer::config::ProducerConfig;
use crate::producer::record::{Delivery, ProducerRecord};
use crate::producer::sticky_partition::StickyPartition;
use crate::topic::{PartitionKey, TopicMetadata};

/// Buffered batches of a partition.
struct Waiting {
    key: PartitionKey,
    full: VecDeque<Batch>,
    open: Option<Batch>,
}

/// Buffer of a topic.
#[derive(Default)]
struct TopicBuffer {
    /// The partitions with buffered records.
    partitions: BTreeMap<PartitionIndex, Waiting>,
    sticky: StickyPartition,
}

struct State {
    /// Buffer of each topic, by the topic's id. Sorted, so that the sending order is deterministic.
    topics: BTreeMap<Arc<str>, TopicBuffer>,
    next_batch: BatchNumber,
    /// Batches with a lower number are sent immediately, without waiting for more records.
    flush_below: BatchNumber,
    closed: bool,
}

/// What remains in the buffer after the sender has taken the batches that are ready.
pub(crate) struct Remaining {
    /// Time at which the next batch expires or becomes ready. `None` if there is no such batch.
    pub(crate) wake: Option<Instant>,
    /// Lowest number of a buffered batch, or the next number to be assigned if the buffer is empty.
    pub(crate) oldest: BatchNumber,
    /// A flush waits for the batches with lower numbers, wherever they are.
    pub(crate) flush_below: BatchNumber,
    /// Whether the buffer is empty and stays so.
    pub(crate) is_over: bool,
}

/// Record buffer of one producer.
pub(crate) struct Accumulator {
    state: Mutex<State>,
    /// The sender's task, while it waits for something to send.
    sender: AtomicWaker,
    random: Arc<dyn Random>,
    fill_bytes: usize,
    linger: Duration,
    delivery_timeout: Duration,
    template: BatchBuilder,
}

impl Accumulator {
    pub(crate) fn new(config: &ProducerConfig, is_transactional: bool, random: Arc<dyn Random>) -> Self {
        let state = State {
            topics: BTreeMap::new(),
            next_batch: BatchNumber(0),
            flush_below: BatchNumber(0),
            closed: false,
        };
        Self {
            state: Mutex::new(state),
            sender: AtomicWaker::new(),
            random,
            fill_bytes: config.fill_bytes(),
            linger: config.linger,
            delivery_timeout: config.delivery_timeout,
            template: BatchBuilder::new().compression(config.compression).transactional(is_transactional),
        }
    }

    /// Appends a record to its partition's open batch, or to a new one. If the partition is not specified,
    /// the record goes to the topic's current sticky partition.
    pub(crate) fn append(
        &self,
        topic: &TopicMetadata,
        chosen: Option<PartitionIndex>,
        record: &ProducerRecord,
        timestamp: TimestampMs,
        memory: OwnedSemaphorePermit,
    ) -> Result<Delivery, ClientError> {
        let fill_bytes = self.fill_bytes.min(topic.batch_bytes_max);
        let mut state = self.state.lock();
        if state.closed {
            return Err(ClientError::Closed);
        }
        let State { topics, next_batch, .. } = &mut *state;
        let TopicBuffer { partitions, sticky } = match topics.get_mut(&*topic.id) {
            Some(buffer) => buffer,
            None => {
                // Drop unused buffers first, because their topics may no longer exist.
                topics.retain(|_, buffer| !buffer.partitions.is_empty());
                topics.entry(Arc::clone(&topic.id)).or_default()
            }
        };
        let mut partition = chosen.unwrap_or_else(|| sticky.current(&*self.random, topic.partitions));
        let mut waiting = partitions.entry(partition).or_insert_with(|| Waiting::new(topic.key(partition)));
        // After a full batch, the sender looks for more, so it needs no wake-up for the batches behind it.
        let mut is_behind = !waiting.full.is_empty();
        let was_full = waiting.close_if_full(record, timestamp, fill_bytes);
        if was_full && chosen.is_none() {
            // Move on to another partition instead of opening a second batch for this one.
            sticky.leave();
            partition = sticky.current(&*self.random, topic.partitions);
            waiting = partitions.entry(partition).or_insert_with(|| Waiting::new(topic.key(partition)));
            is_behind &= !waiting.full.is_empty();
            waiting.close_if_full(record, timestamp, fill_bytes);
        }
        let mut has_new = was_full;
        let delivery = match &mut waiting.open {
            Some(open) => open.append(record, timestamp, partition, memory),
            none => {
                let mut records = self.template.clone();
                if was_full {
                    // The last batch was full, so this one will probably be full too.
                    records.reserve(fill_bytes);
                }
                let now = Instant::now();
                let mut batch = Batch::new(*next_batch, now, now + self.delivery_timeout, records);
                let delivery = batch.append(record, timestamp, partition, memory);
                if delivery.is_ok() {
                    next_batch.0 += 1;
                    *none = Some(batch);
                    has_new = true;
                }
                delivery
            }
        };
        drop(state);
        if has_new && !is_behind {
            self.wake_sender();
        }
        delivery.map_err(|error| match error {
            RecordsError::BatchTooLarge { bytes, max } => ClientError::RecordTooLarge { bytes, max },
            other => ClientError::InvalidRecords(other),
        })
    }

    /// Moves the batches that are ready to be sent to `ready`, and those whose delivery timeout has expired to
    /// `expired`. A full batch is ready. An open batch is ready once its linger time has expired or a flush has been
    /// requested. `room` returns how many batches the sender accepts for a partition. It is called under the lock.
    pub(crate) fn take_ready(
        &self,
        now: Instant,
        room: impl Fn(&PartitionKey) -> usize,
        ready: &mut Vec<(PartitionKey, Batch)>,
        expired: &mut Vec<Batch>,
    ) -> Remaining {
        let mut state = self.state.lock();
        let State { next_batch, flush_below, closed, .. } = *state;
        let is_due =
            |open: &mut Batch| closed || open.number < flush_below || open.created + self.linger <= now;
        let (mut wake, mut oldest) = (None, next_batch);
        for TopicBuffer { partitions, sticky } in state.topics.values_mut() {
            partitions.retain(|partition, waiting| {
                waiting.expire(now, expired);
                for _ in 0..room(&waiting.key) {
                    let Some(batch) = waiting.next_ready(is_due) else { break };
                    sticky.on_batch_sent(*partition);
                    ready.push((waiting.key.clone(), batch));
                }
                let Some(first) = waiting.oldest() else { return false };
                oldest = oldest.min(first.number);
                // Skip the batches that are ready. They have to wait for room, and room comes with a response.
                let lingers = waiting.open.as_ref().map(|open| open.created + self.linger);
                let times = [wake, Some(first.deadline), lingers];
                wake = times.into_iter().flatten().filter(|time| *time > now).min();
                true
            });
        }
        let is_over = closed && state.topics.values().all(|buffer| buffer.partitions.is_empty());
        Remaining { wake, oldest, flush_below, is_over }
    }

    /// Removes and returns all batches.
    pub(crate) fn drain(&self) -> Vec<Batch> {
        let topics = std::mem::take(&mut self.state.lock().topics);
        let waiting = topics.into_values().flat_map(|buffer| buffer.partitions.into_values());
        waiting.flat_map(|waiting| waiting.full.into_iter().chain(waiting.open)).collect()
    }

    /// Marks all buffered batches for immediate sending. Returns the number that the next new batch will get.
    pub(crate) fn flush(&self) -> BatchNumber {
        let mut state = self.state.lock();
        state.flush_below = state.next_batch;
        let target = state.next_batch;
        drop(state);
        self.wake_sender();
        target
    }

    /// Rejects all further records.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.wake_sender();
    }

    /// Wakes the sender's task once, as soon as there may be something to send.
    pub(crate) fn wake_on_change(&self, sender: &Waker) {
        self.sender.register(sender);
    }

    /// Lets the sender look for more batches.
    pub(crate) fn wake_sender(&self) {
        self.sender.wake();
    }
}

impl Waiting {
    fn new(key: PartitionKey) -> Self {
        Self { key, full: VecDeque::new(), open: None }
    }

    fn oldest(&self) -> Option<&Batch> {
        self.full.front().or(self.open.as_ref())
    }

    /// Closes the open batch if the record does not fit. Returns true if it was closed.
    fn close_if_full(&mut self, record: &ProducerRecord, timestamp: TimestampMs, fill_bytes: usize) -> bool {
        let (key, value, headers) = (record.key.as_deref(), record.value.as_deref(), &record.headers);
        let is_full =
            |open: &mut Batch| open.records.size_hint_after(key, value, headers, timestamp) > fill_bytes;
        let full = self.open.take_if(is_full);
        let is_closed = full.is_some();
        self.full.extend(full);
        is_closed
    }

    /// Removes the oldest full batch or, if there is none, the open batch if it is due.
    fn next_ready(&mut self, is_due: impl FnOnce(&mut Batch) -> bool) -> Option<Batch> {
        self.full.pop_front().or_else(|| self.open.take_if(is_due))
    }

    /// Moves the batches whose delivery timeout has expired to `expired`.
    fn expire(&mut self, now: Instant, expired: &mut Vec<Batch>) {
        while self.full.front().is_some_and(|batch| batch.deadline <= now) {
            expired.extend(self.full.pop_front());
        }
        if self.full.is_empty() {
            expired.extend(self.open.take_if(|open| open.deadline <= now));
        }
    }
}
