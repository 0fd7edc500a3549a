//! Manages exchanges, queues and bindings, and routes messages to queues. Exchanges, queues and bindings are
//! part of the cluster's metadata, and this node routes by its own copy of the metadata. [`highwater_routing`]
//! validates the changes and implements the routing.
//!
//! Messages are ordinary records in the queue's topic. Share groups deliver them to consumers. See
//! [`Partitions`](crate::Partitions) and [`ConsumerGroups`](crate::ConsumerGroups).

mod abandoned;
mod error;
mod internal_topics;
mod replies;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_controller::{MetadataCommand, MetadataImage};
use highwater_routing::{
    Argument, Arguments, Binding, ConnectionId, Destination, Exchange, ExchangeProperties, Policy, Queue,
    QueueOptions, QueueProperties, Routing, RoutingChange, RoutingError, RoutingKeys,
};
use highwater_types::{Clock, NodeId, Random, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::cluster::Cluster;
use crate::error::BrokerError;
use crate::error::LeaderHint;
use crate::topics::Topics;

pub use error::QueueError;
use replies::Replies;
pub use replies::{REPLY_ADDRESS_PREFIX, ReplyMailbox};

/// Retry interval for deleting the exclusive queues of a closed connection while the metadata cannot be
/// changed.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Maximum pause before a queue's routing keys are set again, because somebody else has set others at the same time.
const REBIND_PAUSE_MAX_MS: u64 = 50;

/// A queue and the topic that stores its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueOnTopic {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Name of the topic whose id is [`Queue::topic`]. Also the name of the share group that delivers the
    /// messages.
    pub topic_name: TopicName,
}

/// Where a message goes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Routes {
    /// The queues that get the message now, without duplicates.
    pub queues: Vec<QueueOnTopic>,
    /// Names of the exchanges that delay the message. When the delay is over, [`Queues::route_after_delay`] returns the
    /// queues.
    pub delayed: Vec<Arc<str>>,
}

impl Routes {
    /// Returns whether the message reaches neither a queue nor an exchange that delays it.
    pub fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.delayed.is_empty()
    }
}

/// Manages the exchanges, queues and bindings of the cluster.
pub struct Queues {
    cluster: Arc<Cluster>,
    topics: Arc<Topics>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    /// Number of client connections opened since this node started.
    connections: AtomicU64,
    replies: Replies,
    stopping: CancellationToken,
}

impl Queues {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        topics: Arc<Topics>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            cluster,
            topics,
            clock,
            random,
            connections: AtomicU64::new(0),
            replies: Replies::default(),
            stopping,
        }
    }

    /// Creates the id of a new client connection. Each exclusive queue belongs to one connection.
    pub fn open_connection(&self) -> ConnectionId {
        let number = self.connections.fetch_add(1, Ordering::Relaxed);
        ConnectionId { process: self.cluster.own_process(), number }
    }

    /// Opens a mailbox for direct replies to a channel of a client's connection.
    pub fn open_mailbox(&self, connection: ConnectionId, channel: u16) -> ReplyMailbox {
        self.replies.open(connection, channel, &*self.random)
    }

    /// Returns the node that a direct reply must be sent to, or `None` if this node has to deliver it.
    pub fn reply_elsewhere(&self, address: &str) -> Option<LeaderHint> {
        let node = replies::node_of(address).filter(|node| *node != self.cluster.node())?;
        self.cluster.hint(node)
    }

    /// Delivers a direct reply to a client of this node. Without `content`, only checks whether there is a client with
    /// this address. Returns false if the reply was not delivered.
    pub fn deliver_reply(&self, address: &str, content: Option<Bytes>) -> bool {
        match content {
            Some(content) => self.replies.deliver(address, content),
            None => self.replies.contains(address),
        }
    }

    /// Deletes the exclusive queues of a closed connection. Retries until they are deleted or this node stops.
    /// Once a node has stopped, the metadata leader deletes the queues that remain.
    pub async fn close_connection(&self, connection: ConnectionId) {
        let ConnectionId { process, number } = connection;
        let number = Some(number);
        while self.routing().exclusive_queues(process, number).next().is_some() {
            let delete = RoutingChange::DeleteExclusiveQueues { process, connection: number };
            let Err(error) = self.change(delete, Vec::new()).await else { return };
            tracing::debug!(%connection, %error, "the queues of a closed connection are not deleted yet");
            tokio::select! {
                () = self.stopping.cancelled() => return,
                () = sleep(RETRY_AFTER) => {}
            }
        }
    }

    /// Creates an exchange. Does nothing if it already exists with the same properties.
    ///
    /// # Errors
    /// Returns an error if the exchange exists with different properties, or if the metadata cannot be changed.
    pub async fn declare_exchange(&self, name: &str, properties: ExchangeProperties) -> Result<(), QueueError> {
        if properties.is_delayed {
            self.ensure_delayed_topic().await?;
        }
        self.change(RoutingChange::DeclareExchange { name: name.into(), properties }, Vec::new()).await
    }

    /// Deletes an exchange and its bindings. Does nothing if it does not exist. With `if_unused`, deletes the
    /// exchange only if it has no bindings.
    ///
    /// # Errors
    /// Returns an error if `if_unused` is set and the exchange has bindings, if the exchange is predeclared, or
    /// if the metadata cannot be changed.
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<(), QueueError> {
        self.change(RoutingChange::DeleteExchange { name: name.into(), if_unused }, Vec::new()).await
    }

    /// Returns an exchange.
    ///
    /// # Errors
    /// Returns an error if the exchange does not exist.
    pub async fn exchange(&self, name: &str) -> Result<Arc<Exchange>, QueueError> {
        let missing = || RoutingError::NotFound(Destination::Exchange(name.into()));
        self.find(|image| image.routing().exchange(name).cloned().ok_or_else(missing)).await
    }

    /// Creates a queue and its topic, and waits until the topic has a leader. If the topic already exists, the
    /// queue uses it. Returns whether the queue is new.
    ///
    /// # Errors
    /// Returns an error if the queue exists with different properties, if it is exclusive to another
    /// connection, or if the metadata cannot be changed.
    pub async fn declare_queue(
        &self,
        name: &str,
        properties: QueueProperties,
    ) -> Result<(QueueOnTopic, bool), QueueError> {
        self.delete_if_abandoned(name).await?;
        let is_new = self.routing().queue(name).is_none();
        let replicas = if is_new { self.topics.place_queue()? } else { Vec::new() };
        let topic = TopicId::draw(&*self.random);
        let queue = Queue { name: name.into(), topic, owns_topic: true, properties };
        self.change(RoutingChange::DeclareQueue(queue), replicas).await?;
        let found = on_topic(&self.cluster.image(), name)?;
        self.topics.wait_for_leaders(found.queue.topic).await?;
        let is_new = is_new && (found.queue.topic == topic || !found.queue.owns_topic);
        Ok((found, is_new))
    }

    /// Changes the settings of a queue itself, not those of its policy. `change` gets the current ones. Settings that
    /// cannot change later keep their values; see [`Queue::altered`].
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, even if there is a new one with its name. Also returns an error if a
    /// setting is invalid, or if the metadata cannot be changed.
    pub async fn alter_queue(
        &self,
        queue: &Queue,
        change: impl Fn(&mut QueueOptions),
    ) -> Result<(), QueueError> {
        loop {
            let found = self.any_queue(&queue.name).await?.queue;
            if found.topic != queue.topic {
                return Err(RoutingError::NotFound(Destination::Queue(queue.name.clone())).into());
            }
            let before = Arc::new(found.without_policy());
            let mut settings = before.properties.options.clone();
            change(&mut settings);
            let after = Arc::new(before.altered(&settings));
            match self.change(RoutingChange::AlterQueue { before, after }, Vec::new()).await {
                // Somebody else has changed the queue at the same time. Start again from the new settings.
                Err(QueueError::Routing(RoutingError::ChangedMeanwhile { .. })) => {}
                result => return result,
            }
        }
    }

    /// Creates a policy, or replaces the one with the same name.
    ///
    /// # Errors
    /// Returns an error if the policy is invalid, or if the metadata cannot be changed.
    pub async fn set_policy(&self, policy: Policy) -> Result<(), QueueError> {
        self.change(RoutingChange::SetPolicy(policy), Vec::new()).await
    }

    /// Deletes a policy. Does nothing if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn delete_policy(&self, name: &str) -> Result<(), QueueError> {
        self.change(RoutingChange::DeletePolicy { name: name.into() }, Vec::new()).await
    }

    /// Returns all policies, ordered by name.
    pub fn policies(&self) -> Vec<Arc<Policy>> {
        self.routing().policies().cloned().collect()
    }

    /// Returns the bindings that lead to a queue.
    pub fn bindings_of(&self, queue: &str) -> Vec<Arc<Binding>> {
        let queue = Destination::Queue(queue.into());
        self.routing().bindings().filter(|binding| binding.destination == queue).cloned().collect()
    }

    /// Returns a queue with its current settings. If it was deleted, returns it as it was.
    pub fn refreshed(&self, queue: &Arc<Queue>) -> Arc<Queue> {
        let current = self.routing().queue_of_topic(queue.topic).cloned();
        current.unwrap_or_else(|| Arc::clone(queue))
    }

    /// Deletes a queue and its bindings. Also deletes the topic if it was created for the queue. On return, the
    /// queue's name can be reused. Does nothing if the queue has already been deleted.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn delete_queue(&self, queue: &Queue) -> Result<(), QueueError> {
        let delete = RoutingChange::DeleteQueue { name: queue.name.clone(), topic: queue.topic };
        self.change(delete, Vec::new()).await
    }

    /// Returns the queue with this name, for use by the given connection.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or is exclusive to another connection.
    pub async fn queue(&self, name: &str, connection: ConnectionId) -> Result<QueueOnTopic, QueueError> {
        self.delete_if_abandoned(name).await?;
        let found = self.find(|image| on_topic(image, name)).await?;
        found.queue.check_owner(connection)?;
        Ok(found)
    }

    /// Returns the queue with this name, even if it is exclusive to a connection.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist.
    pub async fn any_queue(&self, name: &str) -> Result<QueueOnTopic, QueueError> {
        self.find(|image| on_topic(image, name)).await
    }

    /// Returns all queues, ordered by name.
    pub fn queues(&self) -> Vec<QueueOnTopic> {
        let image = self.cluster.image();
        image.routing().queues().filter_map(|queue| with_topic(&image, queue)).collect()
    }

    /// Returns the queue whose messages are in a topic.
    pub fn queue_of_topic(&self, topic: TopicId) -> Option<QueueOnTopic> {
        let image = self.cluster.image();
        with_topic(&image, image.routing().queue_of_topic(topic)?)
    }

    /// Returns whether compaction removes records from the topic that stores a queue's messages.
    pub fn is_compacted(&self, topic: TopicId) -> bool {
        self.cluster.image().topic(topic).is_some_and(|topic| topic.config.cleanup_policy.compacts())
    }

    /// Returns the maximum size of a batch in the topic that stores a queue's messages. With 0, each message is sent alone.
    pub fn batch_bytes_max(&self, topic: TopicId) -> usize {
        let image = self.cluster.image();
        // One bad message would fail its batch. Sent again without it, the others would follow later batches.
        if image.topic(topic).is_some_and(|topic| topic.config.schemas.are_enforced()) {
            return 0;
        }
        // Any replica can lead the topic's only partition, and each node can have a default of its own.
        let partitions = image.topic(topic).into_iter().flat_map(|topic| &topic.partitions);
        let nodes = partitions.flat_map(|partition| partition.replicas.iter());
        let limits = nodes.filter_map(|node| Some(image.topic_on(*node, topic)?.config.max_message_bytes));
        limits.min().unwrap_or_default()
    }

    /// Returns a receiver that is notified when a queue is created, changed or deleted. The value has no meaning.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.cluster.watch_topics()
    }

    /// Adds a binding. Does nothing if it already exists.
    ///
    /// # Errors
    /// Returns an error if the exchange or the destination does not exist, if the destination is a queue that
    /// is exclusive to another connection, or if the metadata cannot be changed.
    pub async fn bind(&self, binding: Binding, connection: ConnectionId) -> Result<(), QueueError> {
        self.check_destination(&binding, connection)?;
        self.change(RoutingChange::Bind(binding), Vec::new()).await
    }

    /// Removes a binding. Does nothing if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the destination is a queue that is exclusive to another connection, or if the
    /// metadata cannot be changed.
    pub async fn unbind(&self, binding: Binding, connection: ConnectionId) -> Result<(), QueueError> {
        self.check_destination(&binding, connection)?;
        self.change(RoutingChange::Unbind(binding), Vec::new()).await
    }

    /// Sets the routing keys with which an exchange leads to a queue. Removes all other bindings between them.
    ///
    /// # Errors
    /// Returns an error if the exchange or the queue does not exist, or if the metadata cannot be changed.
    pub async fn set_bindings(
        &self,
        exchange: &str,
        queue: &str,
        routing_keys: &[String],
    ) -> Result<(), QueueError> {
        self.cluster.refresh().await?;
        let (exchange, destination) = (Arc::<str>::from(exchange), Destination::Queue(queue.into()));
        let binding = |routing_key: &String| Binding {
            destination: destination.clone(),
            exchange: exchange.clone(),
            routing_key: routing_key.as_str().into(),
            arguments: Arguments::new(),
        };
        let wanted: BTreeSet<Binding> = routing_keys.iter().map(binding).collect();
        let between =
            |binding: &&Arc<Binding>| binding.destination == destination && binding.exchange == exchange;
        // Somebody else may set other routing keys at the same time. Without a last look, both could remain, or none. The pause is
        // random, so that two callers do not undo each other's changes forever.
        let mut pause = Duration::ZERO;
        loop {
            let routing = self.routing();
            let current: BTreeSet<Binding> =
                routing.bindings().filter(between).map(|binding| Binding::clone(binding)).collect();
            if current == wanted {
                return Ok(());
            }
            sleep(pause).await;
            // First the new ones, so that the queue misses no message that both the old and the new ones match.
            for binding in wanted.difference(&current) {
                self.change(RoutingChange::Bind(binding.clone()), Vec::new()).await?;
            }
            for binding in current.difference(&wanted) {
                self.change(RoutingChange::Unbind(binding.clone()), Vec::new()).await?;
            }
            pause = Duration::from_millis(self.random.next_u64() % REBIND_PAUSE_MAX_MS);
        }
    }

    /// Brings this node's exchanges, queues and bindings up to date if it may have missed a change. Returns whether it
    /// has. Call this before a message counts as unroutable.
    ///
    /// # Errors
    /// Returns an error if no metadata leader responds in time.
    pub async fn catch_up(&self) -> Result<bool, BrokerError> {
        self.cluster.catch_up().await
    }

    /// Returns where a message is routed to, by this node's metadata. `header` returns the value of a message header by
    /// name.
    ///
    /// # Errors
    /// Returns an error if the exchange does not exist or is internal.
    pub fn route(
        &self,
        exchange: &str,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(&str) -> Option<Argument>,
    ) -> Result<Routes, RoutingError> {
        let image = self.cluster.image();
        let highwater_routing::Routes { queues, delayed } =
            image.routing().route(exchange, routing_keys, header)?;
        Ok(Routes { queues: queues.iter().filter_map(|queue| with_topic(&image, queue)).collect(), delayed })
    }

    /// Returns the queues that a message reaches from an exchange that has delayed it, without duplicates.
    pub fn route_after_delay(
        &self,
        exchange: &str,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(&str) -> Option<Argument>,
    ) -> Vec<QueueOnTopic> {
        let image = self.cluster.image();
        let queues = image.routing().route_after_delay(exchange, routing_keys, header);
        queues.iter().filter_map(|queue| with_topic(&image, queue)).collect()
    }

    fn routing(&self) -> Arc<Routing> {
        Arc::clone(self.cluster.image().routing())
    }

    fn check_destination(&self, binding: &Binding, connection: ConnectionId) -> Result<(), RoutingError> {
        match &binding.destination {
            Destination::Exchange(_) => Ok(()),
            Destination::Queue(name) => {
                self.routing().queue(name).map_or(Ok(()), |queue| queue.check_owner(connection))
            }
        }
    }

    /// Commits a change. On return, all reachable nodes route by it, so that a client can declare a queue on one node
    /// and publish on another. If the change creates a queue, `replicas` contains the nodes for its topic.
    ///
    /// Validates the change before proposing it, because a rejection by the metadata leader contains only a
    /// message and no AMQP reply code.
    async fn change(&self, change: RoutingChange, replicas: Vec<NodeId>) -> Result<(), QueueError> {
        let check = |image: &MetadataImage| Routing::clone(image.routing()).change(&change).map(drop);
        self.find(check).await?;
        let at = self.clock.now();
        let command = MetadataCommand::ChangeRouting { change: change.clone(), replicas, at };
        let Err(refused) = self.cluster.propose(&command).await else {
            self.cluster.wait_for_other_nodes().await;
            return Ok(());
        };
        // The metadata has changed since the check. Check again, to get an error with a reply code.
        self.cluster.wait_for_version(refused.metadata_version).await?;
        check(&self.cluster.image())?;
        Err(refused.into())
    }

    /// Looks something up in this node's metadata. If the lookup fails, refreshes the metadata and tries once
    /// more.
    async fn find<T>(&self, find: impl Fn(&MetadataImage) -> Result<T, RoutingError>) -> Result<T, QueueError> {
        if let Ok(found) = find(&self.cluster.image()) {
            return Ok(found);
        }
        self.cluster.refresh().await?;
        Ok(find(&self.cluster.image())?)
    }
}

fn on_topic(image: &MetadataImage, name: &str) -> Result<QueueOnTopic, RoutingError> {
    let queue = image.routing().queue(name).and_then(|queue| with_topic(image, queue));
    queue.ok_or_else(|| RoutingError::NotFound(Destination::Queue(name.into())))
}

/// Returns the queue together with the name of its topic. Never returns `None` for a queue in `image`, because
/// every queue has a topic.
fn with_topic(image: &MetadataImage, queue: &Arc<Queue>) -> Option<QueueOnTopic> {
    let topic_name = image.topic(queue.topic)?.name.clone();
    Some(QueueOnTopic { queue: Arc::clone(queue), topic_name })
}
