//! A consumer's membership in its queue's share group: requests messages, and passes them to the client's task.
//!
//! While the session waits for its client or for the log, `while_alive` sends heartbeats. A slow client therefore keeps
//! its messages.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_broker::BrokerError;
use highwater_consumer_groups::share::{DeliveredRecords, PartitionLog, ShareDelivery, ShareJoin, ShareTake};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_records::Record;
use highwater_types::{Backoff, ErrorCode, LeaderEpoch, Offset, PartitionId};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{BATCH_BYTES_MAX, BATCH_MESSAGES_MAX, Batch, ConsumerOptions, Message};
use crate::coordinator_calls::CoordinatorCalls;
use crate::ordered::Tenure;
use crate::places::Places;
use crate::queue_log::QueueLog;
use crate::settler::{Held, HeldMessages, Outcomes, Reporting, Settler, Taken};

/// Maximum time that a request for messages waits for new ones. Each request also serves as a heartbeat.
const TAKE_WAIT: Duration = Duration::from_secs(3);
/// The same for a consumer without messages, so that 10,000 of them make about 60 calls per second. Up to as much again
/// is added at random, because they all connect at once after a failover.
const IDLE_WAIT_MS: u64 = 120_000;
/// Interval between heartbeats while the consumer requests no messages. Shorter than the time that a new coordinator gives
/// the consumers to report which messages they hold.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The first retries of a join are quick, because reading the keys of new messages takes only milliseconds.
const JOIN_RETRY_INTERVAL_MIN: Duration = Duration::from_millis(2);
/// Time after which a consumer fails if its group has no coordinator.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a cancelled consumer tells the coordinator that it wants no more messages, unless its client waits for
/// that. If the client closes the channel too, the consumer leaves its group within this time, with all messages that it
/// holds. Other consumers then receive them in order.
const CANCEL_DELAY: Duration = Duration::from_millis(50);
/// Maximum time that a message waits for a place at the client. Then it returns to the queue, for other consumers.
const PLACE_WAIT_MAX: Duration = Duration::from_millis(100);
/// No message is read behind one of this size until the client takes it, so a frozen client holds only one.
const LARGE_MESSAGE_BYTES: usize = 512 << 10;
/// Maximum number of responses to reported outcomes that the consumer has not looked at. With a fast client, it looks at them
/// every few milliseconds.
const RESPONSES_WAITING_MAX: usize = 8;

/// A consumer's membership in its queue's share group.
pub(super) struct Session {
    group: GroupName,
    consumer: MemberId,
    partition: PartitionId,
    calls: CoordinatorCalls,
    log: Arc<QueueLog>,
    options: ConsumerOptions,
    capacity: watch::Receiver<u32>,
    held: HeldMessages,
    reporting: Reporting,
    /// Number of the last delivery whose message was passed to the client.
    received: Arc<AtomicU64>,
    /// The capacity last sent to the coordinator.
    known_capacity: Arc<AtomicU32>,
    /// Only in an ordered queue.
    tenure: Option<Tenure>,
    /// When the latest request was sent.
    asked_at: Instant,
    /// When the tenure was last renewed. The responses to reported outcomes do not renew it.
    renewed_at: Instant,
    has_joined: bool,
    has_sent_large: bool,
    /// Since when the client has always had a free place. `None` if it has had none since the last message.
    room_since: Option<Instant>,
    /// Time of the next heartbeat if the consumer requests no messages before.
    heartbeat_at: Instant,
    /// A request for deliveries that waits at the coordinator while there are none.
    request: Option<BoxFuture<'static, Taken>>,
    /// Deliveries in the responses to reported outcomes.
    taken: mpsc::Receiver<Taken>,
    /// Deliveries whose messages were not passed to the client yet, each with the time at which it returns to the queue.
    waiting: VecDeque<(ShareDelivery, Instant)>,
    places: Arc<Places>,
    batches: mpsc::Sender<Batch>,
    outcomes: Weak<Outcomes>,
}

impl Session {
    /// Creates a session that passes messages to `batches`, the settler for their outcomes, and the way to that settler.
    pub(super) fn new(
        calls: CoordinatorCalls,
        log: Arc<QueueLog>,
        options: ConsumerOptions,
        id: MemberId,
        capacity: watch::Receiver<u32>,
        batches: mpsc::Sender<Batch>,
    ) -> Result<(Self, Settler, Arc<Outcomes>), BrokerError> {
        let (outcomes, settled) = mpsc::unbounded_channel();
        let places = Arc::new(Places::new(Arc::clone(&options.shared_places)));
        let outcomes = Outcomes::new(outcomes, Arc::clone(&places));
        let (taken, received_taken) = mpsc::channel(RESPONSES_WAITING_MAX);
        let held = HeldMessages::default();
        let session = Session {
            group: GroupName::new(log.queue().name.as_str())?,
            consumer: id,
            partition: log.ends().partition,
            calls: calls.clone(),
            tenure: log.queue().is_ordered.then(|| Tenure::new(&calls.broker)),
            asked_at: Instant::now(),
            renewed_at: Instant::now(),
            log,
            options,
            capacity,
            held: Arc::clone(&held),
            reporting: Arc::default(),
            received: Arc::default(),
            known_capacity: Arc::default(),
            has_joined: false,
            has_sent_large: false,
            room_since: None,
            heartbeat_at: Instant::now() + HEARTBEAT_INTERVAL,
            request: None,
            taken: received_taken,
            waiting: VecDeque::new(),
            places,
            batches,
            // Weak, so that the settler does not keep running because of this task.
            outcomes: Arc::downgrade(&outcomes),
        };
        let settler = Settler {
            calls,
            group: session.group.clone(),
            consumer: session.consumer.clone(),
            partition: session.partition,
            held,
            reporting: Arc::clone(&session.reporting),
            received: Arc::clone(&session.received),
            known_capacity: Arc::clone(&session.known_capacity),
            takes_one: session.options.takes_one,
            reads_ahead: session.options.reads_ahead,
            is_ordered: session.tenure.is_some(),
            taken,
            outcomes: settled,
        };
        Ok((session, settler, outcomes))
    }

    /// Returns whether the queue has assigned messages that were not passed to the client yet.
    pub(super) fn has_messages(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Receives messages until the consumer is closed. Notifies `is_idle` once the coordinator knows this, or cannot be told.
    pub(super) async fn run(mut self, is_idle: oneshot::Sender<()>) {
        loop {
            if self.batches.is_closed() {
                return self.end(is_idle).await;
            }
            let places_left = self.places_left();
            self.room_since.take_if(|_| places_left == 0);
            let outcome = match (self.waiting.is_empty(), places_left) {
                (false, 1..) if self.is_renewal_due() => self.take(None).await,
                (false, 1..) => self.deliver().await,
                (true, 1..) if self.places.is_in_line() => self.use_turn().await,
                // A place may have been freed before the consumer stood in line, so look again.
                (false, 0) if self.places.join_line(self.own_capacity()) => Ok(()),
                _ => self.wait().await,
            };
            if let Err(error) = outcome {
                // The consumer will not join its group again, so reports of outcomes must not wait for that.
                self.taken.close();
                self.places.leave_line();
                // A cancel must not wait for a consumer that has failed.
                let _ = is_idle.send(());
                return drop(self.batches.send(Err(error)).await);
            }
        }
    }

    /// Returns undelivered messages to the queue. Then keeps the consumer in its group, so that the client can still
    /// acknowledge the other messages. Runs until the settler aborts this task.
    async fn end(&mut self, is_idle: oneshot::Sender<()>) {
        // From now on, nothing else asks for deliveries.
        self.request = None;
        self.taken.close();
        self.places.leave_line();
        if self.outcomes.upgrade().is_none_or(|outcomes| !outcomes.unseen.is_closed()) {
            sleep(CANCEL_DELAY).await;
        }
        // A report that is in flight still contains the old capacity.
        drop(self.reporting.lock().await);
        let mut is_idle = Some(is_idle);
        loop {
            self.return_waiting();
            // Ignore errors: without a coordinator, there is no membership to keep alive.
            let _ = self.take(None).await;
            if self.waiting.is_empty() {
                // Ignore the error, which means that nobody waits.
                let _ = is_idle.take().map(|is_idle| is_idle.send(()));
                sleep(HEARTBEAT_INTERVAL).await;
            }
        }
    }

    /// Returns all messages to the queue that were not passed to the client.
    fn return_waiting(&mut self) {
        // Without a receiver for outcomes, the settler is ending, and returns the messages itself.
        while let Some(outcomes) = self.outcomes.upgrade()
            && let Some((_, unseen)) = self.hold_next(outcomes)
        {
            drop(unseen);
        }
    }

    /// Returns the number of messages that can be passed to the client now.
    fn places_left(&self) -> usize {
        self.places.left(self.own_capacity())
    }

    fn own_capacity(&self) -> u32 {
        *self.capacity.borrow()
    }

    /// Requests messages for the shared place that is reserved for this consumer. Passes the place on if there are none.
    async fn use_turn(&mut self) -> Result<(), BrokerError> {
        self.take(None).await?;
        if self.waiting.is_empty() {
            self.places.leave_line();
        }
        Ok(())
    }

    /// Removes the next waiting delivery. From now on, its message has to get an outcome.
    fn hold_next(&mut self, outcomes: Arc<Outcomes>) -> Option<(ShareDelivery, Held)> {
        let (delivery, _) = self.waiting.pop_front()?;
        let ShareDelivery { number, offset, epoch, .. } = delivery;
        self.received.store(number, Relaxed);
        self.held.lock().insert(offset, (number, epoch));
        Some((delivery, Held::new(offset, number, epoch, outcomes).during(self.tenure.clone())))
    }

    /// Passes the next messages to the client, which must have a place: those that are in memory, but at least one.
    async fn deliver(&mut self) -> Result<(), BrokerError> {
        if std::mem::take(&mut self.has_sent_large) {
            let batches = self.batches.clone();
            drop(self.while_alive(batches.reserve_many(batches.max_capacity())).await?);
            return Ok(());
        }
        let Some((first, _)) = self.waiting.front().copied() else { return Ok(()) };
        let mut next = self.log.find(&first);
        if next.is_none() {
            let log = Arc::clone(&self.log);
            next = self.while_alive(log.read(first)).await??;
            // If the consumer has joined its group again meanwhile, it gets other deliveries.
            if self.waiting.front().is_none_or(|(next, _)| *next != first) {
                return Ok(());
            }
        }
        let Some(outcomes) = self.outcomes.upgrade() else { return Ok(()) };
        if next.is_none() {
            self.hold_next(outcomes).into_iter().for_each(|(_, held)| held.finish());
            return match self.options.takes_one {
                // The consumer gets no other message, so its client must not wait for one.
                true => {
                    let message = "the log no longer contains the message";
                    Err(BrokerError::new(ErrorCode::OffsetOutOfRange, message))
                }
                false => Ok(()),
            };
        }
        let batch = self.hold_batch(next, &outcomes);
        if batch.is_empty() {
            return Ok(());
        }
        // If the client has cancelled the consumer, the messages are dropped here, which returns them to the queue.
        if let Err(TrySendError::Full(batch)) = self.batches.try_send(Ok(batch)) {
            let batches = self.batches.clone();
            if let Ok(place) = self.while_alive(batches.reserve()).await? {
                place.send(batch);
            }
        }
        Ok(())
    }

    /// Takes places for the next waiting messages, beginning with `next`. Returns none if another consumer has taken the
    /// last shared place.
    fn hold_batch(&mut self, mut next: Option<Record>, outcomes: &Arc<Outcomes>) -> Vec<Message> {
        let places = Arc::clone(&self.places);
        let _taking = places.lock();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let (places_left, awaited_since) = (self.places_left(), self.room_since.or_else(|| places.freed_at()));
        let messages_max = places_left.min(BATCH_MESSAGES_MAX);
        while let Some(record) = next.filter(|_| messages_max > 0)
            && let Some((delivery, held)) = self.hold_next(Arc::clone(outcomes))
        {
            bytes += record.value.as_ref().map_or(0, Bytes::len);
            batch.push(Message { record, delivery, log: Some(Arc::clone(&self.log)), held, awaited_since });
            let has_room = batch.len() < messages_max && bytes < BATCH_BYTES_MAX;
            next = self.waiting.front().filter(|_| has_room).and_then(|(next, _)| self.log.find(next));
        }
        self.room_since = awaited_since.filter(|_| batch.len() < places_left);
        self.has_sent_large = bytes >= LARGE_MESSAGE_BYTES;
        if !batch.is_empty() {
            places.leave_line();
        }
        batch
    }

    /// Waits for a future, and sends heartbeats in the meantime.
    async fn while_alive<T>(&mut self, work: impl Future<Output = T>) -> Result<T, BrokerError> {
        let mut work = std::pin::pin!(work);
        loop {
            match timeout_at(self.heartbeat_at, &mut work).await {
                Ok(done) => return Ok(done),
                Err(_) => self.take(None).await?,
            }
        }
    }

    /// Returns the number of messages that the consumer may hold now.
    fn capacity(&self) -> u32 {
        match self.batches.is_closed() || (self.options.takes_one && self.has_joined) {
            true => 0,
            false => self.places.usable(self.own_capacity()),
        }
    }

    /// A request keeps its capacity while it waits, and only responses renew a tenure.
    fn take_wait(&self) -> Duration {
        let is_idle = self.held.lock().is_empty() && !self.places.is_in_line();
        match is_idle && self.tenure.is_none() {
            true => Duration::from_millis(IDLE_WAIT_MS + self.calls.broker.random().next_u64() % IDLE_WAIT_MS),
            false => TAKE_WAIT,
        }
    }

    /// Waits for deliveries, or until the client has a place for the next message.
    async fn wait(&mut self) -> Result<(), BrokerError> {
        let mut request = self.request.take();
        if request.is_none() && self.waiting.is_empty() {
            let (calls, partition, next) = (self.calls.clone(), self.partition, self.next_request());
            let wait = self.take_wait();
            request = Some(Box::pin(async move { calls.take(partition, next, wait).await }));
        }
        let return_at = self.waiting.front().map(|(_, return_at)| *return_at);
        let taken = tokio::select! {
            taken = response(&mut request) => {
                request = None;
                if taken.is_ok() {
                    self.renew();
                }
                Some(taken)
            }
            Some(taken) = self.taken.recv() => Some(taken),
            () = self.places.freed(), if return_at.is_some() || self.places.is_in_line() => None,
            reporting = lock_at(return_at.unwrap_or(self.heartbeat_at), Arc::clone(&self.reporting)),
                if return_at.is_some() =>
            {
                return self.return_late(reporting).await;
            }
            Ok(()) = self.capacity.changed() => {
                // The next request or report contains the new capacity.
                self.known_capacity.store(self.capacity(), Relaxed);
                request = None;
                None
            }
            () = self.batches.closed() => return Ok(()),
        };
        self.request = request;
        match taken {
            Some(Ok(deliveries)) => self.add(deliveries),
            Some(Err(error)) => self.take(Some(error)).await?,
            None => {}
        }
        Ok(())
    }

    /// Returns all waiting messages to the queue, because the client had no place for the first one in time. While `reporting`
    /// is locked, nothing else asks for deliveries. The client would receive those before the ones that return.
    async fn return_late(&mut self, reporting: OwnedMutexGuard<()>) -> Result<(), BrokerError> {
        // The coordinator may have assigned further messages already, which have to return too. From now on, it assigns none,
        // because the client alone holds as many as the consumer may hold.
        let request = self.next_request();
        let taken = tokio::select! {
            taken = self.calls.take(self.partition, request, Duration::ZERO) => taken,
            () = self.batches.closed() => return Ok(()),
        };
        match taken {
            Ok(deliveries) => {
                self.renew();
                self.add(deliveries);
            }
            Err(error) => {
                drop(reporting);
                return self.take(Some(error)).await;
            }
        }
        if self.places_left() == 0 {
            self.return_waiting();
        } else {
            // The client has gone on in the meantime, and probably needs these messages soon.
            let return_at = Instant::now() + PLACE_WAIT_MAX;
            self.waiting.iter_mut().for_each(|(_, at)| *at = return_at);
        }
        Ok(())
    }

    /// Creates a request for the next deliveries. Cancels the request that waits at the coordinator, because its capacity may
    /// be outdated.
    fn next_request(&mut self) -> ShareTake {
        self.request = None;
        self.capacity.mark_unchanged();
        self.asked_at = Instant::now();
        let capacity = self.capacity();
        self.known_capacity.store(capacity, Relaxed);
        ShareTake {
            group: self.group.clone(),
            consumer: self.consumer.clone(),
            capacity,
            is_paused: capacity == 0 && self.places.is_in_line(),
            received: self.received.load(Relaxed),
        }
    }

    fn is_renewal_due(&self) -> bool {
        self.tenure.as_ref().is_some_and(|tenure| self.renewed_at.elapsed() > tenure.renewal_interval())
    }

    /// Notes that the latest request has succeeded. After a break, only its response tells what the consumer still has.
    fn renew(&mut self) {
        let Some(tenure) = &mut self.tenure else { return };
        self.renewed_at = Instant::now();
        if !tenure.renew(self.asked_at) {
            self.forget_deliveries();
        }
    }

    fn forget_deliveries(&mut self) {
        while self.taken.try_recv().is_ok() {}
        self.waiting.clear();
    }

    /// Adds the deliveries in a response. A response repeats those that were not passed to the client when it was requested.
    fn add(&mut self, deliveries: Vec<ShareDelivery>) {
        let now = Instant::now();
        self.heartbeat_at = now + HEARTBEAT_INTERVAL;
        let known = self.waiting.back().map_or(self.received.load(Relaxed), |(last, _)| last.number);
        let new = deliveries.into_iter().filter(|delivery| delivery.number > known);
        self.waiting.extend(new.map(|delivery| (delivery, now + PLACE_WAIT_MAX)));
    }

    /// Requests the next deliveries, without waiting for new messages. `failure` is the error of the last request, if it has
    /// failed. Repeats the request until a coordinator responds. Rejoins the group if the coordinator does not know the
    /// consumer.
    async fn take(&mut self, failure: Option<BrokerError>) -> Result<(), BrokerError> {
        let deadline = Instant::now() + COORDINATOR_TIMEOUT;
        let (mut failed, mut reporting, is_closed) = (failure.map(Err), None, self.batches.is_closed());
        loop {
            let taken = match failed.take() {
                Some(failed) => failed,
                None => {
                    let request = self.next_request();
                    tokio::select! {
                        taken = self.calls.take(self.partition, request, Duration::ZERO) => taken,
                        () = self.batches.closed(), if !is_closed => return Ok(()),
                    }
                }
            };
            if taken.is_err() && reporting.is_none() {
                // No outcome is reported until the coordinator knows this consumer and what it holds.
                reporting = Some(Arc::clone(&self.reporting).lock_owned().await);
            }
            match taken {
                Err(error) if error.code == ErrorCode::UnknownMember => {
                    let ends = self.log.ends();
                    return self.join(ends).await;
                }
                Err(error) if error.code.is_retriable() && Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                taken => {
                    let deliveries = taken?;
                    self.renew();
                    self.add(deliveries);
                    return Ok(());
                }
            }
        }
    }

    /// Joins the group. Reports the start and end of the log, and the messages that the consumer already holds.
    pub(super) async fn join(&mut self, reported: PartitionLog) -> Result<(), BrokerError> {
        let deadline = Instant::now() + COORDINATOR_TIMEOUT;
        let mut backoff =
            Backoff::new(JOIN_RETRY_INTERVAL_MIN, RETRY_INTERVAL, Arc::clone(self.calls.broker.random()));
        loop {
            self.asked_at = Instant::now();
            let capacity = self.capacity();
            self.known_capacity.store(capacity, Relaxed);
            let request = ShareJoin {
                group: self.group.clone(),
                consumer: self.consumer.clone(),
                capacity,
                priority: self.options.priority,
                is_exclusive: self.options.is_exclusive,
                takes_one: self.options.takes_one && !self.has_joined,
                keeps_queue: self.options.keeps_queue,
                is_worker: false,
                logs: vec![reported],
                held: self.held_ranges(),
            };
            // After its first join, a closed consumer may still have to claim the messages that its client holds.
            let is_wanted = self.has_joined || !self.batches.is_closed();
            match self.calls.join(request).await {
                Err(error) if error.code.is_retriable() && is_wanted && Instant::now() < deadline => {
                    sleep(backoff.next_wait()).await;
                }
                joined => {
                    // Everything that the consumer does not hold will be delivered again, so earlier deliveries no longer
                    // count. No report is in flight whose response could contain further ones.
                    let joined = joined?;
                    self.request = None;
                    self.forget_deliveries();
                    match self.tenure {
                        // The numbers go on, and the response repeats the deliveries that the client has.
                        Some(_) => self.renew(),
                        None => self.received.store(0, Relaxed),
                    }
                    self.add(joined);
                    (self.has_joined, self.room_since) = (true, Some(Instant::now()));
                    // If the log has grown since `reported` was read, report the new end. The coordinator may have
                    // ignored an earlier report, because the queue had no consumers.
                    if self.log.ends() != reported {
                        let log = Arc::clone(&self.log);
                        self.calls.log_grew(&log.queue().name, log.ends()).await?;
                    }
                    return Ok(());
                }
            }
        }
    }

    /// Returns the messages that were passed to the client, and whose outcomes are not stored yet.
    fn held_ranges(&self) -> Vec<DeliveredRecords> {
        let held = self.held.lock();
        let held: Vec<(Offset, Option<LeaderEpoch>)> =
            held.iter().map(|(offset, (_, epoch))| (*offset, *epoch)).collect();
        let runs = held.chunk_by(|a, b| a.0.next() == b.0 && a.1 == b.1);
        let ranges = runs.map(|run| DeliveredRecords {
            partition: self.partition,
            offsets: run[0].0..run[run.len() - 1].0.next(),
            epoch: run[0].1,
        });
        ranges.collect()
    }
}

/// Waits until a time, and then until no outcomes are being reported. Cancel-safe.
async fn lock_at(time: Instant, reporting: Reporting) -> OwnedMutexGuard<()> {
    sleep_until(time).await;
    reporting.lock_owned().await
}

/// Waits for the response to a request. Waits forever without a request. Cancel-safe.
async fn response(request: &mut Option<BoxFuture<'static, Taken>>) -> Taken {
    match request {
        Some(request) => request.await,
        None => pending().await,
    }
}
