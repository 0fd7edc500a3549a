//! Keeps all records of a key in one partition (K1). A record elsewhere would be hidden from readers and conditions.

use highwater_records::{Inspector, RecordView, murmur2, partition_for_hash};
use highwater_types::PartitionIndex;

use crate::PartitionError;

/// A partition of a keyed topic.
#[derive(Debug, Clone, Copy)]
pub struct KeyHome {
    /// Its index.
    pub partition: PartitionIndex,
    /// The number of partitions in the topic.
    pub partitions: u32,
}

/// Hashes the keys of a batch while it is verified.
pub(crate) struct KeyInspector<'a> {
    pub(crate) hashes: Vec<u32>,
    pub(crate) next: Option<&'a mut dyn Inspector>,
}

impl KeyHome {
    /// Takes the murmur2 hashes of keys.
    pub(crate) fn check(self, hashes: &[u32]) -> Result<(), PartitionError> {
        let mut homes = hashes.iter().map(|hash| partition_for_hash(*hash, self.partitions));
        match homes.find(|home| *home != self.partition) {
            Some(home) => Err(PartitionError::MisplacedKey { sent_to: self.partition, home }),
            None => Ok(()),
        }
    }
}

impl Inspector for KeyInspector<'_> {
    fn inspect(&mut self, record: &RecordView<'_>) {
        self.hashes.extend(record.key.map(murmur2));
        if let Some(next) = &mut self.next {
            next.inspect(record);
        }
    }
}
