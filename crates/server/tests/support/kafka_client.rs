//! A Kafka client with a single connection to a node.

use std::net::SocketAddr;

use bytes::Bytes;
use highwater_harness::soon;
use highwater_kafka_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use highwater_kafka_wire::{Api, Frame, Message, RequestHeader, Version};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;

use super::TestNode;
use super::secure_node::{Client, SecureNode};

/// Correlation id of every request.
const CORRELATION_ID: i32 = 7;

/// A connection to a node's Kafka listener.
pub(crate) struct KafkaClient(Box<dyn Stream>);

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

impl KafkaClient {
    pub(crate) async fn connect(node: &TestNode) -> Self {
        Self::connect_to(node.node.kafka_address().expect("the node has a Kafka listener")).await
    }

    pub(crate) async fn connect_to(address: SocketAddr) -> Self {
        Self(Box::new(TcpStream::connect(address).await.expect("the node listens")))
    }

    /// Returns a client that uses an open connection.
    pub(crate) fn over(stream: DuplexStream) -> Self {
        Self(Box::new(stream))
    }

    /// Opens a TLS connection with the client's certificate.
    pub(crate) async fn connect_as(node: &SecureNode, client: Client) -> Self {
        let address = node.node.node.kafka_address().expect("the node has a Kafka listener");
        let stream = TcpStream::connect(address).await.expect("the node listens");
        let tls = node.tls(client, b"kafka");
        Self(Box::new(tls.connect(stream, "127.0.0.1").await.expect("the node has a certificate")))
    }

    /// Sends a request using the API's newest version and returns the response.
    pub(crate) async fn call<A: Message>(&mut self, api: Api, request: &impl Message) -> A {
        self.call_version(api, *api.versions().end(), request).await
    }

    /// Sends a request using the given API version and returns the response.
    pub(crate) async fn call_version<A: Message>(
        &mut self,
        api: Api,
        version: i16,
        request: &impl Message,
    ) -> A {
        self.send(api, version, request).await;
        self.receive(api, version).await
    }

    /// Changes settings of a group.
    pub(crate) async fn alter_group(&mut self, group: &str, settings: &[(&str, &str)]) {
        const GROUP: i8 = 32;
        self.alter(GROUP, group, settings).await;
    }

    /// Changes settings of a broker.
    pub(crate) async fn alter_broker(&mut self, broker: &str, settings: &[(&str, &str)]) {
        const BROKER: i8 = 4;
        self.alter(BROKER, broker, settings).await;
    }

    async fn alter(&mut self, resource_type: i8, name: &str, settings: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| AlterableConfig {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.to_owned(),
            configs: settings.iter().map(config).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let response: IncrementalAlterConfigsResponse = self.call(Api::IncrementalAlterConfigs, &request).await;
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Sends a request without waiting for the response.
    pub(crate) async fn send(&mut self, api: Api, version: i16, request: &impl Message) {
        let frame = encode(api, api.version(version).expect("supported"), request);
        self.0.write_all(&frame).await.expect("sent");
        self.0.flush().await.expect("sent");
    }

    /// Sends a request whose body is already encoded.
    pub(crate) async fn send_encoded(&mut self, api: Api, version: i16, body: &[u8]) {
        let mut frame = Vec::new();
        frame.extend(api.key().to_be_bytes());
        frame.extend(version.to_be_bytes());
        frame.extend(CORRELATION_ID.to_be_bytes());
        // The rest of the header: no client id and, in flexible versions, an empty list of tagged fields.
        frame.extend((-1_i16).to_be_bytes());
        frame.extend(api.version(version).expect("supported").is_flexible.then_some(0));
        frame.extend(body);
        self.0.write_i32(i32::try_from(frame.len()).expect("short")).await.expect("sent");
        self.0.write_all(&frame).await.expect("sent");
        self.0.flush().await.expect("sent");
    }

    /// Sends raw bytes, even if they are not a valid request.
    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.expect("sent");
        self.0.flush().await.expect("sent");
    }

    /// Closes the client's half of the connection.
    pub(crate) async fn stop_sending(&mut self) {
        self.0.shutdown().await.expect("closed");
    }

    /// Receives a response without decoding it. Returns `None` if the node closed the connection instead.
    pub(crate) async fn receive_encoded(&mut self) -> Option<Vec<u8>> {
        let length = soon("the node responds or closes the connection", self.0.read_i32()).await.ok()?;
        let mut frame = vec![0; usize::try_from(length).expect("a length")];
        self.0.read_exact(&mut frame).await.expect("a complete response");
        Some(frame)
    }

    /// Receives the response to the oldest outstanding request.
    pub(crate) async fn receive<A: Message>(&mut self, api: Api, version: i16) -> A {
        let frame = self.receive_encoded().await.expect("a response");
        let version = api.version(version).expect("supported");
        let (correlation_id, response) =
            Frame::read_response(api, version, frame.into()).expect("a valid response");
        assert_eq!(correlation_id, CORRELATION_ID);
        response
    }
}

fn encode(api: Api, version: Version, request: &impl Message) -> Bytes {
    let client_id = Some("test".to_owned());
    let header = RequestHeader { api, version: version.number, correlation_id: CORRELATION_ID, client_id };
    Frame::request(&header, request).0.concat().into()
}
