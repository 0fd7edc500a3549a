//! Tests the markers for unreadable files, and the quarantined data of a node's previous incarnation.

use std::io::IoSlice;
use std::path::Path;

use highwater_storage::directory::{DirectoryError, Identity, layout, set_aside};
use highwater_storage::disk::{Disk, SimDisk, sigbus};

use crate::data_directory::support::{Counter, FixedClock, open_simulated};

#[test]
fn unreadable_files_are_listed_until_they_are_cleared() {
    let disk = SimDisk::new(1);
    let directory = open_simulated(&disk).unwrap();
    assert!(directory.unreadable_files().unwrap().is_empty());
    let segment = Path::new("topics/a-0/1.log");
    let marker = Path::new(layout::QUARANTINE).join(sigbus::marker_name(segment));
    disk.create(&marker).unwrap().write_all_at(&mut [IoSlice::new(b"")], 0).unwrap();
    assert_eq!(directory.unreadable_files().unwrap(), [segment]);
    directory.clear_unreadable(segment).unwrap();
    assert!(directory.unreadable_files().unwrap().is_empty());
}

#[test]
fn a_node_starts_after_its_quarantine_was_deleted() {
    let disk = SimDisk::new(1);
    let identity = open_simulated(&disk).unwrap().identity();
    disk.remove_dir_all(Path::new(layout::QUARANTINE)).unwrap();
    let directory = open_simulated(&disk).unwrap();
    assert_eq!(directory.identity(), identity);
    assert!(directory.unreadable_files().unwrap().is_empty());
}

/// Creates a data directory with a durable file in each subdirectory that is quarantined when the node gets a
/// new incarnation.
fn directory_with_data(seed: u64) -> (SimDisk, Identity) {
    let disk = SimDisk::new(seed);
    let identity = open_simulated(&disk).unwrap().identity();
    for name in [layout::JOURNAL, layout::CHECKPOINT, layout::TOPICS] {
        let file = disk.create(&Path::new(name).join("old")).unwrap();
        file.write_all_at(&mut [IoSlice::new(name.as_bytes())], 0).unwrap();
        file.sync_data().unwrap();
        disk.sync_dir(Path::new(name)).unwrap();
    }
    (disk, identity)
}

#[test]
fn an_interrupted_replacement_never_mixes_old_and_new_data() {
    let begin = |disk: &SimDisk| {
        let mut directory = open_simulated(disk)?;
        Ok::<_, DirectoryError>(
            directory.replace_incarnation(&FixedClock, &Counter::default()).map(|aside| (directory, aside)),
        )
    };
    let (disk, old) = directory_with_data(0);
    let before = disk.op_count();
    let (directory, aside) = begin(&disk).unwrap().unwrap();
    assert_ne!(directory.identity().incarnation, old.incarnation);
    assert!(!directory.identity().founder);
    let operations = disk.op_count() - before;
    let (mut kept, mut renewed) = (0, 0);
    for seed in 0..20 {
        for cut in 0..operations {
            let (disk, old) = directory_with_data(seed);
            disk.crash_after_ops(cut);
            assert!(!begin(&disk).is_ok_and(|begun| begun.is_ok()), "seed {seed}, cut after {cut}");
            disk.crash();
            let directory =
                open_simulated(&disk).unwrap_or_else(|error| panic!("seed {seed}, cut after {cut}: {error}"));
            let is_old = directory.identity().incarnation == old.incarnation;
            for name in [layout::JOURNAL, layout::CHECKPOINT, layout::TOPICS] {
                let (here, there) = (Path::new(name).join("old"), aside.join(name).join("old"));
                let found = [disk.exists(&here).unwrap(), disk.exists(&there).unwrap()];
                assert_eq!(found, [is_old, !is_old], "seed {seed}, cut after {cut}: {name}");
            }
            assert_eq!(directory.identity().replaces, None, "seed {seed}, cut after {cut}");
            *if is_old { &mut kept } else { &mut renewed } += 1;
        }
    }
    assert!(kept > 0 && renewed > 0, "{kept} kept, {renewed} renewed");
}

#[test]
fn old_data_in_quarantine_can_be_deleted_in_part() {
    let (disk, _) = directory_with_data(0);
    let mut directory = open_simulated(&disk).unwrap();
    let aside = directory.replace_incarnation(&FixedClock, &Counter::default()).unwrap();
    let identity = directory.identity();
    let journal = Path::new(layout::JOURNAL).join("new");
    disk.create(&journal).unwrap().sync_data().unwrap();
    disk.sync_dir(Path::new(layout::JOURNAL)).unwrap();
    disk.remove_dir_all(&aside.join(layout::JOURNAL)).unwrap();
    drop(directory);
    let directory = open_simulated(&disk).unwrap();
    assert_eq!(directory.identity(), identity);
    assert!(disk.exists(&journal).unwrap());
    assert!(directory.unreadable_files().unwrap().is_empty(), "what was set aside is no mark");
}

#[test]
fn only_the_newest_data_stays_aside() {
    let (disk, _) = directory_with_data(0);
    let (mut directory, random) = (open_simulated(&disk).unwrap(), Counter::default());
    let first = directory.replace_incarnation(&FixedClock, &random).unwrap();
    assert_eq!(set_aside::size_bytes(&disk), "journalcheckpointtopics".len() as u64);
    let second = directory.replace_incarnation(&FixedClock, &random).unwrap();
    assert_eq!([first, second].map(|aside| disk.exists(&aside).unwrap()), [false, true]);
}
