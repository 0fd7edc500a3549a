//! Manages exchanges, queues and bindings, and routes messages to queues. Exchanges, queues and bindings are
//! part of the cluster's metadata, and this node routes by its own copy of the metadata. [`highwater_routing`]
//! validates the changes and implements the routing.
//!
//! Messages are ordinary records in the queue's topic. Share groups deliver them to consumers. See
//! [`Partitions`](crate::Partitions) and [`ConsumerGroups`](crate::ConsumerGroups).

mod abandoned;
mod apply;
mod delays;
mod error;
mod in_host;
mod internal_topics;
mod replies;
mod unused;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_controller::{FeatureLevel, MetadataCommand, MetadataImage};
use highwater_node_runtime::cluster::Cluster;
use highwater_node_runtime::error::{BrokerError, LeaderHint};
use highwater_routing::{
    ConnectionId, Destination, HostName, Queue, QueueOptions, RoutingChange, RoutingError, VirtualHosts,
};
use highwater_types::{Clock, Random, TopicId, TopicName};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::topics::Topics;

pub use error::QueueError;
pub use in_host::HostQueues;
use replies::Replies;
pub use replies::{REPLY_ADDRESS_PREFIX, ReplyMailbox};

/// Retry interval for deleting the exclusive queues of a closed connection while the metadata cannot be
/// changed.
const RETRY_AFTER: Duration = Duration::from_secs(1);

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
    /// Names of the exchanges that delay the message. When the delay is over, [`HostQueues::route_after_delay`]
    /// returns the queues.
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

    /// Returns all virtual hosts, by this node's metadata.
    pub fn hosts(&self) -> Arc<VirtualHosts> {
        Arc::clone(self.cluster.image().hosts())
    }

    /// Returns the operations within a virtual host.
    pub fn in_host(&self, host: &HostName) -> HostQueues<'_> {
        HostQueues { all: self, host: host.clone() }
    }

    /// Creates the id of a new client connection. Each exclusive queue belongs to one connection.
    pub fn open_connection(&self) -> ConnectionId {
        let number = self.connections.fetch_add(1, Ordering::Relaxed);
        ConnectionId { process: self.cluster.own_process(), number }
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
        while let Err(error) = self.apply(self.hosts().exclusive_deletions(process, Some(number))).await {
            tracing::debug!(%connection, %error, "the queues of a closed connection are not deleted yet");
            tokio::select! {
                () = self.stopping.cancelled() => return,
                () = sleep(RETRY_AFTER) => {}
            }
        }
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
        let host = self.in_host(&queue.host);
        loop {
            let found = host.any_queue(&queue.name).await?.queue;
            if found.topic != queue.topic {
                return Err(RoutingError::NotFound(Destination::Queue(queue.name.clone())).into());
            }
            let before = Arc::new(found.without_policy());
            let mut settings = before.properties.options.clone();
            change(&mut settings);
            let after = Arc::new(before.altered(&settings));
            match host.change(RoutingChange::AlterQueue { before, after }).await {
                // Somebody else has changed the queue at the same time. Start again from the new settings.
                Err(QueueError::Routing(RoutingError::ChangedMeanwhile { .. })) => {}
                result => return result,
            }
        }
    }

    /// Returns a queue with its current settings. If it was deleted, returns it as it was.
    pub fn refreshed(&self, queue: &Arc<Queue>) -> Arc<Queue> {
        let current = self
            .hosts()
            .queue(&queue.host, &queue.name)
            .filter(|current| current.topic == queue.topic)
            .cloned();
        current.unwrap_or_else(|| Arc::clone(queue))
    }

    /// Deletes a queue and its bindings. Also deletes the topic if it was created for the queue. On return, the
    /// queue's name can be reused. Does nothing if the queue has already been deleted.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn delete_queue(&self, queue: &Queue) -> Result<(), QueueError> {
        let delete = RoutingChange::DeleteQueue { name: queue.name.clone(), topic: queue.topic };
        match self.in_host(&queue.host).change(delete).await {
            Err(QueueError::Routing(RoutingError::UnknownHost { .. })) => Ok(()),
            result => result,
        }
    }

    /// Like [`Queues::delete_queue`], but a lasting queue can be brought back with its topic for a while.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn delete_restorably(&self, queue: &Queue) -> Result<(), QueueError> {
        let (image, properties) = (self.cluster.image(), &queue.properties);
        let is_lasting =
            properties.is_durable && !properties.is_auto_delete && properties.exclusive_to.is_none();
        if !(is_lasting && queue.owns_topic && image.has_level(FeatureLevel::CAREFUL_QUEUE_DELETIONS)) {
            return self.delete_queue(queue).await;
        }
        self.cluster
            .propose(&MetadataCommand::DeleteTopic { topic: queue.topic, at: self.clock.latest() })
            .await?;
        self.cluster.wait_for_other_nodes().await;
        Ok(())
    }

    /// Returns whether a topic has this name, by this node's metadata.
    pub fn has_topic(&self, name: &str) -> bool {
        self.cluster.image().topic_by_name(name).is_some()
    }

    /// Returns all queues, ordered by host and name.
    pub fn queues(&self) -> Vec<QueueOnTopic> {
        let image = self.cluster.image();
        image.hosts().queues().filter_map(|queue| with_topic(&image, queue)).collect()
    }

    /// Returns the queue whose messages are in the topic with this name.
    pub fn queue_of_named_topic(&self, name: &str) -> Option<QueueOnTopic> {
        self.queue_of_topic(self.cluster.image().topic_by_name(name)?.id)
    }

    /// Returns the queue whose messages are in a topic.
    pub fn queue_of_topic(&self, topic: TopicId) -> Option<QueueOnTopic> {
        let image = self.cluster.image();
        with_topic(&image, image.hosts().queue_of_topic(topic)?)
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
        self.message_bytes_max(topic)
    }

    /// Returns the maximum size of a message in the topic of a queue.
    pub fn message_bytes_max(&self, topic: TopicId) -> usize {
        let image = self.cluster.image();
        // Any replica can lead the topic's only partition, and each node can have a default of its own.
        let partitions = image.topic(topic).into_iter().flat_map(|topic| &topic.partitions);
        let nodes = partitions.flat_map(|partition| partition.replicas.iter());
        let limits = nodes.filter_map(|node| Some(image.topic_on(*node, topic)?.config.max_message_bytes));
        limits.min().unwrap_or_default()
    }

    /// Returns a receiver that is notified when a host or a queue is created, changed or deleted. The value has no meaning.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.cluster.watch_topics()
    }

    /// Brings this node's exchanges, queues and bindings up to date if it may have missed a change. Returns whether it
    /// has. Call this before a message counts as unroutable.
    ///
    /// # Errors
    /// Returns an error if no metadata leader responds in time.
    pub async fn catch_up(&self) -> Result<bool, BrokerError> {
        self.cluster.catch_up().await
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

/// Returns the queue together with the name of its topic. Never returns `None` for a queue in `image`, because
/// every queue has a topic.
fn with_topic(image: &MetadataImage, queue: &Arc<Queue>) -> Option<QueueOnTopic> {
    let topic_name = image.topic(queue.topic)?.name.clone();
    Some(QueueOnTopic { queue: Arc::clone(queue), topic_name })
}
