//! A consumer of a queue: what a client's task uses to receive messages. Its [`Session`] gets them from the queue, and its
//! settler reports their outcomes.

mod feed;
mod session;

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use highwater_broker::BrokerError;
use highwater_consumer_groups::MemberId;
use highwater_consumer_groups::share::{PartitionLog, ShareDelivery};
use highwater_gateway::convert::broker_error::shutting_down;
use highwater_records::Record;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::task::task_tracker::TaskTrackerToken;

pub(crate) use self::feed::Feed;
use self::session::Session;
use crate::coordinator_calls::CoordinatorCalls;
use crate::places::SharedPlaces;
use crate::queue_log::QueueLog;
use crate::settler::{Held, Outcomes};

/// Maximum number of batches that wait for the client. No more messages are read until the client has received one.
const BATCHES_WAITING_MAX: usize = 2;
/// Maximum number of messages that are passed to the client's task together.
pub(crate) const BATCH_MESSAGES_MAX: usize = 64;
/// Size at which a batch gets no further message, in bytes. Also limits the memory that waits for a slow client.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 10;

/// Options of a consumer.
#[derive(Debug, Clone)]
pub struct ConsumerOptions {
    /// Maximum number of messages that the client holds.
    pub capacity: u32,
    /// Limits this consumer together with others.
    pub shared_places: Arc<SharedPlaces>,
    /// Consumers with a higher priority receive messages first.
    pub priority: i32,
    /// Whether the consumer requires exclusive access to the queue.
    pub is_exclusive: bool,
    /// Whether the consumer takes only one message.
    pub takes_one: bool,
    /// Whether an auto-delete queue stays when this consumer leaves, although it was the last one.
    pub keeps_queue: bool,
    /// Whether the node requests messages before a fast client has places for them. Not in a queue with priorities, because
    /// a message with a higher priority may follow.
    pub reads_ahead: bool,
}

/// A message for a consumer. Only a [`Deliverer`](crate::Deliverer) can open it.
pub struct Message {
    pub(crate) record: Record,
    pub(crate) delivery: ShareDelivery,
    /// The log from which the record was read. `None` for a stream, whose messages are never needed again.
    pub(crate) log: Option<Arc<QueueLog>>,
    pub(crate) held: Held,
    /// Since when the consumer has had a place for it. `None` for a stream.
    pub(crate) awaited_since: Option<Instant>,
}

impl Message {
    /// Returns the size of the stored body.
    pub fn body_bytes(&self) -> usize {
        self.record.value.as_ref().map_or(0, |body| body.len())
    }
}

/// Messages that are passed to the client's task together. Passing each one on its own would cost a switch between tasks
/// and a write to the client's connection.
pub(crate) type Batch = Result<Vec<Message>, BrokerError>;

/// A consumer of a queue. It leaves the share group once it has been dropped and holds no more messages.
pub struct Consumer {
    id: Option<MemberId>,
    batches: mpsc::Receiver<Batch>,
    /// The rest of the current batch.
    messages: std::vec::IntoIter<Message>,
    capacity: watch::Sender<u32>,
    /// Whether the queue had messages for the consumer when it joined.
    has_messages: bool,
    /// Closed once the consumer has left its group.
    left: oneshot::Receiver<Infallible>,
    /// Receives a value if the consumer wants no more messages, but stays in its group for those that its client holds.
    idle: oneshot::Receiver<()>,
    _outcomes: Arc<Outcomes>,
}

impl Consumer {
    /// Joins the share group of a queue, and starts to receive messages. `ends` is the part of the log that the consumer
    /// knows. If the queue has priorities, the coordinator must know those of all messages in this part first.
    /// `membership` is dropped once the consumer has left the group. Cancel-safe: the messages return to the queue.
    pub(crate) async fn start(
        calls: CoordinatorCalls,
        log: Arc<QueueLog>,
        ends: PartitionLog,
        options: ConsumerOptions,
        id: MemberId,
        membership: TaskTrackerToken,
    ) -> Result<Self, BrokerError> {
        let (batches, received_batches) = mpsc::channel(BATCHES_WAITING_MAX);
        let (capacity, capacities) = watch::channel(options.capacity);
        let (mut session, settler, outcomes) =
            Session::new(calls, log, options, id.clone(), capacities, batches)?;
        let (joined, has_joined) = oneshot::channel();
        let (is_idle, idle) = oneshot::channel();
        let (is_member, left) = oneshot::channel();
        // The task joins, so that the consumer also leaves if its client goes away before the coordinator has answered.
        tokio::spawn(async move {
            let outcome = session.join(ends).await.map(|()| session.has_messages());
            let is_in_group = outcome.is_ok();
            // Ignore the error, which means that the client is gone.
            let _ = joined.send(outcome);
            if is_in_group {
                settler.run(tokio::spawn(session.run(is_idle))).await;
            }
            drop((membership, is_member));
        });
        let has_messages = has_joined.await.map_err(|_| shutting_down())??;
        Ok(Self {
            id: Some(id),
            batches: received_batches,
            messages: Vec::new().into_iter(),
            capacity,
            has_messages,
            left,
            idle,
            _outcomes: outcomes,
        })
    }

    /// Returns the consumer's id in its share group. A stream has no such group.
    pub fn id(&self) -> Option<&MemberId> {
        self.id.as_ref()
    }

    /// Returns whether the queue had messages for the consumer when it joined.
    pub(crate) fn has_messages(&self) -> bool {
        self.has_messages
    }

    /// Returns the next message. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted or has had no coordinator for a minute. The consumer then
    /// receives no more messages.
    pub async fn next(&mut self) -> Result<Message, BrokerError> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// Like [`Consumer::next`], for tasks with several consumers.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Message, BrokerError>> {
        loop {
            if let Some(message) = self.messages.next() {
                return Poll::Ready(Ok(message));
            }
            match ready!(self.batches.poll_recv(context)) {
                Some(Ok(batch)) => self.messages = batch.into_iter(),
                Some(Err(error)) => return Poll::Ready(Err(error)),
                None => return Poll::Ready(Err(shutting_down())),
            }
        }
    }

    /// Ends the consumer. Waits until the coordinator no longer counts it, and the messages that the client has not received
    /// are back in the queue. As long as the client holds messages, the consumer stays a member of its group.
    pub async fn leave(self) {
        let Self { batches, messages, capacity, left, idle, _outcomes: outcomes, .. } = self;
        let unseen = outcomes.unseen.clone();
        unseen.close();
        drop((batches, messages, capacity, outcomes));
        tokio::select! {
            // The error is the signal: nothing is ever sent.
            _ = left => {}
            Ok(()) = idle => unseen.wait().await,
        }
    }

    /// Changes the number of messages that the consumer may hold.
    pub fn set_capacity(&self, capacity: u32) {
        self.capacity.send_replace(capacity);
    }
}
