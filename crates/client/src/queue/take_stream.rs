//! One `TakeMessages` stream: receives messages, reports their outcomes, and waits until these are stored.
//!
//! Invariant: the stream stays open as long as any of its messages has no outcome.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::take_messages_request::Message as Request;
use highwater_proto::v1::take_messages_response::Message as Answer;
use highwater_proto::v1::{StopMessages, TakeMessagesRequest, TakeMessagesResponse, TakeMessagesStart};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::held_message::HeldMessage;
use super::message::QueueMessage;
use crate::cluster::Cluster;
use crate::connections::{no_answer, response_within, stream_ended};
use crate::error::ClientError;

/// Maximum time that a node may take to answer the first message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A stream of messages from a queue.
#[derive(Debug)]
pub(super) struct TakeStream {
    messages: mpsc::UnboundedReceiver<HeldMessage>,
    outcomes: Outcomes,
    reader: JoinHandle<Result<(), ClientError>>,
}

/// Reports the outcomes of a stream's messages. The client half-closes the stream when all clones are dropped.
#[derive(Debug, Clone)]
pub(super) struct Outcomes {
    requests: mpsc::UnboundedSender<TakeMessagesRequest>,
    unconfirmed: Unconfirmed,
}

/// Outcomes that are not confirmed yet, by delivery id. `None` once the stream has ended.
type Unconfirmed = Arc<Mutex<Option<BTreeMap<u64, oneshot::Sender<bool>>>>>;

impl TakeStream {
    /// Opens a stream to the current server. If this fails, the next attempt uses another server.
    pub(super) async fn open(cluster: &Arc<Cluster>, start: TakeMessagesStart) -> Result<Self, ClientError> {
        let connections = &cluster.connections;
        let address = connections.current();
        let opened = Self::open_at(cluster, &address, start).await;
        match &opened {
            Err(ClientError::Connection { .. }) => connections.mark_failed(&address),
            Err(error) if error.is_retriable() => connections.switch_from(&address),
            Err(_) => {}
            Ok(_) => cluster.learn_nodes().await,
        }
        opened
    }

    async fn open_at(
        cluster: &Arc<Cluster>,
        address: &Arc<str>,
        start: TakeMessagesStart,
    ) -> Result<Self, ClientError> {
        let mut client = cluster.connections.server(address)?.queues();
        let (requests, outgoing) = mpsc::unbounded_channel();
        let outcomes = Outcomes { requests, unconfirmed: Arc::new(Mutex::new(Some(BTreeMap::new()))) };
        outcomes.send(Request::Start(start));
        let within = OPEN_TIMEOUT.min(cluster.config.request_timeout);
        let opened = client.take_messages(UnboundedReceiverStream::new(outgoing));
        let mut answers = response_within(within, address, opened).await?;
        let first = timeout(within, answers.message()).await.map_err(|_| no_answer(address, within))?;
        let first = first.map_err(|status| ClientError::from_status(&status, address))?;
        let has_dead_letters = match first.ok_or_else(|| stream_ended(address))?.message {
            Some(Answer::Started(started)) => started.has_dead_letters,
            _ => return Err(cluster.protocol("a stream of messages that does not begin with 'started'")),
        };
        let (sender, messages) = mpsc::unbounded_channel();
        let reader = Reader {
            answers,
            address: Arc::clone(address),
            has_dead_letters,
            messages: sender,
            requests: outcomes.requests.downgrade(),
            unconfirmed: Arc::clone(&outcomes.unconfirmed),
        };
        Ok(Self { messages, outcomes, reader: tokio::spawn(reader.run()) })
    }

    /// Returns the next message, or `None` if the stream has ended. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<HeldMessage> {
        self.messages.recv().await
    }

    pub(super) fn has_ended(&self) -> bool {
        self.messages.is_closed()
    }

    /// Waits until the stream has ended, and returns the reason. Cancel-safe. Must not be called again after it has
    /// returned.
    pub(super) async fn ended(&mut self) -> Result<(), ClientError> {
        (&mut self.reader).await.unwrap_or(Err(ClientError::Closed))
    }

    /// Takes no more messages, waits until all received messages have a stored outcome, and ends the stream.
    pub(super) async fn close(self) -> Result<(), ClientError> {
        let Self { mut messages, outcomes, reader } = self;
        outcomes.send(Request::Stop(StopMessages {}));
        drop(outcomes);
        // Dropping the messages that were not processed returns them to the queue.
        while let Some(message) = messages.recv().await {
            drop(message);
        }
        reader.await.unwrap_or(Err(ClientError::Closed))
    }
}

impl Outcomes {
    /// Sends a message to the node. Does nothing if the stream has ended.
    pub(super) fn send(&self, message: Request) {
        // Ignore the error: once the stream has ended, the node has returned the messages to the queue.
        let _ = self.requests.send(TakeMessagesRequest { message: Some(message) });
    }

    /// Reports the outcome of a message, and waits until it is stored.
    pub(super) async fn report(self, id: u64, outcome: Request) -> Result<(), ClientError> {
        let (confirm, confirmed) = oneshot::channel();
        match &mut *self.unconfirmed.lock() {
            Some(unconfirmed) => drop(unconfirmed.insert(id, confirm)),
            None => return Err(ClientError::MessageOutcomeUnknown),
        }
        self.send(outcome);
        // When the stream ends, `confirm` is dropped, which ends the wait with an error.
        match confirmed.await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(ClientError::MessageOutcomeUnknown),
        }
    }
}

/// Reads the answers of a stream.
struct Reader {
    answers: Streaming<TakeMessagesResponse>,
    address: Arc<str>,
    has_dead_letters: bool,
    messages: mpsc::UnboundedSender<HeldMessage>,
    /// Weak, so that the reader does not keep the stream open.
    requests: mpsc::WeakUnboundedSender<TakeMessagesRequest>,
    unconfirmed: Unconfirmed,
}

impl Reader {
    async fn run(mut self) -> Result<(), ClientError> {
        let ended = loop {
            match self.answers.message().await {
                Ok(Some(answer)) => self.on_answer(answer),
                Ok(None) => break Ok(()),
                Err(status) => break Err(ClientError::from_status(&status, &self.address)),
            }
        };
        *self.unconfirmed.lock() = None;
        ended
    }

    fn on_answer(&mut self, answer: TakeMessagesResponse) {
        match answer.message {
            Some(Answer::Taken(taken)) => {
                // Without a sender, the client has closed the stream, and the node returns the message to the queue.
                let Some(requests) = self.requests.upgrade() else { return };
                let outcomes = Outcomes { requests, unconfirmed: Arc::clone(&self.unconfirmed) };
                let (id, message) = (taken.delivery_id, QueueMessage::from_proto(taken));
                let held = HeldMessage::new(message, id, self.has_dead_letters, outcomes);
                // If the receiver is gone, the message is dropped, which returns it to the queue.
                let _ = self.messages.send(held);
            }
            Some(Answer::TooLarge(error)) => tracing::warn!(error = %error.message, "a message was skipped"),
            Some(Answer::Stored(stored)) => {
                let mut unconfirmed = self.unconfirmed.lock();
                let Some(unconfirmed) = &mut *unconfirmed else { return };
                let stored_ids = stored.delivery_ids.into_iter().map(|id| (id, true));
                for (id, is_stored) in stored_ids.chain(stored.failed_ids.into_iter().map(|id| (id, false))) {
                    if let Some(confirm) = unconfirmed.remove(&id) {
                        // Ignore the error, which means that nobody waits for the outcome.
                        let _ = confirm.send(is_stored);
                    }
                }
            }
            Some(Answer::Started(started)) => self.has_dead_letters = started.has_dead_letters,
            None => {}
        }
    }
}
