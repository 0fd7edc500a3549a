//! Maintains the queues whose partitions this node leads: deletes finished messages from the log, and deletes
//! queues that are no longer used (`x-expires`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use highwater_broker::DeleteRecords;
use highwater_broker::{Broker, BrokerError, QueueOnTopic, TopicRef};
use highwater_consumer_groups::share::{PartitionLog, ShareBacklog};
use highwater_routing::Queue;
use highwater_types::{Gather as _, Offset, PartitionId, TopicId, mutant};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::stragglers::evacuate::evacuate;

/// Interval between maintenance rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks of a queue that changes. While the queue does not change, the interval doubles up to
/// `LOOK_AFTER_MAX`.
const LOOK_AFTER: Duration = Duration::from_secs(5);
const LOOK_AFTER_MAX: Duration = Duration::from_secs(5 * 60);
/// After this time, the next queue's look begins beside one that has not ended. Its partition may be unable to commit.
const TURN: Duration = Duration::from_millis(50);

/// Time after which an auto-delete queue that has lost its consumers is deleted, unless a client uses it. A client whose
/// connection broke can declare and consume the queue again in this time. If a client cancels the last consumer, its channel
/// deletes the queue at once.
const AUTO_DELETE_AFTER: Duration = Duration::from_secs(5);
/// Time after which a transient auto-delete queue is deleted if its consumers have not come to a new coordinator. They may
/// only have lost their node, and take long to reconnect.
const ABANDONED_AFTER: Duration = Duration::from_secs(60 * 60);

/// A queue whose partition this node leads.
struct LedQueue {
    queue: QueueOnTopic,
    seen: Option<Seen>,
}

/// Result of the last check of a queue.
struct Seen {
    next_look: Instant,
    pause: Duration,
    log: PartitionLog,
    /// Start of the period in which nobody has used the queue.
    unused_since: Instant,
}

impl Seen {
    /// While a disk is full, a queue with messages is not left alone for long, because it may have been emptied.
    fn is_due(&self, now: Instant, is_urgent: bool) -> bool {
        let is_overdue =
            is_urgent && self.log.start < self.log.end && self.next_look + LOOK_AFTER <= now + self.pause;
        self.next_look <= now || is_overdue
    }
}

/// Maintains the queues until the future is dropped.
pub(crate) async fn run(broker: Arc<Broker>, calls: CoordinatorCalls) {
    let (mut changes, mut led_changes) = (broker.queues().watch(), broker.partitions().watch_led());
    let (mut led, mut queues): (BTreeSet<PartitionId>, BTreeMap<TopicId, LedQueue>) = Default::default();
    let (mut looks, mut looking) = (JoinSet::new(), BTreeSet::new());
    changes.mark_changed();
    loop {
        sleep(INTERVAL).await;
        while let Some(ended) = looks.try_join_next() {
            note(ended, &mut queues, &mut looking);
        }
        let mut is_outdated = changes.borrow_and_update().has_changed();
        while let Some(update) = led_changes.next().now_or_never().flatten() {
            for (partition, _) in &update.left {
                led.remove(partition);
            }
            led.extend(update.led.iter().map(|(partition, _)| *partition));
            is_outdated = true;
        }
        if is_outdated {
            let found = led.iter().filter_map(|partition| broker.queues().queue_of_topic(partition.topic));
            // A Kafka share group with the name of a stream's topic must not delete what it has finished.
            let with_seen = found.filter(|found| !found.queue.is_stream()).map(|queue| {
                // If a policy changes the expiry, the period without use starts again.
                let before = queues.remove(&queue.queue.topic);
                let seen = before
                    .filter(|before| expiry(&before.queue) == expiry(&queue))
                    .and_then(|before| before.seen);
                (queue.queue.topic, LedQueue { queue, seen })
            });
            queues = with_seen.gather();
        }
        let (now, is_urgent) = (Instant::now(), broker.partitions().is_any_disk_full());
        let is_due = |led: &LedQueue| led.seen.as_ref().is_none_or(|seen| seen.is_due(now, is_urgent));
        let due: Vec<TopicId> = queues.iter().filter(|(_, led)| is_due(led)).map(|(topic, _)| *topic).collect();
        for topic in due {
            let Some(led) = queues.get_mut(&topic).filter(|_| looking.insert(topic)) else { continue };
            let (broker, calls, queue, before) =
                (Arc::clone(&broker), calls.clone(), led.queue.clone(), led.seen.take());
            looks.spawn(async move {
                let seen = look(&broker, &calls, &queue, before).await;
                (queue, seen)
            });
            if let Ok(Some(ended)) = timeout(TURN, looks.join_next()).await {
                note(ended, &mut queues, &mut looking);
            }
        }
    }
}

/// Stores the result of a look, unless the queue has changed meanwhile.
fn note(
    ended: Result<(QueueOnTopic, Result<Seen, BrokerError>), JoinError>,
    queues: &mut BTreeMap<TopicId, LedQueue>,
    looking: &mut BTreeSet<TopicId>,
) {
    let (queue, seen) = ended.expect("a look does not panic, and is not aborted alone");
    looking.remove(&queue.queue.topic);
    // The queue has no leader or coordinator at the moment. The next round tries again.
    let seen = seen
        .inspect_err(|error| tracing::debug!(queue = %queue.queue.name, %error, "cannot look after the queue"));
    if let Some(led) = queues.get_mut(&queue.queue.topic).filter(|led| expiry(&led.queue) == expiry(&queue)) {
        led.seen = seen.ok();
    }
}

fn expiry(found: &QueueOnTopic) -> Option<u64> {
    found.queue.properties.options.expires_ms
}

async fn look(
    broker: &Broker,
    calls: &CoordinatorCalls,
    queue: &QueueOnTopic,
    before: Option<Seen>,
) -> Result<Seen, BrokerError> {
    let topic = QueueTopic::from(queue.clone());
    let (log, backlog) = calls.measure(&topic, None).await?;
    if let Some(floor) = backlog.floor {
        let named = TopicRef { name: topic.name.to_string(), id: Some(topic.id) };
        broker.partitions().note_finished(&named, floor);
    }
    // A topic that was not created for the queue keeps its records for its retention, because other applications may
    // need them.
    let has_shrunk = match backlog.floor.filter(|_| queue.queue.owns_topic) {
        Some(floor) => delete_finished(calls, &topic, log, floor).await?,
        None => false,
    };
    let now = Instant::now();
    let has_delayed = || broker.queues().has_delayed(&queue.queue);
    let known_use = before.as_ref().filter(|_| !has_delayed()).map_or(now, |seen| seen.unused_since);
    let unused_since = last_use(&backlog, known_use, now);
    let (properties, expires) = (&queue.queue.properties, lifetime(&queue.queue, &backlog));
    if expires.is_some_and(|expires| now - unused_since >= expires) {
        let is_still_unused = async {
            let ((_, backlog), now) = (calls.measure(&topic, None).await?, Instant::now());
            let expires = lifetime(&broker.queues().refreshed(&queue.queue), &backlog);
            Ok(!has_delayed()
                && expires.is_some_and(|expires| now - last_use(&backlog, unused_since, now) >= expires))
        };
        match Box::pin(broker.queues().delete_if_unused(&queue.queue, is_still_unused)).await {
            Ok(true) => tracing::info!(queue = %queue.queue.name, "deleted a queue that nobody uses any more"),
            Ok(false) => {}
            Err(error) => tracing::debug!(queue = %queue.queue.name, %error, "the queue is not deleted yet"),
        }
    }
    let is_quiet = !has_shrunk && before.as_ref().is_some_and(|seen| seen.log == log);
    let pause = before.filter(|_| is_quiet).map_or(LOOK_AFTER, |seen| (seen.pause * 2).min(LOOK_AFTER_MAX));
    let pause = expires.map_or(pause, |expires| pause.min(expires / 2).max(INTERVAL));
    let pause = if properties.is_auto_delete { pause.min(AUTO_DELETE_AFTER) } else { pause };
    Ok(Seen { next_look: now + pause, pause, log, unused_since })
}

/// `known` is the latest use that earlier looks have seen, or the time of the first look.
fn last_use(backlog: &ShareBacklog, known: Instant, now: Instant) -> Instant {
    let reported =
        if backlog.is_used() { Some(now) } else { backlog.unused.and_then(|unused| now.checked_sub(unused)) };
    reported.map_or(known, |reported| reported.max(known))
}

/// Returns the time without use after which a queue is deleted.
fn lifetime(Queue { properties, .. }: &Queue, backlog: &ShareBacklog) -> Option<Duration> {
    // An auto-delete queue is deleted when its last consumer leaves, so it must have had at least one.
    let may_be_abandoned = !properties.is_durable && backlog.was_consumed && backlog.consumers == 0;
    let auto_deleted = match (backlog.has_lost_consumers(), may_be_abandoned) {
        _ if !properties.is_auto_delete => None,
        (true, _) => Some(AUTO_DELETE_AFTER),
        (false, true) => Some(ABANDONED_AFTER),
        (false, false) => None,
    };
    [properties.options.expires_ms.map(Duration::from_millis), auto_deleted].into_iter().flatten().min()
}

/// Deletes finished messages from the start of a queue's log. Returns whether there were any.
async fn delete_finished(
    calls: &CoordinatorCalls,
    topic: &QueueTopic,
    log: PartitionLog,
    floor: Offset,
) -> Result<bool, BrokerError> {
    let end = evacuate(calls, topic, log, floor).await.unwrap_or_else(|error| {
        tracing::debug!(queue = %topic.name, %error, "stragglers are not copied yet");
        floor
    });
    let end = if mutant!(UnfinishedDeleted) { log.end } else { end };
    if end <= log.start {
        return Ok(false);
    }
    let deletes = [DeleteRecords { partition: topic.partition, before: Some(end) }];
    calls.leader_calls().delete_records(&topic.partition_ref().topic, &deletes).await?;
    Ok(true)
}
