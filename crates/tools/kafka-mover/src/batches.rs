//! Turns the batches of a fetch into those of an object. No I/O.
//!
//! | Kafka has | the object gets |
//! | --- | --- |
//! | a committed batch | the same records, without its producer and with Highwater's first epoch |
//! | a batch that compaction or the log start has trimmed | a batch that begins and ends with a record |
//! | a marker, an aborted or an empty batch | nothing |

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use highwater_kafka_wire::messages::fetch::AbortedTransaction;
use highwater_records::{Batch, BatchHeader, RecordsError, field, split_compacted_batches};
use highwater_types::limits::BATCH_BYTES_MAX;
use highwater_types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// No epoch of Kafka enters, because the restored partition has its own.
pub(crate) const EPOCH: LeaderEpoch = LeaderEpoch(1);
/// Bits of a batch's attributes, all in their second byte.
const FLAGS: usize = field::ATTRIBUTES + 1;
const TRANSACTIONAL: u8 = 1 << 4;
const CONTROL: u8 = 1 << 5;
/// With this bit, the base timestamp says when tombstones expire. The records' times count from it all the same.
const DELETE_HORIZON: u8 = 1 << 6;

/// The committed records of one fetch.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) batches: Vec<Batch>,
    /// Where the next fetch begins. Only headers say that, because records can be missing (M7).
    pub(crate) next: Offset,
    /// Kafka's epoch of the last batch.
    pub(crate) epoch: i32,
    /// Kafka's checksum of the last batch.
    pub(crate) checksum: Option<u32>,
}

impl Committed {
    /// Leaves out the records before `from`, and a last batch that the fetch has cut. An error has the batch's offset.
    pub(crate) fn of(
        mut fetched: &[u8],
        mut aborted: Vec<AbortedTransaction>,
        from: Offset,
    ) -> Result<Self, (Offset, RecordsError)> {
        let (mut committed, mut aborting) =
            (Self { batches: Vec::new(), next: from, epoch: -1, checksum: None }, BTreeSet::new());
        aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        while let Some(raw) = split_first(&mut fetched) {
            let base = i64::from_be_bytes(at(raw, field::BASE_OFFSET));
            let failed = |reason| (Offset(base), reason);
            check(raw).map_err(failed)?;
            let last = base.saturating_add(i32::from_be_bytes(at(raw, field::LAST_OFFSET_DELTA)).into());
            while let Some(begun) = aborted.pop_if(|transaction| transaction.first_offset <= last) {
                aborting.insert(begun.producer_id);
            }
            let producer = i64::from_be_bytes(at(raw, field::PRODUCER_ID));
            let is_aborted = raw[FLAGS] & TRANSACTIONAL != 0 && aborting.contains(&producer);
            if raw[FLAGS] & CONTROL != 0 {
                aborting.remove(&producer);
            } else if !is_aborted && last >= committed.next.0 && at(raw, field::RECORD_COUNT) != [0; 4] {
                committed.batches.extend(converted(raw, committed.next).map_err(failed)?);
            }
            committed.next = committed.next.max(Offset(last.saturating_add(1)));
            committed.epoch = i32::from_be_bytes(at(raw, field::LEADER_EPOCH));
            committed.checksum = Some(u32::from_be_bytes(at(raw, field::CRC)));
        }
        Ok(committed)
    }
}

/// Returns whether these bytes can be moved as the records of a fetch. For fuzzers.
pub fn converts(fetched: &[u8]) -> bool {
    Committed::of(fetched, Vec::new(), Offset(1)).is_ok()
}

/// Returns a batch without a record for this offset. If a log ends with a gap, librdkafka never reaches its end.
pub(crate) fn placeholder(offset: Offset, time: TimestampMs) -> Batch {
    let marker = Batch::placeholder().marker().expect("a placeholder is a marker");
    Batch::of_marker(marker, time).stamp(offset, EPOCH).to_batch()
}

fn split_first<'a>(fetched: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_be_bytes(at(fetched.get(..field::LEADER_EPOCH)?, field::LENGTH));
    fetched.split_off(..field::LEADER_EPOCH + length as usize)
}

fn at<const N: usize>(raw: &[u8], position: usize) -> [u8; N] {
    *raw[position..].first_chunk().expect("the length of the header was checked")
}

/// A new checksum would hide damage for good.
fn check(raw: &[u8]) -> Result<(), RecordsError> {
    match raw.get(field::MAGIC).map(|magic| magic.cast_signed()) {
        Some(magic) if magic != 2 => Err(RecordsError::UnsupportedMagic { magic }),
        _ if raw.len() < BatchHeader::LEN => {
            Err(RecordsError::HeaderTruncated { available: raw.len(), needed: BatchHeader::LEN })
        }
        _ if raw.len() > BATCH_BYTES_MAX => {
            Err(RecordsError::BatchTooLarge { bytes: raw.len(), max: BATCH_BYTES_MAX })
        }
        _ => {
            let (stated, computed) =
                (u32::from_be_bytes(at(raw, field::CRC)), crc32c::crc32c(&raw[field::ATTRIBUTES..]));
            if stated == computed { Ok(()) } else { Err(RecordsError::ChecksumMismatch { stated, computed }) }
        }
    }
}

fn converted(raw: &[u8], from: Offset) -> Result<Vec<Batch>, RecordsError> {
    let mut bytes = BytesMut::from(raw);
    bytes[field::LEADER_EPOCH..field::MAGIC].copy_from_slice(&EPOCH.0.to_be_bytes());
    if raw[FLAGS] & DELETE_HORIZON != 0 {
        bytes[FLAGS] &= !DELETE_HORIZON;
        let checksum = crc32c::crc32c(&bytes[field::ATTRIBUTES..]);
        bytes[field::CRC..field::ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
    }
    let batch = split_compacted_batches(Bytes::from(bytes)).next().expect("the bytes are not empty")?;
    let batch = if batch.producer_id() == ProducerId::NONE { batch } else { batch.without_transaction() };
    if batch.base_offset() >= from
        && batch.base_offset().plus(batch.record_count().into()) == batch.next_offset()
    {
        return Ok(vec![batch]);
    }
    let unpacked = batch.unpack()?;
    let mut records = unpacked.records()?;
    records.retain(|record| record.offset >= from);
    unpacked.pack(&records, batch.compression())
}

#[cfg(test)]
mod tests {
    use highwater_records::BatchBuilder;

    use super::*;

    /// Three records from `base` on, as Kafka could have them.
    fn kafka_batch(base: i64, producer: i64, flags: u8, last_delta: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        (0..3).for_each(|_| builder.append(None, Some(b"x"), &[], TimestampMs(5)).unwrap());
        let mut raw = builder.build().unwrap().stamp(Offset(base), LeaderEpoch(9)).to_bytes().to_vec();
        raw[FLAGS] |= flags;
        raw[field::PRODUCER_ID..field::PRODUCER_EPOCH].copy_from_slice(&producer.to_be_bytes());
        raw[field::LAST_OFFSET_DELTA..field::BASE_TIMESTAMP].copy_from_slice(&last_delta.to_be_bytes());
        let checksum = crc32c::crc32c(&raw[field::ATTRIBUTES..]);
        raw[field::CRC..field::ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
        raw
    }

    #[test]
    fn only_committed_records_remain_and_no_batch_has_a_trimmed_edge() {
        let fetched = [
            kafka_batch(0, 7, TRANSACTIONAL, 2),
            kafka_batch(3, 8, TRANSACTIONAL, 2),
            kafka_batch(6, 8, TRANSACTIONAL | CONTROL, 2),
            kafka_batch(9, 8, TRANSACTIONAL | DELETE_HORIZON, 5),
            kafka_batch(15, -1, 0, 2)[..70].to_vec(),
        ];
        let aborted = vec![AbortedTransaction { producer_id: 8, first_offset: 3 }];
        let Committed { batches, next, epoch, checksum } =
            Committed::of(&fetched.concat(), aborted, Offset(1)).unwrap();
        assert_eq!((next, epoch), (Offset(15), 9));
        assert_eq!(checksum, Some(crc32c::crc32c(&fetched[3][field::ATTRIBUTES..])));
        assert_eq!(
            Vec::from_iter(batches.iter().map(|it| it.base_offset().0..it.next_offset().0)),
            [1..3, 9..12]
        );
        for batch in batches {
            assert_eq!(
                (batch.verify(), batch.producer_id(), batch.partition_leader_epoch()),
                (Ok(()), ProducerId::NONE, EPOCH)
            );
            assert!(batch.records().all(|record| record.unwrap().timestamp == TimestampMs(5)));
        }
    }

    #[test]
    fn damage_and_old_formats_name_their_offset() {
        for (position, value) in [(field::RECORDS, 0xff), (field::MAGIC, 1)] {
            let mut raw = kafka_batch(4, -1, 0, 2);
            raw[position] = value;
            assert_eq!(Committed::of(&raw, Vec::new(), Offset(4)).unwrap_err().0, Offset(4));
        }
    }
}
