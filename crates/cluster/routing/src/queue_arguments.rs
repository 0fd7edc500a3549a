//! Converts between the arguments with which RabbitMQ's clients declare a queue, and its settings.
//!
//! Classic and quorum queues are the same here, so each accepts the arguments of the other.

use highwater_types::limits::STORED_ARGUMENTS_BYTES_MAX;
use highwater_types::{Gather as _, PartitionIndex};

use crate::argument::{Argument, Arguments, Given, check_size};
use crate::binding::Destination;
use crate::error::RoutingError;
use crate::queue::{Overflow, Queue, QueueOptions, QueueProperties, QueueType, StreamSource};
use crate::queue_setting::{QUEUE_SETTINGS, QueueSetting};

/// Delivery limit that RabbitMQ 4 gives to quorum queues without one.
pub const QUORUM_DELIVERY_LIMIT: u32 = 20;

pub(crate) const AT_LEAST_ONCE: &str = "at-least-once";
const QUEUE_TYPE: &str = "x-queue-type";
const STRATEGY: &str = "x-dead-letter-strategy";
const DELIVERY_LIMIT: &str = "x-delivery-limit";
const PARTITION: &str = "x-partition";
const TOPIC: &str = "x-topic";
const RETENTION: [&str; 3] = ["x-max-age", "x-max-length-bytes", "x-stream-max-segment-size-bytes"];

impl QueueProperties {
    /// Stores the arguments, and derives the options from them. As in RabbitMQ, unknown arguments have no effect, and
    /// `x-queue-type` is added if it is missing. `default_type` is the setting of the queue's host.
    ///
    /// # Errors
    /// Returns an error if a value is invalid, or does not suit the type of the queue.
    pub fn with_arguments(
        mut self,
        mut arguments: Arguments,
        default_type: Option<QueueType>,
    ) -> Result<Self, RoutingError> {
        let default_type = default_type.filter(|_| self.is_permanent()).unwrap_or_default();
        arguments.entry(QUEUE_TYPE.to_owned()).or_insert_with(|| Argument::text(default_type.as_str()));
        let mut options = QueueOptions::default();
        for (name, value) in &arguments {
            if let Some(setting) = QueueSetting::of_argument(name).filter(|setting| setting.works()) {
                (setting.read)(&mut options, Given(name, value))?;
            }
        }
        // RabbitMQ does not know these two arguments, so programs may have their own use for them on other queues.
        if options.queue_type == QueueType::Stream {
            options.source = stream_source(&arguments)?;
        }
        if options.dead_letter_routing_key.is_some() && options.dead_letter_exchange.is_none() {
            return Err(RoutingError::invalid(
                "x-dead-letter-routing-key",
                "it needs 'x-dead-letter-exchange'",
            ));
        }
        (self.options, self.arguments) = (options, arguments);
        self.check(self.options.source.is_none())?;
        Ok(self)
    }

    /// Completes the declaration of a worker that knows nothing of its queue's order per key. If an operator has created
    /// the queue, the worker need not know its other settings either. Returns `None` in all other cases.
    pub fn completed_by(mut self, queue: &Queue) -> Option<Self> {
        let known = queue.properties.declared.as_deref().unwrap_or(queue.own_options());
        if self.options.order_by.replace(known.order_by.clone()?).is_some() {
            return None;
        }
        if queue.properties.arguments.is_empty() {
            self.is_durable = queue.properties.is_durable;
            for (name, value) in
                known.arguments().iter().filter(|(name, _)| !self.arguments.contains_key(*name))
            {
                (QueueSetting::of_argument(name)?.read)(&mut self.options, Given(name, value)).ok()?;
            }
        }
        Some(self)
    }

    /// Returns whether this is a quorum queue that relies on RabbitMQ's default delivery limit.
    pub fn expects_delivery_limit(&self) -> bool {
        self.options.queue_type == QueueType::Quorum && !self.arguments.contains_key(DELIVERY_LIMIT)
    }

    /// Returns false for a plain queue from an older version or from gRPC, which clients may declare as either classic or
    /// quorum.
    pub(crate) fn has_known_type(&self) -> bool {
        self.options.queue_type != QueueType::Classic || !self.arguments.is_empty()
    }

    fn is_permanent(&self) -> bool {
        self.is_durable && !self.is_auto_delete && self.exclusive_to.is_none()
    }

    /// Checks that the settings suit each other. Accepts every queue that an older version could declare.
    pub(crate) fn check(&self, owns_topic: bool) -> Result<(), RoutingError> {
        check_size(&self.arguments, STORED_ARGUMENTS_BYTES_MAX)?;
        let derived = self.options.arguments();
        let refuse = |names: &[&str], reason: &str| {
            let found =
                names.iter().find(|name| derived.contains_key(**name) || self.arguments.contains_key(**name));
            found.map_or(Ok(()), |name| Err(RoutingError::invalid(name, reason)))
        };
        if self.options.order_by.is_some() {
            if self.options.has_single_active_consumer {
                let reason = "an order per key is for several consumers; remove one of the two settings";
                return Err(RoutingError::invalid("x-single-active-consumer", reason));
            }
            refuse(
                &["x-max-priority"],
                "a queue cannot have both priorities and an order per key; remove one of them",
            )?;
        }
        let is_stream = self.options.queue_type == QueueType::Stream;
        let suits = |own: &QueueType| (*own == QueueType::Stream) == is_stream;
        let foreign = QueueSetting::arguments()
            .filter(|(_, setting)| setting.is_strict && !setting.types.iter().any(suits));
        let foreign: Vec<&str> = foreign.map(|(name, _)| name).collect();
        if !is_stream {
            return refuse(&foreign, "only streams have it; remove it, or set x-queue-type to stream");
        }
        if !self.is_permanent() {
            return Err(RoutingError::invalid(
                QUEUE_TYPE,
                "a stream must be durable, and neither exclusive nor auto-delete",
            ));
        }
        if !owns_topic {
            refuse(
                &RETENTION,
                "the stream reads an existing topic; change the retention of this topic instead",
            )?;
        }
        refuse(&foreign, "streams do not have it; remove it")
    }
}

impl Queue {
    /// Returns the arguments as they were given. For a queue from an older version or from gRPC, derives them from its
    /// own settings. They always contain `x-queue-type`, and clients can declare the queue with them.
    pub fn arguments(&self) -> Arguments {
        if self.properties.arguments.is_empty() {
            self.own_options().arguments()
        } else {
            self.properties.arguments.clone()
        }
    }

    /// Returns whether a dead letter stays in the queue while it has no route or no room. As in RabbitMQ, the strategy needs
    /// a queue that rejects new messages when it is full, because nothing else would limit these dead letters.
    pub fn strands_dead_letters(&self) -> bool {
        let options = &self.properties.options;
        options.dead_letter_exchange.is_some()
            && options.overflow != Overflow::DropHead
            && is_at_least_once(self.setting(STRATEGY))
    }

    /// Returns whether a declaration asks for `at-least-once`, and the queue does not have it.
    pub fn lacks_strategy_of(&self, declared: &Arguments) -> bool {
        is_at_least_once(declared.get(STRATEGY))
            && !is_at_least_once(self.setting(STRATEGY))
            && !self.is_stream()
    }

    /// Compares the strategy of a repeated declaration. The metadata does not, because released nodes do not.
    ///
    /// # Errors
    /// Returns an error if the declaration asks for `at-least-once`, and the queue was declared without it.
    pub fn check_strategy(&self, declared: &Arguments) -> Result<(), RoutingError> {
        // Versions without stored arguments have accepted the same declaration.
        if !self.lacks_strategy_of(declared) || self.properties.arguments.is_empty() {
            return Ok(());
        }
        Err(RoutingError::Different {
            existing: Destination::Queue(self.name.clone()),
            property: STRATEGY,
            current: "at-most-once".to_owned(),
            requested: AT_LEAST_ONCE.to_owned(),
        })
    }

    /// Returns the value in effect of a setting that has no field in [`QueueOptions`].
    fn setting(&self, argument: &str) -> Option<&Argument> {
        let setting = QueueSetting::of_argument(argument).expect("the table has each setting that is used");
        self.policies().fold(self.properties.arguments.get(argument), |own, policy| {
            let value = policy.rule.as_ref().and_then(|rule| rule.definition.get(setting.policy_key?));
            value.filter(|value| policy.prevails(setting, value, self, own)).or(own)
        })
    }
}

impl QueueOptions {
    /// Returns the arguments that give a queue these settings.
    pub fn arguments(&self) -> Arguments {
        self.named(|setting| setting.argument)
    }

    /// Returns the type and the settings that differ from their defaults, as far as they have a name.
    pub(crate) fn named(&self, name: fn(&QueueSetting) -> Option<&'static str>) -> Arguments {
        let named = |setting: &QueueSetting| name(setting).zip((setting.show)(self));
        QUEUE_SETTINGS.iter().filter_map(named).map(|(name, value)| (name.to_owned(), value)).gather()
    }
}

fn is_at_least_once(strategy: Option<&Argument>) -> bool {
    strategy.and_then(Argument::as_text) == Some(AT_LEAST_ONCE)
}

fn stream_source(arguments: &Arguments) -> Result<Option<StreamSource>, RoutingError> {
    let given = |name| arguments.get(name).map(|value| Given(name, value));
    match (given(TOPIC), given(PARTITION)) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(RoutingError::invalid(PARTITION, "it needs 'x-topic'")),
        (Some(topic), partition) => {
            let partition = PartitionIndex(partition.map_or(Ok(0), Given::small_number)?);
            Ok(Some(StreamSource { topic: topic.name()?, partition }))
        }
    }
}
