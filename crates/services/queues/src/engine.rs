//! What all clients of a node share for their queues: the open logs, the length limits, and the way to the coordinators.
//! It checks no rights.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, OutboundBudget};
use highwater_consumer_groups::share::{PartitionLog, ShareBacklog, ShareJoin, ShareRank, ShareWithdraw};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::Gateway;
use highwater_gateway::access::Rights;
use highwater_gateway::forward::{Forwarding, Origin};
use highwater_proto::v1;
use highwater_routing::QueueOptions;
use highwater_types::{ErrorCode, Offset, TopicId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::consumer::{Consumer, ConsumerOptions, Message};
use crate::coordinator_calls::CoordinatorCalls;
use crate::detached_work::DetachedWork;
use crate::growth_reports::GrowthReports;
use crate::leader_calls::{self, read_records};
use crate::length_limit::{LengthLimit, Reservation, rejects_messages};
use crate::offset_gaps::{MEASURED_OFFSETS_MAX, measure_each};
use crate::oldest_messages::OldestMessages;
use crate::ordered::Producer;
use crate::publisher::{PublishResults, Publisher};
use crate::queue_log::QueueLog;
use crate::release_delayed::deliver_delayed;
use crate::share_consumer::ReportedLogs;
use crate::stragglers;
use crate::stream::ConsumerCounts;
use crate::traffic::Traffic;
use crate::upkeep::maintain_queues;
use crate::withdrawal::Withdrawal;
use crate::{QueueTopic, cleanup};

/// Maximum time to wait until consumers have left their queues.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of the records that are read at once.
pub(crate) const READ_BYTES: u32 = 256 << 10;
/// Maximum time to wait until the coordinator of a queue knows the priorities of its messages.
const PRIORITIES_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two attempts to take a message from such a queue.
const PRIORITIES_INTERVAL: Duration = Duration::from_millis(5);

/// Publishes and delivers messages for the clients of this node. Clones share the state.
#[derive(Clone)]
pub struct QueueEngine(
    pub(crate) Arc<Shared>,
    /// Name and address of the client that consumes. Empty if unknown.
    Arc<str>,
    /// Tracks the consumers until they have left their queues.
    TaskTracker,
);

pub(crate) struct Shared {
    pub(crate) broker: Arc<Broker>,
    gateway: Gateway,
    pub(crate) forwarding: Forwarding,
    pub(crate) calls: CoordinatorCalls,
    /// For the messages that are read ahead, or kept for their dead letters.
    pub(crate) memory: OutboundBudget,
    /// Queue logs that consumers on this node read.
    logs: Mutex<BTreeMap<TopicId, Weak<QueueLog>>>,
    /// Queues that reject messages above their maximum length, if this node has recently published to them.
    length_limits: Mutex<BTreeMap<TopicId, Arc<LengthLimit>>>,
    growth: GrowthReports,
    detached: DetachedWork,
    pub(crate) rejections: Arc<crate::work::Rejections>,
    oldest: OldestMessages,
    pub(crate) traffic: Traffic,
    pub(crate) reported: ReportedLogs,
    pub(crate) idle_producers: Mutex<Vec<Producer>>,
    pub(crate) stream_consumers: ConsumerCounts,
    pub(crate) stopping: CancellationToken,
}

impl QueueEngine {
    /// Creates an instance, and starts the maintenance of this node's queues. Cancelling `stopping` ends all
    /// consumers and publishers.
    pub fn new(
        broker: Arc<Broker>,
        gateway: Gateway,
        forwarding: Forwarding,
        memory: OutboundBudget,
        stopping: CancellationToken,
    ) -> Self {
        let calls = CoordinatorCalls::new(Arc::clone(&broker), forwarding.clone());
        let cleanup = cleanup::run(Arc::clone(&broker), calls.clone());
        tokio::spawn(stopping.clone().run_until_cancelled_owned(cleanup));
        tokio::spawn(stopping.clone().run_until_cancelled_owned(stragglers::compact::run(calls.clone())));
        let shared = Arc::new(Shared {
            broker,
            gateway,
            reported: ReportedLogs::default(),
            stream_consumers: ConsumerCounts::default(),
            forwarding,
            calls,
            memory,
            logs: Mutex::default(),
            idle_producers: Mutex::default(),
            rejections: Arc::default(),
            length_limits: Mutex::default(),
            growth: GrowthReports::default(),
            detached: DetachedWork::new(stopping.clone()),
            oldest: OldestMessages::default(),
            traffic: Traffic::default(),
            stopping,
        });
        let reporting = Arc::clone(&shared);
        tokio::spawn(async move {
            let Shared { calls, growth, stopping, .. } = &*reporting;
            stopping.run_until_cancelled(growth.send(calls)).await
        });
        Self(shared, Arc::default(), TaskTracker::new())
    }

    /// Returns an instance whose consumers bear the name and the address of their client, so that administrators can
    /// see who holds a message.
    pub(crate) fn on_behalf_of(&self, client: &str, address: Option<SocketAddr>) -> Self {
        let name = match address {
            Some(address) if client.is_empty() => address.to_string(),
            Some(address) => format!("{client}@{address}"),
            None => client.to_owned(),
        };
        Self(Arc::clone(&self.0), name.into(), self.2.clone())
    }

    /// Returns the timestamps of the oldest messages in the queues that this node coordinates.
    pub fn oldest_messages(&self) -> &OldestMessages {
        &self.0.oldest
    }

    /// Returns what finishes the work of clients that have gone away.
    pub fn detached(&self) -> &DetachedWork {
        &self.0.detached
    }

    /// Returns an instance whose consumers are tracked until they have left their queues.
    pub(crate) fn tracked_by(self, consumers: &TaskTracker) -> Self {
        Self(self.0, self.1, consumers.clone())
    }

    /// Waits until all tracked consumers have left their queues. Then other consumers can receive their messages. Gives
    /// up after some seconds, or if the node stops.
    pub async fn wait_until_left(&self, consumers: &TaskTracker) {
        consumers.close();
        tokio::select! {
            () = consumers.wait() => {}
            () = self.0.stopping.cancelled() => {}
            () = sleep(LEAVE_TIMEOUT) => {}
        }
    }

    /// Creates a publisher for one client. The rights are checked for each message.
    pub(crate) fn publisher(&self, rights: &Rights) -> (Publisher, PublishResults) {
        Publisher::start(&self.0.gateway.session(rights.clone(), Origin::ThisNode), self.0.stopping.clone())
    }

    /// Starts the tasks that expire messages and release delayed ones.
    pub fn start_upkeep(&self) {
        let Shared { broker, stopping, .. } = &*self.0;
        tokio::spawn(
            stopping.clone().run_until_cancelled_owned(maintain_queues(Arc::clone(broker), self.clone())),
        );
        tokio::spawn(
            stopping.clone().run_until_cancelled_owned(deliver_delayed(Arc::clone(broker), self.clone())),
        );
    }

    /// Returns the maximum size of a batch in a queue's log.
    pub(crate) fn batch_bytes_max(&self, queue: &QueueTopic) -> usize {
        self.0.broker.queues().batch_bytes_max(queue.id)
    }

    /// Adds a consumer to a queue.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or if another consumer has exclusive access to it.
    pub(crate) fn consume<'a>(
        &'a self,
        queue: &'a QueueTopic,
        options: ConsumerOptions,
    ) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        Box::pin(async move {
            let log = self.log(queue).await?;
            let ends = log.ends();
            self.start_consumer(log, ends, options).await
        })
    }

    pub(crate) fn draw_consumer_id(&self) -> MemberId {
        MemberId::draw_for(&self.1, &**self.0.broker.random())
    }

    async fn start_consumer(
        &self,
        log: Arc<QueueLog>,
        ends: PartitionLog,
        options: ConsumerOptions,
    ) -> Result<Consumer, BrokerError> {
        let id = self.draw_consumer_id();
        Consumer::start(self.0.calls.clone(), log, ends, options, id, self.2.token()).await
    }

    /// Takes one message from a queue. Returns `None` if no message is available. If the queue has priorities, waits a
    /// moment until it knows those of all messages.
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::consume`].
    pub(crate) fn take_one<'a>(
        &'a self,
        queue: &'a QueueTopic,
        properties: &'a QueueOptions,
    ) -> BoxFuture<'a, Result<Option<Message>, BrokerError>> {
        Box::pin(async move {
            let options = ConsumerOptions {
                capacity: 1,
                shared_places: Arc::default(),
                priority: 0,
                is_exclusive: false,
                takes_one: true,
                keeps_queue: true,
                reads_ahead: false,
            };
            let mut give_up_at = None;
            let log = self.log(queue).await?;
            // All attempts wait for the priorities of the same messages. While others publish, there are always newer ones.
            let mut is_current = properties.priority_max.is_some();
            let mut ends = if is_current { self.find_ends(queue).await? } else { log.ends() };
            loop {
                let mut consumer = self.start_consumer(Arc::clone(&log), ends, options.clone()).await?;
                if consumer.has_messages() {
                    match consumer.next().await {
                        // The message was deleted from the log. Report the new start of the log, so that the next attempt
                        // skips all deleted messages.
                        Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                            let log = self.find_ends(queue).await?;
                            self.0.calls.log_grew(&queue.name, log).await?;
                            continue;
                        }
                        taken => return taken.map(Some),
                    }
                }
                // Otherwise, the consumer would join its group again.
                drop(consumer);
                if !std::mem::replace(&mut is_current, true) {
                    // This node learns of new messages a moment after their publishers have got the confirmation.
                    let known = std::mem::replace(&mut ends, self.find_ends(queue).await?);
                    if ends.end > known.end {
                        continue;
                    }
                }
                // Not earlier, because a new coordinator first waits until the consumers have reported what they hold.
                let give_up_at = *give_up_at.get_or_insert_with(|| Instant::now() + PRIORITIES_TIMEOUT);
                let may_follow = properties.priority_max.is_some() && Instant::now() < give_up_at;
                if !may_follow || self.count(queue).await?.waiting == 0 {
                    return Ok(None);
                }
                sleep(PRIORITIES_INTERVAL).await;
            }
        })
    }

    /// Notes that a client uses a queue without consuming it, so that the queue does not expire yet (`x-expires`).
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::consume`].
    pub(crate) fn note_use<'a>(&'a self, queue: &'a QueueTopic) -> BoxFuture<'a, Result<(), BrokerError>> {
        Box::pin(async move {
            let request = ShareJoin {
                group: GroupName::new(queue.name.as_str())?,
                consumer: MemberId::draw(&**self.0.broker.random()),
                // Without room for a message, the client gets none, and does not become a consumer.
                capacity: 0,
                priority: 0,
                is_exclusive: false,
                takes_one: true,
                keeps_queue: true,
                is_worker: false,
                logs: vec![self.find_ends(queue).await?],
                held: Vec::new(),
            };
            match self.0.calls.patiently(|| self.0.calls.join(request.clone())).await {
                // A consumer has exclusive access, so the queue is in use anyway.
                Err(error) if error.code == ErrorCode::InstanceInUse => Ok(()),
                joined => joined.map(drop),
            }
        })
    }

    /// Counts the messages and consumers of a queue.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist or has no leader at the moment.
    pub(crate) fn count<'a>(
        &'a self,
        queue: &'a QueueTopic,
    ) -> BoxFuture<'a, Result<ShareBacklog, BrokerError>> {
        Box::pin(async move { self.measure(queue, None).await.map(|(_, backlog)| backlog) })
    }

    /// Like [`QueueEngine::count`], but the result includes every consumer. If the queue's coordinator is new, this waits
    /// until the consumers have had time to join it.
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::count`].
    pub(crate) fn count_with_all_consumers<'a>(
        &'a self,
        queue: &'a QueueTopic,
    ) -> BoxFuture<'a, Result<ShareBacklog, BrokerError>> {
        Box::pin(async move {
            let count = move || async move {
                let backlog = self.count(queue).await?;
                if backlog.awaits_consumers {
                    let message =
                        "the consumers of the queue may still have to join its new coordinator; try again";
                    return Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message));
                }
                Ok(backlog)
            };
            self.0.calls.patiently(count).await
        })
    }

    /// Removes all messages that no consumer holds, and returns their number.
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::count`].
    pub(crate) fn purge<'a>(&'a self, queue: &'a QueueTopic) -> BoxFuture<'a, Result<u64, BrokerError>> {
        Box::pin(async move {
            queue.check_removable()?;
            let shared = &*self.0;
            let purge = move || async move {
                let log = leader_calls::find_ends(shared.calls.leader_calls(), queue).await?;
                shared.calls.purge(&queue.name, log).await
            };
            self.0.calls.patiently(purge).await
        })
    }

    /// Reserves a place in a queue for a message of this size. Must be called before a client's message is published.
    /// Returns `None` if the queue is full and rejects further messages.
    ///
    /// # Errors
    /// Returns the same errors as [`QueueEngine::count`].
    pub(crate) async fn reserve(
        &self,
        queue: &QueueTopic,
        options: &QueueOptions,
        bytes: u64,
    ) -> Result<Option<Reservation>, BrokerError> {
        if !rejects_messages(options) {
            return Ok(Some(Reservation::default()));
        }
        self.length_limit(queue).reserve(self, queue, options, bytes).await
    }

    pub(crate) fn length_limit(&self, queue: &QueueTopic) -> Arc<LengthLimit> {
        let mut length_limits = self.0.length_limits.lock();
        if !length_limits.contains_key(&queue.id) {
            length_limits.retain(|_, room| room.is_used());
        }
        Arc::clone(length_limits.entry(queue.id).or_default())
    }

    /// Tells the upkeep of a queue about a new message that can leave the queue without a consumer.
    pub(crate) fn note_growth(&self, queue: &QueueTopic) {
        if queue.stream.is_none() {
            self.0.growth.add(queue);
        }
    }

    /// Withdraws messages from a queue that this node coordinates: those below the offset `expired`, and the oldest
    /// ones if more than `waiting_max` are waiting for a consumer. Messages from the offset in `waiting_max` on do not
    /// count. Both must have been determined in the leader epoch of `log`. Returns those that are to become dead
    /// letters, and the offset of the oldest message that is still waiting.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, if it has a new leader, or if another node coordinates it.
    pub(crate) async fn withdraw(
        &self,
        queue: &QueueTopic,
        log: PartitionLog,
        expired: Option<Offset>,
        waiting_max: Option<(u64, Offset)>,
    ) -> Result<(Withdrawal, Option<Offset>), BrokerError> {
        let group = GroupName::new(queue.name.as_str())?;
        let expired = expired.map(|end| (log.partition, end)).into_iter().collect();
        let request = ShareWithdraw { group: group.clone(), logs: vec![log], expired, waiting_max };
        let groups = self.0.broker.groups();
        let withdraw = move || groups.withdraw(request.clone());
        let withdrawn = self.0.calls.with_logs(&group, &[log], withdraw).await?;
        let oldest = withdrawn.oldest.first().map(|(_, offset)| *offset);
        let withdrawal = Withdrawal::new(self.clone(), queue.clone(), group, log, &withdrawn);
        Ok((withdrawal, oldest))
    }

    /// Sets the priorities of new messages in a queue that this node coordinates. `priority` returns the priority of a
    /// message. Messages are delivered only once their priority is set.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, or if another node coordinates it.
    pub(crate) async fn rank(
        &self,
        queue: &QueueTopic,
        priority: impl Fn(v1::Record) -> u8,
    ) -> Result<(), BrokerError> {
        let log = self.find_ends(queue).await?;
        let (group, groups) = (GroupName::new(queue.name.as_str())?, self.0.broker.groups());
        self.0.calls.finish_gaps(&group, log).await;
        let (mut first, mut priorities) = (log.end, Vec::new());
        loop {
            let request = ShareRank { group: group.clone(), log, first, priorities, keys: Vec::new() };
            let rank = move || groups.rank(request.clone());
            let Some(next) = self.0.calls.with_logs(&group, &[log], rank).await? else { return Ok(()) };
            let records = match self.read_from(queue, next).await {
                // A straggler whose copy cannot be read gets the lowest priority. It must not hold up all later messages.
                Err(_) if next < log.start => {
                    (first, priorities) = (next, vec![0]);
                    continue;
                }
                records => records?,
            };
            (first, priorities) = (next, measure_each(next, records, &priority));
            if priorities.is_empty() {
                // The log ends in a gap. Consumers wait until each offset has a priority.
                let checked = self.0.calls.check_from(queue, log, next).await?;
                let Some(gap) = checked.gaps.first().filter(|gap| gap.start == next) else { return Ok(()) };
                priorities = (gap.start.0..gap.end.0).take(MEASURED_OFFSETS_MAX).map(|_| 0).collect();
            }
        }
    }

    /// Reads the messages of a queue, beginning at an offset. This does not remove them from the queue.
    ///
    /// # Errors
    /// Returns `OFFSET_OUT_OF_RANGE` if the first message was deleted.
    pub(crate) async fn read_from(
        &self,
        queue: &QueueTopic,
        offset: Offset,
    ) -> Result<Vec<v1::Record>, BrokerError> {
        self.read_at_most(queue, offset, READ_BYTES).await
    }

    /// Like [`QueueEngine::read_from`]. Returns at most `bytes_max` bytes, but at least one message.
    pub(crate) async fn read_at_most(
        &self,
        queue: &QueueTopic,
        offset: Offset,
        bytes_max: u32,
    ) -> Result<Vec<v1::Record>, BrokerError> {
        match read_records(self.0.calls.leader_calls(), queue, offset, bytes_max).await {
            Err(error) if error.code == ErrorCode::OffsetOutOfRange && queue.stream.is_none() => {
                queue.read_straggler(&self.0.calls, offset).await?.map(|message| vec![message]).ok_or(error)
            }
            read => read,
        }
    }

    /// Returns the current start and end of a queue's log, and counts its messages. `asker` is set if a member of the
    /// queue's share group asks for this.
    pub(crate) async fn measure(
        &self,
        queue: &QueueTopic,
        asker: Option<MemberId>,
    ) -> Result<(PartitionLog, ShareBacklog), BrokerError> {
        // A client's connection must survive a change of coordinator.
        self.0.calls.patiently(move || self.measure_once(queue, asker.clone())).await
    }

    /// Like [`QueueEngine::measure`], without waiting for a leader or a coordinator.
    pub(crate) async fn measure_once(
        &self,
        queue: &QueueTopic,
        asker: Option<MemberId>,
    ) -> Result<(PartitionLog, ShareBacklog), BrokerError> {
        match queue.stream {
            Some(_) => Box::pin(self.measure_stream(queue)).await,
            None => self.0.calls.measure(queue, asker).await,
        }
    }

    /// Returns the current start and end of a queue's log. Waits while the queue has no leader.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, or has had no leader for some seconds.
    pub(crate) async fn find_ends(&self, queue: &QueueTopic) -> Result<PartitionLog, BrokerError> {
        let shared = &*self.0;
        let find = move || leader_calls::find_ends(shared.calls.leader_calls(), queue);
        self.0.calls.patiently(find).await
    }

    /// Returns the log of a queue. All consumers on this node share it.
    pub(crate) async fn log(&self, queue: &QueueTopic) -> Result<Arc<QueueLog>, BrokerError> {
        queue.check_removable()?;
        let open = self.0.logs.lock().get(&queue.id).and_then(Weak::upgrade);
        if let Some(open) = open {
            return Ok(open);
        }
        let Shared { broker, forwarding, calls, stopping, .. } = &*self.0;
        let ends = self.find_ends(queue).await?;
        let mut logs = self.0.logs.lock();
        logs.retain(|_, log| log.strong_count() > 0);
        if let Some(open) = logs.get(&queue.id).and_then(Weak::upgrade) {
            return Ok(open);
        }
        let log = QueueLog::open(
            Arc::clone(broker),
            forwarding.clone(),
            calls.clone(),
            queue.clone(),
            ends,
            self.0.memory.clone(),
            stopping.clone(),
        );
        logs.insert(queue.id, Arc::downgrade(&log));
        Ok(log)
    }
}
