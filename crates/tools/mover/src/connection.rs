//! A connection to RabbitMQ with a single channel.
//!
//! It has no heartbeats, because it must keep its unacknowledged messages while it waits for Highwater. A silent broker
//! is noticed by the missing answer to a request.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use highwater_amqp_wire::methods::{
    ChannelCloseOk, ChannelOpen, ConnectionClose, ConnectionOpen, ConnectionStartOk, ConnectionTuneOk,
    QueueDeclare, QueueDeclareOk,
};
use highwater_amqp_wire::{
    ChannelNumber, Command, CommandAssembler, Decoded, Frame, FrameLimits, FrameWriter, Method,
    PROTOCOL_HEADER, Secret, Table, Value,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::{MoveError, Source};

const CHANNEL: ChannelNumber = ChannelNumber(1);
/// RabbitMQ's default size of a frame.
const LIMITS: FrameLimits = FrameLimits { frame_bytes_max: 128 << 10, channel_max: CHANNEL };
/// The largest message that RabbitMQ can be configured to accept.
const BODY_BYTES_MAX: u64 = 512 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Outlasts an election of a quorum queue.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Sync {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + Sync> Socket for T {}

pub(crate) struct Connection {
    address: String,
    socket: Box<dyn Socket>,
    received: BytesMut,
    assembler: CommandAssembler,
    unsent: FrameWriter,
    /// Messages that arrived before the answer to a request. The prefetch limit bounds them.
    overtaking: VecDeque<Command>,
}

impl Connection {
    pub(crate) async fn open(source: &Source, virtual_host: &str) -> Result<Self, MoveError> {
        let socket =
            timeout(CONNECT_TIMEOUT, connect(source)).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
        let mut connection = Self {
            address: source.address(),
            socket: socket.map_err(|cause| MoveError::Unreachable { address: source.address(), cause })?,
            received: BytesMut::new(),
            assembler: CommandAssembler::new(BODY_BYTES_MAX),
            unsent: FrameWriter::new(LIMITS.frame_bytes_max),
            overtaking: VecDeque::new(),
        };
        connection.answer().await?;
        let frame_max = match connection.call(login(source).into()).await? {
            Method::ConnectionTune(tune) if tune.frame_max == 0 => LIMITS.frame_bytes_max,
            Method::ConnectionTune(tune) => tune.frame_max.min(LIMITS.frame_bytes_max),
            other => return Err(MoveError::Unexpected(other.id())),
        };
        connection.send(ConnectionTuneOk { channel_max: CHANNEL.0, frame_max, heartbeat: 0 }.into());
        connection
            .call(ConnectionOpen { virtual_host: virtual_host.to_owned(), ..Default::default() }.into())
            .await?;
        connection.call(ChannelOpen::default().into()).await?;
        Ok(connection)
    }

    /// Opens the channel again, after RabbitMQ has closed it to refuse a request.
    pub(crate) async fn reopen_channel(&mut self) -> Result<(), MoveError> {
        self.send(ChannelCloseOk {}.into());
        self.call(ChannelOpen::default().into()).await.map(drop)
    }

    /// Counts the waiting messages and the consumers of a queue.
    pub(crate) async fn count(&mut self, queue: &str) -> Result<QueueDeclareOk, MoveError> {
        match self
            .call(QueueDeclare { queue: queue.to_owned(), passive: true, ..Default::default() }.into())
            .await?
        {
            Method::QueueDeclareOk(counts) => Ok(counts),
            other => Err(MoveError::Unexpected(other.id())),
        }
    }

    /// On return, RabbitMQ has processed all acknowledgements.
    pub(crate) async fn close(mut self) -> Result<(), MoveError> {
        self.call(ConnectionClose { reply_code: 200, ..Default::default() }.into()).await.map(drop)
    }

    /// The method leaves with the next flush or read.
    pub(crate) fn send(&mut self, method: Method) {
        const CONNECTION_CLASS: u16 = 10;
        let channel =
            if method.id().class_id == CONNECTION_CLASS { ChannelNumber::CONNECTION } else { CHANNEL };
        self.unsent.method(channel, method);
    }

    pub(crate) async fn call(&mut self, request: Method) -> Result<Method, MoveError> {
        self.send(request);
        self.answer().await
    }

    /// Returns the next command, or `None` if no byte arrives for this time.
    pub(crate) async fn next(&mut self, silence: Duration) -> Result<Option<Command>, MoveError> {
        match self.overtaking.pop_front() {
            Some(command) => Ok(Some(command)),
            None => self.read(silence).await,
        }
    }

    pub(crate) async fn flush(&mut self) -> Result<(), MoveError> {
        for chunk in self.unsent.take() {
            self.socket.write_all(&chunk).await.map_err(|cause| self.broken(cause))?;
        }
        self.socket.flush().await.map_err(|cause| self.broken(cause))
    }

    async fn answer(&mut self) -> Result<Method, MoveError> {
        loop {
            match self.read(ANSWER_TIMEOUT).await? {
                Some(command) if command.content.is_some() => self.overtaking.push_back(command),
                Some(command) => return Ok(command.method),
                None => return Err(self.broken(io::ErrorKind::TimedOut.into())),
            }
        }
    }

    async fn read(&mut self, silence: Duration) -> Result<Option<Command>, MoveError> {
        self.flush().await?;
        loop {
            while let Decoded::Frame(frame) = Frame::decode(&mut self.received, &LIMITS)? {
                let Some(command) = self.assembler.push(frame)? else { continue };
                return match command.method {
                    Method::ConnectionClose(close) => {
                        Err(MoveError::Refused { code: close.reply_code, text: close.reply_text })
                    }
                    Method::ChannelClose(close) => {
                        Err(MoveError::Refused { code: close.reply_code, text: close.reply_text })
                    }
                    Method::BasicCancel(_) => Err(MoveError::Stalled),
                    _ => Ok(Some(command)),
                };
            }
            self.received.reserve(LIMITS.frame_bytes_max as usize);
            let Ok(read) = timeout(silence, self.socket.read_buf(&mut self.received)).await else {
                return Ok(None);
            };
            if read.map_err(|cause| self.broken(cause))? == 0 {
                return Err(self.broken(io::Error::other("it has closed the connection")));
            }
        }
    }

    fn broken(&self, cause: io::Error) -> MoveError {
        MoveError::Unreachable { address: self.address.clone(), cause }
    }
}

async fn connect(source: &Source) -> io::Result<Box<dyn Socket>> {
    let tcp = TcpStream::connect(source.address()).await?;
    tcp.set_nodelay(true)?;
    let mut socket: Box<dyn Socket> = match &source.tls {
        Some(tls) => Box::new(tls.connect(tcp, &source.host).await?),
        None => Box::new(tcp),
    };
    socket.write_all(&PROTOCOL_HEADER).await?;
    Ok(socket)
}

fn login(source: &Source) -> ConnectionStartOk {
    let capabilities = ["authentication_failure_close", "consumer_cancel_notify"];
    let capabilities: Table = capabilities.into_iter().map(|name| (name, Value::Bool(true))).collect();
    let properties = [
        ("connection_name", Value::LongString(b"highwater rabbitmq move")),
        ("capabilities", Value::Table(capabilities.fields())),
    ];
    ConnectionStartOk {
        client_properties: properties.into_iter().collect(),
        mechanism: "PLAIN".to_owned(),
        response: Secret(format!("\0{}\0{}", source.user, source.password).into()),
        locale: "en_US".to_owned(),
    }
}
