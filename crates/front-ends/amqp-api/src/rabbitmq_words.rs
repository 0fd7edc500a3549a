//! Words a refusal as RabbitMQ does. A reply code has many causes, so programs tell them apart by these words. Advice can follow.

use highwater_routing::{Destination, HostName, RoutingError};

/// Values that a property has if the declaration leaves it out.
const ABSENT: [(&str, &str); 2] = [("x-overflow", "drop-head"), ("x-single-active-consumer", "false")];

/// `subject` is the queue or the exchange that the request names.
pub(crate) fn refusal(error: &RoutingError, subject: Option<&Destination>, host: &HostName) -> String {
    let place = format!("in vhost '{host}'");
    match error {
        RoutingError::NotFound(missing) => format!("no {missing} {place}; declare it first"),
        RoutingError::Locked { name, owner } => format!(
            "cannot obtain exclusive access to locked queue '{name}' {place}. It could be originally declared on another \
             connection or the exclusive property value does not match that of the original declaration.{}",
            owner.map(|owner| format!(" It belongs to {owner}.")).unwrap_or_default()
        ),
        RoutingError::Different { existing, property, current, requested } => format!(
            "inequivalent arg '{}' for {existing} {place}: {}; declare it with the same properties, or delete it first",
            if *property == "auto-delete" { "auto_delete" } else { property },
            difference(property, requested, current)
        ),
        RoutingError::InvalidArgument { name, reason } => match subject {
            Some(subject) => format!("invalid arg '{name}' for {subject} {place}: {reason}"),
            None => error.to_string(),
        },
        RoutingError::InvalidHeaderRule { value } => {
            format!("Invalid x-match field value {value}; expected all, any, all-with-x, or any-with-x")
        }
        RoutingError::InUse { name } => format!("exchange '{name}' {place} in use; remove its bindings first"),
        RoutingError::ReservedName(Destination::Queue(name)) => reserved("queue", name),
        RoutingError::ReservedName(Destination::Exchange(name)) => reserved("exchange", name),
        RoutingError::Predeclared { name } => {
            format!("deletion of system exchange '{name}' {place} not allowed")
        }
        RoutingError::Internal { name } => {
            format!(
                "cannot publish to internal exchange '{name}' {place}; publish to an exchange that it is bound to"
            )
        }
        RoutingError::DefaultExchange => {
            "operation not permitted on the default exchange; use another one".to_owned()
        }
        RoutingError::QueueLimit { .. } => match subject {
            Some(subject) => format!("cannot declare {subject}: {error}"),
            None => error.to_string(),
        },
        _ => error.to_string(),
    }
}

fn reserved(kind: &str, name: &str) -> String {
    format!("{kind} name '{name}' contains reserved prefix 'amq.*'; choose another name")
}

fn difference(property: &str, requested: &str, current: &str) -> String {
    let is_absent = |value: &str| value == "none" || ABSENT.contains(&(property, value));
    let typed = |value: &str| {
        let kind = match value {
            "true" | "false" => "bool",
            _ if value.parse::<i32>().is_ok() => "signedint",
            _ if value.parse::<i64>().is_ok() => "long",
            _ => "longstr",
        };
        format!("the value '{value}' of type '{kind}'")
    };
    match (is_absent(requested), is_absent(current)) {
        (true, _) => format!("received none but current is {}", typed(current)),
        (_, true) => format!("received {} but current is none", typed(requested)),
        _ => format!("received '{requested}' but current is '{current}'"),
    }
}
