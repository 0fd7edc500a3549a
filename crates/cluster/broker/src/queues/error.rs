//! Errors from requests for exchanges, queues and bindings.

use highwater_node_runtime::error::BrokerError;
use highwater_routing::RoutingError;

/// Reason why a request for exchanges, queues or bindings failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    /// The request conflicts with the existing exchanges, queues or bindings. [`RoutingError::kind`] determines
    /// the AMQP reply code.
    #[error(transparent)]
    Routing(#[from] RoutingError),
    /// The cluster cannot serve the request.
    #[error(transparent)]
    Broker(#[from] BrokerError),
}
