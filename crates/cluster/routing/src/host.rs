//! A virtual host: a separate set of exchanges, queues, bindings and policies.

use std::fmt;
use std::sync::Arc;

use crate::queue::QueueType;
use crate::routing::Routing;

/// A virtual host with everything in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VirtualHost {
    /// Name, unique in the cluster.
    pub name: HostName,
    /// Differs from the id of every earlier host with this name.
    pub id: HostId,
    /// What the operator has set.
    pub settings: HostSettings,
    /// Its exchanges, queues, bindings and policies.
    pub routing: Routing,
}

/// Name of a virtual host. The default is `/`, which sorts first. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HostName(Option<Arc<str>>);

impl HostName {
    /// Returns the name, which is never empty.
    pub fn as_str(&self) -> &str {
        self.0.as_deref().unwrap_or("/")
    }

    /// Returns whether this is `/`.
    pub fn is_default(&self) -> bool {
        self.0.is_none()
    }
}

/// An empty text stands for `/`.
impl From<&str> for HostName {
    fn from(name: &str) -> Self {
        Self((!matches!(name, "" | "/")).then(|| name.into()))
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Identifies a virtual host, and is never reused. The default is the id of `/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct HostId(pub u64);

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Settings and limits of a virtual host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostSettings {
    /// Free text for people.
    pub description: String,
    /// Labels for people and tools.
    pub tags: Vec<String>,
    /// Type of the durable queues that are declared without `x-queue-type`.
    pub default_queue_type: Option<QueueType>,
    /// Whether deleting the host is refused.
    pub is_protected: bool,
    /// Number of queues at which new ones are refused.
    pub queues_max: Option<u64>,
    /// Number of connections to one node at which it refuses new ones.
    pub connections_max: Option<u64>,
}

impl HostSettings {
    /// Returns these settings, with those of `after` that differ from `before`.
    pub(crate) fn updated(self, before: &Self, after: &Self) -> Self {
        fn pick<T: PartialEq + Clone>(current: T, before: &T, after: &T) -> T {
            if before == after { current } else { after.clone() }
        }
        Self {
            description: pick(self.description, &before.description, &after.description),
            tags: pick(self.tags, &before.tags, &after.tags),
            default_queue_type: pick(
                self.default_queue_type,
                &before.default_queue_type,
                &after.default_queue_type,
            ),
            is_protected: pick(self.is_protected, &before.is_protected, &after.is_protected),
            queues_max: pick(self.queues_max, &before.queues_max, &after.queues_max),
            connections_max: pick(self.connections_max, &before.connections_max, &after.connections_max),
        }
    }
}
