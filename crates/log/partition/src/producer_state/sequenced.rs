//! [`Sequenced`]: the producer, epoch and sequences of a batch.

use highwater_records::BatchHeader;
use highwater_types::{ProducerEpoch, ProducerId, Sequence, mutant};

use super::error::SequenceError;

/// Sequences wrap around, so half of them count as later than a given one, and the others as earlier.
const GAP_MAX: i32 = 1 << 30;

/// A batch from an idempotent producer. All fields are non-negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequenced {
    pub(super) producer: ProducerId,
    pub(super) epoch: ProducerEpoch,
    /// Sequence of the first record.
    pub(super) first: Sequence,
    /// Sequence of the last record. Less than `first` if the sequence wraps around.
    pub(super) last: Sequence,
}

/// Epoch and last sequence of a producer's newest batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) epoch: ProducerEpoch,
    /// Sequence of the last record.
    pub(super) last: Sequence,
}

/// The sequence at which a producer may start if the partition does not know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstSequence {
    /// Only 0. A pipelined batch therefore cannot overtake the producer's first one.
    Zero,
    /// Only 0, and any other sequence is a gap. The producer begins an epoch with each transaction, and a partition forgets no
    /// producer during a transaction.
    OfTransaction,
    /// Any sequence, as in Kafka: the topic may have been created again, or the partition may have forgotten the
    /// producer. The caller must know that the producer will not retry an earlier batch.
    Any,
    /// Any sequence, also in a new epoch, and each later one may follow it. A writer with a token has one counter for all
    /// partitions. A partition has one request of it at a time, so a gap hides no batch.
    /// A queue's writer has one batch in each epoch.
    OfWriter,
    /// None. The batch is a later part of a writer's request, and must directly follow the part before it.
    NotFirst,
}

impl Sequenced {
    /// Extracts the sequences from a batch header. Returns `None` for a batch without a producer id.
    pub(super) fn of(header: &BatchHeader) -> Result<Option<Self>, SequenceError> {
        let (producer, epoch, first) = (header.producer_id, header.producer_epoch, header.base_sequence);
        if !producer.is_some() {
            return Ok(None);
        }
        if epoch.0 < 0 || first.0 < 0 {
            return Err(SequenceError::Negative { producer, epoch, sequence: first });
        }
        let last = first.plus(header.record_count - 1);
        Ok(Some(Self { producer, epoch, first, last }))
    }

    /// Checks that the batch continues the sequence after `position`, which is `None` for an unknown
    /// producer.
    pub(super) fn follow(&self, position: Option<Position>, first: FirstSequence) -> Result<(), SequenceError> {
        let Some(position) = position else {
            let starts_anywhere = matches!(first, FirstSequence::Any | FirstSequence::OfWriter);
            let starts_at_zero = self.first == Sequence(0) && first != FirstSequence::NotFirst;
            if starts_at_zero || starts_anywhere || mutant!(FirstSequenceUnchecked) {
                return Ok(());
            }
            if first == FirstSequence::OfTransaction {
                return self.check_first(Sequence(0));
            }
            return Err(SequenceError::Unknown {
                producer: self.producer,
                epoch: self.epoch,
                sequence: self.first,
            });
        };
        if first == FirstSequence::OfWriter && self.producer >= ProducerId::FIRST_OF_QUEUE_WRITERS {
            return if self.epoch > position.epoch { Ok(()) } else { Err(SequenceError::TokenUsed) };
        }
        if self.epoch < position.epoch {
            return Err(SequenceError::Fenced {
                producer: self.producer,
                epoch: self.epoch,
                newest: position.epoch,
            });
        }
        if first == FirstSequence::OfWriter {
            let distance = self.first.0.wrapping_sub(position.last.0) & i32::MAX;
            let is_later = self.epoch > position.epoch || (1..=GAP_MAX).contains(&distance);
            return if is_later { Ok(()) } else { Err(SequenceError::TokenUsed) };
        }
        let expected = if self.epoch == position.epoch { position.last.plus(1) } else { Sequence(0) };
        self.check_first(expected)
    }

    fn check_first(&self, expected: Sequence) -> Result<(), SequenceError> {
        if self.first != expected {
            return Err(SequenceError::OutOfOrder {
                producer: self.producer,
                epoch: self.epoch,
                sequence: self.first,
                expected,
            });
        }
        Ok(())
    }
}
