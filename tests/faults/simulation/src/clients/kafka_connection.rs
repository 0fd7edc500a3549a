//! A connection to a node's Kafka listener over the simulated network.

use std::io;

use highwater_kafka_wire::{Api, Frame, Message, RequestHeader};
use highwater_peer::PeerStream;
use highwater_tls::Application;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::network::SimNetwork;

/// A connection that sends one request at a time.
pub(super) struct KafkaConnection(Box<dyn PeerStream>);

impl KafkaConnection {
    /// Connects to the listener at `address`, given as `host:port`.
    pub(super) async fn open(network: &SimNetwork, address: &str) -> io::Result<Self> {
        network.connect_to(address, Application::Kafka).await.map(Self)
    }

    /// Sends a request and returns the response. `version` must be a supported version of `api`.
    pub(super) async fn call<T: Message>(
        &mut self,
        api: Api,
        version: i16,
        request: &impl Message,
    ) -> io::Result<T> {
        let header = RequestHeader { api, version, correlation_id: 0, client_id: None };
        self.0.write_all(&Frame::request(&header, request).0.concat()).await?;
        let length = self.0.read_u32().await?;
        let mut response = vec![0; length as usize];
        self.0.read_exact(&mut response).await?;
        let version = api.version(version).expect("the version is supported");
        let response = Frame::read_response(api, version, response.into());
        response.map(|(_, response)| response).map_err(io::Error::other)
    }
}
