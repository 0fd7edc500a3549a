//! An event bus: programs emit events, and others handle them. Each handler has a queue that gets a copy of each event, so a
//! handler misses no event while its program restarts or is busy.

use std::sync::Arc;
use std::time::Duration;

use highwater_group_member::new_member_id_for;
use highwater_proto::v1::{
    CreateQueueRequest, DeleteQueueRequest, PublishMessagesRequest, SubscribeQueueRequest,
};
use highwater_types::ErrorCode;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::message::NewMessage;
use super::worker::{MessageHandler, QueueWorker, QueueWorkerConfig};
use super::{Queue, call_queue, program};
use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;
use crate::group::CoordinatorClient;

/// Time for which the events of a program are kept while it is not connected.
const KEPT_FOR: Duration = Duration::from_secs(5 * 60);

/// An event bus, created by [`crate::Client::event_bus`]. Cheap to clone.
///
/// Events have names such as `order.paid`. Handlers receive the events whose names match a pattern: `*` stands for one word,
/// and `#` for any number of words.
///
/// For RabbitMQ's clients, the bus is an exchange of type `topic`, and the name of an event is its routing key. They can emit
/// and handle events as well.
#[derive(Debug, Clone)]
pub struct EventBus {
    cluster: Arc<Cluster>,
    name: Arc<str>,
}

impl EventBus {
    pub(crate) fn new(cluster: Arc<Cluster>, name: &str) -> Self {
        Self { cluster, name: name.into() }
    }

    /// Returns the name of the bus.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Emits an event. When this method returns, it is durable for all its handlers. Returns the number of handlers. Shared
    /// handlers count once.
    ///
    /// If a response is lost, the client emits the event again, so handlers can receive it twice. Not cancel-safe: if the
    /// future is dropped, the event may still be emitted.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the event or is unreachable.
    pub async fn emit(&self, event: &str, message: impl Into<NewMessage>) -> Result<u32, ClientError> {
        let request = PublishMessagesRequest {
            exchange: self.name.to_string(),
            routing_key: event.to_owned(),
            messages: vec![message.into().into_proto()],
            virtual_host: self.cluster.virtual_host.clone(),
        };
        let bytes = request.encoded_len();
        let call = |server: Server| {
            let request = request.clone();
            async move { server.queues().publish_messages(request).await }
        };
        let deadline = Instant::now() + self.cluster.config.request_timeout;
        let client = CoordinatorClient::new(Arc::clone(&self.cluster));
        client.send_until(deadline, bytes, call, |_| {}).await.map(|published| published.queues)
    }

    /// Calls `handler` for each event that matches `events` and is emitted after this method has returned. Every program that
    /// calls this method gets each event. In a cluster, the other nodes know the handler a few milliseconds later. It misses
    /// events that are emitted through them before.
    ///
    /// The handler runs in the background until the result is stopped or dropped. If it fails, the event is delivered again,
    /// as with [`Queue::work`]. If the program is cut off for more than five minutes, it misses events.
    ///
    /// # Errors
    /// Returns an error if the cluster rejects the handler or is unreachable.
    pub async fn on(&self, events: &str, handler: impl MessageHandler) -> Result<QueueWorker, ClientError> {
        let id = new_member_id_for(&program(), &*self.cluster.config.random);
        self.start(&id, Some(KEPT_FOR), events, handler).await
    }

    /// Like [`EventBus::on`], but all programs that use the same `name` share the events: each event goes to one of them.
    /// While none of them is running, the events wait.
    ///
    /// The events are in the queue `BUS.NAME`. To stop collecting them, delete this queue. If the programs use different
    /// patterns, the latest one applies.
    ///
    /// # Errors
    /// Returns the same errors as [`EventBus::on`].
    pub async fn on_shared(
        &self,
        name: &str,
        events: &str,
        handler: impl MessageHandler,
    ) -> Result<QueueWorker, ClientError> {
        self.start(name, None, events, handler).await
    }

    async fn start(
        &self,
        name: &str,
        expires: Option<Duration>,
        events: &str,
        handler: impl MessageHandler,
    ) -> Result<QueueWorker, ClientError> {
        let queue = Queue::new(Arc::clone(&self.cluster), &format!("{}.{name}", self.name));
        let subscription = Subscription { bus: self.clone(), queue, events: events.to_owned(), expires };
        subscription.begin().await?;
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(subscription.run(Arc::new(handler), stopped));
        Ok(QueueWorker::of_task(stop, task))
    }
}

/// A handler's subscription, with the queue that contains its events.
struct Subscription {
    bus: EventBus,
    queue: Queue,
    /// Pattern for the names of the events.
    events: String,
    /// Time after which the queue is deleted if the program does not use it. `None` for a shared queue.
    expires: Option<Duration>,
}

impl Subscription {
    /// Subscribes the queue to the events. Creates it if it does not exist.
    async fn begin(&self) -> Result<(), ClientError> {
        match self.subscribe().await {
            Err(error) if is_missing(&error) => {
                let expires_ms = self.expires.map(|expires| expires.as_millis() as u64);
                let name = self.queue.name().to_owned();
                let request = CreateQueueRequest {
                    name,
                    expires_ms,
                    virtual_host: self.bus.cluster.virtual_host.clone(),
                    ..CreateQueueRequest::default()
                };
                let call = |server: Server| {
                    let request = request.clone();
                    async move { server.queues().create_queue(request).await }
                };
                call_queue(&self.bus.cluster, call).await?;
                self.subscribe().await
            }
            subscribed => subscribed,
        }
    }

    async fn subscribe(&self) -> Result<(), ClientError> {
        let request = SubscribeQueueRequest {
            queue: self.queue.name().to_owned(),
            exchange: self.bus.name.to_string(),
            routing_keys: vec![self.events.clone()],
            virtual_host: self.bus.cluster.virtual_host.clone(),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.queues().subscribe_queue(request).await }
        };
        call_queue(&self.bus.cluster, call).await.map(drop)
    }

    /// Handles events until the handler is stopped or fails.
    async fn run<H: MessageHandler>(
        self,
        handler: Arc<H>,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<(), ClientError> {
        loop {
            let config = QueueWorkerConfig::default();
            let mut worker = QueueWorker::start(&self.queue, config, Arc::clone(&handler));
            let ended = tokio::select! {
                _ = &mut stopped => {
                    let ended = worker.stop().await;
                    return if self.expires.is_some() { ended.and(self.delete().await) } else { ended };
                }
                ended = worker.wait() => ended,
            };
            match ended {
                // The program was cut off for so long that its queue was deleted.
                Err(error) if is_missing(&error) && self.expires.is_some() => tokio::select! {
                    _ = &mut stopped => return Ok(()),
                    begun = self.begin_again() => begun?,
                },
                ended => return ended,
            }
        }
    }

    /// Subscribes again, and retries for as long as it takes.
    async fn begin_again(&self) -> Result<(), ClientError> {
        let mut backoff = self.bus.cluster.config.backoff();
        loop {
            match self.begin().await {
                Err(error) if error.is_retriable() => tokio::time::sleep(backoff.next_wait()).await,
                begun => return begun,
            }
        }
    }

    /// Deletes the queue, because nobody else uses it.
    async fn delete(&self) -> Result<(), ClientError> {
        let request = DeleteQueueRequest {
            name: self.queue.name().to_owned(),
            virtual_host: self.bus.cluster.virtual_host.clone(),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.queues().delete_queue(request).await }
        };
        match call_queue(&self.bus.cluster, call).await {
            Err(error) if is_missing(&error) => Ok(()),
            deleted => deleted.map(drop),
        }
    }
}

fn is_missing(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::UnknownQueue)
}
