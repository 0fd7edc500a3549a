//! What the coordinator of a transaction, its partitions and a restore point tell each other.

use crate::{ProducerEpoch, ProducerId, Random};

/// Counts the transactions of one transactional id. Each message between nodes has this number, so a late or repeated one
/// cannot affect another transaction (T1). `i32::MAX` is followed by 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TransactionNumber(pub i32);

impl TransactionNumber {
    /// Comes before every number.
    pub const NONE: Self = Self(-1);

    /// Returns the number of the next transaction.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.wrapping_add(1) & i32::MAX)
    }

    /// Compares two numbers that are less than a billion transactions apart.
    pub fn is_after(self, other: Self) -> bool {
        self.0 >= 0 && (other.0 < 0 || (1..1 << 30).contains(&(self.0.wrapping_sub(other.0) & i32::MAX)))
    }
}

impl Default for TransactionNumber {
    fn default() -> Self {
        Self::NONE
    }
}

/// Ends a producer's transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Marker {
    /// Whose transaction ends.
    pub producer: ProducerId,
    /// One more than that of the transaction's records, if the producer's epoch ends too.
    pub epoch: ProducerEpoch,
    /// [`TransactionNumber::NONE`] if the partition aborts a transaction that no coordinator knows.
    pub number: TransactionNumber,
    /// False for an abort.
    pub is_commit: bool,
}

/// Names one pause of a coordinator's commits, so that a restore point learns whether its own pause has held (B8).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PauseToken(pub u64);

impl PauseToken {
    /// Stands for a pause that has not held.
    pub const NONE: Self = Self(0);

    /// Returns a random token, which is never [`PauseToken::NONE`].
    pub fn draw(random: &dyn Random) -> Self {
        Self(random.next_u64().max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_order_when_they_wrap() {
        for number in [-1, 0, 1 << 30, i32::MAX].map(TransactionNumber) {
            assert!(number.next().is_after(number) && number.next().is_after(TransactionNumber::NONE));
            assert!(!number.is_after(number.next()) && !number.is_after(number));
        }
    }
}
