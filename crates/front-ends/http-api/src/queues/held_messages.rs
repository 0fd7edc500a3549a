//! Holds a taken message from one request to the next, where it cannot have a lease. Each message has a
//! `TakeMessages` stream within the node. When that stream is dropped, the message returns to its queue.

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
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::not_held;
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
    host: String,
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

/// What a consumer does if its queue has no message.
enum IfEmpty {
    Return,
    Wait,
}

impl HeldMessages {
    /// Returns the next message of a queue and its receipt.
    pub(super) async fn take(
        &self,
        caller: &Caller,
        host: String,
        queue: String,
        wait: Duration,
        hold: Duration,
    ) -> Result<Option<v1::LeasedMessage>, Failure> {
        if self.0.lock().bytes >= caller.api.held_bytes_max {
            return Err(Failure::new(
                ErrorCode::Throttled,
                "the HTTP clients of this node hold too many messages: acknowledge some first",
            ));
        }
        // This comes first even if the client would wait, so that a short wait cannot hide a message or an error.
        let mut taken = Consumer::take(caller, &host, &queue, IfEmpty::Return).await?;
        if taken.is_none() && !wait.is_zero() {
            taken = timeout(wait, Consumer::take(caller, &host, &queue, IfEmpty::Wait))
                .await
                .unwrap_or(Ok(None))?;
        }
        let Some((consumer, message)) = taken else { return Ok(None) };
        let random = caller.api.gateway.random();
        let receipt = format!("{}-{:016x}{:016x}", node_of(caller), random.next_u64(), random.next_u64());
        // The lock keeps the expiry from running before the message is registered.
        let mut receipts = self.0.lock();
        let all = Arc::clone(&self.0);
        let expiring = receipt.clone();
        let stopping = caller.api.stopping.clone();
        let _expiry = AbortOnDropHandle::new(tokio::spawn(async move {
            let _ = timeout(hold, stopping.cancelled()).await;
            all.lock().remove(&expiring);
        }));
        let user = caller.rights.user().map(str::to_owned);
        let bytes = STREAM_BYTES + message.encoded_len();
        receipts.bytes += bytes;
        receipts.held.insert(
            receipt.clone(),
            Held { host, queue, user, consumer, delivery_id: message.delivery_id, bytes, _expiry },
        );
        let v1::TakenMessage {
            body, headers, timestamp_ms, offset, returns, is_redelivered, routing_key, ..
        } = message;
        Ok(Some(v1::LeasedMessage {
            receipt,
            body,
            headers,
            timestamp_ms,
            offset,
            returns,
            is_redelivered,
            routing_key,
        }))
    }

    /// Hands a message to the user who took it, for its outcome.
    pub(super) fn remove(
        &self,
        caller: &Caller,
        host: &str,
        queue: &str,
        receipt: &str,
    ) -> Result<Held, Failure> {
        if let Some(issuer) = holder_of(receipt).filter(|issuer| *issuer != node_of(caller)) {
            let failure = Failure::invalid(format!(
                "the message was taken from node {issuer}: send its outcome to that node"
            ));
            return Err(Failure { status: StatusCode::MISDIRECTED_REQUEST, ..failure });
        }
        let mut receipts = self.0.lock();
        let is_own = receipts
            .held
            .get(receipt)
            .filter(|held| held.host == host || matches!((held.host.as_str(), host), ("" | "/", "" | "/")))
            .is_some_and(|held| held.queue == queue && held.user.as_deref() == caller.rights.user());
        is_own.then(|| receipts.remove(receipt)).flatten().ok_or_else(|| not_held(queue))
    }
}

impl Receipts {
    fn remove(&mut self, receipt: &str) -> Option<Held> {
        self.held.remove(receipt).inspect(|held| self.bytes -= held.bytes)
    }
}

impl Held {
    /// Returns once the outcome is stored.
    pub(super) async fn settle(mut self, request: v1::SettleRequest) -> Result<v1::StoredOutcome, Failure> {
        let delivery_ids = vec![self.delivery_id];
        let delay_ms = request.delay_ms;
        self.consumer.send(match request.outcome() {
            v1::Outcome::Unspecified | v1::Outcome::Finish => {
                Request::Finish(v1::FinishMessages { delivery_ids })
            }
            v1::Outcome::Requeue | v1::Outcome::Release => {
                Request::Requeue(v1::RequeueMessages { delivery_ids, delay_ms })
            }
            v1::Outcome::Reject => Request::Reject(v1::RejectMessages { delivery_ids, error: request.error }),
        });
        // Heartbeats must not extend the wait.
        let deadline = Instant::now() + OUTCOME_TIMEOUT;
        while let Some(response) =
            timeout_at(deadline, self.consumer.events.message()).await.unwrap_or(Ok(None))?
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
    async fn take(
        caller: &Caller,
        host: &str,
        queue: &str,
        if_empty: IfEmpty,
    ) -> Result<Option<(Self, v1::TakenMessage)>, Failure> {
        let (requests, unsent) = mpsc::unbounded_channel();
        let events = caller.queues().take_messages(UnboundedReceiverStream::new(unsent)).await?.into_inner();
        let mut consumer = Self { requests, events };
        consumer.send(Request::Start(v1::TakeMessagesStart {
            virtual_host: host.to_owned(),
            queue: queue.to_owned(),
            capacity: 1,
            takes_one: matches!(if_empty, IfEmpty::Return),
            client_id: "http".to_owned(),
            max_message_bytes: u32::MAX,
            lease_ms: 0,
        }));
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

/// Returns the node that holds a message, or `None` if the receipt is not from this module.
pub(super) fn holder_of(receipt: &str) -> Option<u64> {
    receipt.split_once('-')?.0.parse().ok()
}

fn node_of(caller: &Caller) -> u64 {
    caller.api.gateway.cluster().identity().1.0
}
