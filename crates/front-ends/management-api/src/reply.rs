//! Decides which status and which body a client gets, as RabbitMQ does.

use std::fmt::Display;

use highwater_definitions::Problems;
use highwater_gateway::{BrokerError, QueueError};
use highwater_management::ManagementError;
use highwater_routing::RoutingErrorKind;
use highwater_types::ErrorCode;
use http::{HeaderValue, Response, StatusCode};
use serde_json::{Value, json};

/// The error ends a request early.
pub(crate) type Outcome<T = Reply> = Result<T, Reply>;

#[derive(Debug, Clone)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) body: String,
    pub(crate) header: Option<(&'static str, String)>,
}

impl Reply {
    pub(crate) fn text(body: String) -> Self {
        Self { status: StatusCode::OK, body, header: None }
    }

    pub(crate) fn json(body: &Value) -> Self {
        Self::text(body.to_string())
    }

    pub(crate) fn done() -> Self {
        Self::stored(false)
    }

    pub(crate) fn stored(is_new: bool) -> Self {
        let status = if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT };
        Self { status, ..Self::text(String::new()) }
    }

    pub(crate) fn error(status: StatusCode, error: &str, reason: &dyn Display) -> Self {
        Self { status, ..Self::json(&json!({ "error": error, "reason": reason.to_string() })) }
    }

    pub(crate) fn bad_request(reason: impl Display) -> Self {
        Self::error(StatusCode::BAD_REQUEST, "bad_request", &reason)
    }

    /// RabbitMQ uses 401 for a missing right too.
    pub(crate) fn denied(reason: impl Display) -> Self {
        Self::error(StatusCode::UNAUTHORIZED, "not_authorised", &reason)
    }

    /// For the object that the path names. Clients compare both texts.
    pub(crate) fn not_found() -> Self {
        Self::error(StatusCode::NOT_FOUND, "Object Not Found", &"Not Found")
    }

    /// For an object that a change needs.
    pub(crate) fn missing(reason: impl Display) -> Self {
        Self::error(StatusCode::NOT_FOUND, "not_found", &reason)
    }

    pub(crate) fn unavailable(reason: impl Display) -> Self {
        let header = Some(("retry-after", "1".to_owned()));
        Self { header, ..Self::error(StatusCode::SERVICE_UNAVAILABLE, "service_unavailable", &reason) }
    }

    /// Replaces the reply for a missing object, where RabbitMQ has a fixed one.
    pub(crate) fn if_missing(self, reply: Self) -> Self {
        if self.status == StatusCode::NOT_FOUND { reply } else { self }
    }

    pub(crate) fn into_response(self) -> Response<String> {
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        if let Some((name, value)) = self.header {
            response.headers_mut().insert(name, HeaderValue::try_from(value).expect("the value is escaped"));
        }
        response
    }
}

impl From<BrokerError> for Reply {
    fn from(error: BrokerError) -> Self {
        match error.code {
            ErrorCode::AccessDenied | ErrorCode::Unauthenticated => Self::denied(error.message),
            ErrorCode::UnknownQueue => Self::missing(error.message),
            ErrorCode::Throttled => {
                Self { status: StatusCode::TOO_MANY_REQUESTS, ..Self::unavailable(error.message) }
            }
            ErrorCode::Internal => {
                Self::error(StatusCode::INTERNAL_SERVER_ERROR, "internal_server_error", &error.message)
            }
            code if code.is_retriable() || code == ErrorCode::NoSpace => Self::unavailable(error.message),
            _ => Self::bad_request(error.message),
        }
    }
}

impl From<QueueError> for Reply {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Broker(error) => error.into(),
            QueueError::Routing(error) => match error.kind() {
                RoutingErrorKind::NotFound => Self::missing(error),
                RoutingErrorKind::AccessRefused => Self::denied(error),
                RoutingErrorKind::ResourceLocked | RoutingErrorKind::PreconditionFailed => {
                    Self::bad_request(error)
                }
            },
        }
    }
}

impl From<Problems> for Reply {
    fn from(problems: Problems) -> Self {
        Self::bad_request(problems)
    }
}

impl From<ManagementError> for Reply {
    fn from(error: ManagementError) -> Self {
        match error {
            ManagementError::Invalid(problems) => problems.into(),
            ManagementError::NotFound(_) => Self::missing(error),
            ManagementError::Queue(error) => error.into(),
        }
    }
}
