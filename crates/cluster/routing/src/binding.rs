//! Bindings, and how their arguments are matched against a message's headers.

use std::fmt;
use std::sync::Arc;

use highwater_types::limits::BINDING_ARGUMENTS_BYTES_MAX;

use crate::argument::{Argument, Arguments, check_size};
use crate::error::RoutingError;
use crate::route::Field;

/// Argument that determines how the other arguments are compared with a message's headers.
const X_MATCH: &str = "x-match";
/// Prefix of arguments that are compared only if `x-match` ends with `-with-x`.
const EXTENSION_PREFIX: &str = "x-";

/// Where a binding leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// The queue with this name.
    Queue(Arc<str>),
    /// The exchange with this name.
    Exchange(Arc<str>),
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Queue(name) => write!(f, "queue '{name}'"),
            Self::Exchange(name) => write!(f, "exchange '{name}'"),
        }
    }
}

/// Connects an exchange to a queue or to another exchange. Bindings that differ in any field are separate bindings.
// `destination` must be the first field. Bindings are then sorted by destination, so `Routing` finds all bindings to a
// destination without scanning the others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Binding {
    /// Where the binding leads.
    pub destination: Destination,
    /// Name of the exchange that the binding starts from.
    pub exchange: Arc<str>,
    /// Routing key, or the pattern for it if the exchange is a topic exchange. For a consistent-hash exchange, the
    /// weight.
    pub routing_key: Arc<str>,
    /// Arguments. Only exchanges of kind `headers` use them.
    pub arguments: Arguments,
}

/// How the arguments of a binding are compared with a message's headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HeaderRule {
    /// Whether one matching header is enough.
    is_any: bool,
    /// Whether arguments that begin with `x-` count as well.
    with_extensions: bool,
}

impl Binding {
    /// Returns whether a message's headers match the arguments. `header` looks up a header by its name.
    pub(crate) fn matches_headers(&self, header: &dyn Fn(Field<'_>) -> Option<Argument>) -> bool {
        // The rule was checked when the binding was created.
        let Ok(rule) = self.header_rule() else { return false };
        let counts =
            |name: &str| name != X_MATCH && (rule.with_extensions || !name.starts_with(EXTENSION_PREFIX));
        let mut compared = self.arguments.iter().filter(|(name, _)| counts(name));
        let matches = |(name, wanted): (&String, &Argument)| match header(Field::Header(name)) {
            Some(value) => *wanted == Argument::Void || *wanted == value,
            None => false,
        };
        if rule.is_any { compared.any(matches) } else { compared.all(matches) }
    }

    /// Checks the size of the arguments. For a headers exchange, also checks the argument `x-match`.
    pub(crate) fn check_arguments(&self, is_for_headers: bool) -> Result<(), RoutingError> {
        check_size(&self.arguments, BINDING_ARGUMENTS_BYTES_MAX)?;
        if is_for_headers {
            self.header_rule()?;
        }
        Ok(())
    }

    fn header_rule(&self) -> Result<HeaderRule, RoutingError> {
        let (is_any, with_extensions) = match self.arguments.get(X_MATCH) {
            None => (false, false),
            Some(Argument::Bytes(rule)) => match rule.as_slice() {
                b"all" => (false, false),
                b"any" => (true, false),
                b"all-with-x" => (false, true),
                b"any-with-x" => (true, true),
                other => {
                    let value = format!("'{}'", String::from_utf8_lossy(other));
                    return Err(RoutingError::InvalidHeaderRule { value });
                }
            },
            Some(_) => return Err(RoutingError::InvalidHeaderRule { value: "no text".to_owned() }),
        };
        Ok(HeaderRule { is_any, with_extensions })
    }
}
