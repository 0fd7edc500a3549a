//! Async client for Highwater, a distributed commit log: producer, consumer, consumer groups, work queues and
//! administration.
//!
//! A [`Client`] needs the address of only one node and discovers the others. Producers, consumers and
//! [`Admin`] handles are created from the client and share its connections. Requests go directly to partition
//! leaders, and the client follows leader changes automatically. It retries through node restarts and
//! elections, so you only get an error once the configured timeout expires.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! use highwater_client::{Client, ConsumerConfig, NewTopic, ProducerConfig, ProducerRecord, StartPosition};
//!
//! let client = Client::connect(["127.0.0.1:7400"])?;
//! # let client = Client::in_process(node.dial())?;
//! client.admin().create_topic_if_missing(NewTopic::new("greetings")).await?;
//!
//! let producer = client.producer(ProducerConfig::default())?;
//! let delivered = producer.send("greetings", ProducerRecord::value("hello")).await?.await?;
//! println!("durable in partition {} at offset {}", delivered.partition, delivered.offset);
//!
//! let config = ConsumerConfig::starting_at(StartPosition::Earliest);
//! let mut consumer = client.consumer("greetings", &[], config).await?;
//! let greeting = consumer.next_record().await?.expect("the consumer ends only with an error");
//! assert_eq!(greeting.record.value.as_deref(), Some(&b"hello"[..]));
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Producing
//!
//! [`Producer::send`] returns as soon as the record is buffered. Await the returned [`Delivery`] to get the
//! record's partition and offset once it is durable. For throughput, send many records before awaiting the
//! first delivery, or drop the deliveries and call [`Producer::flush`], which returns the first failure.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use highwater_client::{Client, NewTopic};
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! # let client = Client::in_process(node.dial())?;
//! # client.admin().create_topic(NewTopic::new("clicks").partitions(4)).await?;
//! use highwater_client::{Compression, ProducerConfig, ProducerRecord};
//!
//! let config = ProducerConfig { compression: Compression::Lz4, ..ProducerConfig::default() };
//! let producer = client.producer(config)?;
//! for click in 0..1000 {
//!     // All clicks of a user go to the same partition and stay in order.
//!     let record = ProducerRecord::key_value(format!("user-{}", click % 10), format!("click {click}"));
//!     producer.send("clicks", record).await?;
//! }
//! producer.close().await?;
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! - **No duplicates, no reordering.** Batches are numbered, and the partition leader drops any batch it has
//!   already appended ([`ProducerConfig::idempotence`]).
//! - **Bounded memory.** The producer buffers at most [`ProducerConfig::buffer_bytes`]. When the buffer is
//!   full, `send` waits and [`Producer::try_send`] returns an error.
//! - **Bounded time.** A record fails if it is not acknowledged within [`ProducerConfig::delivery_timeout`].
//!   The error indicates whether it may have been appended anyway.
//! - **Partitioning.** Keyed records go to the same partition as with Kafka's clients. Override this with a
//!   [`Partitioner`] or by setting the partition on the record.
//!
//! # Consuming
//!
//! | to | use |
//! | --- | --- |
//! | read a topic from any position and track offsets yourself | [`Consumer`] |
//! | share a topic's records among processes and resume after a restart | [`GroupConsumer`] |
//! | do the same with a handler function, concurrency and retries | [`GroupHandler`] |
//! | read or watch one key, and write only if it is unchanged | [`KeyedTopic`] |
//! | hand out single messages to any number of workers | [`Queue`] |
//! | tell other programs about events | [`EventBus`] |
//!
//! A [`Consumer`] can start at any offset or point in time, and [`Consumer::seek`] changes its position
//! later:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use highwater_client::{Client, NewTopic, ProducerConfig, ProducerRecord};
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! # let client = Client::in_process(node.dial())?;
//! # client.admin().create_topic(NewTopic::new("clicks")).await?;
//! # let producer = client.producer(ProducerConfig::default())?;
//! # producer.send("clicks", ProducerRecord::value("a click")).await?.await?;
//! use std::time::{Duration, SystemTime};
//!
//! use highwater_client::{ConsumerConfig, StartPosition};
//!
//! let an_hour_ago = SystemTime::now() - Duration::from_secs(3600);
//! let config = ConsumerConfig::starting_at(StartPosition::since(an_hour_ago));
//! let mut consumer = client.consumer("clicks", &[], config).await?;
//! while let Some(batch) = consumer.next_batch().await? {
//!     println!("{} records of partition {}", batch.records.len(), batch.partition);
//!     if batch.next_offset == batch.high_watermark {
//!         break; // reached the end of the partition
//!     }
//! }
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each member of a consumer group is assigned some of the partitions, and commits the offsets of the records
//! it has processed:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use highwater_client::{Client, NewTopic, ProducerConfig, ProducerRecord};
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! # let client = Client::in_process(node.dial())?;
//! # client.admin().create_topic(NewTopic::new("orders").partitions(2)).await?;
//! # let producer = client.producer(ProducerConfig::default())?;
//! # for order in 0..3 { producer.send("orders", ProducerRecord::value(order.to_string())).await?; }
//! # producer.close().await?;
//! use highwater_client::GroupConsumerConfig;
//!
//! let mut consumer = client.group_consumer(GroupConsumerConfig::new("billing", ["orders"]), ())?;
//! for _ in 0..3 {
//!     let order = consumer.next().await?;
//!     println!("billing {order:?}"); // requesting the next record marks this one as processed
//! }
//! consumer.commit().await?;
//! consumer.close().await?;
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Work queues
//!
//! Each message of a [`Queue`] goes to one worker, and stays in the queue until a worker has finished it. A failed
//! message is delivered again, and finally goes to the dead-letter queue, together with the error:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use highwater_client::Client;
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! # let client = Client::in_process(node.dial())?;
//! use highwater_client::{NewQueue, QueueMessage};
//!
//! client.admin().create_queue(NewQueue::new("emails").dead_letter_queue("emails.failed")).await?;
//! let emails = client.queue("emails");
//! emails.put("ada@example.org").await?; // durable when this returns
//!
//! let worker = emails.work(async |email: QueueMessage| {
//!     println!("sending to {}", email.text());
//!     Ok::<(), std::io::Error>(())
//! });
//! # while !emails.is_empty().await? {}
//! worker.stop().await?; // finishes the messages that are being handled
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A worker can also return a result, and programs can tell each other about events with an [`EventBus`]:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # use highwater_client::{Client, NewQueue, QueueMessage};
//! # let node = highwater_server::EmbeddedNode::in_memory().await?;
//! # let client = Client::in_process(node.dial())?;
//! # client.admin().create_queue(NewQueue::new("lengths")).await?;
//! let lengths = client.queue("lengths");
//! let worker =
//!     lengths.answer(async |text: QueueMessage| Ok::<_, std::io::Error>(text.body().len().to_string()));
//! assert_eq!(lengths.call("hello").await?.text(), "5");
//!
//! let shop = client.event_bus("shop");
//! let log = shop
//!     .on("order.*", async |event: QueueMessage| {
//!         println!("{}: {}", event.event, event.text());
//!         Ok::<(), std::io::Error>(())
//!     })
//!     .await?;
//! shop.emit("order.paid", "order 17").await?;
//! # log.stop().await?;
//! # worker.stop().await?;
//! # node.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Errors
//!
//! All failed operations return a [`ClientError`]. [`ClientError::is_retriable`] reports whether the same
//! call can succeed later. [`ClientError::is_outcome_unknown`] reports whether a change may have been applied
//! even though no response was received. [`ClientError::code`] returns the cluster's [`ErrorCode`]. The docs
//! of every async function state whether it is cancel-safe, that is, whether you can drop its future in a
//! `select!`.
//!
//! # Running a node in your process
//!
//! `highwater_server::EmbeddedNode` runs a complete node in your process without opening a port. It stores
//! its data in a directory, or in memory for tests. Connect to it with [`Client::in_process`]. Everything
//! else works the same. All examples in these docs run against an embedded node.

mod admin;
mod client;
mod cluster;
mod cluster_init;
mod config;
mod connections;
mod consumer;
mod error;
mod group;
mod handler;
mod keyed;
mod login;
mod producer;
mod profile;
mod queue;
mod reader;
mod table;
mod topic;
mod transaction;

pub use admin::{Admin, NewQueue, NewTopic, QueueChange};
pub use client::Client;
pub use cluster_init::{Contact, Introduced, NodeState};
pub use config::{ClientConfig, Dial};
pub use consumer::{
    ConsumedBatch, ConsumedRecord, Consumer, ConsumerConfig, OutOfRange, Records, StartPosition,
};
pub use error::ClientError;
pub use group::{
    CommitMode, CommittedOffset, GroupBatch, GroupConsumer, GroupConsumerConfig, GroupDescription, GroupList,
    GroupPartition, GroupProtocol, GroupRecord, GroupStall, GroupState, GroupSummary, MemberDescription,
    OffsetCommit, OffsetCommitter, PartitionLag, RebalanceListener, Revocation, TopicPartition,
};
pub use handler::{AfterFailure, GroupHandler, GroupHandlerConfig, RecordHandler};
pub use keyed::{ErasedKey, KeyHistory, KeyPage, KeyVersion, KeyWatch, KeyedTopic, LatestRecord};
pub use login::{Login, PasswordLogin};
pub use producer::{
    Delivered, Delivery, KeyPartitioner, Partitioner, Producer, ProducerConfig, ProducerRecord, ProducerStats,
    murmur2, partition_for_key,
};
pub use profile::Profile;
pub use queue::{
    EventBus, HeldMessage, MessageHandler, NewMessage, Queue, QueueConsumer, QueueMessage, QueueWorker,
    QueueWorkerConfig, Reply,
};
pub use table::Table;
pub use transaction::{Transaction, TransactionConfig, TransactionalProducer};

/// Strategy for assigning partitions to the members of a group.
pub use highwater_group_member::Assignor;
/// Protobuf messages of the API, accepted and returned by [`Admin`].
pub use highwater_proto::v1;
/// Consumed records, their headers, and compression codecs.
pub use highwater_records::{Compression, Header, Record};
/// Offsets, ids, clocks, randomness and the cluster's error codes.
pub use highwater_types::{
    Clock, ClusterId, ErrorCode, HighWatermark, LastStableOffset, LogEnds, NodeId, Offset, PartitionIndex,
    Random, SystemClock, SystemRandom, TimestampMs,
};

/// Compiles the README's examples and runs those that need no server.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Compiles the program in the manual.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/build/transactions.md")]
struct Manual;
