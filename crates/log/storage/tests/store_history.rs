//! Tests passes and copies of a compacted log: what survives, also after a power cut at any operation, and what is erased.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use highwater_harness::seeds;
use highwater_records::{BatchBuilder, Compression, Record, split_compacted_batches};
use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_storage::history::{Cleanliness, HistoryChunk, HistoryCopy, HistoryError, Pass, PassPlan};
use highwater_storage::{
    Applied, Applier, Durability, Entry, NewPayload, Payload, RaftLog, RaftLogSnapshot, RestoreError, Store,
};
use highwater_types::{Offset, Term, TimestampMs};

use crate::support::*;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

struct Replica {
    disk: SimDisk,
    store: Arc<Store>,
    log: Arc<RaftLog>,
    /// Replicas with the same seed write the same records.
    random: Seeded,
    written: Vec<Record>,
}

impl Replica {
    fn new(seed: u64, disk_seed: u64) -> Self {
        Self::open(SimDisk::new(disk_seed), Seeded::new(seed), Vec::new())
    }

    fn open(disk: SimDisk, random: Seeded, written: Vec<Record>) -> Self {
        let store = open(disk.for_process(), &Seeded::new(1)).unwrap();
        let log = store.create_group(partition(1), group_options(Durability::Fsync, 4096)).unwrap();
        assert_eq!(log.quarantine(), None);
        log.install(Box::new(Chain::default())).unwrap();
        log.bounds().1.into_iter().for_each(|last| apply_to(&log, last.index.0).unwrap());
        Self { disk, store, log, random, written }
    }

    fn cut_power(self) -> Self {
        self.disk.crash();
        Self::open(self.disk, self.random, self.written)
    }

    fn end(&self) -> Offset {
        self.log.watermarks().high_watermark()
    }

    async fn commit(&self, payload: NewPayload) {
        let index = self.log.bounds().1.map_or(0, |last| last.index.0 + 1);
        append(&self.log, vec![new_entry(1 + index / 7, index, payload)]).await.unwrap();
        apply_to(&self.log, index).unwrap();
    }

    async fn write(&mut self, batches: u64) {
        for _ in 0..batches {
            let (random, base) = (&self.random, self.end());
            let mut builder =
                BatchBuilder::new().compression(Compression::ALL[random.below(9).saturating_sub(4) as usize]);
            for _ in 0..=random.below(8) {
                let (key, value) = ([random.below(120) as u8], format!("{:0150}", random.next()));
                let time = TimestampMs(random.below(10_000) as i64);
                builder
                    .append(
                        random.chance(97).then_some(&key),
                        random.chance(75).then_some(value.as_bytes()),
                        &[],
                        time,
                    )
                    .unwrap();
            }
            let batch = builder.build().unwrap();
            self.written.extend(
                batch.records().flatten().map(|record| Record { offset: base.plus(record.offset.0), ..record }),
            );
            self.commit(NewPayload::Proposed(batch)).await;
        }
    }

    fn plan(&self, drops_tombstones: bool) -> PassPlan {
        let (clean_below, drop_tombstones_below) =
            (self.end(), if drops_tombstones { self.end() } else { Offset::ZERO });
        PassPlan {
            clean_below,
            remove_keys_below: Offset::ZERO,
            drop_tombstones_below,
            merges_files: true,
            map_bytes_max: 1 << 20,
            hash_key: [7; 16],
        }
    }

    async fn compact(&self, plan: PassPlan) -> Outcome {
        while plan.is_due(&self.log) {
            let mut pass = Pass::begin(Arc::clone(&self.log), plan)?;
            loop {
                let step = pass.step()?;
                if step.replacing_bytes % 3 == 1 || step.is_last {
                    self.release().await?;
                }
                if step.is_last {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn release(&self) -> Outcome {
        self.store.checkpoint().await?;
        self.log.purge_point().map(|point| self.log.purge(point)).transpose()?;
        Ok(self.store.checkpoint().await?)
    }

    /// Returns whether the copy had to start over.
    fn fill(mut copy: HistoryCopy, source: &Self) -> Outcome<(HistoryCopy, bool)> {
        let mut is_whole = false;
        while !copy.missing().is_empty() {
            match copy.append(HistoryChunk::read(&source.log, copy.missing().start, 1500)?) {
                Err(HistoryError::Incompatible) if !is_whole => (copy, is_whole) = (copy.start_over(), true),
                other => other?,
            }
        }
        Ok((copy, is_whole))
    }

    async fn follow(&self, leader: &Self) -> Outcome<bool> {
        let snapshot = leader.log.current_snapshot().await.unwrap().bytes;
        assert!(self.log.install_snapshot(snapshot.clone()).await.is_err(), "the records come first");
        let end = RaftLogSnapshot::decode(&snapshot)?.next_offset;
        let (copy, is_whole) = Self::fill(HistoryCopy::up_to(&self.log, end, None), leader)?;
        let _staged = copy.stage()?;
        self.log.install_snapshot(snapshot).await?;
        Ok(is_whole)
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Outcome<Vec<Record>> {
        let batches =
            self.log.read_records(from, bytes_max)?.slices.into_iter().flat_map(split_compacted_batches);
        Ok(batches
            .flat_map(|batch| batch.unwrap().records())
            .map(Result::unwrap)
            .filter(|record| record.offset >= from)
            .collect())
    }

    fn records(&self) -> Outcome<Vec<Record>> {
        let (mut from, mut records) = (self.log.watermarks().log_start(), Vec::new());
        while from < self.end() {
            let read = self.read(from, 3000)?;
            from = read.last().expect("a reader reaches the end").offset.plus(1);
            records.extend(read);
        }
        Ok(records)
    }

    /// Returns the records that must remain after a complete pass.
    fn survivors(&self, plan: PassPlan) -> Vec<Record> {
        let below =
            self.written.iter().filter(|record| record.offset < plan.clean_below && record.key.is_some());
        let newest: BTreeMap<_, _> = below.map(|record| (&record.key, record.offset)).collect();
        let survives = |record: &&Record| {
            let is_due = record.value.is_none()
                && record.offset < plan.drop_tombstones_below
                && record.offset.plus(1) < self.end();
            newest.get(&record.key).is_none_or(|newest| *newest <= record.offset && !is_due)
        };
        self.written[self.log.watermarks().log_start().0 as usize..].iter().filter(survives).cloned().collect()
    }

    fn history_files(&self, extension: &str) -> Vec<String> {
        self.disk
            .files()
            .into_iter()
            .filter(|path| path.contains("/history/") && path.ends_with(extension))
            .collect()
    }
}

fn table(records: &[Record]) -> Vec<&Record> {
    let newest: BTreeMap<_, _> = records.iter().map(|record| (&record.key, record)).collect();
    newest.into_values().filter(|record| record.value.is_some()).collect()
}

#[test]
fn exactly_the_newest_records_survive_and_are_found_from_every_offset_time_and_epoch() {
    for seed in seeds(0..25) {
        in_runtime(async {
            let (mut replica, random, mut terms) = (Replica::new(seed, seed), Seeded::new(!seed), Vec::new());
            let mut plan = replica.plan(false);
            let between =
                |low: Offset, high: Offset| low.plus(random.below((high.0 - low.0 + 1) as u64) as i64);
            for _ in 0..6 {
                replica.write(1 + random.below(30)).await;
                terms.extend(
                    (terms.len() as i64..replica.end().0)
                        .map(|offset| replica.log.term_at(Offset(offset)).unwrap()),
                );
                if random.chance(20) {
                    let start = between(Offset::ZERO, replica.end()).0.to_le_bytes();
                    replica.commit(NewPayload::Ready(Payload::Control(start.to_vec().into()))).await;
                    replica.release().await.unwrap();
                }
                plan.clean_below =
                    if random.chance(40) { replica.end() } else { between(plan.clean_below, replica.end()) };
                plan.drop_tombstones_below = between(plan.drop_tombstones_below, plan.clean_below);
                (plan.merges_files, plan.map_bytes_max) =
                    (random.chance(70), [0, 400, 1 << 20, 1 << 20][random.below(4) as usize]);
                replica.compact(plan).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                replica = if random.chance(30) { replica.cut_power() } else { replica };
                assert_eq!(replica.records().unwrap(), replica.survivors(plan), "seed {seed}");
                assert!(replica.log.segments().unwrap().start_offset() >= plan.clean_below, "seed {seed}");
            }
            let (log, survivors) = (&replica.log, replica.survivors(plan));
            for from in (log.watermarks().log_start().0..replica.end().0).map(Offset) {
                let (mut rest, time) = (
                    survivors.iter().filter(|record| record.offset >= from),
                    TimestampMs(random.below(10_100) as i64),
                );
                assert_eq!(replica.read(from, 0).unwrap().first(), rest.clone().next(), "seed {seed}");
                let found = rest
                    .find(|record| record.timestamp >= time)
                    .map(|record| (record.offset, record.timestamp));
                assert_eq!(log.offset_for_time(time, from, replica.end()).unwrap(), found, "seed {seed}");
                let term: Term = terms[from.0 as usize];
                assert!(
                    log.end_offset_for_term(term).is_some_and(|(found, end)| found <= term && end > from),
                    "seed {seed}"
                );
            }
        });
    }
}

#[test]
fn a_power_cut_at_any_operation_of_a_pass_or_an_erasure_loses_nothing_and_leaves_no_file() {
    in_runtime(async {
        for operations in 0.. {
            let mut replica = Replica::new(3, operations);
            replica.write(15).await;
            replica.compact(replica.plan(false)).await.unwrap();
            replica.write(12).await;
            let plan = replica.plan(true);
            replica.disk.crash_after_ops(operations);
            let is_done = replica.compact(plan).await.is_ok()
                && replica.store.erase_journal().await.is_ok()
                && replica.release().await.is_ok();
            if !replica.disk.is_power_cut() {
                return assert!(is_done && operations > 100);
            }
            let replica = replica.cut_power();
            assert_eq!(table(&replica.records().unwrap()), table(&replica.written), "{operations} operations");
            replica.compact(plan).await.and(replica.release().await).unwrap();
            assert_eq!(replica.records().unwrap(), replica.survivors(plan), "{operations} operations");
            assert_eq!(
                replica.history_files("").len(),
                2 * replica.log.files().len(),
                "{operations} operations"
            );
        }
    });
}

#[test]
fn a_follower_keeps_its_history_unless_it_has_missed_tombstones_and_survives_a_power_cut_at_any_operation() {
    in_runtime(async {
        for drops_tombstones in [false, true] {
            let mut leader = Replica::new(5, 0);
            leader.write(40).await;
            leader.compact(leader.plan(drops_tombstones)).await.unwrap();
            for operations in 0.. {
                let mut follower = Replica::new(5, operations);
                follower.write(15).await;
                follower.compact(follower.plan(false)).await.unwrap();
                follower.disk.crash_after_ops(operations);
                let followed = follower.follow(&leader).await;
                let is_done = follower.release().await.is_ok() && !follower.disk.is_power_cut();
                let follower = follower.cut_power();
                assert!(
                    followed
                        .ok()
                        .is_none_or(|is_whole| is_whole == drops_tombstones && follower.end() == leader.end())
                );
                let expected = if follower.end() == leader.end() { &leader.written } else { &follower.written };
                assert_eq!(table(&follower.records().unwrap()), table(expected), "{operations} operations");
                if is_done {
                    assert_eq!(follower.end(), leader.end());
                    break;
                }
            }
        }
    });
}

#[test]
fn a_damaged_index_is_harmless_and_a_damaged_file_is_repaired_without_reviving_a_key() {
    in_runtime(async {
        for seed in 0..40 {
            let [mut replica, mut source] = [0, 1].map(|disk| Replica::new(seed, disk));
            replica.write(40).await;
            source.write(40).await;
            replica.compact(replica.plan(true)).await.unwrap();
            // Otherwise, the source still has the values whose tombstones the replica has dropped.
            if seed % 2 == 0 {
                source.compact(source.plan(false)).await.unwrap();
            }
            for extension in [".blocks", ".log"] {
                assert!(replica.records().is_ok() && replica.log.damaged().is_empty(), "seed {seed}");
                let path = replica.history_files(extension).remove(0);
                match replica.random.below(replica.disk.read_cached(&path).unwrap().len() as u64) {
                    position if position % 5 == 0 => replica.disk.remove_file(path.as_ref()).unwrap(),
                    position => replica.disk.flip_bit(&path, position, 1).unwrap(),
                }
            }
            assert!(replica.records().is_err(), "seed {seed}");
            let (copy, is_whole) =
                Replica::fill(HistoryCopy::of_damaged_file(&replica.log).unwrap(), &source).unwrap();
            copy.adopt().unwrap();
            assert_eq!(
                (table(&replica.records().unwrap()), is_whole),
                (table(&replica.written), seed % 2 == 1),
                "seed {seed}"
            );
        }
    });
}

#[test]
fn a_pass_on_a_full_disk_leaves_nothing_and_after_an_erasure_no_file_has_an_old_value() {
    in_runtime(async {
        let mut replica = Replica::new(9, 9);
        for _ in 0..3 {
            replica.write(120).await;
            replica.release().await.unwrap();
        }
        let plan = replica.plan(false);
        replica.disk.set_capacity(Some(replica.disk.owned_bytes() + (1 << 20)));
        assert!(replica.compact(plan).await.unwrap_err().to_string().contains("no space"));
        assert_eq!(
            (replica.history_files(""), table(&replica.records().unwrap())),
            (Vec::new(), table(&replica.written))
        );
        replica.disk.set_capacity(None);
        replica.compact(plan).await.unwrap();
        let survivors = replica.survivors(plan);
        let old = replica.written.iter().filter(|record| !survivors.contains(record));
        let old: std::collections::HashSet<&[u8]> =
            old.filter_map(|record| record.value.as_deref()?.get(130..)).collect();
        let has_old = |path: &String| {
            replica.disk.read_cached(path).unwrap().windows(20).any(|bytes| old.contains(bytes))
        };
        assert!(replica.disk.files().iter().any(|path| path.ends_with(".spare") && has_old(path)));
        replica.store.erase_journal().await.unwrap();
        assert!(!replica.store.is_journal_erased());
        replica.store.checkpoint().await.unwrap();
        assert!(replica.store.is_journal_erased());
        assert_eq!(replica.disk.files().into_iter().find(has_old), None);
    });
}

/// A state machine that lets the records from offset 2 on return.
struct Returning;

impl Applier for Returning {
    fn apply(&mut self, _: &Entry) -> Applied {
        Applied::default()
    }

    fn returnable_from(&self) -> Option<Offset> {
        Some(Offset(2))
    }

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[test]
fn returned_records_and_their_log_start_survive_a_power_cut_together_and_reach_a_new_replica() {
    in_runtime(async {
        let (mut source, replica) = (Replica::new(1, 1), Replica::new(1, 2));
        source.write(20).await;
        let (middle, end) = (Offset(10), source.end());
        let mut batches = Vec::new();
        let mut next = Offset::ZERO;
        while next < end {
            let read = source.log.read_records(next, 3000).unwrap();
            next = read.next_offset;
            batches.extend(read.slices.into_iter().flat_map(split_compacted_batches).map(Result::unwrap));
        }
        let prepend = |replica: &Replica, from: Offset, below: Offset| {
            replica.log.install(Box::new(Returning)).unwrap();
            replica.log.prepend(from..below, batches.clone(), Cleanliness::default(), Offset::ZERO)
        };
        replica.log.install_snapshot(source.log.applied_snapshot().unwrap().encode()).await.unwrap();
        prepend(&replica, middle, end).unwrap();
        assert!(matches!(prepend(&replica, middle, end), Err(HistoryError::Outdated)));
        assert_eq!(HistoryChunk::read(&replica.log, Offset::ZERO, 1).unwrap().lacks_below, middle);
        replica.store.checkpoint().await.unwrap();
        prepend(&replica, Offset::ZERO, middle).unwrap();

        let replica = replica.cut_power();
        assert_eq!(replica.records().unwrap(), source.written[10..]);
        prepend(&replica, Offset::ZERO, middle).unwrap();
        let follower = Replica::new(1, 3);
        follower.follow(&replica).await.unwrap();
        assert_eq!(follower.cut_power().records().unwrap(), source.written[2..]);
    });
}
