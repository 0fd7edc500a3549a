//! A connection to a node's AMQP listener over the simulated network, with one channel.

use std::io;

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{
    BasicPublish, ChannelOpen, ConnectionOpen, ConnectionStartOk, ConnectionTuneOk,
};
use highwater_amqp_wire::{
    ChannelNumber, Command, CommandAssembler, Content, Decoded, Frame, FrameLimits, FrameWriter, Method,
    PROTOCOL_HEADER, Secret, Table,
};
use highwater_peer::PeerStream;
use highwater_tls::Application;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::machine::name_of;
use crate::network::{AMQP_PORT, SimNetwork};

const LIMITS: FrameLimits = FrameLimits { frame_bytes_max: 128 << 10, channel_max: ChannelNumber(1) };

/// No call is cancel-safe.
pub(super) struct AmqpConnection {
    stream: Box<dyn PeerStream>,
    received: BytesMut,
    channel: ChannelNumber,
}

impl AmqpConnection {
    /// Logs in to the virtual host `/`, and opens the channel.
    pub(super) async fn open(network: &SimNetwork, node: u64) -> io::Result<Self> {
        let mut stream =
            network.connect_to(&format!("{}:{AMQP_PORT}", name_of(node)), Application::Kafka).await?;
        stream.write_all(&PROTOCOL_HEADER).await?;
        let mut this = Self { stream, received: BytesMut::new(), channel: ChannelNumber::CONNECTION };
        let Method::ConnectionStart(start) = this.next().await?.method else {
            return Err(io::Error::other("the node did not greet"));
        };
        let mechanism = if start.mechanisms.ends_with(b"ANONYMOUS") { "ANONYMOUS" } else { "EXTERNAL" };
        let login = ConnectionStartOk {
            client_properties: Table::default(),
            mechanism: mechanism.to_owned(),
            response: Secret(Bytes::new()),
            locale: "en_US".to_owned(),
        };
        this.call(login.into()).await?;
        this.send(ConnectionTuneOk { frame_max: LIMITS.frame_bytes_max, ..Default::default() }.into()).await?;
        this.call(ConnectionOpen { virtual_host: "/".to_owned(), ..Default::default() }.into()).await?;
        this.channel = LIMITS.channel_max;
        this.call(ChannelOpen::default().into()).await?;
        Ok(this)
    }

    pub(super) async fn send(&mut self, method: Method) -> io::Result<()> {
        let mut frames = FrameWriter::new(LIMITS.frame_bytes_max);
        frames.method(self.channel, method);
        self.stream.write_all(&frames.take().concat()).await
    }

    pub(super) async fn publish(&mut self, method: BasicPublish, content: &Content) -> io::Result<()> {
        let mut frames = FrameWriter::new(LIMITS.frame_bytes_max);
        frames.method_with_content(self.channel, method, content);
        self.stream.write_all(&frames.take().concat()).await
    }

    /// Sends a method, and waits for its response. No consumer of the channel may have room for a message.
    pub(super) async fn call(&mut self, method: Method) -> io::Result<()> {
        self.send(method).await?;
        self.next().await.map(drop)
    }

    /// Returns the next command, or an error if it ends the consumer, the channel or the connection.
    pub(super) async fn next(&mut self) -> io::Result<Command> {
        let mut assembler = CommandAssembler::new(u64::MAX);
        loop {
            while let Decoded::Frame(frame) =
                Frame::decode(&mut self.received, &LIMITS).map_err(io::Error::other)?
            {
                let Some(command) = assembler.push(frame).map_err(io::Error::other)? else { continue };
                return match &command.method {
                    end @ (Method::BasicCancel(_) | Method::ChannelClose(_) | Method::ConnectionClose(_)) => {
                        Err(io::Error::other(format!("{end:?}")))
                    }
                    _ => Ok(command),
                };
            }
            if self.stream.read_buf(&mut self.received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
