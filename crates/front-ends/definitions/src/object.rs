//! One entry of a definitions file, which is also the body of a request for that object.

mod read;
pub(crate) mod write;

use std::sync::Arc;

use highwater_access::{AccountLimits, HashAlgorithm, PasswordChange, Permissions, TopicPermissions};
use highwater_routing::{
    Arguments, Binding, ExchangeProperties, HostName, Policy, PolicyKind, Queue, QueueType, VirtualHost,
};
use serde_json::Value;

use crate::key::{Key, Kind};

const HOST_LIMITS: [&str; 2] = ["max-connections", "max-queues"];
const USER_LIMITS: [&str; 2] = ["max-connections", "max-channels"];

/// An object of a RabbitMQ installation. It has no `Debug`, because it can contain a password.
#[derive(Clone)]
#[expect(missing_docs, reason = "there is a variant for each `Kind`, with RabbitMQ's fields")]
pub enum Object {
    Host(Host),
    HostLimits(HostName, HostLimits),
    GlobalParameter { name: String, value: Value },
    User(User),
    TopicPermission { host: HostName, user: String, exchange: String, permissions: TopicPermissions },
    Permission { host: HostName, user: String, permissions: Permissions },
    Policy(HostName, Arc<Policy>),
    Exchange(HostName, Arc<str>, ExchangeProperties),
    Queue(QueueDefinition),
    Binding(HostName, Binding),
}

/// A virtual host without its contents.
#[derive(Clone)]
pub struct Host {
    pub(crate) name: HostName,
    pub(crate) description: String,
    pub(crate) tags: Vec<String>,
    pub(crate) default_queue_type: Option<QueueType>,
    /// `None` keeps the current value.
    pub(crate) is_protected: Option<bool>,
    /// `None` keeps the current ones.
    pub(crate) limits: Option<HostLimits>,
}

/// The limits of a virtual host.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct HostLimits {
    pub(crate) connections_max: Option<u64>,
    pub(crate) queues_max: Option<u64>,
}

/// A user without its permissions.
#[derive(Clone)]
pub struct User {
    /// The name for logins.
    pub name: String,
    /// Whether the name was given as `admin`. `None` keeps the current value.
    pub is_named_admin: Option<bool>,
    /// What happens to the stored password.
    pub password: PasswordChange,
    /// Hashing needs randomness, so the caller turns this into `password` before it plans.
    pub plain_password: Option<(String, HashAlgorithm)>,
    /// As given, also unknown ones.
    pub tags: Vec<String>,
    /// `None` keeps the current ones.
    pub limits: Option<AccountLimits>,
}

/// A queue's declaration. Its meaning depends on the host's default queue type.
#[derive(Clone)]
pub struct QueueDefinition {
    pub(crate) host: HostName,
    /// Unique in its host.
    pub name: Arc<str>,
    /// Only stored, because every queue survives a restart.
    pub is_durable: bool,
    /// Whether the queue is deleted with its last consumer.
    pub is_auto_delete: bool,
    /// As given, and not checked yet.
    pub arguments: Arguments,
}

impl Object {
    /// Describes an existing host.
    pub fn of_host(host: &VirtualHost) -> Self {
        Self::Host(Host {
            name: host.name.clone(),
            description: host.settings.description.clone(),
            tags: host.settings.tags.clone(),
            default_queue_type: host.settings.default_queue_type,
            is_protected: Some(host.settings.is_protected),
            limits: Some(HostLimits::of(host)),
        })
    }

    /// Describes an existing queue.
    pub fn of_queue(queue: &Queue) -> Self {
        Self::Queue(QueueDefinition {
            host: queue.host.clone(),
            name: queue.name.clone(),
            is_durable: queue.properties.is_durable,
            is_auto_delete: queue.properties.is_auto_delete,
            arguments: queue.arguments(),
        })
    }

    /// Returns what identifies the object.
    pub fn key(&self) -> Key {
        match self {
            Self::Host(host) => Key::new(Kind::Host, &host.name, ""),
            Self::HostLimits(host, _) => Key::new(Kind::HostLimits, host, ""),
            Self::GlobalParameter { name, .. } => Key::new(Kind::GlobalParameter, &HostName::default(), name),
            Self::User(user) => Key::new(Kind::User, &HostName::default(), &user.name),
            Self::TopicPermission { host, user, exchange, .. } => {
                Key { detail: Some(exchange.clone()), ..Key::new(Kind::TopicPermission, host, user) }
            }
            Self::Permission { host, user, .. } => Key::new(Kind::Permission, host, user),
            Self::Policy(host, policy) => match policy.kind() {
                PolicyKind::Regular => Key::new(Kind::Policy, host, &policy.name),
                PolicyKind::Operator => Key::new(Kind::OperatorPolicy, host, &policy.name),
            },
            Self::Exchange(host, name, _) => Key::new(Kind::Exchange, host, name),
            Self::Queue(queue) => Key::new(Kind::Queue, &queue.host, &queue.name),
            Self::Binding(host, Binding { exchange, destination, routing_key, .. }) => Key {
                detail: Some(format!("{destination} with key '{routing_key}'")),
                ..Key::new(Kind::Binding, host, exchange)
            },
        }
    }
}

impl HostLimits {
    /// Returns the current limits.
    pub fn of(host: &VirtualHost) -> Self {
        Self { connections_max: host.settings.connections_max, queues_max: host.settings.queues_max }
    }
}
