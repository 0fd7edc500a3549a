//! Layer around every gRPC call. It wraps the bodies of the request and the response:
//!
//! ```text
//! request  ─▶ InboundBody   reserves memory for each message                    ─▶ handler
//! response ◀─ OutboundBody  releases a message's memory once the message is sent ◀─ handler
//! ```
//!
//! A request with gzip is decompressed first. Responses are never compressed: every stub advertises gzip, whether or not
//! its program wants to spend CPU time on it.
//!
//! On shutdown, both bodies also end the streams of the health and reflection services. [`TrackedCall`]
//! counts, traces and logs the call. [`CallStats`] contains the counters.

mod call_stats;
mod deadline;
mod outbound_body;
mod stub_retries;
mod tracked_call;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use highwater_gateway::inbound_body::{InboundBody, LongLists, RequestAborted, StopFuture, UnaryPermit, gzip};
use highwater_gateway::inbound_budget::InboundBudget;
use highwater_gateway::request_id::REQUEST_ID;
use highwater_listener::Budgets;
use highwater_types::limits;
use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::{Code, Status};
use tower_layer::Layer;
use tower_service::Service;

use self::deadline::Deadline;
use self::outbound_body::OutboundBody;
use crate::HEALTH_CHECK_BYTES_MAX;

pub use self::call_stats::CallStats;
pub(crate) use self::outbound_body::OutboundPermits;
pub(crate) use self::stub_retries::as_stub_sees;
pub(crate) use self::tracked_call::{TrackedCall, record_topic};

/// Path prefix of the health and reflection services. The gRPC libraries that implement them do not end open
/// streams on shutdown, so this layer ends them. Otherwise, one client with an open stream could delay the
/// shutdown until the shutdown deadline.
const LIBRARY_SERVICES: &str = "/grpc.";
/// This handler needs the address that the client has dialled, which tonic does not pass on.
const DESCRIBE_CLUSTER: &str = "/highwater.v1.AdminService/DescribeCluster";

/// Tracks each call and limits the memory used by its request.
#[derive(Clone)]
pub(crate) struct CallLayer {
    stats: Arc<CallStats>,
    compressed: InboundBudget,
    inbound: InboundBudget,
    decoded: InboundBudget,
    stopped: CancellationToken,
}

impl CallLayer {
    /// Creates the layer. Cancelling `stopped` ends the streams of the health and reflection services.
    pub(crate) fn new(stats: Arc<CallStats>, budgets: Budgets, stopped: CancellationToken) -> Self {
        let Budgets { inbound, decoded, http_bodies: compressed, .. } = budgets;
        Self { stats, compressed, inbound, decoded, stopped }
    }
}

impl<S> Layer<S> for CallLayer {
    type Service = CallService<S>;

    fn layer(&self, inner: S) -> CallService<S> {
        CallService { inner, layer: self.clone() }
    }
}

/// Service that [`CallLayer`] wraps around the handlers.
#[derive(Clone)]
pub(crate) struct CallService<S> {
    inner: S,
    layer: CallLayer,
}

/// Takes the outcome of a tracked call. If it is dropped, the call counts as cancelled.
pub type EndCall = Box<dyn FnOnce(&Status) + Send>;

impl<S> CallService<S> {
    /// Counts and logs a request without executing it.
    pub(crate) fn track(&self, request: &http::Request<Body>) -> EndCall {
        let call = TrackedCall::begin(&self.layer.stats, request);
        Box::new(move |status: &Status| call.end(status))
    }
}

impl<S> Service<http::Request<Body>> for CallService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let CallLayer { stats, compressed, inbound, decoded, stopped } = &self.layer;
        let mut call = TrackedCall::begin(stats, &request);
        let is_library_service = request.uri().path().starts_with(LIBRARY_SERVICES);
        let stop = || is_library_service.then(|| Box::pin(stopped.clone().cancelled_owned()));
        let (request_stop, response_stop) = (stop(), stop());
        let unary_permit: Arc<UnaryPermit> = Arc::new(Mutex::new(None));
        let aborted = RequestAborted::default();
        if request.uri().path() == DESCRIBE_CLUSTER
            && let Some(dialled) = request.uri().authority().cloned()
        {
            request.extensions_mut().insert(dialled);
        }
        let (method, lists) = (request.uri().clone(), LongLists::default());
        request.extensions_mut().insert(lists.clone());
        let deadline = Deadline::of(request.headers());
        let is_of_stub = stub_retries::is_of_stub(&request);
        let names_encoding = request.headers().contains_key(gzip::ENCODING);
        let bytes_max =
            if is_library_service { HEALTH_CHECK_BYTES_MAX } else { limits::GRPC_REQUEST_BYTES_MAX };
        let request = gzip::decompressed(request, compressed, bytes_max).map(|inner| {
            let body =
                InboundBody::new(inner, inbound.clone()).decoded_within(decoded.clone(), method, lists.clone());
            Body::new(body.of_request(Arc::downgrade(&unary_permit), aborted.clone(), request_stop))
        });
        let response = call.within(|| self.inner.call(request));
        Box::pin(async move {
            let mut response = pin!(response);
            let handled = poll_fn(|context| lists.run(|| call.within(|| response.as_mut().poll(context))));
            let mut response: http::Response<Body> = tokio::select! {
                biased;
                response = handled => response?,
                status = deadline.exceeded() => status.into_http(),
            };
            if is_of_stub {
                response = stub_retries::for_retry_policy(response);
            }
            if names_encoding {
                response
                    .headers_mut()
                    .insert("grpc-accept-encoding", HeaderValue::from_static("gzip,identity"));
            }
            // The handler of a unary call has finished, so release the memory of its message. The handler of a
            // streaming call has only started to read, so let the request body release the memory of each
            // message.
            drop(unary_permit);
            Ok(track_response(call, response, &aborted, response_stop))
        })
    }
}

/// Tracks a call until its response ends, or stops immediately if the call failed before its first response
/// message.
fn track_response(
    call: TrackedCall,
    mut response: http::Response<Body>,
    aborted: &RequestAborted,
    stopped: Option<StopFuture>,
) -> http::Response<Body> {
    // A response without messages carries its status in the headers.
    if let Some(status) = Status::from_header_map(response.headers()) {
        // The gRPC library reports a missing message as an internal error, even if the client has cancelled the call.
        if status.code() == Code::Internal && aborted.is_set() {
            call.end(&Status::cancelled("the client cancelled the call"));
            return response;
        }
        if status.code() != Code::Ok
            && let Some(id) = call.request_id_header()
        {
            response.headers_mut().insert(HeaderName::from_static(REQUEST_ID), id);
        }
        call.end(&status);
        return response;
    }
    let permits = response.extensions_mut().remove::<OutboundPermits>();
    response.map(|inner| Body::new(OutboundBody { inner, call: Some(call), permits, stopped }))
}
