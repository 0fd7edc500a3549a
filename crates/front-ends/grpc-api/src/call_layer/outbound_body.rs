//! Body of a response. Releases the memory of each message once HTTP/2 has sent it. When the response ends,
//! counts and logs the call. On shutdown, ends the streams of the health and reflection services.
//!
//! A handler reserves memory for a message with an [`OutboundPermit`] and adds the permit to the response's
//! [`OutboundPermits`]. This body attaches the permit to the encoder's next frame, which contains the end of
//! that message. HTTP/2 drops the frame once it has sent it, which releases the permit. No payload is copied.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_gateway::convert::broker_error::{shutting_down, status};
use highwater_gateway::inbound_body::StopFuture;
use highwater_listener::slow_readers::OutboundPermit;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::{Code, Status};

use super::tracked_call::TrackedCall;

/// Permits for messages that have not been encoded into a frame yet. A handler stores this value in the
/// extensions of its response.
#[derive(Debug, Clone, Default)]
pub(crate) struct OutboundPermits {
    permits: Arc<Mutex<Vec<OutboundPermit>>>,
}

impl OutboundPermits {
    /// Adds the permit for the next message that the handler passes to the encoder.
    pub(crate) fn add(&self, permit: OutboundPermit) {
        self.permits.lock().push(permit);
    }

    /// Attaches all pending permits to a frame.
    fn attach(&self, data: Bytes) -> Bytes {
        let permits = std::mem::take(&mut *self.permits.lock());
        if permits.is_empty() {
            return data;
        }
        Bytes::from_owner(FrameWithPermits { data, _permits: permits })
    }
}

/// A frame and the permits that are released when it is dropped.
struct FrameWithPermits {
    data: Bytes,
    _permits: Vec<OutboundPermit>,
}

impl AsRef<[u8]> for FrameWithPermits {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Body of a call's response.
pub(super) struct OutboundBody {
    pub(super) inner: Body,
    /// `None` once the call has ended.
    pub(super) call: Option<TrackedCall>,
    /// Memory reserved for the messages. `None` if the handler does not reserve any.
    pub(super) permits: Option<OutboundPermits>,
    /// Ends the response on shutdown. `None` if the handler ends the response itself.
    pub(super) stopped: Option<StopFuture>,
}

impl HttpBody for OutboundBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { inner, call, permits, stopped } = &mut *self;
        let Some(open) = call else { return Poll::Ready(None) };
        let frame = match (open.within(|| Pin::new(inner).poll_frame(context)), stopped) {
            (Poll::Ready(frame), _) => frame,
            (Poll::Pending, None) => return Poll::Pending,
            (Poll::Pending, Some(stopped)) => {
                ready!(stopped.as_mut().poll(context));
                Some(shutdown_trailers())
            }
        };
        let status = match &frame {
            Some(Ok(frame)) => frame.trailers_ref().and_then(Status::from_header_map),
            Some(Err(status)) => Some(status.clone()),
            None => Some(Status::new(Code::Ok, "")),
        };
        if let Some(status) = status
            && let Some(call) = call.take()
        {
            call.end(&status);
        }
        let Some(permits) = permits else { return Poll::Ready(frame) };
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| permits.attach(data)))))
    }

    fn is_end_stream(&self) -> bool {
        self.call.is_none() || self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.stopped.is_some() { SizeHint::default() } else { self.inner.size_hint() }
    }
}

/// Returns the last frame of a response that was ended by a shutdown.
fn shutdown_trailers() -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status(shutting_down()).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

#[cfg(test)]
mod tests {
    use highwater_gateway::OutboundBudget;

    use super::*;

    #[test]
    fn memory_is_returned_when_the_last_slice_of_the_frame_is_dropped() {
        let budget = OutboundBudget::new(100);
        let permits = OutboundPermits::default();
        permits.add(OutboundPermit::new(&budget, 60, None));
        let frame = permits.attach(Bytes::from_static(b"a frame"));
        let tail = frame.slice(2..);
        assert_eq!(tail, "frame");
        drop(frame);
        assert_eq!(budget.held_bytes(), 60);
        drop(tail);
        assert_eq!(budget.held_bytes(), 0);
    }
}
