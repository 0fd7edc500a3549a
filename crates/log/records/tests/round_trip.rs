//! Tests that arbitrary records survive being written to a batch and read back.
#![allow(clippy::print_stdout)] // Clippy exempts tests, but not their helpers.

use bytes::Bytes;
use highwater_records::{
    Batch, BatchBuilder, BatchHeader, Compression, Header, Record, RecordsError, split_batches,
};
use highwater_types::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use crate::support::{read_fully, seeded};

fn some_bytes(len_max: usize) -> impl Strategy<Value = Bytes> {
    prop_oneof![vec(any::<u8>(), 0..40), (any::<u8>(), 0..len_max).prop_map(|(byte, len)| vec![byte; len]),]
        .prop_map(Bytes::from)
}

fn header() -> impl Strategy<Value = Header> {
    (some_bytes(70), option::of(some_bytes(200))).prop_map(|(key, value)| Header { key, value })
}

fn timestamp() -> impl Strategy<Value = TimestampMs> {
    // All valid timestamps except `i64::MAX`, whose difference from −1 overflows.
    prop_oneof![Just(-1), 0..1_i64 << 41, 0..i64::MAX].prop_map(TimestampMs)
}

fn record() -> impl Strategy<Value = Record> {
    (timestamp(), option::of(some_bytes(300)), option::of(some_bytes(70_000)), vec(header(), 0..4)).prop_map(
        |(timestamp, key, value, headers)| Record { offset: Offset::ZERO, timestamp, key, value, headers },
    )
}

/// Generates records with offsets starting at 0.
fn records() -> impl Strategy<Value = Vec<Record>> {
    vec(record(), 1..30).prop_map(|mut records| {
        for (record, offset) in records.iter_mut().zip(0..) {
            record.offset = Offset(offset);
        }
        records
    })
}

fn compression() -> impl Strategy<Value = Compression> {
    proptest::sample::select(Compression::ALL.to_vec())
}

fn build(compression: Compression, records: &[Record]) -> Batch {
    let mut builder = BatchBuilder::new().compression(compression);
    for record in records {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let hint = builder.size_hint_after(key, value, &record.headers, record.timestamp);
        builder.append(key, value, &record.headers, record.timestamp).unwrap();
        assert_eq!(builder.size_in_bytes(), hint, "the size hint is exact");
    }
    let uncompressed = builder.size_in_bytes();
    let batch = builder.build().unwrap();
    assert!(compression != Compression::None || batch.size_in_bytes() == uncompressed);
    batch
}

#[test]
fn records_survive_every_codec_unchanged() {
    TestRunner::new(seeded(300))
        .run(&(compression(), records()), |(compression, records)| {
            let batch = build(compression, &records);
            prop_assert_eq!(batch.compression(), compression);
            prop_assert_eq!(batch.header(), &BatchHeader::parse(batch.bytes()).unwrap());
            prop_assert_eq!(&batch.header().to_bytes()[..], &batch.bytes()[..BatchHeader::LEN]);
            let latest = records.iter().map(|record| record.timestamp).max();
            prop_assert_eq!(Some(batch.max_timestamp()), latest);
            batch.verify_from_producer().unwrap();
            prop_assert_eq!(read_fully(batch.into_bytes()).unwrap(), records);
            Ok(())
        })
        .unwrap();
}

#[test]
fn the_log_append_time_replaces_every_timestamp_and_nothing_else() {
    TestRunner::new(seeded(100))
        .run(&(compression(), records(), timestamp()), |(compression, records, time)| {
            let batch = build(compression, &records).with_log_append_time(time);
            prop_assert_eq!(batch.max_timestamp(), time);
            let expected: Vec<_> =
                records.into_iter().map(|record| Record { timestamp: time, ..record }).collect();
            prop_assert_eq!(read_fully(batch.into_bytes()).unwrap(), expected);
            Ok(())
        })
        .unwrap();
}

#[test]
fn consecutive_batches_are_split_into_the_original_ones() {
    TestRunner::new(seeded(100))
        .run(&vec((compression(), records()), 0..5), |batches| {
            let batches: Vec<_> =
                batches.iter().map(|(compression, records)| build(*compression, records)).collect();
            let bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
            let split: Result<Vec<_>, _> = split_batches(Bytes::from(bytes)).collect();
            prop_assert_eq!(split.unwrap(), batches);
            Ok(())
        })
        .unwrap();
}

#[test]
fn producer_fields_are_kept_if_they_are_consistent() {
    let with = |id, epoch, sequence, transactional| {
        let producer = (ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
        let mut builder =
            BatchBuilder::new().producer(producer.0, producer.1, producer.2).transactional(transactional);
        builder.append(None, Some(b"v"), &[], TimestampMs(0)).unwrap();
        builder.build()
    };
    let batch = with(7, 1, i32::MAX, true).unwrap();
    batch.verify_from_producer().unwrap();
    assert_eq!(batch.producer_id(), ProducerId(7));
    assert_eq!(batch.producer_epoch(), ProducerEpoch(1));
    assert_eq!(batch.base_sequence(), Sequence(i32::MAX));
    assert!(batch.is_transactional());
    with(-1, -1, -1, false).unwrap();
    with(7, -1, 0, false).unwrap_err();
    with(7, 0, -1, false).unwrap_err();
    with(-2, 0, 0, false).unwrap_err();
    with(-1, -1, -1, true).unwrap_err();
}

#[test]
fn uncompressed_records_are_slices_of_the_batch() {
    let value = vec![b'x'; 1000];
    let mut builder = BatchBuilder::new();
    builder.append(Some(b"k"), Some(&value), &[], TimestampMs(0)).unwrap();
    let batch = builder.build().unwrap();
    let record = batch.records().next().unwrap().unwrap();
    assert!(batch.bytes().as_ptr_range().contains(&record.value.unwrap().as_ptr()));
}

fn builder(compression: Compression, records: &[Record]) -> BatchBuilder {
    let mut builder = BatchBuilder::new().compression(compression);
    for record in records {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        builder.append(key, value, &record.headers, record.timestamp).unwrap();
    }
    builder
}

#[test]
fn a_split_builder_has_the_same_records_in_smaller_batches() {
    TestRunner::new(seeded(100))
        .run(&(compression(), records(), 0..3_000_usize), |(compression, records, bytes_max)| {
            let parts = builder(compression, &records).split(bytes_max);
            let mut again = Vec::new();
            for part in &parts {
                prop_assert!(part.size_in_bytes() <= bytes_max || part.record_count() == 1);
                let batch = part.build().unwrap();
                prop_assert_eq!(batch.compression(), compression);
                again.extend(batch.records().map(Result::unwrap));
            }
            for (record, offset) in again.iter_mut().zip(0..) {
                record.offset = Offset(offset);
            }
            prop_assert_eq!(again, records);
            Ok(())
        })
        .unwrap();
    assert!(BatchBuilder::new().split(1000).is_empty());
}

#[test]
fn a_batch_stays_uncompressed_if_compression_would_make_it_larger() {
    TestRunner::new(seeded(100))
        .run(&(compression(), records()), |(compression, records)| {
            let mut builder = builder(compression, &records);
            let batch = builder.build_smallest_as(ProducerId::NONE, ProducerEpoch(-1), Sequence::NONE).unwrap();
            prop_assert!(batch.size_in_bytes() <= builder.size_in_bytes());
            prop_assert!(batch.size_in_bytes() <= builder.build().unwrap().size_in_bytes());
            prop_assert_eq!(batch.records().map(Result::unwrap).collect::<Vec<_>>(), records);
            Ok(())
        })
        .unwrap();
}

#[test]
fn a_batch_that_shares_its_memory_with_the_builder_is_not_changed_by_later_ones() {
    for compression in Compression::ALL {
        let value = vec![b'x'; 1000];
        let mut builder = BatchBuilder::new().compression(compression);
        let append = |builder: &mut BatchBuilder, time| {
            builder.append(None, Some(&value), &[], TimestampMs(time)).unwrap();
        };
        append(&mut builder, 1);
        let first = builder.build_smallest_as(ProducerId(7), ProducerEpoch(0), Sequence(0)).unwrap();
        let again = builder.build_smallest_as(ProducerId(7), ProducerEpoch(1), Sequence(5)).unwrap();
        append(&mut builder, 2);
        let longer = builder.build_smallest_as(ProducerId(7), ProducerEpoch(2), Sequence(9)).unwrap();
        for (batch, epoch, sequence, count) in [(&first, 0, 0, 1), (&again, 1, 5, 1), (&longer, 2, 9, 2)] {
            assert_eq!(Batch::parse(batch.bytes().clone()).as_ref(), Ok(batch), "{compression:?}");
            batch.verify().and_then(|()| batch.verify_records()).unwrap();
            let identity = (batch.producer_epoch(), batch.base_sequence(), batch.record_count());
            assert_eq!(identity, (ProducerEpoch(epoch), Sequence(sequence), count), "{compression:?}");
        }
    }
    let nothing = BatchBuilder::new().build_smallest_as(ProducerId::NONE, ProducerEpoch(-1), Sequence::NONE);
    assert_eq!(nothing, Err(RecordsError::EmptyBatch));
}
