//! Ids of calls. Every node that handles a call includes the call's id in each log line about it.
//!
//! A client can set the id with the `highwater-request-id` header or with the trace id of a W3C `traceparent`
//! header. Otherwise, the node generates one. A forwarded call keeps its id and, if the node exports traces,
//! its trace.

use std::fmt;

use highwater_types::NodeId;
use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::Context;
use opentelemetry::global::get_text_map_propagator;
use opentelemetry::propagation::{Extractor, Injector};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// Header that contains the id of a call.
pub const REQUEST_ID: &str = "highwater-request-id";
/// Header that contains the trace context of a call.
const TRACE_PARENT: &str = "traceparent";
/// Maximum length of an id set by a client, in bytes.
const ID_BYTES_MAX: usize = 128;

tokio::task_local! {
    /// Id of the call handled by the current task.
    pub static CURRENT_REQUEST_ID: RequestId;
}

/// Id of a call.
#[derive(Debug, Clone)]
pub enum RequestId {
    /// Value of the client's `highwater-request-id` header.
    Given(HeaderValue),
    /// Value of the client's `traceparent` header.
    Trace(HeaderValue),
    /// Generated from the node id and the sequence number of the call on this node.
    Generated(NodeId, u64),
}

impl RequestId {
    /// Returns the id in a call's headers. Without one, derives it from the node and the number of the call.
    pub fn of(headers: &HeaderMap, node: NodeId, number: u64) -> Self {
        let usable =
            |value: &&HeaderValue| !value.is_empty() && value.len() <= ID_BYTES_MAX && value.to_str().is_ok();
        if let Some(given) = headers.get(REQUEST_ID).filter(usable) {
            return Self::Given(given.clone());
        }
        match headers.get(TRACE_PARENT).filter(|value| trace_of(value).is_some()) {
            Some(parent) => Self::Trace(parent.clone()),
            None => Self::Generated(node, number),
        }
    }

    /// Returns the id as a header value.
    pub fn header(&self) -> Option<HeaderValue> {
        match self {
            Self::Given(given) => Some(given.clone()),
            Self::Trace(_) | Self::Generated(..) => HeaderValue::try_from(self.to_string()).ok(),
        }
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(given) => f.write_str(given.to_str().unwrap_or_default()),
            Self::Trace(parent) => f.write_str(trace_of(parent).unwrap_or_default()),
            Self::Generated(node, number) => write!(f, "{node}-{number}"),
        }
    }
}

/// Extracts the trace id from a `traceparent` header of the form `version-trace-parent-flags`.
fn trace_of(parent: &HeaderValue) -> Option<&str> {
    let trace = parent.to_str().ok()?.split('-').nth(1)?;
    (trace.len() == 32 && trace.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(trace)
}

/// Makes a call's span part of the client's trace. Does nothing if the node exports no traces.
pub fn continue_trace(span: &Span, headers: &HeaderMap) {
    if headers.contains_key(TRACE_PARENT) {
        let context = get_text_map_propagator(|propagator| propagator.extract(&Received(headers)));
        // Ignore the error. It only means that the node exports no traces.
        let _ = span.set_parent(context);
    }
}

/// Copies the id and the trace of the current call into the headers of a forwarded call.
pub(crate) fn propagate_request_id(headers: &mut HeaderMap) {
    if let Some(id) = CURRENT_REQUEST_ID.try_with(RequestId::header).ok().flatten() {
        headers.insert(REQUEST_ID, id);
    }
    let span = Span::current();
    if !span.is_disabled() {
        let context: Context = span.context();
        get_text_map_propagator(|propagator| propagator.inject_context(&context, &mut Sent(headers)));
    }
}

/// Lets the tracing library read request headers.
struct Received<'a>(&'a HeaderMap);

impl Extractor for Received<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

/// Lets the tracing library write request headers.
struct Sent<'a>(&'a mut HeaderMap);

impl Injector for Sent<'_> {
    fn set(&mut self, key: &str, value: String) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(key), HeaderValue::try_from(value)) {
            self.0.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(headers: &[(&'static str, &str)]) -> String {
        let headers = headers.iter().map(|(name, value)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).expect("a header"))
        });
        RequestId::of(&headers.collect(), NodeId(3), 7).to_string()
    }

    #[test]
    fn the_callers_id_wins_over_its_trace_id_and_that_over_a_generated_id() {
        let trace = ("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
        assert_eq!(id(&[(REQUEST_ID, "checkout 17"), trace]), "checkout 17");
        assert_eq!(id(&[trace]), "0af7651916cd43dd8448eb211c80319c");
        for useless in
            [&[][..], &[("traceparent", "00-xyz")], &[(REQUEST_ID, "")], &[(REQUEST_ID, &"x".repeat(129))]]
        {
            assert_eq!(id(useless), "3-7", "{useless:?}");
        }
    }

    #[test]
    fn a_forwarded_call_keeps_its_id() {
        let own = RequestId::Generated(NodeId(3), 7);
        let mut headers = HeaderMap::new();
        CURRENT_REQUEST_ID.sync_scope(own, || propagate_request_id(&mut headers));
        assert_eq!(RequestId::of(&headers, NodeId(1), 12).to_string(), "3-7");
    }
}
