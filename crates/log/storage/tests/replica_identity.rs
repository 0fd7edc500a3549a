//! Tests that a store preserves a replica's incarnation across crashes, and detects whether the replica might
//! be missing acknowledged entries (R20).

use std::path::Path;
use std::sync::Arc;

use highwater_storage::disk::{Disk as _, SimDisk};
use highwater_storage::inspect::inspect;
use highwater_storage::{Durability, NewPayload, RaftLog, Store, StoreOptions, layout};
use highwater_types::Incarnation;
use tokio::sync::oneshot;

use crate::support::*;

const SEGMENT_BYTES: u64 = 16 << 10;

fn start(disk: &SimDisk, power_lost: bool) -> Arc<Store> {
    let options = StoreOptions { power_lost, ..options(small_journal()).0 };
    let store = Store::open(Arc::new(disk.for_process()), &options, &Seeded::new(1)).unwrap();
    for id in store.groups() {
        store.group(id).unwrap().install(Box::new(Chain::default())).unwrap();
    }
    store
}

/// Creates a replica that has voted and contains one record batch.
async fn voter(store: &Store, number: u32, durability: Durability) -> Arc<RaftLog> {
    let log = store.create_group(partition(number), group_options(durability, SEGMENT_BYTES)).unwrap();
    log.install(Box::new(Chain::default())).unwrap();
    save_vote(&log, 1).await.unwrap();
    let payload = NewPayload::Proposed(batch(&Seeded::new(2), 100));
    append(&log, vec![new_entry(1, 0, payload)]).await.unwrap();
    log
}

async fn set_incarnation(log: &Arc<RaftLog>, incarnation: u64) {
    let (sender, receiver) = oneshot::channel();
    log.set_incarnation(Incarnation(incarnation), move |result| drop(sender.send(result)));
    receiver.await.unwrap().unwrap();
}

fn may_lack_acked_entries(store: &Store, number: u32) -> bool {
    store.group(partition(number)).unwrap().may_lack_acked_entries()
}

#[test]
fn after_a_power_cut_only_voters_with_unsynced_batches_may_lack_entries_and_a_crash_does_not_clear_it() {
    in_runtime(async {
        let disk = SimDisk::new(1);
        let store = start(&disk, false);
        voter(&store, 1, Durability::Memory).await;
        voter(&store, 2, Durability::Fsync).await;
        let silent =
            store.create_group(partition(3), group_options(Durability::Memory, SEGMENT_BYTES)).unwrap();
        silent.install(Box::new(Chain::default())).unwrap();
        store.checkpoint().await.unwrap();
        drop((silent, store));

        let store = start(&disk, false);
        assert!(!may_lack_acked_entries(&store, 1), "a crash of the process loses nothing");
        drop(store);
        disk.crash();
        let store = start(&disk, true);
        assert_eq!([1, 2, 3].map(|number| may_lack_acked_entries(&store, number)), [true, false, false]);
        drop(store);
        // This start is not told about the power loss, so the flag must come from the checkpoint that the
        // previous start wrote.
        disk.crash();
        assert!(may_lack_acked_entries(&start(&disk, false), 1));
    });
}

#[test]
fn a_change_to_durability_memory_is_durable_before_the_first_unsynced_batch_is_acked() {
    in_runtime(async {
        let disk = SimDisk::new(1);
        let store = start(&disk, false);
        let log = voter(&store, 1, Durability::Fsync).await;
        store.checkpoint().await.unwrap();
        log.set_options(group_options(Durability::Memory, SEGMENT_BYTES));
        let payload = NewPayload::Proposed(batch(&Seeded::new(3), 100));
        append(&log, vec![new_entry(1, 1, payload)]).await.unwrap();
        drop((log, store));
        disk.crash();
        assert!(may_lack_acked_entries(&start(&disk, true), 1));
    });
}

#[test]
fn a_new_incarnation_survives_every_crash_and_keeps_the_log() {
    in_runtime(async {
        let disk = SimDisk::new(1);
        let store = start(&disk, false);
        let log = voter(&store, 1, Durability::Memory).await;
        assert_eq!(log.incarnation(), None);
        // Setting the incarnation also makes the earlier appends durable.
        set_incarnation(&log, 77).await;
        drop((log, store));
        for _ in 0..2 {
            disk.crash();
            let store = start(&disk, false);
            let log = store.group(partition(1)).unwrap();
            assert_eq!((log.incarnation(), log.may_lack_acked_entries()), (Some(Incarnation(77)), false));
            assert_eq!(log.bounds().1, Some(id(1, 0)));
            store.checkpoint().await.unwrap();
        }
    });
}

#[test]
fn a_replica_that_was_reset_is_empty_and_has_its_new_incarnation_after_a_crash() {
    in_runtime(async {
        let disk = SimDisk::new(1);
        let store = start(&disk, false);
        let log = voter(&store, 1, Durability::Fsync).await;
        apply_to(&log, 0).unwrap();
        store.checkpoint().await.unwrap();
        drop(log);
        let options = group_options(Durability::Fsync, SEGMENT_BYTES);
        let reset = store.reset_group(partition(1), options, Incarnation(5)).await.unwrap();
        assert_eq!((reset.bounds(), reset.vote()), ((None, None), None));
        drop((reset, store));
        // A bare store has no identity, and the inspection refuses a directory without such a file.
        disk.for_process().create(Path::new(layout::IDENTITY)).unwrap();
        let inspection = inspect(&(Arc::new(disk.for_process()) as _), Path::new("data")).unwrap();
        let missed = inspection.findings.iter().find(|finding| finding.contains(layout::TOPICS));
        assert_eq!(missed, None, "the checkpoint lists files that are rightly gone");
        for _ in 0..2 {
            disk.crash();
            let store = start(&disk, false);
            let log = store.group(partition(1)).unwrap();
            assert_eq!((log.incarnation(), log.bounds()), (Some(Incarnation(5)), (None, None)));
            assert_eq!((log.vote(), log.quarantine()), (None, None));
            store.checkpoint().await.unwrap();
        }
    });
}
