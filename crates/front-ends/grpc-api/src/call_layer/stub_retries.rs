//! Reports a passing shortage as `UNAVAILABLE` in the services for generated stubs. A stub does not retry
//! `RESOURCE_EXHAUSTED`, which is also gRPC's status for a message that is too large.
//!
//! The handlers cannot do this, because a request that finds no memory never reaches them.

use highwater_gateway::access::Rights;
use highwater_proto::v1::ErrorDetail;
use highwater_types::ErrorCode;
use tonic::Status;
use tonic::body::Body;

const STUB_SERVICES: [&str; 2] = ["/highwater.v1.RecordService/", "/highwater.v1.WorkService/"];

/// Only the calls of the HTTP API have rights before the login layer. It has its own statuses for shortages.
pub(super) fn is_of_stub(request: &http::Request<Body>) -> bool {
    STUB_SERVICES.iter().any(|service| request.uri().path().starts_with(service))
        && request.extensions().get::<Rights>().is_none()
}

pub(super) fn for_retry_policy(response: http::Response<Body>) -> http::Response<Body> {
    match Status::from_header_map(response.headers()).as_ref().and_then(ErrorDetail::from_status) {
        Some(detail) if is_shortage(&detail) => as_stub_sees(detail).into_status().into_http(),
        _ => response,
    }
}

/// Returns the error that these services report in place of this one.
pub(crate) fn as_stub_sees(detail: ErrorDetail) -> ErrorDetail {
    match is_shortage(&detail) {
        true => ErrorDetail { code: ErrorCode::Unavailable.name().to_owned(), retriable: true, ..detail },
        false => detail,
    }
}

fn is_shortage(detail: &ErrorDetail) -> bool {
    matches!(detail.error_code(), Some(ErrorCode::Throttled | ErrorCode::NoSpace))
}
