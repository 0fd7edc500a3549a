//! Decides whether a producer still has an earlier batch to retry.
//!
//! Producers pipeline their batches, and a refusal can pass between two of them. A batch that follows a rejected one
//! therefore gets an error that clients retry, where Kafka has other answers:
//! - Kafka accepts any sequence from a producer that the partition does not know, and clients rely on this after a topic
//!   was created again. But the retry of the rejected batch would then be out of order.
//! - Kafka answers a gap with `OUT_OF_ORDER_SEQUENCE_NUMBER`. librdkafka then begins a new epoch, and sends the batches
//!   of all its partitions again with new sequences, also those that are stored already.
//!
//! Clients begin their retries with their oldest batch. So if a sequence is not above the one that was rejected
//! last, the producer has no earlier batch to retry:
//!
//! ```text
//! sequence   70        71                  70                    71
//!            rejected  follows 70: waits   a retry: may be first continues the sequence
//! ```

use std::collections::BTreeMap;

use highwater_gateway::FirstSequence;
use highwater_records::BatchHeader;
use highwater_types::limits::KAFKA_REJECTED_PRODUCERS_MAX;
use highwater_types::{ProducerEpoch, ProducerId, Sequence};

/// Stands for the topic of a batch whose topic id is unknown. It may be any topic that was created again.
pub(crate) const UNKNOWN_TOPIC: &str = "";

/// The producer of a batch, and the batch's place in the producer's sequence.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerBatch {
    pub(crate) producer: ProducerId,
    epoch: ProducerEpoch,
    pub(crate) sequence: Sequence,
    pub(crate) is_transactional: bool,
}

impl ProducerBatch {
    /// Returns `None` unless the batch is from an idempotent producer.
    pub(crate) fn of(batch: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse(batch).ok().filter(|header| header.producer_id.is_some())?;
        Some(Self {
            producer: header.producer_id,
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
            is_transactional: header.attributes.is_transactional(),
        })
    }
}

type Key = (ProducerId, ProducerEpoch, i32, String);

/// The sequence that this node has last rejected, for each producer and partition. Topics are identified by their
/// names, which outlast a deletion.
#[derive(Debug, Default)]
pub(crate) struct RejectedProducers {
    recent: BTreeMap<Key, Sequence>,
    /// Replaced by `recent` when that is full, so that the oldest rejections are forgotten first.
    older: BTreeMap<Key, Sequence>,
}

impl RejectedProducers {
    /// Remembers a rejected batch.
    pub(crate) fn add(&mut self, batch: ProducerBatch, topic: &str, partition: i32) {
        if self.recent.len() >= KAFKA_REJECTED_PRODUCERS_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert((batch.producer, batch.epoch, partition, topic.to_owned()), batch.sequence);
    }

    /// Returns where the producer of a batch may start. All earlier batches on its connection must have their
    /// outcomes. If the partition has had another leader, an earlier batch may still be on its way there, so only a
    /// retry can be first.
    pub(crate) fn first_sequence(
        &self,
        batch: ProducerBatch,
        topic: &str,
        partition: i32,
        had_other_leader: bool,
    ) -> FirstSequence {
        match self.follows_rejected(batch, topic, partition).unwrap_or(had_other_leader) {
            true => FirstSequence::Zero,
            false => FirstSequence::Any,
        }
    }

    /// Returns whether a batch comes after the one that was rejected last, or `None` if none was.
    pub(crate) fn follows_rejected(&self, batch: ProducerBatch, topic: &str, partition: i32) -> Option<bool> {
        let rejected = |topic: &str| {
            let key = (batch.producer, batch.epoch, partition, topic.to_owned());
            self.recent.get(&key).or_else(|| self.older.get(&key))
        };
        rejected(topic).or_else(|| rejected(UNKNOWN_TOPIC)).map(|last| follows(batch.sequence, *last))
    }
}

/// Returns whether a sequence comes after another one. After the largest sequence, they start again at 0.
fn follows(sequence: Sequence, other: Sequence) -> bool {
    (1..i32::MAX / 2).contains(&(sequence.0.wrapping_sub(other.0) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::FirstSequence::{Any, Zero};
    use super::*;

    fn batch(producer: i64, sequence: i32) -> ProducerBatch {
        ProducerBatch {
            producer: ProducerId(producer),
            epoch: ProducerEpoch(0),
            sequence: Sequence(sequence),
            is_transactional: false,
        }
    }

    #[test]
    fn after_a_rejection_only_a_retry_can_be_first() {
        for (rejected_as, first, next) in [("orders", 70, 71), (UNKNOWN_TOPIC, 70, 71), ("orders", i32::MAX, 1)]
        {
            let mut rejected = RejectedProducers::default();
            rejected.add(batch(1, first), rejected_as, 0);
            let verdict = |batch, partition| rejected.first_sequence(batch, "orders", partition, false);
            assert_eq!((verdict(batch(1, next), 0), verdict(batch(1, first), 0)), (Zero, Any));
            assert_eq!((verdict(batch(1, next), 1), verdict(batch(2, next), 0)), (Any, Any));
        }
    }

    #[test]
    fn after_another_leader_only_a_retry_can_be_first_however_many_were_rejected_before() {
        let mut rejected = RejectedProducers::default();
        for producer in 1..=3 * KAFKA_REJECTED_PRODUCERS_MAX as i64 {
            rejected.add(batch(producer, 5), "orders", 0);
        }
        assert_eq!(rejected.first_sequence(batch(0, 70), "orders", 0, true), Zero);
        rejected.add(batch(0, 70), "orders", 0);
        rejected.add(batch(1, 5), "orders", 0);
        assert_eq!(rejected.first_sequence(batch(0, 70), "orders", 0, true), Any);
        assert!(rejected.recent.len() + rejected.older.len() <= 2 * KAFKA_REJECTED_PRODUCERS_MAX);
    }
}
