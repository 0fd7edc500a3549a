//! RabbitMQ's form of a policy: the keys of its definition, and the settings that follow from them.

use highwater_types::limits::STORED_ARGUMENTS_BYTES_MAX;

use crate::argument::{Argument, Arguments, Given, check_size};
use crate::error::RoutingError;
use crate::pattern::Pattern;
use crate::policy::{ApplyTo, Policy, PolicyKind, PolicyRule, PolicySettings};
use crate::queue::{Queue, QueueOptions, QueueType};
use crate::queue_setting::{Effect, QueueSetting};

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
        let mut options = QueueOptions::default();
        for (key, value) in &definition {
            let unsupported = |reason| RoutingError::UnsupportedPolicyKey { name: key.clone(), reason };
            let setting = QueueSetting::of_policy_key(key).ok_or_else(|| unsupported("the name is unknown"))?;
            if let Effect::Refused(reason) = setting.effect {
                return Err(unsupported(reason));
            }
            (setting.read)(&mut options, Given(key, value))?;
            if kind == PolicyKind::Operator && !setting.is_for_operators {
                return Err(RoutingError::invalid(
                    key,
                    "an operator policy cannot set it; use a regular policy",
                ));
            }
        }
        let settings = PolicySettings {
            message_ttl_ms: options.message_ttl_ms,
            messages_max: options.messages_max,
            bytes_max: options.bytes_max,
            delivery_limit: options.delivery_limit,
            overflow: definition.contains_key("overflow").then_some(options.overflow),
            dead_letter_exchange: options.dead_letter_exchange,
            dead_letter_routing_key: options.dead_letter_routing_key,
            alternate_exchange: definition
                .get("alternate-exchange")
                .and_then(Argument::as_text)
                .map(Into::into),
        };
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
        let mut definition = options.named(|setting| setting.policy_key);
        if let Some(overflow) = settings.overflow {
            definition.insert("overflow".to_owned(), Argument::text(&overflow.to_string()));
        }
        definition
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
    let mut settings = definition.keys().filter_map(|key| QueueSetting::of_policy_key(key));
    settings.all(|setting| setting.types.contains(&queue_type))
}
