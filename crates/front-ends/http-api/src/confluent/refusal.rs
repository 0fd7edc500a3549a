//! Decides which status and which `error_code` Confluent's clients get for an error.

use highwater_types::ErrorCode;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use serde_json::json;
use tonic::Status;

use super::MEDIA_TYPE;
use crate::failure::Failure;
use crate::response::Response;

/// A [`Failure`] in Confluent's terms.
pub(crate) struct Refusal {
    failure: Failure,
    /// Without one, the failure's status is also its `error_code`.
    pub(super) code: Option<Code>,
}

/// Confluent's numbers. The first three digits are the status.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    AccessDenied = 40301,
    UnknownSubject = 40401,
    UnknownVersion = 40402,
    UnknownSchema = 40403,
    SubjectAlreadyDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionAlreadyDeleted = 40406,
    VersionNotDeleted = 40407,
    NoOwnConfig = 40408,
    NoOwnMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidConfig = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    InvalidRuleSet = 42210,
}

impl Refusal {
    pub(super) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { failure: Failure::invalid(message), code: Some(code) }
    }

    /// For a route on which Confluent has another number for the same error.
    pub(super) fn replace(self, usual: Code, here: Code) -> Self {
        if self.code == Some(usual) { Self { code: Some(here), ..self } } else { self }
    }

    pub(crate) fn into_response(self) -> Response {
        let Self { mut failure, code } = self;
        if let Some(code) = code {
            failure.status = StatusCode::from_u16(code as u16 / 100).expect("a code starts with its status");
        }
        let error_code = code.map_or(failure.status.as_u16(), |code| code as u16);
        let json = json!({ "error_code": error_code, "message": failure.detail.message }).to_string();
        let mut response = failure.into_response_with(json);
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response
    }
}

impl From<Failure> for Refusal {
    fn from(mut failure: Failure) -> Self {
        let error = failure.detail.error_code();
        if error == Some(ErrorCode::IncompatibleSchema) {
            failure.status = StatusCode::CONFLICT;
        } else if failure.status != StatusCode::TOO_MANY_REQUESTS
            && (failure.detail.retriable || failure.is_transient())
        {
            // Each change may be repeated. A client must not read an election as "not found" or "incompatible".
            failure.status = StatusCode::SERVICE_UNAVAILABLE;
        }
        Self { code: error.and_then(Code::of), failure }
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Failure::from(status).into()
    }
}

impl Code {
    fn of(error: ErrorCode) -> Option<Self> {
        Some(match error {
            ErrorCode::AccessDenied => Self::AccessDenied,
            ErrorCode::UnknownSubject => Self::UnknownSubject,
            ErrorCode::UnknownSchemaVersion => Self::UnknownVersion,
            ErrorCode::UnknownSchema => Self::UnknownSchema,
            ErrorCode::SchemaAlreadyDeleted => Self::SubjectAlreadyDeleted,
            ErrorCode::SchemaNotDeleted => Self::SubjectNotDeleted,
            ErrorCode::InvalidSchema => Self::InvalidSchema,
            ErrorCode::InvalidConfig => Self::InvalidConfig,
            ErrorCode::SchemaChangeRefused | ErrorCode::Unsupported => Self::NotPermitted,
            ErrorCode::SchemaReferenced => Self::Referenced,
            ErrorCode::InvalidSubject => Self::InvalidSubject,
            _ => return None,
        })
    }
}
