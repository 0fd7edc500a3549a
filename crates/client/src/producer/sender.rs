//! The producer's background task. Moves batches from the accumulator to the partition queues, sends them to
//! the partition leaders over streams, and reports the outcomes. [`PartitionQueue`] handles ordering and
//! retries, and [`PartitionRoute`] selects the node for each batch.

mod responses;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use highwater_proto::v1::TransactionHandle;
use highwater_types::limits::PRODUCER_WINDOW_BATCHES;
use tokio::sync::watch;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::cluster::{Cluster, LeaderLocation};
use crate::connections::stream_ended;
use crate::error::ClientError;
use crate::producer::accumulator::{Accumulator, Remaining};
use crate::producer::batch::{Batch, BatchNumber};
use crate::producer::identity::{Identities, Identity};
use crate::producer::partition_queue::{CorrelationId, Finished, PartitionQueue};
use crate::producer::partition_route::PartitionRoute;
use crate::producer::produce_streams::{FromStream, ProduceStreams};
use crate::producer::requests;
use crate::producer::status::ProducerStatus;
use crate::topic::PartitionKey;

/// Background task of one producer.
pub(crate) struct Sender {
    accumulator: Arc<Accumulator>,
    cluster: Arc<Cluster>,
    /// Route of each partition, with the last known location of the partition's leader. Sorted, so that the
    /// sending order is deterministic.
    routes: BTreeMap<PartitionKey, (PartitionRoute, LeaderLocation)>,
    /// Batches on their way from the accumulator to `routes`. Empty between two calls of `poll`.
    ready: Vec<(PartitionKey, Batch)>,
    streams: ProduceStreams,
    /// Events of the streams that have not been handled yet. Empty between two calls of `poll`.
    events: Vec<FromStream>,
    /// Resolves when partitions may have other leaders.
    next_change: BoxFuture<'static, watch::Receiver<u64>>,
    /// Whether partitions may have other leaders than those in `routes`.
    has_changes: bool,
    identities: Identities,
    /// The open transaction, which takes the place of `identities`.
    transaction: watch::Receiver<Option<TransactionHandle>>,
    next_correlation: u64,
    status: Arc<ProducerStatus>,
    /// All batches with numbers below this value have an outcome. Updated only while a flush waits for it. The channel
    /// closes when the sender exits.
    done_below: watch::Sender<BatchNumber>,
    timer: Pin<Box<Sleep>>,
}

impl Sender {
    /// Creates the task's state. Must be called within a Tokio runtime.
    pub(crate) fn new(
        accumulator: Arc<Accumulator>,
        cluster: Arc<Cluster>,
        idempotent: bool,
        transaction: watch::Receiver<Option<TransactionHandle>>,
        status: Arc<ProducerStatus>,
        done_below: watch::Sender<BatchNumber>,
    ) -> Self {
        Self {
            accumulator,
            routes: BTreeMap::new(),
            ready: Vec::new(),
            streams: ProduceStreams::new(Arc::clone(&cluster)),
            events: Vec::new(),
            next_change: Box::pin(next_change(cluster.changes())),
            has_changes: false,
            identities: Identities::new(Arc::clone(&cluster), idempotent),
            cluster,
            transaction,
            next_correlation: 0,
            status,
            done_below,
            timer: Box::pin(sleep_until(Instant::now())),
        }
    }

    /// Runs until the producer is closed and all records have an outcome.
    pub(crate) async fn run(mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

    /// Handles all events, and does the work that they make possible. A record that is sent on its own costs two
    /// calls: one sends it, and one handles the response. Between the calls, the timer and all other sources of events
    /// stay registered.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            let now = Instant::now();
            // Register before looking for records, so that the task is woken for any later ones.
            self.accumulator.wake_on_change(context.waker());
            self.receive(context, now);
            let remaining = self.take_ready(now);
            let wake = self.advance(&remaining, now);
            if remaining.is_over && self.routes.values().all(|(route, _)| route.queue.is_empty()) {
                return Poll::Ready(());
            }
            if !self.streams.has_new() && !self.identities.has_new() {
                ready!(self.poll_timer(wake, context));
            }
        }
    }

    /// Handles the events of the streams and of the cluster.
    fn receive(&mut self, context: &mut Context<'_>, now: Instant) {
        let mut events = std::mem::take(&mut self.events);
        self.streams.poll_events(context, &mut events);
        self.on_events(&mut events, now);
        self.events = events;
        if let Poll::Ready(answer) = self.identities.poll_answer(context) {
            self.on_identified(answer);
        }
        while let Poll::Ready(changes) = self.next_change.as_mut().poll(context) {
            self.next_change = Box::pin(next_change(changes));
            self.has_changes = true;
        }
    }

    /// Waits until `wake`, or forever if it is `None`. May return too early, because a timer that is set to an earlier
    /// time stays as it is: setting it again for each batch would cost more.
    fn poll_timer(&mut self, wake: Option<Instant>, context: &mut Context<'_>) -> Poll<()> {
        let Some(wake) = wake else { return Poll::Pending };
        if self.timer.is_elapsed() || wake < self.timer.deadline() {
            self.timer.as_mut().reset(wake);
        }
        self.timer.as_mut().poll(context)
    }

    /// Takes the batches that are ready from the accumulator, and fails all records whose delivery timeout has expired.
    fn take_ready(&mut self, now: Instant) -> Remaining {
        let mut finished: Vec<Finished> =
            self.routes.values_mut().flat_map(|(route, _)| route.queue.expire(now)).collect();
        let (mut ready, mut expired) = (std::mem::take(&mut self.ready), Vec::new());
        let room = |key: &PartitionKey| match self.routes.get(key) {
            Some((route, _)) => route.queue.room(),
            None => PRODUCER_WINDOW_BATCHES,
        };
        let remaining = self.accumulator.take_ready(now, room, &mut ready, &mut expired);
        let (identity, cluster) = (self.identities.current(), &self.cluster);
        for (key, batch) in ready.drain(..) {
            let (route, _) = self.routes.entry(key).or_insert_with_key(|key| {
                let (backoff, leader_backoff) = (cluster.config.backoff(), cluster.config.leader_backoff());
                let queue = PartitionQueue::new(identity, backoff, leader_backoff);
                (PartitionRoute::new(queue), cluster.leader_location(key))
            });
            route.queue.push(batch);
        }
        self.ready = ready;
        for batch in expired {
            let error = ClientError::delivery_timeout(batch.timeout(), false, self.status.last_error());
            finished.push((batch, Err(error)));
        }
        self.finish(finished);
        remaining
    }

    /// Does all the work that is currently possible. Returns the time at which to call this method again if no
    /// event occurs before then.
    fn advance(&mut self, remaining: &Remaining, now: Instant) -> Option<Instant> {
        self.drop_silent_streams(now);
        let turns = self.update_routes(now);
        self.send_ready(now);
        let wants_identity = self.wants_identity();
        if wants_identity {
            self.identities.want(now);
        }
        self.report_progress(remaining);
        let queues = self.routes.values().filter_map(|(route, _)| route.queue.next_wake(now)).min();
        let identifies = self.identities.next_wake().filter(|_| wants_identity);
        let streams = self.streams.next_wake(now, self.silence_max());
        // Skip wake-up times that have already passed. Any work due at such a time is either done or currently
        // blocked. Waking up for it again would cause a busy loop.
        let wakes = [remaining.wake, turns, queues, identifies, streams];
        wakes.into_iter().flatten().filter(|wake| *wake > now).min()
    }

    /// Updates the route of each partition that has batches to send, and ensures that the route's stream is
    /// open. Returns the time of the next update.
    fn update_routes(&mut self, now: Instant) -> Option<Instant> {
        let has_changes = std::mem::take(&mut self.has_changes);
        let (stall, mut any) = (self.cluster.config.stall_timeout, None);
        let mut wake: Option<Instant> = None;
        let mut looks = BTreeSet::new();
        for (key, (route, leader_location)) in &mut self.routes {
            if has_changes {
                *leader_location = self.cluster.leader_location(key);
            }
            if route.queue.is_empty() {
                continue;
            }
            let mut failing_for = None;
            if let LeaderLocation::At(leader) = &*leader_location {
                failing_for = self.streams.failing_for(leader, now);
                // Keep connecting to the leader even while another node forwards the batches. Once the
                // connection works, the batches go directly to the leader again. Ignore an invalid address,
                // because it is handled below.
                let _ = self.streams.open_if_needed(leader, now);
            }
            let any = any.get_or_insert_with(|| self.cluster.connections.current());
            let update = route.update(leader_location, failing_for, any, stall, now);
            if update.refresh {
                looks.insert(Arc::clone(&key.topic));
                // This node is not responding, so query another one for the leader.
                route.address().into_iter().for_each(|address| self.cluster.connections.switch_from(address));
            }
            wake = wake.into_iter().chain(update.wake).min();
            let Some(address) = route.address() else { continue };
            if update.moved {
                self.streams.retry_now(address, now);
            }
            if let Err(error) = self.streams.open_if_needed(address, now) {
                route.queue.note_error(&error);
                looks.insert(Arc::clone(&key.topic));
            }
        }
        for topic in looks {
            self.cluster.refresh_leaders(&topic);
        }
        wake
    }

    fn send_ready(&mut self, now: Instant) {
        let mut finished = Vec::new();
        let mut broken: BTreeSet<Arc<str>> = BTreeSet::new();
        let transaction = self.transaction.borrow().clone();
        for (key, (route, _)) in &mut self.routes {
            if let Some(handle) = &transaction {
                route.queue.join_transaction(handle.into());
            } else if route.queue.needs_identity() {
                match self.identities.current() {
                    Some(identity) if route.queue.takes_identity(identity) => {
                        route.queue.set_identity(identity)
                    }
                    // The partitions share a producer id until one of them has used up all epochs of that id.
                    _ => self.identities.discard(),
                }
            }
            let Some(address) = route.address().filter(|_| !route.is_switching()).cloned() else { continue };
            while let Some(stream) = self.streams.ready(&address) {
                let correlation = CorrelationId(self.next_correlation);
                let Some(to_send) = route.queue.next_to_send(now, correlation) else { break };
                self.next_correlation += 1;
                match requests::produce(
                    key,
                    correlation,
                    to_send,
                    transaction.as_ref(),
                    self.cluster.config.request_timeout,
                ) {
                    Ok(request) => {
                        let is_sent = stream.send(key, request, now);
                        route.on_sent(now);
                        if !is_sent {
                            broken.insert(address);
                            break;
                        }
                    }
                    Err(error) => finished.extend(route.queue.on_unsendable(correlation, error)),
                }
            }
        }
        if !finished.is_empty() {
            // The queue has room again, but no response will follow.
            self.accumulator.wake_sender();
        }
        self.finish(finished);
        for address in broken {
            self.on_stream_lost(&address, &stream_ended(&address));
        }
    }

    fn wants_identity(&self) -> bool {
        self.identities.current().is_none()
            && self.routes.values().any(|(route, _)| route.queue.needs_identity())
    }

    fn on_identified(&mut self, answer: Result<Identity, ClientError>) {
        match self.identities.take(answer) {
            Ok(()) => {}
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "cannot get a producer id; retrying");
                self.note_error(&error);
            }
            Err(error) => self.fail_everything(&error),
        }
    }

    fn note_error(&mut self, error: &ClientError) {
        for (route, _) in self.routes.values_mut() {
            route.queue.note_error(error);
        }
        self.status.note_error(error);
    }

    fn fail_everything(&mut self, error: &ClientError) {
        let mut finished: Vec<Finished> =
            self.routes.values_mut().flat_map(|(route, _)| route.queue.fail_all(error)).collect();
        finished.extend(self.accumulator.drain().into_iter().map(|batch| (batch, Err(error.clone()))));
        self.finish(finished);
    }

    fn finish(&mut self, finished: impl IntoIterator<Item = Finished>) {
        for (batch, outcome) in finished {
            self.status.count(&batch, &outcome);
            batch.complete(outcome);
        }
    }

    /// Notifies callers that are waiting for a flush about the batches that have finished.
    fn report_progress(&mut self, remaining: &Remaining) {
        if *self.done_below.borrow() >= remaining.flush_below {
            return;
        }
        let queued = self.routes.values().filter_map(|(route, _)| route.queue.oldest());
        let done_below = queued.fold(remaining.oldest, BatchNumber::min);
        self.done_below.send_if_modified(|done| {
            let is_news = done_below > *done;
            *done = done_below.max(*done);
            is_news
        });
    }
}

/// Waits for the next change of the cluster's metadata. Returns the receiver, to wait for the one after it.
async fn next_change(mut changes: watch::Receiver<u64>) -> watch::Receiver<u64> {
    // The responses of a busy node can use up the task's budget each time, but must not hide the change. The cluster
    // outlives the sender, so the channel never closes.
    let _ = unconstrained(changes.changed()).await;
    changes
}
