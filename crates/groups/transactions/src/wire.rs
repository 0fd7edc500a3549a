//! The bytes of transactions in a shard's log, in its snapshots and between nodes. They are protobuf messages. This file
//! has the small ones that both records and calls contain.
//!
//! Nodes of different versions form one cluster, so the number, type and meaning of a field never change. Bytes that
//! the model cannot represent are an error.

mod answers;
mod calls;
mod records;
#[cfg(test)]
mod tests;
mod transaction;

use highwater_types::{PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TransactionNumber};
use prost::Message;
use uuid::Uuid;

use crate::{Markers, Outcome, Producer};

pub use answers::Answer;
pub(crate) use records::{append_change, decode_changes};

/// Far above any id that a coordinator assigns. The next id is computed from the last one, and must not overflow.
const ASSIGNED_ID_MAX: i64 = 1 << 62;

/// Why bytes from a disk or from another node cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not a protobuf message of the expected type.
    #[error(transparent)]
    Malformed(#[from] prost::DecodeError),
    /// A field has a value that no version writes.
    #[error("{value} is not a valid {field}")]
    OutOfRange {
        /// What the value stands for.
        field: &'static str,
        /// The value that was read.
        value: i64,
    },
    /// The answer to a [`Describe`](crate::Describe) is empty.
    #[error("the answer has no transaction")]
    MissingTransaction,
    /// The feature level should have kept the record out of the log.
    #[error("a record of transactions is from a newer version")]
    UnknownRecord,
    /// The feature level should have prevented the call.
    #[error("transactional id '{id}': its coordinator runs an older version, which does not know this call")]
    UnknownAction {
        /// The transactional id of the call.
        id: String,
    },
}

#[derive(Message)]
struct MarkersMessage {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(message, required, tag = "2")]
    producer: ProducerMessage,
    #[prost(int32, tag = "3")]
    number: i32,
    #[prost(bool, tag = "4")]
    is_commit: bool,
    #[prost(message, repeated, tag = "5")]
    participants: Vec<PartitionMessage>,
}

impl MarkersMessage {
    fn new(markers: &Markers) -> Self {
        Self {
            id: markers.id.clone(),
            producer: ProducerMessage::new(markers.producer),
            number: markers.number.0,
            is_commit: markers.outcome == Outcome::Commit,
            participants: PartitionMessage::list(&markers.participants),
        }
    }

    fn read(self) -> Result<Markers, DecodeError> {
        Ok(Markers {
            id: self.id,
            producer: self.producer.read()?,
            number: TransactionNumber(self.number),
            outcome: Outcome::from_commit_flag(self.is_commit),
            participants: PartitionMessage::read_list(self.participants),
        })
    }
}

#[derive(Message)]
struct ProducerMessage {
    #[prost(sfixed64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
}

impl ProducerMessage {
    fn new(producer: Producer) -> Self {
        Self { id: producer.id().0, epoch: producer.epoch().0.into() }
    }

    fn read(self) -> Result<Producer, DecodeError> {
        let out_of_range = DecodeError::OutOfRange { field: "producer epoch", value: self.epoch.into() };
        let epoch = i16::try_from(self.epoch).map_err(|_| out_of_range)?;
        Ok(Producer::new(ProducerId(self.id), ProducerEpoch(epoch)))
    }
}

#[derive(Message)]
struct PartitionMessage {
    #[prost(fixed64, tag = "1")]
    topic_high: u64,
    #[prost(fixed64, tag = "2")]
    topic_low: u64,
    #[prost(uint32, tag = "3")]
    index: u32,
}

impl PartitionMessage {
    fn new(partition: PartitionId) -> Self {
        let (topic_high, topic_low) = partition.topic.0.as_u64_pair();
        Self { topic_high, topic_low, index: partition.index.0 }
    }

    fn read(self) -> PartitionId {
        let topic = TopicId(Uuid::from_u64_pair(self.topic_high, self.topic_low));
        PartitionId { topic, index: PartitionIndex(self.index) }
    }

    fn list(partitions: &[PartitionId]) -> Vec<Self> {
        partitions.iter().copied().map(Self::new).collect()
    }

    fn read_list(messages: Vec<Self>) -> Vec<PartitionId> {
        messages.into_iter().map(Self::read).collect()
    }
}

/// Checks an id that a coordinator has assigned. An id from a client may have any value.
fn assigned_id(id: i64) -> Result<ProducerId, DecodeError> {
    if (0..=ASSIGNED_ID_MAX).contains(&id) {
        Ok(ProducerId(id))
    } else {
        Err(DecodeError::OutOfRange { field: "producer id", value: id })
    }
}
