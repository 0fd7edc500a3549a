//! Id, epoch and sequence number of an idempotent producer (KIP-98).

use std::fmt;

/// Id of an idempotent producer, assigned by the cluster. A negative id means "none".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerId(pub i64);

impl ProducerId {
    /// Producer id in the batches of a non-idempotent producer.
    pub const NONE: Self = Self(-1);
    /// Ids from here on belong to the writers of queues. The cluster assigns only lower ones.
    pub const FIRST_OF_QUEUE_WRITERS: Self = Self(1 << 62);

    /// Returns whether this is the id of an idempotent producer.
    pub fn is_some(self) -> bool {
        self.0 >= 0
    }
}

impl fmt::Display for ProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Epoch of a producer id. A higher epoch fences all lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProducerEpoch(pub i16);

impl fmt::Display for ProducerEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Sequence number of a record within its producer epoch and partition. Wraps around from `i32::MAX` to 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sequence(pub i32);

impl Sequence {
    /// Sequence number in the batches of a non-idempotent producer.
    pub const NONE: Self = Self(-1);

    /// Returns the sequence number `count` records after this one. `count` must not be negative.
    #[must_use]
    pub fn plus(self, count: i32) -> Self {
        const CYCLE: i64 = 1 << 31;
        let sum = (i64::from(self.0) + i64::from(count)) % CYCLE;
        Self(i32::try_from(sum).expect("a remainder of 2^31 fits 31 bits"))
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_starts_over_after_the_largest() {
        assert_eq!(Sequence(i32::MAX).plus(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).plus(3), Sequence(1));
        assert_eq!(Sequence(5).plus(0), Sequence(5));
    }
}
