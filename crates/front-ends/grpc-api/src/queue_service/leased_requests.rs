//! The requests of a `TakeMessages` stream, and the lease that each of them renews. A proxy answers pings for a frozen
//! client, so only a request proves that the client is alive.
//!
//! Invariant: the lease runs only while the client holds messages.

use std::collections::VecDeque;
use std::future::pending;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::status;
use highwater_proto::v1;
use highwater_types::ErrorCode;
use prost::Message as _;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// Limits the requests that are read while a response waits for the client. Further ones do not renew the lease.
const READ_AHEAD_BYTES_MAX: usize = 1 << 20;

pub(super) struct LeasedRequests<S> {
    /// `None` once the client has half-closed it.
    stream: Option<S>,
    read_ahead: VecDeque<v1::TakeMessagesRequest>,
    read_ahead_bytes: usize,
    /// Zero if the client wants none.
    lease: Duration,
    expires_at: Option<Instant>,
    /// When the oldest held message reaches the queue's consumer timeout. No request moves this.
    overdue_at: Option<Instant>,
}

impl<S> LeasedRequests<S>
where
    S: Stream<Item = Result<v1::TakeMessagesRequest, Status>> + Unpin,
{
    pub(super) fn new(stream: S) -> Self {
        let (stream, read_ahead) = (Some(stream), VecDeque::new());
        Self {
            stream,
            read_ahead,
            read_ahead_bytes: 0,
            lease: Duration::ZERO,
            expires_at: None,
            overdue_at: None,
        }
    }

    pub(super) fn set_lease(&mut self, lease: Duration) {
        self.lease = lease;
    }

    /// Starts the lease with the first message that the client holds, and ends it with the last.
    pub(super) fn note_held(&mut self, messages: usize, overdue_at: Option<Instant>) {
        self.overdue_at = overdue_at;
        let runs = messages > 0 && !self.lease.is_zero();
        self.expires_at = runs.then(|| self.expires_at.unwrap_or_else(|| Instant::now() + self.lease));
    }

    /// Returns the next request, or an error once the lease has expired. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Result<v1::TakeMessagesRequest, Status>> {
        let Some(request) = self.read_ahead.pop_front() else { return self.receive().await };
        self.read_ahead_bytes -= memory_bytes(&request);
        Some(Ok(request))
    }

    /// Completes when the lease expires or the stream breaks. Keeps the requests for [`Self::next`]. Cancel-safe.
    pub(super) async fn lost(&mut self) -> Status {
        while self.expires_at.is_some() && self.read_ahead_bytes < READ_AHEAD_BYTES_MAX {
            match self.receive().await {
                Some(Ok(request)) => {
                    self.read_ahead_bytes += memory_bytes(&request);
                    self.read_ahead.push_back(request);
                }
                Some(Err(end)) => return end,
                None => break,
            }
        }
        expiry(self.expires_at, self.lease, self.overdue_at).await
    }

    async fn receive(&mut self) -> Option<Result<v1::TakeMessagesRequest, Status>> {
        let (expires_at, lease, overdue_at) = (self.expires_at, self.lease, self.overdue_at);
        let stream = self.stream.as_mut()?;
        let request = tokio::select! {
            biased;
            request = stream.next() => request,
            expired = expiry(expires_at, lease, overdue_at) => return Some(Err(expired)),
        };
        self.expires_at = expires_at.map(|_| Instant::now() + lease);
        if request.is_none() {
            self.stream = None;
        }
        request
    }
}

/// A delivery id takes one byte or more in a request, and eight in memory.
fn memory_bytes(request: &v1::TakeMessagesRequest) -> usize {
    size_of_val(request) + 8 * request.encoded_len()
}

async fn expiry(at: Option<Instant>, lease: Duration, overdue_at: Option<Instant>) -> Status {
    if let Some(overdue_at) = overdue_at.filter(|overdue_at| at.is_none_or(|at| *overdue_at < at)) {
        sleep_until(overdue_at).await;
        let message = "a message got no outcome within the queue's consumer timeout, so the client's messages have \
                       returned to the queue; open a new stream, and finish sooner or raise the timeout";
        return status(BrokerError::new(ErrorCode::Timeout, message));
    }
    let Some(at) = at else { return pending().await };
    sleep_until(at).await;
    let message = format!(
        "the lease has expired: the client sent nothing for {} ms, so its messages have returned to the queue; open \
         a new stream, and raise lease_ms or send an empty 'finish' during long work",
        lease.as_millis()
    );
    status(BrokerError::new(ErrorCode::Timeout, message))
}
