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
//!
//! A change of the leader is the exception. The earlier batch may still be on its way to the old leader, or librdkafka may
//! not have queued its retry yet. A new leader therefore relies only on a sequence that it has rejected in its own term.

use std::collections::BTreeMap;

use highwater_records::BatchHeader;
use highwater_types::limits::KAFKA_REJECTED_PRODUCERS_MAX;
use highwater_types::{ProducerEpoch, ProducerId, Sequence, Term};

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

#[derive(Debug, Clone, Copy)]
struct Rejection {
    sequence: Sequence,
    /// The term in which this node has rejected the batch for its sequence, after another leader.
    term: Option<Term>,
}

/// The batch that this node has last rejected, for each producer and partition. Topics are identified by their
/// names, which outlast a deletion.
#[derive(Debug, Default)]
pub(crate) struct RejectedProducers {
    recent: BTreeMap<Key, Rejection>,
    /// Replaced by `recent` when that is full, so that the oldest rejections are forgotten first.
    older: BTreeMap<Key, Rejection>,
}

impl RejectedProducers {
    /// Remembers a rejected batch. See [`Rejection::term`].
    pub(crate) fn add(&mut self, batch: ProducerBatch, topic: &str, partition: i32, term: Option<Term>) {
        if self.recent.len() >= KAFKA_REJECTED_PRODUCERS_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        let rejection = Rejection { sequence: batch.sequence, term };
        self.recent.insert((batch.producer, batch.epoch, partition, topic.to_owned()), rejection);
    }

    /// Returns whether the producer may still retry an earlier batch. All earlier batches on its connection must have
    /// their outcomes. `term` is the partition's, or `None` if it has had no other leader.
    pub(crate) fn may_overtake(
        &self,
        batch: ProducerBatch,
        topic: &str,
        partition: i32,
        term: Option<Term>,
    ) -> bool {
        let rejected = |topic: &str| {
            let key = (batch.producer, batch.epoch, partition, topic.to_owned());
            self.recent.get(&key).or_else(|| self.older.get(&key))
        };
        match rejected(topic).or_else(|| rejected(UNKNOWN_TOPIC)) {
            Some(last) if term.is_none() || last.term == term => follows(batch.sequence, last.sequence),
            _ => term.is_some(),
        }
    }
}

/// Returns whether a sequence comes after another one. After the largest sequence, they start again at 0.
fn follows(sequence: Sequence, other: Sequence) -> bool {
    (1..i32::MAX / 2).contains(&(sequence.0.wrapping_sub(other.0) & i32::MAX))
}

#[cfg(test)]
mod tests {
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
            rejected.add(batch(1, first), rejected_as, 0, None);
            let overtakes = |batch, partition| rejected.may_overtake(batch, "orders", partition, None);
            assert!(overtakes(batch(1, next), 0) && !overtakes(batch(1, first), 0));
            assert!(!overtakes(batch(1, next), 1) && !overtakes(batch(2, next), 0));
        }
    }

    #[test]
    fn after_another_leader_only_a_retry_can_be_first_however_many_were_rejected_before() {
        let (mut rejected, term) = (RejectedProducers::default(), Some(Term(2)));
        for producer in 1..=3 * KAFKA_REJECTED_PRODUCERS_MAX as i64 {
            rejected.add(batch(producer, 5), "orders", 0, term);
        }
        assert!(rejected.may_overtake(batch(0, 70), "orders", 0, term));
        rejected.add(batch(0, 70), "orders", 0, term);
        rejected.add(batch(1, 5), "orders", 0, term);
        assert!(!rejected.may_overtake(batch(0, 70), "orders", 0, term));
        assert!(rejected.recent.len() + rejected.older.len() <= 2 * KAFKA_REJECTED_PRODUCERS_MAX);
    }
}
