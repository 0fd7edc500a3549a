//! Names producers and their transactions.
//!
//! A batch has no transactional id. The producer id therefore names the coordinator's shard, so that a partition knows
//! whom to ask: `id = 2^52 + 1024 * serial + shard`.

use std::cmp::Ordering;

use highwater_types::{Marker, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TransactionNumber};

/// A producer id has ten bits for its shard. Further shards coordinate only groups.
pub const SHARDS_MAX: u32 = 1024;
/// Far above the ids of idempotent producers, and low enough for all ids to be exact in JSON.
const FIRST_ID: i64 = 1 << 52;

/// Returns the shard that has assigned a transactional producer's id.
pub fn shard_of_producer(id: ProducerId) -> PartitionIndex {
    PartitionIndex(id.0 as u32 % SHARDS_MAX)
}

/// A producer id with one of its epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Producer {
    id: ProducerId,
    epoch: ProducerEpoch,
}

impl Producer {
    /// The writer of an id that has had no transaction. No coordinator assigns it.
    pub(crate) const UNASSIGNED: Self = Self { id: ProducerId(0), epoch: ProducerEpoch(0) };
    /// As in Kafka, only markers have this epoch, so that they can fence a producer with the one before it.
    pub(crate) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

    /// Accepts any values, because only those that the coordinator has assigned will match.
    pub fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self { id, epoch }
    }

    /// Returns a new id with the epoch 0, by which Flink recognizes an unused one. Its serial is at least the time, so
    /// that ids stay unique even if a recovery has lost the shard's newest entries.
    pub(crate) fn after(last_id: Option<ProducerId>, shard: PartitionIndex, now: TimestampMs) -> Self {
        let step = i64::from(SHARDS_MAX);
        let next_serial = last_id.map_or(0, |last| (last.0 - FIRST_ID) / step + 1);
        let serial = next_serial.max(now.0.clamp(0, FIRST_ID / step));
        Self { id: ProducerId(FIRST_ID + serial * step + i64::from(shard.0)), epoch: ProducerEpoch(0) }
    }

    pub(crate) fn with_next_epoch(self) -> Self {
        Self { epoch: ProducerEpoch(self.epoch.0.saturating_add(1)), ..self }
    }

    /// Returns the id, which changes when its epochs are used up.
    pub fn id(self) -> ProducerId {
        self.id
    }

    /// Returns the epoch, which fences all lower ones of the same id.
    pub fn epoch(self) -> ProducerEpoch {
        self.epoch
    }
}

/// Names one transaction among all of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TransactionKey {
    /// The producer id in its records.
    pub producer: ProducerId,
    /// Tells this transaction from the producer's others.
    pub number: TransactionNumber,
}

impl From<Marker> for TransactionKey {
    fn from(marker: Marker) -> Self {
        Self { producer: marker.producer, number: marker.number }
    }
}

/// Only for sorted maps. Numbers wrap around, so a greater key need not be a later transaction.
impl Ord for TransactionKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.producer.cmp(&other.producer).then(self.number.0.cmp(&other.number.0))
    }
}

impl PartialOrd for TransactionKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
