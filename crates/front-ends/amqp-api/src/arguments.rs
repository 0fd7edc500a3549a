//! Parses the arguments of consumers.

use highwater_amqp_wire::Table;
use highwater_routing::RoutingError;

use crate::exception::Exception;

/// Reads the priority of a consumer.
pub(crate) fn consumer_priority(arguments: &Table) -> Result<i32, Exception> {
    const PRIORITY: &str = "x-priority";
    let Some(value) = arguments.get(PRIORITY) else { return Ok(0) };
    let priority = value.as_integer().and_then(|priority| i32::try_from(priority).ok());
    priority.ok_or_else(|| RoutingError::invalid(PRIORITY, "it must be a whole number").into())
}
