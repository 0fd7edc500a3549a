//! Tests a store under a lasting load: what its checkpoints cost, and what happens when they fall behind.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::journal::JournalOptions;
use highwater_storage::raft_log::ReserveError;
use highwater_storage::{Durability, NewPayload, Payload, RaftLog, Store, checkpoint, layout};
use highwater_types::random::split_mix;

use crate::support::*;

/// Large enough for a direct write.
const BATCH_BYTES: usize = 3000;

struct Node {
    disk: SimDisk,
    random: Seeded,
    store: Arc<Store>,
    log: Arc<RaftLog>,
}

impl Node {
    fn new(seed: u64) -> Self {
        Self::with_journal(seed, small_journal())
    }

    fn with_journal(seed: u64, journal: JournalOptions) -> Self {
        let (disk, random) = (SimDisk::new(seed), Seeded::new(seed));
        let store = Store::open(Arc::new(disk.for_process()), &options(journal).0, &random).unwrap();
        store.allow_direct_writes();
        let log = store.create_group(partition(1), group_options(Durability::Fsync, 64 << 20)).unwrap();
        log.install(Box::new(Chain::default())).unwrap();
        drop(log.reserve(1).unwrap());
        Self { disk, random, store, log }
    }

    async fn commit(&self, payload: NewPayload) {
        let index = self.log.bounds().1.map_or(0, |last| last.index.0 + 1);
        append(&self.log, vec![new_entry(1, index, payload)]).await.unwrap();
        apply_to(&self.log, index).unwrap();
    }

    /// Returns the number of batches.
    async fn write_until(&self, is_enough: impl Fn(&Self) -> bool) -> usize {
        for batches in 0..2000 {
            if is_enough(self) {
                return batches;
            }
            self.commit(NewPayload::Proposed(batch(&self.random, BATCH_BYTES))).await;
        }
        panic!("the store takes batches without end");
    }

    fn is_busy(&self) -> bool {
        matches!(self.log.reserve(BATCH_BYTES), Err(ReserveError::Busy))
    }

    fn is_checkpoint_due(&self) -> bool {
        pin!(self.store.checkpoint_due()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Each checkpoint contains this command.
    async fn add_idle_state(&self) {
        self.commit(NewPayload::Ready(Payload::Control(b"idle ".repeat(2000).into()))).await;
    }

    /// Like [`Node::add_idle_state`], with as many bytes that a checkpoint cannot compress.
    async fn add_random_idle_state(&self, mut seed: u64) {
        let state: Vec<u8> = (0..1250).flat_map(|_| split_mix(&mut seed).to_le_bytes()).collect();
        self.commit(NewPayload::Ready(Payload::Control(state.into()))).await;
    }

    fn has_extra_reserve(&self) -> bool {
        self.disk.exists(Path::new(layout::EXTRA_RESERVE)).unwrap()
    }

    fn assert_survives_a_power_cut(&self, before: &Seen, what: &str) {
        self.disk.crash();
        let store = open(self.disk.for_process(), &self.random).unwrap();
        assert!(look(&store.group(partition(1)).unwrap()).entries == before.entries, "{what}");
    }
}

#[tokio::test]
async fn a_late_checkpoint_makes_producers_wait_instead_of_writing_twice_and_the_next_may_be_later() {
    let node = Node::new(1);
    let first = node.write_until(Node::is_busy).await;
    assert!(node.store.metrics().direct_bytes > (first * BATCH_BYTES) as u64);
    assert!(node.disk.list(Path::new(layout::JOURNAL)).unwrap().len() <= 2, "direct writes use up no files");
    node.store.checkpoint().await.unwrap();
    let second = node.write_until(Node::is_busy).await;
    assert!(second > 2 * first && node.has_extra_reserve(), "{second} batches after {first}");
    node.assert_survives_a_power_cut(&look(&node.log), "a long backlog");
    assert!(!node.has_extra_reserve(), "the start needs that space");
}

#[tokio::test]
async fn a_disk_that_runs_short_gets_the_extra_reserve_back() {
    let node = Node::new(1);
    node.write_until(Node::is_busy).await;
    node.store.checkpoint().await.unwrap();
    assert!(node.has_extra_reserve());
    node.disk.set_capacity(Some(1 << 30));
    let used = (1 << 30) - node.disk.free_bytes().unwrap();
    node.disk.set_capacity(Some(used + small_journal().file_bytes));
    node.store.checkpoint().await.unwrap();
    assert!(!node.has_extra_reserve());
}

#[tokio::test]
async fn checkpoints_with_much_idle_state_are_rarer() {
    let node = Node::new(1);
    let usual = node.write_until(Node::is_checkpoint_due).await;
    node.add_random_idle_state(1).await;
    node.store.checkpoint().await.unwrap();
    let spaced = node.write_until(Node::is_checkpoint_due).await;
    assert!(spaced > 4 * usual && !node.is_busy(), "{spaced} batches instead of {usual}");
}

#[tokio::test]
async fn a_large_checkpoint_is_compressed_and_each_damaged_byte_is_noticed() {
    let node = Node::new(1);
    let (folder, size) =
        (Path::new(layout::CHECKPOINT), || node.disk.read_cached("checkpoint/a").unwrap().len());
    node.add_idle_state().await;
    node.store.checkpoint().await.unwrap();
    assert!(size() < 1000);
    let whole = checkpoint::read(&node.disk, folder).unwrap();
    for position in 0..size() as u64 {
        node.disk.flip_bit("checkpoint/a", position, 0).unwrap();
        assert_eq!(checkpoint::findings(&node.disk, folder).unwrap().len(), 1, "byte {position}");
        assert_eq!(checkpoint::read(&node.disk, folder).unwrap(), whole, "byte {position}");
        node.disk.flip_bit("checkpoint/a", position, 0).unwrap();
    }
}

#[tokio::test]
async fn a_power_cut_at_any_operation_of_a_late_checkpoint_or_of_a_start_in_its_place_loses_nothing() {
    for is_start in [false, true] {
        for operations in 0.. {
            let node = Node::new(operations);
            node.add_idle_state().await;
            node.write_until(Node::is_checkpoint_due).await;
            let before = look(&node.log);
            if is_start {
                node.disk.kill();
            }
            node.disk.crash_after_ops(operations);
            match is_start {
                true => drop(open(node.disk.for_process(), &node.random)),
                false => drop(node.store.checkpoint().await),
            }
            if !node.disk.is_power_cut() {
                break;
            }
            node.assert_survives_a_power_cut(
                &before,
                &format!("seed and operation {operations}, start: {is_start}"),
            );
        }
    }
}

#[tokio::test]
async fn a_log_whose_start_follows_its_end_keeps_few_commands() {
    let node = Node::new(1);
    for round in 0..3000 {
        let start = node.log.watermarks().high_watermark();
        node.commit(NewPayload::Proposed(batch(&node.random, 10))).await;
        node.commit(NewPayload::Ready(Payload::Control(start.0.to_le_bytes().to_vec().into()))).await;
        if round % 100 == 0 {
            node.log.roll_for_purge().unwrap();
            node.store.checkpoint().await.unwrap();
            node.log.purge_point().into_iter().for_each(|point| node.log.purge(point).unwrap());
            let kept = look(&node.log).entries.len() / 2;
            assert!(kept < 500, "{kept} commands after {round} moves");
        }
    }
}

#[tokio::test]
async fn an_erasure_after_direct_writes_fills_no_file_with_zeros() {
    let journal = JournalOptions { file_bytes: 16 << 20, ..JournalOptions::default() };
    let node = Node::with_journal(1, journal);
    node.commit(NewPayload::Proposed(batch(&node.random, 500_000))).await;
    for _ in 0..2 {
        let before = node.disk.op_count();
        node.store.erase_journal().await.unwrap();
        let operations = node.disk.op_count() - before;
        assert!(operations < 50, "{operations} operations");
        node.store.checkpoint().await.unwrap();
        assert!(node.store.is_journal_erased());
        node.commit(NewPayload::Proposed(batch(&node.random, 10))).await;
    }
    node.assert_survives_a_power_cut(&look(&node.log), "a file that was only allocated");
}

#[tokio::test(start_paused = true)]
async fn after_a_large_checkpoint_an_optional_one_waits() {
    let node = Node::with_journal(1, JournalOptions { bytes_max: 64 << 20, ..small_journal() });
    node.store.checkpoint().await.unwrap();
    assert!(node.store.is_checkpoint_affordable().await);
    for seed in 0..100 {
        node.add_random_idle_state(seed).await;
    }
    node.store.checkpoint().await.unwrap();
    assert!(!node.store.is_checkpoint_affordable().await);
    tokio::time::advance(std::time::Duration::from_secs(60)).await;
    assert!(node.store.is_checkpoint_affordable().await);
}
