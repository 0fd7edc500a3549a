//! The records used in the crash and chaos tests. Every value is generated from the record's ID and the seed,
//! so a test can verify records without storing them.

use bytes::Bytes;
use highwater_checker::{ReadBatch, RecordId};
use highwater_client::ConsumedBatch;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

/// Upper bound (exclusive) for the length of a value, excluding its record ID.
const VALUE_BYTES_MAX: usize = 2000;

/// Returns the value of a record: its ID, followed by pseudorandom bytes.
pub fn value(record: RecordId, seed: u64) -> Bytes {
    let mut random = SmallRng::seed_from_u64(
        seed ^ (u64::from(record.producer) << 48) ^ record.number.wrapping_mul(0x9e37_79b9),
    );
    let mut value = record.to_prefix();
    let mut tail = vec![0; random.random_range(0..VALUE_BYTES_MAX)];
    random.fill_bytes(&mut tail);
    value.extend(tail);
    value.into()
}

/// Returns the ID of the record that has exactly this value, or `None` if there is no such record.
pub fn identify(value_read: Option<&[u8]>, seed: u64) -> Option<RecordId> {
    let value_read = value_read?;
    RecordId::parse(value_read).filter(|record| value(*record, seed) == value_read)
}

/// Converts a consumed batch to the type used by the history.
pub fn read_batch(batch: &ConsumedBatch, seed: u64) -> ReadBatch {
    let records = batch.records.iter().map(|read| (read.offset, identify(read.value.as_deref(), seed)));
    ReadBatch {
        records: records.collect(),
        next_offset: batch.next_offset,
        high_watermark: batch.high_watermark,
    }
}
