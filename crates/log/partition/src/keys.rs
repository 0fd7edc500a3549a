//! Keyed partitions: the records of one key, and writes that expect a key to be unchanged.
//!
//! ```text
//!   log start                                                  high watermark
//!       ├──── run ────┼─ gap ─┼── run ──┼─ run ─┼──── recent keys ────┤ in flight
//! ```
//!
//! The index only proposes offsets. Each of them is read like any other record, so compaction, transactions and
//! tiering need not know of keys. What no run covers is read from the log. `docs/internals/keys.md` has the rules K1
//! to K6.

mod candidates;
mod condition;
mod erase;
mod erasure_state;
mod home;
mod index;
mod indexer;
mod merge_policy;
mod read;
mod search;

pub(crate) use self::condition::KeyCheck;
pub use self::erase::ErasedKey;
pub(crate) use self::erasure_state::ErasureState;
pub use self::erasure_state::ErasureSteps;
pub use self::home::KeyHome;
pub(crate) use self::home::KeyInspector;
pub use self::read::{KeyQuery, KeyRecords, KeyWatch};

use self::index::KeyIndex;
use crate::replica::Replica;
use crate::{Partition, PartitionError};

/// What only the partitions of a keyed topic have.
pub(crate) struct Keyed {
    pub(crate) home: KeyHome,
    index: KeyIndex,
}

impl<R: Replica> Partition<R> {
    /// Makes this a partition of a keyed topic, which has `partitions` for good. Must precede all requests.
    pub fn use_keys(&self, partitions: u32) {
        let home = KeyHome { partition: self.id().index, partitions };
        assert!(home.partition.0 < partitions, "{home:?} is no partition");
        self.inner.keyed.get_or_init(|| Box::new(Keyed { home, index: KeyIndex::default() }));
    }

    /// Returns whether [`Partition::use_keys`] was called.
    pub fn is_keyed(&self) -> bool {
        self.inner.keyed.get().is_some()
    }

    pub(crate) fn keyed(&self) -> Result<&Keyed, PartitionError> {
        self.inner.keyed.get().map(Box::as_ref).ok_or(PartitionError::NotKeyed)
    }

    pub(crate) fn key_home(&self) -> Option<KeyHome> {
        self.inner.keyed.get().map(|keyed| keyed.home)
    }
}
