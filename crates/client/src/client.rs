//! Entry point of the crate. A [`Client`] creates producers, consumers and [`Admin`] handles.

use std::sync::Arc;

use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::config::{ClientConfig, Dial};
use crate::consumer::{Consumer, ConsumerConfig, StartPosition};
use crate::error::ClientError;
use crate::group::{GroupConsumer, GroupConsumerConfig, RebalanceListener};
use crate::handler::{GroupHandler, GroupHandlerConfig, RecordHandler};
use crate::keyed::KeyedTopic;
use crate::producer::{Producer, ProducerConfig};
use crate::queue::{EventBus, Queue, checked_host};
use crate::table::Table;
use crate::transaction::{TransactionConfig, TransactionalProducer};

/// Client for one cluster. Cheap to clone, because all clones share connections and cached metadata.
#[derive(Debug, Clone)]
pub struct Client {
    cluster: Arc<Cluster>,
}

impl Client {
    /// Creates a client for a cluster. `servers` lists the addresses of one or more nodes as `host:port`. The
    /// client learns the addresses of the other nodes from any reachable node. Connects on the first call. Must
    /// be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if `servers` is empty or an address is malformed.
    pub fn connect(servers: impl IntoIterator<Item = impl Into<String>>) -> Result<Self, ClientError> {
        Self::with_config(ClientConfig::new(servers))
    }

    /// Creates a client for an embedded node, which runs in this process without opening a port. `dial` comes
    /// from `highwater_server::EmbeddedNode::dial`. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns the same errors as [`Client::connect`].
    pub fn in_process(dial: Dial) -> Result<Self, ClientError> {
        Self::with_config(ClientConfig::in_process(dial))
    }

    /// Creates a client with custom settings. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns the same errors as [`Client::connect`].
    pub fn with_config(config: ClientConfig) -> Result<Self, ClientError> {
        Ok(Self { cluster: Cluster::new(&config.bounded())?.with_node_discovery() })
    }

    /// Returns a client whose queues, event buses and policies are those of a virtual host. Topics and groups belong to
    /// no host. The new client has its own connections. Cancel-safe.
    ///
    /// # Errors
    /// Returns `UNKNOWN_QUEUE` if the host does not exist, or
    /// another error if the cluster is unreachable.
    pub async fn in_virtual_host(&self, name: &str) -> Result<Self, ClientError> {
        let mut cluster = Cluster::new(&self.cluster.config)?;
        cluster.virtual_host = checked_host(&self.cluster, name).await?;
        Ok(Self { cluster: cluster.with_node_discovery() })
    }

    /// Returns the virtual host of the client's queues, or `None` for `/`.
    pub fn virtual_host(&self) -> Option<&str> {
        Some(self.cluster.virtual_host.as_str()).filter(|name| !name.is_empty())
    }

    /// Returns a handle for a work queue. Does not check whether the queue exists.
    pub fn queue(&self, name: &str) -> Queue {
        Queue::new(Arc::clone(&self.cluster), name)
    }

    /// Returns a handle for an event bus. All programs that use the same name share the bus. It need not be created.
    pub fn event_bus(&self, name: &str) -> EventBus {
        EventBus::new(Arc::clone(&self.cluster), name)
    }

    /// Returns a handle for administering topics, queues, consumer groups and nodes.
    pub fn admin(&self) -> Admin {
        Admin::new(Arc::clone(&self.cluster))
    }

    /// Creates a producer with its own buffer, streams and producer id.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid.
    pub fn producer(&self, config: ProducerConfig) -> Result<Producer, ClientError> {
        Producer::new(Arc::clone(&self.cluster), config, None)
    }

    /// Takes over a transactional id. Its earlier producers are fenced, and their open transaction is aborted.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, or if the id's coordinator does not answer within the delivery timeout.
    pub async fn transactional_producer(
        &self,
        config: TransactionConfig,
    ) -> Result<TransactionalProducer, ClientError> {
        TransactionalProducer::start(Arc::clone(&self.cluster), config).await
    }

    /// Starts a consumer for the given partitions of a topic, or for all of them if `partitions` is empty.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic or a partition does not exist, or if no server is reachable.
    pub async fn consumer(
        &self,
        topic: &str,
        partitions: &[highwater_types::PartitionIndex],
        config: ConsumerConfig,
    ) -> Result<Consumer, ClientError> {
        Consumer::start(Arc::clone(&self.cluster), topic, partitions, config).await
    }

    /// Reads a whole topic into a table of its current keys and values, which can then follow the topic. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or cannot be read.
    pub async fn table(&self, topic: &str) -> Result<Table, ClientError> {
        Table::load(self.consumer(topic, &[], ConsumerConfig::starting_at(StartPosition::Earliest)).await?)
            .await
    }

    /// Returns a handle for reading and writing single keys of a topic with `keyed=true`. On any other topic, the
    /// handle's calls fail with `INVALID_REQUEST`. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic does not exist, or if no server is reachable.
    pub async fn keyed_topic(&self, topic: &str) -> Result<KeyedTopic, ClientError> {
        Ok(KeyedTopic::new(Arc::clone(&self.cluster), self.cluster.topic(topic).await?))
    }

    /// Creates a member of a consumer group. The member starts joining immediately and keeps trying in the
    /// background. `listener` is notified when the assigned partitions change. Pass `()` to ignore these
    /// events. Must be called within a Tokio runtime.
    ///
    /// Create a new client for every 50 members or so. All members of a client share one connection to each
    /// node, and a connection supports at most 256 concurrent heartbeats and streams. Each member keeps one
    /// heartbeat pending at the group's coordinator. For each topic, it also keeps a stream open to every
    /// leader that it reads from.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid.
    pub fn group_consumer(
        &self,
        config: GroupConsumerConfig,
        listener: impl RebalanceListener,
    ) -> Result<GroupConsumer, ClientError> {
        GroupConsumer::start(Arc::clone(&self.cluster), config, listener)
    }

    /// Creates a member of a consumer group that calls `handler` for each record. The member starts
    /// immediately and runs in the background. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid.
    pub fn group_handler(
        &self,
        config: GroupHandlerConfig,
        handler: impl RecordHandler,
    ) -> Result<GroupHandler, ClientError> {
        GroupHandler::start(Arc::clone(&self.cluster), config, handler)
    }
}
