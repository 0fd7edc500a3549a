//! The objects that files can describe, in a form in which equal ones compare as equal.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_client::v1::{
    AccessOperation, AccessRule, CreateQueueRequest, CreateTopicRequest, QueueOverflow, ResourceKind,
};
use highwater_types::ConfigOverrides;
use highwater_types::limits::ROUTING_NAME_BYTES_MAX;

use super::problems::Place;

/// The keys that name the resource of a rule.
pub(super) const RESOURCES: [(&str, ResourceKind); 5] = [
    ("topic", ResourceKind::Topic),
    ("group", ResourceKind::Group),
    ("transactional_id", ResourceKind::TransactionalId),
    ("subject", ResourceKind::Subject),
    ("cluster", ResourceKind::Cluster),
];
pub(super) const OVERFLOWS: [(&str, QueueOverflow); 3] = [
    ("drop-oldest", QueueOverflow::DropOldest),
    ("reject-new", QueueOverflow::RejectNew),
    ("dead-letter-new", QueueOverflow::DeadLetterNew),
];

/// What all files list, by name.
#[derive(Default)]
pub(super) struct Objects {
    /// The names or ids of the cluster that the files are for.
    pub(super) clusters: Vec<(Place, String)>,
    pub(super) topics: Listing<Topic>,
    /// Without their names, so that equal queues can share their settings.
    pub(super) queues: Listing<CreateQueueRequest>,
    pub(super) users: Listing<User>,
    /// The quotas of Kafka's client ids.
    pub(super) client_ids: Listing<Limits>,
}

/// The objects of one kind. A file can list one in seven bytes, so each should take little more than a hundred here.
pub(super) type Listing<T> = BTreeMap<Box<str>, Listed<T>>;

pub(super) struct Listed<T> {
    pub(super) place: Place,
    /// `None` if it must be absent.
    pub(super) wanted: Option<Arc<T>>,
}

/// A missing number means the cluster's default for a new topic, and no change for an existing one.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Topic {
    pub(super) partitions: Option<u32>,
    pub(super) replicas: Option<u32>,
    /// With canonical values. A map would take half a kilobyte for each topic.
    pub(super) config: Box<[(String, String)]>,
}

impl Topic {
    pub(super) fn overrides(&self) -> ConfigOverrides {
        self.config.iter().cloned().collect()
    }

    pub(super) fn request(&self, name: &str) -> CreateTopicRequest {
        CreateTopicRequest {
            name: name.to_owned(),
            partitions: self.partitions.unwrap_or(0),
            replication_factor: self.replicas.unwrap_or(0),
            configs: self.config.iter().cloned().collect(),
            validate_only: false,
        }
    }
}

#[derive(Default, PartialEq, Eq, Hash)]
pub(super) struct User {
    /// Without one, the user keeps the password that it has, if any.
    pub(super) password: Option<String>,
    /// Sorted, and each once.
    pub(super) rules: Box<[Rule]>,
    pub(super) quota: Limits,
}

/// Bytes per second. 0 means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Limits {
    pub(super) produce: u64,
    pub(super) consume: u64,
}

/// An access rule without its user. Sorted so that the operations on one resource are adjacent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Rule {
    pub(super) deny: bool,
    pub(super) resource: ResourceKind,
    pub(super) name: String,
    pub(super) prefix: bool,
    pub(super) host: String,
    pub(super) operation: AccessOperation,
}

impl Rule {
    pub(super) fn of(rule: &AccessRule) -> Self {
        let (resource, operation, host) = (rule.resource(), rule.operation(), rule.host.clone());
        let name = if resource == ResourceKind::Cluster { "*".to_owned() } else { rule.name.clone() };
        Self { deny: rule.deny, resource, name, prefix: rule.prefix, host, operation }
    }

    pub(super) fn for_user(&self, user: &str) -> AccessRule {
        let Self { deny, resource, name, prefix, host, operation } = self.clone();
        let (user, resource, operation) = (user.to_owned(), resource.into(), operation.into());
        AccessRule { user, host, operation, deny, resource, name, prefix }
    }
}

pub(super) fn has_length_limit(queue: &CreateQueueRequest) -> bool {
    queue.max_messages.or(queue.max_bytes).is_some()
}

/// Returns the overflow that the cluster gives a new queue.
pub(super) fn default_overflow(queue: &CreateQueueRequest) -> QueueOverflow {
    if has_length_limit(queue) { QueueOverflow::RejectNew } else { QueueOverflow::DropOldest }
}

/// Returns the keys of a queue with their values as a file has them. `None` is the default.
pub(super) fn queue_settings(queue: &CreateQueueRequest) -> [(&'static str, Option<String>); 9] {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let overflow = OVERFLOWS
        .iter()
        .find(|(_, overflow)| *overflow == queue.overflow() && *overflow != default_overflow(queue));
    [
        ("dead_letter_queue", text(&queue.dead_letter_queue)),
        ("delivery_limit", queue.delivery_limit.map(|limit| limit.to_string())),
        ("message_ttl", queue.message_ttl_ms.map(duration_text)),
        ("max_messages", queue.max_messages.map(|limit| limit.to_string())),
        ("max_bytes", queue.max_bytes.map(size_text)),
        ("overflow", overflow.map(|(name, _)| (*name).to_owned())),
        ("max_priority", queue.max_priority.map(|limit| limit.to_string())),
        ("order_by", text(&queue.order_by)),
        ("expires", queue.expires_ms.map(duration_text)),
    ]
}

/// Returns the value of a topic's setting with a unit, if it is a time or a size.
pub(super) fn config_text(name: &str, value: &str) -> String {
    match value.parse::<u64>() {
        Ok(ms) if ms > 0 && ms.is_multiple_of(1000) && name.ends_with(".ms") => duration_text(ms),
        Ok(bytes) if name.ends_with(".bytes") => size_text(bytes),
        _ => value.to_owned(),
    }
}

pub(super) fn size_text(bytes: u64) -> String {
    with_unit(bytes, &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")], "")
}

fn duration_text(ms: u64) -> String {
    with_unit(ms, &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")], "ms")
}

/// Takes the largest unit that loses nothing.
fn with_unit(number: u64, units: &[(u64, &str)], smallest: &str) -> String {
    let exact = units.iter().find(|(size, _)| number > 0 && number.is_multiple_of(*size));
    exact.map_or_else(|| format!("{number}{smallest}"), |(size, unit)| format!("{}{unit}", number / size))
}

pub(super) fn has_routing_length(name: &str) -> bool {
    (1..=ROUTING_NAME_BYTES_MAX).contains(&name.len())
}

pub(super) fn is_queue_name(name: &str) -> bool {
    has_routing_length(name) && (!name.starts_with("amq.") || name.starts_with("amq.gen-"))
}

/// Whether a file may name this target. RabbitMQ's clients can declare any, also the queue itself.
pub(super) fn may_take_dead_letters(target: &str, queue: &str) -> bool {
    is_queue_name(target) && target != queue
}
