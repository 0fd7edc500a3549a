//! Ends a call with `DEADLINE_EXCEEDED` when the client's timeout passes before the response begins.
//!
//! tonic has its own timer around all layers, which cannot be switched off. It answers `CANCELLED`, which clients do not
//! retry. This timer therefore expires slightly earlier.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use highwater_gateway::convert::grpc_timeout;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// Lead over tonic's timer, in case the thread is interrupted between the polls of the two timers.
const LEAD_MAX: Duration = Duration::from_millis(10);
/// A short timeout loses at most one such part to the lead.
const LEAD_PARTS: u32 = 16;

/// The time at which a call fails, if its client has set one.
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    pub(super) fn of(headers: &http::HeaderMap) -> Self {
        let timeout = grpc_timeout(headers).map(|timeout| timeout - (timeout / LEAD_PARTS).min(LEAD_MAX));
        Self(timeout.and_then(|timeout| Instant::now().checked_add(timeout)))
    }

    /// Waits for the deadline. The status has no `ErrorInfo`, so that clients treat it like their own timer's.
    pub(super) async fn exceeded(self) -> Status {
        let Some(deadline) = self.0 else { return std::future::pending().await };
        let mut timer = pin!(sleep_until(deadline));
        // The clock decides, because a runtime that is late can fire both timers right after this poll.
        poll_fn(
            |context| if Instant::now() >= deadline { Poll::Ready(()) } else { timer.as_mut().poll(context) },
        )
        .await;
        Status::deadline_exceeded(
            "the deadline has passed, and the outcome of the call is unknown; try again, or allow more time",
        )
    }
}
