//! Declares exchanges and queues, and binds them, if the client may.

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, QueueError, QueueOnTopic};
use highwater_gateway::to;
use highwater_routing::{
    Binding, DEFAULT_EXCHANGE, Destination, ExchangeProperties, QueueOptions, QueueProperties, RoutingError,
};

use crate::rights::check_found_queue;
use crate::{QueueGrant, QueueSession};

impl QueueSession {
    /// Checks that an exchange exists.
    pub fn find_exchange<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.rights().require(to::DescribeTopic, name)?;
            self.broker.queues().exchange(name).await.map(drop)
        })
    }

    /// Creates an exchange, unless it exists with the same properties.
    pub fn declare_exchange<'a>(
        &'a self,
        name: &'a str,
        properties: ExchangeProperties,
    ) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.rights().require(to::CreateTopic, name)?;
            if let Some(alternate) = &properties.alternate {
                self.check_next_exchange(alternate, None)?;
            }
            self.broker
                .queues()
                .declare_exchange(name, properties)
                .await
                .map_err(|error| self.hide_target(error))
        })
    }

    /// Deletes an exchange. With `if_unused`, only one without bindings.
    pub fn delete_exchange<'a>(
        &'a self,
        name: &'a str,
        if_unused: bool,
    ) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.rights().require(to::DeleteTopic, name)?;
            self.broker.queues().delete_exchange(name, if_unused).await
        })
    }

    /// Adds a binding.
    pub fn bind(&self, binding: Binding) -> BoxFuture<'_, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_binding(&binding)?;
            self.broker.queues().bind(binding, self.connection_or_new()).await
        })
    }

    /// Removes a binding.
    pub fn unbind(&self, binding: Binding) -> BoxFuture<'_, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_binding(&binding)?;
            self.broker.queues().unbind(binding, self.connection_or_new()).await
        })
    }

    /// Creates a queue, unless it exists with the same properties. Returns the queue, and whether it is new. A new queue
    /// that keeps dead letters gets `default_delivery_limit`, unless it has a limit already.
    pub fn declare_queue<'a>(
        &'a self,
        name: &'a str,
        properties: QueueProperties,
        default_delivery_limit: Option<u32>,
    ) -> BoxFuture<'a, Result<(QueueGrant<to::CreateTopic>, bool), QueueError>> {
        Box::pin(async move {
            self.check_queue(to::CreateTopic, name)?;
            if let Some(exchange) = &properties.options.dead_letter_exchange {
                self.check_next_exchange(exchange, properties.options.dead_letter_routing_key.as_deref())?;
            }
            let (declared, is_new) = self.declare_checked(name, properties).await?;
            // Without a dead-letter exchange, the limit would drop a confirmed message.
            let options = &declared.queue.properties.options;
            let needs_limit = options.dead_letter_exchange.is_some() && options.delivery_limit.is_none();
            if is_new && needs_limit && default_delivery_limit.is_some() {
                let set_limit = |options: &mut QueueOptions| options.delivery_limit = default_delivery_limit;
                self.broker.queues().alter_queue(&declared.queue, set_limit).await?;
            }
            Ok((QueueGrant::checked(declared), is_new))
        })
    }

    /// Declares a queue whose name and dead-letter target the caller has checked.
    pub(crate) async fn declare_checked(
        &self,
        name: &str,
        properties: QueueProperties,
    ) -> Result<(QueueOnTopic, bool), QueueError> {
        let declared = self.broker.queues().declare_queue(name, properties).await;
        let (declared, is_new) = declared.map_err(|error| self.hide_target(error))?;
        if !is_new {
            check_found_queue(self.rights(), to::CreateTopic, &declared)?;
        }
        Ok((declared, is_new))
    }

    /// Checks that the client may write to an exchange for dead letters, or to an alternate exchange, which dead letters can
    /// reach too. This is the only check, because the node publishes dead letters with its own rights. `routing_key` is the
    /// one that dead letters get.
    fn check_next_exchange(&self, exchange: &str, routing_key: Option<&str>) -> Result<(), BrokerError> {
        match (exchange, routing_key) {
            (DEFAULT_EXCHANGE, Some(queue)) => self.check_queue(to::Produce, queue),
            // The messages can reach every queue.
            (DEFAULT_EXCHANGE, None) => self.rights().require_all_writes(),
            (exchange, _) => self.rights().require(to::Produce, exchange),
        }
    }

    /// The error for a conflicting declaration shows the current value, which can name another exchange or queue.
    fn hide_target(&self, mut error: QueueError) -> QueueError {
        if let QueueError::Routing(RoutingError::Different { property, current, .. }) = &mut error {
            let is_visible = match (*property, current.as_str()) {
                (_, DEFAULT_EXCHANGE | "none") => true,
                ("alternate-exchange" | "x-dead-letter-exchange", name) => self.rights().lists_topic(name),
                ("x-dead-letter-routing-key", name) => self.lists_queue(name),
                _ => true,
            };
            if !is_visible {
                "(hidden)".clone_into(current);
            }
        }
        error
    }

    fn check_binding(&self, binding: &Binding) -> Result<(), BrokerError> {
        self.rights().require(to::Consume, &binding.exchange)?;
        match &binding.destination {
            Destination::Exchange(name) => self.rights().require(to::Produce, name),
            Destination::Queue(name) => self.check_queue(to::Produce, name),
        }
    }
}
