//! Removes expired messages from queues, and the oldest messages of queues that are too long, even if nobody consumes
//! the queue. If the queue has a dead-letter exchange, the messages go there.
//!
//! For queues with priorities, it also reads the priorities of new messages, which the coordinator needs before it can
//! deliver them.
//!
//! Each queue has a task on the node that coordinates it. The task sleeps until the oldest message expires, or until the
//! coordinator wakes it: because messages exceed the maximum length, because the first message is waiting, or
//! because an older message has returned. Only the oldest message is watched, so a message can expire later if it is behind
//! one that lives longer, as in RabbitMQ.

mod recount;
mod stranded;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, QueueOnTopic, TopicRef};
use highwater_consumer_groups::GroupName;
use highwater_consumer_groups::share::upkeep_member;
use highwater_routing::{Overflow, Queue};
use highwater_types::{ErrorCode, Gather as _, LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::recount::Recount;
use self::stranded::StrandedLetters;
use crate::dead_letters::DeadLetters;
use crate::expiry::expires_at;
use crate::gap_check::GapCheck;
use crate::message::{read_record, read_stored};
use crate::ordered::read_keys;
use crate::when_to_dead_letter::death_of_withdrawn;
use crate::{MessageSizes, OldestMessage, QueueEngine, QueueTopic, Withdrawal};

/// Interval between checks for queues that this node coordinates now. New queues are noticed immediately.
const QUEUES_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between two such checks. Each one looks at all queues.
const QUEUES_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two looks at a queue that drops or expires messages, however often it changes.
const PAUSE: Duration = Duration::from_millis(50);
/// Minimum time between two looks at any other queue, where messages expire only if they have a time to live of their
/// own. Longer, because most queues contain no such messages.
const PAUSE_WITHOUT_RULES: Duration = Duration::from_millis(500);
/// Maximum time between two looks at a queue with messages. If a consumer takes the oldest message, the next one may
/// expire earlier.
const LOOK_AFTER: Duration = Duration::from_secs(5);
/// Maximum time between two looks at an empty queue, in case the report of a new message was lost with its node.
const LOOK_AFTER_IF_EMPTY: Duration = Duration::from_secs(60);
/// The same, if this node has a replica of the queue, and sees there that no message has arrived.
const LOOK_AFTER_IF_IDLE: Duration = Duration::from_secs(15 * 60);
/// Delay before messages are withdrawn again if their dead letters could not be stored.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Total size of the dead letters in flight.
const IN_FLIGHT_BYTES_MAX: usize = 4 << 20;

/// Maintains the queues that this node coordinates, until the future is dropped.
pub(crate) async fn maintain_queues(broker: Arc<Broker>, engine: QueueEngine) {
    let mut tasks: BTreeMap<TopicId, (watch::Sender<Arc<Queue>>, AbortOnDropHandle<()>)> = BTreeMap::new();
    let (mut changes, mut shards) = (broker.queues().watch(), None);
    loop {
        let now_shards = broker.groups().coordinated_shards();
        // With thousands of queues, it would be expensive to look at all of them each time.
        let has_ended = || tasks.values().any(|(_, task)| task.is_finished());
        if shards.as_ref() != Some(&now_shards) || has_ended() {
            changes.borrow_and_update();
            let mut queues = broker.queues().queues();
            queues.retain(|found| !found.queue.is_stream());
            let ensured = if queues.is_empty() { Ok(()) } else { broker.groups().ensure_shards().await };
            let has_shards =
                ensured.inspect_err(|error| tracing::debug!(%error, "queues have no coordinator yet")).is_ok();
            let coordinated = |found: QueueOnTopic| {
                let group = GroupName::new(found.topic_name.as_str()).ok()?;
                now_shards
                    .contains(&broker.groups().shard_of(&group)?)
                    .then_some((found.queue.topic, (group, found)))
            };
            let coordinated: BTreeMap<_, _> = queues.into_iter().filter_map(coordinated).gather();
            tasks.retain(|topic, (_, task)| !task.is_finished() && coordinated.contains_key(topic));
            for (topic, (group, found)) in coordinated {
                let queue = Arc::clone(&found.queue);
                let (settings, _) = tasks.entry(topic).or_insert_with(|| {
                    let (settings, changes) = watch::channel(Arc::clone(&queue));
                    let upkeep = QueueUpkeep::new(Arc::clone(&broker), engine.clone(), group, found);
                    (settings, AbortOnDropHandle::new(tokio::spawn(upkeep.run(changes))))
                });
                // The task goes on. A new one would publish the dead letters in flight a second time.
                settings.send_if_modified(|known| !Arc::ptr_eq(&std::mem::replace(known, queue), known));
            }
            shards = has_shards.then_some(now_shards);
        }
        sleep(QUEUES_PAUSE).await;
        if timeout(QUEUES_INTERVAL, changes.changed()).await.is_ok() {
            shards = None;
        }
    }
}

/// Upkeep of one queue.
struct QueueUpkeep {
    broker: Arc<Broker>,
    engine: QueueEngine,
    group: GroupName,
    queue: Arc<Queue>,
    topic: QueueTopic,
    /// Sizes of the messages, if the queue drops messages above a total size.
    sizes: MessageSizes,
    /// Only for a compacted queue that has exceeded its limit.
    recount: Option<Recount>,
    /// The oldest message at the last look, and the time at which it expires.
    oldest: Option<(Offset, Option<TimestampMs>)>,
    /// The timestamp of this message, for the metrics.
    timestamp: OldestMessage,
    /// End of the expired messages that the last look has found.
    expired: Option<Offset>,
    /// Leader epoch of the log at the last look.
    epoch: Option<LeaderEpoch>,
}

/// When the upkeep looks at its queue again, unless the coordinator wakes it earlier.
enum NextLook {
    AtOnce,
    After(Duration),
    /// No message is waiting, and the log ends at `end`.
    IfGrown {
        end: Offset,
    },
}

impl QueueUpkeep {
    fn new(broker: Arc<Broker>, engine: QueueEngine, group: GroupName, found: QueueOnTopic) -> Self {
        let (queue, topic) = (Arc::clone(&found.queue), QueueTopic::from(found));
        let timestamp = engine.oldest_messages().entry(topic.id);
        let sizes = MessageSizes::default();
        Self {
            broker,
            engine,
            group,
            queue,
            topic,
            sizes,
            recount: None,
            oldest: None,
            timestamp,
            expired: None,
            epoch: None,
        }
    }

    /// Maintains the queue until it is deleted or another node coordinates it.
    async fn run(mut self, changes: watch::Receiver<Arc<Queue>>) {
        let _key_reader = self.queue.properties.options.order_by.clone().map(|order_by| {
            let reading = read_keys(self.engine.clone(), self.topic.clone(), self.group.clone(), order_by);
            AbortOnDropHandle::new(tokio::spawn(reading))
        });
        let (engine, group, partition) = (self.engine.clone(), self.group.clone(), self.topic.partition_id());
        let _stranded =
            AbortOnDropHandle::new(tokio::spawn(StrandedLetters { engine, group, partition }.run()));
        if let Err(error) = self.watch(changes).await {
            tracing::debug!(queue = %self.queue.name, %error, "the upkeep of a queue ends");
        }
    }

    async fn watch(&mut self, mut changes: watch::Receiver<Arc<Queue>>) -> Result<(), BrokerError> {
        let mut dead_letters = DeadLetters::new(self.engine.clone());
        loop {
            // Both futures are boxed, so that the task of an idle queue does not reserve memory for them.
            let woken = Box::pin(self.broker.groups().wait_for_upkeep(&self.group, upkeep_member())).await?;
            let (wait, empty_at) = match Box::pin(self.look(&mut dead_letters)).await? {
                NextLook::AtOnce => continue,
                NextLook::After(wait) => (wait, None),
                NextLook::IfGrown { end } => (LOOK_AFTER_IF_EMPTY, Some(end)),
            };
            let next_look = Instant::now() + wait;
            let is_woken = async {
                sleep(wait.min(self.pause())).await;
                woken.woken().await;
            };
            let is_due = async {
                sleep_until(next_look).await;
                while empty_at.is_some_and(|end| self.has_not_grown(end))
                    && next_look.elapsed() < LOOK_AFTER_IF_IDLE
                {
                    sleep(LOOK_AFTER_IF_EMPTY).await;
                }
            };
            tokio::select! {
                () = is_woken => {}
                Ok(()) = changes.changed() => {}
                () = is_due => {}
            }
        }
    }

    /// Removes the messages that have to leave the queue, or else finds out when the oldest one expires.
    async fn look(&mut self, dead_letters: &mut DeadLetters) -> Result<NextLook, BrokerError> {
        let queue = self.broker.queues().refreshed(&self.queue);
        if !Arc::ptr_eq(&queue, &self.queue) {
            (self.queue, self.sizes, self.expired, self.oldest) = (queue, MessageSizes::default(), None, None);
            self.recount = None;
        }
        self.rank().await?;
        let log = self.engine.find_ends(&self.topic).await?;
        if log.epoch != self.epoch {
            // The log may have lost its end, and contain other messages there.
            (self.epoch, self.expired, self.oldest) = (log.epoch, None, None);
            self.recount = None;
        }
        let gap_check = self.engine.0.calls.finish_gaps(&self.group, log).await;
        let is_compacted = self.broker.queues().is_compacted(self.topic.id);
        let waiting_max =
            if is_compacted { self.recounted_waiting_max(log).await? } else { self.waiting_max().await? };
        // The steps above can take long, and a limit may have been raised meanwhile.
        if !Arc::ptr_eq(&self.broker.queues().refreshed(&self.queue), &self.queue) {
            return Ok(NextLook::AtOnce);
        }
        let (withdrawal, oldest) =
            self.engine.withdraw(&self.topic, log, self.expired.take(), waiting_max).await?;
        if !withdrawal.is_empty() {
            tokio::select! {
                stored = self.dead_letter(dead_letters, withdrawal) => stored?,
                // This can take long. In the meantime, consumers need the priorities of new messages.
                () = self.keep_ranking() => {}
            }
            return Ok(NextLook::AtOnce);
        }
        let Some(oldest) = oldest else {
            self.timestamp.set(None);
            return Ok(NextLook::IfGrown { end: log.end });
        };
        self.expired = self.expired_from(oldest).await?;
        Ok(match self.expired {
            Some(_) => NextLook::AtOnce,
            None if gap_check == GapCheck::OutOfTime => NextLook::AtOnce,
            None => NextLook::After(self.time_to_expiry().map_or(LOOK_AFTER, |time| time.min(LOOK_AFTER))),
        })
    }

    /// Returns whether this node's own replica of the queue still ends at an offset. For thousands of idle queues, this is
    /// much cheaper than asking their leaders.
    fn has_not_grown(&self, end: Offset) -> bool {
        let topic = TopicRef { name: self.topic.name.to_string(), id: Some(self.topic.id) };
        self.broker.partitions().last_stable_offset(&topic, PartitionIndex(0)) == Some(end)
    }

    /// Returns the minimum time until the next look.
    fn pause(&self) -> Duration {
        let options = &self.queue.properties.options;
        let has_rules =
            options.message_ttl_ms.is_some() || options.messages_max.is_some() || options.bytes_max.is_some();
        match (options.priority_max, has_rules) {
            // Consumers are waiting for the priorities.
            (Some(_), _) => Duration::ZERO,
            (None, true) => PAUSE,
            (None, false) => PAUSE_WITHOUT_RULES,
        }
    }

    /// Tells the coordinator the priorities of new messages, if the queue has priorities.
    async fn rank(&self) -> Result<(), BrokerError> {
        let Some(max) = self.queue.properties.options.priority_max else { return Ok(()) };
        let priority = |record| {
            let properties = read_record(record, &self.queue.name).content.properties;
            properties.priority.unwrap_or_default().min(max)
        };
        self.engine.rank(&self.topic, priority).await
    }

    /// Like [`QueueUpkeep::rank`], but continues until the future is dropped. Retries after an error.
    async fn keep_ranking(&self) {
        loop {
            let woken = self.broker.groups().wait_for_upkeep(&self.group, upkeep_member()).await;
            match (woken, self.rank().await) {
                (Ok(woken), Ok(())) => woken.woken().await,
                _ => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Returns how many messages may wait, if they exceed a total size above which the queue drops them, and the end of
    /// the messages that were measured.
    async fn waiting_max(&mut self) -> Result<Option<(u64, Offset)>, BrokerError> {
        let options = &self.queue.properties.options;
        let Some(bytes_max) = options.bytes_max.filter(|_| options.overflow == Overflow::DropHead) else {
            return Ok(None);
        };
        // Otherwise, this would wake the upkeep again and again.
        let asker = Some(upkeep_member());
        let backlog = self.sizes.update(&self.engine, &self.topic, asker).await?;
        let mut count = self.sizes.count_within(bytes_max);
        // A large message that a consumer holds must not push out an older one that has returned.
        if count.is_some() && backlog.held > 0 {
            let waiting =
                self.broker.groups().waiting_records(self.group.clone(), self.topic.partition_id()).await?;
            self.sizes.count_only(waiting);
            count = self.sizes.count_within(bytes_max);
        }
        Ok(count.map(|count| (count, self.sizes.end())))
    }

    /// Returns the end of the expired messages if the oldest message, at `offset`, has expired.
    async fn expired_from(&mut self, offset: Offset) -> Result<Option<Offset>, BrokerError> {
        let now = self.broker.clock().now();
        if let Some((known, expires_at)) = self.oldest
            && known == offset
            && expires_at.is_none_or(|at| at > now)
        {
            return Ok(None);
        }
        self.oldest = None;
        let records = match self.engine.read_from(&self.topic, offset).await {
            // Retention has deleted the message. The coordinator will notice.
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Ok(None),
            records => records?,
        };
        let mut expired = None;
        for record in records {
            let (position, published_at) = (Offset(record.offset.unwrap_or_default()), record.timestamp_ms);
            let message = read_record(record, &self.queue.name);
            match expires_at(&**self.broker.clock(), &self.queue, &message.content.properties, published_at) {
                Some(at) if at <= now => expired = Some(position.next()),
                at => {
                    self.oldest = Some((position, at));
                    self.timestamp.set(published_at.map(TimestampMs));
                    break;
                }
            }
        }
        Ok(expired)
    }

    /// Returns the time until the oldest message expires.
    fn time_to_expiry(&self) -> Option<Duration> {
        let (_, expires_at) = self.oldest?;
        let left = expires_at?.0 - self.broker.clock().now().0;
        Some(Duration::from_millis(u64::try_from(left).unwrap_or_default()))
    }

    /// Publishes withdrawn messages as dead letters. If some of them cannot be stored, waits before it returns.
    async fn dead_letter(
        &self,
        dead_letters: &mut DeadLetters,
        mut withdrawal: Withdrawal,
    ) -> Result<(), BrokerError> {
        let published = self.publish(dead_letters, &mut withdrawal).await;
        dead_letters.flush().await?;
        let have_left = withdrawal.settle().await;
        published?;
        if !have_left {
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    async fn publish(
        &self,
        dead_letters: &mut DeadLetters,
        withdrawal: &mut Withdrawal,
    ) -> Result<(), BrokerError> {
        // The coordinator may have applied a limit that was set during this look. The dead-letter exchange that was set
        // together with it must apply too, or else the messages would be deleted.
        let queue = self.broker.queues().refreshed(&self.queue);
        let (mut bytes, now) = (0, self.broker.clock().now());
        while let Some((record, held)) = withdrawal.next().await? {
            bytes += record.value.as_ref().map_or(0, |body| body.len());
            let message = read_stored(&record, &self.queue.name);
            let death = death_of_withdrawn(&self.broker, &queue, &record, &message.content.properties, now);
            dead_letters.add(&queue, message, Some(held), death).await?;
            if bytes > IN_FLIGHT_BYTES_MAX {
                dead_letters.flush().await?;
                bytes = 0;
            }
        }
        Ok(())
    }
}
