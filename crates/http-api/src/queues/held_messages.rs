//! Holds a taken message from one request to the next. Each message has a `TakeMessages` stream within the node. When
//! that stream is dropped, the message returns to its queue, like that of any consumer that disconnects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1;
use highwater_proto::v1::take_messages_request::Message as Request;
use highwater_proto::v1::take_messages_response::Message as Event;
use highwater_types::ErrorCode;
use http::StatusCode;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::caller::Caller;
use crate::failure::Failure;

/// The buffers of a stream, apart from its message.
const STREAM_BYTES: usize = 48 << 10;
/// As long as a produce request waits for a majority.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);

/// The messages that this node's HTTP clients hold.
#[derive(Default)]
pub(crate) struct HeldMessages(Arc<Mutex<Receipts>>);

#[derive(Default)]
struct Receipts {
    held: BTreeMap<String, Held>,
    /// The sum of all `Held::bytes`.
    bytes: usize,
}

pub(super) struct Held {
    queue: String,
    user: Option<String>,
    consumer: Consumer,
    delivery_id: u64,
    bytes: usize,
    _expiry: AbortOnDropHandle<()>,
}

struct Consumer {
    requests: mpsc::UnboundedSender<v1::TakeMessagesRequest>,
    events: Streaming<v1::TakeMessagesResponse>,
}

impl HeldMessages {
    /// Returns the next message of a queue and its receipt.
    pub(super) async fn take(
        &self,
        caller: &Caller,
        queue: String,
        wait: Duration,
        hold: Duration,
    ) -> Result<Option<(String, v1::TakenMessage)>, Failure> {
        if self.0.lock().bytes >= caller.api.held_bytes_max {
            return Err(Failure::new(
                ErrorCode::Throttled,
                "the HTTP clients of this node hold too many messages: acknowledge some first",
            ));
        }
        // This comes first even if the client would wait, so that a short wait cannot hide a message or an error.
        let mut taken = Consumer::take(caller, &queue, true).await?;
        if taken.is_none() && !wait.is_zero() {
            taken = timeout(wait, Consumer::take(caller, &queue, false)).await.unwrap_or(Ok(None))?;
        }
        let Some((consumer, message)) = taken else { return Ok(None) };
        let random = caller.api.gateway.random();
        let receipt = format!("{}-{:016x}{:016x}", node_of(caller), random.next_u64(), random.next_u64());
        // The lock keeps the expiry from running before the message is registered.
        let mut receipts = self.0.lock();
        let (all, expiring, stopping) = (Arc::clone(&self.0), receipt.clone(), caller.api.stopping.clone());
        let _expiry = AbortOnDropHandle::new(tokio::spawn(async move {
            let _ = timeout(hold, stopping.cancelled()).await;
            all.lock().remove(&expiring);
        }));
        let (user, bytes) = (caller.rights.user().map(str::to_owned), STREAM_BYTES + message.encoded_len());
        receipts.bytes += bytes;
        receipts.held.insert(
            receipt.clone(),
            Held { queue, user, consumer, delivery_id: message.delivery_id, bytes, _expiry },
        );
        Ok(Some((receipt, message)))
    }

    /// Hands a message to the user who took it, for its outcome.
    pub(super) fn remove(&self, caller: &Caller, queue: &str, receipt: &str) -> Result<Held, Failure> {
        let issuer = receipt.split_once('-').and_then(|(node, _)| node.parse::<u64>().ok());
        if let Some(issuer) = issuer.filter(|issuer| *issuer != node_of(caller)) {
            let failure = Failure::invalid(format!(
                "the message was taken from node {issuer}: send its outcome to that node"
            ));
            return Err(Failure { status: StatusCode::MISDIRECTED_REQUEST, ..failure });
        }
        let mut receipts = self.0.lock();
        let is_own = receipts
            .held
            .get(receipt)
            .is_some_and(|held| held.queue == queue && held.user.as_deref() == caller.rights.user());
        is_own.then(|| receipts.remove(receipt)).flatten().ok_or_else(|| {
            Failure::not_found(format!("you hold no message of queue {queue} with this receipt: it already has an outcome, or has returned to the queue after 'hold_ms' or a restart"))
        })
    }
}

impl Receipts {
    fn remove(&mut self, receipt: &str) -> Option<Held> {
        self.held.remove(receipt).inspect(|held| self.bytes -= held.bytes)
    }
}

impl Held {
    /// Returns once the outcome is stored.
    pub(super) async fn settle(
        mut self,
        outcome: impl FnOnce(Vec<u64>) -> Request,
    ) -> Result<v1::StoredOutcome, Failure> {
        self.consumer.send(outcome(vec![self.delivery_id]));
        while let Some(response) =
            timeout(OUTCOME_TIMEOUT, self.consumer.events.message()).await.unwrap_or(Ok(None))?
        {
            match response.message {
                Some(Event::Stored(stored)) if stored.failed_ids.is_empty() => return Ok(v1::StoredOutcome {}),
                Some(Event::Stored(_)) => break,
                _ => {}
            }
        }
        Err(Failure::new(
            ErrorCode::Timeout,
            "the queue has not confirmed the outcome, so the message may be delivered again",
        ))
    }
}

impl Consumer {
    /// With `takes_one`, returns `None` instead of waiting for a message.
    async fn take(
        caller: &Caller,
        queue: &str,
        takes_one: bool,
    ) -> Result<Option<(Self, v1::TakenMessage)>, Failure> {
        let (requests, unsent) = mpsc::unbounded_channel();
        let events = caller.queues().take_messages(UnboundedReceiverStream::new(unsent)).await?.into_inner();
        let mut consumer = Self { requests, events };
        let (queue, client_id) = (queue.to_owned(), "http".to_owned());
        consumer.send(Request::Start(v1::TakeMessagesStart { queue, capacity: 1, takes_one, client_id }));
        while let Some(response) = consumer.events.message().await? {
            if let Some(Event::Taken(message)) = response.message {
                consumer.send(Request::Stop(v1::StopMessages {}));
                return Ok(Some((consumer, message)));
            }
        }
        Ok(None)
    }

    fn send(&self, message: Request) {
        // If the stream has ended, its events tell why.
        let _ = self.requests.send(v1::TakeMessagesRequest { message: Some(message) });
    }
}

fn node_of(caller: &Caller) -> u64 {
    caller.api.gateway.cluster().identity().1.0
}
