//! `TakeMessages`: a consumer of a queue in one stream. Each stream is served by one task.
//!
//! Invariant: each message that the client has received is held until the client reports its outcome or the stream ends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use highwater_consumer_groups::share::Outcome;
use highwater_gateway::convert::broker_error::{detail, shutting_down};
use highwater_gateway::convert::record_format::structured;
use highwater_gateway::{BrokerError, MessageLimit, to};
use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as RequestMessage;
use highwater_proto::v1::take_messages_response::Message as ResponseMessage;
use highwater_queues::api_messages::{add_error, content};
use highwater_queues::calls::broker_error;
use highwater_queues::message::{PublishedMessage, routing_key_of};
use highwater_queues::{
    Confirmation, Consumer, ConsumerOptions, Deliverer, Delivery, Held, Message, QueueGrant, QueueSession,
    Rejectable, consumer_timeout, return_delay,
};
use highwater_routing::Queue;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

use super::in_host;
use super::large_messages::{LargeMessages, Measured};
use super::leased_requests::LeasedRequests;
use crate::response_stream::{ResponseSender, StreamEnd};

/// Stream of one consumer.
pub(super) struct TakeSession<S> {
    pub(super) queues: QueueSession,
    pub(super) deliverer: Deliverer,
    pub(super) stopping: CancellationToken,
    /// Address of the client.
    pub(super) client: Option<SocketAddr>,
    pub(super) requests: LeasedRequests<S>,
    pub(super) responses: ResponseSender<v1::TakeMessagesResponse>,
}

/// Messages of one consumer.
struct Deliveries {
    grant: QueueGrant<to::Consume>,
    /// `None` if the client wanted a single message, or has half-closed the stream.
    consumer: Option<Consumer>,
    /// Whether the client wants no more messages. Those that still arrive return to the queue.
    is_stopped: bool,
    /// Notified when the settings of a queue may have changed.
    queue_changes: watch::Receiver<u64>,
    /// Messages that the client holds, by delivery id.
    held: BTreeMap<u64, Delivered>,
    last_id: u64,
    limit: MessageLimit,
    large: LargeMessages<Unsent>,
    /// Passed to the messages, to mark them as delivered.
    delivered: TaskTracker,
    /// Receives the result for each outcome.
    results: mpsc::UnboundedSender<(u64, bool)>,
    /// Number of outcomes without a result.
    unconfirmed: usize,
}

/// A message that counts no delivery if it is dropped.
struct Unsent {
    taken: v1::TakenMessage,
    delivered: Delivered,
}

struct Delivered {
    held: Held,
    /// `None` for a stream.
    rejectable: Option<Box<Rejectable>>,
    /// `None` until the message is sent, and if the queue has no consumer timeout.
    overdue_at: Option<Instant>,
}

impl<S> TakeSession<S>
where
    S: Stream<Item = Result<v1::TakeMessagesRequest, Status>> + Send + Unpin,
{
    /// Serves the stream until the client ends it.
    pub(super) async fn run(mut self) {
        let responses = self.responses.clone();
        let end = tokio::select! {
            end = self.serve() => end.err().unwrap_or(StreamEnd::Ok),
            () = responses.closed() => StreamEnd::ClientGone,
        };
        responses.end(end).await;
        // Ignore the error: the originals of these dead letters stay in their queue.
        let _ = self.deliverer.dead_letters.flush().await;
    }

    async fn serve(&mut self) -> Result<(), StreamEnd> {
        let (results, mut stored) = mpsc::unbounded_channel();
        let Some(mut deliveries) = self.start(results).await? else { return Ok(()) };
        let mut is_ended = false;
        while !is_ended || deliveries.unconfirmed > 0 {
            let is_paused = !self.deliverer.meter.is_ready();
            let (blocked_until, is_idle) = (deliveries.large.blocked_until(), deliveries.is_idle());
            self.requests.note_held(deliveries.held.len(), deliveries.overdue_at());
            tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Err(shutting_down().into()),
                Some(first) = stored.recv() => {
                    let mut answer = v1::StoredOutcomes::default();
                    let mut next = Some(first);
                    while let Some((id, is_stored)) = next {
                        let ids = if is_stored { &mut answer.delivery_ids } else { &mut answer.failed_ids };
                        ids.push(id);
                        deliveries.unconfirmed -= 1;
                        next = stored.try_recv().ok();
                    }
                    self.send(ResponseMessage::Stored(answer), 0).await?;
                }
                copied = self.deliverer.dead_letters.next() => {
                    copied.and_then(|copied| self.deliverer.dead_letters.on_published(copied))?;
                }
                request = self.requests.next(), if !is_ended => match request {
                    Some(Ok(request)) => self.on_request(&mut deliveries, request).await?,
                    Some(Err(broken)) => return Err(StreamEnd::Failed(broken)),
                    None => {
                        is_ended = true;
                        deliveries.consumer = None;
                        deliveries.release();
                    }
                },
                () = wait_until(blocked_until.filter(|_| !is_idle)), if blocked_until.is_some() => {
                    if let Some((unsent, measured)) = deliveries.large.unblock() {
                        self.hand_over(&mut deliveries, unsent, measured).await?;
                    }
                }
                message = next_message(&mut deliveries.consumer), if !is_paused && blocked_until.is_none() => {
                    let message = message?;
                    if !deliveries.is_stopped {
                        self.deliver(&mut deliveries, message).await?;
                    }
                }
                () = self.deliverer.meter.ready(), if is_paused => {}
            }
        }
        Ok(())
    }

    /// Reads the first message, and starts to consume. Returns `None` if the client wants a single message and there
    /// is none.
    async fn start(
        &mut self,
        results: mpsc::UnboundedSender<(u64, bool)>,
    ) -> Result<Option<Deliveries>, StreamEnd> {
        let start = match self.requests.next().await {
            Some(Ok(v1::TakeMessagesRequest { message: Some(RequestMessage::Start(start)) })) => start,
            Some(Ok(_)) => {
                return Err(StreamEnd::invalid_request("the first message of the stream must be 'start'"));
            }
            Some(Err(broken)) => return Err(StreamEnd::Failed(broken)),
            None => return Ok(None),
        };
        self.queues = in_host(self.queues.clone(), &start.virtual_host).await.map_err(StreamEnd::Failed)?;
        self.deliverer = self.queues.deliverer();
        let queues = self.queues.named(&start.client_id, self.client);
        let queue_changes = queues.watch();
        let grant = queues.find(to::Consume, &start.queue).await.map_err(broker_error)?;
        let consumer = match start.takes_one {
            true => None,
            false => {
                let capacity = start.capacity.max(1);
                let options = ConsumerOptions {
                    capacity,
                    shared_places: Arc::default(),
                    priority: 0,
                    is_exclusive: false,
                    takes_one: false,
                    keeps_queue: false,
                    reads_ahead: grant.queue().properties.options.priority_max.is_none(),
                };
                Some(queues.consume(&grant, options).await?)
            }
        };
        self.send_started(grant.queue()).await?;
        self.requests.set_lease(Duration::from_millis(start.lease_ms.into()));
        let limit = MessageLimit::of(start.max_message_bytes);
        let mut deliveries = Deliveries {
            grant,
            consumer,
            is_stopped: false,
            queue_changes,
            held: BTreeMap::new(),
            last_id: 0,
            limit,
            large: LargeMessages::new(limit),
            delivered: TaskTracker::new(),
            results,
            unconfirmed: 0,
        };
        while start.takes_one && deliveries.held.is_empty() {
            let taken = queues.take_one(&deliveries.grant).await?;
            let Some(message) = taken else { return Ok(None) };
            self.deliver(&mut deliveries, message).await?;
        }
        Ok(Some(deliveries))
    }

    /// Sends a message to the client, unless it has expired, was returned too often, or is too large for now.
    async fn deliver(&mut self, deliveries: &mut Deliveries, message: Message) -> Result<(), StreamEnd> {
        self.follow_queue_changes(deliveries).await?;
        // A client that takes a single message has not been waiting for it.
        let has_waited = deliveries.consumer.is_none();
        let opened = self.deliverer.open(&deliveries.grant, message, has_waited).await?;
        let Some(Delivery { record, returns, is_redelivered, held, rejectable, .. }) = opened else {
            return Ok(());
        };
        let record = structured(record);
        deliveries.last_id += 1;
        let delivery_id = deliveries.last_id;
        let (timestamp_ms, offset) = (record.timestamp_ms, record.offset.unwrap_or_default());
        let routing_key = routing_key_of(&record);
        let (body, headers) = content(record);
        let taken = v1::TakenMessage {
            delivery_id,
            body,
            headers,
            timestamp_ms,
            offset,
            returns,
            is_redelivered,
            routing_key,
        };
        let length = prost::Message::encoded_len(&taken);
        // The response adds a tag and a length.
        let measured = Measured { offset, bytes: 1 + prost::length_delimiter_len(length) + length, returns };
        let subject = || format!("the message at offset {offset} of queue '{}'", deliveries.grant.queue().name);
        if let Some(error) = deliveries.limit.refusal(measured.bytes, subject) {
            held.give_back(measured.backoff());
            return self.send(ResponseMessage::TooLarge(detail(error)), 0).await;
        }
        let unsent = Unsent { taken, delivered: Delivered { held, rejectable, overdue_at: None } };
        if deliveries.large.is_large(measured) && !deliveries.is_idle() {
            deliveries.large.hold_back(unsent, measured);
            return Ok(());
        }
        self.hand_over(deliveries, unsent, measured).await
    }

    /// Sends a message. From here on, it counts a delivery.
    async fn hand_over(
        &mut self,
        deliveries: &mut Deliveries,
        unsent: Unsent,
        measured: Measured,
    ) -> Result<(), StreamEnd> {
        let Unsent { taken, mut delivered } = unsent;
        // A large message may have waited for a long time.
        if delivered.held.is_stale() {
            return Ok(());
        }
        delivered.held.note_delivery(&deliveries.delivered);
        delivered.overdue_at =
            consumer_timeout(deliveries.grant.queue(), None).map(|timeout| Instant::now() + timeout);
        deliveries.held.insert(taken.delivery_id, delivered);
        deliveries.large.note_sent(taken.delivery_id, measured);
        self.requests.note_held(deliveries.held.len(), deliveries.overdue_at());
        self.send(ResponseMessage::Taken(taken), measured.bytes).await
    }

    /// Updates the settings of the queue, if they may have changed. Tells the client whether the queue keeps rejected
    /// messages now.
    async fn follow_queue_changes(&mut self, deliveries: &mut Deliveries) -> Result<(), StreamEnd> {
        if !deliveries.queue_changes.has_changed().unwrap_or_default() {
            return Ok(());
        }
        deliveries.queue_changes.mark_unchanged();
        let before = Arc::clone(deliveries.grant.queue());
        self.queues.refresh(&mut deliveries.grant);
        match has_dead_letters(deliveries.grant.queue()) == has_dead_letters(&before) {
            true => Ok(()),
            false => self.send_started(deliveries.grant.queue()).await,
        }
    }

    async fn send_started(&mut self, queue: &Queue) -> Result<(), StreamEnd> {
        let started = v1::TakeMessagesStarted { has_dead_letters: has_dead_letters(queue) };
        self.send(ResponseMessage::Started(started), 0).await
    }

    /// Handles a message from the client.
    async fn on_request(
        &mut self,
        deliveries: &mut Deliveries,
        request: v1::TakeMessagesRequest,
    ) -> Result<(), StreamEnd> {
        match request.message {
            Some(RequestMessage::Finish(v1::FinishMessages { delivery_ids })) => {
                for id in delivery_ids {
                    let (Delivered { held, .. }, confirmation) = deliveries.take(id)?;
                    held.acknowledged().settle_confirmed(Outcome::Finished, confirmation);
                }
            }
            Some(RequestMessage::Requeue(v1::RequeueMessages { delivery_ids, delay_ms })) => {
                let delay = return_delay::requested(delay_ms);
                for id in delivery_ids {
                    let (Delivered { held, .. }, confirmation) = deliveries.take(id)?;
                    held.settle_confirmed(Outcome::Returned { delay }, confirmation);
                }
            }
            Some(RequestMessage::Reject(v1::RejectMessages { delivery_ids, error })) => {
                for id in delivery_ids {
                    let (Delivered { held, rejectable, .. }, confirmation) = deliveries.take(id)?;
                    let Some(rejected) = rejectable else {
                        held.settle_confirmed(Outcome::Finished, confirmation);
                        continue;
                    };
                    let amend = |message: &mut PublishedMessage| add_error(message, &error);
                    self.deliverer.reject(&rejected, held, Some(confirmation), amend).await?;
                }
            }
            Some(RequestMessage::Stop(v1::StopMessages {})) => {
                deliveries.is_stopped = true;
                drop(deliveries.large.unblock());
                deliveries.consumer.iter().for_each(|consumer| consumer.set_capacity(0));
            }
            Some(RequestMessage::Start(_)) => {
                return Err(StreamEnd::invalid_request("only the first message of the stream may be 'start'"));
            }
            None => {
                return Err(StreamEnd::invalid_request(
                    "a message is empty or of a kind that this version does not know",
                ));
            }
        }
        Ok(())
    }

    /// The lease also runs while a frozen client keeps the message waiting.
    async fn send(&mut self, message: ResponseMessage, bytes: usize) -> Result<(), StreamEnd> {
        tokio::select! {
            biased;
            sent = self.responses.send(v1::TakeMessagesResponse { message: Some(message) }, bytes) => sent,
            end = self.requests.lost() => Err(StreamEnd::Failed(end)),
        }
    }
}

impl Deliveries {
    /// Removes a message that now has an outcome.
    fn take(&mut self, id: u64) -> Result<(Delivered, Confirmation), StreamEnd> {
        let Some(delivered) = self.held.remove(&id) else {
            let message = format!("delivery {id} does not exist or already has an outcome");
            return Err(StreamEnd::invalid_request(&message));
        };
        self.unconfirmed += 1;
        self.large.note_outcome(id);
        Ok((delivered, Confirmation { id, results: self.results.clone() }))
    }

    fn overdue_at(&self) -> Option<Instant> {
        self.held.first_key_value()?.1.overdue_at
    }

    /// Returns whether the client would lose nothing if the stream broke now.
    fn is_idle(&self) -> bool {
        self.held.is_empty() && self.unconfirmed == 0
    }

    /// Gives up all messages. Delays those that may have broken the stream, so that the next stream gets the others.
    fn release(&mut self) {
        drop(self.large.unblock());
        for (id, measured) in self.large.take_suspects() {
            let Some(Delivered { held, .. }) = self.held.remove(&id) else { continue };
            let (queue, Measured { offset, bytes, .. }) = (&self.grant.queue().name, measured);
            tracing::warn!(
                %queue, offset, bytes,
                "a consumer's stream ended on a message above gRPC's default limit; raise the consumer's limit, \
                 and set max_message_bytes"
            );
            held.give_back(measured.backoff());
        }
        self.held.clear();
    }
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        // The consumer goes first, because it would fill the places that become free.
        self.consumer = None;
        self.release();
    }
}

/// Returns at once without a time.
async fn wait_until(time: Option<Instant>) {
    if let Some(time) = time {
        sleep_until(time).await;
    }
}

/// Returns whether the queue keeps rejected messages.
fn has_dead_letters(queue: &Queue) -> bool {
    queue.properties.options.dead_letter_exchange.is_some()
}

/// Waits for the next message. Waits forever without a consumer. Cancel-safe.
async fn next_message(consumer: &mut Option<Consumer>) -> Result<Message, BrokerError> {
    match consumer {
        Some(consumer) => consumer.next().await,
        None => std::future::pending().await,
    }
}
