//! Work queues: put messages, take them one by one, or call a function for each. Calls and events are built on them.

mod calls;
mod consumer;
mod event_bus;
mod held_message;
mod message;
mod replies;
mod take_stream;
mod worker;
mod writers;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::{
    self, DescribeQueueRequest, InitQueueWriterRequest, PutMessagesRequest, TakeMessagesStart,
};
use highwater_types::limits::GRPC_MESSAGE_BYTES_MAX;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;
use crate::group::CoordinatorClient;

use take_stream::TakeStream;

pub use calls::Reply;
pub use consumer::QueueConsumer;
pub use event_bus::EventBus;
pub use held_message::HeldMessage;
pub use message::{NewMessage, QueueMessage};
pub(crate) use replies::Replies;
pub use worker::{MessageHandler, QueueWorker, QueueWorkerConfig};
pub(crate) use writers::Writers;

/// A work queue, created by [`crate::Client::queue`]. Cheap to clone.
///
/// Each message goes to one consumer, and stays in the queue until a consumer has finished it. A message is delivered
/// again if its consumer returns it, fails or disappears, so make the work idempotent.
///
/// [`crate::Admin::create_queue`] creates a queue.
#[derive(Debug, Clone)]
pub struct Queue {
    cluster: Arc<Cluster>,
    name: Arc<str>,
    last_error: Arc<Mutex<Option<ClientError>>>,
}

impl Queue {
    pub(crate) fn new(cluster: Arc<Cluster>, name: &str) -> Self {
        Self { cluster, name: name.into(), last_error: Arc::default() }
    }

    /// Returns the name of the queue.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Puts a message into the queue. When this method returns, the message is durable on a majority of replicas.
    ///
    /// If a response is lost, the client sends the message again, and the queue stores it once. Below feature level 20,
    /// it can then be in the queue twice. Not cancel-safe: if the future is dropped, the message may still be put.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or if the cluster rejects the message or is unreachable.
    pub async fn put(&self, message: impl Into<NewMessage>) -> Result<(), ClientError> {
        self.put_all([message]).await
    }

    /// Puts a message into the queue that consumers can receive only after `delay`, at most ten years later. Until then,
    /// [`Queue::len`] does not count it. When this method returns, the message is durable on a majority of replicas.
    /// Otherwise, works like [`Queue::put`].
    ///
    /// # Errors
    /// Returns the same errors as [`Queue::put`].
    pub async fn put_delayed(
        &self,
        message: impl Into<NewMessage>,
        delay: Duration,
    ) -> Result<(), ClientError> {
        self.put_all_delayed([message], delay).await
    }

    /// Puts several messages into the queue with one request: either all of them or none. Together, they must fit into
    /// a batch, which has at most 16 MiB. Otherwise, works like [`Queue::put`].
    ///
    /// # Errors
    /// Returns the same errors as [`Queue::put`].
    pub async fn put_all(
        &self,
        messages: impl IntoIterator<Item = impl Into<NewMessage>>,
    ) -> Result<(), ClientError> {
        self.put_all_delayed(messages, Duration::ZERO).await
    }

    /// Like [`Queue::put_all`], for messages that consumers can receive only after `delay`. See [`Queue::put_delayed`].
    ///
    /// # Errors
    /// Returns the same errors as [`Queue::put`].
    pub async fn put_all_delayed(
        &self,
        messages: impl IntoIterator<Item = impl Into<NewMessage>>,
        delay: Duration,
    ) -> Result<(), ClientError> {
        let messages: Vec<_> = messages.into_iter().map(|message| message.into().into_proto()).collect();
        if messages.is_empty() {
            return Ok(());
        }
        // Rounded up, so that the messages never come too early.
        let delay_ms = u64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let request = PutMessagesRequest {
            queue: self.name.to_string(),
            messages,
            delay_ms,
            virtual_host: self.cluster.virtual_host.clone(),
            token: 0,
        };
        let put = self.put_once(request).await;
        *self.last_error.lock() = None;
        put
    }

    /// Gives a request a token, and repeats it until it succeeds, fails permanently or times out.
    async fn put_once(&self, mut request: PutMessagesRequest) -> Result<(), ClientError> {
        let deadline = Instant::now() + self.cluster.config.request_timeout;
        let client = CoordinatorClient::new(Arc::clone(&self.cluster));
        let on_retry = |error| *self.last_error.lock() = Some(error);
        let init = |server: Server| {
            let (queue, virtual_host) = (self.name.to_string(), self.cluster.virtual_host.clone());
            async move { server.queues().init_queue_writer(InitQueueWriterRequest { queue, virtual_host }).await }
        };
        let first = async {
            let token = client.send_until(deadline, 0, init, on_retry).await?.token;
            self.cluster.learn_nodes().await;
            Ok(token)
        };
        request.token = self.cluster.writers.take(&self.name, first).await?;
        let put = |server: Server| {
            let request = request.clone();
            async move { server.queues().put_messages(request).await }
        };
        self.cluster
            .writers
            .keep(client.send_until(deadline, request.encoded_len(), put, on_retry).await?.token);
        Ok(())
    }

    /// Returns the error because of which messages are being put again, for example a full disk. Returns `None` once a
    /// call that puts messages has ended. Clones share this state.
    pub fn last_error(&self) -> Option<ClientError> {
        self.last_error.lock().clone()
    }

    /// Takes a message if there is one, without waiting for new ones. The message stays in the queue until
    /// [`HeldMessage::finish`] is called. If the result or the future is dropped, the message returns to the queue.
    ///
    /// To process many messages, use [`Queue::work`] or [`Queue::consumer`], which are much faster.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or if the cluster rejects the request or is unreachable.
    pub async fn get(&self) -> Result<Option<HeldMessage>, ClientError> {
        let deadline = Instant::now() + self.cluster.config.request_timeout;
        let mut backoff = self.cluster.config.leader_backoff();
        loop {
            let taken = match TakeStream::open(&self.cluster, self.start(1, true)).await {
                Ok(mut stream) => match stream.next().await {
                    Some(message) => Ok(Some(message)),
                    None => stream.ended().await.map(|()| None),
                },
                Err(error) => Err(error),
            };
            let retry_at = Instant::now() + backoff.next_wait();
            match taken {
                Err(error) if error.is_retriable() && retry_at < deadline => {
                    tokio::time::sleep_until(retry_at).await;
                }
                taken => return taken,
            }
        }
    }

    /// Returns the number of messages in the queue, including those that consumers hold. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or if the cluster is unreachable.
    pub async fn len(&self) -> Result<u64, ClientError> {
        let queue = self.measure().await?;
        Ok(queue.waiting + queue.held)
    }

    async fn measure(&self) -> Result<v1::Queue, ClientError> {
        let request = DescribeQueueRequest {
            name: self.name.to_string(),
            include_messages: false,
            virtual_host: self.cluster.virtual_host.clone(),
        };
        let call = |server: Server| {
            let request = request.clone();
            async move {
                let described = server.queues().describe_queue(request).await?;
                match described.get_ref().queue.as_ref().and_then(|queue| queue.error.clone()) {
                    Some(error) => Err(error.into_status()),
                    None => Ok(described),
                }
            }
        };
        Ok(call_queue(&self.cluster, call).await?.queue.unwrap_or_default())
    }

    /// Returns whether the queue has no messages, not even behind an open transaction, where `len` does not count
    /// them. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`Queue::len`].
    pub async fn is_empty(&self) -> Result<bool, ClientError> {
        let queue = self.measure().await?;
        Ok(queue.waiting + queue.held + queue.blocked == 0)
    }

    /// Creates a consumer that holds at most `capacity` messages at a time, at least 1. It connects with the first call
    /// to [`QueueConsumer::next`].
    pub fn consumer(&self, capacity: u32) -> QueueConsumer {
        QueueConsumer::new(self.clone(), capacity)
    }

    /// Calls `handler` for each message, with the default [`QueueWorkerConfig`]. The worker starts immediately and runs
    /// in the background. Must be called within a Tokio runtime.
    pub fn work(&self, handler: impl MessageHandler) -> QueueWorker {
        QueueWorker::start(self, QueueWorkerConfig::default(), Arc::new(handler))
    }

    /// Like [`Queue::work`], with custom settings.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid.
    pub fn work_with(
        &self,
        config: QueueWorkerConfig,
        handler: impl MessageHandler,
    ) -> Result<QueueWorker, ClientError> {
        config.check()?;
        Ok(QueueWorker::start(self, config, Arc::new(handler)))
    }

    /// Returns the first message of a stream.
    fn start(&self, capacity: u32, takes_one: bool) -> TakeMessagesStart {
        TakeMessagesStart {
            queue: self.name.to_string(),
            capacity,
            takes_one,
            client_id: client_id(),
            max_message_bytes: GRPC_MESSAGE_BYTES_MAX as u32,
            lease_ms: 0,
            virtual_host: self.cluster.virtual_host.clone(),
        }
    }
}

/// Returns the name under which the cluster shows the consumers of this process.
fn client_id() -> String {
    format!("{}-{}", program(), std::process::id())
}

/// Returns the name of this program.
fn program() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the name of a virtual host for requests, once a node has confirmed that the host exists.
pub(crate) async fn checked_host(cluster: &Arc<Cluster>, name: &str) -> Result<String, ClientError> {
    if matches!(name, "" | "/") {
        return Ok(String::new());
    }
    let call = |server: Server| async move {
        // No name is this long, so the node counts no queue.
        let name_prefix = "-".repeat(usize::from(u8::MAX) + 1);
        let request =
            v1::ListQueuesRequest { virtual_host: name.to_owned(), name_prefix, ..Default::default() };
        server.queues().list_queues(request).await
    };
    Ok(call_queue(cluster, call).await?.virtual_host)
}

/// Makes a call to any node, and repeats it until it succeeds, fails permanently or times out. Only for calls that are
/// safe to repeat.
pub(crate) async fn call_queue<T, F>(
    cluster: &Arc<Cluster>,
    call: impl Fn(Server) -> F,
) -> Result<T, ClientError>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let deadline = Instant::now() + cluster.config.request_timeout;
    let previous = parking_lot::Mutex::new(None);
    let calls = CoordinatorClient::new(Arc::clone(cluster));
    let outcome = calls.send_until(deadline, 0, call, |error| *previous.lock() = Some(error)).await;
    outcome.map_err(|last| match (last, previous.into_inner()) {
        // The deadline has cut the last attempt short, but the one before it has learnt what the cluster waits for.
        (ClientError::Connection { .. }, Some(refusal @ ClientError::Api(_))) => refusal,
        (last, _) => last,
    })
}
