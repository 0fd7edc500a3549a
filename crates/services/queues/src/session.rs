//! Finds the queues that a client may use, and consumes, counts, purges and deletes them.

use std::marker::PhantomData;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, QueueError, QueueOnTopic, ReplyMailbox};
use highwater_consumer_groups::share::ShareBacklog;
use highwater_gateway::access::Rights;
use highwater_gateway::{Action, Session, to};
use highwater_routing::{ConnectionId, HostId, HostName, Queue, RoutingError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::calls::broker_error;
use crate::consumer::{Consumer, ConsumerOptions};
use crate::{Message, QueueEngine, QueueTopic};

/// A declaration cancels an announced deletion, although it is no obstacle. A queue that is declared each time is in use.
const DELETION_ATTEMPTS: u32 = 5;
/// An acknowledgement has no reply, so a client can ask for a deletion before its last one is stored.
const SETTLING_TIME: Duration = Duration::from_secs(1);
const SETTLING_INTERVAL: Duration = Duration::from_millis(20);

/// Acts on queues with the rights of one client. Clones are cheap.
#[derive(Clone)]
pub struct QueueSession {
    pub(crate) broker: Arc<Broker>,
    pub(crate) engine: QueueEngine,
    pub(crate) session: Session,
    /// The connection that owns the client's exclusive queues. `None` if its protocol has none.
    pub(crate) connection: Option<ConnectionId>,
    pub(crate) host: HostName,
    pub(crate) host_id: HostId,
}

/// A queue on which the client may perform the action `A`.
#[derive(Clone)]
pub struct QueueGrant<A> {
    pub(crate) found: QueueOnTopic,
    action: PhantomData<A>,
}

impl<A> QueueGrant<A> {
    /// Returns the name and the settings of the queue.
    pub fn queue(&self) -> &Arc<Queue> {
        &self.found.queue
    }

    pub(crate) fn topic(&self) -> QueueTopic {
        self.found.clone().into()
    }

    /// The caller must have checked the right.
    pub(crate) fn checked(found: QueueOnTopic) -> Self {
        Self { found, action: PhantomData }
    }
}

impl QueueEngine {
    /// Opens the queues of `/` to the sender of a session.
    pub fn session(&self, session: Session) -> QueueSession {
        QueueSession {
            broker: Arc::clone(&self.0.broker),
            engine: self.clone(),
            session,
            connection: None,
            host: HostName::default(),
            host_id: HostId::default(),
        }
    }

    /// Like [`QueueEngine::session`], for a client that can have exclusive queues until [`QueueSession::close`].
    pub fn connect(&self, session: Session) -> QueueSession {
        QueueSession { connection: Some(self.0.broker.queues().open_connection()), ..self.session(session) }
    }
}

impl QueueSession {
    /// Returns the client's rights.
    pub fn rights(&self) -> &Rights {
        self.session.rights()
    }

    /// Returns the id under which the client owns its exclusive queues.
    pub fn connection(&self) -> Option<ConnectionId> {
        self.connection
    }

    /// Deletes the client's exclusive queues.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(connection) = self.connection {
                self.broker.queues().close_connection(connection).await;
            }
        })
    }

    /// Returns a session whose consumers bear the name and the address of their client, so that administrators can see
    /// who holds a message.
    pub fn named(&self, client: &str, address: Option<SocketAddr>) -> Self {
        Self { engine: self.engine.on_behalf_of(client, address), ..self.clone() }
    }

    /// Returns a session whose consumers are tracked until they have left their queues.
    pub fn tracked_by(self, consumers: &TaskTracker) -> Self {
        Self { engine: self.engine.tracked_by(consumers), ..self }
    }

    /// Finds a queue on which the client may perform an action, unless it is exclusive to another connection.
    pub async fn find<A: Action>(&self, action: A, name: &str) -> Result<QueueGrant<A>, QueueError> {
        self.unless_locked(self.find_any(action, name).await?)
    }

    /// The caller must have checked the right.
    pub(crate) fn unless_locked<A>(&self, found: QueueOnTopic) -> Result<QueueGrant<A>, QueueError> {
        match found.queue.properties.exclusive_to {
            owner @ Some(_) if owner != self.connection => {
                Err(RoutingError::Locked { name: found.queue.name.clone(), owner }.into())
            }
            _ => Ok(QueueGrant::checked(found)),
        }
    }

    /// Like [`QueueSession::find`], but a client without a connection also finds exclusive queues.
    pub(crate) async fn find_any(&self, action: impl Action, name: &str) -> Result<QueueOnTopic, QueueError> {
        // Check the rights even if there is no such queue. Otherwise, users without rights could find out which queues exist.
        self.check_queue(action, name)?;
        self.find_existing(action, name).await
    }

    /// Like [`QueueSession::find_any`], but needs the right only if the queue exists.
    pub(crate) async fn find_existing(
        &self,
        action: impl Action,
        name: &str,
    ) -> Result<QueueOnTopic, QueueError> {
        let found = self.look_up(name).await?;
        self.check_host_exists()?;
        self.check_found_queue(action, &found)?;
        Ok(found)
    }

    fn look_up<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<QueueOnTopic, QueueError>> {
        Box::pin(async move {
            match self.connection {
                Some(connection) => self.queues().queue(name, connection).await,
                None => self.queues().any_queue(name).await,
            }
        })
    }

    /// Returns a channel that is notified when the settings of any queue may have changed.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.broker.queues().watch()
    }

    /// Updates the settings of a queue.
    pub fn refresh<A>(&self, queue: &mut QueueGrant<A>) {
        queue.found.queue = self.broker.queues().refreshed(queue.queue());
    }

    /// Adds a consumer to a queue. A [`Deliverer`](crate::Deliverer) opens its messages.
    ///
    /// # Errors
    /// Returns an error if the queue was deleted, or if another consumer has exclusive access to it.
    pub async fn consume(
        &self,
        queue: &QueueGrant<to::Consume>,
        options: ConsumerOptions,
    ) -> Result<Consumer, BrokerError> {
        self.engine.consume(&queue.topic(), options).await
    }

    /// Takes one message from a queue, if one is available.
    pub async fn take_one(&self, queue: &QueueGrant<to::Consume>) -> Result<Option<Message>, BrokerError> {
        self.engine.take_one(&queue.topic(), &queue.queue().properties.options).await
    }

    /// Deletes an auto-delete queue if its last consumer has left. If that fails, the queue's upkeep does it later.
    pub fn delete_if_abandoned<'a>(&'a self, queue: &'a QueueGrant<to::Consume>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let is_abandoned = || async {
                let has_delayed = self.broker.queues().has_delayed(&queue.found.queue);
                self.count(queue)
                    .await
                    .map(|backlog| backlog.has_lost_consumers() && backlog.blocked == 0 && !has_delayed)
            };
            if queue.queue().properties.is_auto_delete
                && is_abandoned().await.unwrap_or_default()
                && let Err(error) = self.broker.queues().delete_if_unused(queue.queue(), is_abandoned()).await
            {
                tracing::debug!(queue = %queue.queue().name, %error, "an auto-delete queue is not deleted yet");
            }
        })
    }

    /// Notes that the client uses a queue without consuming it, so that the queue does not expire yet.
    ///
    /// # Errors
    /// Returns an error if the queue has just been deleted, or has no coordinator for some seconds.
    pub async fn note_use<A>(&self, queue: &QueueGrant<A>) -> Result<(), BrokerError> {
        self.engine.note_use(&queue.topic()).await
    }

    /// Counts the messages and consumers of a queue.
    pub async fn count<A>(&self, queue: &QueueGrant<A>) -> Result<ShareBacklog, BrokerError> {
        self.engine.count(&queue.topic()).await
    }

    /// Like [`QueueSession::count`], but waits until all consumers have had time to join a new coordinator.
    pub async fn count_with_all_consumers<A>(
        &self,
        queue: &QueueGrant<A>,
    ) -> Result<ShareBacklog, BrokerError> {
        self.engine.count_with_all_consumers(&queue.topic()).await
    }

    /// Removes all messages that no consumer holds, and returns their number, which omits the delayed ones.
    pub fn purge<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, QueueError>> {
        Box::pin(async move { Ok(self.purge_found(&self.find(to::DeleteRecords, name).await?).await?) })
    }

    /// Like [`QueueSession::purge`], for a queue that the caller has found.
    pub async fn purge_found(&self, queue: &QueueGrant<to::DeleteRecords>) -> Result<u64, BrokerError> {
        self.broker.queues().purge_delayed(&queue.found.queue).await.map_err(broker_error)?;
        self.engine.purge(&queue.topic()).await
    }

    /// Deletes a queue for ever, as RabbitMQ does, but can refuse one with consumers or messages. Returns how many were
    /// waiting.
    pub fn delete_unless<'a>(
        &'a self,
        queue: &'a QueueGrant<to::DeleteTopic>,
        if_unused: bool,
        if_empty: bool,
    ) -> BoxFuture<'a, Result<u64, QueueError>> {
        Box::pin(async move {
            if !if_unused && !if_empty {
                let waiting = self.count(queue).await?.waiting;
                let deleted = self.broker.queues().delete_queue(queue.queue()).await;
                return deleted.map(|()| waiting).inspect_err(|error| self.log_failure(queue, error));
            }
            let find_obstacle = || self.obstacle_to_deletion(queue, if_unused, if_empty);
            let mut attempts_left = DELETION_ATTEMPTS;
            let obstacle = loop {
                let waiting = match find_obstacle().await? {
                    ControlFlow::Break(obstacle) => break obstacle,
                    ControlFlow::Continue(_) if attempts_left == 0 => break "in use",
                    ControlFlow::Continue(waiting) => waiting,
                };
                attempts_left -= 1;
                let may_go = async { Ok(find_obstacle().await?.is_continue()) };
                let deleted = self.broker.queues().delete_on_request(queue.queue(), if_empty, may_go).await;
                if deleted.inspect_err(|error| self.log_failure(queue, error))? {
                    return Ok(waiting);
                }
            };
            let reason = format!("queue '{}' in vhost '{}' {obstacle}", queue.queue().name, self.host);
            let error = BrokerError::invalid_request(reason);
            self.log_kept(queue, &error);
            Err(error.into())
        })
    }

    /// Breaks with the reason why a queue must stay, or continues with the number of its waiting messages.
    async fn obstacle_to_deletion(
        &self,
        queue: &QueueGrant<to::DeleteTopic>,
        if_unused: bool,
        if_empty: bool,
    ) -> Result<ControlFlow<&'static str, u64>, BrokerError> {
        // Before the count, because a delayed message can arrive in between.
        let has_delayed = self.broker.queues().has_delayed(&queue.found.queue);
        let (mut backlog, began) = (self.count_with_all_consumers(queue).await?, Instant::now());
        while if_empty && backlog.waiting == 0 && backlog.held > 0 && began.elapsed() < SETTLING_TIME {
            sleep(SETTLING_INTERVAL).await;
            backlog = self.count_with_all_consumers(queue).await?;
        }
        Ok(if if_unused && (backlog.consumers > 0 || has_delayed) {
            ControlFlow::Break("in use")
        } else if if_empty && (backlog.waiting + backlog.held + backlog.blocked > 0 || has_delayed) {
            ControlFlow::Break("not empty")
        } else {
            ControlFlow::Continue(backlog.waiting)
        })
    }

    pub(crate) fn log_failure(&self, queue: &QueueGrant<to::DeleteTopic>, error: &QueueError) {
        match error {
            QueueError::Broker(error) => self.log_kept(queue, error),
            QueueError::Routing(error) => {
                self.log_kept(queue, &BrokerError::invalid_request(error.to_string()))
            }
        }
    }

    fn log_kept(&self, queue: &QueueGrant<to::DeleteTopic>, error: &BrokerError) {
        let (name, host) = (&queue.queue().name, self.host.as_str());
        self.rights().log_refusal(&format_args!("delete queue {name:?} in vhost {host:?}"), error);
    }

    /// Opens an address for direct replies. Replies need no right, because only those who got the request know the address.
    pub fn open_mailbox(&self, channel: u16) -> ReplyMailbox {
        self.queues().open_mailbox(self.connection_or_new(), channel)
    }

    /// Returns whether a client waits for direct replies at this address.
    pub async fn has_mailbox(&self, address: &str) -> bool {
        self.queues().owns_reply_address(address) && self.engine.reply(address, None).await
    }

    /// Returns the client's connection, or a new one that owns nothing.
    pub(crate) fn connection_or_new(&self) -> ConnectionId {
        self.connection.unwrap_or_else(|| self.broker.queues().open_connection())
    }
}
