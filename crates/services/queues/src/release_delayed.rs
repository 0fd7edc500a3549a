//! Moves delayed messages through their levels, and routes them when their delay is over. [`crate::delayed`] explains the
//! levels and stores the messages.
//!
//! Each level has a task on the node that leads it. The task stores a message in the next level or in its queues, and then
//! deletes it from its own level. If the node fails in between, the next leader does the same again: no message is lost, but
//! some are delivered twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_amqp_wire::{Properties, Value};
use highwater_broker::{Broker, BrokerError, QueueOnTopic};
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_proto::v1;
use highwater_routing::{DEFAULT_EXCHANGE, DELAY_HEADER, HostId, Queue, message_delay};
use highwater_types::limits::{DELAY_LEVELS, DELAYED_AHEAD_BYTES_MAX};
use highwater_types::topic_name::DELAYED_TOPIC;
use highwater_types::{ErrorCode, Offset, PartitionIndex, TimestampMs};
use prost::Message as _;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::expiry::needs_upkeep;
use crate::message::{header, read_record, write_record, write_sender, write_unattended_deaths};
use crate::publishing::is_fault_of_message;
use crate::rights::remove_forbidden;
use crate::{Delay, QueueEngine, QueueTopic, may_wait_until};

/// Interval between checks for levels that this node leads now. The creation of the levels is noticed immediately.
const LEVELS_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time between two looks at the wall clock, which can be adjusted while a task sleeps.
const CLOCK_INTERVAL: Duration = Duration::from_secs(5);
/// If a level's first message stays for longer than this, it is read again later instead of being kept in memory.
const KEPT_FOR: Duration = Duration::from_secs(1);
/// Approximate maximum size of the messages that are moved together.
const MOVED_BYTES: usize = 256 << 10;
/// Maximum number of queues and levels that are written to at the same time.
const STORES_MAX: usize = 32;
/// Maximum time that a queue or a level has to store messages. In the meantime, the other messages of a level wait.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay of a message that could not reach its queue. Doubles with each further failure, up to [`DOUBLINGS_MAX`] times.
const FAILED_DELAY: Duration = Duration::from_secs(1);
const DOUBLINGS_MAX: u32 = 6;
/// Memory that a message needs in addition to its record, at least.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// Delivers delayed messages, until the future is dropped.
pub(crate) async fn deliver_delayed(broker: Arc<Broker>, engine: QueueEngine) {
    let mut tasks: BTreeMap<u32, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut changes = broker.queues().watch();
    loop {
        changes.borrow_and_update();
        tasks.retain(|_, task| !task.is_finished());
        let levels = if broker.queues().delayed_topic().is_some() { DELAY_LEVELS } else { 0 };
        for level in 0..levels {
            // Without a known leader, the task waits until this node leads the level.
            match broker.partitions().leader_elsewhere(DELAYED_TOPIC, PartitionIndex(level)) {
                Some(_) => drop(tasks.remove(&level)),
                None => {
                    tasks.entry(level).or_insert_with(|| {
                        let task = Level::new(Arc::clone(&broker), engine.clone(), level).run();
                        AbortOnDropHandle::new(tokio::spawn(task))
                    });
                }
            }
        }
        // Ignore a timeout, which only means that nothing has changed.
        let _ = timeout(LEVELS_INTERVAL, changes.changed()).await;
    }
}

/// A level that this node leads.
struct Level {
    broker: Arc<Broker>,
    engine: QueueEngine,
    level: u32,
    topic: QueueTopic,
}

/// Messages that leave their level together, for one queue or the next level.
#[derive(Default)]
struct Batch {
    /// `None` for a level.
    queue: Option<Arc<Queue>>,
    records: Vec<v1::Record>,
    /// Whether the queue's upkeep must know about the messages.
    needs_upkeep: bool,
}

impl Level {
    fn new(broker: Arc<Broker>, engine: QueueEngine, level: u32) -> Self {
        let topic = QueueTopic::of_level(&broker, level);
        Self { broker, engine, level, topic }
    }

    async fn run(self) {
        loop {
            if let Err(error) = self.follow().await {
                tracing::debug!(%error, "delayed messages wait until their level has a leader");
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Moves the messages of the level on, until an error occurs.
    async fn follow(&self) -> Result<(), BrokerError> {
        let mut start = self.engine.start_of_level(&self.topic)?;
        let (mut next, mut waiting) = (start, Waiting::default());
        loop {
            let is_last = self.level == 0;
            let has_room = waiting.is_empty() || (is_last && waiting.bytes < DELAYED_AHEAD_BYTES_MAX);
            let pause = waiting.leaves_at().map_or(Duration::ZERO, |at| self.time_until(at));
            tokio::select! {
                biased;
                records = self.engine.read_level(&self.topic, next), if has_room => {
                    let now = self.broker.clock().now();
                    for record in records? {
                        next = Offset(record.offset.unwrap_or_default()).next();
                        waiting.add(record, self.level, now);
                    }
                }
                () = sleep(pause), if !waiting.is_empty() => {}
            }
            let is_clock_valid = |at| may_wait_until(at, self.level, self.broker.clock().now());
            if let Some((leaves_at, first)) = waiting.leaves_at().zip(waiting.first())
                && (!is_clock_valid(leaves_at) || (!is_last && self.time_until(leaves_at) > KEPT_FOR))
            {
                // The other messages leave after this one, so read them again then. If the clock was set back, read them
                // again now, because they have to leave at other times.
                (waiting, next) = (Waiting::default(), first);
                while leaves_at > self.broker.clock().now() && is_clock_valid(leaves_at) {
                    sleep(self.time_until(leaves_at)).await;
                }
                continue;
            }
            let now = self.broker.clock().now();
            self.move_on(waiting.take_until(now), now).await;
            let left = waiting.first().unwrap_or(next);
            if left > start {
                self.clear(left).await?;
                start = left;
            }
        }
    }

    /// Deletes the messages before an offset. Repeats this until it succeeds, because they would be delivered twice
    /// otherwise.
    async fn clear(&self, before: Offset) -> Result<(), BrokerError> {
        loop {
            match self.engine.clear_level(&self.topic, before).await {
                Err(error) if error.code.is_retriable() && error.code != ErrorCode::NotLeader => {
                    sleep(RETRY_INTERVAL).await;
                }
                // If another node leads the level now, it continues.
                cleared => return cleared,
            }
        }
    }

    /// Returns the time until the wall clock should be looked at again, for something that happens at the given time.
    fn time_until(&self, at: TimestampMs) -> Duration {
        let left = u64::try_from(at.0.saturating_sub(self.broker.clock().now().0)).unwrap_or_default();
        Duration::from_millis(left).min(CLOCK_INTERVAL)
    }

    /// Stores messages in their next level, or in their queues. When this function returns, all of them are durable.
    async fn move_on(&self, records: Vec<v1::Record>, now: TimestampMs) {
        let mut batches: BTreeMap<QueueTopic, Batch> = BTreeMap::new();
        for record in records {
            self.sort(record, now, &mut batches);
        }
        stream::iter(batches).for_each_concurrent(STORES_MAX, |(topic, batch)| self.store(topic, batch)).await;
    }

    /// Adds a message to the batches of the next level or of its queues. There are no queues if the exchange was deleted or
    /// has no matching bindings. If this is only true for the metadata that this node has, the message has to wait again.
    fn sort(&self, record: v1::Record, now: TimestampMs, batches: &mut BTreeMap<QueueTopic, Batch>) {
        let Some(delay) = Delay::of(&record) else {
            tracing::error!(offset = ?record.offset, "a delayed message is damaged and cannot be delivered");
            return;
        };
        // The log sets the offset and the timestamp again.
        let mut record = v1::Record { offset: None, timestamp_ms: None, ..record };
        if !delay.is_over(now) {
            let level = QueueTopic::of_level(&self.broker, delay.level(now));
            return batches.entry(level).or_default().records.push(record);
        }
        let mut message = read_record(record.clone(), "");
        let properties = &mut message.content.properties;
        if delay.exchange != DEFAULT_EXCHANGE {
            end_delay(properties);
            let changed = write_record(&message.exchange, &message.routing_key, &message.content);
            // Keep the key until the queue has stored the message.
            record = v1::Record { key: record.key, ..changed };
            write_unattended_deaths(&mut record, message.unattended_deaths);
            write_sender(&mut record, message.sender.clone());
        }
        let properties = &message.content.properties;
        // Read this before the queues, because the metadata can change in between.
        let known_version = self.broker.cluster().version();
        let may_return = || delay.put.as_ref().is_some_and(|put| self.broker.queues().may_return(put.topic()));
        let was_deleted = may_return();
        let mut targets = self.targets(&delay, properties).unwrap_or_default();
        targets.retain(|target| delay.put.as_ref().is_none_or(|put| put.is_for(&target.queue)));
        let is_refused = remove_forbidden(&self.broker, message.sender.as_deref(), &mut targets);
        let is_routed = !targets.is_empty();
        for target in targets {
            let queue = Arc::clone(&target.queue);
            let batch = batches.entry(QueueTopic::from(target)).or_default();
            batch.needs_upkeep |= needs_upkeep(&queue, properties);
            batch.queue = Some(queue);
            batch.records.push(record.clone());
        }
        if !is_routed && (is_refused || was_deleted || may_return() || delay.metadata_version > known_version) {
            let (level, record) = self.delay_again(record, delay, now);
            batches.entry(level).or_default().records.push(record);
        }
    }

    /// Returns the queues of a message whose delay is over, or `None` if its virtual host does not exist.
    fn targets(&self, delay: &Delay, properties: &Properties) -> Option<Vec<QueueOnTopic>> {
        let queues = self.broker.queues();
        let host_name = || queues.hosts().by_id(HostId(delay.host)).map(|host| host.name.clone());
        let targets =
            queues
                .in_host(&host_name()?)
                .route_after_delay(&delay.exchange, &delay.routing_keys, &|name| header(properties, name));
        // In the meantime, another host may have got the name.
        host_name().map(|_| targets)
    }

    /// Lets a message wait again, because it could not reach its queue. Returns its next level, and its record there.
    fn delay_again(&self, record: v1::Record, mut delay: Delay, now: TimestampMs) -> (QueueTopic, v1::Record) {
        let again = FAILED_DELAY * (1 << delay.failures.min(DOUBLINGS_MAX));
        delay.extend(now, again);
        let level = QueueTopic::of_level(&self.broker, delay.level(now));
        (level, v1::Record { key: Some(delay.key()), ..record })
    }

    async fn store(&self, topic: QueueTopic, batch: Batch) {
        let Batch { queue, records, needs_upkeep } = batch;
        let Some(queue) = queue else { return self.keep(&topic, records).await };
        let failed = self.deliver(&topic, records).await;
        if needs_upkeep {
            self.engine.note_growth(&topic);
        }
        let now = self.broker.clock().now();
        let mut levels: BTreeMap<QueueTopic, Vec<v1::Record>> = BTreeMap::new();
        for record in failed {
            let mut delay = Delay::of(&record).unwrap_or_default();
            // The other queues of the message have stored it.
            delay.exchange = DEFAULT_EXCHANGE.to_owned();
            delay.routing_keys = vec![queue.name.to_string()];
            let (level, record) = self.delay_again(record, delay, now);
            levels.entry(level).or_default().push(record);
        }
        for (level, records) in levels {
            self.keep(&level, records).await;
        }
    }

    /// Stores messages in a queue, even if it is full: their senders cannot be told any more. Returns those that could not
    /// be stored.
    async fn deliver(&self, queue: &QueueTopic, records: Vec<v1::Record>) -> Vec<v1::Record> {
        let (mut batches, mut failed) = (vec![records], Vec::new());
        while let Some(records) = batches.pop() {
            let messages = records.iter().map(|record| v1::Record { key: None, ..record.clone() }).collect();
            match self.engine.append(queue, messages, STORE_TIMEOUT).await {
                Ok(()) => {}
                // The queue may refuse only one of the messages. The others must not wait for it.
                Err(error) if is_fault_of_message(&error) && records.len() > 1 => {
                    batches.extend(records.into_iter().rev().map(|record| vec![record]));
                }
                Err(error) => {
                    tracing::warn!(queue = %queue.name, %error, "delayed messages will be delivered later");
                    failed.extend(records);
                }
            }
        }
        failed
    }

    /// Stores messages in a level. Repeats this until it succeeds.
    async fn keep(&self, level: &QueueTopic, records: Vec<v1::Record>) {
        while let Err(error) = self.engine.append(level, records.clone(), STORE_TIMEOUT).await {
            match error.code.is_retriable() {
                true => tracing::debug!(%error, "delayed messages wait until their next level has a leader"),
                false => tracing::error!(%error, "delayed messages cannot be stored"),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Negates the header with the delay, as RabbitMQ does. Consumers can see that the message was delayed, and no exchange
/// delays it again.
fn end_delay(properties: &mut Properties) {
    let Ok(Some(delay)) = message_delay(&|name| header(properties, name)) else { return };
    let delay_ms = i64::try_from(delay.as_millis()).unwrap_or(i64::MAX);
    let headers = properties.headers.take().unwrap_or_default();
    let rest = headers.fields().filter(|(name, _)| *name != DELAY_HEADER.as_bytes());
    properties.headers = Some(rest.chain([(DELAY_HEADER.as_bytes(), Value::I64(-delay_ms))]).collect());
}

/// Messages that were read but have not left their level yet.
#[derive(Default)]
struct Waiting {
    records: BTreeMap<Offset, v1::Record>,
    /// Times at which the messages leave the level, with their offsets.
    times: BTreeSet<(TimestampMs, Offset)>,
    bytes: usize,
}

impl Waiting {
    fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the time at which the next message leaves the level.
    fn leaves_at(&self) -> Option<TimestampMs> {
        self.times.first().map(|(leaves_at, _)| *leaves_at)
    }

    /// Returns the offset of the first message.
    fn first(&self) -> Option<Offset> {
        self.records.first_key_value().map(|(offset, _)| *offset)
    }

    /// Adds a message that waits in the given level.
    fn add(&mut self, record: v1::Record, level: u32, now: TimestampMs) {
        let offset = Offset(record.offset.unwrap_or_default());
        let entered_at = TimestampMs(record.timestamp_ms.unwrap_or_default());
        let leaves_at = Delay::of(&record).map_or(now, |delay| delay.leaves_at(level, entered_at, now));
        self.times.insert((leaves_at, offset));
        self.bytes += size(&record);
        self.records.insert(offset, record);
    }

    /// Removes and returns messages that leave the level, in the order of their times. Returns only some of them if there
    /// are many, and large ones alone, so that they fit into a batch.
    fn take_until(&mut self, now: TimestampMs) -> Vec<v1::Record> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while let Some((leaves_at, offset)) = self.times.first().copied()
            && leaves_at <= now
            && let Some(record) = self.records.get(&offset)
            && (taken.is_empty() || bytes + size(record) <= MOVED_BYTES)
        {
            bytes += size(record);
            self.times.pop_first();
            taken.extend(self.records.remove(&offset));
        }
        self.bytes -= bytes;
        taken
    }
}

fn size(record: &v1::Record) -> usize {
    record.encoded_len() + MESSAGE_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_delay_is_visible_to_consumers() {
        let headers = [("x-delay", Value::I32(5000)), ("user", Value::LongString(b"ada"))];
        let mut properties =
            Properties { headers: Some(headers.into_iter().collect()), ..Properties::default() };
        for _ in 0..2 {
            end_delay(&mut properties);
            let headers = properties.headers.as_ref().unwrap();
            assert_eq!(headers.get("x-delay"), Some(Value::I64(-5000)));
            assert_eq!(headers.fields().count(), 2);
        }
    }

    #[test]
    fn messages_leave_by_their_times_and_the_log_starts_with_the_first_that_is_left() {
        let mut waiting = Waiting::default();
        for (offset, leaves_at) in [(5, 30), (6, 10), (7, 20), (8, 10)] {
            let delay =
                Delay::new(TimestampMs(leaves_at - 1), Duration::ZERO, HostId::default(), "", Vec::new(), 0);
            let record = v1::Record { offset: Some(offset), key: Some(delay.key()), ..v1::Record::default() };
            waiting.add(record, 0, TimestampMs(0));
        }
        let mut take = |now: i64| {
            let taken = waiting.take_until(TimestampMs(now));
            (
                taken.iter().filter_map(|record| record.offset).collect::<Vec<_>>(),
                waiting.first().map(|at| at.0),
            )
        };
        assert_eq!(take(9), (vec![], Some(5)));
        assert_eq!(take(20), (vec![6, 8, 7], Some(5)));
        assert_eq!(take(30), (vec![5], None));
        assert_eq!(waiting.bytes, 0);
    }
}
