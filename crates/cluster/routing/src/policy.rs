//! Policies: settings for all queues with matching names, also for those that are declared later.
//!
//! As in RabbitMQ, at most one policy and one operator policy apply to a queue, and the queue's own settings take
//! precedence over them. If several limit the same thing, the lowest limit applies.
//!
//! A policy selects names by a prefix, or by a regular expression as in RabbitMQ. Users without any right to topics can
//! set the second form, so it never applies to a queue that has adopted a topic.

use std::sync::Arc;

use crate::DEFAULT_EXCHANGE;
use crate::argument::{Argument, Arguments, Given};
use crate::pattern::Pattern;
use crate::policy_definition::suits;
use crate::queue::{Overflow, Queue, QueueOptions, QueueType};
use crate::queue_setting::{Merge, QueueSetting};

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

/// The settings that a policy with a prefix can have, and the one for exchanges. `None` leaves a setting to the queue.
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

    /// See [`Pattern::is_translated`].
    pub fn has_translated_pattern(&self) -> bool {
        self.rule.as_ref().is_some_and(|rule| rule.pattern.is_translated())
    }

    /// Returns whether the policy chooses where messages go.
    pub fn diverts(&self) -> bool {
        let PolicySettings { dead_letter_exchange, dead_letter_routing_key, alternate_exchange, .. } =
            &self.settings;
        dead_letter_exchange.is_some() || dead_letter_routing_key.is_some() || alternate_exchange.is_some()
    }

    /// Returns whether the policy applies to a queue, unless one with a higher priority does.
    pub fn selects(&self, queue: &Queue) -> bool {
        self.is_for(queue) && self.matches(&queue.name) == Some(true)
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
        let mut options = own.clone();
        for (key, value) in &self.definition() {
            let setting = QueueSetting::of_policy_key(key).expect("a policy has only known keys");
            if self.prevails(setting, value, queue, (setting.show)(own).as_ref()) {
                (setting.read)(&mut options, Given(key, value)).expect("a policy has only valid values");
            }
        }
        // With a prefix, the exchange and the routing key belong together, and no queue gets its own dead letters.
        let is_to_itself = self.settings.dead_letter_exchange.as_deref() == Some(DEFAULT_EXCHANGE)
            && self.settings.dead_letter_routing_key.as_ref() == Some(&queue.name);
        if self.rule.is_none() && (own.dead_letter_exchange.is_some() || is_to_itself) {
            options.dead_letter_exchange.clone_from(&own.dead_letter_exchange);
            options.dead_letter_routing_key.clone_from(&own.dead_letter_routing_key);
        }
        if options.dead_letter_exchange.is_none() {
            options.dead_letter_routing_key = None;
        }
        options
    }

    /// Returns whether the policy's value of a setting replaces `own`, which the queue has without the policy.
    pub(crate) fn prevails(
        &self,
        setting: &QueueSetting,
        value: &Argument,
        queue: &Queue,
        own: Option<&Argument>,
    ) -> bool {
        let properties = &queue.properties;
        match setting.merge {
            Merge::Policy => true,
            Merge::PolicyIfStream if queue.is_stream() && self.kind() == PolicyKind::Regular => true,
            // A negative number means that there is no limit.
            Merge::Lower | Merge::PolicyIfStream => {
                matches!(value, Argument::Integer(0..)) && own.is_none_or(|own| value < own)
            }
            Merge::PolicyIfQuorum if self.rule.is_some() => {
                // An argument also wins if it only names the default.
                let is_given = setting.argument.is_some_and(|name| properties.arguments.contains_key(name));
                properties.options.queue_type == QueueType::Quorum || (own.is_none() && !is_given)
            }
            Merge::Argument | Merge::PolicyIfQuorum => own.is_none(),
        }
    }
}
