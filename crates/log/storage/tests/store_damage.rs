//! Tests corruption of the journal and the checkpoint: flipped bits, truncated files and missing files. A
//! corrupt store must either open with its exact original content, or report the corruption.
//!
//! There is one exception by design. After a power loss, corruption of the newest commit batch looks like a
//! torn tail, because no later header marks this commit batch as durable.
//!
//! By default, the tests skip spare files and most of the unused space in journal files. To include every
//! byte, run
//! `HIGHWATER_DAMAGE=all cargo test --release -p highwater-storage --test storage store_damage::`
#![allow(clippy::print_stdout, reason = "a test says what it saw")]

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_records::BatchHeader;
use highwater_storage::disk::{Disk, SimDisk};
use highwater_storage::journal::JournalOptions;
use highwater_storage::journal::frame::RECORD_BATCH_HEAD_LEN;
use highwater_storage::{Durability, NewPayload, Payload, RaftLogOptions, RaftLogSnapshot, Store};
use highwater_types::{Offset, RaftGroupId, RaftIndex};

use crate::support;
use crate::support::*;

type Files = BTreeMap<String, Vec<u8>>;
type Found = BTreeMap<RaftGroupId, Seen>;

/// How the store's process ended before the corruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Closed,
    Killed,
    PowerCut,
}

fn tiny_journal() -> JournalOptions {
    JournalOptions {
        file_bytes: 8 << 10,
        first_file_bytes: 8 << 10,
        checkpoint_bytes: 1 << 20,
        bytes_max: 8 << 20,
        reserve_bytes: 1 << 10,
    }
}

fn open_tiny(disk: &SimDisk) -> Result<Arc<Store>, highwater_storage::OpenError> {
    Store::open(Arc::new(disk.for_process()), &options(tiny_journal()).0, &Seeded::new(5))
}

/// Builds a store with three Raft groups and returns its files. A partition and the metadata group have votes,
/// applied entries and unapplied entries. The third group has installed a leader's snapshot. More `rounds`
/// produce more entries.
async fn build(end: End, rounds: u64) -> Files {
    let random = Seeded::new(3);
    let disk = SimDisk::new(3);
    let store = open_tiny(&disk).unwrap();
    let partition = store.create_group(partition(1), group_options(Durability::Fsync, 4096)).unwrap();
    let no_batches = RaftLogOptions { durability: Durability::Fsync, segments: None };
    let metadata = store.create_group(RaftGroupId::Metadata, no_batches).unwrap();
    for log in [&partition, &metadata] {
        log.install(Box::new(Chain::default())).unwrap();
        save_vote(log, 1).await.unwrap();
    }
    for round in 0..rounds {
        let batches = [2 * round, 2 * round + 1]
            .map(|index| new_entry(1, index, NewPayload::Proposed(batch(&random, 150))));
        append(&partition, batches.into()).await.unwrap();
        let control = Payload::Control(Bytes::from_static(b"a command"));
        append(&metadata, vec![new_entry(1, round, NewPayload::Ready(control))]).await.unwrap();
        if round == rounds / 2 {
            apply_to(&partition, 2 * round).unwrap();
            apply_to(&metadata, round).unwrap();
            store.checkpoint().await.unwrap();
        }
    }
    let follower = store.create_group(support::partition(2), no_batches).unwrap();
    follower.install_snapshot(leader_snapshot()).await.unwrap();
    save_vote(&partition, 2).await.unwrap();
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    match end {
        End::Closed => store.close().await.unwrap(),
        End::Killed => disk.kill(),
        End::PowerCut => disk.crash(),
    }
    disk.files().into_iter().map(|name| (name.clone(), disk.read_cached(&name).unwrap())).collect()
}

fn leader_snapshot() -> Bytes {
    let (next_offset, log_start) = (Offset::ZERO, Offset::ZERO);
    let state = Bytes::from_static(b"a leader's");
    RaftLogSnapshot { last: id(1, 40), membership: None, next_offset, log_start, state, history: None }.encode()
}

/// Creates a disk that contains these files.
fn restore(files: &Files) -> SimDisk {
    let disk = SimDisk::new(9);
    for (name, bytes) in files {
        let path = Path::new(name);
        disk.create_dir_all(path.parent().unwrap()).unwrap();
        let file = disk.create(path).unwrap();
        file.write_all_at(&mut [IoSlice::new(bytes)], 0).unwrap();
        file.set_len(bytes.len() as u64).unwrap();
    }
    disk
}

/// Returns the files to corrupt, with the byte positions to try in each file.
fn places(files: &Files) -> Vec<(&String, Vec<usize>)> {
    let all = std::env::var_os("HIGHWATER_DAMAGE").is_some_and(|value| value == "all");
    let damaged = files.iter().filter(|(name, _)| {
        name.ends_with(".journal") || name.starts_with("checkpoint") || (all && name.ends_with(".spare"))
    });
    let used = |bytes: &[u8], at: usize| bytes[at.saturating_sub(8)..].iter().take(16).any(|byte| *byte != 0);
    damaged
        .map(|(name, bytes)| {
            (name, (0..bytes.len()).filter(|at| all || at % 61 == 0 || used(bytes, *at)).collect())
        })
        .collect()
}

/// Opens the store and reads the state of every group. Returns `None` if corruption is reported.
fn find(disk: &SimDisk) -> Option<Found> {
    contents(&open_tiny(disk).ok()?)
}

fn contents(store: &Arc<Store>) -> Option<Found> {
    if store.quarantine().is_some() {
        return None;
    }
    let logs: Vec<_> = store.groups().into_iter().filter_map(|id| store.group(id)).collect();
    if logs.iter().any(|log| log.quarantine().is_some() || !log.lost_batches().is_empty()) {
        return None;
    }
    Some(logs.iter().map(|log| (log.id(), look(log))).collect())
}

/// Number of corrupt stores, by outcome.
#[derive(Debug, Default)]
struct Tally {
    /// Stores that reported the corruption.
    reported: u32,
    /// Stores with unchanged content.
    unchanged: u32,
    /// Stores that lost the newest commit batch.
    torn: u32,
}

/// Compares a corrupt store with the original, and counts the outcome. The newest commit batch is allowed to be
/// missing, but only after a power loss.
fn judge(tally: &mut Tally, end: End, found: Option<Found>, whole: &Found, what: &str) {
    match found {
        None => tally.reported += 1,
        Some(found) if found == *whole => tally.unchanged += 1,
        Some(found) => {
            assert_eq!(end, End::PowerCut, "{what}: wrong data");
            let lost = found.iter().zip(whole).filter(|(found, whole)| found != whole).count();
            assert!(
                found.len() == whole.len() && lost <= 1,
                "{what}: more than the newest commit batch is lost"
            );
            for (found, whole) in found.values().zip(whole.values()) {
                assert!(whole.entries.starts_with(&found.entries), "{what}: entries that were never appended");
            }
            tally.torn += 1;
        }
    }
}

fn flip_every_byte(end: End) {
    in_runtime(async {
        let files = build(end, 6).await;
        let whole = find(&restore(&files)).unwrap();
        for (name, places) in places(&files) {
            let mut tally = Tally::default();
            for position in places {
                let disk = restore(&files);
                let bit = (position % 8) as u8;
                disk.flip_bit(name, position as u64, bit).unwrap();
                let what = format!("{end:?}, bit {bit} of byte {position} of {name}");
                let store = open_tiny(&disk).unwrap_or_else(|error| panic!("{what}: {error}"));
                assert_eq!(store.quarantine(), None, "{what}: one bit never costs the whole store");
                judge(&mut tally, end, contents(&store), &whole, &what);

                let disk = restore(&files);
                disk.overwrite(name, position as u64, &[files[name][position] ^ 0b111]).unwrap();
                judge(
                    &mut tally,
                    end,
                    find(&disk),
                    &whole,
                    &format!("{end:?}, three bits of byte {position} of {name}"),
                );
            }
            println!("{end:?} {name} flipped: {tally:?}");
            assert!(
                name.starts_with("checkpoint") <= (tally.reported == 0),
                "one copy of the checkpoint is enough"
            );
        }
    });
}

fn cut_to_every_length(end: End) {
    in_runtime(async {
        let files = build(end, 6).await;
        let whole = find(&restore(&files)).unwrap();
        for (name, places) in places(&files) {
            let mut tally = Tally::default();
            for length in places {
                let disk = restore(&files);
                disk.truncate(name, length as u64).unwrap();
                judge(&mut tally, end, find(&disk), &whole, &format!("{end:?}, {name} cut to {length}"));
            }
            println!("{end:?} {name} cut: {tally:?}");
            assert_eq!(tally.torn, 0, "a truncated file is never a torn tail");
        }
    });
}

#[test]
fn a_damaged_record_costs_one_batch_and_its_copy_makes_the_store_whole() {
    in_runtime(async {
        let files = build(End::Killed, 6).await;
        let whole = find(&restore(&files)).unwrap();
        let intact = open_tiny(&restore(&files)).unwrap();
        let copy = intact.group(partition(1)).unwrap().entry(RaftIndex(9)).unwrap();
        let Payload::Batch(batch) = &copy.payload else { panic!("{copy:?}") };
        let (_, body) = batch.parts();
        let place = |bytes: &Vec<u8>| bytes.windows(body.len()).position(|window| window == body);
        let mut journals = files.iter().filter(|(name, _)| name.ends_with(".journal"));
        let (journal, start) = journals.find_map(|(name, bytes)| Some((name, place(bytes)?))).unwrap();
        for position in start..start + body.len() {
            let disk = restore(&files);
            disk.flip_bit(journal, position as u64, (position % 8) as u8).unwrap();
            let store = open_tiny(&disk).unwrap();
            let is_in_header = position - start + RECORD_BATCH_HEAD_LEN < BatchHeader::LEN;
            if is_in_header && contents(&store).as_ref() == Some(&whole) {
                continue;
            }
            assert!(store.group(partition(1)).unwrap().supply_lost_batch(copy.clone()), "byte {position}");
            assert_eq!(contents(&store).as_ref(), Some(&whole), "byte {position}");
        }
    });
}

#[test]
fn a_flipped_bit_in_a_closed_store_is_harmless_or_reported() {
    flip_every_byte(End::Closed);
}

#[test]
fn a_flipped_bit_in_a_killed_store_is_harmless_or_reported() {
    flip_every_byte(End::Killed);
}

#[test]
fn a_flipped_bit_after_a_power_cut_loses_at_most_the_newest_commit_batch() {
    flip_every_byte(End::PowerCut);
}

#[test]
fn a_truncated_file_of_a_closed_store_is_harmless_or_reported() {
    cut_to_every_length(End::Closed);
}

#[test]
fn a_truncated_file_of_a_killed_store_is_harmless_or_reported() {
    cut_to_every_length(End::Killed);
}

#[test]
fn any_missing_journal_file_is_reported() {
    in_runtime(async {
        let files = build(End::Killed, 40).await;
        let journals: Vec<_> = files.keys().filter(|name| name.ends_with(".journal")).cloned().collect();
        assert!(journals.len() >= 3, "{journals:?}");
        assert!(find(&restore(&files)).is_some());
        for missing in &journals {
            let mut files = files.clone();
            files.remove(missing);
            let opened = open_tiny(&restore(&files));
            let reason = match &opened {
                Ok(store) => store.quarantine().unwrap_or_default().to_owned(),
                Err(error) => error.to_string(),
            };
            assert!(reason.contains("journal file"), "without {missing}: {reason:?}");
        }
    });
}

#[test]
fn one_missing_checkpoint_copy_is_harmless_and_two_are_an_error() {
    in_runtime(async {
        for end in [End::Closed, End::Killed] {
            let files = build(end, 6).await;
            let whole = find(&restore(&files));
            for missing in ["checkpoint/a", "checkpoint/b"] {
                let mut files = files.clone();
                files.remove(missing).unwrap();
                assert_eq!(find(&restore(&files)), whole, "without {missing}");
            }
            let mut files = files.clone();
            files.retain(|name, _| !name.starts_with("checkpoint"));
            let error = open_tiny(&restore(&files)).err().unwrap().to_string();
            assert!(error.contains("no checkpoint"), "{error}");
        }
    });
}

#[test]
fn a_quarantined_store_changes_no_file() {
    in_runtime(async {
        let files = build(End::Killed, 6).await;
        let journal = files.keys().find(|name| name.ends_with(".journal")).unwrap();
        let mut damaged = files.clone();
        // Corrupt an early commit batch, which later headers mark as durable.
        let at = files[journal].windows(9).rposition(|window| window == b"a command").unwrap();
        damaged.get_mut(journal).unwrap()[at] ^= 0b11;
        let disk = restore(&damaged);
        for _ in 0..2 {
            let store = open_tiny(&disk).unwrap();
            assert!(store.quarantine().unwrap().contains("damaged"));
            store.close().await.unwrap();
            let now: Files =
                disk.files().into_iter().map(|name| (name.clone(), disk.read_cached(&name).unwrap())).collect();
            assert_eq!(now, damaged, "a quarantined store must stay unchanged for analysis");
        }
        // Once the corruption is undone, the store must have its original content.
        disk.overwrite(journal, at as u64, &files[journal][at..=at]).unwrap();
        assert_eq!(find(&disk), find(&restore(&files)));
    });
}
