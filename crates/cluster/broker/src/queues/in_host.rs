//! Operations on exchanges, queues, bindings and policies by name. A name means something only within a virtual host.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_controller::MetadataImage;
use highwater_routing::{
    Argument, Arguments, Binding, ConnectionId, Destination, Exchange, ExchangeProperties, Field, HostChange,
    HostId, HostName, Policy, Queue, QueueProperties, Routing, RoutingChange, RoutingError, RoutingKeys,
    VirtualHost,
};
use tokio::time::sleep;

use super::{QueueError, QueueOnTopic, Queues, ReplyMailbox, Routes, replies, with_topic};

/// Maximum pause before a queue's routing keys are set again, because somebody else has set others at the same time.
const REBIND_PAUSE_MAX_MS: u64 = 50;

/// The exchanges, queues, bindings and policies of one host. If the host does not exist, lists are empty and all other
/// operations fail.
pub struct HostQueues<'a> {
    pub(super) all: &'a Queues,
    pub(super) host: HostName,
}

impl HostQueues<'_> {
    /// Returns the host.
    ///
    /// # Errors
    /// Returns an error if it does not exist.
    pub async fn host(&self) -> Result<Arc<VirtualHost>, QueueError> {
        self.all.find(|image| image.hosts().find(&self.host).cloned()).await
    }

    /// Commits a change.
    ///
    /// # Errors
    /// See [`Queues::apply`].
    pub async fn change(&self, change: RoutingChange) -> Result<(), QueueError> {
        self.all.apply(vec![HostChange::Routing { host: self.host.clone(), change }]).await
    }

    /// Returns a queue by this node's metadata, even if it is exclusive to a connection.
    pub fn known_queue(&self, name: &str) -> Option<QueueOnTopic> {
        self.on_topic(&self.all.cluster.image(), name).ok()
    }

    /// Returns all queues, ordered by name.
    pub fn queues(&self) -> Vec<QueueOnTopic> {
        let image = self.all.cluster.image();
        self.routing(&image)
            .into_iter()
            .flat_map(Routing::queues)
            .filter_map(|queue| with_topic(&image, queue))
            .collect()
    }

    /// Returns whether the address for a direct reply belongs to a client of this host. The sender's node must check this.
    pub fn owns_reply_address(&self, address: &str) -> bool {
        self.all.hosts().get(&self.host).is_some_and(|host| replies::host_of(address) == Some(host.id))
    }

    /// Creates an exchange. Does nothing if it already exists with the same properties.
    ///
    /// # Errors
    /// Returns an error if the exchange exists with different properties, or if the metadata cannot be changed.
    pub async fn declare_exchange(&self, name: &str, properties: ExchangeProperties) -> Result<(), QueueError> {
        self.change(RoutingChange::DeclareExchange { name: name.into(), properties }).await
    }

    /// Deletes an exchange and its bindings. Does nothing if it does not exist. With `if_unused`, deletes the
    /// exchange only if it has no bindings.
    ///
    /// # Errors
    /// Returns an error if `if_unused` is set and the exchange has bindings, if the exchange is predeclared, or
    /// if the metadata cannot be changed.
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<(), QueueError> {
        self.change(RoutingChange::DeleteExchange { name: name.into(), if_unused }).await
    }

    /// Returns an exchange.
    ///
    /// # Errors
    /// Returns an error if the exchange does not exist.
    pub async fn exchange(&self, name: &str) -> Result<Arc<Exchange>, QueueError> {
        let missing = || RoutingError::NotFound(Destination::Exchange(name.into()));
        self.all.find(|image| self.routing(image)?.exchange(name).cloned().ok_or_else(missing)).await
    }

    /// Creates a queue and its topic, and waits until the topic has a leader. A queue in `/` can adopt an
    /// existing topic. Returns whether the queue is new.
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
        let is_new = self.known_queue(name).is_none();
        let change = RoutingChange::DeclareQueue(Queue::new(self.host.clone(), name, properties));
        let created = self.all.commit(&[HostChange::Routing { host: self.host.clone(), change }]).await?;
        let found = self.on_topic(&self.all.cluster.image(), name)?;
        self.all.topics.wait_for_leaders(&[found.queue.topic]).await?;
        let is_new = is_new && (created.contains(&found.queue.topic) || !found.queue.owns_topic);
        Ok((found, is_new))
    }

    /// Returns the queue with this name, for use by the given connection.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist, or is exclusive to another connection.
    pub async fn queue(&self, name: &str, connection: ConnectionId) -> Result<QueueOnTopic, QueueError> {
        self.delete_if_abandoned(name).await?;
        let found = self.all.find(|image| self.on_topic(image, name)).await?;
        found.queue.check_owner(connection)?;
        Ok(found)
    }

    /// Returns the queue with this name, even if it is exclusive to a connection.
    ///
    /// # Errors
    /// Returns an error if the queue does not exist.
    pub async fn any_queue(&self, name: &str) -> Result<QueueOnTopic, QueueError> {
        self.all.find(|image| self.on_topic(image, name)).await
    }

    /// Creates a policy, or replaces the one with the same name.
    ///
    /// # Errors
    /// Returns an error if the policy is invalid, or if the metadata cannot be changed.
    pub async fn set_policy(&self, policy: Policy) -> Result<(), QueueError> {
        self.change(RoutingChange::SetPolicy(policy)).await
    }

    /// Deletes a policy. Does nothing if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the metadata cannot be changed.
    pub async fn delete_policy(&self, name: &str) -> Result<(), QueueError> {
        self.change(RoutingChange::DeletePolicy { name: name.into() }).await
    }

    /// Returns all policies, ordered by name.
    pub fn policies(&self) -> Vec<Arc<Policy>> {
        self.routing(&self.all.cluster.image()).into_iter().flat_map(Routing::policies).cloned().collect()
    }

    /// Returns the bindings that lead to a queue.
    pub fn bindings_of(&self, queue: &str) -> Vec<Arc<Binding>> {
        let image = self.all.cluster.image();
        let Ok(routing) = self.routing(&image) else { return Vec::new() };
        routing.bindings_to(Destination::Queue(queue.into())).cloned().collect()
    }

    /// Adds a binding. Does nothing if it already exists.
    ///
    /// # Errors
    /// Returns an error if the exchange or the destination does not exist, if the destination is a queue that
    /// is exclusive to another connection, or if the metadata cannot be changed.
    pub async fn bind(&self, binding: Binding, connection: ConnectionId) -> Result<(), QueueError> {
        self.check_destination(&binding, connection)?;
        self.change(RoutingChange::Bind(binding)).await
    }

    /// Removes a binding. Does nothing if it does not exist.
    ///
    /// # Errors
    /// Returns an error if the destination is a queue that is exclusive to another connection, or if the
    /// metadata cannot be changed.
    pub async fn unbind(&self, binding: Binding, connection: ConnectionId) -> Result<(), QueueError> {
        self.check_destination(&binding, connection)?;
        self.change(RoutingChange::Unbind(binding)).await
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
        self.all.cluster.refresh().await?;
        let (exchange, destination) = (Arc::<str>::from(exchange), Destination::Queue(queue.into()));
        let binding = |routing_key: &String| Binding {
            destination: destination.clone(),
            exchange: exchange.clone(),
            routing_key: routing_key.as_str().into(),
            arguments: Arguments::new(),
        };
        let wanted: BTreeSet<Binding> = routing_keys.iter().map(binding).collect();
        let between = |binding: &&Arc<Binding>| binding.exchange == exchange;
        // Somebody else may set other routing keys at the same time. Without a last look, both could remain, or none. The pause is
        // random, so that two callers do not undo each other's changes forever.
        let mut pause = Duration::ZERO;
        loop {
            let current: BTreeSet<Binding> =
                self.bindings_of(queue).iter().filter(between).map(|binding| Binding::clone(binding)).collect();
            if current == wanted {
                return Ok(());
            }
            sleep(pause).await;
            // First the new ones, so that the queue misses no message that both the old and the new ones match.
            for binding in wanted.difference(&current) {
                self.change(RoutingChange::Bind(binding.clone())).await?;
            }
            for binding in current.difference(&wanted) {
                self.change(RoutingChange::Unbind(binding.clone())).await?;
            }
            pause = Duration::from_millis(self.all.random.next_u64() % REBIND_PAUSE_MAX_MS);
        }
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
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
    ) -> Result<Routes, RoutingError> {
        let image = self.all.cluster.image();
        let highwater_routing::Routes { queues, delayed } =
            self.routing(&image)?.route(exchange, routing_keys, header)?;
        Ok(Routes { queues: queues.iter().filter_map(|queue| with_topic(&image, queue)).collect(), delayed })
    }

    /// Returns the queues that a message reaches from an exchange that has delayed it, without duplicates.
    pub fn route_after_delay(
        &self,
        exchange: &str,
        routing_keys: impl RoutingKeys,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
    ) -> Vec<QueueOnTopic> {
        let image = self.all.cluster.image();
        let Ok(routing) = self.routing(&image) else { return Vec::new() };
        let queues = routing.route_after_delay(exchange, routing_keys, header);
        queues.iter().filter_map(|queue| with_topic(&image, queue)).collect()
    }

    /// Opens a mailbox for direct replies to a channel of a client's connection.
    pub fn open_mailbox(&self, connection: ConnectionId, channel: u16) -> ReplyMailbox {
        // A client of a deleted host gets an address to which nobody can reply.
        let host = self.all.hosts().get(&self.host).map_or(HostId(u64::MAX), |host| host.id);
        self.all.replies.open(host, connection, channel, &*self.all.random)
    }

    fn check_destination(&self, binding: &Binding, connection: ConnectionId) -> Result<(), RoutingError> {
        match &binding.destination {
            Destination::Exchange(_) => Ok(()),
            Destination::Queue(name) => {
                self.all.hosts().queue(&self.host, name).map_or(Ok(()), |queue| queue.check_owner(connection))
            }
        }
    }

    fn routing<'i>(&self, image: &'i MetadataImage) -> Result<&'i Routing, RoutingError> {
        Ok(&image.hosts().find(&self.host)?.routing)
    }

    fn on_topic(&self, image: &MetadataImage, name: &str) -> Result<QueueOnTopic, RoutingError> {
        let queue = self.routing(image)?.queue(name).and_then(|queue| with_topic(image, queue));
        queue.ok_or_else(|| RoutingError::NotFound(Destination::Queue(name.into())))
    }
}
