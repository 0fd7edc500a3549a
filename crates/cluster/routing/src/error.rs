//! Errors for rejected changes and for messages to unknown exchanges.

use std::sync::Arc;

use highwater_types::limits::{DELAY_MS_MAX, HASH_WEIGHT_MAX};

use crate::binding::Destination;
use crate::host::HostName;
use crate::queue::ConnectionId;

/// Name and value of a property.
pub(crate) type Property = (&'static str, String);

/// Reason why a change or a message was rejected. A rejected change has no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RoutingError {
    /// The exchange or queue does not exist.
    #[error("there is no {0}; declare it first")]
    NotFound(Destination),
    /// The queue is exclusive to another connection, or it was declared as exclusive but already exists and is not
    /// exclusive.
    #[error(
        "queue '{name}' {}",
        match .owner {
            Some(owner) => format!("is exclusive to {owner}; use another queue"),
            None => "already exists and is not exclusive; declare it without exclusive, or choose another \
                     name"
                .to_owned(),
        }
    )]
    Locked {
        /// Name of the queue.
        name: Arc<str>,
        /// The only connection that may use the queue.
        owner: Option<ConnectionId>,
    },
    /// The exchange or queue exists with other properties.
    #[error(
        "{existing} has {property}={current}, not {requested}; declare it with the same properties, or delete it first"
    )]
    Different {
        /// The existing exchange or queue.
        existing: Destination,
        /// First property that differs.
        property: &'static str,
        /// Its current value.
        current: String,
        /// Its value in the request.
        requested: String,
    },
    /// The settings of the queue were to be changed, but somebody else has changed the queue at the same time.
    #[error("queue '{name}' was changed at the same time; try again")]
    ChangedMeanwhile {
        /// Name of the queue.
        name: Arc<str>,
    },
    /// A queue's topic must have exactly one partition. The existing topic has more, or the request would add
    /// more.
    #[error("queue '{name}' needs a topic with one partition, not {partitions}; choose another name")]
    SeveralPartitions {
        /// Name of the queue.
        name: Arc<str>,
        /// Number of partitions.
        partitions: u32,
    },
    /// The exchange was to be deleted only if unused, but it has bindings.
    #[error("exchange '{name}' has bindings; remove them first, or delete it without if-unused")]
    InUse {
        /// Name of the exchange.
        name: Arc<str>,
    },
    /// The argument `x-match` of a binding is invalid.
    #[error("x-match is {value}, but must be 'all', 'any', 'all-with-x' or 'any-with-x'")]
    InvalidHeaderRule {
        /// The argument.
        value: String,
    },
    /// The header `x-delay` of a message is invalid.
    #[error("x-delay is {value}, but must be a number of milliseconds up to {DELAY_MS_MAX}")]
    InvalidDelay {
        /// The header.
        value: String,
    },
    /// A name or routing key is too long, or a queue has no name.
    #[error("{}", wrong_length(what, *bytes, *max))]
    InvalidLength {
        /// What the text is.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// Maximum length.
        max: usize,
    },
    /// The arguments are too large to be stored.
    #[error("the arguments have {bytes} bytes; at most {max} are allowed")]
    ArgumentsTooLarge {
        /// Size of the arguments.
        bytes: usize,
        /// Maximum size.
        max: usize,
    },
    /// There are too many exchanges, queues or bindings.
    #[error("the cluster already has {max} {what}, which is the maximum; delete some that are no longer used")]
    TooMany {
        /// What there are too many of, for example "queues".
        what: &'static str,
        /// Maximum number.
        max: usize,
    },
    /// The name is reserved.
    #[error("{0} cannot be declared: names that begin with 'amq.' are reserved; choose another name")]
    ReservedName(Destination),
    /// The exchange is predeclared and cannot be deleted.
    #[error("exchange '{name}' is predeclared and cannot be deleted")]
    Predeclared {
        /// Name of the exchange.
        name: Arc<str>,
    },
    /// A client has sent a message to an exchange that accepts messages only from other exchanges.
    #[error(
        "exchange '{name}' is internal and accepts messages only from other exchanges; publish to an exchange \
         that it is bound to"
    )]
    Internal {
        /// Name of the exchange.
        name: Arc<str>,
    },
    /// The default exchange cannot have bindings.
    #[error(
        "the default exchange cannot have bindings: it routes each message to the queue named by the routing \
         key; use another exchange"
    )]
    DefaultExchange,
    /// The virtual host does not exist.
    #[error("there is no virtual host '{name}'; create it first")]
    UnknownHost {
        /// Name of the host.
        name: HostName,
    },
    /// The virtual host must not be deleted.
    #[error("virtual host '{name}' {}", if .name.is_default() { "always exists; delete its queues instead" } else { "is protected from deletion; lift the protection first" })]
    ProtectedHost {
        /// Name of the host.
        name: HostName,
    },
    /// The virtual host has as many queues as its limit allows.
    #[error("queue limit in vhost '{host}' ({max}) is reached; delete a queue, or raise max-queues")]
    QueueLimit {
        /// Name of the host.
        host: HostName,
        /// Its limit.
        max: u64,
    },
    /// An argument, or a value in a policy, is invalid.
    #[error("invalid arg '{name}': {reason}")]
    InvalidArgument {
        /// Name of the argument.
        name: String,
        /// What is wrong.
        reason: String,
    },
    /// Highwater has no exchanges of this type.
    #[error("unknown exchange type '{name}'")]
    UnknownExchangeType {
        /// The type.
        name: String,
    },
    /// A policy's definition has a key that Highwater does not know.
    #[error("'{name}' is not a supported policy setting: {reason}; remove it")]
    UnsupportedPolicyKey {
        /// The key.
        name: String,
        /// Why not.
        reason: &'static str,
    },
    /// A regular expression is invalid or too costly.
    #[error("the regular expression '{pattern}' cannot be used: {reason}")]
    InvalidPattern {
        /// The expression.
        pattern: String,
        /// What is wrong.
        reason: String,
    },
    /// The routing key of a binding from a consistent-hash exchange is no valid weight.
    #[error(
        "the binding key '{routing_key}' must be a weight: a whole number from 1; the exchange has {left} of \
         {HASH_WEIGHT_MAX} units left"
    )]
    InvalidWeight {
        /// The routing key.
        routing_key: Arc<str>,
        /// Weight that the other bindings leave.
        left: u32,
    },
    /// A message or a binding leads to a stream that was declared with `x-topic`.
    #[error("stream '{name}' only reads the topic in its x-topic; write to this topic instead")]
    ReadOnly {
        /// Name of the stream.
        name: Arc<str>,
    },
}

/// Category of a [`RoutingError`]. AMQP has a reply code for each category.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoutingErrorKind {
    /// An exchange or queue does not exist (404).
    NotFound,
    /// A queue is exclusive to another connection (405).
    ResourceLocked,
    /// The request is invalid, exceeds a limit, or conflicts with what exists (406).
    PreconditionFailed,
    /// The operation is not allowed for anyone (403).
    AccessRefused,
}

impl RoutingError {
    /// Creates the error for an invalid argument.
    pub fn invalid(name: &str, reason: &str) -> Self {
        Self::InvalidArgument { name: name.to_owned(), reason: reason.to_owned() }
    }

    /// Returns the error's category.
    pub fn kind(&self) -> RoutingErrorKind {
        match self {
            Self::NotFound(_) | Self::UnknownHost { .. } => RoutingErrorKind::NotFound,
            Self::Locked { .. } => RoutingErrorKind::ResourceLocked,
            Self::Different { .. }
            | Self::ChangedMeanwhile { .. }
            | Self::SeveralPartitions { .. }
            | Self::InUse { .. }
            | Self::InvalidHeaderRule { .. }
            | Self::InvalidDelay { .. }
            | Self::InvalidLength { .. }
            | Self::ArgumentsTooLarge { .. }
            | Self::ProtectedHost { .. }
            | Self::QueueLimit { .. }
            | Self::InvalidArgument { .. }
            | Self::UnknownExchangeType { .. }
            | Self::UnsupportedPolicyKey { .. }
            | Self::InvalidPattern { .. }
            | Self::InvalidWeight { .. }
            | Self::TooMany { .. } => RoutingErrorKind::PreconditionFailed,
            Self::ReservedName(_)
            | Self::Predeclared { .. }
            | Self::Internal { .. }
            | Self::ReadOnly { .. }
            | Self::DefaultExchange => RoutingErrorKind::AccessRefused,
        }
    }
}

fn wrong_length(what: &str, bytes: usize, max: usize) -> String {
    match bytes {
        0 => format!("the {what} is empty; use 1 to {max} bytes"),
        _ => format!("the {what} has {bytes} bytes; at most {max} are allowed"),
    }
}
