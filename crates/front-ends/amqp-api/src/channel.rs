//! One AMQP channel. Its task handles the client's commands in order, publishes messages, and delivers messages to
//! the channel's consumers.

mod acknowledge;
mod consume;
mod declare;
mod publish;
mod reply;
mod stream;
mod timeout;
mod transaction;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_amqp_wire::methods::{
    BasicQosOk, BasicRecoverOk, ChannelCloseOk, ChannelFlowOk, ConfirmSelectOk,
};
use highwater_amqp_wire::{ChannelNumber, Command, Method, ReplyCode};
use highwater_gateway::quotas::Counted;
use highwater_listener::amqp_listing::ChannelListing;
use highwater_proto::internal::v1::AmqpChannel;
use highwater_queues::blocking::Blocking;
use highwater_queues::confirms::Confirms;
use highwater_queues::publishing::Publishing;
use highwater_queues::{Deliverer, Publication, QueueSession};
use highwater_routing::Destination;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::task::TaskTracker;

use self::acknowledge::{Settlement, Unacknowledged};
use self::consume::ChannelConsumers;
use self::reply::DirectReplies;
use self::timeout::DeadlineTimer;
use self::transaction::Transaction;
use crate::Services;
use crate::connection::{ReceivedCommand, close_channel};
use crate::exception::Exception;
use crate::outbox::Outbox;

/// Maximum time that a closed channel spends on publishing the messages already received, unless its client waits for that.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of commands that a channel handles before it looks for other events.
const COMMANDS_AT_ONCE_MAX: usize = 64;

/// Context that a channel receives from its connection.
pub(crate) struct ChannelContext {
    pub(crate) services: Arc<Services>,
    pub(crate) queues: QueueSession,
    /// Name with which the client has logged in, if it is known.
    pub(crate) user: Option<Arc<str>>,
    pub(crate) outbox: Outbox,
    pub(crate) blocking: Arc<Blocking>,
    /// Whether the client understands a `basic.cancel` from the node.
    pub(crate) knows_cancelling: bool,
    /// Address of the client.
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) number: ChannelNumber,
    pub(crate) listing: Arc<ChannelListing>,
    /// Reports errors that close the connection.
    pub(crate) exceptions: mpsc::Sender<Exception>,
}

/// State of a channel.
pub(crate) struct Channel {
    context: ChannelContext,
    publishing: Publishing,
    deliverer: Deliverer,
    consumers: ChannelConsumers,
    replies: DirectReplies,
    unacknowledged: Unacknowledged,
    deadlines: DeadlineTimer,
    /// `None` if the channel is not transactional.
    transaction: Option<Transaction>,
    /// Acknowledgements that have not reached the queues yet.
    settling: TaskTracker,
    /// Consumers that have not left their queues yet.
    members: TaskTracker,
    /// Name of the last declared queue. A method with an empty queue name refers to this queue.
    last_queue: String,
    /// Notified when the settings of a queue may have changed.
    queue_changes: watch::Receiver<u64>,
}

impl Channel {
    pub(crate) fn new(context: ChannelContext) -> Self {
        let publishing = context.queues.publishing(Arc::clone(&context.blocking));
        let (deliverer, queue_changes) = (context.queues.deliverer(), context.queues.watch());
        Self {
            context,
            publishing,
            deliverer,
            consumers: ChannelConsumers::default(),
            replies: DirectReplies::default(),
            unacknowledged: Unacknowledged::default(),
            deadlines: DeadlineTimer::default(),
            transaction: None,
            settling: TaskTracker::new(),
            members: TaskTracker::new(),
            last_queue: String::new(),
            queue_changes,
        }
    }

    /// Serves the channel until the client closes it, the connection ends, or an error occurs. The unacknowledged
    /// messages are back in their queues before the client learns that the channel is closed.
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<ReceivedCommand>) {
        let ended = self.serve(&mut commands).await;
        self.flush(ended.is_ok()).await;
        let is_closed_by_client = matches!(ended, Ok(true));
        self.leave_queues(is_closed_by_client).await;
        if is_closed_by_client {
            self.reply(ChannelCloseOk {});
        }
        let Err(exception) = ended else { return };
        if exception.code.closes_connection() {
            // Ignore the error: another channel may have closed the connection already.
            let _ = self.context.exceptions.try_send(exception);
        } else {
            // Once the receiver is closed, the connection ignores further commands for this channel.
            commands.close();
            close_channel(&self.context.outbox, self.context.number, &exception);
            while let Some(ReceivedCommand { command, .. }) = commands.recv().await {
                // The client closed the channel at the same time.
                if matches!(command.method, Method::ChannelClose(_)) {
                    self.reply(ChannelCloseOk {});
                }
            }
        }
    }

    /// Publishes the messages already received, even if the client has disconnected. If `is_awaited` is true, the client
    /// may be closing its connection and take the confirmation for success.
    async fn flush(&mut self, is_awaited: bool) {
        let flushed = async {
            if let Err(error) = self.publishing.flush_all().await
                && is_awaited
            {
                // Ignore the error: another channel may have closed the connection already.
                let _ = self.context.exceptions.try_send(error.into());
            }
            // Ignore the error: the originals of these dead letters stay in their queues.
            let _ = self.deliverer.dead_letters.flush().await;
        };
        let is_late = async {
            if is_awaited {
                self.context.blocking.lost.cancelled().await;
            }
            sleep(FLUSH_TIMEOUT).await;
        };
        tokio::select! {
            () = flushed => {}
            () = is_late => {}
        }
    }

    /// Returns whether the client has closed the channel. Otherwise, its connection has ended.
    async fn serve(&mut self, commands: &mut mpsc::Receiver<ReceivedCommand>) -> Result<bool, Exception> {
        let outbox = self.context.outbox.clone();
        loop {
            self.update_listing();
            let is_paused = !self.deliverer.meter.is_ready();
            tokio::select! {
                received = commands.recv() => {
                    let Some(first) = received else { return Ok(false) };
                    let handled = self.handle_all(first, commands).await;
                    self.send_confirms();
                    if handled? {
                        return Ok(true);
                    }
                }
                published = self.publishing.next() => self.on_published(published?)?,
                copied = self.deliverer.dead_letters.next() => self.deliverer.dead_letters.on_published(copied?)?,
                message = self.consumers.next(&outbox), if !is_paused => {
                    self.on_messages(message, &outbox).await?;
                }
                reply = self.replies.next(&outbox), if !is_paused => {
                    self.context.queues.rights().check_login()?;
                    self.on_reply(reply);
                }
                () = self.deliverer.meter.ready(), if is_paused => {}
                () = self.deadlines.due() => self.enforce_deadlines()?,
            }
        }
    }

    fn update_listing(&self) {
        let confirms = self.publishing.confirms.as_ref();
        self.context.listing.update(AmqpChannel {
            number: self.context.number.0.into(),
            prefetch: self.consumers.prefetch.into(),
            shared_prefetch: self.consumers.shared_places.limit().unwrap_or_default(),
            unacknowledged: self.unacknowledged.count() as u64,
            confirms: confirms.is_some(),
            unconfirmed: confirms.map_or(0, Confirms::unconfirmed) as u64,
            is_transactional: self.transaction.is_some(),
            consumers: Vec::new(),
        });
    }

    /// Handles a command and those that arrived with it, so that their messages are stored together. Stops after a command
    /// that may take long, because confirms and deliveries wait in the meantime. Returns whether the client has closed the
    /// channel.
    async fn handle_all(
        &mut self,
        first: ReceivedCommand,
        commands: &mut mpsc::Receiver<ReceivedCommand>,
    ) -> Result<bool, Exception> {
        let others = std::iter::from_fn(|| commands.try_recv().ok());
        for ReceivedCommand { command, counted, _memory } in
            std::iter::once(first).chain(others).take(COMMANDS_AT_ONCE_MAX)
        {
            let (id, may_take_long) = (command.method.id(), may_take_long(&command.method));
            if may_take_long {
                // The messages published before this command must not wait for it.
                self.publishing.send();
            }
            let subject = self.subject_of(&command.method);
            let handled = self.handle(command, counted).await;
            let host = self.context.queues.host();
            if handled.map_err(|exception| exception.caused_by(id).in_rabbitmqs_words(subject, host))? {
                return Ok(true);
            }
            if may_take_long {
                break;
            }
        }
        Ok(false)
    }

    /// Handles a command. Returns whether the client has closed the channel.
    async fn handle(&mut self, command: Command, counted: Option<Counted>) -> Result<bool, Exception> {
        // The login may have ended, for example because the user has a new password.
        self.context.queues.rights().check_login()?;
        self.context.queues.check_host_exists()?;
        match command.method {
            Method::BasicPublish(publish) => {
                let (content, counted) =
                    command.content.zip(counted).expect("basic.publish is complete only with content");
                self.publish(publish, content, counted).await?;
            }
            Method::BasicAck(ack) => {
                self.acknowledge(ack.delivery_tag, ack.multiple, Settlement::Finish).await?;
            }
            Method::BasicNack(nack) => {
                let settlement = Settlement::rejected(nack.requeue);
                self.acknowledge(nack.delivery_tag, nack.multiple, settlement).await?;
            }
            Method::BasicReject(reject) => {
                let settlement = Settlement::rejected(reject.requeue);
                self.acknowledge(reject.delivery_tag, false, settlement).await?;
            }
            Method::BasicRecover(recover) => {
                self.recover(recover.requeue).await?;
                self.reply(BasicRecoverOk {});
            }
            Method::BasicRecoverAsync(recover) => self.recover(recover.requeue).await?,
            Method::BasicQos(qos) => {
                if qos.prefetch_size != 0 {
                    return Err(Exception::not_implemented(&format!(
                        "prefetch_size!=0 ({})",
                        qos.prefetch_size
                    )));
                }
                self.consumers.set_prefetch(qos.prefetch_count, qos.global);
                self.reply(BasicQosOk {});
            }
            Method::BasicConsume(consume) => self.consume(consume).await?,
            Method::BasicCancel(cancel) => self.cancel(&cancel).await,
            Method::BasicGet(get) => {
                self.catch_up().await?;
                self.get(get).await?;
            }
            Method::ConfirmSelect(select) => {
                if self.transaction.is_some() {
                    let reason = "cannot switch from tx to confirm mode";
                    return Err(Exception::new(ReplyCode::PreconditionFailed, reason));
                }
                self.publishing.confirm();
                self.reply_unless(select.nowait, ConfirmSelectOk {});
            }
            Method::ChannelFlow(flow) if flow.active => {
                self.reply(ChannelFlowOk { active: true });
            }
            Method::ChannelFlow(_) => return Err(Exception::not_implemented("active=false")),
            Method::ChannelClose(_) => {
                self.finish_publishing().await?;
                return Ok(true);
            }
            Method::ChannelOpen(_) => {
                return Err(Exception::new(ReplyCode::ChannelError, "the channel is already open"));
            }
            Method::TxSelect(_) => self.select_transactions()?,
            Method::TxCommit(_) => self.commit().await?,
            Method::TxRollback(_) => self.roll_back()?,
            method => {
                self.catch_up().await?;
                self.handle_declaration(method).await?;
            }
        }
        Ok(false)
    }

    /// Waits until the queues have received all messages, dead letters and acknowledgements from this channel, so that
    /// the next command sees their effects.
    async fn catch_up(&mut self) -> Result<(), Exception> {
        self.finish_publishing().await?;
        self.deliverer.dead_letters.flush().await?;
        self.settling.close();
        self.settling.wait().await;
        self.settling.reopen();
        Ok(())
    }

    fn reply(&self, method: impl Into<Method>) {
        self.context.outbox.method(self.context.number, method);
    }

    /// Replies to a method in which the client can decline the reply.
    fn reply_unless(&self, nowait: bool, method: impl Into<Method>) {
        if !nowait {
            self.reply(method);
        }
    }

    /// Returns the queue or the exchange that a method's error has to name.
    fn subject_of(&self, method: &Method) -> Option<Destination> {
        let queue = match method {
            Method::ExchangeDeclare(declare) => {
                return Some(Destination::Exchange(declare.exchange.as_str().into()));
            }
            Method::QueueDeclare(declare) => &declare.queue,
            Method::QueuePurge(purge) => &purge.queue,
            Method::BasicConsume(consume) => &consume.queue,
            Method::BasicGet(get) => &get.queue,
            _ => return None,
        };
        Some(Destination::Queue(self.queue_name(queue).unwrap_or_default().into()))
    }

    /// Returns the name of the queue that a method refers to. If `named` is empty, this is the last declared queue.
    fn queue_name<'a>(&'a self, named: &'a str) -> Result<&'a str, Exception> {
        match (named, self.last_queue.as_str()) {
            ("", "") => Err(Exception::new(ReplyCode::NotFound, "no previously declared queue")),
            ("", last) => Ok(last),
            (named, _) => Ok(named),
        }
    }
}

/// Returns whether the node may have to wait for another one before it has handled a command.
fn may_take_long(method: &Method) -> bool {
    match method {
        // A direct reply is sent to the node of its client, which may not answer.
        Method::BasicPublish(publish) => Publication::is_reply(&publish.exchange, &publish.routing_key),
        Method::BasicAck(_) | Method::BasicNack(_) | Method::BasicReject(_) => false,
        _ => true,
    }
}
