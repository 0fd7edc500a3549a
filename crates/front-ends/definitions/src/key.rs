//! The kinds of objects, and what identifies one of them.

use std::fmt;

use highwater_access::Account;
use highwater_routing::HostName;

/// Identifies an object. Bindings that differ only in their arguments have the same key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// Decides which of the other fields count.
    pub kind: Kind,
    /// The default host for users and global parameters.
    pub host: HostName,
    /// The user of a permission, or the source of a binding. Empty for a host and its limits.
    pub name: String,
    /// The exchange of a topic permission, or where a binding leads.
    pub detail: Option<String>,
}

/// The order is that of an import: an object refers only to earlier kinds. Topic permissions narrow permissions, so
/// they come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "these are RabbitMQ's terms")]
pub enum Kind {
    Host,
    HostLimits,
    GlobalParameter,
    User,
    TopicPermission,
    Permission,
    Policy,
    OperatorPolicy,
    Exchange,
    Queue,
    Binding,
}

impl Key {
    /// Returns a key without a detail. A user gets its [`Account::stored_name`].
    pub fn new(kind: Kind, host: &HostName, name: &str) -> Self {
        let is_user = matches!(kind, Kind::User | Kind::Permission | Kind::TopicPermission);
        let name = if is_user { Account::stored_name(name) } else { name };
        Self { kind, host: host.clone(), name: name.to_owned(), detail: None }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, host, name, detail } = self;
        let noun = match kind {
            Kind::Host => return write!(f, "vhost '{host}'"),
            Kind::HostLimits => return write!(f, "limits of vhost '{host}'"),
            Kind::GlobalParameter => return write!(f, "global parameter '{name}'"),
            Kind::User => return write!(f, "user '{name}'"),
            Kind::TopicPermission => "topic permission of user",
            Kind::Permission => "permission of user",
            Kind::Policy => "policy",
            Kind::OperatorPolicy => "operator policy",
            Kind::Exchange => "exchange",
            Kind::Queue => "queue",
            Kind::Binding => "binding from",
        };
        write!(f, "{noun} '{name}'")?;
        match (kind, detail) {
            (Kind::Binding, Some(destination)) => write!(f, " to {destination}")?,
            (_, Some(exchange)) => write!(f, " for exchange '{exchange}'")?,
            (_, None) => {}
        }
        write!(f, " in vhost '{host}'")
    }
}

impl Kind {
    /// All kinds, in order.
    pub const ALL: [Self; 11] = [
        Self::Host,
        Self::HostLimits,
        Self::GlobalParameter,
        Self::User,
        Self::TopicPermission,
        Self::Permission,
        Self::Policy,
        Self::OperatorPolicy,
        Self::Exchange,
        Self::Queue,
        Self::Binding,
    ];

    /// Returns the name in the API, such as `vhosts`.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Host => "vhosts",
            Self::HostLimits => "vhost_limits",
            Self::GlobalParameter => "global_parameters",
            Self::User => "users",
            Self::TopicPermission => "topic_permissions",
            Self::Permission => "permissions",
            Self::Policy => "policies",
            Self::OperatorPolicy => "operator_policies",
            Self::Exchange => "exchanges",
            Self::Queue => "queues",
            Self::Binding => "bindings",
        }
    }

    /// Returns the `component` of the kinds that a file lists as `parameters`.
    pub(crate) fn component(self) -> Option<&'static str> {
        match self {
            Self::HostLimits => Some("vhost-limits"),
            Self::OperatorPolicy => Some("operator_policy"),
            _ => None,
        }
    }

    /// Returns the name of the list in a file.
    pub(crate) fn section(self) -> &'static str {
        if self.component().is_some() { "parameters" } else { self.plural() }
    }

    /// Returns whether the file of a single host has this kind.
    pub fn is_in_host_file(self) -> bool {
        self == Self::HostLimits || self >= Self::Policy
    }
}
