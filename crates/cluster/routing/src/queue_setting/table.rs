//! All arguments of queues and all keys of policies that RabbitMQ 4.2 knows, and Highwater's own.
//!
//! The metadata stores arguments and policies as they were given, so a new setting needs no field and no new format: it
//! takes a row here, and a call of `Queue::setting` where it acts. Older nodes cannot decode a policy with a key that
//! they do not know, so a new key needs a feature level.

use super::Effect::{self, Changeable, Moot, Refused};
use super::{Merge, QueueSetting};
use crate::argument::Argument;
use crate::error::RoutingError;
use crate::queue::QueueType::{self, Classic, Quorum, Stream};
use crate::queue::{OrderBy, Overflow};
use crate::queue_arguments::AT_LEAST_ONCE;

/// The table. If a repeated declaration differs in several settings, its error names the first one.
pub const QUEUE_SETTINGS: &[QueueSetting] = &[
    QueueSetting {
        argument: Some("x-message-ttl"),
        policy_key: Some("message-ttl"),
        is_for_operators: true,
        types: &[Classic, Quorum],
        merge: Merge::Lower,
        effect: Changeable {
            waiting: "keep the expiry that they got on arrival",
            held: "the same, once they return",
        },
        read: |options, given| store(&mut options.message_ttl_ms, given.number(0)),
        show: |options| options.message_ttl_ms.map(Argument::unsigned),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-expires"),
        policy_key: Some("expires"),
        is_for_operators: true,
        types: &[Classic, Quorum],
        merge: Merge::Lower,
        effect: Changeable {
            waiting: "are deleted with the queue, whose time without use starts again",
            held: "keep the queue in use",
        },
        read: |options, given| store(&mut options.expires_ms, given.number(1)),
        show: |options| options.expires_ms.map(Argument::unsigned),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-max-length"),
        policy_key: Some("max-length"),
        is_for_operators: true,
        types: &[Classic, Quorum],
        merge: Merge::Lower,
        effect: LENGTH,
        read: |options, given| store(&mut options.messages_max, given.number(0)),
        show: |options| options.messages_max.map(Argument::unsigned),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-max-length-bytes"),
        policy_key: Some("max-length-bytes"),
        is_for_operators: true,
        merge: Merge::PolicyIfStream,
        effect: LENGTH,
        read: |options, given| store(&mut options.bytes_max, given.number(0)),
        show: |options| options.bytes_max.map(Argument::unsigned),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-overflow"),
        policy_key: Some("overflow"),
        is_for_operators: true,
        types: &[Classic, Quorum],
        merge: Merge::PolicyIfQuorum,
        effect: LENGTH,
        read: |options, given| store(&mut options.overflow, given.one_of(&Overflow::ALL)),
        show: |options| (options.overflow != Overflow::DropHead).then(|| text(&options.overflow)),
        default: "drop-head",
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-dead-letter-exchange"),
        policy_key: Some("dead-letter-exchange"),
        types: &[Classic, Quorum],
        effect: DEAD_LETTERS,
        read: |options, given| store(&mut options.dead_letter_exchange, given.name()),
        show: |options| options.dead_letter_exchange.as_deref().map(Argument::text),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-dead-letter-routing-key"),
        policy_key: Some("dead-letter-routing-key"),
        types: &[Classic, Quorum],
        effect: DEAD_LETTERS,
        read: |options, given| store(&mut options.dead_letter_routing_key, given.name()),
        show: |options| options.dead_letter_routing_key.as_deref().map(Argument::text),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-dead-letter-strategy"),
        policy_key: Some("dead-letter-strategy"),
        types: &[Quorum],
        effect: DEAD_LETTERS,
        read: |_, given| given.one_of(&["at-most-once", AT_LEAST_ONCE]).map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-max-priority"),
        types: &[Classic],
        read: |options, given| store(&mut options.priority_max, given.priority()),
        show: |options| options.priority_max.map(|max| Argument::Integer(max.into())),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-delivery-limit"),
        policy_key: Some("delivery-limit"),
        is_for_operators: true,
        types: &[Quorum],
        merge: Merge::Lower,
        effect: Changeable {
            waiting: "are delivered at least once more",
            held: "are checked when they return",
        },
        read: |options, given| store(&mut options.delivery_limit, given.delivery_limit()),
        show: |options| options.delivery_limit.map(|limit| Argument::Integer(limit.into())),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-single-active-consumer"),
        types: &[Classic, Quorum],
        read: |options, given| store(&mut options.has_single_active_consumer, given.boolean()),
        show: |options| options.has_single_active_consumer.then_some(Argument::Boolean(true)),
        default: "false",
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-queue-type"),
        read: |options, given| store(&mut options.queue_type, given.one_of(&QueueType::ALL)),
        show: |options| Some(text(&options.queue_type)),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-max-age"),
        policy_key: Some("max-age"),
        types: &[Stream],
        merge: Merge::Policy,
        effect: Changeable { waiting: "follow the new retention", held: "the same" },
        read: |options, given| store(&mut options.max_age_ms, given.age_ms()),
        show: |options| options.max_age_ms.map(|ms| Argument::text(&format!("{}s", ms.div_ceil(1000)))),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-stream-max-segment-size-bytes"),
        policy_key: Some("stream-max-segment-size-bytes"),
        types: &[Stream],
        merge: Merge::Policy,
        effect: Changeable { waiting: "stay in their segments", held: "the same" },
        read: |options, given| store(&mut options.segment_bytes, given.number(0)),
        show: |options| options.segment_bytes.map(Argument::unsigned),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-consumer-timeout"),
        policy_key: Some("consumer-timeout"),
        effect: Changeable { waiting: "get the new timeout at their delivery", held: "keep their deadline" },
        read: |options, given| store(&mut options.consumer_timeout_ms, given.consumer_timeout_ms()),
        show: |options| options.consumer_timeout_ms.map(Argument::unsigned),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-order-by"),
        types: &[Classic, Quorum],
        read: |options, given| store(&mut options.order_by, OrderBy::parse(&given.name()?)),
        show: |options| options.order_by.as_ref().map(text),
        ..STRICT
    },
    // `stream_source` reads the next two together, and only for a stream.
    QueueSetting {
        argument: Some("x-topic"),
        types: &[Stream],
        show: |options| options.source.as_ref().map(|source| text(&source.topic)),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-partition"),
        types: &[Stream],
        show: |options| options.source.as_ref().map(|source| Argument::Integer(source.partition.0.into())),
        ..LENIENT
    },
    QueueSetting {
        policy_key: Some("alternate-exchange"),
        effect: Moot("it works for exchanges, whose own argument wins"),
        read: |_, given| given.name().map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-queue-mode"),
        policy_key: Some("queue-mode"),
        types: &[Classic],
        effect: ON_DISK,
        read: |_, given| given.one_of(&["default", "lazy"]).map(drop),
        ..STRICT
    },
    QueueSetting {
        argument: Some("x-max-in-memory-length"),
        policy_key: Some("max-in-memory-length"),
        is_for_operators: true,
        types: &[Quorum],
        effect: ON_DISK,
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-max-in-memory-bytes"),
        policy_key: Some("max-in-memory-bytes"),
        is_for_operators: true,
        types: &[Quorum],
        effect: ON_DISK,
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    // RabbitMQ refuses this argument for other types, but applies a policy with the key to all of them.
    QueueSetting { argument: Some("x-queue-version"), types: &[Classic], effect: ONE_FORMAT, ..LENIENT },
    QueueSetting {
        policy_key: Some("queue-version"),
        is_for_operators: true,
        effect: ONE_FORMAT,
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-stream-filter-size-bytes"),
        policy_key: Some("stream-filter-size-bytes"),
        effect: Moot("filters are exact, and need no Bloom filter"),
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-queue-leader-locator"),
        policy_key: Some("queue-leader-locator"),
        effect: BALANCED,
        read: |_, given| given.name().map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-queue-master-locator"),
        policy_key: Some("queue-master-locator"),
        types: &[Classic],
        effect: BALANCED,
        read: |_, given| given.name().map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-quorum-initial-group-size"),
        types: &[Quorum],
        effect: REPLICATED,
        ..LENIENT
    },
    QueueSetting { argument: Some("x-quorum-target-group-size"), effect: REPLICATED, ..LENIENT },
    QueueSetting {
        policy_key: Some("target-group-size"),
        is_for_operators: true,
        types: &[Quorum],
        effect: REPLICATED,
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    QueueSetting {
        argument: Some("x-initial-cluster-size"),
        policy_key: Some("initial-cluster-size"),
        types: &[Stream],
        effect: REPLICATED,
        read: |_, given| given.number(0).map(drop),
        ..LENIENT
    },
    QueueSetting {
        policy_key: Some("ha-*"),
        is_for_operators: true,
        types: &[Classic],
        effect: REPLICATED,
        ..LENIENT
    },
    QueueSetting {
        policy_key: Some("federation-upstream*"),
        effect: Refused("there is no federation"),
        ..LENIENT
    },
    QueueSetting { policy_key: Some("shards-per-node"), effect: NO_SHARDING, ..LENIENT },
    QueueSetting { policy_key: Some("routing-key"), effect: NO_SHARDING, ..LENIENT },
];

const LENIENT: QueueSetting = QueueSetting {
    argument: None,
    policy_key: None,
    is_for_operators: false,
    types: &QueueType::ALL,
    merge: Merge::Argument,
    effect: Effect::Fixed,
    read: |_, _| Ok(()),
    show: |_| None,
    default: "none",
    is_strict: false,
};
const STRICT: QueueSetting = QueueSetting { is_strict: true, ..LENIENT };

const LENGTH: Effect = Changeable {
    waiting: "with `drop-head`, those above the limit leave at once",
    held: "count once they return",
};
const DEAD_LETTERS: Effect = Changeable { waiting: "follow the new value", held: "the same" };
const ON_DISK: Effect = Moot("a backlog is always on disk, and takes no memory");
const ONE_FORMAT: Effect = Moot("all queues have the same format");
const BALANCED: Effect = Moot("the cluster balances its leaders, and every node serves every queue");
const REPLICATED: Effect = Moot("every queue is replicated, with the replication factor of its topic");
const NO_SHARDING: Effect =
    Refused("there is no sharding plugin, but `x-consistent-hash` spreads messages over queues");

fn store<T, F: From<T>>(field: &mut F, value: Result<T, RoutingError>) -> Result<(), RoutingError> {
    value.map(|value| *field = value.into())
}

fn text(value: &impl ToString) -> Argument {
    Argument::Bytes(value.to_string().into_bytes())
}
