//! The calls of Highwater's own API for work queues. Each stores all of its messages in a queue, or none of them.
//!
//! Calls are not forwarded as a whole: the engine reaches every queue from every node.

mod bindings;
mod browse;
mod create;
mod delete;
mod describe;
mod import;
mod policies;
mod publish;
mod put;
mod redrive;
mod settings;

use highwater_broker::{BrokerError, QueueError};
use highwater_routing::RoutingError;
use highwater_types::ErrorCode;

/// Returns the error for a queue that rejects new messages, because it has its maximum length.
fn full_queue(name: &str) -> BrokerError {
    let message = format!("queue '{name}' is full, and nothing was written; try again later");
    BrokerError::new(ErrorCode::Throttled, message)
}

/// Converts an error from a request for queues.
pub fn broker_error(error: QueueError) -> BrokerError {
    match error {
        QueueError::Broker(error) => error,
        QueueError::Routing(RoutingError::NotFound(missing)) => {
            BrokerError::new(ErrorCode::UnknownQueue, format!("there is no {missing}"))
        }
        QueueError::Routing(RoutingError::UnknownHost { name }) => {
            BrokerError::new(ErrorCode::UnknownQueue, format!("there is no virtual host '{name}'"))
        }
        QueueError::Routing(RoutingError::Different { existing, property, current, requested }) => {
            let message = format!(
                "{existing} has {property}={current}, not {requested}; request the same settings, or alter the queue"
            );
            BrokerError::invalid_request(message)
        }
        QueueError::Routing(error) => BrokerError::invalid_request(error.to_string()),
    }
}
