//! Tests unsafe recovery, after which a node continues alone as a new cluster.

use std::sync::atomic::AtomicU64;

use highwater_storage::directory::{DataDirectory, DirectoryError, DirectoryOptions};
use highwater_types::{ClusterId, TimestampMs};

use crate::data_directory::support::{Counter, FixedClock, open, options};

#[test]
fn a_half_recovered_directory_is_refused_until_the_recovery_is_finished() {
    let root = tempfile::tempdir().unwrap();
    let mut directory = open(root.path()).unwrap();
    let was = directory.identity().cluster;
    let [first, second] = [50, 60].map(|start| ClusterId::draw(&Counter(AtomicU64::new(start))));
    directory.begin_recovery(first, TimestampMs(1)).unwrap();
    drop(directory);
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::RecoveryCutShort { .. }), "{error}");

    let again = DirectoryOptions { for_recovery: true, ..options() };
    let mut directory = DataDirectory::open(root.path(), &again, &FixedClock, &Counter::default()).unwrap();
    let record = directory.begin_recovery(second, TimestampMs(2)).unwrap();
    assert_eq!((record.cluster, record.was), (first, vec![was]), "it keeps the id that it began with");
    directory.finish_recovery().unwrap();
    drop(directory);
    let directory = open(root.path()).unwrap();
    assert_eq!(directory.identity().cluster, first);
    assert!(directory.recovery().unwrap().is_finished);
}
