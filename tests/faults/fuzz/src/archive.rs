//! Objects and restore points, as a bucket returns them.

use bytes::Bytes;
use highwater_archive::{Object, ObjectWriter, Pack, PartitionEntry, RestorePoint};
use highwater_records::Batch;
use highwater_types::{
    ClusterId, PartitionId, PartitionIndex, PointNumber, RestorePointId, TimestampMs, TopicId,
};

const TRAILER_LEN: usize = 24;

/// Decodes the input as it is, and with a corrected checksum, so that mutations reach the description.
pub fn bucket_object(data: &[u8]) {
    for bytes in [Some(data.to_vec()), with_checksum(data)].into_iter().flatten().map(Bytes::from) {
        if let Ok(object) = Object::decode(bytes.clone()) {
            assert!(object.batches.iter().map(Batch::size_in_bytes).sum::<usize>() <= bytes.len());
        }
        let _ = Pack::decode(bytes.clone());
        if let Ok(point) = RestorePoint::decode_object(bytes) {
            point.partitions.iter().for_each(|entry| drop(entry.restored_manifest()));
            assert_eq!(RestorePoint::decode_object(point.encode_object()), Ok(point));
        }
    }
}

/// Returns objects, and for each a restore point that lists it.
pub fn object_seeds() -> Vec<Vec<u8>> {
    let partition = PartitionId { topic: TopicId(uuid::Uuid::from_bytes([7; 16])), index: PartitionIndex(0) };
    let cluster = ClusterId(uuid::Uuid::from_bytes([1; 16]));
    let id = RestorePointId {
        cluster,
        number: PointNumber::FIRST,
        at: TimestampMs(0),
        nonce: 0,
        is_restorable: true,
    };
    let pair = |batch: Vec<u8>| {
        let mut writer = ObjectWriter::default();
        writer.append(Batch::parse(batch.into()).ok()?).ok()?;
        let (record, parts) = writer.finish("key".to_owned())?;
        let entry =
            PartitionEntry { end: record.next_offset(), tail: vec![record], ..PartitionEntry::new(partition) };
        Some([
            parts.concat(),
            RestorePoint { partitions: vec![entry], ..RestorePoint::new(id) }.encode_object().into(),
        ])
    };
    crate::records::batch_seeds().into_iter().filter_map(pair).flatten().collect()
}

fn with_checksum(data: &[u8]) -> Option<Vec<u8>> {
    let (before, trailer) = data.split_last_chunk::<TRAILER_LEN>()?;
    let length = usize::try_from(u64::from_le_bytes(*trailer.first_chunk()?)).ok()?;
    let crc = crc32c::crc32c(&before[before.len().checked_sub(length)?..]);
    Some([before, &trailer[..8], &crc.to_le_bytes(), &trailer[12..]].concat())
}
