//! Access rules. Each rule allows or denies a user one operation on the resources that match a pattern.

use std::fmt;

use highwater_routing::queue_of_topic_name;
use highwater_types::topic_name::{DELAYED_TOPIC, SCHEMAS_TOPIC, STRAGGLERS_TOPIC};

use crate::AddressRange;

/// An access rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessRule {
    /// User to whom the rule applies.
    pub user: RuleUser,
    /// Addresses of the clients to which the rule applies. `None` for all addresses.
    pub host: Option<AddressRange>,
    /// Operation that the rule allows or denies.
    pub operation: Operation,
    /// Whether the rule allows or denies the operation.
    pub permission: Permission,
    /// Kind of the resources.
    pub kind: ResourceKind,
    /// Names of the resources.
    pub pattern: Pattern,
}

impl AccessRule {
    /// Returns whether the rule names this operation, or all operations, on resources of the same kind as `of`.
    pub(crate) fn is_about(&self, operation: Operation, of: Resource<'_>) -> bool {
        self.kind == of.kind && self.names(operation)
    }

    /// Returns whether the rule names this operation, or all operations.
    pub fn names(&self, operation: Operation) -> bool {
        self.operation == operation || self.operation == Operation::All
    }

    /// Returns whether the rule applies to a resource. A topic's rules also apply to its two subjects, so that its
    /// producers and consumers need no further ones.
    pub(crate) fn covers(&self, resource: Resource<'_>) -> bool {
        let Resource { kind, name } = resource;
        if (self.kind, kind) == (ResourceKind::Topic, ResourceKind::Subject) {
            let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
            return topic.is_some_and(|topic| self.pattern.matches(topic));
        }
        // This topic has the schemas of all subjects, so a right to it is never given in passing.
        if resource == Resource::topic(SCHEMAS_TOPIC)
            && self.permission == Permission::Allow
            && !matches!(self.pattern, Pattern::Literal(_))
        {
            return false;
        }
        // People name the queue, and need not know that its topic has another name.
        let denies_its_queue = || {
            (kind, self.permission) == (ResourceKind::Topic, Permission::Deny)
                && queue_of_topic_name(name).is_some_and(|queue| self.pattern.matches(&queue))
        };
        self.kind == kind && (self.pattern.matches(name) || denies_its_queue())
    }
}

impl fmt::Display for AccessRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = if let RuleUser::Named(name) = &self.user { name } else { "*" };
        let verb = if self.permission == Permission::Deny { "may not" } else { "may" };
        let name = match &self.pattern {
            Pattern::Any => "*".to_owned(),
            Pattern::Literal(name) => name.clone(),
            Pattern::Prefix(prefix) => format!("{prefix}*"),
        };
        write!(f, "{user} {verb} {} {}", self.operation, Resource { kind: self.kind, name: &name })?;
        self.host.map_or(Ok(()), |host| write!(f, " from {host}"))
    }
}

/// User to whom a rule applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleUser {
    /// Every user who has logged in.
    Everyone,
    /// A user, the subject of a certificate, or a group.
    Named(String),
}

/// Whether a rule allows or denies an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// The operation is allowed, unless another rule denies it.
    Allow,
    /// The operation is denied, even if another rule allows it.
    Deny,
}

/// Selects, by name, the resources to which a rule applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pattern {
    /// All names.
    Any,
    /// Exactly this name.
    Literal(String),
    /// All names with this prefix.
    Prefix(String),
}

/// Kind of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// A topic.
    Topic,
    /// A consumer group.
    Group,
    /// The cluster. Its only name is [`Resource::CLUSTER_NAME`].
    Cluster,
    /// The id of a producer that uses transactions.
    TransactionalId,
    /// A subject of the schema registry. Kafka has no such kind.
    Subject,
}

/// A resource that a client wants to access.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Kind of the resource.
    pub kind: ResourceKind,
    /// Name of the resource.
    pub name: &'a str,
}

/// An operation on a resource, as in Kafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// All operations. Used only in rules.
    All,
    /// Reading records, or being a member of a group.
    Read,
    /// Writing records.
    Write,
    /// Creating topics.
    Create,
    /// Deleting topics, records or groups.
    Delete,
    /// Changing partitions, or the cluster.
    Alter,
    /// Listing resources and viewing their state.
    Describe,
    /// Operations between nodes.
    ClusterAction,
    /// Viewing settings.
    DescribeConfigs,
    /// Changing settings.
    AlterConfigs,
    /// Idempotent writes. Clients that are allowed to write to a topic do not need this permission.
    IdempotentWrite,
}

impl<'a> Resource<'a> {
    /// Returns whether this is an internal topic with messages of all queues. A right to read it is never given in
    /// passing, because it would get around the rules for those queues.
    pub(crate) fn has_copies_of_queues(self) -> bool {
        self.kind == ResourceKind::Topic && [DELAYED_TOPIC, STRAGGLERS_TOPIC].contains(&self.name)
    }

    /// Name of the cluster resource, as in Kafka.
    pub const CLUSTER_NAME: &'static str = "kafka-cluster";
    /// The cluster.
    pub const CLUSTER: Self = Self { kind: ResourceKind::Cluster, name: Self::CLUSTER_NAME };

    /// Returns the resource for a topic.
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceKind::Topic, name }
    }

    /// Returns the resource for a consumer group.
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceKind::Group, name }
    }
}

impl Operation {
    /// All operations, ordered by their Kafka codes. The codes are consecutive and start at 2.
    pub const ALL: [Self; 11] = [
        Self::All,
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
    ];

    /// Returns Kafka's name for the operation.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Alter => "alter",
            Self::Describe => "describe",
            Self::ClusterAction => "cluster-action",
            Self::DescribeConfigs => "describe-configs",
            Self::AlterConfigs => "alter-configs",
            Self::IdempotentWrite => "idempotent-write",
        }
    }

    /// Returns whether the operation changes the resource itself, not only its records or offsets.
    pub fn is_administrative(self) -> bool {
        matches!(self, Self::Create | Self::Delete | Self::Alter | Self::AlterConfigs)
    }

    /// Returns whether a rule that allows `self` also allows `wanted`.
    pub(crate) fn implies(self, wanted: Self) -> bool {
        match wanted {
            Self::Describe => matches!(self, Self::Read | Self::Write | Self::Delete | Self::Alter),
            Self::DescribeConfigs => self == Self::AlterConfigs,
            _ => false,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ResourceKind {
    /// Returns Kafka's name for the kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::Cluster => "cluster",
            Self::TransactionalId => "transactional-id",
            Self::Subject => "subject",
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ResourceKind::Cluster => f.write_str("the cluster"),
            kind => write!(f, "{} {}", kind.name(), self.name),
        }
    }
}

impl Pattern {
    /// Returns whether the pattern matches the name of a resource.
    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Literal(literal) => literal == name,
            Self::Prefix(prefix) => name.starts_with(prefix),
        }
    }
}
