//! Tests the store on a real disk: many threads append during checkpoints and group removals, and a process
//! is killed with SIGKILL.
#![allow(clippy::print_stdout, reason = "a test says what it saw")]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use highwater_records::Batch;
use highwater_storage::disk::{RealDisk, blocking_in_place};
use highwater_storage::{Durability, NewPayload, RaftLog, Store};
use highwater_types::RaftIndex;

use crate::support::*;

const THREADS: u32 = 8;
const GROUPS_PER_THREAD: u32 = 2;
const APPENDS: u64 = 120;
/// Environment variable with the path of the child process's data directory.
const CHILD_DIRECTORY: &str = "HIGHWATER_CHILD_DIRECTORY";

fn open_real(directory: &Path) -> Arc<Store> {
    let store = open(RealDisk::new(directory.to_path_buf()), &Seeded::new(1)).unwrap();
    store.allow_direct_writes();
    store
}

/// Returns the record batch for entry `index` of a group. It is the same in every process.
fn known_batch(group: u32, index: u64) -> Batch {
    let random = Seeded::new(u64::from(group) << 32 | index);
    let bytes = 30 + random.below(4000) as usize;
    batch(&random, bytes)
}

fn append_one(log: &Arc<RaftLog>, group: u32, index: u64) -> Result<(), String> {
    let (sender, receiver) = mpsc::channel();
    let entry = new_entry(1, index, NewPayload::Proposed(known_batch(group, index)));
    log.append(vec![entry], move |result| drop(sender.send(result))).map_err(|error| error.to_string())?;
    receiver.recv().map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

fn check(store: &Store, group: u32, at_least: u64) {
    let log = store.group(partition(group)).unwrap();
    let length = log.bounds().1.map_or(0, |last| last.index.0 + 1);
    assert!(length >= at_least, "group {group}: {length} of {at_least} acked entries");
    for index in 0..length {
        let entry = log.entry(RaftIndex(index)).unwrap();
        let found: Bytes = payload_bytes(&entry.payload);
        // Skip the kind of the entry and the first 16 bytes of the batch, because the log overwrites these 16
        // bytes.
        assert_eq!(found[17..], known_batch(group, index).bytes()[16..], "group {group}, entry {index}");
    }
}

fn work(store: &Store, thread: u32) {
    let groups: Vec<u32> = (0..GROUPS_PER_THREAD).map(|number| thread * GROUPS_PER_THREAD + number).collect();
    for group in &groups {
        let durability = if group % 4 == 3 { Durability::Memory } else { Durability::Fsync };
        let log = store.create_group(partition(*group), group_options(durability, 64 << 10)).unwrap();
        log.install(Box::new(Chain::default())).unwrap();
    }
    for index in 0..APPENDS {
        for group in &groups {
            let log = store.group(partition(*group)).unwrap();
            append_one(&log, *group, index).unwrap();
            // Leave the entries of every third group unapplied.
            if group % 3 != 0 && index % 5 == 4 {
                apply_to(&log, index).unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_cancelled_checkpoint_ends_before_the_next_begins() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_real(directory.path());
    let log = store.create_group(partition(1), group_options(Durability::Fsync, 64 << 10)).unwrap();
    log.install(Box::new(Chain::default())).unwrap();
    for round in 0..60 {
        let batch = NewPayload::Proposed(known_batch(1, round));
        append(&log, vec![new_entry(1, round, batch)]).await.unwrap();
        // Poll the checkpoint a few times, then cancel it, as a node does when it shuts down.
        tokio::select! {
            biased;
            result = store.checkpoint() => result.unwrap(),
            () = yield_times(round) => {}
        }
        store.checkpoint().await.unwrap();
    }
}

async fn yield_times(count: u64) {
    for _ in 0..count {
        tokio::task::yield_now().await;
    }
}

#[test]
fn appends_during_checkpoints_and_group_removals_lose_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    let store = open_real(directory.path());
    let done = Arc::new(AtomicBool::new(false));
    let checkpoints = runtime.spawn({
        let (store, done) = (store.clone(), done.clone());
        async move {
            while !done.load(Ordering::Acquire) {
                store.checkpoint().await.unwrap();
                tokio::task::yield_now().await;
            }
        }
    });
    let removals = runtime.spawn({
        let (store, done) = (store.clone(), done.clone());
        async move {
            let mut group = 1000;
            while !done.load(Ordering::Acquire) {
                let log =
                    store.create_group(partition(group), group_options(Durability::Fsync, 64 << 10)).unwrap();
                log.install(Box::new(Chain::default())).unwrap();
                let batch = NewPayload::Proposed(known_batch(group, 0));
                append(&log, vec![new_entry(1, 0, batch)]).await.unwrap();
                blocking_in_place(|| apply_to(&log, 0)).unwrap();
                store.remove_group(partition(group)).await.unwrap();
                group += 1;
            }
            group - 1000
        }
    });
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let store = &store;
            scope.spawn(move || work(store, thread));
        }
    });
    done.store(true, Ordering::Release);
    runtime.block_on(async {
        checkpoints.await.unwrap();
        println!("{} groups were created and removed", removals.await.unwrap());
        store.close().await.unwrap();
    });
    drop(store);
    let store = open_real(directory.path());
    assert_eq!(store.groups().len() as u32, THREADS * GROUPS_PER_THREAD);
    for group in 0..THREADS * GROUPS_PER_THREAD {
        check(&store, group, APPENDS);
    }
    runtime.block_on(store.close()).unwrap();
}

/// The child process killed by `what_a_killed_process_acked_survives_every_restart`. Does nothing when run as
/// a regular test.
#[test]
fn child_that_appends_until_it_is_killed() {
    let Some(directory) = std::env::var_os(CHILD_DIRECTORY) else { return };
    let store = open_real(Path::new(&directory));
    std::thread::scope(|scope| {
        for group in 0..4 {
            let store = &store;
            scope.spawn(move || {
                let durability = if group == 3 { Durability::Memory } else { Durability::Fsync };
                let log = store.create_group(partition(group), group_options(durability, 64 << 10)).unwrap();
                log.install(Box::new(Chain::default())).unwrap();
                let first = log.bounds().1.map_or(0, |last| last.index.0 + 1);
                for index in first..=u64::MAX {
                    append_one(&log, group, index).unwrap();
                    println!("\nacked {group} {index}");
                    if group != 0 && index % 7 == 0 {
                        apply_to(&log, index).unwrap();
                    }
                }
            });
        }
        scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            loop {
                runtime.block_on(store.checkpoint_due());
                runtime.block_on(store.checkpoint()).unwrap();
            }
        });
    });
}

#[test]
fn what_a_killed_process_acked_survives_every_restart() {
    let directory = tempfile::tempdir().unwrap();
    let mut acked = [0_u64; 4];
    for round in 0..5 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "store_real_disk::child_that_appends_until_it_is_killed", "--nocapture"])
            .env(CHILD_DIRECTORY, directory.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut seen = 0;
        while seen < 150 + 60 * round {
            let line = lines.next().expect("the child appends until it is killed").unwrap();
            seen += note(&mut acked, &line);
        }
        child.kill().unwrap();
        child.wait().unwrap();
        // Read the remaining lines, which the child wrote before it was killed.
        for line in lines.map_while(Result::ok) {
            note(&mut acked, &line);
        }
        let store = open_real(directory.path());
        for group in 0..4 {
            check(&store, group, acked[group as usize]);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for id in store.groups() {
            store.group(id).unwrap().install(Box::new(Chain::default())).unwrap();
        }
        runtime.block_on(store.close()).unwrap();
    }
    println!("acked {acked:?}");
}

/// Updates `acked` from a line written by the child. Returns 1 if the line reports an acknowledged entry,
/// otherwise 0.
fn note(acked: &mut [u64; 4], line: &str) -> u64 {
    let mut words = line.split(' ');
    let (Some("acked"), Some(group), Some(index), None) =
        (words.next(), words.next(), words.next(), words.next())
    else {
        return 0;
    };
    let (Ok(group), Ok(index)) = (group.parse::<usize>(), index.parse::<u64>()) else { return 0 };
    acked[group] = acked[group].max(index + 1);
    1
}

#[tokio::test]
async fn the_appends_of_all_ready_tasks_share_one_sync() {
    let directory = tempfile::tempdir().unwrap();
    // Without direct writes. After one slow sync, even these batches would get them, and each would end at its own time.
    let store = open(RealDisk::new(directory.path().to_path_buf()), &Seeded::new(1)).unwrap();
    let create =
        |group| store.create_group(partition(group), group_options(Durability::Fsync, 64 << 10)).unwrap();
    let logs: Vec<_> = (0..30).map(create).collect();
    save_vote(&logs[0], 1).await.unwrap();
    let before = store.metrics().sync_us.count();
    let appends = logs.into_iter().map(|log| async move {
        // The journal's thread would have time for a sync after each task.
        std::thread::sleep(std::time::Duration::from_millis(2));
        append(&log, vec![new_entry(1, 0, NewPayload::Proposed(batch(&Seeded::new(1), 30)))]).await.unwrap();
    });
    appends.collect::<tokio::task::JoinSet<()>>().join_all().await;
    assert_eq!(store.metrics().sync_us.count() - before, 1);
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_task_that_uses_the_disk_on_its_worker_panics() {
    use highwater_storage::disk::{Disk as _, blocking};

    let disk = RealDisk::new(std::env::temp_dir());
    let look = {
        let disk = disk.clone();
        move || disk.exists(Path::new("")).unwrap()
    };
    assert!(blocking(&disk, look.clone()).await);
    assert!(tokio::spawn(async move { look() }).await.unwrap_err().is_panic());
}
