//! Tests `compression.type`: which codec a batch is stored with, what it keeps, and the limits on its new size.

use highwater_records::{Compression, Header, Record};
use highwater_types::{ErrorCode, Marker, Offset, TransactionNumber};

use super::*;
use crate::{FirstSequence, WriterBatch, check_stored_size};

const CODECS: [(&str, Compression); 5] = [
    ("uncompressed", Compression::None),
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];

/// The memory for growth belongs to the process, and one test uses it up.
static ONE_AT_A_TIME: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Adds two records with this value. The second one has the earlier timestamp.
fn filled(mut builder: BatchBuilder, value: &[u8]) -> Batch {
    let headers = [Header::new("trace", Some(Bytes::from_static(b"7"))), Header::new("empty", None)];
    builder.append(Some(b"key"), Some(value), &headers, START).unwrap();
    builder.append(None, Some(value), &[], TimestampMs(START.0 - 5)).unwrap();
    builder.build().unwrap()
}

fn idempotent(codec: Compression) -> BatchBuilder {
    BatchBuilder::new().compression(codec).producer(ProducerId(1), ProducerEpoch(2), Sequence(0))
}

/// Returns bytes that no codec can shrink.
fn noise(bytes: usize) -> Bytes {
    let mut state = 1_u64;
    let next = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    (0..bytes).map(next).collect::<Vec<u8>>().into()
}

/// Returns text that higher levels shrink more.
fn orders() -> Vec<u8> {
    noise(2000).iter().flat_map(|id| format!("id={id}, state=paid; ").into_bytes()).collect()
}

fn records_of(batch: &Batch) -> Vec<Record> {
    batch.records().map(Result::unwrap).collect()
}

/// Returns the only batch in the log, after verifying it.
fn only_batch(scenario: &Scenario) -> Batch {
    let committed = scenario.replica.committed();
    assert_eq!(committed.len(), 1);
    let batch = Batch::parse(committed[0].to_bytes()).unwrap();
    batch.verify().and_then(|()| batch.verify_records()).unwrap();
    batch
}

#[tokio::test(start_paused = true)]
async fn a_batch_gets_the_topics_codec_keeps_all_else_and_is_stored_once() {
    let _alone = ONE_AT_A_TIME.lock().await;
    for sent_with in Compression::ALL {
        for (setting, codec) in CODECS.into_iter().chain([("producer", sent_with)]) {
            for value_bytes in [10, 100_000] {
                let scenario = Scenario::new(&[("compression.type", setting)]);
                let sent = filled(idempotent(sent_with), &vec![7; value_bytes]);
                scenario.append(sent.clone()).await.unwrap();
                assert!(scenario.append(sent.clone()).await.unwrap().is_duplicate);
                let stored = only_batch(&scenario);
                assert_eq!(stored.compression(), codec, "{sent_with} to {setting}");
                assert_eq!(records_of(&stored), records_of(&sent));
                let producer = (stored.producer_id(), stored.producer_epoch(), stored.base_sequence());
                assert_eq!(producer, (ProducerId(1), ProducerEpoch(2), Sequence(0)));
                assert_eq!(stored.header().crc == sent.header().crc, codec == sent_with);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_level_of_the_topics_codec_applies_unless_a_batch_already_has_that_codec() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let text = orders();
    let stored_bytes = async |codec: Compression, level: &str, sent_with: Compression| {
        let setting = format!("compression.{}.level", codec.name());
        let scenario = Scenario::new(&[("compression.type", codec.name()), (setting.as_str(), level)]);
        let sent = filled(idempotent(sent_with), &text);
        scenario.append(sent.clone()).await.unwrap();
        let stored = only_batch(&scenario);
        assert_eq!((stored.compression(), records_of(&stored)), (codec, records_of(&sent)));
        stored.size_in_bytes()
    };
    let plain = Compression::None;
    for (codec, fastest, default, smallest) in
        [(Compression::Gzip, "1", "-1", "9"), (Compression::Zstd, "-131072", "3", "22")]
    {
        assert!(
            stored_bytes(codec, smallest, plain).await < stored_bytes(codec, fastest, plain).await,
            "{codec}"
        );
        assert_eq!(stored_bytes(codec, "0", plain).await, stored_bytes(codec, default, plain).await, "{codec}");
        let sent_bytes = filled(idempotent(codec), &text).size_in_bytes();
        assert_eq!(stored_bytes(codec, fastest, codec).await, sent_bytes, "{codec}");
    }
}

/// If zstd is built without its match finders, it accepts a high level but compresses as at level 4.
#[tokio::test(start_paused = true)]
async fn a_high_level_of_zstd_saves_a_tenth_over_the_default() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let text = orders();
    let stored_bytes = async |level: &str| {
        let scenario = Scenario::new(&[("compression.type", "zstd"), ("compression.zstd.level", level)]);
        scenario.append(filled(idempotent(Compression::None), &text)).await.unwrap();
        only_batch(&scenario).size_in_bytes()
    };
    let (default, high) = (stored_bytes("3").await, stored_bytes("19").await);
    assert!(high < default / 10 * 9, "{high} bytes at level 19, and {default} at level 3");
}

#[tokio::test(start_paused = true)]
async fn a_transactional_batch_stays_in_its_transaction_and_its_marker_gets_no_codec() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let scenario = Scenario::new(&[("compression.type", "lz4")]);
    let (producer, epoch, number) = (ProducerId(1), ProducerEpoch(2), TransactionNumber(1));
    scenario.partition.admit(producer, epoch, number);
    scenario.append(filled(idempotent(Compression::Gzip).transactional(true), b"value")).await.unwrap();
    let marker = Marker { producer, epoch, number, is_commit: true };
    scenario.partition.write_marker(marker, in_a_minute()).await.unwrap();
    let committed = scenario.replica.committed();
    let stored: Vec<_> = committed
        .iter()
        .map(|batch| (batch.compression(), batch.is_transactional(), batch.is_control()))
        .collect();
    assert_eq!(stored, [(Compression::Lz4, true, false), (Compression::None, true, true)]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_must_fit_the_topics_limit_both_as_sent_and_as_stored() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let zstd = || BatchBuilder::new().compression(Compression::Zstd);
    let scenario = Scenario::new(&[("compression.type", "zstd"), ("max.message.bytes", "5000")]);
    let error = scenario.append(filled(BatchBuilder::new(), &[0; 5000])).await.unwrap_err();
    assert!(matches!(error, PartitionError::BatchTooLarge { max: 5000, .. }), "{error}");

    let scenario = Scenario::new(&[("compression.type", "uncompressed"), ("max.message.bytes", "5000")]);
    for value_bytes in [5000, 9 << 20] {
        let sent = filled(zstd(), &vec![0; value_bytes]);
        let error = scenario.append(sent.clone()).await.unwrap_err();
        assert!(matches!(error, PartitionError::StoredBatchTooLarge { max: 5000, .. }), "{error}");
        assert_eq!(error.code(), ErrorCode::MessageTooLarge);
        assert_eq!(check_stored_size(&sent, &scenario.partition.config()), Err(error));
    }
    assert!(scenario.replica.committed().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_grows_reserves_its_stored_size() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let scenario = Scenario::new(&[("compression.type", "uncompressed")]);
    scenario.replica.hold();
    let append = scenario.append_later(filled(idempotent(Compression::Zstd), &[0; 5000]));
    scenario.until_pending(1).await;
    let reserved = scenario.replica.reserved_bytes();
    scenario.replica.release();
    outcome_within(append).await.unwrap().unwrap();
    assert_eq!(reserved, only_batch(&scenario).size_in_bytes());
}

#[tokio::test(start_paused = true)]
async fn batches_that_grow_are_throttled_until_earlier_ones_have_their_outcome() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let scenario = Scenario::new(&[("compression.type", "uncompressed"), ("max.message.bytes", "16777216")]);
    let sent = filled(BatchBuilder::new().compression(Compression::Zstd), &vec![0; 15 << 19]);
    let new_append = || scenario.partition.new_append(sent.clone(), FirstSequence::Zero, in_a_minute(), None);
    let mut earlier: Vec<_> = (0..8).map(|_| new_append().unwrap()).collect();
    assert_eq!(new_append().err().map(|error| error.code()), Some(ErrorCode::Throttled));
    earlier.remove(0).wait_and_queue().await.unwrap().outcome().await.unwrap();
    assert!(new_append().is_ok());
}

#[tokio::test(start_paused = true)]
async fn plain_records_get_the_codec_and_fit_their_reservation_even_if_they_do_not_shrink() {
    for (setting, codec) in CODECS {
        for value_bytes in [1, 300_000] {
            let scenario = Scenario::new(&[("compression.type", setting)]);
            scenario.replica.hold();
            let record = NewRecord { value: Some(noise(value_bytes)), ..NewRecord::default() };
            let append = scenario.partition.enqueue_records(vec![record.clone()], in_a_minute()).await.unwrap();
            scenario.until_pending(1).await;
            let reserved = scenario.replica.reserved_bytes();
            scenario.replica.release();
            append.outcome().await.unwrap();
            let stored = only_batch(&scenario);
            assert_eq!((stored.compression(), &records_of(&stored)[0].value), (codec, &record.value));
            assert!(stored.size_in_bytes() <= reserved, "{setting}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn plain_records_are_never_merged_into_a_batch_that_the_codec_makes_too_large() {
    for value_bytes in 380..480 {
        let scenario = Scenario::new(&[("compression.type", "gzip"), ("max.message.bytes", "1000")]);
        let (values, mut appends) = (noise(2 * value_bytes), Vec::new());
        for value in [values.slice(..value_bytes), values.slice(value_bytes..)] {
            let records = vec![NewRecord { value: Some(value), ..NewRecord::default() }];
            appends.push(scenario.partition.enqueue_records(records, in_a_minute()).await.unwrap());
        }
        for append in appends {
            assert!(append.outcome().await.is_ok(), "with values of {value_bytes} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_writers_retry_is_told_from_a_reused_token_although_the_codec_differs() {
    let _alone = ONE_AT_A_TIME.lock().await;
    let scenario = Scenario::new(&[("compression.type", "zstd")]);
    let of_writer = |value: &[u8]| WriterBatch {
        is_continuation: false,
        batch: filled(idempotent(Compression::None), value),
        condition: None,
        deadline: in_a_minute(),
    };
    let (sent, other) = (of_writer(b"first"), of_writer(b"other"));
    for is_duplicate in [false, true] {
        let append =
            scenario.partition.new_append_of_writer(&sent, None).unwrap().wait_and_queue().await.unwrap();
        assert_eq!(append.outcome().await.unwrap().is_duplicate, is_duplicate);
    }
    assert_eq!(only_batch(&scenario).compression(), Compression::Zstd);
    assert_eq!(scenario.partition.confirm_retry(&sent, Offset(0)).await, Ok(()));
    let error = scenario.partition.confirm_retry(&other, Offset(0)).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::OutOfOrderSequence);
}
