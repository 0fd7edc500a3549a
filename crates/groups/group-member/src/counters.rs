//! The version counters of a group's state.

use std::fmt;

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
        pub struct $name(pub u32);

        impl $name {
            /// Returns the next value.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

counter!(
    /// Version of a group's state, incremented when a new assignment is needed (KIP-848).
    ///
    /// The *group epoch* is the latest version. The *assignment epoch* is the version for which the current
    /// targets were computed. A *member epoch* is the version that a member has reached. `member ≤ group` and
    /// `assignment ≤ group`, and no epoch ever decreases.
    Epoch
);
counter!(
    /// Version of a member's assignment, incremented whenever the set of partitions assigned to the member
    /// changes.
    ///
    /// Each heartbeat contains the latest revision that the member has received. If this is not the current
    /// revision, the coordinator ignores the heartbeat's list of owned partitions. A late or duplicate
    /// heartbeat therefore cannot release partitions.
    Revision
);
