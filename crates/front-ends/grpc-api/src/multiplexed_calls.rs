//! Runs the calls that arrive on one stream concurrently, and yields each result when its call ends.
//!
//! Invariant: the stream ends only when no call is running. Its status thus says that the unanswered calls have not
//! begun.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::pin::Pin;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream as _, StreamExt as _};
use highwater_gateway::convert::broker_error::{detail, shutting_down, status};
use highwater_gateway::inbound_body::LongLists;
use highwater_gateway::{BrokerError, ByteBudget, BytesPermit};
use highwater_proto::v1::ErrorDetail;
use highwater_types::ErrorCode;
use highwater_types::limits::{MULTIPLEXED_BYTES_MAX, MULTIPLEXED_CALLS_MAX};
use tokio::task::{self, AbortHandle, JoinError, JoinSet};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, Streaming};

/// What a waiting call takes besides its request: its task, and its place among the partition's waiting readers.
const CALL_OVERHEAD_BYTES: usize = 4 << 10;

/// The calls of a service.
pub(crate) trait Calls: Send + 'static {
    /// A message of the stream.
    type Request: Send + 'static;
    /// The result of a call that has succeeded.
    type Outcome: Send + 'static;

    fn describe(request: &Self::Request) -> Envelope;

    /// Runs before each call. An error ends the stream.
    fn check_sender(&self) -> Result<(), BrokerError> {
        Ok(())
    }

    /// Returns the memory that the unanswered calls of all streams share. Other nodes need none, because they are few.
    fn budget(&self) -> Option<&ByteBudget> {
        None
    }

    fn begin(&self, request: Self::Request) -> Result<Work<Self::Outcome>, BrokerError>;
}

/// What all kinds of requests have in common.
pub(crate) struct Envelope {
    pub(crate) id: u64,
    pub(crate) is_cancel: bool,
    /// Size in memory.
    pub(crate) bytes: usize,
}

pub(crate) type Work<T> = BoxFuture<'static, Result<T, ErrorDetail>>;
/// The id of a call, and its result.
pub(crate) type Answer<T> = (u64, Result<T, ErrorDetail>);

struct Multiplexed<C: Calls> {
    calls: C,
    /// `None` after their end.
    requests: Option<BoxStream<'static, Result<C::Request, Status>>>,
    /// Tasks, so that a sender that reads no responses cannot stop a call that holds a lock.
    tasks: JoinSet<Answer<C::Outcome>>,
    /// The calls that are neither answered nor cancelled, with their sizes.
    unanswered: BTreeMap<u64, (AbortHandle, usize)>,
    unanswered_bytes: usize,
    /// Why no further call begins.
    refusal: Option<BrokerError>,
    /// Why the requests cannot be read.
    breakage: Option<Status>,
    stopping: CancellationToken,
}

/// Returns the answers to the calls of a stream. Dropping them cancels the calls.
pub(crate) fn multiplex<C: Calls>(
    calls: C,
    request: Request<Streaming<C::Request>>,
    stopping: CancellationToken,
) -> BoxStream<'static, Result<Answer<C::Outcome>, Status>> {
    let lists = request.extensions().get::<LongLists>().cloned().unwrap_or_default();
    let mut requests = request.into_inner();
    let requests = stream::poll_fn(move |context| lists.run(|| Pin::new(&mut requests).poll_next(context)));
    let multiplexed = Box::new(Multiplexed {
        calls,
        requests: Some(requests.boxed()),
        tasks: JoinSet::new(),
        unanswered: BTreeMap::new(),
        unanswered_bytes: 0,
        refusal: None,
        breakage: None,
        stopping,
    });
    let answers = stream::try_unfold(multiplexed, |mut multiplexed| async move {
        Ok(multiplexed.next_answer().await?.map(|answer| (answer, multiplexed)))
    });
    answers.boxed()
}

/// Returns the error for a request without a call that this version knows.
pub(crate) fn unknown_call() -> BrokerError {
    BrokerError::new(
        ErrorCode::Unsupported,
        "the request has no call, or one of a later version than this node's",
    )
}

impl<C: Calls> Multiplexed<C> {
    async fn next_answer(&mut self) -> Result<Option<Answer<C::Outcome>>, Status> {
        loop {
            if self.tasks.is_empty() && (self.requests.is_none() || self.refusal.is_some()) {
                return self.breakage.take().or(self.refusal.take().map(status)).map_or(Ok(None), Err);
            }
            // Until the next message is read, the inbound budget still counts the last one, which can be large.
            let has_room = self.unanswered.len() <= MULTIPLEXED_CALLS_MAX
                && self.unanswered_bytes <= MULTIPLEXED_BYTES_MAX;
            let requests = self.requests.as_mut().filter(|_| has_room);
            let answer = tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next_with_id() => self.finish(ended),
                Some(request) = async { Some(requests?.next().await) } => self.receive(request),
                () = self.stopping.cancelled(), if self.refusal.is_none() => {
                    self.refusal = Some(shutting_down());
                    None
                }
            };
            if answer.is_some() {
                return Ok(answer);
            }
        }
    }

    fn finish(
        &mut self,
        ended: Result<(task::Id, Answer<C::Outcome>), JoinError>,
    ) -> Option<Answer<C::Outcome>> {
        let (task, (id, result)) = ended.map_err(|error| error.try_into_panic().map(resume_unwind)).ok()?;
        // A call can end before its cancellation arrives, and its id may then belong to another one.
        self.unanswered.get(&id).filter(|(call, _)| call.id() == task)?;
        self.forget(id);
        Some((id, result))
    }

    /// Begins or cancels a call. Returns the answer to one that is refused.
    fn receive(&mut self, next: Option<Result<C::Request, Status>>) -> Option<Answer<C::Outcome>> {
        let Some(Ok(request)) = next else {
            (self.requests, self.breakage) = (None, next.and_then(Result::err));
            return None;
        };
        let Envelope { id, is_cancel, bytes } = C::describe(&request);
        if is_cancel {
            self.forget(id)?.abort();
            return None;
        }
        if self.unanswered.contains_key(&id) {
            // An answer would seem to be that of the earlier call.
            let message = format!("the id {id} is that of an unanswered call: give each call an id of its own");
            self.refusal = Some(BrokerError::invalid_request(message));
            self.requests = None;
            return None;
        }
        let memory = self.admit().and_then(|()| self.reserve(bytes));
        match memory.and_then(|memory| Ok((memory, self.calls.begin(request)?))) {
            Ok((memory, work)) => {
                let call = async move {
                    let _memory = memory;
                    (id, work.await)
                };
                self.unanswered.insert(id, (self.tasks.spawn(call), bytes));
                self.unanswered_bytes += bytes;
                None
            }
            Err(error) => Some((id, Err(detail(error)))),
        }
    }

    /// Waiting for memory would keep the stream from reading the cancellations that free it.
    fn reserve(&self, bytes: usize) -> Result<Option<BytesPermit>, BrokerError> {
        let Some(budget) = self.calls.budget() else { return Ok(None) };
        // The inbound budget counts the rest of a large request.
        let memory = budget.try_acquire(bytes.min(MULTIPLEXED_BYTES_MAX) + CALL_OVERHEAD_BYTES);
        // A single small call is no more than a unary one, so other clients cannot stop a stream altogether.
        if memory.is_some() || (self.unanswered.is_empty() && bytes <= CALL_OVERHEAD_BYTES) {
            return Ok(memory);
        }
        let message = "this node has no memory for more unanswered calls on multiplexed streams: repeat the call, and \
                       wait for records with separate calls";
        Err(BrokerError::new(ErrorCode::Unavailable, message))
    }

    fn admit(&mut self) -> Result<(), BrokerError> {
        if self.refusal.is_none() {
            // The wait for the shutdown never gets its turn on a busy stream.
            self.refusal =
                self.stopping.is_cancelled().then(shutting_down).or_else(|| self.calls.check_sender().err());
        }
        self.refusal.clone().map_or(Ok(()), Err)
    }

    fn forget(&mut self, id: u64) -> Option<AbortHandle> {
        let (call, bytes) = self.unanswered.remove(&id)?;
        self.unanswered_bytes -= bytes;
        Some(call)
    }
}
