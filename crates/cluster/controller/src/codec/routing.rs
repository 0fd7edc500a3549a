//! Encoding of exchanges, queues, bindings and policies, for both commands and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_routing::{
    ApplyTo, Argument, Arguments, Binding, ConnectionId, Delays, DeletionEpoch, DeletionStep, Destination,
    EarlierTtl, Exchange, ExchangeKind, ExchangeProperties, HostName, NodeProcess, OrderBy, Overflow, Policy,
    PolicyKind, PolicySettings, Queue, QueueOptions, QueueProperties, QueueType, Routing, RoutingChange,
    StreamSource,
};
use highwater_types::{Gather as _, Incarnation, NodeId, PartitionIndex, ProcessEpoch, TimestampMs};

use super::wire::{self, ArgumentValue};
use super::{Reader, write_ids};
use crate::error::MetadataError;

/// The numbers never change.
const DELETION_STEPS: [(u32, DeletionStep); 5] = [
    (1, DeletionStep::Announce),
    (2, DeletionStep::Cancel),
    (3, DeletionStep::Delete),
    (4, DeletionStep::AnnounceIfEmpty),
    (5, DeletionStep::DeleteOnRequest),
];

pub(super) fn write_change(
    change: &RoutingChange,
    replicas: &[NodeId],
    at: TimestampMs,
) -> Box<wire::ChangeRouting> {
    let change = match change {
        RoutingChange::DeclareExchange { name, properties } => {
            wire::RoutingChange::DeclareExchange(write_exchange(name, properties))
        }
        RoutingChange::DeleteExchange { name, if_unused } => {
            let name = name.as_ref().to_owned();
            wire::RoutingChange::DeleteExchange(wire::DeleteExchange { name, if_unused: *if_unused })
        }
        RoutingChange::DeclareQueue(queue) => wire::RoutingChange::DeclareQueue(Box::new(write_queue(queue))),
        RoutingChange::AlterQueue { before, after } => {
            let [before, after] = [before, after].map(|queue| Some(Box::new(write_queue(queue))));
            wire::RoutingChange::AlterQueue(wire::AlterQueue { before, after })
        }
        RoutingChange::DeleteQueue { name, topic } => {
            let (name, topic) = (name.as_ref().to_owned(), topic.0.as_bytes().to_vec());
            wire::RoutingChange::DeleteQueue(wire::DeleteQueue { name, topic })
        }
        RoutingChange::DeleteIfUnused { name, topic, epoch, step } => {
            let (name, topic) = (name.as_ref().to_owned(), topic.0.as_bytes().to_vec());
            let (step, _) =
                DELETION_STEPS.into_iter().find(|(_, known)| known == step).expect("each has a number");
            wire::RoutingChange::DeleteIfUnused(wire::DeleteIfUnused { name, topic, epoch: epoch.0, step })
        }
        RoutingChange::NoteDelays { name, topic, delays } => {
            wire::RoutingChange::NoteDelays(wire::NoteDelays {
                name: name.as_ref().to_owned(),
                topic: topic.0.as_bytes().to_vec(),
                until_ms: delays.until.0,
                purged_at_ms: delays.purged_at.0,
            })
        }
        RoutingChange::DeleteExclusiveQueues { process, connection } => {
            wire::RoutingChange::DeleteExclusiveQueues(write_connections(*process, *connection))
        }
        RoutingChange::Bind(binding) => wire::RoutingChange::Bind(write_binding(binding)),
        RoutingChange::Unbind(binding) => wire::RoutingChange::Unbind(write_binding(binding)),
        RoutingChange::SetPolicy(policy) => wire::RoutingChange::SetPolicy(write_policy(policy)),
        RoutingChange::DeletePolicy { name } => wire::RoutingChange::DeletePolicy(name.as_ref().to_owned()),
        RoutingChange::DeleteOperatorPolicy { name } => {
            wire::RoutingChange::DeleteOperatorPolicy(name.as_ref().to_owned())
        }
    };
    Box::new(wire::ChangeRouting { at_ms: at.0, replicas: write_ids(replicas), change: Some(change) })
}

pub(super) fn read_change(
    reader: Reader,
    host: &HostName,
    change: Option<wire::RoutingChange>,
) -> Result<RoutingChange, MetadataError> {
    Ok(match reader.present(change, "change that this build knows")? {
        wire::RoutingChange::DeclareExchange(exchange) => {
            let (name, properties) = read_exchange(reader, exchange)?;
            RoutingChange::DeclareExchange { name: name.into(), properties }
        }
        wire::RoutingChange::DeleteExchange(delete) => {
            RoutingChange::DeleteExchange { name: delete.name.into(), if_unused: delete.if_unused }
        }
        wire::RoutingChange::DeclareQueue(queue) => {
            RoutingChange::DeclareQueue(read_queue(reader, host, *queue)?)
        }
        wire::RoutingChange::AlterQueue(wire::AlterQueue { before, after }) => {
            let read = |queue: Option<Box<wire::Queue>>| {
                let queue = reader.present(queue, "queue")?;
                read_queue(reader, host, *queue).map(Arc::new)
            };
            RoutingChange::AlterQueue { before: read(before)?, after: read(after)? }
        }
        wire::RoutingChange::DeleteQueue(delete) => {
            RoutingChange::DeleteQueue { name: delete.name.into(), topic: reader.topic(&delete.topic)? }
        }
        wire::RoutingChange::DeleteIfUnused(wire::DeleteIfUnused { name, topic, epoch, step }) => {
            let step = DELETION_STEPS.into_iter().find(|(number, _)| *number == step);
            let (_, step) = reader.present(step, "step that this build knows")?;
            let (topic, epoch) = (reader.topic(&topic)?, DeletionEpoch(epoch));
            RoutingChange::DeleteIfUnused { name: name.into(), topic, epoch, step }
        }
        wire::RoutingChange::NoteDelays(noted) => RoutingChange::NoteDelays {
            name: noted.name.into(),
            topic: reader.topic(&noted.topic)?,
            delays: Delays { until: TimestampMs(noted.until_ms), purged_at: TimestampMs(noted.purged_at_ms) },
        },
        wire::RoutingChange::DeleteExclusiveQueues(connections) => {
            let (process, connection) = read_connections(&connections);
            RoutingChange::DeleteExclusiveQueues { process, connection }
        }
        wire::RoutingChange::Bind(binding) => RoutingChange::Bind(read_binding(binding)),
        wire::RoutingChange::Unbind(binding) => RoutingChange::Unbind(read_binding(binding)),
        wire::RoutingChange::SetPolicy(policy) => RoutingChange::SetPolicy(read_policy(reader, policy)?),
        wire::RoutingChange::DeletePolicy(name) => RoutingChange::DeletePolicy { name: name.into() },
        wire::RoutingChange::DeleteOperatorPolicy(name) => {
            RoutingChange::DeleteOperatorPolicy { name: name.into() }
        }
    })
}

/// Returns the exchanges to store in a snapshot. Predeclared exchanges are omitted.
pub(super) fn write_exchanges(routing: &Routing) -> Vec<wire::Exchange> {
    let declared = routing.exchanges().filter(|exchange| !exchange.is_predeclared());
    declared.map(|exchange: &Arc<Exchange>| write_exchange(&exchange.name, &exchange.properties)).collect()
}

fn write_exchange(name: &str, properties: &ExchangeProperties) -> wire::Exchange {
    let kind = match properties.kind {
        ExchangeKind::Direct => wire::ExchangeKind::Direct,
        ExchangeKind::Fanout => wire::ExchangeKind::Fanout,
        ExchangeKind::Topic => wire::ExchangeKind::Topic,
        ExchangeKind::Headers => wire::ExchangeKind::Headers,
        ExchangeKind::ConsistentHash => wire::ExchangeKind::ConsistentHash,
    };
    wire::Exchange {
        name: name.to_owned(),
        kind: kind.into(),
        is_durable: properties.is_durable,
        is_auto_delete: properties.is_auto_delete,
        is_internal: properties.is_internal,
        alternate: properties.alternate.as_deref().map(str::to_owned),
        is_delayed: properties.is_delayed,
        arguments: write_arguments(&properties.arguments),
    }
}

fn read_exchange(
    reader: Reader,
    exchange: wire::Exchange,
) -> Result<(String, ExchangeProperties), MetadataError> {
    let kind = match wire::ExchangeKind::try_from(exchange.kind) {
        Ok(wire::ExchangeKind::Direct) => ExchangeKind::Direct,
        Ok(wire::ExchangeKind::Fanout) => ExchangeKind::Fanout,
        Ok(wire::ExchangeKind::Topic) => ExchangeKind::Topic,
        Ok(wire::ExchangeKind::Headers) => ExchangeKind::Headers,
        Ok(wire::ExchangeKind::ConsistentHash) => ExchangeKind::ConsistentHash,
        Ok(wire::ExchangeKind::Unspecified) | Err(_) => {
            return Err(reader.malformed(format!("exchange '{}' has an unknown kind", exchange.name)));
        }
    };
    let properties = ExchangeProperties {
        kind,
        is_durable: exchange.is_durable,
        is_auto_delete: exchange.is_auto_delete,
        is_internal: exchange.is_internal,
        alternate: exchange.alternate.map(Into::into),
        is_delayed: exchange.is_delayed,
        arguments: read_arguments(exchange.arguments),
    };
    Ok((exchange.name, properties))
}

/// Writes a queue with its own settings. Those of its policy are determined again when it is read.
pub(super) fn write_queue(queue: &Queue) -> wire::Queue {
    let properties = &queue.properties;
    let declared = properties.declared.as_deref().map(|declared| Box::new(write_options(declared)));
    let write_ttl = |period: &EarlierTtl| wire::EarlierTtl { until_ms: period.until.0, ttl_ms: period.ttl_ms };
    wire::Queue {
        name: queue.name.as_ref().to_owned(),
        topic: queue.topic.0.as_bytes().to_vec(),
        owns_topic: queue.owns_topic,
        is_durable: properties.is_durable,
        is_auto_delete: properties.is_auto_delete,
        exclusive_to: properties.exclusive_to.map(|owner| write_connections(owner.process, Some(owner.number))),
        declared,
        arguments: write_arguments(&properties.arguments),
        never_adopts: properties.never_adopts,
        earlier_ttls: properties.earlier_ttls.iter().map(write_ttl).collect(),
        deletion_epoch: properties.deletion_epoch.0,
        is_deleted_if_empty: properties.is_deleted_if_empty,
        delayed_until_ms: properties.delays.until.0,
        purged_at_ms: properties.delays.purged_at.0,
        ..write_options(queue.own_options())
    }
}

/// Returns a message that contains only the arguments of a queue.
fn write_options(options: &QueueOptions) -> wire::Queue {
    wire::Queue {
        message_ttl_ms: options.message_ttl_ms,
        expires_ms: options.expires_ms,
        messages_max: options.messages_max,
        bytes_max: options.bytes_max,
        overflow: write_overflow(options.overflow).into(),
        dead_letter_exchange: options.dead_letter_exchange.as_deref().map(str::to_owned),
        dead_letter_routing_key: options.dead_letter_routing_key.as_deref().map(str::to_owned),
        priority_max: options.priority_max.map(u32::from),
        delivery_limit: options.delivery_limit,
        has_single_active_consumer: options.has_single_active_consumer,
        queue_type: (options.queue_type != QueueType::Classic).then(|| options.queue_type.to_string()),
        max_age_ms: options.max_age_ms,
        segment_bytes: options.segment_bytes,
        consumer_timeout_ms: options.consumer_timeout_ms,
        order_by: options.order_by.as_ref().map(ToString::to_string),
        source_topic: options.source.as_ref().map(|source| source.topic.as_ref().to_owned()),
        source_partition: options.source.as_ref().map_or(0, |source| source.partition.0),
        ..wire::Queue::default()
    }
}

fn write_overflow(overflow: Overflow) -> wire::Overflow {
    match overflow {
        Overflow::DropHead => wire::Overflow::DropHead,
        Overflow::RejectPublish => wire::Overflow::RejectPublish,
        Overflow::RejectPublishDeadLetter => wire::Overflow::RejectPublishDeadLetter,
    }
}

/// Returns `None` if the value is unknown.
fn read_overflow(overflow: i32) -> Option<Overflow> {
    match wire::Overflow::try_from(overflow) {
        Ok(wire::Overflow::DropHead) => Some(Overflow::DropHead),
        Ok(wire::Overflow::RejectPublish) => Some(Overflow::RejectPublish),
        Ok(wire::Overflow::RejectPublishDeadLetter) => Some(Overflow::RejectPublishDeadLetter),
        Err(_) => None,
    }
}

pub(super) fn read_queue(reader: Reader, host: &HostName, queue: wire::Queue) -> Result<Queue, MetadataError> {
    let unknown = |what: &str| reader.malformed(format!("queue '{}' has an unknown {what}", queue.name));
    let exclusive_to = queue.exclusive_to.as_ref().map(|owner| match read_connections(owner) {
        (process, Some(number)) => Ok(ConnectionId { process, number }),
        (_, None) => Err(unknown("owner")),
    });
    let declared = queue.declared.as_deref().map(|declared| read_options(reader, declared));
    let read_ttl =
        |period: &wire::EarlierTtl| EarlierTtl { until: TimestampMs(period.until_ms), ttl_ms: period.ttl_ms };
    let properties = QueueProperties {
        is_durable: queue.is_durable,
        is_auto_delete: queue.is_auto_delete,
        exclusive_to: exclusive_to.transpose()?,
        options: read_options(reader, &queue)?,
        declared: declared.transpose()?.map(Arc::new),
        policy: None,
        arguments: read_arguments(queue.arguments),
        never_adopts: queue.never_adopts,
        earlier_ttls: queue.earlier_ttls.iter().map(read_ttl).collect(),
        deletion_epoch: DeletionEpoch(queue.deletion_epoch),
        is_deleted_if_empty: queue.is_deleted_if_empty,
        delays: Delays {
            until: TimestampMs(queue.delayed_until_ms),
            purged_at: TimestampMs(queue.purged_at_ms),
        },
    };
    let topic = reader.topic(&queue.topic)?;
    Ok(Queue { host: host.clone(), name: queue.name.into(), topic, owns_topic: queue.owns_topic, properties })
}

/// Reads the arguments of a queue.
fn read_options(reader: Reader, queue: &wire::Queue) -> Result<QueueOptions, MetadataError> {
    let unknown = |what: &str| reader.malformed(format!("queue '{}' has an unknown {what}", queue.name));
    Ok(QueueOptions {
        message_ttl_ms: queue.message_ttl_ms,
        expires_ms: queue.expires_ms,
        messages_max: queue.messages_max,
        bytes_max: queue.bytes_max,
        overflow: read_overflow(queue.overflow).ok_or_else(|| unknown("behaviour when it is full"))?,
        dead_letter_exchange: queue.dead_letter_exchange.as_deref().map(Into::into),
        dead_letter_routing_key: queue.dead_letter_routing_key.as_deref().map(Into::into),
        priority_max: queue.priority_max.map(u8::try_from).transpose().map_err(|_| unknown("priority"))?,
        delivery_limit: queue.delivery_limit,
        has_single_active_consumer: queue.has_single_active_consumer,
        queue_type: read_queue_type(reader, queue.queue_type.as_deref())?.unwrap_or_default(),
        max_age_ms: queue.max_age_ms,
        segment_bytes: queue.segment_bytes,
        consumer_timeout_ms: queue.consumer_timeout_ms,
        order_by: queue.order_by.as_deref().map(OrderBy::parse).transpose().map_err(|_| unknown("order"))?,
        source: queue.source_topic.as_deref().map(|topic| StreamSource {
            topic: topic.into(),
            partition: PartitionIndex(queue.source_partition),
        }),
    })
}

pub(super) fn read_queue_type(reader: Reader, name: Option<&str>) -> Result<Option<QueueType>, MetadataError> {
    name.map(|name| reader.present(QueueType::parse(name), "queue type that this build knows")).transpose()
}

pub(super) fn write_policy(policy: &Policy) -> wire::Policy {
    let common = wire::Policy {
        name: policy.name.as_ref().to_owned(),
        queues: policy.queues.as_ref().to_owned(),
        priority: policy.priority,
        ..wire::Policy::default()
    };
    if policy.rule.is_some() {
        return wire::Policy {
            apply_to: Some(policy.apply_to().as_str().to_owned()),
            definition: write_arguments(&policy.definition()),
            is_of_operator: policy.kind() == PolicyKind::Operator,
            ..common
        };
    }
    let settings = &policy.settings;
    wire::Policy {
        message_ttl_ms: settings.message_ttl_ms,
        messages_max: settings.messages_max,
        bytes_max: settings.bytes_max,
        delivery_limit: settings.delivery_limit,
        overflow: settings.overflow.map(|overflow| write_overflow(overflow).into()),
        dead_letter_exchange: settings.dead_letter_exchange.as_deref().map(str::to_owned),
        dead_letter_routing_key: settings.dead_letter_routing_key.as_deref().map(str::to_owned),
        ..common
    }
}

fn read_policy(reader: Reader, policy: wire::Policy) -> Result<Policy, MetadataError> {
    if let Some(apply_to) = &policy.apply_to {
        let apply_to = reader.present(ApplyTo::parse(apply_to), "apply-to that this build knows")?;
        let kind = if policy.is_of_operator { PolicyKind::Operator } else { PolicyKind::Regular };
        let definition = read_arguments(policy.definition);
        let parsed = Policy::parse(kind, &policy.name, &policy.queues, apply_to, policy.priority, definition);
        return parsed.map_err(|error| reader.malformed(error.to_string()));
    }
    let unknown = || reader.malformed(format!("policy '{}' has an unknown overflow", policy.name));
    let overflow = policy.overflow.map(|overflow| read_overflow(overflow).ok_or_else(unknown));
    let settings = PolicySettings {
        message_ttl_ms: policy.message_ttl_ms,
        messages_max: policy.messages_max,
        bytes_max: policy.bytes_max,
        delivery_limit: policy.delivery_limit,
        overflow: overflow.transpose()?,
        dead_letter_exchange: policy.dead_letter_exchange.as_deref().map(Into::into),
        dead_letter_routing_key: policy.dead_letter_routing_key.as_deref().map(Into::into),
        ..PolicySettings::default()
    };
    let (name, queues) = (policy.name.into(), policy.queues.into());
    Ok(Policy { name, queues, priority: policy.priority, settings, rule: None })
}

fn write_connections(process: NodeProcess, number: Option<u64>) -> wire::Connections {
    let NodeProcess { node, incarnation, epoch } = process;
    wire::Connections { node: node.0, incarnation: incarnation.0, epoch: epoch.0, number }
}

fn read_connections(connections: &wire::Connections) -> (NodeProcess, Option<u64>) {
    let process = NodeProcess {
        node: NodeId(connections.node),
        incarnation: Incarnation(connections.incarnation),
        epoch: ProcessEpoch(connections.epoch),
    };
    (process, connections.number)
}

pub(super) fn write_binding(binding: &Binding) -> wire::Binding {
    let (is_to_exchange, destination) = match &binding.destination {
        Destination::Queue(name) => (false, name),
        Destination::Exchange(name) => (true, name),
    };
    wire::Binding {
        exchange: binding.exchange.as_ref().to_owned(),
        routing_key: binding.routing_key.as_ref().to_owned(),
        destination: destination.as_ref().to_owned(),
        is_to_exchange,
        arguments: write_arguments(&binding.arguments),
    }
}

pub(super) fn read_binding(binding: wire::Binding) -> Binding {
    let destination = binding.destination.into();
    Binding {
        destination: match binding.is_to_exchange {
            true => Destination::Exchange(destination),
            false => Destination::Queue(destination),
        },
        exchange: binding.exchange.into(),
        routing_key: binding.routing_key.into(),
        arguments: read_arguments(binding.arguments),
    }
}

fn write_arguments(arguments: &Arguments) -> BTreeMap<String, wire::Argument> {
    arguments.iter().map(|(name, value)| (name.clone(), write_argument(value))).gather()
}

fn read_arguments(arguments: BTreeMap<String, wire::Argument>) -> Arguments {
    arguments.into_iter().map(|(name, value)| (name, read_argument(value))).gather()
}

fn write_argument(argument: &Argument) -> wire::Argument {
    let value = match argument {
        Argument::Void => None,
        Argument::Boolean(value) => Some(ArgumentValue::Boolean(*value)),
        Argument::Integer(value) => Some(ArgumentValue::Integer(*value)),
        Argument::Float(bits) => Some(ArgumentValue::Float(*bits)),
        Argument::Bytes(bytes) => Some(ArgumentValue::Bytes(bytes.clone())),
        Argument::Timestamp(seconds) => Some(ArgumentValue::Timestamp(*seconds)),
        Argument::Encoded(bytes) => Some(ArgumentValue::Encoded(bytes.clone())),
    };
    wire::Argument { value }
}

fn read_argument(argument: wire::Argument) -> Argument {
    match argument.value {
        None => Argument::Void,
        Some(ArgumentValue::Boolean(value)) => Argument::Boolean(value),
        Some(ArgumentValue::Integer(value)) => Argument::Integer(value),
        Some(ArgumentValue::Float(bits)) => Argument::Float(bits),
        Some(ArgumentValue::Bytes(bytes)) => Argument::Bytes(bytes),
        Some(ArgumentValue::Timestamp(seconds)) => Argument::Timestamp(seconds),
        Some(ArgumentValue::Encoded(bytes)) => Argument::Encoded(bytes),
    }
}
