//! Why a request for RabbitMQ's objects has failed.

use highwater_broker::{BrokerError, QueueError};
use highwater_definitions::{Key, Problems};
use highwater_queues::calls::broker_error;
use highwater_types::ErrorCode;

/// Reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ManagementError {
    /// The definition is refused, and nothing was changed.
    #[error(transparent)]
    Invalid(#[from] Problems),
    /// The named object does not exist.
    #[error("there is no {0}")]
    NotFound(String),
    /// A right is missing, the request conflicts with what exists, or the cluster cannot serve it.
    #[error(transparent)]
    Queue(#[from] QueueError),
}

impl ManagementError {
    pub(crate) fn missing(key: &Key) -> Self {
        Self::NotFound(key.to_string())
    }
}

impl From<BrokerError> for ManagementError {
    fn from(error: BrokerError) -> Self {
        Self::Queue(error.into())
    }
}

impl From<ManagementError> for BrokerError {
    fn from(error: ManagementError) -> Self {
        match error {
            ManagementError::Invalid(_) => Self::invalid_request(error.to_string()),
            ManagementError::NotFound(_) => Self::new(ErrorCode::UnknownQueue, error.to_string()),
            ManagementError::Queue(error) => broker_error(error),
        }
    }
}
