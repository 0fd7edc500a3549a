//! Decides which HTTP status and which JSON a client gets for an error.

use highwater_gateway::BrokerError;
use highwater_gateway::convert::broker_error::detail;
use highwater_proto::v1::ErrorDetail;
use highwater_types::ErrorCode;
use http::header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use serde_json::json;
use tonic::{Code, Status};

use crate::response::{self, Response};

/// A message can quote a value of megabytes. Its start names the cause, and its end says what was expected.
const MESSAGE_START_BYTES: usize = 1000;
const MESSAGE_END_BYTES: usize = 400;

/// The reason why a request failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) detail: Box<ErrorDetail>,
    /// The methods of a path that lacks the requested one.
    pub(crate) allowed: Option<String>,
    /// The outcome of each record as a JSON list, if only some were written.
    pub(crate) records: Option<String>,
}

impl Failure {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ErrorDetail::new(code, message).into()
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self { status: StatusCode::NOT_FOUND, ..Self::invalid(message) }
    }

    pub(crate) fn wrong_method(method: &str, path: &str, allowed: impl Iterator<Item = &'static str>) -> Self {
        let allowed = allowed.collect::<Vec<_>>().join(", ");
        let failure = Self::invalid(format!("{path} has no method {method}, only {allowed}"));
        Self { status: StatusCode::METHOD_NOT_ALLOWED, allowed: Some(allowed), ..failure }
    }

    /// For a response of this node's own services that breaks their protocol.
    pub(crate) fn incomplete_response() -> Self {
        Self::new(ErrorCode::Internal, "a call within the node returned no result")
    }

    /// Returns whether the cause ends by itself, like an election.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(
            self.status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
        )
    }

    pub(crate) fn to_json(&self) -> String {
        let ErrorDetail { code, message, retriable, .. } = &*self.detail;
        let error = json!({ "code": code, "message": message, "retriable": retriable });
        match &self.records {
            Some(records) => format!(r#"{{"error":{error},"records":{records}}}"#),
            None => format!(r#"{{"error":{error}}}"#),
        }
    }

    pub(crate) fn into_response(self) -> Response {
        let json = self.to_json();
        self.into_response_with(json)
    }

    pub(crate) fn into_response_with(self, json: String) -> Response {
        let mut response = response::with_json((json + "\n").into());
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"highwater\""));
        }
        if self.is_transient() {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if let Some(allowed) = self.allowed {
            headers.insert(ALLOW, allowed.try_into().expect("the names of methods are ASCII"));
        }
        response
    }
}

impl From<ErrorDetail> for Failure {
    fn from(mut detail: ErrorDetail) -> Self {
        shorten(&mut detail.message);
        let status = match (detail.error_code(), detail.clone().into_status().code()) {
            (Some(ErrorCode::MessageTooLarge), _) => StatusCode::PAYLOAD_TOO_LARGE,
            (Some(ErrorCode::NoSpace), _) => StatusCode::INSUFFICIENT_STORAGE,
            (_, Code::InvalidArgument | Code::OutOfRange) => StatusCode::BAD_REQUEST,
            (_, Code::Unauthenticated) => StatusCode::UNAUTHORIZED,
            (_, Code::PermissionDenied) => StatusCode::FORBIDDEN,
            (_, Code::NotFound) => StatusCode::NOT_FOUND,
            // A cluster calls something unsupported until its upgrade is complete.
            (_, Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted | Code::Unimplemented) => {
                StatusCode::CONFLICT
            }
            (_, Code::ResourceExhausted) => StatusCode::TOO_MANY_REQUESTS,
            (_, Code::Unavailable) => StatusCode::SERVICE_UNAVAILABLE,
            (_, Code::DeadlineExceeded) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self { status, detail: Box::new(detail), allowed: None, records: None }
    }
}

impl From<BrokerError> for Failure {
    fn from(error: BrokerError) -> Self {
        detail(error).into()
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        match (ErrorDetail::from_status(&status), status.code()) {
            (Some(detail), _) => detail.into(),
            // The gRPC library itself refuses a message above the limit of its service.
            (None, Code::OutOfRange) => Self::new(
                ErrorCode::MessageTooLarge,
                format!("the request is too large, so split it ({})", status.message()),
            ),
            (None, _) => Self::new(ErrorCode::Internal, status.message()),
        }
    }
}

fn shorten(message: &mut String) {
    let start = message.floor_char_boundary(MESSAGE_START_BYTES);
    let end = message.ceil_char_boundary(message.len().saturating_sub(MESSAGE_END_BYTES));
    if end > MESSAGE_START_BYTES {
        message.replace_range(start..end, &format!("[{} bytes left out]", end - start));
    }
}
