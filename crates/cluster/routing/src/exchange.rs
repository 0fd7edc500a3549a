//! Exchanges, including the predeclared ones.

use std::fmt;
use std::sync::Arc;

use highwater_types::limits::STORED_ARGUMENTS_BYTES_MAX;

use crate::DEFAULT_EXCHANGE;
use crate::argument::{Argument, Arguments, Given, check_size};
use crate::binding_trie::BindingTrie;
use crate::consistent_hash::{HASH_HEADER, HASH_PROPERTY, hashed_field};
use crate::error::{Property, RoutingError};
use crate::policy::Policy;

const ALTERNATE_EXCHANGE: &str = "alternate-exchange";
/// Argument of a delayed exchange: the type by which it routes messages when their delay is over.
const DELAYED_TYPE: &str = "x-delayed-type";

/// Exchanges that always exist. They cannot be deleted.
pub(crate) const PREDECLARED: [(&str, ExchangeKind); 6] = [
    (DEFAULT_EXCHANGE, ExchangeKind::Direct),
    ("amq.direct", ExchangeKind::Direct),
    ("amq.fanout", ExchangeKind::Fanout),
    ("amq.headers", ExchangeKind::Headers),
    ("amq.match", ExchangeKind::Headers),
    ("amq.topic", ExchangeKind::Topic),
];

/// Type of an exchange. Determines which bindings a message follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExchangeKind {
    /// Bindings with the message's routing key.
    Direct,
    /// All bindings.
    Fanout,
    /// Bindings whose pattern matches the message's routing key.
    Topic,
    /// Bindings whose arguments match the message's headers.
    Headers,
    /// One binding, chosen by a hash of the routing key, a header or a property.
    ConsistentHash,
}

impl fmt::Display for ExchangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "direct",
            Self::Fanout => "fanout",
            Self::Topic => "topic",
            Self::Headers => "headers",
            Self::ConsistentHash => "x-consistent-hash",
        })
    }
}

/// Properties that a client specifies when it declares an exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExchangeProperties {
    /// How the exchange chooses among its bindings.
    pub kind: ExchangeKind,
    /// Whether the exchange was declared as durable. Non-durable exchanges also survive restarts.
    pub is_durable: bool,
    /// Whether the exchange is deleted with its last binding.
    pub is_auto_delete: bool,
    /// Whether only other exchanges may send messages to this one.
    pub is_internal: bool,
    /// Exchange for messages that match no binding.
    pub alternate: Option<Arc<str>>,
    /// Whether the exchange routes a message only after the delay in its headers (`x-delayed-message`).
    pub is_delayed: bool,
    /// The arguments as they were given. Older versions did not store them.
    pub arguments: Arguments,
}

impl ExchangeProperties {
    /// Type with which clients declare a delayed exchange. Its other type is then an argument.
    pub const DELAYED_TYPE: &str = "x-delayed-message";

    /// Returns the properties of a durable exchange without special behaviour.
    pub fn new(kind: ExchangeKind) -> Self {
        Self {
            kind,
            is_durable: true,
            is_auto_delete: false,
            is_internal: false,
            alternate: None,
            is_delayed: false,
            arguments: Arguments::new(),
        }
    }

    /// Returns the properties of a durable exchange. Unknown arguments are stored and have no effect.
    ///
    /// # Errors
    /// Returns an error if the type is unknown or an argument is invalid.
    pub fn parse(type_name: &str, arguments: Arguments) -> Result<Self, RoutingError> {
        use ExchangeKind::{ConsistentHash, Direct, Fanout, Headers, Topic};
        let is_delayed = type_name == Self::DELAYED_TYPE;
        let name = match (is_delayed, arguments.get(DELAYED_TYPE).and_then(Argument::as_text)) {
            (false, _) => type_name,
            (true, Some(Self::DELAYED_TYPE)) => {
                return Err(RoutingError::invalid(
                    DELAYED_TYPE,
                    "'x-delayed-message' cannot be used for 'x-delayed-type'",
                ));
            }
            (true, Some(name)) => name,
            (true, None) => {
                return Err(RoutingError::invalid(
                    DELAYED_TYPE,
                    "'x-delayed-type' must be an existing exchange type",
                ));
            }
        };
        let kind =
            [Direct, Fanout, Topic, Headers, ConsistentHash].into_iter().find(|kind| kind.to_string() == name);
        let kind = kind.ok_or_else(|| RoutingError::UnknownExchangeType { name: name.to_owned() })?;
        let alternate = arguments
            .get(ALTERNATE_EXCHANGE)
            .map(|value| Given(ALTERNATE_EXCHANGE, value).name())
            .transpose()?;
        let properties = Self { alternate, is_delayed, arguments, ..Self::new(kind) };
        properties.check()?;
        Ok(properties)
    }

    pub(crate) fn check(&self) -> Result<(), RoutingError> {
        if self.kind == ExchangeKind::ConsistentHash {
            hashed_field(&self.arguments)?;
        }
        check_size(&self.arguments, STORED_ARGUMENTS_BYTES_MAX)
    }

    /// Returns the type with which clients declare the exchange.
    pub fn type_name(&self) -> String {
        if self.is_delayed { Self::DELAYED_TYPE.to_owned() } else { self.kind.to_string() }
    }

    /// Returns the arguments with which clients declare the exchange, even if an older version did not store them.
    pub fn shown_arguments(&self) -> Arguments {
        let mut arguments = self.arguments.clone();
        if let Some(alternate) = &self.alternate {
            arguments.insert(ALTERNATE_EXCHANGE.to_owned(), Argument::text(alternate));
        }
        if self.is_delayed {
            arguments.insert(DELAYED_TYPE.to_owned(), Argument::text(&self.kind.to_string()));
        }
        arguments
    }

    /// Returns the properties under their AMQP names. Two exchanges have the same properties if the lists are equal.
    pub(crate) fn listed(&self) -> Vec<Property> {
        vec![
            ("type", self.type_name()),
            (DELAYED_TYPE, if self.is_delayed { self.kind.to_string() } else { "none".to_owned() }),
            ("durable", self.is_durable.to_string()),
            ("auto-delete", self.is_auto_delete.to_string()),
            ("internal", self.is_internal.to_string()),
            (ALTERNATE_EXCHANGE, self.alternate.as_deref().unwrap_or("none").to_owned()),
        ]
    }
}

/// An exchange with its bindings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exchange {
    /// Name, unique among the exchanges.
    pub name: Arc<str>,
    /// Properties with which the exchange was declared.
    pub properties: ExchangeProperties,
    /// The policy that applies to the exchange.
    pub policy: Option<Arc<Policy>>,
    pub(crate) bindings: BindingTrie,
}

impl Exchange {
    pub(crate) fn new(name: Arc<str>, properties: ExchangeProperties) -> Self {
        Self { name, properties, policy: None, bindings: BindingTrie::default() }
    }

    /// Returns the exchange for messages that match no binding. The argument takes precedence over the policy.
    pub fn alternate(&self) -> Option<&str> {
        self.properties
            .alternate
            .as_deref()
            .or_else(|| self.policy.as_ref()?.settings.alternate_exchange.as_deref())
    }

    /// Returns the exchanges that always exist.
    pub(crate) fn predeclared() -> impl Iterator<Item = Self> {
        PREDECLARED.into_iter().map(|(name, kind)| Self::new(name.into(), ExchangeProperties::new(kind)))
    }

    /// Returns whether the exchange always exists.
    pub fn is_predeclared(&self) -> bool {
        PREDECLARED.iter().any(|(name, _)| **name == *self.name)
    }
}

/// Returns whether an argument means something to any type of exchange.
pub(crate) fn has_effect(name: &str) -> bool {
    [ALTERNATE_EXCHANGE, DELAYED_TYPE, HASH_HEADER, HASH_PROPERTY].contains(&name)
}
