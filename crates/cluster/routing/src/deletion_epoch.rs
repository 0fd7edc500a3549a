//! The state by which a use of a queue cancels its automatic deletion.

/// Counts the announcements of a queue's deletion, and their cancellations. It is odd while a deletion is announced. It
/// never repeats, so a late or repeated command cannot act on a newer announcement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DeletionEpoch(pub u64);

impl DeletionEpoch {
    /// Returns whether the queue may be deleted at any moment, unless a client cancels that.
    pub fn is_announced(self) -> bool {
        self.0 % 2 == 1
    }

    /// Returns the epoch with the present announcement, or else with the next one.
    #[must_use]
    pub fn announced(self) -> Self {
        Self(self.0 | 1)
    }

    /// Returns the epoch after the present announcement, if there is one.
    #[must_use]
    pub fn cancelled(self) -> Self {
        Self(self.0.wrapping_add(self.0 % 2))
    }
}
