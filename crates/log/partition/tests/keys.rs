//! Tests reads and writes by key against a model, while the index is built, merged, damaged and lost.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use highwater_harness::seeds;
use highwater_partition::{
    Condition, DeleteBefore, KeyQuery, KeyRecords, PartitionError, PendingAppend, WriterBatch,
};
use highwater_records::{Batch, BatchBuilder, Compression, murmur2};
use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::history::{Pass, PassPlan};
use highwater_storage::layout;
use highwater_types::{Offset, RaftGroupId, TopicConfig};
use tokio::time::{sleep, timeout};

use crate::over_raft::{ID, Node, START, soon};

/// The offsets of each key's records.
type Model = BTreeMap<u64, Vec<i64>>;

/// Long enough for a write to reach the queue, and far shorter than a slow sync.
const MOMENT: Duration = Duration::from_millis(10);

async fn start(disk: &SimDisk, is_first: bool, policy: &str) -> Node {
    let node = Node::start(disk, is_first).await;
    let settings =
        [("keyed", "true"), ("cleanup.policy", policy)].map(|(name, value)| (name.into(), value.into()));
    node.config.send_replace(Arc::new(TopicConfig::from_overrides(&settings.into()).unwrap()));
    node.partition.use_keys(1);
    node
}

fn key(number: u64) -> Bytes {
    format!("account-{number}").into()
}

fn batch(keys: &[u64], compression: Compression) -> Batch {
    let mut builder = BatchBuilder::new().compression(compression);
    keys.iter().for_each(|number| builder.append(Some(&key(*number)), Some(b"event"), &[], START).unwrap());
    builder.build().unwrap()
}

async fn write(node: &Node, model: &mut Model, keys: &[u64], compression: Compression) {
    let base = node.append(batch(keys, compression)).await.unwrap();
    keys.iter().zip(base.0..).for_each(|(key, offset)| model.entry(*key).or_default().push(offset));
}

async fn write_since(node: &Node, keys: &[u64], since: i64) -> Result<i64, PartitionError> {
    let condition = Some(Condition::KeysUnchangedSince(Offset(since)));
    let sent = WriterBatch {
        batch: batch(keys, Compression::None),
        condition,
        is_continuation: false,
        deadline: soon(),
    };
    let append = node.partition.new_append_of_writer(&sent, None)?;
    Ok(node.partition.append_if_unchanged(append, &sent, Offset(since)).await?.base_offset.0)
}

/// Lets a write of key 1 wait for a slow sync, and holds up the queue until then. Returns the append that does so.
async fn hold_up_queue(node: &Node, disk: &SimDisk) -> PendingAppend {
    disk.set_sync_delay(500..501);
    timeout(MOMENT, write_since(node, &[1], 0)).await.expect_err("the sync is slow");
    let condition = Some(Condition::EndsAt(Offset(100)));
    let sent = WriterBatch {
        batch: batch(&[2], Compression::None),
        condition,
        is_continuation: false,
        deadline: soon(),
    };
    let blocker = node.partition.new_append_of_writer(&sent, None).unwrap().wait_and_queue().await.unwrap();
    sleep(MOMENT).await;
    blocker
}

async fn read(node: &Node, number: u64, from: Option<Offset>, only_latest: bool) -> KeyRecords {
    let query = KeyQuery {
        key: key(number),
        from,
        only_latest,
        knows_value: false,
        records_max: 100,
        bytes_max: 1 << 20,
    };
    node.partition.read_key(&query).await.unwrap()
}

async fn offsets(node: &Node, number: u64, only_latest: bool) -> Vec<i64> {
    let (mut from, mut found) = (None, Vec::new());
    loop {
        let page = read(node, number, from, only_latest).await;
        assert!(page.records.len() <= 100 && page.records.iter().all(|record| record.key == Some(key(number))));
        found.extend(page.records.iter().map(|record| record.offset.0));
        if page.next_offset == page.end {
            return found;
        }
        from = Some(page.next_offset);
    }
}

/// Lets the indexer cover the whole log.
async fn index_all(node: &Node) {
    for _ in 0..2 {
        while node.partition.index_keys().await {}
        tokio::time::advance(Duration::from_secs(31)).await;
    }
    while node.partition.index_keys().await {}
    assert_eq!(node.partition.key_index_lag(), 0);
}

fn index_files(disk: &dyn Disk) -> Vec<PathBuf> {
    let folder = layout::group_directory(RaftGroupId::Partition(ID)).join("keys");
    disk.list(&folder).unwrap_or_default().iter().map(|name| folder.join(name)).collect()
}

fn index_bytes(node: &Node) -> u64 {
    let disk = node.partition.log().disk();
    index_files(disk).iter().map(|path| disk.open(path).unwrap().len().unwrap()).sum()
}

fn harm_index(disk: &dyn Disk, below: impl Fn(u64) -> u64) {
    let files = index_files(disk);
    let pick = || &files[below(files.len() as u64) as usize];
    if files.is_empty() {
        return;
    }
    let file = disk.open(pick()).unwrap();
    let at = below(file.len().unwrap().max(1));
    match below(4) {
        0 => disk.remove_file(pick()).unwrap(),
        1 => file.set_len(at).unwrap(),
        2 => file.write_all_at(&mut [IoSlice::new(&[0; 600])], at).unwrap(),
        // What was one file turns up under the name of another.
        _ => disk.rename(pick(), pick()).unwrap(),
    }
}

async fn compact(node: &Node) {
    let clean_below = node.partition.compact_now().await.unwrap();
    let plan = PassPlan {
        clean_below,
        remove_keys_below: Offset::ZERO,
        drop_tombstones_below: Offset::ZERO,
        merges_files: true,
        map_bytes_max: 1 << 20,
        hash_key: [7; 16],
    };
    let mut pass = Pass::begin(Arc::clone(node.partition.log()), plan).unwrap();
    while !pass.step().unwrap().is_last {}
}

async fn delete_below(node: &Node, offset: i64) {
    let before = DeleteBefore::Offset(Offset(offset));
    node.partition.delete_records(before, soon()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn no_answer_depends_on_what_has_become_of_the_index() {
    for seed in seeds(0..3) {
        println!("seed {seed}");
        let (disk, draws, mut model) = (SimDisk::new(seed), Cell::new(seed << 32), Model::new());
        let below = |count: u64| u64::from(murmur2(&draws.replace(draws.get() + 1).to_le_bytes())) % count;
        // One key fills several pages of a run, and most keys have a few records.
        let any_key = || if below(5) == 0 { 0 } else { below(2000) };
        let mut node = start(&disk, true, "delete").await;
        for step in 0..120 {
            let keys: Vec<_> = (0..=below([3, 900][step % 2])).map(|_| any_key()).collect();
            write(&node, &mut model, &keys, [Compression::None, Compression::Lz4][below(2) as usize]).await;
            match below(30) {
                0 => {
                    disk.crash();
                    node = start(&disk, false, "delete").await;
                }
                1 => {
                    let start = node.partition.log_start().0 + below(300) as i64;
                    let start = start.min(node.partition.last_stable_offset().offset().0);
                    delete_below(&node, start).await;
                    model.values_mut().for_each(|offsets| offsets.retain(|offset| *offset >= start));
                }
                2..=5 => harm_index(node.partition.log().disk(), below),
                6..=14 => index_all(&node).await,
                15..=20 => _ = node.partition.index_keys().await,
                _ => {}
            }
            let number = any_key();
            let expected = model.entry(number).or_default();
            assert_eq!(offsets(&node, number, false).await, *expected, "seed {seed}, step {step}");
            assert_eq!(offsets(&node, number, true).await.pop(), expected.last().copied(), "seed {seed}");
            if let Some(&last) = expected.last() {
                let refused = write_since(&node, &[5000, number], last).await;
                assert!(matches!(refused, Err(PartitionError::KeyChanged { .. })), "seed {seed}: {refused:?}");
            }
            let since = expected.last().map_or(0, |last| last + 1);
            expected.push(write_since(&node, &[number], since).await.unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_is_found_without_reading_other_batches_also_after_a_restart() {
    let (disk, mut model) = (SimDisk::new(1), Model::new());
    let mut node = start(&disk, true, "delete").await;
    for round in 0..70 {
        let keys: Vec<_> = (round * 100..round * 100 + 100).collect();
        write(&node, &mut model, &keys, Compression::None).await;
        index_all(&node).await;
    }
    assert!(index_files(node.partition.log().disk()).len() <= 16, "runs are merged");
    let batch_bytes = batch(&(6000..6100).collect::<Vec<_>>(), Compression::None).size_in_bytes();
    for is_restarted in [false, true] {
        if is_restarted {
            let files = node.partition.log().disk();
            index_files(files).iter().for_each(|path| files.open(path).unwrap().sync_data().unwrap());
            files.sync_dir(index_files(files)[0].parent().unwrap()).unwrap();
            disk.crash();
            node = start(&disk, false, "delete").await;
        }
        for only_latest in [false, true] {
            let found = read(&node, 6050, None, only_latest).await;
            assert_eq!((found.records.len(), found.examined_bytes), (1, batch_bytes));
            assert_eq!(read(&node, 9999, None, only_latest).await.examined_bytes, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_index_of_another_log_with_the_same_offsets_is_not_used() {
    let (first, second) = (SimDisk::new(1), SimDisk::new(2));
    let lost = start(&first, true, "delete").await;
    write(&lost, &mut Model::new(), &[1, 1], Compression::None).await;
    index_all(&lost).await;
    // As after a loss of the log's end, a later term writes other records to these offsets.
    drop(start(&second, true, "delete").await);
    second.crash();
    let node = start(&second, false, "delete").await;
    write(&node, &mut Model::new(), &[2, 2], Compression::None).await;
    let (from, to) = (lost.partition.log().disk(), node.partition.log().disk());
    let path = index_files(from).remove(0);
    let mut bytes = vec![0; index_bytes(&lost) as usize];
    from.open(&path).unwrap().read_exact_at(&mut bytes, 0).unwrap();
    to.create_dir_all(path.parent().unwrap()).unwrap();
    to.create(&path).unwrap().write_all_at(&mut [IoSlice::new(&bytes)], 0).unwrap();

    assert_eq!(offsets(&node, 2, false).await, [0, 1]);
    index_all(&node).await;
    assert_eq!(offsets(&node, 2, false).await, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn the_index_shrinks_with_a_compacted_log_and_keeps_the_latest_values() {
    let (disk, mut model) = (SimDisk::new(1), Model::new());
    let node = start(&disk, true, "compact").await;
    for _ in 0..3 {
        for _ in 0..10 {
            write(&node, &mut model, &(0..500).collect::<Vec<_>>(), Compression::None).await;
        }
        index_all(&node).await;
        assert!(index_bytes(&node) > 5000 * 12);
        compact(&node).await;
        for is_indexed in [false, true] {
            if is_indexed {
                index_all(&node).await;
            }
            for only_latest in [false, true] {
                assert_eq!(offsets(&node, 7, only_latest).await, [*model[&7].last().unwrap()]);
            }
        }
        assert!(index_bytes(&node) < 600 * 12);
    }
}

#[tokio::test(start_paused = true)]
async fn writers_of_different_keys_all_win_and_one_writer_of_each_key() {
    let node = start(&SimDisk::new(1), true, "delete").await;
    let keys: Vec<_> = (0..64).map(|writer| [writer % 16]).collect();
    let outcomes = join_all(keys.iter().map(|keys| write_since(&node, keys, 0))).await;
    assert_eq!(outcomes.iter().flatten().count(), 16);
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Ok(_) | Err(PartitionError::KeyChanged { .. }))));
    for number in 0..16 {
        assert_eq!(offsets(&node, number, false).await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_caller_goes_away_while_it_is_queued_keeps_its_condition() {
    let disk = SimDisk::new(1);
    let node = start(&disk, true, "delete").await;
    let blocker = hold_up_queue(&node, &disk).await;
    timeout(MOMENT, write_since(&node, &[1], 0)).await.expect_err("it waits in the queue");

    assert!(matches!(blocker.outcome().await, Err(PartitionError::OffsetMismatch { .. })));
    assert_eq!(write_since(&node, &[3], 0).await, Ok(1), "only the first write of key 1 has taken an offset");
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_caller_goes_away_while_it_is_queued_keeps_the_memory_by_which_it_has_grown() {
    let disk = SimDisk::new(1);
    let node = start(&disk, true, "delete").await;
    let settings = [("keyed", "true"), ("compression.type", "uncompressed"), ("max.message.bytes", "16777216")];
    let settings = settings.map(|(name, value)| (name.into(), value.into()));
    node.config.send_replace(Arc::new(TopicConfig::from_overrides(&settings.into()).unwrap()));
    let mut builder = BatchBuilder::new().compression(Compression::Zstd);
    let zeros = vec![0; 15 << 19];
    (0..2).for_each(|_| builder.append(Some(&key(1)), Some(&zeros), &[], START).unwrap());
    let condition = Some(Condition::KeysUnchangedSince(Offset::ZERO));
    let sent =
        WriterBatch { batch: builder.build().unwrap(), condition, is_continuation: false, deadline: soon() };
    let new_append = || node.partition.new_append_of_writer(&sent, None);
    // A process has room for eight such batches.
    let _others: Vec<_> = (0..7).map(|_| new_append().unwrap()).collect();

    let blocker = hold_up_queue(&node, &disk).await;
    let write = node.partition.append_if_unchanged(new_append().unwrap(), &sent, Offset::ZERO);
    timeout(MOMENT, write).await.expect_err("it waits in the queue");
    assert!(matches!(new_append().err(), Some(PartitionError::NoRoomToGrow { .. })));

    blocker.outcome().await.unwrap_err();
    assert!(new_append().is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_offset_outside_the_log_proves_nothing() {
    let node = start(&SimDisk::new(1), true, "delete").await;
    write(&node, &mut Model::new(), &[1, 1, 2], Compression::None).await;
    delete_below(&node, 2).await;
    assert!(matches!(write_since(&node, &[1], 1).await, Err(PartitionError::KeyChangeUnknown { .. })));
    assert!(matches!(write_since(&node, &[1], 4).await, Err(PartitionError::OffsetMismatch { .. })));
    assert_eq!(write_since(&node, &[1], 0).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_watcher_is_woken_by_its_key_and_by_no_other() {
    let node = start(&SimDisk::new(1), true, "delete").await;
    let watch = node.partition.watch_key(&key(1));
    let empty = read(&node, 1, None, false).await;
    for (number, wakes) in [(2, false), (1, true)] {
        write(&node, &mut Model::new(), &[number], Compression::None).await;
        assert_eq!(watch.changed_after(&empty).now_or_never().is_some(), wakes);
    }
}
