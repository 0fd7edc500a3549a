//! Positions in a log. Offsets, Raft indexes and file positions must never be mixed up, so each has its own
//! type.

use std::fmt;

macro_rules! coordinate {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
        pub struct $name(pub $inner);

        impl $name {
            /// The first position.
            pub const ZERO: Self = Self(0);

            /// Returns the next position.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

coordinate!(
    /// Offset of a record in its partition, as seen by clients. Offsets are dense and start at 0.
    Offset,
    i64
);
coordinate!(
    /// Index of an entry in a Raft group's log. The first entry has index 0.
    RaftIndex,
    u64
);
coordinate!(
    /// A Raft term. Batches store it as the partition leader epoch.
    Term,
    u64
);
coordinate!(
    /// Byte position in a file, starting at 0.
    FilePosition,
    u64
);
coordinate!(
    /// Number of changes made to the metadata. Repeated and rejected commands do not change the version. Two images
    /// of the same cluster with the same version are equal.
    MetadataVersion,
    u64
);
coordinate!(
    /// Leader epoch in a batch header: the Raft term as a 32-bit integer.
    LeaderEpoch,
    i32
);

impl Offset {
    /// Returns the offset `count` records after this one.
    #[must_use]
    pub fn plus(self, count: i64) -> Self {
        Self(self.0 + count)
    }
}

impl From<Term> for LeaderEpoch {
    /// Panics if the term exceeds 31 bits. Even an election every second would take decades to get there, so
    /// this indicates a broken invariant rather than bad input.
    fn from(term: Term) -> Self {
        Self(i32::try_from(term.0).expect("a Raft term fits the 32-bit leader epoch"))
    }
}
