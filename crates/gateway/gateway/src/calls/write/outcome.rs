//! Turns the offsets of a request's batches into those of its records.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_types::{Offset, PartitionIndex};

use super::delivery::Delivered;
use crate::convert::broker_error::detail;

/// Stands for the offset of a record that is skipped or postponed.
const UNWRITTEN: i64 = -1;

/// What has become of the records of a request.
pub struct WriteOutcome {
    /// The next token, which is empty if the request had none, or the reason why the request has failed.
    pub result: Result<String, BrokerError>,
    /// Of each record.
    partitions: Vec<u32>,
    /// Of the batches that are written, by partition.
    offsets: BTreeMap<u32, Vec<Range<i64>>>,
    /// Why batches are not written, by partition.
    errors: BTreeMap<u32, BrokerError>,
}

impl WriteOutcome {
    pub(super) fn new(
        result: Result<String, BrokerError>,
        partitions: Vec<u32>,
        record_counts: &BTreeMap<u32, Vec<i32>>,
        Delivered { base_offsets, errors }: Delivered,
    ) -> Self {
        let range = |(base, count): (Offset, &i32)| base.0..base.plus((*count).into()).0;
        let offsets = base_offsets.into_iter().map(|(partition, bases)| {
            (partition, bases.into_iter().zip(&record_counts[&partition]).map(range).collect())
        });
        Self { result, partitions, offsets: offsets.collect(), errors }
    }

    /// Returns the place of each record, in the order of the request.
    pub fn records(&self) -> impl Iterator<Item = v1::WrittenRecord> {
        let mut left: BTreeMap<_, _> = self
            .offsets
            .iter()
            .map(|(partition, batches)| (*partition, batches.iter().cloned().flatten()))
            .collect();
        self.partitions.iter().map(move |&partition| {
            let offset = left.get_mut(&partition).and_then(Iterator::next);
            v1::WrittenRecord { partition, offset }
        })
    }

    pub(super) fn into_response(mut self) -> Result<v1::WriteResponse, BrokerError> {
        // The client must repeat all records of a postponed partition, or they would get other sequences.
        self.offsets.retain(|partition, _| !self.errors.contains_key(partition));
        let offsets = self.records().map(|record| record.offset.unwrap_or(UNWRITTEN)).collect();
        let postponed =
            |(partition, error): (u32, BrokerError)| detail(error.with_partition(PartitionIndex(partition)));
        let postponed = self.errors.into_iter().map(postponed).collect();
        Ok(v1::WriteResponse { token: self.result?, partitions: self.partitions, offsets, postponed })
    }
}
