//! Names producers and participants.
//!
//! A batch has no transactional id. The producer id therefore names the coordinator's shard, so that a partition knows whom to
//! ask: `id = 2^52 + 1024 * serial + shard`. Such ids are far above those of idempotent producers, and exact in JSON.

use highwater_types::{PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId};
use prost::Message;
use uuid::Uuid;

/// Further shards coordinate only groups.
pub const SHARDS_MAX: u32 = 1024;
const FIRST_ID: i64 = 1 << 52;

/// Returns the shard that has assigned a transactional producer's id.
pub fn shard_of_producer(id: ProducerId) -> PartitionIndex {
    PartitionIndex(id.0 as u32 % SHARDS_MAX)
}

/// A producer id with one of its epochs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Message)]
pub struct Producer {
    #[prost(sfixed64, tag = "1")]
    id: i64,
    #[prost(int32, tag = "2")]
    epoch: i32,
}

impl Producer {
    /// Accepts any values, because only those that the coordinator has assigned will match.
    pub fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self { id: id.0, epoch: epoch.0.into() }
    }

    /// The serial is at least the time, so that ids stay unique even if a recovery has lost the shard's newest entries.
    pub(crate) fn after(last_id: i64, shard: PartitionIndex, now: TimestampMs) -> Self {
        let step = i64::from(SHARDS_MAX);
        let serial = ((last_id - FIRST_ID) / step + 1).max(now.0.clamp(0, FIRST_ID / step));
        Self { id: FIRST_ID + serial * step + i64::from(shard.0), epoch: 0 }
    }

    pub(crate) fn with_next_epoch(self) -> Self {
        Self { epoch: self.epoch + 1, ..self }
    }

    /// Returns the id, which changes when its epochs are used up.
    pub fn id(self) -> ProducerId {
        ProducerId(self.id)
    }

    /// Returns the epoch. As in Kafka, only markers have the last one.
    pub fn epoch(self) -> ProducerEpoch {
        ProducerEpoch(self.epoch as i16)
    }
}

/// A partition that needs a transaction's marker. For offsets, this is the shard of their group.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Message)]
pub struct Participant {
    #[prost(fixed64, tag = "1")]
    topic_high: u64,
    #[prost(fixed64, tag = "2")]
    topic_low: u64,
    #[prost(uint32, tag = "3")]
    index: u32,
}

impl From<PartitionId> for Participant {
    fn from(id: PartitionId) -> Self {
        let (topic_high, topic_low) = id.topic.0.as_u64_pair();
        Self { topic_high, topic_low, index: id.index.0 }
    }
}

impl From<Participant> for PartitionId {
    fn from(Participant { topic_high, topic_low, index }: Participant) -> Self {
        Self { topic: TopicId(Uuid::from_u64_pair(topic_high, topic_low)), index: PartitionIndex(index) }
    }
}
