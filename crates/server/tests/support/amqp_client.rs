//! An AMQP client with a single connection to a node. It uses one channel at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use highwater_amqp_wire::methods::{
    BasicAck, BasicConsume, BasicGet, BasicPublish, BasicQos, BasicReject, ChannelCloseOk, ChannelOpen,
    ConfirmSelect, ConnectionClose, ConnectionCloseOk, ConnectionOpen, ConnectionStartOk, ConnectionTuneOk,
    ExchangeDeclare, QueueBind, QueueDeclare, QueueDeclareOk,
};
use highwater_amqp_wire::{
    ChannelNumber, Command, CommandAssembler, Content, Decoded, Frame, FrameKind, FrameLimits, FrameWriter,
    Method, PROTOCOL_HEADER, Properties, Secret, Table, Value,
};
use highwater_harness::soon;
use highwater_server::NodeConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::support::TestNode;
use crate::support::secure_node::{Client, SecureNode};

/// Maximum frame size that the client negotiates: the smallest one that the protocol allows.
pub(crate) const FRAME_BYTES_MAX: u32 = 4096;
const LIMITS: FrameLimits = FrameLimits { frame_bytes_max: FRAME_BYTES_MAX, channel_max: ChannelNumber(2047) };

/// Adds an AMQP listener to a node's configuration.
pub(crate) fn with_amqp(config: NodeConfig) -> NodeConfig {
    NodeConfig { amqp: Some(([127, 0, 0, 1], 0).into()), ..config }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A connection to a node's AMQP listener.
pub(crate) struct AmqpClient {
    io: Box<dyn Stream>,
    received: BytesMut,
    frames: FrameWriter,
    channel: ChannelNumber,
    assemblers: BTreeMap<ChannelNumber, CommandAssembler>,
    /// Received commands that have not been returned to the test yet.
    waiting: VecDeque<(ChannelNumber, Command)>,
    /// Number of messages published since confirms were enabled. `unconfirmed` contains those not confirmed yet.
    published: Option<u64>,
    unconfirmed: BTreeSet<u64>,
    /// Interval that the client negotiates for heartbeats, in seconds. 0 disables them. The client never sends any.
    pub(crate) heartbeat: u16,
    /// Number of heartbeats received.
    pub(crate) heartbeats: u32,
}

/// A message from a queue.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) tag: u64,
    pub(crate) redelivered: bool,
    /// Empty unless the message was taken with `basic.get`.
    pub(crate) routing_key: String,
    pub(crate) properties: Properties,
    pub(crate) body: String,
}

impl Delivery {
    fn new(tag: u64, redelivered: bool, content: Option<&Content>) -> Self {
        let Content { properties, body } = content.expect("a message").clone();
        let body = String::from_utf8(body.concat()).expect("text");
        Self { tag, redelivered, routing_key: String::new(), properties, body }
    }
}

impl AmqpClient {
    /// Connects, logs in and opens a channel.
    pub(crate) async fn connect(node: &TestNode) -> Self {
        let address = node.node.amqp_address().expect("the node has an AMQP listener");
        Self::start(TcpStream::connect(address).await.expect("the node listens")).await.enter_as_guest().await
    }

    /// Logs in to a node that requires no login, and opens channel 1.
    pub(crate) async fn enter_as_guest(mut self) -> Self {
        self.log_in("PLAIN", b"\0guest\0guest").await.expect("no login is required");
        self.open_channel(1).await;
        self
    }

    /// Opens a TLS connection with the client's certificate, without logging in.
    pub(crate) async fn connect_as(node: &SecureNode, client: Client) -> Self {
        let address = node.node.node.amqp_address().expect("the node has an AMQP listener");
        let stream = TcpStream::connect(address).await.expect("the node listens");
        let tls = node.tls(client, b"amqp");
        Self::start(tls.connect(stream, "127.0.0.1").await.expect("the node has a certificate")).await
    }

    /// Sends the protocol header and receives the node's greeting.
    pub(crate) async fn start(io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Self {
        let mut client = Self {
            io: Box::new(io),
            received: BytesMut::new(),
            frames: FrameWriter::new(FRAME_BYTES_MAX),
            channel: ChannelNumber::CONNECTION,
            assemblers: BTreeMap::new(),
            waiting: VecDeque::new(),
            published: None,
            unconfirmed: BTreeSet::new(),
            heartbeat: 0,
            heartbeats: 0,
        };
        client.send_bytes(&PROTOCOL_HEADER).await;
        let greeting = client.response().await;
        assert!(matches!(greeting, Ok(Method::ConnectionStart(_))), "{greeting:?}");
        client
    }

    /// Logs in and opens the connection. Returns the reply code if the node closes it instead.
    pub(crate) async fn log_in(&mut self, mechanism: &str, response: &[u8]) -> Result<(), u16> {
        self.call(login(mechanism, response)).await?;
        let heartbeat = self.heartbeat;
        self.send(ConnectionTuneOk { frame_max: FRAME_BYTES_MAX, heartbeat, ..Default::default() }).await;
        self.call(ConnectionOpen { virtual_host: "/".to_owned(), ..Default::default() }).await.map(drop)
    }

    /// Tries to log in with a wrong password. Returns the reason why the node closes the connection.
    pub(crate) async fn refused_login(&mut self, user: &str, password: &str) -> String {
        self.send(login("PLAIN", format!("\0{user}\0{password}").as_bytes())).await;
        self.find("the node closes the connection", |command| match &command.method {
            Method::ConnectionClose(close) => Some(close.reply_text.clone()),
            _ => None,
        })
        .await
    }

    /// Opens a channel and uses it from now on.
    pub(crate) async fn open_channel(&mut self, number: u16) {
        self.channel = ChannelNumber(number);
        self.call(ChannelOpen::default()).await.expect("the channel is open");
    }

    /// Sends raw bytes, even if they are not a valid frame.
    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        self.io.write_all(bytes).await.expect("sent");
        self.io.flush().await.expect("sent");
    }

    pub(crate) async fn send(&mut self, method: impl Into<Method>) {
        self.frames.method(self.channel, method);
        let frames = self.frames.take().concat();
        self.send_bytes(&frames).await;
    }

    /// Sends a method and returns the response, or the reply code if the node closes the channel or the connection.
    pub(crate) async fn call(&mut self, method: impl Into<Method>) -> Result<Method, u16> {
        self.send(method).await;
        self.response().await
    }

    /// Like [`AmqpClient::call`], for a method that concerns the whole connection.
    pub(crate) async fn call_connection(&mut self, method: impl Into<Method>) -> Result<Method, u16> {
        let channel = std::mem::replace(&mut self.channel, ChannelNumber::CONNECTION);
        let response = self.call(method).await;
        self.channel = channel;
        response
    }

    /// Waits until the node closes the channel or the connection. Returns the reply code.
    pub(crate) async fn closed(&mut self) -> u16 {
        let response = self.response().await;
        response.expect_err("the node closes the channel or the connection")
    }

    /// Waits until the node closes the channel. Returns the reply text.
    pub(crate) async fn closed_because(&mut self) -> String {
        let reason = self.find("the node closes the channel", |command| match &command.method {
            Method::ChannelClose(close) => Some(close.reply_text.clone()),
            _ => None,
        });
        let reason = reason.await;
        self.send(ChannelCloseOk {}).await;
        reason
    }

    /// Returns the next method that is neither a message nor a confirm, or the reply code if it closes something.
    pub(crate) async fn response(&mut self) -> Result<Method, u16> {
        let is_response = |method: &Method| {
            use Method::{BasicAck, BasicDeliver, BasicNack, BasicReturn};
            !matches!(method, BasicAck(_) | BasicDeliver(_) | BasicNack(_) | BasicReturn(_))
        };
        let response =
            self.find("a response", |command| is_response(&command.method).then(|| command.method.clone()));
        match response.await {
            Method::ChannelClose(close) => {
                self.send(ChannelCloseOk {}).await;
                Err(close.reply_code)
            }
            Method::ConnectionClose(close) => {
                self.channel = ChannelNumber::CONNECTION;
                self.send(ConnectionCloseOk {}).await;
                Err(close.reply_code)
            }
            response => Ok(response),
        }
    }

    /// Returns the first value that `pick` extracts from a command. Other commands are kept for later calls.
    async fn find<T>(&mut self, what: &str, pick: impl Fn(&Command) -> Option<T>) -> T {
        let found = async {
            let mut next = 0;
            loop {
                while next == self.waiting.len() {
                    self.receive().await;
                }
                let (channel, command) = &self.waiting[next];
                if [self.channel, ChannelNumber::CONNECTION].contains(channel) {
                    if let Some(found) = pick(command) {
                        self.waiting.remove(next);
                        return found;
                    }
                    let is_end = matches!(command.method, Method::ChannelClose(_) | Method::ConnectionClose(_));
                    assert!(!is_end, "{what}: {command:?}");
                }
                next += 1;
            }
        };
        soon(what, found).await
    }

    /// Receives at least one byte, and processes all frames that are now complete.
    async fn receive(&mut self) {
        let count = self.io.read_buf(&mut self.received).await.expect("the connection is open");
        assert!(count > 0, "the node closed the connection without a reply code");
        while let Decoded::Frame(frame) = Frame::decode(&mut self.received, &LIMITS).expect("a valid frame") {
            if frame.kind == FrameKind::Heartbeat {
                self.heartbeats += 1;
                continue;
            }
            let channel = frame.channel;
            let assembler = self.assemblers.entry(channel).or_insert_with(|| CommandAssembler::new(u64::MAX));
            self.waiting
                .extend(assembler.push(frame).expect("a valid frame").map(|command| (channel, command)));
        }
    }

    /// Waits until the node closes the network connection.
    pub(crate) async fn ended(mut self) {
        let mut rest = Vec::new();
        // Ignore errors, because the node may also reset the connection.
        let _ = soon("the connection ends", self.io.read_to_end(&mut rest)).await;
    }

    /// Closes the connection with the protocol's closing handshake.
    pub(crate) async fn close(mut self) {
        self.channel = ChannelNumber::CONNECTION;
        let closed = self.call(ConnectionClose { reply_code: 200, ..Default::default() }).await;
        assert!(matches!(closed, Ok(Method::ConnectionCloseOk(_))), "{closed:?}");
    }

    /// Declares a queue and returns its name.
    pub(crate) async fn declare(&mut self, queue: &str, arguments: Table) -> String {
        let declare = QueueDeclare { queue: queue.to_owned(), durable: true, arguments, ..Default::default() };
        match self.call(declare).await {
            Ok(Method::QueueDeclareOk(declared)) => declared.queue,
            other => panic!("{other:?}"),
        }
    }

    /// Counts the messages and consumers of a queue. Returns the reply code if the node closes the channel instead.
    pub(crate) async fn count(&mut self, queue: &str) -> Result<(u32, u32), u16> {
        let passive = QueueDeclare { queue: queue.to_owned(), passive: true, ..Default::default() };
        match self.call(passive).await? {
            Method::QueueDeclareOk(QueueDeclareOk { message_count, consumer_count, .. }) => {
                Ok((message_count, consumer_count))
            }
            other => panic!("{other:?}"),
        }
    }

    /// Waits until a queue has this number of messages and consumers.
    pub(crate) async fn until_count(&mut self, queue: &str, messages: u32, consumers: u32) {
        let mut last = Ok((0, 0));
        let counted = async {
            while last != Ok((messages, consumers)) {
                last = self.count(queue).await;
                last.expect("the queue exists");
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        soon(&format!("{queue} has {messages} messages and {consumers} consumers"), counted).await;
    }

    /// Enables publisher confirms.
    pub(crate) async fn confirm(&mut self) {
        self.call(ConfirmSelect::default()).await.expect("the node has confirms");
        self.published = Some(0);
    }

    /// Publishes a message with the queue's name as its routing key.
    pub(crate) async fn publish(&mut self, queue: &str, body: &str) {
        let publish = BasicPublish { routing_key: queue.to_owned(), ..Default::default() };
        self.publish_with(publish, Properties::default(), body).await;
    }

    pub(crate) async fn publish_with(&mut self, publish: BasicPublish, properties: Properties, body: &str) {
        self.add_message(publish, properties, body);
        let frames = self.frames.take().concat();
        self.send_bytes(&frames).await;
    }

    /// Publishes messages, each to the queue with the given name, so that the node receives them together.
    pub(crate) async fn publish_together(&mut self, messages: &[(&str, &str)]) {
        for (queue, body) in messages {
            let publish = BasicPublish { routing_key: (*queue).to_owned(), ..Default::default() };
            self.add_message(publish, Properties::default(), body);
        }
        let frames = self.frames.take().concat();
        self.send_bytes(&frames).await;
    }

    /// Adds a message to the frames that are sent next.
    fn add_message(&mut self, publish: BasicPublish, properties: Properties, body: &str) {
        if let Some(published) = &mut self.published {
            *published += 1;
            self.unconfirmed.insert(*published);
        }
        let content = Content { properties, body: vec![body.to_owned().into()] };
        self.frames.method_with_content(self.channel, publish, &content);
    }

    /// Declares a delayed exchange, and binds a queue to it with the queue's name as the routing key.
    pub(crate) async fn bind_delayed(&mut self, exchange: &str, queue: &str) {
        let (exchange, r#type) = (exchange.to_owned(), "x-delayed-message".to_owned());
        let arguments = [("x-delayed-type", Value::LongString(b"direct"))].into_iter().collect();
        let declare = ExchangeDeclare { exchange: exchange.clone(), r#type, arguments, ..Default::default() };
        self.call(declare).await.expect("a delayed exchange");
        let (queue, routing_key) = (queue.to_owned(), queue.to_owned());
        self.call(QueueBind { queue, exchange, routing_key, ..Default::default() }).await.expect("bound");
    }

    /// Publishes a message with a delay in milliseconds. Its body is the delay.
    pub(crate) async fn publish_delayed(&mut self, exchange: &str, routing_key: &str, delay_ms: u64) {
        let headers = [("x-delay", Value::I64(delay_ms as i64))].into_iter().collect();
        let properties = Properties { headers: Some(headers), ..Properties::default() };
        let (exchange, routing_key) = (exchange.to_owned(), routing_key.to_owned());
        let publish = BasicPublish { exchange, routing_key, mandatory: true, ..Default::default() };
        self.publish_with(publish, properties, &delay_ms.to_string()).await;
    }

    /// Waits until the node has confirmed all messages. Fails the test if the node could not store one of them.
    pub(crate) async fn all_confirmed(&mut self) {
        while !self.unconfirmed.is_empty() {
            let confirm = self.find("a confirm", |command| match &command.method {
                Method::BasicAck(ack) => Some(ack.clone()),
                Method::BasicNack(nack) => panic!("not stored: {nack:?}"),
                _ => None,
            });
            let BasicAck { delivery_tag, multiple } = confirm.await;
            self.unconfirmed.retain(|tag| *tag > delivery_tag || (!multiple && *tag != delivery_tag));
        }
    }

    /// Waits until all messages are confirmed. Returns the numbers of those that the node rejected.
    pub(crate) async fn rejected(&mut self) -> Vec<u64> {
        let mut rejected = Vec::new();
        while !self.unconfirmed.is_empty() {
            let confirm = self.find("a confirm", |command| match &command.method {
                Method::BasicAck(ack) => Some((ack.delivery_tag, ack.multiple, true)),
                Method::BasicNack(nack) => Some((nack.delivery_tag, nack.multiple, false)),
                _ => None,
            });
            let (last, is_multiple, is_stored) = confirm.await;
            let is_concerned = |tag: &u64| *tag == last || (is_multiple && *tag < last);
            let confirmed = self.unconfirmed.extract_if(.., is_concerned);
            rejected.extend(confirmed.filter(|_| !is_stored));
        }
        rejected.sort_unstable();
        rejected
    }

    /// Consumes a queue. `prefetch` limits the number of unacknowledged messages. 0 means no limit.
    pub(crate) async fn consume(&mut self, queue: &str, prefetch: u16) -> Result<(), u16> {
        self.call(BasicQos { prefetch_count: prefetch, ..Default::default() }).await?;
        self.call(BasicConsume { queue: queue.to_owned(), ..Default::default() }).await.map(drop)
    }

    /// Returns the next message for a consumer of this client.
    pub(crate) async fn delivery(&mut self) -> Delivery {
        self.find("a message", |command| match &command.method {
            Method::BasicDeliver(deliver) => {
                Some(Delivery::new(deliver.delivery_tag, deliver.redelivered, command.content.as_deref()))
            }
            _ => None,
        })
        .await
    }

    /// Returns whether the next message for a consumer has already arrived.
    pub(crate) fn has_delivery(&self) -> bool {
        self.waiting.iter().any(|(_, command)| matches!(command.method, Method::BasicDeliver(_)))
    }

    /// Returns the reply code and body of the next message that the node returns as unroutable. Fails the test if a
    /// confirm arrives first.
    pub(crate) async fn returned(&mut self) -> (u16, String) {
        self.find("a returned message", |command| match &command.method {
            Method::BasicReturn(returned) => {
                Some((returned.reply_code, Delivery::new(0, false, command.content.as_deref()).body))
            }
            Method::BasicAck(ack) => panic!("confirmed before it was returned: {ack:?}"),
            _ => None,
        })
        .await
    }

    /// Takes one message from a queue.
    pub(crate) async fn get(&mut self, queue: &str) -> Option<Delivery> {
        self.send(BasicGet { queue: queue.to_owned(), ..Default::default() }).await;
        self.find("a message or none", |command| match &command.method {
            Method::BasicGetOk(found) => {
                let delivery = Delivery::new(found.delivery_tag, found.redelivered, command.content.as_deref());
                Some(Some(Delivery { routing_key: found.routing_key.clone(), ..delivery }))
            }
            Method::BasicGetEmpty(_) => Some(None),
            _ => None,
        })
        .await
    }

    pub(crate) async fn acknowledge(&mut self, delivery: &Delivery) {
        self.send(BasicAck { delivery_tag: delivery.tag, multiple: false }).await;
    }

    pub(crate) async fn reject(&mut self, delivery: &Delivery, requeue: bool) {
        self.send(BasicReject { delivery_tag: delivery.tag, requeue }).await;
    }
}

fn login(mechanism: &str, response: &[u8]) -> ConnectionStartOk {
    let capabilities: Table = [("connection.blocked", Value::Bool(true))].into_iter().collect();
    ConnectionStartOk {
        client_properties: [("capabilities", Value::Table(capabilities.fields()))].into_iter().collect(),
        mechanism: mechanism.to_owned(),
        response: Secret(Bytes::copy_from_slice(response)),
        locale: "en_US".to_owned(),
    }
}
