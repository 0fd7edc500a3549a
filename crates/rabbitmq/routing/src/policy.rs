//! Policies: settings for all queues with matching names, also for those that are declared later.
//!
//! As in RabbitMQ, at most one policy and one operator policy apply to a queue, and the queue's own settings take
//! precedence over them. If several limit the same thing, the lowest limit applies.
//!
//! A policy selects names by a prefix, or by a regular expression as in RabbitMQ. Users without any right to topics can
//! set the second form, so it never applies to a queue that has adopted a topic.

use std::sync::Arc;

use crate::DEFAULT_EXCHANGE;
use crate::argument::Arguments;
use crate::pattern::Pattern;
use crate::policy_definition::suits;
use crate::queue::{Overflow, Queue, QueueOptions, QueueType};

/// Settings for all queues with matching names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Policy {
    /// Name, unique among the policies.
    pub name: Arc<str>,
    /// Names of the queues. A `*` at the end stands for any text. With a `rule`, the text of its pattern instead.
    pub queues: Arc<str>,
    /// If several policies match a queue, the one with the highest priority applies. If there are several of them, the one
    /// whose name comes first applies.
    pub priority: i32,
    /// Settings of these queues.
    pub settings: PolicySettings,
    /// `None` for a policy that selects queues by a prefix.
    pub rule: Option<PolicyRule>,
}

/// The parts that only RabbitMQ's form of a policy has. See [`Policy::parse`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyRule {
    pub(crate) kind: PolicyKind,
    pub(crate) pattern: Pattern,
    pub(crate) apply_to: ApplyTo,
    /// As it was given.
    pub(crate) definition: Arguments,
}

/// Policies of different kinds can have the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PolicyKind {
    /// A policy that the users of a host set.
    Regular,
    /// Limits for queues, which apply in addition to a regular policy.
    Operator,
}

/// What a policy is meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ApplyTo {
    /// Queues and exchanges.
    #[default]
    All,
    /// Queues of all types, including streams.
    Queues,
    /// Queues of type `classic`.
    ClassicQueues,
    /// Queues of type `quorum`.
    QuorumQueues,
    /// Queues of type `stream`.
    Streams,
    /// Exchanges, except for the default exchange.
    Exchanges,
}

impl ApplyTo {
    /// Returns RabbitMQ's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Queues => "queues",
            Self::ClassicQueues => "classic_queues",
            Self::QuorumQueues => "quorum_queues",
            Self::Streams => "streams",
            Self::Exchanges => "exchanges",
        }
    }

    /// Parses RabbitMQ's name.
    pub fn parse(text: &str) -> Option<Self> {
        let all =
            [Self::All, Self::Queues, Self::ClassicQueues, Self::QuorumQueues, Self::Streams, Self::Exchanges];
        all.into_iter().find(|known| known.as_str() == text)
    }
}

/// The settings in a policy. `None` leaves a setting to the queue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PolicySettings {
    /// See [`QueueOptions::message_ttl_ms`].
    pub message_ttl_ms: Option<u64>,
    /// See [`QueueOptions::messages_max`].
    pub messages_max: Option<u64>,
    /// See [`QueueOptions::bytes_max`].
    pub bytes_max: Option<u64>,
    /// See [`QueueOptions::delivery_limit`].
    pub delivery_limit: Option<u32>,
    /// What happens when a queue is full, unless the queue itself differs from the default.
    pub overflow: Option<Overflow>,
    /// See [`QueueOptions::dead_letter_exchange`].
    pub dead_letter_exchange: Option<Arc<str>>,
    /// See [`QueueOptions::dead_letter_routing_key`].
    pub dead_letter_routing_key: Option<Arc<str>>,
    /// See [`QueueOptions::expires_ms`]. This and the following settings need a policy with a rule.
    pub expires_ms: Option<u64>,
    /// See [`QueueOptions::max_age_ms`].
    pub max_age_ms: Option<u64>,
    /// See [`QueueOptions::segment_bytes`].
    pub segment_bytes: Option<u64>,
    /// See [`QueueOptions::consumer_timeout_ms`].
    pub consumer_timeout_ms: Option<u64>,
    /// See [`crate::Exchange::alternate`].
    pub alternate_exchange: Option<Arc<str>>,
}

/// The policies that apply to a queue. There is at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedPolicy {
    pub(crate) regular: Option<Arc<Policy>>,
    pub(crate) operator: Option<Arc<Policy>>,
    /// Settings of the queue itself.
    pub own: QueueOptions,
}

impl Policy {
    /// Returns the kind. A policy with a prefix is a regular one.
    pub fn kind(&self) -> PolicyKind {
        self.rule.as_ref().map_or(PolicyKind::Regular, |rule| rule.kind)
    }

    /// Returns what the policy is meant for.
    pub fn apply_to(&self) -> ApplyTo {
        self.rule.as_ref().map_or(ApplyTo::Queues, |rule| rule.apply_to)
    }

    /// Returns the regular expression for names, also for a policy with a prefix.
    pub fn pattern(&self) -> String {
        match &self.rule {
            Some(rule) => rule.pattern.as_str().to_owned(),
            None if self.queues.ends_with('*') => format!("^{}", Pattern::escape(self.prefix())),
            None => format!("^{}$", Pattern::escape(&self.queues)),
        }
    }

    /// Returns a text with which every matching name starts. A dot in it may stand for any character.
    pub(crate) fn prefix(&self) -> &str {
        match &self.rule {
            Some(rule) => rule.pattern.prefix(),
            None => self.queues.strip_suffix('*').unwrap_or(&self.queues),
        }
    }

    /// See [`Pattern::matches`].
    pub(crate) fn matches(&self, name: &str) -> Option<bool> {
        match &self.rule {
            Some(rule) => rule.pattern.matches(name),
            None if self.queues.ends_with('*') => Some(name.starts_with(self.prefix())),
            None => Some(*self.queues == *name),
        }
    }

    pub(crate) fn is_for_exchanges(&self) -> bool {
        self.kind() == PolicyKind::Regular && matches!(self.apply_to(), ApplyTo::All | ApplyTo::Exchanges)
    }

    /// Returns whether the policy applies to a queue if the name matches.
    pub(crate) fn is_for(&self, queue: &Queue) -> bool {
        let Some(rule) = &self.rule else { return !queue.is_stream() };
        let queue_type = queue.properties.options.queue_type;
        let is_meant = match rule.apply_to {
            ApplyTo::All | ApplyTo::Queues => true,
            ApplyTo::ClassicQueues => queue_type == QueueType::Classic,
            ApplyTo::QuorumQueues => queue_type == QueueType::Quorum,
            ApplyTo::Streams => queue_type == QueueType::Stream,
            ApplyTo::Exchanges => false,
        };
        let may_be_quorum = !queue.properties.has_known_type();
        is_meant
            && queue.owns_topic
            && (suits(&rule.definition, queue_type)
                || (may_be_quorum && suits(&rule.definition, QueueType::Quorum)))
    }

    /// Returns the settings of a queue to which the policy applies. `own` contains those that it has without the policy.
    pub(crate) fn applied_to(&self, queue: &Queue, own: &QueueOptions) -> QueueOptions {
        let settings = &self.settings;
        let own_target = (own.dead_letter_exchange.as_ref(), own.dead_letter_routing_key.as_ref());
        let target = (settings.dead_letter_exchange.as_ref(), settings.dead_letter_routing_key.as_ref());
        let (exchange, routing_key) = if self.rule.is_some() {
            let exchange = own_target.0.or(target.0);
            (exchange, exchange.and(own_target.1.or(target.1)))
        } else {
            // The exchange and the routing key belong together. A queue never gets its own dead letters.
            let is_to_itself = settings.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE)
                && target.1 == Some(&queue.name);
            if own_target.0.is_some() || is_to_itself { own_target } else { target }
        };
        let keeps_overflow = match self.rule {
            None => own.overflow != Overflow::default(),
            // RabbitMQ's quorum queues prefer the policy, and its classic queues the argument.
            Some(_) if own.queue_type == QueueType::Quorum => false,
            Some(_) => {
                own.overflow != Overflow::default() || queue.properties.arguments.contains_key("x-overflow")
            }
        };
        QueueOptions {
            message_ttl_ms: lower(own.message_ttl_ms, settings.message_ttl_ms),
            messages_max: lower(own.messages_max, settings.messages_max),
            // As in RabbitMQ, a policy replaces the retention of a stream, so it can also extend it.
            bytes_max: match queue.is_stream() && self.kind() == PolicyKind::Regular {
                true => settings.bytes_max.or(own.bytes_max),
                false => lower(own.bytes_max, settings.bytes_max),
            },
            delivery_limit: lower(own.delivery_limit, settings.delivery_limit),
            overflow: settings.overflow.filter(|_| !keeps_overflow).unwrap_or(own.overflow),
            dead_letter_exchange: exchange.cloned(),
            dead_letter_routing_key: routing_key.cloned(),
            expires_ms: lower(own.expires_ms, settings.expires_ms),
            max_age_ms: settings.max_age_ms.or(own.max_age_ms),
            segment_bytes: settings.segment_bytes.or(own.segment_bytes),
            consumer_timeout_ms: own.consumer_timeout_ms.or(settings.consumer_timeout_ms),
            ..own.clone()
        }
    }
}

/// Returns the lower of two limits.
fn lower<T: Ord>(own: Option<T>, policy: Option<T>) -> Option<T> {
    own.into_iter().chain(policy).min()
}
