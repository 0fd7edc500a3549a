//! One client connection: receives frames, passes commands to the tasks of the channels, and closes the channels
//! and the connection.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_access::Transfer;
use highwater_amqp_wire::methods::{
    ChannelClose, ChannelCloseOk, ChannelOpenOk, ConnectionBlocked, ConnectionClose, ConnectionCloseOk,
    ConnectionUnblocked, ConnectionUpdateSecretOk,
};
use highwater_amqp_wire::{
    ChannelNumber, Command, CommandAssembler, Frame, FrameKind, Method, PROTOCOL_HEADER, ReplyCode,
};
use highwater_gateway::BytesPermit;
use highwater_gateway::forward::Origin;
use highwater_gateway::quotas::{Counted, Meter};
use highwater_listener::connection::{ClientStream, Connection, ConnectionInfo};
use highwater_proto::internal::v1::AmqpConnection;
use highwater_queues::QueueSession;
use highwater_queues::blocking::Blocking;
use highwater_queues::message::content_bytes;
use highwater_types::limits::AMQP_MESSAGE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncWriteExt as _, split};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::channel::{Channel, ChannelContext};
use crate::exception::Exception;
use crate::frame_reader::{FrameReader, ReceiveError};
use crate::handshake::{Agreement, HandshakeError, shake_hands, update_secret};
use crate::occupancy::Seat;
use crate::outbox::Outbox;
use crate::{Services, listing, out_of_touch};

/// Maximum number of commands that can wait for a channel's task.
const COMMANDS_WAITING_MAX: usize = 64;
/// Maximum time to wait until the client confirms that the connection is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum ConnectionError {
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Exception(#[from] Exception),
    #[error("cannot send frames to the client: {0}")]
    Write(io::Error),
    #[error("received nothing from the client for {0:?}")]
    Silent(Duration),
}

impl From<HandshakeError> for ConnectionError {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Receive(error) => Self::Receive(error),
            HandshakeError::Exception(exception) => Self::Exception(exception),
        }
    }
}

/// A command, and the memory that its message occupies.
pub(crate) struct ReceivedCommand {
    pub(crate) command: Command,
    /// `Some` if the command has content.
    pub(crate) counted: Option<Counted>,
    pub(crate) _memory: Option<BytesPermit>,
}

/// Serves a connection until the client closes it, the node shuts down, or an error occurs.
pub(crate) async fn serve<IO: ClientStream>(
    mut connection: Connection<IO>,
    services: Arc<Services>,
    stopping: CancellationToken,
) {
    // Clients try their next address only if the connection fails before it is open.
    if *services.out_of_touch.borrow() {
        return;
    }
    let info = connection.info();
    let endpoints = listing::endpoints(&info, connection.local_address());
    let (reader, mut writer) = split(connection);
    let mut frames = FrameReader::new(reader);
    // A client that has not opened its connection yet has nothing to lose when the node shuts down.
    let Some(header) = stopping.run_until_cancelled(frames.protocol_header()).await else { return };
    if let Err(error) = header {
        tracing::warn!(peer = ?info.peer, %error, "closing the connection of an AMQP client");
        // Tell the client which version this node speaks. Ignore errors, because the client may have disconnected.
        let _ = writer.write_all(&PROTOCOL_HEADER).await;
        return;
    }
    let outbox = Outbox::new(services.gateway.outbound().clone(), Some(info.clone()));
    let written = {
        let outbox = outbox.clone();
        async move { outbox.write_to(writer).await }
    };
    let mut written = tokio::spawn(written);
    let ended = open_and_run(frames, &outbox, services, &info, endpoints, &mut written, stopping).await;
    outbox.close();
    match &ended {
        Ok(()) => {}
        // The task that writes the frames has already ended.
        Err(ConnectionError::Write(error)) => {
            return tracing::warn!(peer = ?info.peer, %error, "cannot send frames to an AMQP client");
        }
        Err(ConnectionError::Receive(ReceiveError::Io(error))) => {
            tracing::debug!(peer = ?info.peer, %error, "lost the connection to an AMQP client");
        }
        Err(error) => tracing::warn!(peer = ?info.peer, %error, "closed the connection of an AMQP client"),
    }
    // If the client has disconnected, the remaining frames are dropped.
    let _ = timeout(CLOSE_TIMEOUT, written).await;
}

/// Performs the handshake, and then serves the open connection. `written` is the task that writes the frames.
async fn open_and_run<R: AsyncRead + Unpin>(
    mut frames: FrameReader<R>,
    outbox: &Outbox,
    services: Arc<Services>,
    info: &ConnectionInfo,
    endpoints: AmqpConnection,
    written: &mut JoinHandle<io::Result<()>>,
    stopping: CancellationToken,
) -> Result<(), ConnectionError> {
    let handshake = shake_hands(&mut frames, outbox, &services, info, endpoints);
    let Some(agreed) = stopping.run_until_cancelled(handshake).await else { return Ok(()) };
    let agreement = match agreed {
        Ok(agreement) => agreement,
        Err(HandshakeError::Exception(exception)) => {
            close_connection(&mut frames, outbox, &exception).await;
            return Err(exception.into());
        }
        Err(error) => return Err(error.into()),
    };
    if let Some(interval) = agreement.heartbeat {
        outbox.set_heartbeat(interval / 2);
    }
    let (exceptions, thrown) = mpsc::channel(1);
    let client = services.gateway.session(agreement.rights.clone(), Origin::Client);
    let (meter, queues) = (client.meter(Transfer::Produce), agreement.queues.clone());
    let mut session = Session {
        frames,
        outbox: outbox.clone(),
        blocking: blocking(agreement.knows_blocking.then(|| outbox.clone())),
        services,
        agreement,
        queues,
        peer: info.peer,
        channels: BTreeMap::new(),
        tasks: TaskTracker::new(),
        exceptions,
        meter,
    };
    session.run(thrown, written, stopping).await
}

/// An open connection.
struct Session<R> {
    frames: FrameReader<R>,
    outbox: Outbox,
    blocking: Arc<Blocking>,
    services: Arc<Services>,
    agreement: Agreement,
    queues: QueueSession,
    peer: Option<SocketAddr>,
    channels: BTreeMap<ChannelNumber, OpenChannel>,
    /// Tasks that run the channels.
    tasks: TaskTracker,
    /// Passed to the channels, so that they can report errors that close the connection.
    exceptions: mpsc::Sender<Exception>,
    /// Applies the client's quota to the messages that it publishes.
    meter: Meter,
}

/// State that the connection keeps for each channel.
struct OpenChannel {
    assembler: CommandAssembler,
    /// Closed once the channel's task has closed the channel. Further commands are then ignored until the client
    /// confirms the close.
    commands: mpsc::Sender<ReceivedCommand>,
    _seat: Seat,
}

impl<R: AsyncRead + Unpin> Session<R> {
    /// Serves the connection until it ends, then deletes its exclusive queues. If the node ends the connection, it
    /// tells the client the reason. `written` is the task that writes the frames.
    async fn run(
        &mut self,
        mut thrown: mpsc::Receiver<Exception>,
        written: &mut JoinHandle<io::Result<()>>,
        stopping: CancellationToken,
    ) -> Result<(), ConnectionError> {
        let (mut out_of_touch, mut is_sent_away) = (self.services.out_of_touch.clone(), false);
        let (queues, listing) = (self.queues.clone(), Arc::clone(&self.agreement.listing));
        let mut ended = tokio::select! {
            ended = self.receive() => ended,
            Some(exception) = thrown.recv() => Err(exception.into()),
            () = queues.host_deleted() => Err(Exception::host_deleted(queues.host()).into()),
            reason = listing.close_requested() => Err(Exception::new(ReplyCode::ConnectionForced, reason).into()),
            Ok(Err(error)) = written => Err(ConnectionError::Write(error)),
            () = stopping.cancelled() => {
                Err(Exception::new(ReplyCode::ConnectionForced, "the node is shutting down").into())
            }
            true = async { out_of_touch.wait_for(|is_out| *is_out).await.is_ok() } => {
                is_sent_away = true;
                Err(Exception::new(ReplyCode::ConnectionForced, out_of_touch::REASON).into())
            }
        };
        listing.close("the connection has ended");
        // End the channels' tasks. They still publish the messages already received.
        self.channels.clear();
        self.agreement.seats.clear();
        self.tasks.close();
        if is_sent_away && let Err(ConnectionError::Exception(exception)) = &ended {
            // The steps below wait for the cluster, and the client must not.
            close_connection(&mut self.frames, &self.outbox, exception).await;
            self.outbox.close();
        }
        if ended.is_ok() {
            // The client takes the confirmation of its close as a sign that all its messages are stored.
            let disconnected = async { while self.frames.next().await.is_ok() {} };
            tokio::select! {
                () = self.tasks.wait() => {}
                () = disconnected => {}
                () = stopping.cancelled() => {}
            }
        }
        self.blocking.lost.cancel();
        self.tasks.wait().await;
        if ended.is_ok()
            && let Ok(exception) = thrown.try_recv()
        {
            ended = Err(exception.into());
        }
        // Delete the exclusive queues now, so that a client that reconnects can declare them again immediately.
        self.queues.close().await;
        let exception = match &ended {
            Ok(()) => {
                self.outbox.method(ChannelNumber::CONNECTION, ConnectionCloseOk {});
                // Some clients, such as amqplib, still send messages that they published before they closed the
                // connection. They would report an error if the node disconnected first.
                let discarded = async { while self.frames.next().await.is_ok() {} };
                // Ignore a timeout: the client should have disconnected by then.
                let _ = stopping.run_until_cancelled(timeout(CLOSE_TIMEOUT, discarded)).await;
                return ended;
            }
            Err(ConnectionError::Exception(exception)) if !is_sent_away => exception.clone(),
            Err(ConnectionError::Receive(ReceiveError::Frame(error))) => error.clone().into(),
            Err(_) => return ended,
        };
        close_connection(&mut self.frames, &self.outbox, &exception).await;
        ended
    }

    /// Handles frames until the client closes the connection.
    async fn receive(&mut self) -> Result<(), ConnectionError> {
        // A client that sends nothing for two intervals counts as disconnected.
        let silence_max = self.agreement.heartbeat.map(|heartbeat| heartbeat * 2);
        loop {
            let frame = match (self.frames.next_received()?, silence_max) {
                (Some(frame), _) => frame,
                (None, Some(silence_max)) => {
                    let next = timeout(silence_max, self.frames.next()).await;
                    next.map_err(|_| ConnectionError::Silent(silence_max))??
                }
                (None, None) => self.frames.next().await?,
            };
            match (frame.kind, frame.channel) {
                (FrameKind::Heartbeat, _) => {}
                (_, ChannelNumber::CONNECTION) => {
                    if self.on_connection_frame(&frame).await? {
                        return Ok(());
                    }
                }
                (_, number) => self.on_channel_frame(number, frame).await?,
            }
        }
    }

    /// Handles a method for the connection. Returns whether the client has closed it.
    async fn on_connection_frame(&mut self, frame: &Frame) -> Result<bool, ConnectionError> {
        match Method::decode(&frame.payload).map_err(ReceiveError::from)? {
            Method::ConnectionClose(_) => Ok(true),
            Method::ConnectionUpdateSecret(update) => {
                update_secret(&self.agreement, &update, self.services.gateway.access(), self.peer).await?;
                self.outbox.method(ChannelNumber::CONNECTION, ConnectionUpdateSecretOk {});
                Ok(false)
            }
            method => {
                let reason = "this method is not allowed on channel 0 of an open connection";
                Err(Exception::new(ReplyCode::CommandInvalid, reason).caused_by(method.id()).into())
            }
        }
    }

    async fn on_channel_frame(&mut self, number: ChannelNumber, frame: Frame) -> Result<(), ConnectionError> {
        let Some(channel) = self.channels.get_mut(&number) else { return self.open_channel(number, &frame) };
        if channel.commands.is_closed() {
            if frame.kind == FrameKind::Method {
                match Method::decode(&frame.payload) {
                    Ok(Method::ChannelCloseOk(_)) => drop(self.channels.remove(&number)),
                    // The client closed the channel at the same time.
                    Ok(Method::ChannelClose(_)) => self.outbox.method(number, ChannelCloseOk {}),
                    _ => {}
                }
            }
            return Ok(());
        }
        let command = match channel.assembler.push(frame) {
            Ok(Some(command)) => command,
            Ok(None) => return Ok(()),
            Err(error) if error.reply_code().closes_connection() => {
                return Err(ReceiveError::from(error).into());
            }
            Err(error) => {
                self.close_channel(number, &error.into());
                return Ok(());
            }
        };
        let counted = command.content.as_ref().map(|content| self.meter.count(content_bytes(content)));
        if counted.is_some() {
            // The node receives no frames in the meantime, but the client does not count as silent.
            self.meter.ready().await;
            self.blocking.unblocked().await;
        }
        let is_last = matches!(command.method, Method::ChannelClose(_));
        let body_bytes = command.content.iter().flat_map(|content| &content.body).map(|part| part.len()).sum();
        let reason = "the node has no memory left for incoming messages; try again later";
        let no_room = |_| Exception::new(ReplyCode::ResourceError, reason);
        let memory = match body_bytes {
            0 => None,
            bytes => Some(self.services.inbound.acquire(bytes).await.map_err(no_room)?),
        };
        // Ignore the error, which means that the channel's task has just closed the channel.
        let _ = channel.commands.send(ReceivedCommand { command, counted, _memory: memory }).await;
        if is_last {
            // The channel's task confirms the close after it has handled all earlier commands.
            self.channels.remove(&number);
        }
        Ok(())
    }

    fn open_channel(&mut self, number: ChannelNumber, frame: &Frame) -> Result<(), ConnectionError> {
        let method = Method::decode(&frame.payload).map_err(ReceiveError::from)?;
        // Both sides closed the channel at the same time.
        if matches!(method, Method::ChannelCloseOk(_)) {
            return Ok(());
        }
        if !matches!(method, Method::ChannelOpen(_)) {
            let reason = format!("channel {} is not open", number.0);
            return Err(Exception::new(ReplyCode::ChannelError, reason).caused_by(method.id()).into());
        }
        let admitted = self.services.occupancy.admit_channel(self.queues.rights());
        let _seat = admitted.map_err(|exception| exception.caused_by(method.id()))?;
        let (commands, received) = mpsc::channel(COMMANDS_WAITING_MAX);
        let context = ChannelContext {
            services: Arc::clone(&self.services),
            queues: self.queues.clone(),
            user: self.agreement.user(),
            outbox: self.outbox.clone(),
            blocking: Arc::clone(&self.blocking),
            knows_cancelling: self.agreement.knows_cancelling,
            peer: self.peer,
            listing: self.agreement.listing.add_channel(number.0),
            number,
            exceptions: self.exceptions.clone(),
        };
        self.tasks.spawn(Channel::new(context).run(received));
        self.outbox.method(number, ChannelOpenOk::default());
        let assembler = CommandAssembler::new(AMQP_MESSAGE_BYTES_MAX);
        self.channels.insert(number, OpenChannel { assembler, commands, _seat });
        Ok(())
    }

    /// Closes a channel whose client sent an invalid frame.
    fn close_channel(&mut self, number: ChannelNumber, exception: &Exception) {
        if let Some(channel) = self.channels.get_mut(&number) {
            // Ends the channel's task. The entry stays until the client confirms that the channel is closed.
            channel.commands = mpsc::channel(1).0;
        }
        close_channel(&self.outbox, number, exception);
    }
}

/// Creates the state that a full disk changes. `outbox` is `None` if the client does not understand the notifications.
fn blocking(outbox: Option<Outbox>) -> Arc<Blocking> {
    Blocking::new(move |is_blocked| {
        let method: Method = match is_blocked {
            // The reason that RabbitMQ gives. Some programs compare it.
            true => ConnectionBlocked { reason: "low on disk".to_owned() }.into(),
            false => ConnectionUnblocked {}.into(),
        };
        if let Some(outbox) = &outbox {
            outbox.method(ChannelNumber::CONNECTION, method);
        }
    })
}

/// Tells the client that the connection is closed, and why. Waits until the client confirms it.
async fn close_connection<R: AsyncRead + Unpin>(
    frames: &mut FrameReader<R>,
    outbox: &Outbox,
    exception: &Exception,
) {
    let (class_id, method_id) = exception.method_numbers();
    let (reply_code, reply_text) = (exception.code.code(), exception.to_string());
    let close = ConnectionClose { reply_code, reply_text, class_id, method_id };
    outbox.method(ChannelNumber::CONNECTION, close);
    let confirmed = async {
        while let Ok(frame) = frames.next().await {
            let is_method = frame.kind == FrameKind::Method && frame.channel == ChannelNumber::CONNECTION;
            if is_method && matches!(Method::decode(&frame.payload), Ok(Method::ConnectionCloseOk(_))) {
                return;
            }
        }
    };
    // The client may close the connection without confirming it.
    let _ = timeout(CLOSE_TIMEOUT, confirmed).await;
}

/// Tells the client that a channel is closed, and why.
pub(crate) fn close_channel(outbox: &Outbox, number: ChannelNumber, exception: &Exception) {
    let (class_id, method_id) = exception.method_numbers();
    let (reply_code, reply_text) = (exception.code.code(), exception.to_string());
    outbox.method(number, ChannelClose { reply_code, reply_text, class_id, method_id });
}
