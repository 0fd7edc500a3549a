//! Pool of connections for forwarded calls, keyed by node address.
//!
//! Other calls between nodes use separate connections, so that many waiting readers cannot delay a metadata
//! change. Each connection carries a limited number of calls. When all connections to a node are full, the pool
//! opens another one, up to a maximum number. Calls that wait have connections of their own, so that idle consumers
//! never keep a write or an acknowledgement from being forwarded.
//!
//! Invariant: the HTTP/2 window of a connection is as large as the combined windows of all its calls. A
//! response that no client reads therefore does not block other responses.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use highwater_broker::{BrokerError, KnownNodes};
use highwater_types::{ErrorCode, limits};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower_service::Service;

use crate::dial::{Dial, endpoint};
use crate::inbound_body::InboundBody;
use crate::inbound_budget::InboundBudget;

/// A slot for one call on a connection. Freed on drop.
#[derive(Debug)]
pub struct CallSlot {
    _permit: OwnedSemaphorePermit,
}

/// Each lane has its own connections to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// The other node responds as soon as it can.
    Prompt,
    /// The other node waits for records or for an assignment.
    Waiting,
}

impl Lane {
    pub(super) fn of(wait: Duration) -> Self {
        if wait.is_zero() { Self::Prompt } else { Self::Waiting }
    }
}

/// Connections to all other nodes.
pub(super) struct Pool {
    dial: Dial,
    known: KnownNodes,
    open: Mutex<BTreeMap<(Lane, String), Vec<Pooled>>>,
    /// Memory budget for records received from other nodes.
    budget: InboundBudget,
}

struct Pooled {
    channel: Channel,
    calls: Arc<Semaphore>,
}

impl Pool {
    pub(super) fn new(dial: Dial, known: KnownNodes, received_bytes_max: usize) -> Self {
        let budget = InboundBudget::new(received_bytes_max);
        Self { dial, known, open: Mutex::default(), budget }
    }

    /// Returns a connection to the node with the client address `address`, and a slot for one call.
    pub(super) fn channel(&self, address: &str, lane: Lane) -> Result<(Channel, CallSlot), BrokerError> {
        let for_calls = self.known.address_for_calls(address);
        let mut open = self.open.lock();
        if for_calls.is_some() {
            // Drop the connections to the client port. They were opened before the peer port was
            // known.
            open.remove(&(lane, address.to_owned()));
        }
        let address = for_calls.as_deref().unwrap_or(address);
        let pooled = open.entry((lane, address.to_owned())).or_default();
        for connection in pooled.iter().filter(|connection| connection.calls.available_permits() > 0) {
            if let Ok(permit) = Arc::clone(&connection.calls).try_acquire_owned() {
                return Ok((connection.channel.clone(), CallSlot { _permit: permit }));
            }
        }
        let (connections, calls) = (limits::FORWARD_CONNECTIONS_MAX, limits::FORWARD_CALLS_PER_CONNECTION_MAX);
        let semaphore = Arc::new(Semaphore::new(calls));
        let permit = Arc::clone(&semaphore).try_acquire_owned().ok().filter(|_| pooled.len() < connections);
        let Some(permit) = permit else {
            let message = format!(
                "this node already forwards {} calls to the leader at {address}, which is its limit; ask the \
                 leader itself, or try again later",
                connections * calls
            );
            return Err(BrokerError::new(ErrorCode::Throttled, message));
        };
        let channel = (self.dial)(windows(endpoint(address)?, lane, pooled.len()));
        pooled.push(Pooled { channel: channel.clone(), calls: semaphore });
        Ok((channel, CallSlot { _permit: permit }))
    }

    /// Like [`Pool::channel`], but for calls that return records.
    pub(super) fn metered(&self, address: &str, lane: Lane) -> Result<(Metered, CallSlot), BrokerError> {
        let (channel, slot) = self.channel(address, lane)?;
        Ok((Metered { channel, budget: self.budget.clone() }, slot))
    }
}

// The first connection and the wide ones after it take no more memory than the wide ones of the other lane.
const _: () = assert!(
    limits::FORWARD_PAGE_WINDOW_BYTES as usize
        <= limits::FORWARD_WIDE_CONNECTIONS_MAX / 2 * limits::FORWARD_STREAM_WINDOW_BYTES as usize
);

fn windows(endpoint: Endpoint, lane: Lane, earlier_connections: usize) -> Endpoint {
    let wide_max = limits::FORWARD_WIDE_CONNECTIONS_MAX;
    let stream = match (lane, earlier_connections) {
        (Lane::Prompt, 0) => limits::FORWARD_PAGE_WINDOW_BYTES,
        (Lane::Prompt, earlier) if earlier <= wide_max / 2 => limits::FORWARD_STREAM_WINDOW_BYTES,
        (Lane::Waiting, earlier) if earlier < wide_max => limits::FORWARD_STREAM_WINDOW_BYTES,
        _ => limits::FORWARD_NARROW_WINDOW_BYTES,
    };
    let calls = u32::try_from(limits::FORWARD_CALLS_PER_CONNECTION_MAX).unwrap_or(u32::MAX);
    endpoint
        .initial_stream_window_size(stream)
        .initial_connection_window_size(stream.saturating_mul(calls))
        .max_frame_size(limits::HTTP2_FRAME_BYTES)
        .tcp_nodelay(true)
}

/// A connection that reserves memory for its responses in the pool's budget.
#[derive(Clone)]
pub struct Metered {
    channel: Channel,
    budget: InboundBudget,
}

type Answer = Result<http::Response<Body>, tonic::transport::Error>;

impl Service<http::Request<Body>> for Metered {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = Pin<Box<dyn Future<Output = Answer> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let answer = self.channel.call(request);
        let budget = self.budget.clone();
        Box::pin(async move {
            let counted = |inner| Body::new(InboundBody::new(inner, budget));
            answer.await.map(|response| response.map(counted))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_beyond_the_limit_are_refused_and_freed_slots_are_reused() {
        let pool = Pool::new(Arc::new(|endpoint| endpoint.connect_lazy()), KnownNodes::new(), 1 << 20);
        let max = limits::FORWARD_CONNECTIONS_MAX * limits::FORWARD_CALLS_PER_CONNECTION_MAX;
        let mut calls: Vec<_> =
            (0..max).map(|_| pool.channel("127.0.0.1:1", Lane::Waiting).expect("room")).collect();
        let refused = pool.channel("127.0.0.1:1", Lane::Waiting).expect_err("full");
        assert_eq!(refused.code, ErrorCode::Throttled);
        assert!(pool.channel("127.0.0.1:2", Lane::Waiting).is_ok(), "another node has room");
        assert!(pool.channel("127.0.0.1:1", Lane::Prompt).is_ok(), "a write has room");
        calls.swap_remove(7);
        assert!(pool.channel("127.0.0.1:1", Lane::Waiting).is_ok());
    }
}
