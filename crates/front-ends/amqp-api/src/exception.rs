//! Errors that close a channel or a connection, with the reply code that tells the client why.

use highwater_amqp_wire::{DecodeError, MethodId, ReplyCode};
use highwater_gateway::{BrokerError, QueueError};
use highwater_routing::{Destination, HostName, RoutingError, RoutingErrorKind};
use highwater_types::ErrorCode;

use crate::rabbitmq_words;

/// Why a channel or a connection is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .code.text(.reason))]
pub(crate) struct Exception {
    pub(crate) code: ReplyCode,
    pub(crate) reason: String,
    /// The method that caused the error.
    pub(crate) method: Option<MethodId>,
    cause: Option<Cause>,
}

/// What [`Exception::in_rabbitmqs_words`] needs.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Cause {
    Routing(Box<RoutingError>),
    Broker(ErrorCode),
}

impl Exception {
    pub(crate) fn new(code: ReplyCode, reason: impl Into<String>) -> Self {
        Self { code, reason: reason.into(), method: None, cause: None }
    }

    /// Returns the error for an unsupported option, which is written as RabbitMQ does.
    pub(crate) fn not_implemented(option: &str) -> Self {
        Self::new(ReplyCode::NotImplemented, format!("{option} is not supported"))
    }

    /// `subject` is the queue or the exchange that the request names.
    pub(crate) fn in_rabbitmqs_words(self, subject: Option<Destination>, host: &HostName) -> Self {
        let reason = match (&self.cause, subject) {
            (Some(Cause::Routing(error)), subject) => rabbitmq_words::refusal(error, subject.as_ref(), host),
            (Some(Cause::Broker(ErrorCode::InstanceInUse)), Some(queue)) => {
                format!(
                    "{queue} in vhost '{host}' in exclusive use; `highwater queue describe` shows its consumers"
                )
            }
            // The queue was deleted during the request.
            (Some(Cause::Broker(_)), Some(queue)) if self.code == ReplyCode::NotFound => {
                rabbitmq_words::refusal(&RoutingError::NotFound(queue), None, host)
            }
            _ => return self,
        };
        Self { reason, ..self }
    }

    pub(crate) fn host_deleted(host: &HostName) -> Self {
        Self::new(ReplyCode::ConnectionForced, format!("vhost '{host}' is deleted"))
    }

    /// Sets the method that caused the error, unless it is already set.
    pub(crate) fn caused_by(self, method: MethodId) -> Self {
        Self { method: self.method.or(Some(method)), ..self }
    }

    /// Returns the class id and the method id, or zeros if the method is unknown.
    pub(crate) fn method_numbers(&self) -> (u16, u16) {
        self.method.map_or((0, 0), |method| (method.class_id, method.method_id))
    }
}

impl From<DecodeError> for Exception {
    fn from(error: DecodeError) -> Self {
        Self { code: error.reply_code(), reason: error.to_string(), method: error.method(), cause: None }
    }
}

impl From<RoutingError> for Exception {
    fn from(error: RoutingError) -> Self {
        if let RoutingError::UnknownHost { name } = &error {
            return Self::host_deleted(name);
        }
        let code = match error.kind() {
            RoutingErrorKind::NotFound => ReplyCode::NotFound,
            RoutingErrorKind::ResourceLocked => ReplyCode::ResourceLocked,
            RoutingErrorKind::PreconditionFailed => ReplyCode::PreconditionFailed,
            RoutingErrorKind::AccessRefused => ReplyCode::AccessRefused,
        };
        let exception = Self::new(code, error.to_string());
        Self { cause: Some(Cause::Routing(Box::new(error))), ..exception }
    }
}

impl From<BrokerError> for Exception {
    fn from(error: BrokerError) -> Self {
        let code = match error.code {
            ErrorCode::AccessDenied => ReplyCode::AccessRefused,
            // The login has ended, or the node cannot serve the client now. After this code, clients connect and log in
            // again.
            ErrorCode::Unauthenticated | ErrorCode::Unavailable => ReplyCode::ConnectionForced,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => ReplyCode::NotFound,
            // Another consumer has exclusive access to the queue. RabbitMQ uses the same code.
            ErrorCode::InstanceInUse => ReplyCode::AccessRefused,
            ErrorCode::Internal => ReplyCode::InternalError,
            code if code.is_retriable() => ReplyCode::ResourceError,
            _ => ReplyCode::PreconditionFailed,
        };
        Self { cause: Some(Cause::Broker(error.code)), ..Self::new(code, error.to_string()) }
    }
}

impl From<QueueError> for Exception {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Routing(error) => error.into(),
            QueueError::Broker(error) => error.into(),
        }
    }
}
