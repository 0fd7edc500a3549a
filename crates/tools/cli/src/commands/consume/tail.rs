//! `consume --tail`: keeps the newest records of all partitions, and never more than were asked for.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_client::Record;
use highwater_types::{Offset, PartitionIndex, TimestampMs};

pub(super) struct Tail {
    records_max: u64,
    /// The time is the latest in the partition so far, so that its records stay in order whatever their timestamps.
    records: BTreeMap<(TimestampMs, Arc<str>, PartitionIndex, Offset), Record>,
    latest: HashMap<(Arc<str>, PartitionIndex), TimestampMs>,
}

impl Tail {
    pub(super) fn new(records_max: u64) -> Self {
        Self { records_max, records: BTreeMap::new(), latest: HashMap::new() }
    }

    pub(super) fn add(&mut self, topic: &Arc<str>, partition: PartitionIndex, records: &[Record]) {
        let latest = self.latest.entry((Arc::clone(topic), partition)).or_insert(TimestampMs::NONE);
        for record in records {
            *latest = record.timestamp.max(*latest);
            self.records.insert((*latest, Arc::clone(topic), partition, record.offset), record.clone());
            if self.records.len() as u64 > self.records_max {
                self.records.pop_first();
            }
        }
    }

    /// Returns the records, oldest first.
    pub(super) fn into_records(self) -> impl Iterator<Item = (Arc<str>, PartitionIndex, Record)> {
        self.records.into_iter().map(|((_, topic, partition, _), record)| (topic, partition, record))
    }
}
