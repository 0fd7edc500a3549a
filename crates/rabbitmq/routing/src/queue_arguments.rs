//! Converts between the arguments with which RabbitMQ's clients declare a queue, and its settings.
//!
//! Classic and quorum queues are the same here, so each accepts the arguments of the other.

use highwater_types::PartitionIndex;
use highwater_types::limits::STORED_ARGUMENTS_BYTES_MAX;

use crate::argument::{Argument, Arguments, Given, check_size};
use crate::error::RoutingError;
use crate::queue::{OrderBy, Overflow, Queue, QueueOptions, QueueProperties, QueueType, StreamSource};

/// Delivery limit that RabbitMQ 4 gives to quorum queues without one.
pub const QUORUM_DELIVERY_LIMIT: u32 = 20;

pub(crate) const QUEUE_TYPE: &str = "x-queue-type";
const DELIVERY_LIMIT: &str = "x-delivery-limit";
const PARTITION: &str = "x-partition";
const TOPIC: &str = "x-topic";
const ONLY_FOR_STREAMS: [&str; 2] = ["x-max-age", "x-stream-max-segment-size-bytes"];
const NOT_FOR_STREAMS: [&str; 11] = [
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    DELIVERY_LIMIT,
    "x-expires",
    "x-max-length",
    "x-max-priority",
    "x-message-ttl",
    "x-order-by",
    "x-overflow",
    "x-queue-mode",
    "x-single-active-consumer",
];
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
            options.read(Given(name, value))?;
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

    /// Removes what versions without stored arguments accepted and ignored, so that the same declarations work while the
    /// cluster still has such nodes.
    pub fn forget_ignored_arguments(&mut self, queue: &str) {
        if self.arguments.contains_key("x-consumer-timeout") {
            self.options.consumer_timeout_ms = None;
        }
        if self.options.queue_type == QueueType::Quorum || queue == Queue::VERSION_CHECK_STREAM {
            self.options.queue_type = QueueType::Classic;
        }
        self.arguments.clear();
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
        let derived = self.options.keys("x-");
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
        if self.options.queue_type != QueueType::Stream {
            return refuse(&ONLY_FOR_STREAMS, "only streams have it; remove it, or set x-queue-type to stream");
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
        refuse(&NOT_FOR_STREAMS, "streams do not have it; remove it")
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
}

impl QueueOptions {
    /// Returns the arguments that give a queue these settings.
    pub fn arguments(&self) -> Arguments {
        let mut arguments = self.keys("x-");
        arguments.insert(QUEUE_TYPE.to_owned(), Argument::text(self.queue_type.as_str()));
        arguments
    }

    /// Returns the settings that differ from the default, except for the type. Arguments have the prefix `x-`, and the
    /// keys of a policy have none.
    pub(crate) fn keys(&self, prefix: &str) -> Arguments {
        let number = |number: Option<u64>| number.map(Argument::unsigned);
        let text = |text: Option<String>| text.map(|text| Argument::Bytes(text.into_bytes()));
        let all = [
            ("consumer-timeout", number(self.consumer_timeout_ms)),
            ("dead-letter-exchange", self.dead_letter_exchange.as_deref().map(Argument::text)),
            ("dead-letter-routing-key", self.dead_letter_routing_key.as_deref().map(Argument::text)),
            ("delivery-limit", number(self.delivery_limit.map(u64::from))),
            ("expires", number(self.expires_ms)),
            ("max-age", text(self.max_age())),
            ("max-length", number(self.messages_max)),
            ("max-length-bytes", number(self.bytes_max)),
            ("max-priority", number(self.priority_max.map(u64::from))),
            ("message-ttl", number(self.message_ttl_ms)),
            ("order-by", text(self.order_by.as_ref().map(ToString::to_string))),
            ("overflow", text((self.overflow != Overflow::default()).then(|| self.overflow.to_string()))),
            ("partition", number(self.source.as_ref().map(|source| source.partition.0.into()))),
            ("single-active-consumer", self.has_single_active_consumer.then_some(Argument::Boolean(true))),
            ("stream-max-segment-size-bytes", number(self.segment_bytes)),
            ("topic", self.source.as_ref().map(|source| Argument::text(&source.topic))),
        ];
        let mut keys = Arguments::new();
        keys.extend(
            all.into_iter().filter_map(|(name, value)| value.map(|value| (format!("{prefix}{name}"), value))),
        );
        keys
    }

    pub(crate) fn max_age(&self) -> Option<String> {
        self.max_age_ms.map(|ms| format!("{}s", ms.div_ceil(1000)))
    }

    fn read(&mut self, given: Given<'_>) -> Result<(), RoutingError> {
        match given.0 {
            "x-consumer-timeout" => self.consumer_timeout_ms = given.1.as_timeout_ms(),
            "x-dead-letter-exchange" => self.dead_letter_exchange = Some(given.name()?),
            "x-dead-letter-routing-key" => self.dead_letter_routing_key = Some(given.name()?),
            DELIVERY_LIMIT => self.delivery_limit = given.delivery_limit()?,
            "x-expires" => self.expires_ms = Some(given.number(1)?),
            "x-max-age" => self.max_age_ms = Some(given.age_ms()?),
            "x-max-length" => self.messages_max = Some(given.number(0)?),
            "x-max-length-bytes" => self.bytes_max = Some(given.number(0)?),
            "x-max-priority" => {
                self.priority_max =
                    Some(u8::try_from(given.number(0)?).map_err(|_| given.must_be("at most 255"))?)
            }
            "x-message-ttl" => self.message_ttl_ms = Some(given.number(0)?),
            "x-order-by" => self.order_by = Some(OrderBy::parse(&given.name()?)?),
            "x-overflow" => self.overflow = given.one_of(&Overflow::ALL)?,
            QUEUE_TYPE => self.queue_type = given.one_of(&QueueType::ALL)?,
            "x-single-active-consumer" => match given.1 {
                Argument::Boolean(value) => self.has_single_active_consumer = *value,
                _ => return Err(given.must_be("true or false")),
            },
            "x-stream-max-segment-size-bytes" => self.segment_bytes = Some(given.number(0)?),
            _ => {}
        }
        Ok(())
    }
}

/// Returns whether an argument means something to any type of queue.
pub(crate) fn has_effect(name: &str) -> bool {
    NOT_FOR_STREAMS.contains(&name)
        || RETENTION.contains(&name)
        || [QUEUE_TYPE, TOPIC, PARTITION, "x-consumer-timeout"].contains(&name)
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
