//! Body of a client's request or of another node's response. For each message, it reserves memory in this
//! node's inbound budget.
//!
//! The gRPC decoder buffers a complete message before it passes the message to a handler. This body therefore
//! reserves memory for the whole message as soon as it has received the length prefix. While the budget is
//! exhausted, the body accepts no more data, and HTTP/2 flow control stops the sender. The HTTP/2 windows
//! therefore limit how much data the node can hold without a reservation.
//!
//! Invariant: no data from a message reaches the decoder before memory is reserved for the whole message.
//!
//! A streaming call releases the memory of a message when its handler polls for the next message. By then, the
//! broker has admitted or rejected the message. A unary call releases the memory when its handler has
//! responded.
//!
//! The last frame of a request with long lists also waits for the memory of their decoded form. That comes from a
//! second budget, so that requests which hold the first one cannot deadlock.

mod decoded_size;
pub mod gzip;
mod message_lengths;

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::BytesPermit;
use highwater_proto::v1;
use highwater_types::{ErrorCode, limits};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;
use tonic::body::Body;

use self::message_lengths::MessageLengths;
use crate::inbound_budget::{InboundBudget, NoRoom, PendingMessage};

/// About 32,000 records, which are decoded within a few milliseconds.
const SHORT_LISTS_BYTES_MAX: usize = 4 << 20;

/// Memory reserved for the message of a unary call, held while the handler runs.
pub type UnaryPermit = Mutex<Option<BytesPermit>>;

/// Completes when the streams of the health and reflection services must end.
pub type StopFuture = Pin<Box<WaitForCancellationFutureOwned>>;

/// Whether the client has aborted its request. To a handler, an aborted request stream looks complete.
#[derive(Debug, Clone, Default)]
pub struct RequestAborted(Arc<AtomicBool>);

impl RequestAborted {
    fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// Returns whether the client has aborted its request.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Memory for the decoded form of a call's current message, if that has long lists. Found in the request's extensions.
#[derive(Clone, Default)]
pub struct LongLists(Arc<Mutex<Option<BytesPermit>>>);

impl LongLists {
    fn set(&self, permit: Option<BytesPermit>) {
        *self.0.lock() = permit;
    }

    /// Runs a poll that may decode the message. If that takes long, the worker's other tasks move to another thread.
    pub fn run<T>(&self, poll: impl FnOnce() -> T) -> T {
        let is_long = self.0.lock().is_some();
        if is_long { crate::compute::in_place(poll) } else { poll() }
    }
}

type FrameFuture = Pin<Box<dyn Future<Output = Result<Frame<Bytes>, NoRoom>> + Send>>;
type PermitFuture = Pin<Box<dyn Future<Output = Result<BytesPermit, NoRoom>> + Send>>;

/// A body that reserves memory for its messages.
pub struct InboundBody {
    inner: Body,
    budget: InboundBudget,
    lengths: MessageLengths,
    /// Memory reserved for the newest message and for all other messages that started in the same frame.
    current: Option<BytesPermit>,
    /// Memory reserved for earlier messages: the previous value of `current`. Kept until the decoder has
    /// processed these messages.
    earlier: Option<BytesPermit>,
    /// Number of bytes reserved by `current`.
    current_bytes: usize,
    /// Deadline for receiving the rest of the newest message. Enforced only while other messages are waiting
    /// for memory.
    due: Instant,
    /// A frame waiting for memory, the number of bytes that it needs, and the pending reservation.
    held: Option<(Bytes, usize, PermitFuture)>,
    /// Set while the sender pauses in the middle of a message. The future completes if the message is evicted
    /// to free its memory.
    pending: Option<(PendingMessage, Pin<Box<WaitForCancellationFutureOwned>>)>,
    /// Receives the memory reservation of a unary call's message. Dangling for streams and responses.
    unary_permit: Weak<UnaryPermit>,
    aborted: RequestAborted,
    /// Ends the request on shutdown.
    stopped: Option<StopFuture>,
    decoded: Option<(InboundBudget, LongLists)>,
    /// The last frame of a message that waits for room in `decoded`.
    undecoded: Option<FrameFuture>,
}

impl InboundBody {
    /// Wraps a body whose messages count toward `budget`.
    pub fn new(inner: Body, budget: InboundBudget) -> Self {
        Self {
            inner,
            budget,
            lengths: MessageLengths::new(limits::GRPC_REQUEST_BYTES_MAX),
            current: None,
            earlier: None,
            current_bytes: 0,
            due: Instant::now(),
            held: None,
            pending: None,
            unary_permit: Weak::new(),
            aborted: RequestAborted::default(),
            stopped: None,
            decoded: None,
            undecoded: None,
        }
    }

    /// Sets the fields that are used only for client requests. `unary_permit` receives the memory reservation
    /// of a unary call's message.
    pub fn of_request(
        self,
        unary_permit: Weak<UnaryPermit>,
        aborted: RequestAborted,
        stopped: Option<StopFuture>,
    ) -> Self {
        Self { unary_permit, aborted, stopped, ..self }
    }

    /// Also reserves the decoded size of the requests to `method`, in `budget`.
    pub fn decoded_within(mut self, budget: InboundBudget, method: http::Uri, lists: LongLists) -> Self {
        self.lengths.method = Some(method);
        Self { decoded: Some((budget, lists)), ..self }
    }

    /// Releases the memory of messages that the decoder has processed. Call this only when the decoder polls
    /// for more data. By then, it has processed all complete messages.
    fn release_decoded(&mut self) {
        self.earlier = None;
        if let Some((_, lists)) = &self.decoded
            && self.unary_permit.strong_count() == 0
        {
            lists.set(None);
        }
        if !self.lengths.is_within_message()
            && let Some(permit) = self.current.take()
            && let Some(unary_permit) = self.unary_permit.upgrade()
        {
            *unary_permit.lock() = Some(permit);
        }
    }

    /// Stores the memory permit for the messages that start in the current frame.
    fn begin_message(&mut self, bytes: usize, permit: BytesPermit) {
        self.earlier = self.current.replace(permit);
        self.current_bytes = bytes;
        self.due = Instant::now() + receive_deadline(bytes);
    }

    /// Completes when the current message is evicted. This happens if its sender pauses while other messages
    /// are waiting for memory.
    fn poll_evicted(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.lengths.is_within_message() {
            return Poll::Pending;
        }
        let (budget, bytes, due) = (&self.budget, self.current_bytes, self.due);
        let (_, evicted) = self.pending.get_or_insert_with(|| {
            let pending = budget.wait_for_sender(bytes, due);
            let evicted = Box::pin(pending.evicted().cancelled_owned());
            (pending, evicted)
        });
        evicted.as_mut().poll(context)
    }

    /// Returns the next frame, once the wire size of its messages is reserved.
    fn poll_received(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.held.is_none() {
            self.release_decoded();
            let frame = match Pin::new(&mut self.inner).poll_frame(context) {
                Poll::Ready(frame) => frame,
                Poll::Pending => {
                    if let Some(stopped) = &mut self.stopped
                        && stopped.as_mut().poll(context).is_ready()
                    {
                        return Poll::Ready(None);
                    }
                    ready!(self.poll_evicted(context));
                    let status = self.throttled("the message stood still while others waited for room among");
                    return Poll::Ready(Some(Err(status)));
                }
            };
            self.pending = None;
            if let Some(Err(_)) = &frame {
                self.aborted.set();
            }
            let data = match frame.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            };
            let begun = self.lengths.advance(&data);
            if begun == 0 {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            if let Some(permit) = self.budget.try_acquire(begun) {
                self.begin_message(begun, permit);
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
            let budget = self.budget.clone();
            self.held = Some((data, begun, Box::pin(async move { budget.acquire(begun).await })));
        }
        let Some((_, _, permit)) = &mut self.held else { return Poll::Pending };
        let permit = ready!(permit.as_mut().poll(context));
        let Some((data, begun, _)) = self.held.take() else { return Poll::Pending };
        match permit {
            Ok(permit) => {
                self.begin_message(begun, permit);
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
            Err(NoRoom) => Poll::Ready(Some(Err(self.throttled("the message found no room among")))),
        }
    }

    fn throttled(&self, what: &str) -> Status {
        let capacity = self.budget.capacity_bytes();
        let message =
            format!("{what} the {capacity} bytes that the node receives at one time; try again later");
        v1::ErrorDetail::new(ErrorCode::Throttled, message).into_status()
    }
}

impl HttpBody for InboundBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.undecoded.is_none() {
            let Some(frame) = ready!(self.poll_received(context)).transpose()? else {
                return Poll::Ready(None);
            };
            let bytes = std::mem::take(&mut self.lengths.decoded_bytes);
            let Some((budget, lists)) =
                self.decoded.as_ref().filter(|_| bytes > SHORT_LISTS_BYTES_MAX).cloned()
            else {
                return Poll::Ready(Some(Ok(frame)));
            };
            if bytes > limits::GRPC_DECODED_BYTES_MAX {
                let message =
                    "the request has too many records, headers or other elements: split it, or send batches";
                return Poll::Ready(Some(Err(v1::ErrorDetail::new(
                    ErrorCode::MessageTooLarge,
                    message.to_owned(),
                )
                .into_status())));
            }
            lists.set(None);
            self.undecoded = Some(Box::pin(async move {
                lists.set(Some(budget.acquire(bytes).await?));
                // The next poll comes through `LongLists::run`.
                tokio::task::yield_now().await;
                Ok::<_, NoRoom>(frame)
            }));
        }
        let Some(undecoded) = &mut self.undecoded else { return Poll::Pending };
        let frame = ready!(undecoded.as_mut().poll(context));
        self.undecoded = None;
        Poll::Ready(Some(frame.map_err(|_| self.throttled("the decoded message found no room beside"))))
    }

    fn is_end_stream(&self) -> bool {
        self.held.is_none() && self.undecoded.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

/// Returns the time limit for receiving a message of this size. Enforced only while other messages are
/// waiting for memory.
fn receive_deadline(bytes: usize) -> Duration {
    let seconds = u64::try_from(bytes / limits::INBOUND_BYTES_PER_SECOND_MIN).unwrap_or(u64::MAX);
    Duration::from_millis(limits::INBOUND_STALL_MS).saturating_add(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use futures_util::future::poll_fn;
    use tokio::sync::mpsc;

    use super::*;

    /// A body whose frames are sent by the test.
    struct Sent(mpsc::UnboundedReceiver<Bytes>);

    impl HttpBody for Sent {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            self.0.poll_recv(context).map(|data| data.map(|data| Ok(Frame::data(data))))
        }
    }

    fn body(
        budget: &InboundBudget,
        unary_permit: &Arc<UnaryPermit>,
    ) -> (mpsc::UnboundedSender<Bytes>, InboundBody) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let body = InboundBody::new(Body::new(Sent(receiver)), budget.clone());
        (sender, body.of_request(Arc::downgrade(unary_permit), RequestAborted::default(), None))
    }

    fn message(length: u32) -> Bytes {
        let mut bytes = vec![0];
        bytes.extend(length.to_be_bytes());
        bytes.resize(bytes.len() + usize::try_from(length).expect("small"), 7);
        Bytes::from(bytes)
    }

    async fn next(body: &mut InboundBody) -> Option<Result<Frame<Bytes>, Status>> {
        poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await
    }

    #[tokio::test]
    async fn a_stream_returns_the_memory_of_a_message_when_it_reads_the_next() {
        let budget = InboundBudget::new(100);
        let (sender, mut body) = body(&budget, &Arc::default());
        sender.send(message(95).slice(..50)).expect("open");
        next(&mut body).await.expect("data").expect("room");
        assert!(budget.try_acquire(1).is_none(), "the whole message is counted from its first byte");
        sender.send(message(95).slice(50..)).expect("open");
        next(&mut body).await.expect("data").expect("room");
        assert!(budget.try_acquire(1).is_none(), "it is still in the decoder");
        drop(sender);
        assert!(next(&mut body).await.is_none());
        assert!(budget.try_acquire(100).is_some());
    }

    #[tokio::test]
    async fn a_unary_call_holds_the_memory_of_its_message_until_it_is_answered() {
        let budget = InboundBudget::new(100);
        let unary_permit = Arc::default();
        let (sender, mut body) = body(&budget, &unary_permit);
        sender.send(message(95)).expect("open");
        drop(sender);
        next(&mut body).await.expect("data").expect("room");
        assert!(next(&mut body).await.is_none());
        drop(body);
        assert!(budget.try_acquire(1).is_none());
        drop(unary_permit);
        assert!(budget.try_acquire(100).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_do_not_fit_together_are_received_one_after_the_other() {
        let budget = InboundBudget::new(100);
        let (slow, mut first) = body(&budget, &Arc::default());
        let (quick, mut second) = body(&budget, &Arc::default());
        slow.send(message(80).slice(..10)).expect("open");
        next(&mut first).await.expect("data").expect("room");
        quick.send(message(80)).expect("open");
        let second = tokio::spawn(async move { next(&mut second).await.expect("data").is_ok() });
        tokio::task::yield_now().await;
        assert!(!second.is_finished(), "there is no room");
        slow.send(message(80).slice(10..)).expect("open");
        next(&mut first).await.expect("data").expect("whole");
        drop(first);
        assert!(second.await.expect("ends"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_message_fails_when_another_needs_its_memory() {
        let budget = InboundBudget::new(100);
        let (_stuck, mut first) = body(&budget, &Arc::default());
        let (quick, mut second) = body(&budget, &Arc::default());
        _stuck.send(message(80).slice(..10)).expect("open");
        next(&mut first).await.expect("data").expect("room");
        let first = tokio::spawn(async move { next(&mut first).await.expect("an end") });
        quick.send(message(80)).expect("open");
        next(&mut second).await.expect("data").expect("room was made");
        let refused = first.await.expect("ends").expect_err("given up");
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused:?}");
    }
}
