//! RabbitMQ's form of a policy: the keys of its definition, and the settings that follow from them.

use highwater_types::limits::STORED_ARGUMENTS_BYTES_MAX;

use crate::argument::{Argument, Arguments, Given, check_size};
use crate::error::RoutingError;
use crate::pattern::Pattern;
use crate::policy::{ApplyTo, Policy, PolicyKind, PolicyRule, PolicySettings};
use crate::queue::{Overflow, Queue, QueueOptions, QueueType};

/// The keys that an operator policy may have, besides those of mirrored queues.
const OPERATOR_KEYS: [&str; 10] = [
    "delivery-limit",
    "expires",
    "max-in-memory-bytes",
    "max-in-memory-length",
    "max-length",
    "max-length-bytes",
    "message-ttl",
    "overflow",
    "queue-version",
    "target-group-size",
];
/// Prefix of the keys for RabbitMQ 3's mirrored queues.
const MIRRORING: &str = "ha-";

impl Policy {
    /// Creates a policy in RabbitMQ's form.
    ///
    /// # Errors
    /// Returns an error if the pattern or a value is invalid, or if a key is not supported.
    pub fn parse(
        kind: PolicyKind,
        name: &str,
        pattern: &str,
        apply_to: ApplyTo,
        priority: i32,
        definition: Arguments,
    ) -> Result<Self, RoutingError> {
        check_size(&definition, STORED_ARGUMENTS_BYTES_MAX)?;
        if definition.is_empty() {
            return Err(RoutingError::invalid("definition", "it is empty; set at least one key"));
        }
        let mut settings = PolicySettings::default();
        for (key, value) in &definition {
            settings.read(Given(key, value))?;
            if kind == PolicyKind::Operator
                && !OPERATOR_KEYS.contains(&key.as_str())
                && !key.starts_with(MIRRORING)
            {
                return Err(RoutingError::invalid(
                    key,
                    "an operator policy cannot set it; use a regular policy",
                ));
            }
        }
        let rule = Some(PolicyRule { kind, pattern: Pattern::new(pattern)?, apply_to, definition });
        Ok(Self { name: name.into(), queues: pattern.into(), priority, settings, rule })
    }

    /// Returns the definition as it was given. For a policy with a prefix, derives it from the settings.
    pub fn definition(&self) -> Arguments {
        if let Some(rule) = &self.rule {
            return rule.definition.clone();
        }
        let settings = self.settings.clone();
        let options = QueueOptions {
            message_ttl_ms: settings.message_ttl_ms,
            messages_max: settings.messages_max,
            bytes_max: settings.bytes_max,
            delivery_limit: settings.delivery_limit,
            dead_letter_exchange: settings.dead_letter_exchange,
            dead_letter_routing_key: settings.dead_letter_routing_key,
            ..QueueOptions::default()
        };
        let mut definition = options.keys("");
        if let Some(overflow) = settings.overflow {
            definition.insert("overflow".to_owned(), Argument::text(&overflow.to_string()));
        }
        definition
    }
}

impl PolicySettings {
    fn read(&mut self, given: Given<'_>) -> Result<(), RoutingError> {
        match given.0 {
            "alternate-exchange" => self.alternate_exchange = Some(given.name()?),
            "consumer-timeout" => self.consumer_timeout_ms = Some(given.number(1)?),
            "dead-letter-exchange" => self.dead_letter_exchange = Some(given.name()?),
            "dead-letter-routing-key" => self.dead_letter_routing_key = Some(given.name()?),
            "delivery-limit" => self.delivery_limit = given.delivery_limit()?,
            "expires" => self.expires_ms = Some(given.number(1)?),
            "max-age" => self.max_age_ms = Some(given.age_ms()?),
            "max-length" => self.messages_max = Some(given.number(0)?),
            "max-length-bytes" => self.bytes_max = Some(given.number(0)?),
            "message-ttl" => self.message_ttl_ms = Some(given.number(0)?),
            "overflow" => self.overflow = Some(given.one_of(&Overflow::ALL)?),
            "stream-max-segment-size-bytes" => self.segment_bytes = Some(given.number(0)?),
            // The others tune how RabbitMQ stores and replicates messages. They are only checked and stored.
            "dead-letter-strategy" => _ = given.one_of(&["at-most-once", "at-least-once"])?,
            "queue-mode" => _ = given.one_of(&["default", "lazy"])?,
            "queue-leader-locator" | "queue-master-locator" => _ = given.name()?,
            "initial-cluster-size"
            | "max-in-memory-bytes"
            | "max-in-memory-length"
            | "queue-version"
            | "stream-filter-size-bytes"
            | "target-group-size" => _ = given.number(0)?,
            key if key.starts_with(MIRRORING) => {}
            key => return Err(RoutingError::UnsupportedPolicyKey { name: key.to_owned() }),
        }
        Ok(())
    }
}

impl Queue {
    /// Returns the definitions of the policy and the operator policy in one. Of two limits, it has the lower.
    pub fn effective_policy_definition(&self) -> Arguments {
        let mut definition = self.policy().map(|policy| policy.definition()).unwrap_or_default();
        for (key, value) in self.operator_policy().map(|policy| policy.definition()).unwrap_or_default() {
            // A negative number means that there is no limit.
            let stays = matches!((definition.get(&key), &value), (Some(Argument::Integer(own @ 0..)), Argument::Integer(other)) if own < other || *other < 0);
            if !stays {
                definition.insert(key, value);
            }
        }
        definition
    }
}

/// Returns whether a type of queue supports all keys. If not, RabbitMQ skips the whole policy, so applying the rest of it
/// here could drop messages that RabbitMQ kept.
pub(crate) fn suits(definition: &Arguments, queue_type: QueueType) -> bool {
    definition.keys().all(|key| match key.as_str() {
        "dead-letter-strategy"
        | "delivery-limit"
        | "max-in-memory-bytes"
        | "max-in-memory-length"
        | "target-group-size" => queue_type == QueueType::Quorum,
        "initial-cluster-size" | "max-age" | "stream-max-segment-size-bytes" => queue_type == QueueType::Stream,
        "dead-letter-exchange"
        | "dead-letter-routing-key"
        | "expires"
        | "max-length"
        | "message-ttl"
        | "overflow" => queue_type != QueueType::Stream,
        "queue-master-locator" | "queue-mode" => queue_type == QueueType::Classic,
        key => !key.starts_with(MIRRORING) || queue_type == QueueType::Classic,
    })
}
