//! Builds responses. A browser must never take one for a page or a script, because records are untrusted.

use bytes::Bytes;
use highwater_gateway::compute::{ComputeThreads, Effort};
use highwater_listener::slow_readers::OutboundPermit;
use http::HeaderValue;
use http_body_util::Full;
use tonic::body::Body;

use crate::caller::Caller;
use crate::schema::SMALL_BYTES_MAX;

/// A response whose body is complete or a stream.
pub type Response = http::Response<Body>;

const HEADERS: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// Separate from the parsers, so that a bulk load does not delay readers.
static PRINTERS: ComputeThreads = ComputeThreads::new(2);
/// A message exists with its own type, as a dynamic message, and as text.
const MEMORY_PER_PRINTED_BYTE: usize = 3;

pub(crate) fn with_json(json: Bytes) -> Response {
    with_body("application/json", Body::new(Full::new(json)))
}

pub(crate) fn with_body(content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    for (name, value) in HEADERS.into_iter().chain([("content-type", content_type)]) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Prints a message whose encoding has `bytes` bytes. The text counts toward the node's outbound budget until it is
/// sent, and a client that takes too long is disconnected. Never fails, because the message may report a change that
/// has been made.
pub(crate) async fn print(
    caller: &Caller,
    bytes: usize,
    to_text: impl FnOnce() -> String + Send + 'static,
) -> Bytes {
    struct Reserved {
        text: String,
        _permit: OutboundPermit,
    }

    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            self.text.as_bytes()
        }
    }

    let budget = &caller.api.budgets.outbound;
    let printing = budget.count(bytes * MEMORY_PER_PRINTED_BYTE);
    let effort = Effort::long_if(bytes > SMALL_BYTES_MAX);
    let (text, _printing) = PRINTERS.run(effort, move || (to_text(), printing)).await;
    if text.len() <= SMALL_BYTES_MAX {
        return text.into();
    }
    let permit = OutboundPermit::new(budget, text.len(), Some(&caller.connection));
    Bytes::from_owner(Reserved { text, _permit: permit })
}
