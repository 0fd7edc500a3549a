//! Arguments of queues, exchanges, bindings and policies, and how their values are read.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_types::limits::{ROUTING_NAME_BYTES_MAX, STORED_ARGUMENTS_BYTES_MAX};

use crate::error::RoutingError;
use crate::exchange;
use crate::queue_setting::QueueSetting;

/// Units of an age, in seconds. RabbitMQ's month has 31 days.
const AGE_UNITS: [(char, u64); 6] =
    [('Y', 365 * 86_400), ('M', 31 * 86_400), ('D', 86_400), ('h', 3600), ('m', 60), ('s', 1)];

/// Arguments by name.
pub type Arguments = BTreeMap<String, Argument>;

/// Value of an argument or header. All integers share one variant, because clients can encode the same integer in
/// different sizes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Argument {
    /// No value. In a binding, it matches any value.
    Void,
    /// A Boolean.
    Boolean(bool),
    /// An integer of any size.
    Integer(i64),
    /// The bits of a double-precision number.
    Float(u64),
    /// Text or bytes.
    Bytes(Vec<u8>),
    /// Seconds since the Unix epoch.
    Timestamp(u64),
    /// A table, an array or a decimal number: its type and its value, as encoded by the client.
    Encoded(Vec<u8>),
}

impl Argument {
    /// Creates an argument from a string.
    pub fn text(text: &str) -> Self {
        Self::Bytes(text.as_bytes().to_vec())
    }

    /// Returns `None` unless the value is a text in UTF-8.
    pub fn as_text(&self) -> Option<&str> {
        match self {
            Self::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    /// Reads `x-consumer-timeout`, where 0 means no timeout. RabbitMQ accepts any value, so programs pass `-1`
    /// for that too. A value that is no whole number counts as absent.
    pub fn as_timeout_ms(&self) -> Option<u64> {
        match self {
            Self::Integer(number) => Some(u64::try_from(*number).unwrap_or(0)),
            _ => None,
        }
    }

    pub(crate) fn unsigned(number: u64) -> Self {
        Self::Integer(i64::try_from(number).unwrap_or(i64::MAX))
    }

    fn size(&self) -> usize {
        match self {
            Self::Void | Self::Boolean(_) => 1,
            Self::Integer(_) | Self::Float(_) | Self::Timestamp(_) => size_of::<u64>(),
            Self::Bytes(bytes) | Self::Encoded(bytes) => bytes.len(),
        }
    }
}

impl fmt::Display for Argument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Void => f.write_str("empty"),
            Self::Boolean(value) => write!(f, "{value}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Float(bits) => write!(f, "{:?}", f64::from_bits(*bits)),
            Self::Bytes(bytes) => write!(f, "'{}'", String::from_utf8_lossy(bytes)),
            Self::Timestamp(seconds) => write!(f, "the timestamp {seconds}"),
            Self::Encoded(_) => f.write_str("a list, a table or a decimal number"),
        }
    }
}

/// Parses an age such as `12h` or `7D`. The units are `Y`, `M`, `D`, `h`, `m` and `s`.
pub fn age_ms(text: &str) -> Option<u64> {
    let (number, seconds) =
        AGE_UNITS.iter().find_map(|(unit, seconds)| Some((text.strip_suffix(*unit)?, seconds)))?;
    number.parse::<u64>().ok()?.checked_mul(seconds * 1000)
}

/// Drops the arguments without an effect if all together are too large to store. Neither RabbitMQ nor earlier versions
/// have a limit, so a client's declaration must not fail because of them.
pub fn storable_arguments(mut arguments: Arguments) -> Arguments {
    if check_size(&arguments, STORED_ARGUMENTS_BYTES_MAX).is_err() {
        arguments.retain(|name, _| {
            QueueSetting::of_argument(name).is_some_and(QueueSetting::works) || exchange::has_effect(name)
        });
    }
    arguments
}

pub(crate) fn check_size(arguments: &Arguments, max: usize) -> Result<(), RoutingError> {
    let bytes = arguments.iter().map(|(name, value)| name.len() + value.size()).sum();
    if bytes > max { Err(RoutingError::ArgumentsTooLarge { bytes, max }) } else { Ok(()) }
}

/// An argument with its name, which errors show.
#[derive(Clone, Copy)]
pub(crate) struct Given<'a>(pub(crate) &'a str, pub(crate) &'a Argument);

impl Given<'_> {
    pub(crate) fn must_be(self, expected: &str) -> RoutingError {
        RoutingError::invalid(self.0, &format!("it is {}, but must be {expected}", self.1))
    }

    pub(crate) fn number(self, min: u64) -> Result<u64, RoutingError> {
        let number = match self.1 {
            Argument::Integer(number) => u64::try_from(*number).ok(),
            _ => None,
        };
        number
            .filter(|number| *number >= min)
            .ok_or_else(|| self.must_be(&format!("a whole number from {min}")))
    }

    pub(crate) fn small_number(self) -> Result<u32, RoutingError> {
        u32::try_from(self.number(0)?).map_err(|_| self.must_be(&format!("at most {}", u32::MAX)))
    }

    pub(crate) fn priority(self) -> Result<u8, RoutingError> {
        u8::try_from(self.number(0)?).map_err(|_| self.must_be("at most 255"))
    }

    pub(crate) fn boolean(self) -> Result<bool, RoutingError> {
        match self.1 {
            Argument::Boolean(value) => Ok(*value),
            _ => Err(self.must_be("true or false")),
        }
    }

    /// RabbitMQ checks this value in a policy, but not as an argument.
    pub(crate) fn consumer_timeout_ms(self) -> Result<Option<u64>, RoutingError> {
        if self.0.starts_with("x-") { Ok(self.1.as_timeout_ms()) } else { self.number(1).map(Some) }
    }

    /// A negative number is RabbitMQ's way to turn its default limit off.
    pub(crate) fn delivery_limit(self) -> Result<Option<u32>, RoutingError> {
        if matches!(self.1, Argument::Integer(..0)) { Ok(None) } else { self.small_number().map(Some) }
    }

    pub(crate) fn name(self) -> Result<Arc<str>, RoutingError> {
        let name = self.1.as_text().filter(|name| name.len() <= ROUTING_NAME_BYTES_MAX).map(Into::into);
        name.ok_or_else(|| self.must_be(&format!("a text of up to {ROUTING_NAME_BYTES_MAX} bytes")))
    }

    pub(crate) fn age_ms(self) -> Result<u64, RoutingError> {
        let age = self.1.as_text().and_then(age_ms).filter(|age| *age > 0);
        age.ok_or_else(|| self.must_be("an age such as '7D', in one of the units Y, M, D, h, m and s"))
    }

    pub(crate) fn one_of<T: Copy + fmt::Display>(self, known: &[T]) -> Result<T, RoutingError> {
        let names: Vec<String> = known.iter().map(ToString::to_string).collect();
        let found = names.iter().position(|name| Some(name.as_str()) == self.1.as_text());
        found.map(|at| known[at]).ok_or_else(|| self.must_be(&format!("one of {}", names.join(", "))))
    }
}
