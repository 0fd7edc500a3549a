//! Stragglers: messages that are still unfinished when many later ones are finished. A log is deleted only from its start,
//! so each of them would keep all later messages on the disk. They are therefore copied to an internal topic.
//!
//! ```text
//! queue's log   [ · e · · · · · · i j ]  ─ evacuate ─▶  [ i j ]
//! copies        [ … ]                                   [ … e ]  ◀─ read, if the log no longer contains e
//! ```
//!
//! A straggler keeps its offset, and with it its place in the queue, its holder and its number of returns. The ledger of its
//! queue says where the copy is. This file defines the format of copies, and reads them.
//!
//! `evacuate.rs` and `compact.rs` store new copies in the ledger before anything is deleted. Therefore:
//! - An unfinished message is deleted from its log only after the ledger contains a durable copy.
//! - A copy is deleted only after its message is finished, or after the ledger contains a later copy.

pub(crate) mod compact;
pub(crate) mod evacuate;

use std::time::Duration;

use bytes::Bytes;
use highwater_broker::{Broker, BrokerError};
use highwater_consumer_groups::GroupName;
use highwater_proto::v1;
use highwater_types::topic_name::STRAGGLERS_TOPIC;
use highwater_types::{ErrorCode, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use prost::Message as _;

use crate::QueueTopic;
use crate::coordinator_calls::CoordinatorCalls;
use crate::leader_calls::{append_records, read_records};

/// Maximum time that the topic has to store copies.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The key of a copy: where the message comes from. The copy has the value and the headers of the message.
#[derive(Clone, PartialEq, prost::Message)]
struct Original {
    /// Id of the queue's topic, 16 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    topic_id: Bytes,
    #[prost(int64, tag = "2")]
    offset: i64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    key: Option<Bytes>,
    #[prost(int64, optional, tag = "4")]
    timestamp_ms: Option<i64>,
    /// A version of the metadata that contains the queue. If a later version lacks the queue, it was deleted.
    #[prost(uint64, tag = "5")]
    metadata_version: u64,
}

impl Original {
    /// Returns `None` if the record is no copy.
    fn of(copy: &v1::Record) -> Option<Self> {
        Self::decode(copy.key.clone()?).ok()
    }

    fn topic(&self) -> Option<TopicId> {
        uuid::Uuid::from_slice(&self.topic_id).ok().map(TopicId)
    }
}

/// Returns the copy of a message.
fn copy_of(message: v1::Record, topic: TopicId, metadata_version: u64) -> v1::Record {
    let original = Original {
        topic_id: Bytes::copy_from_slice(topic.0.as_bytes()),
        offset: message.offset.unwrap_or_default(),
        key: message.key,
        timestamp_ms: message.timestamp_ms,
        metadata_version,
    };
    v1::Record { key: Some(original.encode_to_vec().into()), offset: None, timestamp_ms: None, ..message }
}

/// Returns the message in a copy, or `None` if the record is not a copy of this message.
fn restore(copy: v1::Record, topic: TopicId, offset: Offset) -> Option<v1::Record> {
    let original =
        Original::of(&copy).filter(|found| found.topic() == Some(topic) && found.offset == offset.0)?;
    Some(v1::Record { key: original.key, offset: Some(offset.0), timestamp_ms: original.timestamp_ms, ..copy })
}

/// Returns the log with the copies.
fn copies_topic(broker: &Broker) -> Result<QueueTopic, BrokerError> {
    let unknown =
        || BrokerError::new(ErrorCode::Unavailable, format!("this node does not know {STRAGGLERS_TOPIC} yet"));
    let id = broker.queues().stragglers_topic().ok_or_else(unknown)?;
    let name = TopicName::new(STRAGGLERS_TOPIC).expect("a valid name");
    Ok(QueueTopic { id, name, partition: PartitionIndex(0), is_ordered: false, stream: None })
}

/// Appends copies. Returns their offsets once they are durable.
async fn append(
    calls: &CoordinatorCalls,
    copies: Vec<v1::Record>,
) -> Result<impl Iterator<Item = Offset> + use<>, BrokerError> {
    let topic = copies_topic(&calls.broker)?;
    let first = append_records(calls.leader_calls(), &topic, copies, STORE_TIMEOUT).await?;
    Ok((first.0..).map(Offset))
}

/// Reads a message that its log no longer contains. Returns `None` only if it is certain that there is no copy, because the
/// caller then gives up the message.
///
/// # Errors
/// Returns a retriable error while the coordinator or the copy cannot be reached.
pub(crate) async fn read_straggler(
    calls: &CoordinatorCalls,
    group: &GroupName,
    partition: PartitionId,
    offset: Offset,
) -> Result<Option<v1::Record>, BrokerError> {
    // Callers must not mistake an error about the copies' topic for one about the queue's.
    let unreachable = |error: BrokerError| {
        BrokerError::new(
            ErrorCode::OffsetNotAvailable,
            format!("the copy of message {offset} cannot be read now: {error}"),
        )
    };
    let mut missing = None;
    loop {
        let unfinished =
            calls.unfinished(group, partition, offset..offset.next()).await.map_err(unreachable)?;
        let Some(copy) = unfinished.copy_of(offset) else { return Ok(None) };
        if missing == Some(copy) {
            tracing::error!(queue = %group, %offset, %copy, "a message is lost, because {STRAGGLERS_TOPIC} has lost its copy");
            return Ok(None);
        }
        let topic = copies_topic(&calls.broker).map_err(unreachable)?;
        // With this limit, the leader returns only the first record.
        let found = match read_records(calls.leader_calls(), &topic, copy, 1).await {
            Ok(records) if records.is_empty() => {
                return Err(unreachable(BrokerError::new(ErrorCode::OffsetNotAvailable, "its leader is new")));
            }
            Ok(records) => records.into_iter().next(),
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => None,
            Err(error) => return Err(unreachable(error)),
        };
        if let Some(message) = found.and_then(|found| restore(found, partition.topic, offset)) {
            return Ok(Some(message));
        }
        // Compaction has probably just moved the copy.
        missing = Some(copy);
    }
}
