//! `Take`: joins the queue's share group, reads the messages that it is assigned, and exchanges its membership for
//! their leases.
//!
//! A message counts a delivery only if it is in a response for which the client was still waiting. Otherwise, `grant`
//! ends its lease as unseen.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, OutboundBudget};
use highwater_consumer_groups::MemberId;
use highwater_consumer_groups::share::{
    DeliveredRecords, LeaseAction, LeaseGrant, Outcome, ShareDelivery, ShareJoin, ShareSettle, ShareTake,
};
use highwater_gateway::convert::broker_error::shutting_down;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use highwater_types::limits::{GRPC_CLIENT_MESSAGE_BYTES, GRPC_MESSAGE_BYTES_MAX};
use highwater_types::{Backoff, ErrorCode, Offset};
use prost::Message as _;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::receipt::{Receipt, Secret};
use super::selection::Selection;
use super::{MESSAGES_MAX, WorkQueue, at_most, lease_time};
use crate::QueueSession;
use crate::leader_calls::Extent;
use crate::message::read_stored;
use crate::queue_log::QueueLog;
use crate::when_to_dead_letter::{Attempt, death_before_delivery};

/// Well below the time after which proxies cut a quiet call.
const WAIT_MS_DEFAULT: u32 = 5_000;
const WAIT_MS_MAX: u32 = 60_000;
/// Only a single message makes a response larger.
const RESPONSE_BYTES: usize = GRPC_CLIENT_MESSAGE_BYTES;
/// Each lease stores the name of its client.
const CLIENT_ID_BYTES_MAX: usize = 64;
/// The worker sends no heartbeats while it reads, so this is well below its session timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// The first retries are quick, because reading the priorities of new messages takes only milliseconds.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(2);
/// Time for which the log stays open after a call, so that the next one finds the records that were read ahead.
const LOG_LINGER: Duration = Duration::from_secs(1);

impl QueueSession {
    /// Leases the next messages of a queue. They count toward the client's quota, and toward `memory` while they are
    /// read. Cancel-safe: the messages return to the queue.
    pub fn take_leased(
        &self,
        request: v1::TakeRequest,
        client: Option<SocketAddr>,
        memory: OutboundBudget,
    ) -> BoxFuture<'_, Result<v1::TakeResponse, BrokerError>> {
        Box::pin(async move {
            let client_id = &request.client_id[..request.client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
            let queue = WorkQueue::find(self.named(client_id, client), &request.queue).await?;
            let wait_ms = at_most("wait_ms", request.wait_ms.unwrap_or(WAIT_MS_DEFAULT), WAIT_MS_MAX)?;
            let messages_max = at_most("max_messages", request.max_messages.max(1), MESSAGES_MAX)?;
            let extra_max =
                queue.extra_messages_max().min(request.extra_messages).min(MESSAGES_MAX - messages_max);
            let lease = lease_time(request.lease_ms)?;
            let bytes_max = match request.max_message_bytes {
                0 => RESPONSE_BYTES,
                bytes => GRPC_MESSAGE_BYTES_MAX.min(bytes as usize),
            };
            let wait_until = Instant::now() + Duration::from_millis(wait_ms.into());
            let mut meter = self.session.meter(Transfer::Consume);
            meter.ready().await;
            let (worker, abandoned) =
                (queue.queues.engine.draw_consumer_id(), self.engine.0.stopping.child_token());
            let _waiting = abandoned.clone().drop_guard();
            let take = Take {
                queue,
                worker,
                messages_max,
                extra_max,
                bytes_max,
                lease,
                wait_until,
                memory,
                abandoned,
                log: None,
                may_be_member: false,
            };
            // Its own task, which outlives a cancelled call and gives the messages back.
            let response = tokio::spawn(take.run()).await.map_err(|_| shutting_down())??;
            meter.count(response.encoded_len());
            Ok(response)
        })
    }
}

impl WorkQueue {
    /// Messages that wait at a worker would be ahead of later ones with a higher priority. Its crash costs each a return.
    fn extra_messages_max(&self) -> u32 {
        let options = &self.grant.queue().properties.options;
        let may_wait = options.priority_max.is_none() && options.delivery_limit.is_none_or(|limit| limit > 1);
        if may_wait && self.queues.broker.cluster().all_nodes_pipeline_calls() { MESSAGES_MAX } else { 0 }
    }
}

/// One call.
struct Take {
    queue: WorkQueue,
    worker: MemberId,
    messages_max: u32,
    /// Further messages, which will wait at the worker.
    extra_max: u32,
    bytes_max: usize,
    lease: Duration,
    wait_until: Instant,
    memory: OutboundBudget,
    /// Cancelled when the client gives up, or the node stops.
    abandoned: CancellationToken,
    log: Option<Arc<QueueLog>>,
    may_be_member: bool,
}

/// Messages that the coordinator has assigned to the worker.
#[derive(Default)]
struct Assigned {
    deliveries: Vec<ShareDelivery>,
    /// Whether they were in the queue before the worker waited for them.
    have_waited: bool,
}

impl Take {
    async fn run(mut self) -> Result<v1::TakeResponse, BrokerError> {
        let give_up_at = self.wait_until.max(Instant::now() + ELECTION_PATIENCE_LONG);
        let taken = loop {
            let taken = match self.attempt(give_up_at).await {
                // A new coordinator does not know the worker.
                Err(error) if error.code == ErrorCode::UnknownMember => Ok(None),
                taken => taken,
            };
            let may_go_on = Instant::now() < give_up_at && !self.abandoned.is_cancelled();
            match taken {
                Ok(None) if may_go_on => {}
                Err(error) if may_go_on && error.code.is_retriable() => sleep(RETRY_INTERVAL).await,
                taken => break taken.map(Option::unwrap_or_default),
            }
        };
        let has_left = taken.as_ref().is_ok_and(|response| !response.messages.is_empty());
        if self.may_be_member && !has_left {
            // Ignore the error: the session then expires, which costs no message a delivery either.
            let _ = self.queue.calls().leave(&self.queue.group, &self.worker, None).await;
        }
        let (log, stopping) = (self.log.take(), self.queue.queues.engine.0.stopping.clone());
        tokio::spawn(async move {
            stopping.run_until_cancelled(sleep(LOG_LINGER)).await;
            drop(log);
        });
        taken
    }

    /// Returns `None` if the worker was assigned only messages that it cannot have, such as expired ones.
    async fn attempt(&mut self, give_up_at: Instant) -> Result<Option<v1::TakeResponse>, BrokerError> {
        // While the log is open, it reports new messages to the coordinator.
        let log = self.queue.ask_leader(self.queue.queues.engine.log(&self.queue.topic)).await?;
        self.log = Some(Arc::clone(&log));
        let assigned = self.wait_for_assignment(&log, give_up_at).await?;
        if assigned.deliveries.is_empty() {
            let held_back = log.workers.held_back.load(Relaxed);
            return Ok(Some(v1::TakeResponse { held_back, ..Default::default() }));
        }
        // The client may have lost its right while it waited.
        self.queue.queues.check_found_queue(to::Consume, &self.queue.grant.found)?;
        let read_until = Instant::now() + READ_TIMEOUT;
        let admitted = timeout_at(read_until, self.memory.admit(self.bytes_max.min(RESPONSE_BYTES)));
        let reserved = admitted.await.map_err(|_| read_timed_out())?;
        let mut selection = Selection::new(reserved.bytes(), self.bytes_max);
        let secret = Secret::draw(&**self.queue.queues.broker.random());
        self.while_wanted(self.select(&log, &assigned, secret, read_until, &mut selection)).await?;
        let _memory = self.memory.count(selection.response.encoded_len());
        drop(reserved);
        self.settle_others(&mut selection).await?;
        let coordinator = self.queue.calls().coordinator_of(&self.queue.group).await?;
        let mut leased = self.grant(&selection.chosen, secret).await?;
        leased.sort_unstable();
        let mut response = v1::TakeResponse { coordinator: coordinator.0, ..selection.response };
        response.messages.retain(|message| leased.binary_search(&Offset(message.offset)).is_ok());
        let repeated = response.messages.iter().filter(|message| message.is_redelivered).count();
        let counters = self.queue.queues.engine.counters_of(self.queue.grant.queue());
        counters.count_delivered(response.messages.len(), repeated);
        Ok(Some(response).filter(|response| !response.messages.is_empty() || !response.errors.is_empty()))
    }

    async fn wait_for_assignment(
        &mut self,
        log: &QueueLog,
        give_up_at: Instant,
    ) -> Result<Assigned, BrokerError> {
        let turn = self.while_wanted(log.workers.wait_for_turn(self.wait_until).map(Ok)).await?;
        let Some(mut turn) = turn else { return Ok(Assigned::default()) };
        self.may_be_member = true;
        let deliveries = self.join(log, give_up_at).await?;
        if !deliveries.is_empty() {
            return Ok(Assigned { deliveries, have_waited: !turn.has_stood_in_line });
        }
        turn.begin_polling();
        Ok(Assigned { deliveries: self.while_wanted(self.wait()).await?, have_waited: false })
    }

    async fn while_wanted<T>(
        &self,
        work: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, BrokerError> {
        tokio::select! {
            biased;
            () = self.abandoned.cancelled() => Err(shutting_down()),
            done = work => done,
        }
    }

    /// Is never cancelled, because the request could then reach the coordinator after the worker has left.
    async fn join(&self, log: &QueueLog, give_up_at: Instant) -> Result<Vec<ShareDelivery>, BrokerError> {
        let WorkQueue { grant, group, .. } = &self.queue;
        // The open log learns of new messages only after their publishers have got the confirmation.
        let Extent { log: ends, blocked } = self.queue.find_extent().await?;
        log.workers.held_back.store(blocked, Relaxed);
        if grant.queue().properties.options.priority_max.is_some() {
            self.queue.calls().log_of_group_grew(group, ends).await?;
        }
        let request = ShareJoin {
            group: group.clone(),
            consumer: self.worker.clone(),
            capacity: self.messages_max + self.extra_max,
            priority: 0,
            is_exclusive: false,
            takes_one: false,
            keeps_queue: false,
            is_worker: true,
            logs: vec![ends],
            held: Vec::new(),
        };
        // All attempts wait for the priorities of the same messages. While others publish, there are always newer ones.
        let mut backoff =
            Backoff::new(RETRY_AFTER_MIN, RETRY_INTERVAL, Arc::clone(self.queue.queues.broker.random()));
        loop {
            let may_go_on = Instant::now() < give_up_at && !self.abandoned.is_cancelled();
            match self.queue.calls().join(request.clone()).await {
                Err(error) if may_go_on && error.code == ErrorCode::Unavailable => {
                    sleep(backoff.next_wait()).await
                }
                joined => return joined,
            }
        }
    }

    async fn wait(&self) -> Result<Vec<ShareDelivery>, BrokerError> {
        let (group, consumer) = (self.queue.group.clone(), self.worker.clone());
        let request = ShareTake {
            group,
            consumer,
            capacity: self.messages_max + self.extra_max,
            is_paused: false,
            received: 0,
        };
        let mut deliveries = Vec::new();
        while deliveries.is_empty() && Instant::now() < self.wait_until {
            // Another node counts whole milliseconds, and would not wait for a fraction of one.
            let wait = self.wait_until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
            deliveries =
                self.queue.calls().take(self.queue.topic.partition_id(), request.clone(), wait).await?;
        }
        Ok(deliveries)
    }

    /// Reads messages until the response is full or the time is over.
    async fn select(
        &self,
        log: &QueueLog,
        assigned: &Assigned,
        secret: Secret,
        until: Instant,
        selection: &mut Selection,
    ) -> Result<(), BrokerError> {
        let broker = &self.queue.queues.broker;
        let queue = broker.queues().refreshed(self.queue.grant.queue());
        // A message that crashes its worker would otherwise take the same innocent ones along each time.
        let fresh = assigned.deliveries.iter().take_while(|delivery| delivery.returns == 0).count();
        for &delivery in assigned.deliveries.iter().take(fresh.max(self.messages_max as usize)) {
            // Most records have been read ahead, and need no watch on the leader.
            let read = match log.find(&delivery) {
                Some(recent) => Ok(Ok(Some(recent))),
                None => timeout_at(until, self.queue.ask_leader(log.read(delivery))).await,
            };
            let record = match read {
                Ok(read) => read?,
                Err(_) if delivery == assigned.deliveries[0] => return Err(read_timed_out()),
                Err(_) => break,
            };
            let Some(record) = record else {
                selection.outcomes.push((delivery, Outcome::Finished));
                continue;
            };
            let properties = read_stored(&record, &queue.name).content.properties;
            let attempt = Attempt {
                returns: delivery.returns,
                has_waited: assigned.have_waited,
                now: broker.clock().now(),
            };
            let receipt = Receipt { topic: self.queue.topic.id, secret, offset: delivery.offset };
            match death_before_delivery(broker, &queue, &record, &properties, attempt) {
                Some(death) => selection.dead.push((delivery, death)),
                None => selection.add(&queue.name, delivery, record, receipt),
            }
            if selection.is_full {
                break;
            }
        }
        Ok(())
    }

    /// Stores the outcomes of the messages that are dead, deleted or too large.
    async fn settle_others(&self, selection: &mut Selection) -> Result<(), BrokerError> {
        let (rules, Selection { dead, outcomes, .. }) = (self.queue.rules()?, selection);
        if !dead.is_empty() {
            dead.sort_unstable_by_key(|(delivery, _)| delivery.offset);
            let deaths: Vec<_> = dead.iter().map(|(delivery, death)| (delivery.offset, *death)).collect();
            let stored = rules.store_dead_letters(&deaths).await;
            outcomes.extend(dead.iter().map(|(delivery, _)| *delivery).zip(stored));
        }
        if outcomes.is_empty() {
            return Ok(());
        }
        let (group, consumer) = (self.queue.group.clone(), self.worker.clone());
        let mut request = ShareSettle { group, consumer, outcomes: Vec::new(), deliveries: Vec::new() };
        for (ShareDelivery { partition, offset, epoch, .. }, outcome) in outcomes.drain(..) {
            request
                .outcomes
                .push((DeliveredRecords { partition, offsets: offset..offset.next(), epoch }, outcome));
        }
        self.queue.calls().settle(self.queue.topic.partition_id(), request).await
    }

    /// Leaves the group, and returns the messages that are leased.
    async fn grant(&self, chosen: &[ShareDelivery], secret: Secret) -> Result<Vec<Offset>, BrokerError> {
        let (calls, id) = (self.queue.calls(), secret.lease_id(self.queue.queues.rights().user()));
        let request = &LeaseGrant {
            group: self.queue.group.clone(),
            worker: self.worker.clone(),
            partition: self.queue.topic.partition_id(),
            records: chosen.iter().map(|delivery| (delivery.offset, delivery.epoch)).collect(),
            id,
            duration: self.lease,
        };
        let granted = calls.patiently(move || calls.grant_leases(request)).await;
        if granted.is_ok() && !self.abandoned.is_cancelled() {
            return granted;
        }
        let leases = chosen.iter().map(|delivery| (delivery.offset, id)).collect();
        let undo = &self.queue.lease_update(leases, LeaseAction::End(Outcome::Unseen));
        calls.patiently(move || calls.update_leases(undo)).await?;
        Err(granted.err().unwrap_or_else(shutting_down))
    }
}

fn read_timed_out() -> BrokerError {
    let message =
        "the next message was not read in time, because the queue has no leader or memory is short; try again";
    BrokerError::new(ErrorCode::Unavailable, message)
}
