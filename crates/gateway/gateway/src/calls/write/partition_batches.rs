//! The records of a request for one partition: one batch, or several if the request may be split.
//!
//! Where a batch ends depends only on keys, values, headers and the size limit, so each retry splits alike.

use highwater_records::{BatchBuilder, BatchHeader, Header, RecordsError};
use highwater_types::TimestampMs;
use highwater_types::limits::BATCH_BYTES_MAX;

/// Most that a record's distances from the first of its batch add to its size: 9 bytes for the time, 4 for the offset
/// and 1 for the longer length. The real number would depend on the node's clock.
const DISTANCES_BYTES_MAX: usize = 14;
/// What a record usually takes in a batch beyond its size in a request.
const FRAMING_BYTES: usize = 8;

#[derive(Default)]
pub(super) struct PartitionBatches {
    pub(super) builders: Vec<BatchBuilder>,
    /// At least the size of the last batch without its header.
    last_bytes: usize,
    /// About the size of the announced records that are not in an earlier batch than the last.
    expected_bytes: usize,
}

impl PartitionBatches {
    /// Announces a record by its size in the request.
    pub(super) fn expect(&mut self, bytes: usize) {
        self.expected_bytes += bytes + FRAMING_BYTES;
    }

    /// Begins another batch if the record could make the last one larger than `split_bytes`.
    pub(super) fn append(
        &mut self,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        headers: &[Header],
        timestamp: TimestampMs,
        split_bytes: Option<usize>,
    ) -> Result<(), RecordsError> {
        let is_full = split_bytes.is_some_and(|max| {
            let alone =
                BatchBuilder::new().size_hint_after(key, value, headers, timestamp) + DISTANCES_BYTES_MAX;
            let is_full = self.last_bytes + alone > max;
            self.last_bytes = alone - BatchHeader::LEN + if is_full { 0 } else { self.last_bytes };
            is_full
        });
        if is_full || self.builders.is_empty() {
            let filled = self.builders.last().map_or(0, |last| last.size_in_bytes() - BatchHeader::LEN);
            self.expected_bytes = self.expected_bytes.saturating_sub(filled);
            let bytes = (BatchHeader::LEN + self.expected_bytes).min(split_bytes.unwrap_or(BATCH_BYTES_MAX));
            self.builders.push_mut(BatchBuilder::new()).reserve(bytes);
        }
        self.builders.last_mut().expect("it has one").append(key, value, headers, timestamp)
    }

    pub(super) fn record_count(&self) -> usize {
        self.builders.iter().map(BatchBuilder::record_count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_fit_and_end_at_the_same_records_whatever_the_time() {
        for max in 200..400 {
            let split_at = |now: i64| {
                let mut batches = PartitionBatches::default();
                for index in 0..100 {
                    let timestamp = TimestampMs(if index % 3 == 0 { now } else { 5 });
                    batches.append((None, Some(&[0; 100][..index])), &[], timestamp, Some(max)).unwrap();
                }
                assert!(batches.builders.iter().all(|builder| builder.size_in_bytes() <= max));
                batches.builders.iter().map(BatchBuilder::record_count).collect::<Vec<_>>()
            };
            assert_eq!(split_at(5), split_at(i64::MAX));
        }
    }
}
