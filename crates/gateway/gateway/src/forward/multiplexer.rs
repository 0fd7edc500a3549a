//! Forwards small calls of all clients on one lasting stream to each node. A call of its own costs both nodes more than
//! reading a key.
//!
//! The stream is only a shortcut. While it is not open or has no room, the caller makes a call of its own. So the calls
//! that wait for one partition hold up no others.
//!
//! Invariant: no call is queued before the other node has accepted the stream, or after its end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use highwater_proto::internal::v1::forward_request::Call;
use highwater_proto::internal::v1::forward_response::Outcome;
use highwater_proto::internal::v1::forward_service_client::ForwardServiceClient;
use highwater_proto::internal::v1::{ForwardRequest, ForwardResponse};
use highwater_proto::v1;
use highwater_types::limits::{MULTIPLEXED_BYTES_MAX, MULTIPLEXED_CALLS_MAX};
use highwater_types::mutant;
use http::HeaderMap;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::PooledClient;
use crate::convert::broker_error::{shutting_down, status};

/// Size of the unanswered calls. They fit into the stream's window, so that none waits for a round trip.
const IN_FLIGHT_BYTES_MAX: usize = 256 << 10;
const _: () =
    assert!(2 * IN_FLIGHT_BYTES_MAX <= MULTIPLEXED_BYTES_MAX, "the other node must read each cancellation");
/// Each call counts as at least this size, which also limits their number.
const CALL_BYTES_MIN: usize = IN_FLIGHT_BYTES_MAX / MULTIPLEXED_CALLS_MAX;
/// A larger response delays those behind it. Separate calls take turns on their connection.
const SMALL_RESPONSE_BYTES_MAX: usize = 64 << 10;
/// For how long calls go by themselves after a large response, or after the end of a stream.
const PAUSE: Duration = Duration::from_secs(1);

/// One stream to a node. Dropping it ends the stream.
pub(super) struct Multiplexer {
    shared: Arc<Shared>,
    _reader: AbortOnDropHandle<()>,
}

struct Shared {
    queue: mpsc::UnboundedSender<Queued>,
    /// Bounds the queue: a call holds its part until it is answered, or until its cancellation is sent.
    room: Arc<Semaphore>,
    state: Mutex<State>,
}

type Queued = (ForwardRequest, Option<OwnedSemaphorePermit>);

#[derive(Default)]
struct State {
    phase: Phase,
    paused_until: Option<Instant>,
    next_id: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Result<Outcome, Status>>>,
}

#[derive(Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Opening,
    Open,
    Ended,
}

/// A call on the stream. Dropping it before its end cancels the call.
pub(super) struct MultiplexedCall {
    shared: Arc<Shared>,
    id: u64,
    outcome: oneshot::Receiver<Result<Outcome, Status>>,
    /// `None` once the call has ended.
    room: Option<OwnedSemaphorePermit>,
}

impl Multiplexer {
    /// Opens a stream in the background, with the headers of `request`.
    pub(super) fn open(client: PooledClient<ForwardServiceClient<Channel>>, request: Request<()>) -> Self {
        let (queue, mut queued) = mpsc::unbounded_channel::<Queued>();
        let room = Arc::new(Semaphore::new(IN_FLIGHT_BYTES_MAX));
        let shared = Arc::new(Shared { queue, room, state: Mutex::default() });
        let calls = stream::poll_fn(move |context| queued.poll_recv(context).map(|next| Some(next?.0)));
        let reader = tokio::spawn(Arc::clone(&shared).run(client, request.map(|()| calls)));
        Self { shared, _reader: AbortOnDropHandle::new(reader) }
    }

    /// Returns whether it is time to open another stream.
    pub(super) fn is_over(&self) -> bool {
        let state = &mut *self.shared.state.lock();
        state.phase == Phase::Ended && !state.is_paused()
    }

    /// Queues a call, or gives its message back.
    pub(super) fn send<T: prost::Message>(
        &self,
        headers: &HeaderMap,
        message: T,
        call: fn(T) -> Call,
    ) -> Result<MultiplexedCall, T> {
        let headers = headers.iter().map(|(name, value)| v1::Header {
            key: name.as_str().to_owned(),
            value: Some(Bytes::copy_from_slice(value.as_bytes())),
        });
        let headers: Vec<_> = headers.collect();
        let bytes = message.encoded_len() + headers.iter().map(v1::Header::encoded_len).sum::<usize>();
        let bytes = u32::try_from(bytes.max(CALL_BYTES_MIN)).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.shared.room).try_acquire_many_owned(bytes) else { return Err(message) };
        let mut state = self.shared.state.lock();
        if state.phase != Phase::Open || state.is_paused() {
            return Err(message);
        }
        let (id, (answer, outcome)) = (state.next_id, oneshot::channel());
        state.next_id += 1;
        state.waiting.insert(id, answer);
        // If HTTP/2 has dropped the queue, the stream is about to end, which fails the call.
        let _ = self.shared.queue.send((ForwardRequest { id, headers, call: Some(call(message)) }, None));
        Ok(MultiplexedCall { shared: Arc::clone(&self.shared), id, outcome, room: Some(room) })
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.shared.end(&Status::unavailable("this node is shutting down"));
    }
}

impl Shared {
    async fn run(
        self: Arc<Self>,
        PooledClient { mut client, slot: _slot }: PooledClient<ForwardServiceClient<Channel>>,
        calls: Request<impl Stream<Item = ForwardRequest> + Send + 'static>,
    ) {
        let read = async {
            let mut responses = client.forward(calls).await?.into_inner();
            self.state.lock().phase = Phase::Open;
            while let Some(response) = responses.message().await? {
                self.answer(response);
            }
            Ok::<(), Status>(())
        };
        self.end(&match read.await {
            Err(refusal) if v1::ErrorDetail::from_status(&refusal).is_some() => refusal,
            Err(_) if mutant!(BrokenStreamUnsent) => status(shutting_down()),
            // Any other code describes the stream, and says nothing about one of its calls.
            Err(broken) => Status::unavailable(broken.message()),
            Ok(()) => Status::unavailable("it ended the stream"),
        });
    }

    fn answer(&self, response: ForwardResponse) {
        let is_large = response.encoded_len() > SMALL_RESPONSE_BYTES_MAX;
        let mut state = self.state.lock();
        if is_large {
            state.pause();
        }
        let Some(waiting) = state.waiting.remove(&response.id) else { return };
        drop(state);
        // The caller may have stopped waiting just now.
        let _ = waiting.send(match response.outcome {
            Some(Outcome::Error(error)) => Err(error.into_status()),
            outcome => outcome.ok_or_else(|| Status::unavailable("it is empty")),
        });
    }

    fn end(&self, status: &Status) {
        let mut state = self.state.lock();
        state.phase = Phase::Ended;
        state.pause();
        for waiting in std::mem::take(&mut state.waiting).into_values() {
            let _ = waiting.send(Err(status.clone()));
        }
    }
}

impl State {
    fn pause(&mut self) {
        self.paused_until = Some(Instant::now() + PAUSE);
    }

    fn is_paused(&mut self) -> bool {
        self.paused_until.take_if(|until| *until <= Instant::now());
        self.paused_until.is_some()
    }
}

impl MultiplexedCall {
    /// Fails with the status that a call of its own would have.
    pub(super) async fn outcome(mut self) -> Result<Outcome, Status> {
        let outcome = (&mut self.outcome).await.expect("only its own call drops a sender unused");
        self.room = None;
        outcome
    }
}

impl Drop for MultiplexedCall {
    fn drop(&mut self) {
        let Some(room) = self.room.take() else { return };
        if self.shared.state.lock().waiting.remove(&self.id).is_some() {
            let cancel = ForwardRequest { id: self.id, headers: Vec::new(), call: Some(Call::Cancel(true)) };
            let _ = self.shared.queue.send((cancel, Some(room)));
        }
    }
}
