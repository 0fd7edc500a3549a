//! Declares exchanges and queues, and binds them, if the client may.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{QueueError, QueueOnTopic};
use highwater_gateway::to;
use highwater_routing::{
    Arguments, Binding, DEFAULT_EXCHANGE, Destination, ExchangeProperties, QUORUM_DELIVERY_LIMIT, Queue,
    QueueOptions, QueueProperties, RoutingError,
};
use highwater_types::{ErrorCode, LogThrottle};
use tokio::time::Instant;

use crate::{QueueGrant, QueueSession};

/// Some clients declare their queue before each message.
static IGNORED_STRATEGIES: LogThrottle = LogThrottle::new(Duration::from_secs(60));

/// An unused queue can be deleted in the middle of its declaration, which then creates it anew.
const DECLARATION_ATTEMPTS: u32 = 3;

/// A queue as RabbitMQ's clients declare it.
#[derive(Debug, Clone, Default)]
pub struct QueueDeclaration {
    /// See [`QueueProperties::is_durable`].
    pub is_durable: bool,
    /// See [`QueueProperties::is_auto_delete`].
    pub is_auto_delete: bool,
    /// Whether the queue belongs to the client's connection, if it has one.
    pub is_exclusive: bool,
    /// As the client has given them.
    pub arguments: Arguments,
}

impl QueueSession {
    /// Checks that an exchange exists.
    pub fn find_exchange<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_exchange(to::DescribeTopic, name)?;
            self.queues().exchange(name).await.map(drop)
        })
    }

    /// Creates an exchange, unless it exists with the same properties.
    pub fn declare_exchange<'a>(
        &'a self,
        name: &'a str,
        properties: ExchangeProperties,
    ) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_exchange_declaration(name, &properties)?;
            self.queues().declare_exchange(name, properties).await.map_err(|error| self.hide_target(error))
        })
    }

    /// Deletes an exchange. With `if_unused`, only one without bindings.
    pub fn delete_exchange<'a>(
        &'a self,
        name: &'a str,
        if_unused: bool,
    ) -> BoxFuture<'a, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_exchange(to::DeleteTopic, name)?;
            self.queues().delete_exchange(name, if_unused).await
        })
    }

    /// Adds a binding.
    pub fn bind(&self, binding: Binding) -> BoxFuture<'_, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_binding(&binding)?;
            // This node may not have known the queue yet, nor whether it owns its topic.
            if let Destination::Queue(name) = &binding.destination
                && self.queues().any_queue(name).await.is_ok()
            {
                self.check_bound_queue(name)?;
            }
            self.queues().bind(binding, self.connection_or_new()).await
        })
    }

    /// Removes a binding.
    pub fn unbind(&self, binding: Binding) -> BoxFuture<'_, Result<(), QueueError>> {
        Box::pin(async move {
            self.check_binding(&binding)?;
            self.queues().unbind(binding, self.connection_or_new()).await
        })
    }

    /// Creates a queue, unless it exists with the same properties. Returns the queue, and whether it is new.
    pub fn declare_queue<'a>(
        &'a self,
        name: &'a str,
        declaration: QueueDeclaration,
    ) -> BoxFuture<'a, Result<(QueueGrant<to::CreateTopic>, bool), QueueError>> {
        Box::pin(async move {
            let QueueDeclaration { is_durable, is_auto_delete, is_exclusive, arguments } = declaration;
            let exclusive_to = self.connection.filter(|_| is_exclusive);
            let default_type = self.queues().host().await?.settings.default_queue_type;
            let properties =
                QueueProperties { is_durable, is_auto_delete, exclusive_to, ..QueueProperties::default() };
            let properties = properties.with_arguments(arguments, default_type)?;
            self.check_queue_declaration(name, &properties)?;
            let expects_limit = properties.expects_delivery_limit();
            let (declared, is_new) = match self.declare_checked(name, properties.clone()).await {
                // This node's metadata is current after such an error.
                Err(error @ QueueError::Routing(RoutingError::Different { .. })) => {
                    let known = self.queues().known_queue(name);
                    let completed = known.and_then(|known| properties.clone().completed_by(&known.queue));
                    self.declare_checked(name, completed.ok_or(error)?).await?
                }
                declared => declared?,
            };
            check_strategy(&declared.queue, &properties.arguments)?;
            // Below feature level 19, the controller does not set the limit. Without a dead-letter exchange, the limit would
            // drop a confirmed message.
            let options = &declared.queue.properties.options;
            if is_new
                && expects_limit
                && declared.queue.properties.arguments.is_empty()
                && options.dead_letter_exchange.is_some()
                && options.delivery_limit.is_none()
            {
                let set_limit =
                    |options: &mut QueueOptions| options.delivery_limit = Some(QUORUM_DELIVERY_LIMIT);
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
        let properties =
            QueueProperties { never_adopts: properties.never_adopts || !self.may_adopt(name), ..properties };
        if !properties.never_adopts && properties.options.source.is_none() {
            self.check_adoption(name).await?;
        }
        let mut attempts_left = DECLARATION_ATTEMPTS;
        loop {
            attempts_left -= 1;
            match self.declare_and_use(name, properties.clone()).await {
                Err(error) if attempts_left > 0 && says_deleted(&error) => {}
                declared => return declared,
            }
        }
    }

    async fn declare_and_use(
        &self,
        name: &str,
        properties: QueueProperties,
    ) -> Result<(QueueOnTopic, bool), QueueError> {
        let declared = self.queues().declare_queue(name, properties).await;
        let (declared, is_new) = declared.map_err(|error| self.hide_target(error))?;
        if !is_new {
            self.check_found_queue(to::CreateTopic, &declared)?;
        }
        // The coordinator of an adopted topic may remember an earlier queue.
        if declared.queue.is_deleted_if_unused() && !(is_new && declared.queue.owns_topic) {
            self.engine.note_use(&declared.clone().into()).await?;
        }
        Ok((declared, is_new))
    }

    /// The error for a conflicting declaration shows the current value, which can name another exchange or queue.
    fn hide_target(&self, mut error: QueueError) -> QueueError {
        if let QueueError::Routing(RoutingError::Different { property, current, .. }) = &mut error {
            let is_visible = match (*property, current.as_str()) {
                (_, DEFAULT_EXCHANGE | "none") => true,
                ("alternate-exchange" | "x-dead-letter-exchange", name) => self.lists_exchange(name),
                ("x-dead-letter-routing-key", name) => self.lists_queue(name),
                _ => true,
            };
            if !is_visible {
                "(hidden)".clone_into(current);
            }
        }
        error
    }
}

fn says_deleted(error: &QueueError) -> bool {
    match error {
        QueueError::Routing(error) => matches!(error, RoutingError::NotFound(Destination::Queue(_))),
        QueueError::Broker(error) => {
            matches!(error.code, ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition)
        }
    }
}

/// Refuses a strategy that the queue does not have. Where released versions have accepted it, tells the operator instead.
fn check_strategy(queue: &Queue, declared: &Arguments) -> Result<(), RoutingError> {
    queue.check_strategy(declared)?;
    if queue.lacks_strategy_of(declared)
        && let Some(suppressed) = IGNORED_STRATEGIES.try_log(Instant::now())
    {
        tracing::warn!(
            queue = %queue.name,
            vhost = queue.host.as_str(),
            suppressed,
            "a client asks for at-least-once dead letters, but its queue has no stored arguments, and drops dead \
             letters without a route; give it a policy with dead-letter-strategy=at-least-once"
        );
    }
    Ok(())
}
