//! Tests the creation of a data directory: on real and simulated disks, after an interruption, and on a full
//! disk.

use std::fs;
use std::path::Path;
use std::sync::atomic::AtomicU64;

use highwater_storage::directory::{
    DataDirectory, DirectoryError, DirectoryOptions, Identity, Shutdown, layout,
};
use highwater_storage::disk::SimDisk;
use highwater_types::Clock as _;
use highwater_types::ClusterId;

use crate::data_directory::support::{Counter, FixedClock, NODE, open, open_simulated, options};

#[test]
fn a_missing_directory_is_created_and_keeps_its_identity() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("not/yet/there");
    let born = open(&root).unwrap();
    let identity = born.identity();
    assert_eq!((born.is_new(), born.shutdown()), (true, Shutdown::Clean));
    assert_eq!((identity.node, identity.created), (NODE, FixedClock.now()));
    for name in layout::SUBDIRECTORIES {
        assert!(root.join(name).is_dir(), "{name}");
    }
    drop(born);
    let again = open(&root).unwrap();
    assert_eq!((again.identity(), again.is_new()), (identity, false));
}

#[test]
fn an_emptied_directory_gets_a_new_incarnation() {
    let root = tempfile::tempdir().unwrap();
    let random = Counter::default();
    let open = || DataDirectory::open(root.path(), &options(), &FixedClock, &random).unwrap().identity();
    let first = open();
    for name in fs::read_dir(root.path()).unwrap() {
        let path = name.unwrap().path();
        if path.is_dir() { fs::remove_dir_all(path).unwrap() } else { fs::remove_file(path).unwrap() }
    }
    let second = open();
    assert_ne!(first.incarnation, second.incarnation);
    assert_ne!(first.cluster, second.cluster);
}

#[test]
fn the_root_of_a_new_file_system_counts_as_empty() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("lost+found")).unwrap();
    assert!(open(root.path()).unwrap().is_new());
}

#[test]
fn a_directory_keeps_its_seeds_and_whether_it_founded_the_cluster() {
    for founds in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let cluster = ClusterId::draw(&Counter(AtomicU64::new(40)));
        let ask = vec!["a.example.com:7400".to_owned(), "b:1".to_owned()];
        let ordered = DirectoryOptions {
            founds_cluster: founds,
            seeds: ask.clone(),
            ..DirectoryOptions::new(NODE, Some(cluster))
        };
        drop(DataDirectory::open(root.path(), &ordered, &FixedClock, &Counter::default()).unwrap());
        let again = open(root.path()).unwrap();
        assert_eq!((again.identity().cluster, again.identity().founder), (cluster, founds));
        assert_eq!(again.seeds(), ask);
    }
}

#[test]
fn an_interrupted_creation_is_finished_by_the_next_start() {
    let operations = {
        let disk = SimDisk::new(0);
        open_simulated(&disk).unwrap();
        disk.op_count()
    };
    let (mut redone, mut kept) = (0, 0);
    for seed in 0..40 {
        for cut in 0..operations {
            let disk = SimDisk::new(seed);
            disk.crash_after_ops(cut);
            open_simulated(&disk).unwrap_err();
            disk.crash();
            let survived = Identity::read(&disk, Path::new("sim"))
                .unwrap_or_else(|error| panic!("seed {seed}, cut after {cut}: {error}"));
            let directory =
                open_simulated(&disk).unwrap_or_else(|error| panic!("seed {seed}, cut after {cut}: {error}"));
            match survived {
                Some(identity) => {
                    assert_eq!(directory.identity(), identity, "seed {seed}, cut after {cut}");
                    kept += 1;
                }
                None => redone += 1,
            }
            disk.crash();
            let again = open_simulated(&disk).unwrap();
            assert_eq!(again.identity(), directory.identity(), "seed {seed}, cut after {cut}");
        }
    }
    assert!(redone > 0 && kept > 0, "{redone} redone, {kept} kept");
}

#[test]
fn creation_on_a_full_disk_fails_until_there_is_space() {
    let disk = SimDisk::new(1);
    disk.set_capacity(Some(0));
    let error = open_simulated(&disk).unwrap_err();
    assert!(
        matches!(&error, DirectoryError::Io { source, .. } if highwater_storage::disk::is_no_space(source)),
        "{error}"
    );
    disk.set_capacity(None);
    assert!(open_simulated(&disk).unwrap().is_new());
}

#[test]
fn creation_after_a_failed_sync_is_finished_by_the_next_start() {
    for nth in 1..=8 {
        let disk = SimDisk::new(nth);
        disk.fail_sync(nth);
        let _ = open_simulated(&disk);
        disk.crash();
        disk.clear_faults();
        open_simulated(&disk).unwrap_or_else(|error| panic!("sync {nth}: {error}"));
    }
}
