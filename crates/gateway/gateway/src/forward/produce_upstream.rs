//! Forwards the requests from a client's produce stream. All requests to the same leader share one stream,
//! which preserves their order.
//!
//! Invariants:
//! - When a stream breaks, requests in flight fail with `TIMEOUT`. Requests that have not been sent yet fail
//!   with `UNAVAILABLE` and are never sent.
//! - A broken stream is not reused. The next request opens a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_broker::{Broker, BrokerError, BytesPermit, LeaderHint, Location};
use highwater_proto::v1;
use highwater_proto::v1::log_service_client::LogServiceClient;
use highwater_types::{ErrorCode, limits};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::{Forwarding, Origin, PooledClient, response_lost, timed_out, unanswered};
use crate::convert::broker_error::{detail, hint};
use crate::leader_calls::Effect;

/// Interval between two looks at whether a leader that has not accepted the connection is still reachable.
const REACHABILITY_INTERVAL: Duration = Duration::from_millis(250);

/// Result of a produce request.
pub(crate) type Outcome = Result<v1::ProduceResponse, v1::ErrorDetail>;

/// Streams that forward one client's requests to the partition leaders.
pub(crate) struct ProduceUpstreams {
    broker: Arc<Broker>,
    forwarding: Forwarding,
    origin: Origin,
    open: BTreeMap<String, ProduceUpstream>,
}

impl ProduceUpstreams {
    /// Creates an instance without opening a stream.
    pub(crate) fn new(broker: Arc<Broker>, forwarding: Forwarding, origin: Origin) -> Self {
        Self { broker, forwarding, origin, open: BTreeMap::new() }
    }

    /// Determines where a request can be executed.
    pub(crate) fn locate(&self, broker: &Broker, request: &v1::ProduceRequest) -> Location {
        Forwarding::locate(broker, self.origin, request)
    }

    /// Returns whether a request stores delayed messages, as described in [`Origin::delays_messages`].
    pub(crate) fn delays_messages(&self, request: &v1::ProduceRequest) -> bool {
        self.origin.delays_messages(request)
    }

    /// Sends a request to the leader, after all earlier requests. The returned future resolves to the result.
    /// `permit` is held until HTTP/2 has accepted the request.
    #[expect(clippy::result_large_err, reason = "the error is sent to the client as it is")]
    pub(crate) fn send(
        &mut self,
        leader: &LeaderHint,
        request: v1::ProduceRequest,
        deadline: Instant,
        permit: Option<Arc<BytesPermit>>,
    ) -> impl Future<Output = Outcome> + Send + use<> {
        let (outcome, answer) = oneshot::channel();
        let queued = Queued { request, deadline, outcome, _permit: permit };
        let path = self.path(leader).map(|path| path.send(queued));
        let leader = leader.clone();
        async move {
            let shared = path.map_err(detail)?;
            match timeout_at(deadline + Duration::from_millis(limits::FORWARD_GRACE_MS), answer).await {
                Ok(Ok(outcome)) => {
                    outcome.map(|produced| v1::ProduceResponse { leader: Some(hint(leader)), ..produced })
                }
                Ok(Err(_)) => Err(detail(shared.unsent(&leader))),
                Err(_) => Err(detail(timed_out(&leader, Effect::Once))),
            }
        }
    }

    fn path(&mut self, leader: &LeaderHint) -> Result<&ProduceUpstream, BrokerError> {
        self.open.retain(|_, path| !path.shared.ended.is_cancelled());
        if !self.open.contains_key(&leader.address) {
            let path = ProduceUpstream::begin(&self.broker, &self.forwarding, leader)?;
            self.open.insert(leader.address.clone(), path);
        }
        self.open.get(&leader.address).ok_or_else(super::missing_result)
    }
}

/// Stream to one leader.
struct ProduceUpstream {
    queue: mpsc::Sender<Queued>,
    shared: Arc<Shared>,
    _driver: AbortOnDropHandle<()>,
}

/// A request waiting to be sent.
struct Queued {
    request: v1::ProduceRequest,
    deadline: Instant,
    outcome: oneshot::Sender<Outcome>,
    _permit: Option<Arc<BytesPermit>>,
}

/// State shared by the sending and receiving sides of a stream.
#[derive(Default)]
struct Shared {
    /// The requests in flight, in send order. Empty once the stream has ended.
    sent: Mutex<Sent>,
    ended: CancellationToken,
}

#[derive(Default)]
struct Sent {
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Outcome>>,
    /// Reason why the stream ended. `None` while it is open.
    end: Option<String>,
}

impl ProduceUpstream {
    fn begin(broker: &Arc<Broker>, forwarding: &Forwarding, leader: &LeaderHint) -> Result<Self, BrokerError> {
        let caller = forwarding.log(leader)?;
        let (queue, queued) = mpsc::channel(limits::PRODUCE_STREAM_REQUESTS_MAX);
        let shared = Arc::<Shared>::default();
        let requests = forwarding.request(outgoing(Arc::clone(&shared), queued));
        let driver =
            tokio::spawn(drive(Arc::clone(broker), caller, requests, Arc::clone(&shared), leader.clone()));
        Ok(Self { queue, shared, _driver: AbortOnDropHandle::new(driver) })
    }

    /// Queues a request. If the queue is full or the stream has ended, drops the request instead. The caller
    /// that waits for its result then gets an error.
    fn send(&self, queued: Queued) -> Arc<Shared> {
        drop(self.queue.try_send(queued));
        Arc::clone(&self.shared)
    }
}

impl Shared {
    /// Records that a request is in flight, and returns the message to send. Returns `None` if the request's
    /// deadline has passed or the stream has ended.
    fn hand_over(&self, queued: Queued) -> Option<v1::ProduceStreamRequest> {
        let left = queued.deadline.checked_duration_since(Instant::now())?;
        let mut sent = self.sent.lock();
        if sent.end.is_some() {
            return None;
        }
        let correlation_id = sent.next_id;
        sent.next_id += 1;
        sent.waiting.insert(correlation_id, queued.outcome);
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        let request = v1::ProduceRequest { timeout_ms, ..queued.request };
        Some(v1::ProduceStreamRequest { correlation_id, request: Some(request) })
    }

    fn answer(&self, answer: v1::ProduceStreamResponse) {
        use v1::produce_stream_response::Result as Answer;
        let Some(waiting) = self.sent.lock().waiting.remove(&answer.correlation_id) else { return };
        let outcome = match answer.result {
            Some(Answer::Ack(produced)) => Ok(produced),
            Some(Answer::Error(error)) => Err(error),
            None => Err(detail(unanswered(Effect::Once, "the leader's answer is empty".to_owned()))),
        };
        // Ignore the error: the caller might have stopped waiting at its deadline.
        let _ = waiting.send(outcome);
    }

    /// Ends the stream. All requests in flight fail, and their outcome is unknown.
    fn end(&self, leader: &LeaderHint, why: &str) {
        let waiting = {
            let mut sent = self.sent.lock();
            sent.end = Some(why.to_owned());
            std::mem::take(&mut sent.waiting)
        };
        self.ended.cancel();
        let error = detail(response_lost(leader, Effect::Once, why));
        for outcome in waiting.into_values() {
            let _ = outcome.send(Err(error.clone()));
        }
    }

    /// Returns the error for a request that was not sent.
    fn unsent(&self, leader: &LeaderHint) -> BrokerError {
        let why = self
            .sent
            .lock()
            .end
            .clone()
            .unwrap_or_else(|| "too many requests are waiting to be sent".to_owned());
        let LeaderHint { node, address } = leader;
        let message = format!(
            "the request was not sent to the leader, node {node} at {address}: {why}; nothing was written"
        );
        BrokerError::new(ErrorCode::Unavailable, message)
    }
}

/// Returns the queued requests as a stream. HTTP/2 polls this stream only when it can send another request.
fn outgoing(
    shared: Arc<Shared>,
    queued: mpsc::Receiver<Queued>,
) -> impl Stream<Item = v1::ProduceStreamRequest> + Send + 'static {
    let ended = shared.ended.clone().cancelled_owned();
    ReceiverStream::new(queued)
        .filter_map(move |queued| std::future::ready(shared.hand_over(queued)))
        .take_until(ended)
}

/// Reads the leader's responses until the stream ends.
async fn drive(
    broker: Arc<Broker>,
    caller: PooledClient<LogServiceClient<Channel>>,
    requests: Request<impl Stream<Item = v1::ProduceStreamRequest> + Send + 'static>,
    shared: Arc<Shared>,
    leader: LeaderHint,
) {
    let PooledClient { mut client, slot: _slot } = caller;
    let read = async {
        let mut answers = client.produce_stream(requests).await?.into_inner();
        while let Some(answer) = answers.message().await? {
            shared.answer(answer);
        }
        Ok::<(), Status>(())
    };
    tokio::select! {
        biased;
        outcome = read => match outcome {
            Ok(()) => shared.end(&leader, "it ended the stream"),
            Err(status) => shared.end(&leader, status.message()),
        },
        () = until_unreachable_while_unused(&broker, &shared, &leader) => shared.end(&leader, "it does not answer"),
    }
}

/// Connecting to a machine without power takes seconds to fail, and several attempts wait for each other. A new leader
/// is elected much sooner, and the partition's later requests wait behind those of this stream.
async fn until_unreachable_while_unused(broker: &Broker, shared: &Shared, leader: &LeaderHint) {
    loop {
        sleep(REACHABILITY_INTERVAL).await;
        if shared.sent.lock().next_id > 0 {
            // The outcome of a request that was sent is worth waiting for.
            return std::future::pending().await;
        }
        if !broker.cluster().is_reachable(leader.node) {
            return;
        }
    }
}
