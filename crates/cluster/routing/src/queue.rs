//! Queues and their settings.

use std::fmt;
use std::sync::Arc;

use highwater_types::limits::ROUTING_NAME_BYTES_MAX;
use highwater_types::{Incarnation, NodeId, PartitionId, PartitionIndex, ProcessEpoch, TopicId};

use crate::argument::{Argument, Arguments, Given};
use crate::delays::Delays;
use crate::deletion_epoch::DeletionEpoch;
use crate::earlier_ttl::EarlierTtl;
use crate::error::{Property, RoutingError};
use crate::host::HostName;
use crate::policy::{AppliedPolicy, Policy};
use crate::queue_arguments::QUORUM_DELIVERY_LIMIT;
use crate::queue_setting::{Effect, QueueSetting};

/// One run of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeProcess {
    /// Id of the node.
    pub node: NodeId,
    /// Incarnation of the node's data directory. Process epochs restart from the beginning in a new directory, so they
    /// are unique only within an incarnation.
    pub incarnation: Incarnation,
    /// Epoch of the process.
    pub epoch: ProcessEpoch,
}

/// A client's connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnectionId {
    /// Node that the client is connected to.
    pub process: NodeProcess,
    /// Number of the connection, unique until the node restarts.
    pub number: u64,
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connection {} of node {}", self.number, self.process.node)
    }
}

/// What happens when a new message would exceed the maximum length of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Overflow {
    /// The oldest messages are dropped, or dead-lettered.
    #[default]
    DropHead,
    /// The new message is rejected.
    RejectPublish,
    /// The new message is rejected and dead-lettered.
    RejectPublishDeadLetter,
}

impl Overflow {
    pub(crate) const ALL: [Self; 3] = [Self::DropHead, Self::RejectPublish, Self::RejectPublishDeadLetter];
}

impl fmt::Display for Overflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DropHead => "drop-head",
            Self::RejectPublish => "reject-publish",
            Self::RejectPublishDeadLetter => "reject-publish-dlx",
        })
    }
}

/// RabbitMQ's type of a queue. Queues of all types are replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum QueueType {
    /// Deletes each message when it is acknowledged.
    #[default]
    Classic,
    /// The same, with defaults for the delivery limit and the consumer timeout.
    Quorum,
    /// Keeps its messages, and each consumer reads all of them.
    Stream,
}

impl QueueType {
    pub(crate) const ALL: [Self; 3] = [Self::Classic, Self::Quorum, Self::Stream];

    /// Returns the value of `x-queue-type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Quorum => "quorum",
            Self::Stream => "stream",
        }
    }

    /// Parses the value of `x-queue-type`.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.as_str() == text)
    }
}

impl fmt::Display for QueueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Where the key of a message is, in a queue that delivers each key's messages in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderBy {
    /// In the routing key.
    RoutingKey,
    /// In the header with this name.
    Header(Arc<str>),
}

impl OrderBy {
    /// Parses the value of `x-order-by`.
    ///
    /// # Errors
    /// Returns an error unless the text is `routing-key` or `header:NAME`. If any other text named a header, a typing
    /// error would leave all messages unordered.
    pub fn parse(text: &str) -> Result<Self, RoutingError> {
        match text.strip_prefix("header:") {
            None if text == "routing-key" => Ok(Self::RoutingKey),
            Some(name) if (1..=ROUTING_NAME_BYTES_MAX).contains(&name.len()) => Ok(Self::Header(name.into())),
            _ => Err(Given("x-order-by", &Argument::text(text)).must_be("'routing-key' or 'header:NAME'")),
        }
    }
}

impl fmt::Display for OrderBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RoutingKey => f.write_str("routing-key"),
            Self::Header(name) => write!(f, "header:{name}"),
        }
    }
}

/// The partition that a read-only stream shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamSource {
    /// Name of the topic (`x-topic`).
    pub topic: Arc<str>,
    /// The partition (`x-partition`).
    pub partition: PartitionIndex,
}

/// Settings of a queue. `None` means that the client did not specify the argument.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueOptions {
    /// Time after which an unconsumed message expires.
    pub message_ttl_ms: Option<u64>,
    /// Time after which an unused queue is deleted.
    pub expires_ms: Option<u64>,
    /// Maximum number of messages.
    pub messages_max: Option<u64>,
    /// Maximum total size of the messages.
    pub bytes_max: Option<u64>,
    /// What happens when the queue is full.
    pub overflow: Overflow,
    /// Exchange for messages that are rejected, expired or dropped.
    pub dead_letter_exchange: Option<Arc<str>>,
    /// Routing key for dead letters. `None` keeps the message's own routing key.
    pub dead_letter_routing_key: Option<Arc<str>>,
    /// Highest priority that a message can have.
    pub priority_max: Option<u8>,
    /// Number of deliveries after which a message is dead-lettered or dropped.
    pub delivery_limit: Option<u32>,
    /// Whether only one consumer at a time gets messages. When it is gone, another one takes over.
    pub has_single_active_consumer: bool,
    /// Cannot change, like `order_by` and `source`.
    pub queue_type: QueueType,
    /// Time for which a stream keeps its messages.
    pub max_age_ms: Option<u64>,
    /// Size of a stream's segments. Retention deletes whole segments.
    pub segment_bytes: Option<u64>,
    /// Time within which a consumer must acknowledge a message.
    pub consumer_timeout_ms: Option<u64>,
    /// Set if each key's messages are delivered one at a time.
    pub order_by: Option<OrderBy>,
    /// Set for a read-only stream.
    pub source: Option<StreamSource>,
}

/// Properties of a queue. A client specifies them when it declares the queue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueProperties {
    /// Whether the queue was declared as durable. Non-durable queues also survive restarts.
    pub is_durable: bool,
    /// Whether the queue is deleted with its last consumer.
    pub is_auto_delete: bool,
    /// The only connection that may use the queue. When this connection closes, the queue is deleted.
    pub exclusive_to: Option<ConnectionId>,
    /// The settings in effect: the arguments of the declaration, unless they were changed or a policy applies.
    pub options: QueueOptions,
    /// The arguments of the declaration, if the queue's own settings were changed since then.
    pub declared: Option<Arc<QueueOptions>>,
    /// The policy that applies to the queue. Determined by [`crate::Routing`], and never part of a change.
    pub policy: Option<Arc<AppliedPolicy>>,
    /// The arguments as they were given. Empty for a queue from an older version or from gRPC; see [`Queue::arguments`].
    pub arguments: Arguments,
    /// Whether the queue may neither use nor create the topic that has its name. Outside of `/`, no queue may.
    pub never_adopts: bool,
    /// Oldest first; see [`Queue::message_ttl_ms_at`].
    pub earlier_ttls: Vec<EarlierTtl>,
    /// Always 0 in a declaration.
    pub deletion_epoch: DeletionEpoch,
    /// Whether a deletion is announced that a new message must cancel.
    pub is_deleted_if_empty: bool,
    /// Empty in a declaration.
    pub delays: Delays,
}

impl QueueProperties {
    /// Ends an announced deletion, if there is one.
    pub fn cancel_deletion(&mut self) {
        (self.deletion_epoch, self.is_deleted_if_empty) = (self.deletion_epoch.cancelled(), false);
    }

    /// Returns the properties with which clients may have declared the queue, if other settings are in effect now: before its
    /// own settings were changed, and before a policy applied.
    pub(crate) fn as_declared(&self) -> impl Iterator<Item = Self> {
        let own = self.policy.as_ref().map(|policy| &policy.own);
        let options = self.declared.as_deref().into_iter().chain(own);
        options.map(move |options| Self {
            options: options.clone(),
            declared: None,
            policy: None,
            ..self.clone()
        })
    }

    /// Returns the properties under their AMQP names, except for `exclusive_to`. Two queues have the same properties if
    /// the lists are equal. Without `with_type`, a quorum queue counts as classic.
    pub(crate) fn listed(&self, with_type: bool) -> Vec<Property> {
        let mut options = self.options.clone();
        if !with_type && options.queue_type == QueueType::Quorum {
            options.queue_type = QueueType::Classic;
        }
        let flags =
            [("durable", self.is_durable.to_string()), ("auto-delete", self.is_auto_delete.to_string())];
        let compared = QueueSetting::arguments()
            .filter(|(_, setting)| setting.is_strict || setting.effect == Effect::Fixed);
        flags.into_iter().chain(compared.map(|(name, setting)| (name, setting.text(&options)))).collect()
    }
}

/// A queue: a topic, and the share group of the same name that delivers its messages. A stream has no group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queue {
    /// The virtual host that the queue is in.
    pub host: HostName,
    /// Name, unique among the queues of the host.
    pub name: Arc<str>,
    /// Topic with the queue's messages.
    pub topic: TopicId,
    /// Whether the topic was created for the queue, and is deleted with it.
    pub owns_topic: bool,
    /// Properties, including the current settings.
    pub properties: QueueProperties,
}

impl Queue {
    /// Prefix of the queue names that the cluster generates.
    pub const GENERATED_PREFIX: &str = "amq.gen-";
    /// Stream that NServiceBus declares at its start and never uses, to find out whether RabbitMQ is recent enough.
    /// Versions without streams created a plain queue for it.
    pub const VERSION_CHECK_STREAM: &str = "nsb.v2.verify-stream-flag-enabled";

    /// Returns a queue to declare. The id of its topic is still to be drawn.
    pub fn new(host: HostName, name: &str, properties: QueueProperties) -> Self {
        let owns_topic = properties.options.source.is_none();
        Self { host, name: name.into(), topic: TopicId(Default::default()), owns_topic, properties }
    }

    /// Returns whether the queue keeps messages that were consumed.
    pub fn is_stream(&self) -> bool {
        self.properties.options.queue_type == QueueType::Stream
    }

    /// Returns whether the queue is deleted once nobody uses it.
    pub fn is_deleted_if_unused(&self) -> bool {
        self.properties.is_auto_delete || self.properties.options.expires_ms.is_some()
    }

    /// Returns whether RabbitMQ would tell consumers how often a message of such a queue was returned. A queue of unknown
    /// type may have been declared as a quorum queue.
    pub fn counts_deliveries(&self) -> bool {
        let options = &self.properties.options;
        options.queue_type == QueueType::Quorum
            || options.delivery_limit.is_some()
            || !self.properties.has_known_type()
    }

    /// Returns whether this is a stream that was declared with `x-topic`.
    pub fn is_read_only(&self) -> bool {
        self.properties.options.source.is_some()
    }

    /// Returns the partition with the queue's messages.
    pub fn partition(&self) -> PartitionId {
        let index =
            self.properties.options.source.as_ref().map_or(PartitionIndex(0), |source| source.partition);
        PartitionId { topic: self.topic, index }
    }

    /// Returns the regular policy that applies.
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.properties.policy.as_ref()?.regular.as_ref()
    }

    /// Returns the operator policy that applies.
    pub fn operator_policy(&self) -> Option<&Arc<Policy>> {
        self.properties.policy.as_ref()?.operator.as_ref()
    }

    pub(crate) fn policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.policy().into_iter().chain(self.operator_policy())
    }

    /// Returns the settings of the queue itself, without those of a policy.
    pub fn own_options(&self) -> &QueueOptions {
        self.properties.policy.as_ref().map_or(&self.properties.options, |policy| &policy.own)
    }

    /// Returns the queue as it is without a policy.
    #[must_use]
    pub fn without_policy(&self) -> Self {
        let options = self.own_options().clone();
        Self {
            properties: QueueProperties { options, policy: None, ..self.properties.clone() },
            ..self.clone()
        }
    }

    /// Returns the queue as it is with exactly these policies.
    pub(crate) fn with_policies(&self, regular: Option<Arc<Policy>>, operator: Option<Arc<Policy>>) -> Self {
        if regular.is_none() && operator.is_none() {
            return self.without_policy();
        }
        let own = self.own_options().clone();
        let mut options = own.clone();
        let policies = || regular.iter().chain(&operator);
        // A policy can raise or lift the limit that a quorum queue has only by default.
        let expects_limit = self.properties.expects_delivery_limit();
        let sets_limit = policies()
            .filter_map(|policy| policy.rule.as_ref())
            .any(|rule| rule.definition.contains_key("delivery-limit"));
        if expects_limit && sets_limit && own.delivery_limit == Some(QUORUM_DELIVERY_LIMIT) {
            options.delivery_limit = None;
        }
        for policy in policies() {
            // The operator's choice replaces that of the regular policy.
            if policy.settings.overflow.is_some() {
                options.overflow = own.overflow;
            }
            options = policy.applied_to(self, &options);
        }
        // The default comes and goes with the policy's exchange. Without one, it would drop a confirmed message.
        if expects_limit && !sets_limit && options.dead_letter_exchange != own.dead_letter_exchange {
            options.delivery_limit.get_or_insert(QUORUM_DELIVERY_LIMIT);
        }
        let policy = Some(Arc::new(AppliedPolicy { regular, operator, own }));
        Self { properties: QueueProperties { options, policy, ..self.properties.clone() }, ..self.clone() }
    }

    /// Returns the queue with other settings of its own, and without a policy. Settings that cannot change while a queue
    /// has messages and consumers stay as they are.
    #[must_use]
    pub fn altered(&self, settings: &QueueOptions) -> Self {
        let current = self.own_options();
        let options = QueueOptions {
            expires_ms: current.expires_ms,
            priority_max: current.priority_max,
            has_single_active_consumer: current.has_single_active_consumer,
            queue_type: current.queue_type,
            order_by: current.order_by.clone(),
            source: current.source.clone(),
            ..settings.clone()
        };
        let declared = self.properties.declared.clone().unwrap_or_else(|| Arc::new(current.clone()));
        let declared = Some(declared).filter(|declared| **declared != options);
        let properties = QueueProperties { options, declared, policy: None, ..self.properties.clone() };
        Self { properties, ..self.clone() }
    }

    /// Checks that the queue is not exclusive to another connection.
    ///
    /// # Errors
    /// Returns an error that names the owner.
    pub fn check_owner(&self, connection: ConnectionId) -> Result<(), RoutingError> {
        match self.properties.exclusive_to {
            Some(owner) if owner != connection => {
                Err(RoutingError::Locked { name: self.name.clone(), owner: Some(owner) })
            }
            _ => Ok(()),
        }
    }
}
