//! Counts and traces a gRPC call, from the first byte of the request to the end of the response.

mod log_slow_calls;

use std::cell::Cell;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::request_id::{CURRENT_REQUEST_ID, RequestId, continue_trace};
use highwater_listener::connection::ConnectionInfo;
use highwater_proto::v1::ErrorDetail;
use http::{HeaderMap, HeaderValue};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use tracing::Span;
use tracing::field::Empty;

use super::call_stats::{CallStats, MethodStats};

/// Log target of all call events, for use in log filters.
const TARGET: &str = "highwater::calls";

thread_local! {
    /// Topic that was passed to [`record_topic`] but has not been stored in the call yet.
    static TOPIC: Cell<Option<String>> = const { Cell::new(None) };
}

/// Adds a topic to the span and log lines of the current call. Must be called from the task that handles the
/// call.
pub(crate) fn record_topic(topic: &str) {
    TOPIC.set(Some(topic.to_owned()));
    let span = Span::current();
    if !span.is_disabled() {
        span.record("topic", topic);
    }
}

/// A call in progress. Counts as cancelled if it is dropped before [`TrackedCall::end`] is called.
pub(crate) struct TrackedCall {
    stats: Arc<CallStats>,
    method: Arc<MethodStats>,
    id: RequestId,
    peer: Option<SocketAddr>,
    /// Topic set with [`record_topic`].
    topic: Option<String>,
    began: Instant,
    span: Span,
    has_ended: bool,
}

impl TrackedCall {
    pub(super) fn begin(stats: &Arc<CallStats>, request: &http::Request<Body>) -> Self {
        let peer = request.extensions().get::<ConnectionInfo>().and_then(|connection| connection.peer);
        Self::of(stats, request.uri().path(), request.headers(), peer)
    }

    /// Begins a call that may have no request of its own.
    pub(crate) fn of(
        stats: &Arc<CallStats>,
        path: &str,
        headers: &HeaderMap,
        peer: Option<SocketAddr>,
    ) -> Self {
        let method = Arc::clone(stats.method(path));
        method.begun.fetch_add(1, Relaxed);
        let id = RequestId::of(headers, stats.node, stats.begun.fetch_add(1, Relaxed));
        let span = tracing::debug_span!(
            target: TARGET,
            "call",
            otel.name = %path.trim_start_matches('/'),
            otel.kind = "server",
            request_id = %id,
            peer = peer.map(display),
            topic = Empty,
            code = Empty,
            otel.status_code = Empty,
        );
        if !span.is_disabled() {
            continue_trace(&span, headers);
        }
        Self {
            stats: Arc::clone(stats),
            method,
            id,
            peer,
            topic: None,
            began: Instant::now(),
            span,
            has_ended: false,
        }
    }

    /// Returns the id of the call as a header value.
    pub(super) fn request_id_header(&self) -> Option<HeaderValue> {
        self.id.header()
    }

    /// Runs `work` within the call's span, so that log lines contain the span and the call's id.
    pub(super) fn within<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let entered = self.span.enter();
        let done = CURRENT_REQUEST_ID.sync_scope(self.id.clone(), work);
        drop(entered);
        if let Some(topic) = TOPIC.take() {
            self.topic = Some(topic);
        }
        done
    }

    /// Runs all the work of the call, and ends it.
    #[expect(clippy::result_large_err, reason = "the error is sent to the client as it is")]
    pub(crate) async fn run<T>(
        mut self,
        work: impl Future<Output = Result<T, BrokerError>>,
    ) -> Result<T, ErrorDetail> {
        let mut work = pin!(work);
        let result = poll_fn(|context| self.within(|| work.as_mut().poll(context))).await.map_err(detail);
        self.end(&result.as_ref().map_or_else(|error| error.clone().into_status(), |_| Status::ok("")));
        result
    }

    fn count(&self, code: Code) {
        self.method.ended[code as usize].fetch_add(1, Relaxed);
        if !self.method.is_stream {
            self.method.duration_us.record_time(self.began.elapsed());
        }
    }
}

impl Drop for TrackedCall {
    fn drop(&mut self) {
        if !self.has_ended {
            self.count(Code::Cancelled);
        }
    }
}
