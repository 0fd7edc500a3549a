//! Builds responses. A browser must never take one for a page or a script, because records are untrusted.

use bytes::Bytes;
use highwater_listener::slow_readers::OutboundPermit;
use highwater_types::ErrorCode;
use http::HeaderValue;
use http_body_util::Full;
use tonic::body::Body;

use crate::caller::Caller;
use crate::failure::Failure;

/// A response whose body is complete or a stream.
pub type Response = http::Response<Body>;

const HEADERS: [(&str, &str); 4] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// A smaller response needs no reservation. It may report a change that has been made, so it must not fail.
const RESERVED_BYTES_MIN: usize = 16 << 10;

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

/// Counts the text toward the node's budget for slow readers until it is sent. Disconnects a client that takes too long.
pub(crate) async fn reserve(caller: &Caller, text: String) -> Result<Bytes, Failure> {
    struct Reserved {
        text: String,
        _permit: OutboundPermit,
    }

    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            self.text.as_bytes()
        }
    }

    if text.len() < RESERVED_BYTES_MIN {
        return Ok(text.into());
    }
    match OutboundPermit::acquire(&caller.api.budgets.outbound, text.len(), Some(&caller.connection)).await {
        Ok(_permit) => Ok(Bytes::from_owner(Reserved { text, _permit })),
        Err(_) => Err(Failure::new(
            ErrorCode::Timeout,
            "the request was executed, but slow clients hold all of the node's memory for responses",
        )),
    }
}
