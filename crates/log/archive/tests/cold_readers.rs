//! Readers of every width and pace share one node. The clock is paused, and each request takes 100 ms.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use highwater_archive::{Archive, BucketFaults, Download, ObjectRecord, Read, SimBucket};
use highwater_storage::disk::SimDisk;
use highwater_types::{Offset, Random};
use tokio::time::{Instant, sleep};

use crate::objects::stored_at;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
const MINUTE: Duration = Duration::from_secs(60);

/// Makes the bucket choose its longest delay.
struct Slowest;

impl Random for Slowest {
    fn fill(&self, out: &mut [u8]) {
        out.fill(100);
    }

    fn next_u64(&self) -> u64 {
        100
    }
}

struct Node {
    bucket: Arc<SimBucket>,
    archive: Arc<Archive>,
    object: ObjectRecord,
    /// From one offset to the next.
    step: i64,
}

/// Fetches as a broker does for Kafka's consumers.
struct Reader {
    archive: Arc<Archive>,
    partitions: VecDeque<([ObjectRecord; 1], Offset)>,
    partition_bytes_max: usize,
    read_bytes: usize,
    step: i64,
}

impl Node {
    async fn new(cache_bytes: usize, object_bytes: usize) -> Self {
        Self::with_batches(cache_bytes, object_bytes, &[50_000]).await
    }

    async fn with_batches(cache_bytes: usize, object_bytes: usize, sizes: &[usize]) -> Self {
        Self::with_gaps(cache_bytes, object_bytes, sizes, 0).await
    }

    /// Leaves out `gap` offsets after each batch, as compaction does.
    async fn with_gaps(cache_bytes: usize, object_bytes: usize, sizes: &[usize], gap: usize) -> Self {
        let batches = object_bytes * sizes.len() / sizes.iter().sum::<usize>();
        let (source, writer, object) = stored_at((0..).step_by(gap + 1).take(batches), sizes).await;
        let (bucket, disk) = (SimBucket::new(Arc::new(Slowest)), Arc::new(SimDisk::new(1)));
        bucket.with_objects(|objects| source.with_objects(|stored| objects.append(stored)));
        bucket.set_faults(BucketFaults { delay_max: Duration::from_millis(50), failure_percent: 0 });
        let archive = Archive::new(bucket.clone(), writer.cluster(), disk, Arc::new(Slowest), cache_bytes);
        Self { bucket, archive, object, step: gap as i64 + 1 }
    }

    fn reader(&self, partitions: usize, partition_bytes_max: usize) -> Reader {
        let partitions = (0..partitions).map(|_| ([self.new_object()], Offset::ZERO)).collect();
        Reader {
            archive: Arc::clone(&self.archive),
            partitions,
            partition_bytes_max,
            read_bytes: 0,
            step: self.step,
        }
    }

    fn new_object(&self) -> ObjectRecord {
        self.bucket.with_objects(|objects| {
            let key = objects.len().to_string();
            objects.insert(key.clone(), objects[&self.object.key].clone());
            ObjectRecord { key, ..self.object.clone() }
        })
    }

    async fn assert_thrifty(&self, read_bytes: usize, case: &str) {
        // Downloads count when they end.
        sleep(MINUTE).await;
        let ratio = self.archive.transfers().downloaded_bytes as f64 / read_bytes as f64;
        assert!(ratio <= 1.3, "{case}: downloaded {ratio} times {read_bytes} bytes");
    }
}

impl Reader {
    /// Tries each partition once, until the response is full.
    fn poll(&mut self) {
        let full = self.read_bytes + 4 * MIB;
        for _ in 0..self.partitions.len() {
            let (objects, mut next) = self.partitions.pop_front().expect("it has been counted");
            if let Read::Done(read) = self.archive.try_read(&objects, next, self.partition_bytes_max) {
                let read = read.expect("the bucket works");
                assert_eq!(read.base_offset.0, (next.0 + self.step - 1) / self.step * self.step);
                next = read.next_offset;
                self.read_bytes += read.bytes;
            }
            if next.0 < objects[0].file.next {
                self.partitions.push_back((objects, next));
            }
            if self.read_bytes >= full {
                break;
            }
        }
    }

    async fn wait(&self) {
        let reads = self.partitions.iter().map(|(objects, next)| self.archive.try_read(objects, *next, 0));
        let downloads: Option<Vec<Download>> =
            reads.map(|read| if let Read::Waiting(download) = read { Some(download) } else { None }).collect();
        if let Some(downloads) = downloads {
            select_all(downloads.into_iter().map(|download| Box::pin(download.wait()))).await;
        }
    }

    /// Reads at least so many more bytes, with a pause after each response. Returns how long that took.
    async fn read(&mut self, bytes: usize, pause: Duration) -> Duration {
        let (began, goal) = (Instant::now(), self.read_bytes + bytes);
        while self.read_bytes < goal {
            let before = self.read_bytes;
            self.poll();
            match self.read_bytes == before {
                true => self.wait().await,
                false => {
                    sleep(pause).await;
                    self.archive.free_memory();
                }
            }
        }
        began.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stops_early_downloads_little_more_than_it_has_read() {
    for (partitions, bytes) in [(1, MIB), (1, 3 * MIB), (1, 10 * MIB), (64, 16 * MIB), (1000, 16 * MIB)] {
        let node = Node::new(224 * MIB, 16 * MIB).await;
        let mut reader = node.reader(partitions, MIB);
        reader.read(bytes, Duration::ZERO).await;
        node.assert_thrifty(reader.read_bytes, &format!("{partitions} partitions")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_and_wide_readers_do_not_download_twice_in_little_memory() {
    for (count, partitions, fetch_bytes) in [(1, 64, 64 * KIB), (1, 1000, MIB), (3, 64, MIB), (100, 1, MIB)] {
        for pause in [Duration::from_secs(5), 10 * MINUTE] {
            let node = Node::new(16 * MIB, 5 * MIB).await;
            let mut readers: Vec<_> = (0..count).map(|_| node.reader(partitions, fetch_bytes)).collect();
            join_all(readers.iter_mut().map(|reader| reader.read(32 * MIB / count, pause))).await;
            let case = format!("{count} readers of {partitions} partitions that pause for {pause:?}");
            node.assert_thrifty(readers.iter().map(|reader| reader.read_bytes).sum(), &case).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn fast_readers_that_pause_for_minutes_lose_little_to_each_other() {
    let node = Node::new(16 * MIB, 32 * MIB).await;
    let mut readers: Vec<_> = (0..4).map(|_| node.reader(1, MIB)).collect();
    for turn in 0..12 {
        readers[turn % 4].read(8 * MIB, Duration::ZERO).await;
        sleep(2 * MINUTE).await;
    }
    node.assert_thrifty(readers.iter().map(|reader| reader.read_bytes).sum(), "bursts").await;
}

#[tokio::test(start_paused = true)]
async fn a_wide_reader_does_not_hold_up_another_at_any_pace() {
    for partitions in [64, 1000] {
        for pause in [Duration::from_millis(20), Duration::from_secs(1), 10 * MINUTE] {
            let node = Node::new(16 * MIB, 5 * MIB).await;
            let (mut wide, mut other) = (node.reader(partitions, 64 * KIB), node.reader(1, MIB));
            wide.read(8 * MIB, pause).await;
            let wide = tokio::spawn(async move { wide.read(256 * MIB, pause).await });
            let first = other.read(1, Duration::ZERO).await;
            let more = other.read(MIB, Duration::ZERO).await;
            wide.abort();
            assert!(first.as_secs() < 1 && more.as_secs() < 3, "{partitions}, {pause:?}: {first:?}, {more:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_never_waits_gets_the_memory_of_readers_that_have_left() {
    let node = Node::new(MIB, MIB).await;
    for _ in 0..20 {
        node.reader(1, KIB).read(1, Duration::ZERO).await;
    }
    let mut reader = node.reader(1, MIB);
    for _ in 0..50 {
        reader.poll();
        sleep(Duration::from_millis(100)).await;
    }
    assert!(reader.read_bytes > 0);
}

#[tokio::test(start_paused = true)]
async fn a_fast_reader_outgrows_the_latency_of_the_bucket() {
    let node = Node::new(224 * MIB, 128 * MIB).await;
    let mut reader = node.reader(1, MIB);
    let first = reader.read(64 * MIB, Duration::ZERO).await;
    let second = reader.read(60 * MIB, Duration::ZERO).await;
    // With one request after the other, each would take six seconds.
    assert!(first.as_secs() < 4 && second.as_secs() < 1, "{first:?}, {second:?}");
}

#[tokio::test(start_paused = true)]
async fn five_hundred_slow_readers_with_small_fetches_do_not_download_twice_in_the_least_memory() {
    let node = Node::with_batches(16 * MIB, MIB, &[3000, 9000, 5000]).await;
    let mut readers: Vec<_> = (0..500).map(|_| node.reader(1, 24 * KIB)).collect();
    join_all(readers.iter_mut().map(|reader| reader.read(400 * KIB, MINUTE))).await;
    node.assert_thrifty(readers.iter().map(|reader| reader.read_bytes).sum(), "500 readers").await;
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_loses_its_block_in_each_pause_downloads_little_twice() {
    for sizes in [&[200_usize][..], &[10_000], &[500, 20_000, 3000, 100]] {
        let node = Node::with_batches(256 * KIB, 3 * MIB, sizes).await;
        let mut reader = node.reader(1, 16 * KIB);
        while reader.read_bytes < 2 * MIB {
            reader.read(1, 60 * MINUTE).await;
            sleep(60 * MINUTE).await;
            node.archive.free_memory();
        }
        node.assert_thrifty(reader.read_bytes, &format!("batches of {sizes:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn readers_of_a_compacted_topic_that_pause_for_hours_keep_their_blocks_beside_a_fast_reader() {
    let node = Node::with_gaps(16 * MIB, 5 * MIB, &[3000], 2).await;
    let mut readers: Vec<_> = (0..20).map(|_| node.reader(1, 8 * KIB)).collect();
    let mut slow_bytes = 0;
    while readers[0].read_bytes < 300 * KIB {
        let before = node.archive.transfers().downloaded_bytes;
        join_all(readers.iter_mut().map(|reader| reader.read(1, 60 * MINUTE))).await;
        slow_bytes += node.archive.transfers().downloaded_bytes - before;
        sleep(60 * MINUTE).await;
        node.archive.free_memory();
        node.reader(5, MIB).read(20 * MIB, Duration::ZERO).await;
        sleep(MINUTE).await;
    }
    let ratio = slow_bytes as f64 / readers.iter().map(|reader| reader.read_bytes).sum::<usize>() as f64;
    assert!(ratio <= 1.3, "{ratio}");
}

#[tokio::test(start_paused = true)]
async fn a_single_short_read_downloads_only_the_index_and_one_block() {
    let node = Node::with_batches(224 * MIB, 4 * MIB, &[900]).await;
    node.reader(1, KIB).read(1, MINUTE).await;
    let record_bytes = node.archive.transfers().downloaded_bytes - u64::from(node.object.index_bytes);
    assert!(record_bytes <= 65 * KIB as u64, "{record_bytes}");
}
