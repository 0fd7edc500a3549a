//! Writes objects, and reads them back from a bucket that damages them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_archive::{
    Archive, ArchiveError, BucketFaults, FormatError, Object, ObjectRecord, ObjectWriter, RestorePoint,
    SimBucket,
};
use highwater_records::{Batch, BatchBuilder, field};
use highwater_storage::disk::SimDisk;
use highwater_types::{ClusterId, Offset, PointNumber, RestorePointId, SystemRandom, TimestampMs};
use uuid::Uuid;

/// Stores an object whose record at each offset has that timestamp.
pub(crate) async fn stored(records: i64, value_bytes: usize) -> (Arc<SimBucket>, Arc<Archive>, ObjectRecord) {
    stored_with_sizes(records, &[value_bytes]).await
}

/// Like [`stored`], with values that have these sizes in turn.
pub(crate) async fn stored_with_sizes(
    records: i64,
    sizes: &[usize],
) -> (Arc<SimBucket>, Arc<Archive>, ObjectRecord) {
    stored_at(0..records, sizes).await
}

/// Like [`stored_with_sizes`], with only these offsets.
pub(crate) async fn stored_at(
    offsets: impl Iterator<Item = i64>,
    sizes: &[usize],
) -> (Arc<SimBucket>, Arc<Archive>, ObjectRecord) {
    let (bucket, cluster) = (SimBucket::new(Arc::new(SystemRandom)), ClusterId(Uuid::from_u128(1)));
    let archive = Archive::new(
        bucket.clone(),
        cluster,
        Arc::new(SimDisk::new(1)),
        Arc::new(SystemRandom),
        highwater_types::limits::NODE_BUCKET_CACHE_BYTES_MAX,
    );
    let mut writer = ObjectWriter::default();
    for (offset, &value_bytes) in offsets.zip(sizes.iter().cycle()) {
        let mut builder = BatchBuilder::new();
        builder.append(None, Some(&vec![7; value_bytes]), &[], TimestampMs(offset)).expect("it fits");
        let mut bytes =
            [&offset.to_be_bytes(), &builder.build().expect("it has a record").bytes()[8..]].concat();
        bytes[field::LEADER_EPOCH..field::MAGIC].fill(0);
        writer.append(Batch::parse(bytes.into()).expect("it is valid")).expect("it is intact");
    }
    let record = archive.upload(format!("{cluster}/object"), writer).await.expect("the bucket works");
    (bucket, archive, record.expect("it has batches"))
}

/// Returns how far a reader comes, and what stops it.
async fn read_all(archive: &Arc<Archive>, record: ObjectRecord) -> (i64, Option<ArchiveError>) {
    let mut next = Offset::ZERO;
    while next < record.next_offset() {
        match archive.read(std::slice::from_ref(&record), next, 1 << 20).await {
            Ok(read) => assert_eq!(std::mem::replace(&mut next, read.next_offset), read.base_offset),
            Err(error) => return (next.0, Some(error)),
        }
    }
    (next.0, None)
}

fn flipped(bytes: &Bytes, position: usize) -> Bytes {
    let mut bytes = bytes.to_vec();
    bytes[position] ^= 1;
    bytes.into()
}

#[tokio::test(start_paused = true)]
async fn any_flipped_bit_and_any_cut_is_noticed() {
    let (bucket, _, record) = stored(3, 10).await;
    let bytes = bucket.with_objects(|objects| objects[&record.key].clone());
    assert_eq!(Object::decode(bytes.clone()).unwrap().batches.len(), 3);
    for position in 0..bytes.len() {
        assert!(
            Object::decode(flipped(&bytes, position)).is_err()
                && Object::decode(bytes.slice(..position)).is_err(),
            "{position}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_stops_at_a_damaged_block_and_goes_on_once_the_object_is_back() {
    let (bucket, archive, record) = stored(100, 100_000).await;
    let intact = bucket
        .with_objects(|objects| objects.insert(record.key.clone(), flipped(&objects[&record.key], 6_050_000)))
        .unwrap();
    let (reached, error) = read_all(&archive, record.clone()).await;
    assert!(
        matches!((reached, &error), (60, Some(ArchiveError::Damaged { reason: FormatError::Block(_), .. }))),
        "{reached} {error:?}"
    );
    let find = async |time| {
        archive.offset_for_time(std::slice::from_ref(&record), TimestampMs(time), Offset::ZERO).await
    };
    assert_eq!((find(60).await.err(), find(61).await), (error, Ok(Some((Offset(61), TimestampMs(61))))));

    bucket.with_objects(|objects| objects.insert(record.key.clone(), intact));
    tokio::time::advance(Duration::from_secs(2)).await;
    assert_eq!(read_all(&archive, record).await, (100, None));
}

#[tokio::test(start_paused = true)]
async fn small_and_large_parts_do_not_overlap() {
    let (_, archive, record) = stored(400, 100_000).await;
    assert_eq!(read_all(&archive, record.clone()).await, (400, None));
    assert_eq!(archive.transfers().downloaded_bytes, record.file.size + u64::from(record.index_bytes));
}

#[tokio::test(start_paused = true)]
async fn more_readers_than_the_cache_holds_download_each_byte_about_once() {
    const READERS: u64 = 70;
    let (bucket, archive, record) = stored(50, 100_000).await;
    bucket.set_faults(BucketFaults { delay_max: Duration::from_millis(50), failure_percent: 0 });
    let readers = (0..READERS).map(|reader| {
        bucket.with_objects(|objects| objects.insert(reader.to_string(), objects[&record.key].clone()));
        read_all(&archive, ObjectRecord { key: reader.to_string(), ..record.clone() })
    });
    assert!(join_all(readers).await.iter().all(|read| *read == (50, None)));
    assert!(archive.transfers().downloaded_bytes < READERS * record.file.size * 11 / 10);
}

#[tokio::test(start_paused = true)]
async fn partitions_that_are_restored_from_two_points_download_each_once() {
    let (bucket, archive, _) = stored(1, 1).await;
    let (cluster, mut point_bytes) = (ClusterId(Uuid::from_u128(1)), 0);
    let ids = [1, 2].map(|number| RestorePointId {
        cluster,
        number: PointNumber(number),
        at: TimestampMs(1),
        nonce: 1,
        is_restorable: true,
    });
    for id in ids {
        let bytes = RestorePoint::new(id).encode_object();
        point_bytes += bytes.len() as u64;
        bucket.with_objects(|objects| objects.insert(id.to_string(), bytes));
    }
    let restore = async |id: RestorePointId| assert_eq!(archive.point(id).await.unwrap().id, id);
    join_all(ids.repeat(10).into_iter().map(restore)).await;
    assert_eq!(archive.transfers().downloaded_bytes, point_bytes);
}

#[tokio::test(start_paused = true)]
async fn a_download_on_a_slow_link_fails_only_when_it_stalls() {
    let (bucket, archive, record) = stored(10, 100_000).await;
    bucket.set_time_per_kib(Duration::from_secs(1));
    assert_eq!(archive.download(&record).await.unwrap().batches.len(), 10);
    assert_eq!(read_all(&archive, record.clone()).await, (10, None));

    let stall = async {
        tokio::time::sleep(Duration::from_secs(100)).await;
        bucket.set_time_per_kib(Duration::from_secs(3600));
        tokio::time::Instant::now()
    };
    let (outcome, stalled_at) = tokio::join!(archive.download(&record), stall);
    assert!(matches!(outcome, Err(ArchiveError::Unavailable { .. })));
    assert!((19..=22).contains(&stalled_at.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_has_lost_its_block_notices_damage_to_any_byte_of_its_next_batch() {
    let batch_bytes = stored(1, 10).await.2.file.size as usize;
    for position in batch_bytes..2 * batch_bytes {
        let (bucket, writer, record) = stored(3, 10).await;
        // Too little memory to keep a paused reader's block.
        let (disk, random) = (Arc::new(SimDisk::new(1)), Arc::new(SystemRandom));
        let archive = Archive::new(bucket.clone(), writer.cluster(), disk, random, 32 << 10);
        let read = async |from| archive.read(std::slice::from_ref(&record), Offset(from), 1).await;
        read(0).await.unwrap();
        // An idle part is first given up, and then dropped.
        for _ in 0..2 {
            tokio::time::advance(Duration::from_secs(3600)).await;
            archive.free_memory();
        }
        bucket.with_objects(|objects| {
            objects.insert(record.key.clone(), flipped(&objects[&record.key], position))
        });
        assert!(matches!(read(1).await, Err(ArchiveError::Damaged { .. })), "{position}");
    }
}
