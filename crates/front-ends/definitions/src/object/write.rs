//! Writes an object as JSON, with only fields that RabbitMQ has.

use highwater_access::{HashAlgorithm, PasswordChange, TopicPermissions};
use highwater_routing::{Binding, Destination, Exchange, HostName, Queue};
use serde_json::{Value, json};

use super::{HOST_LIMITS, Host, HostLimits, Object, USER_LIMITS, User};
use crate::arguments::arguments_json;

impl Object {
    /// Returns the JSON that [`Object::read`] accepts. It never contains a plain password.
    pub fn to_json(&self) -> Value {
        match self {
            Self::Host(host) => host_json(host),
            Self::HostLimits(host, limits) => {
                json!({ "vhost": host.as_str(), "value": host_limits_json(*limits) })
            }
            Self::GlobalParameter { name, value } => json!({ "name": name, "value": value }),
            Self::User(user) => user_json(user),
            Self::TopicPermission { host, user, exchange, permissions } => json!({
                "user": user, "vhost": host.as_str(), "exchange": exchange,
                "write": permissions.write(), "read": permissions.read(),
            }),
            Self::Permission { host, user, permissions } => json!({
                "user": user, "vhost": host.as_str(), "configure": permissions.configure.as_str(),
                "write": permissions.write.as_str(), "read": permissions.read.as_str(),
            }),
            Self::Policy(host, policy) => json!({
                "vhost": host.as_str(), "name": *policy.name, "pattern": policy.pattern(),
                "apply-to": policy.apply_to().as_str(), "priority": policy.priority,
                "definition": arguments_json(&policy.definition()),
            }),
            Self::Exchange(host, name, properties) => json!({
                "vhost": host.as_str(), "name": **name, "type": properties.type_name(),
                "durable": properties.is_durable, "auto_delete": properties.is_auto_delete,
                "internal": properties.is_internal, "arguments": arguments_json(&properties.shown_arguments()),
            }),
            Self::Queue(queue) => json!({
                "vhost": queue.host.as_str(), "name": *queue.name, "durable": queue.is_durable,
                "auto_delete": queue.is_auto_delete, "arguments": arguments_json(&queue.arguments),
            }),
            Self::Binding(host, binding) => binding_json(host, binding),
        }
    }

    /// Like [`Object::to_json`], but calls the user `shown`, if the object has one.
    pub fn to_json_as(&self, shown: &str) -> Value {
        let mut json = self.to_json();
        match self {
            Self::User(_) => json["name"] = shown.into(),
            Self::Permission { .. } => json["user"] = shown.into(),
            Self::TopicPermission { user, permissions, .. } => {
                json["user"] = shown.into();
                json["write"] = TopicPermissions::renamed(permissions.write(), user, shown).into();
                json["read"] = TopicPermissions::renamed(permissions.read(), user, shown).into();
            }
            _ => {}
        }
        json
    }
}

/// Returns objects as a JSON array.
pub fn list_json(objects: &[Object]) -> Value {
    objects.iter().map(Object::to_json).collect()
}

/// Returns the definition of an existing queue.
pub fn queue_json(queue: &Queue) -> Value {
    Object::of_queue(queue).to_json()
}

/// Returns the definition of an existing exchange.
pub fn exchange_json(host: &HostName, exchange: &Exchange) -> Value {
    Object::Exchange(host.clone(), exchange.name.clone(), exchange.properties.clone()).to_json()
}

/// Returns the definition of a binding.
pub fn binding_json(host: &HostName, binding: &Binding) -> Value {
    let (destination_type, destination) = match &binding.destination {
        Destination::Queue(name) => ("queue", name),
        Destination::Exchange(name) => ("exchange", name),
    };
    json!({
        "vhost": host.as_str(), "source": *binding.exchange, "destination": **destination,
        "destination_type": destination_type, "routing_key": *binding.routing_key,
        "arguments": arguments_json(&binding.arguments),
    })
}

/// RabbitMQ's API shows the metadata twice, and its versions read either form.
fn host_json(host: &Host) -> Value {
    let queue_type = host.default_queue_type.unwrap_or_default().as_str();
    let mut json =
        json!({ "description": host.description, "tags": host.tags, "default_queue_type": queue_type });
    json["metadata"] = json.clone();
    let is_protected = host.is_protected == Some(true);
    if is_protected {
        json["metadata"]["protected_from_deletion"] = true.into();
    }
    json["protected_from_deletion"] = is_protected.into();
    json["name"] = host.name.as_str().into();
    json["limits"] = host_limits_json(host.limits.unwrap_or_default());
    json
}

fn user_json(user: &User) -> Value {
    let (hash, algorithm) = match &user.password {
        PasswordChange::Set(password) => (password.hash.to_base64(), password.hash.algorithm()),
        PasswordChange::Keep | PasswordChange::Remove => (String::new(), HashAlgorithm::default()),
    };
    let limits = user.limits.unwrap_or_default();
    let limits = [limits.connections_max, limits.channels_max].map(|limit| limit.map(u64::from));
    json!({
        "name": user.name, "password_hash": hash, "hashing_algorithm": algorithm.name(),
        "tags": user.tags, "limits": limits_json(USER_LIMITS, limits),
    })
}

fn host_limits_json(limits: HostLimits) -> Value {
    limits_json(HOST_LIMITS, [limits.connections_max, limits.queues_max])
}

fn limits_json(names: [&str; 2], limits: [Option<u64>; 2]) -> Value {
    names.into_iter().zip(limits).filter_map(|(name, limit)| Some((name, limit?))).collect()
}
