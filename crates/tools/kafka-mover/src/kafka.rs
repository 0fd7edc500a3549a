//! Kafka's brokers, and the idle connections to them.

use std::cell::RefCell;
use std::collections::BTreeMap;

use highwater_kafka_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use highwater_kafka_wire::{Api, Message};

use crate::connection::Connection;
use crate::{MoveError, Source};

pub(crate) struct Kafka {
    source: Source,
    /// The addresses in the last metadata, by the brokers' ids.
    brokers: RefCell<BTreeMap<i32, String>>,
    idle: RefCell<BTreeMap<String, Vec<Connection>>>,
}

impl Kafka {
    pub(crate) fn new(source: Source) -> Self {
        Self { source, brokers: RefCell::default(), idle: RefCell::default() }
    }

    /// Empty until Kafka has answered once.
    pub(crate) fn brokers(&self) -> Vec<i32> {
        self.brokers.borrow().keys().copied().collect()
    }

    /// Describes all topics, and learns the brokers.
    pub(crate) async fn metadata(&self) -> Result<MetadataResponse, MoveError> {
        let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let metadata: MetadataResponse = self.call_any(Api::Metadata, &request).await?;
        let addresses = metadata.brokers.iter().map(|broker| match broker.host.contains(':') {
            true => (broker.node_id, format!("[{}]:{}", broker.host, broker.port)),
            false => (broker.node_id, format!("{}:{}", broker.host, broker.port)),
        });
        self.brokers.replace(addresses.collect());
        Ok(metadata)
    }

    pub(crate) async fn call<R: Message>(
        &self,
        broker: i32,
        api: Api,
        request: &impl Message,
    ) -> Result<R, MoveError> {
        let address = self.brokers.borrow().get(&broker).cloned();
        let address = address.ok_or_else(|| MoveError::NoAnswer { what: format!("broker {broker}") })?;
        self.call_at(&address, api, request).await
    }

    pub(crate) async fn call_any<R: Message>(&self, api: Api, request: &impl Message) -> Result<R, MoveError> {
        let known: Vec<_> = self.brokers.borrow().values().cloned().collect();
        let mut failure = None;
        for address in self.source.addresses.iter().chain(&known) {
            match self.call_at(address, api, request).await {
                Err(error) if error.is_passing() => failure = failure.or(Some(error)),
                answered => return answered,
            }
        }
        Err(failure.expect("a source has an address"))
    }

    async fn call_at<R: Message>(
        &self,
        address: &str,
        api: Api,
        request: &impl Message,
    ) -> Result<R, MoveError> {
        loop {
            let idle = self.idle.borrow_mut().get_mut(address).and_then(Vec::pop);
            let was_idle = idle.is_some();
            let mut connection = match idle {
                Some(connection) => connection,
                None => Connection::open(&self.source, address).await?,
            };
            match connection.call(api, request).await {
                // Kafka closes connections that are idle, or whose login is old. The others are probably gone too.
                Err(MoveError::Unreachable { .. }) if was_idle => drop(self.idle.borrow_mut().remove(address)),
                Err(error) => return Err(error),
                Ok(response) => {
                    self.idle.borrow_mut().entry(address.to_owned()).or_default().push(connection);
                    return Ok(response);
                }
            }
        }
    }
}
