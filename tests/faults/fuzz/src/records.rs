//! Fuzz targets for `highwater-records`: record batches and compressed records.

use bytes::Bytes;
use highwater_records::{
    Attributes, Batch, BatchHeader, Compression, RecordsError, StampedBatch, field, split_batches,
    split_compacted_batches,
};
use highwater_types::{
    LeaderEpoch, Marker, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs, TransactionNumber,
};

/// Maximum number of decompressed bytes. Small, so that many inputs reach the limit and runs are short.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 10;

/// Parses headers, single batches, and sequences of batches, also as `kafka move` gets them.
pub fn batch_parse(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    highwater_kafka_mover::converts(data);
    let header = BatchHeader::parse(data);
    if let Ok(header) = header {
        assert_eq!(BatchHeader::peek_size(data), Ok(header.size_in_bytes));
        assert_eq!(header.to_bytes(), data[..BatchHeader::LEN], "a header encodes to the same bytes");
        assert!(header.next_offset() > header.last_offset());
    }
    let mut split_bytes = 0;
    for batch in split_batches(bytes.clone()) {
        let Ok(batch) = batch else { break };
        assert_eq!(batch.bytes()[..], data[split_bytes..][..batch.size_in_bytes()]);
        split_bytes += batch.size_in_bytes();
        let _ = batch.verify_from_producer();
        assert!(batch.marker().is_none() || batch.is_control());
        let stamped = batch.clone().stamp(Offset(7), LeaderEpoch(3));
        assert_eq!(
            stamped.to_batch().verify(),
            batch.verify(),
            "the checksum does not cover the stamped fields"
        );
        let (head, body) = stamped.parts();
        assert_eq!(StampedBatch::from_parts(*head, body.clone()).as_ref(), Ok(&stamped));
    }
    if let Ok(batch) = Batch::parse(bytes) {
        assert_eq!(split_bytes, data.len());
        assert_eq!(Ok(*batch.header()), header);
    }
}

/// Reads the records of batches without verifying the batch checksums.
pub fn batch_records(data: &[u8]) {
    split_compacted_batches(Bytes::copy_from_slice(data)).flatten().for_each(|batch| check_packing(&batch));
    for batch in split_batches(Bytes::copy_from_slice(data)) {
        let Ok(batch) = batch else { break };
        check_records(&batch);
    }
}

/// Whatever compaction accepts, it must be able to read again.
fn check_packing(batch: &Batch) {
    let Ok(unpacked) = batch.verify_records_within(DECOMPRESSED_BYTES_MAX).and_then(|()| batch.unpack()) else {
        return;
    };
    let kept: Vec<_> = unpacked.records().unwrap_or_default().into_iter().step_by(2).collect();
    let packed = unpacked.pack(&kept, batch.compression()).expect("the batch is small");
    let read = packed.into_iter().flat_map(|part| split_compacted_batches(part.into_bytes()));
    assert!(
        read.flat_map(|part| part.expect("it was just built").records())
            .eq(batch.records().step_by(2).take(kept.len()))
    );
}

/// Builds a batch with a valid header and reads its records. The first byte of the input selects the codec,
/// the second byte is the record count, and the rest is the compressed payload.
pub fn decompress(data: &[u8]) {
    let [codec, count, payload @ ..] = data else {
        return;
    };
    let compression = Compression::ALL[usize::from(*codec) % Compression::ALL.len()];
    let header = BatchHeader {
        gaps: 0,
        base_offset: Offset::ZERO,
        size_in_bytes: BatchHeader::LEN + payload.len(),
        partition_leader_epoch: LeaderEpoch(0),
        crc: 0,
        attributes: Attributes::new(compression, false),
        base_timestamp: TimestampMs(0),
        max_timestamp: TimestampMs(0),
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: Sequence::NONE,
        record_count: i32::from(*count),
    };
    if let Ok(batch) = Batch::parse(Bytes::from([&header.to_bytes()[..], payload].concat())) {
        check_records(&batch);
    }
}

/// Checks that `verify_records_within` and the record iterator accept the same batches. Batches with a wrong
/// maximum timestamp are an exception, because the iterator does not check it.
fn check_records(batch: &Batch) {
    let verified = batch.verify_records_within(DECOMPRESSED_BYTES_MAX);
    let mut records = Vec::new();
    let mut failed = None;
    for record in batch.records_within(DECOMPRESSED_BYTES_MAX) {
        match record {
            Ok(record) => records.push(record),
            Err(error) => failed = Some(error),
        }
    }
    match (&verified, &failed) {
        (Ok(()) | Err(RecordsError::MaxTimestampMismatch { .. }), None) => {
            assert_eq!(i32::try_from(records.len()), Ok(batch.record_count()));
        }
        (Err(_), Some(_)) => {}
        _ => panic!("verification returned {verified:?}, the iterator {failed:?}"),
    }
}

/// Returns batches written by Kafka's client, covering every codec. Skips large batches, because they slow
/// down the fuzzer.
pub fn batch_seeds() -> Vec<Vec<u8>> {
    const SEED_BYTES_MAX: usize = 4000;
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../crates/log/records/tests/golden");
    let mut paths: Vec<_> = std::fs::read_dir(golden)
        .expect("the golden batches are part of the checkout")
        .map(|entry| entry.expect("the directory is readable").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "bin"))
        .collect();
    paths.sort();
    let read = |path| std::fs::read(path).expect("a golden batch is readable");
    let marker = Marker {
        producer: ProducerId(1),
        epoch: ProducerEpoch(2),
        number: TransactionNumber(3),
        is_commit: true,
    };
    paths
        .into_iter()
        .map(read)
        .filter(|batch| batch.len() <= SEED_BYTES_MAX)
        .chain([Batch::of_marker(marker, TimestampMs(4)).bytes().to_vec()])
        .collect()
}

/// Returns the payloads of [`batch_seeds`] as inputs for [`decompress`].
pub fn decompress_seeds() -> Vec<Vec<u8>> {
    let batches = batch_seeds().into_iter().filter_map(|bytes| Batch::parse(Bytes::from(bytes)).ok());
    batches
        .map(|batch| {
            let count = u8::try_from(batch.record_count()).unwrap_or(u8::MAX);
            [&[batch.compression() as u8, count], &batch.bytes()[field::RECORDS..]].concat()
        })
        .collect()
}
