//! Tests that a node rejects a directory with unrelated files. It must also reject a data directory that is
//! corrupt, incomplete or read-only, or that belongs to another node.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;

use highwater_storage::directory::{DataDirectory, DirectoryError, DirectoryOptions, Identity, layout};
use highwater_storage::disk::RealDisk;
use highwater_types::{ClusterId, NodeId};

use crate::data_directory::support::{Counter, FixedClock, NODE, open};

/// Returns all files below a directory, along with their contents.
fn contents(root: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => found.extend(contents(&path)),
            false => found.push((path.clone(), fs::read(&path).unwrap())),
        }
    }
    found.sort();
    found
}

#[test]
fn a_foreign_directory_is_refused_and_not_changed() {
    let root = tempfile::tempdir().unwrap();
    for name in ["notes.txt", "a", "b", "c"] {
        fs::write(root.path().join(name), "mine").unwrap();
    }
    let before = contents(root.path());
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::Foreign { .. }), "{error}");
    let message = error.to_string();
    assert!(message.contains("it holds a, b, c and 1 more"), "{message}");
    assert_eq!(contents(root.path()), before);
}

#[test]
fn a_file_in_place_of_a_directory_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, "mine").unwrap();
    let error = open(&file).unwrap_err();
    assert!(matches!(error, DirectoryError::NotADirectory { .. }), "{error}");
    let directory = root.path().join("directory");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join(layout::JOURNAL), "mine").unwrap();
    let error = open(&directory).unwrap_err();
    assert!(matches!(error, DirectoryError::Foreign { .. }), "{error}");
}

#[test]
fn a_directory_is_not_created_over_data_without_an_identity() {
    for lost in [layout::JOURNAL, layout::CHECKPOINT, layout::TOPICS] {
        let root = tempfile::tempdir().unwrap();
        drop(open(root.path()).unwrap());
        fs::remove_file(root.path().join(layout::IDENTITY)).unwrap();
        fs::remove_file(root.path().join(layout::BOOT)).unwrap();
        fs::write(root.path().join(lost).join("1"), "data").unwrap();
        let before = contents(root.path());
        let error = open(root.path()).unwrap_err();
        assert!(matches!(error, DirectoryError::IdentityMissing { .. }), "{error}");
        assert!(error.to_string().contains(&format!("{lost}/1")), "{error}");
        assert_eq!(contents(root.path()), before);
    }
}

#[test]
fn a_directory_without_one_of_its_subdirectories_is_refused() {
    for lost in [layout::JOURNAL, layout::CHECKPOINT, layout::TOPICS] {
        let root = tempfile::tempdir().unwrap();
        drop(open(root.path()).unwrap());
        fs::remove_dir(root.path().join(lost)).unwrap();
        let error = open(root.path()).unwrap_err();
        assert!(matches!(&error, DirectoryError::Incomplete { missing, .. } if *missing == lost), "{error}");
        assert!(!root.path().join(lost).exists());
    }
}

/// Replaces text in the identity file and updates the checksum.
fn rewrite_identity(root: &Path, from: &str, to: &str) {
    let path = root.join(layout::IDENTITY);
    let text = fs::read_to_string(&path).unwrap();
    let (body, _) = text.split_once("crc32c").unwrap();
    assert!(body.contains(from));
    let body = body.replace(from, to);
    let seal = crc32c::crc32c(body.as_bytes());
    fs::write(path, format!("{body}crc32c {seal:08x}\n")).unwrap();
}

#[test]
fn a_newer_format_is_refused_and_the_error_names_both_versions() {
    let root = tempfile::tempdir().unwrap();
    drop(open(root.path()).unwrap());
    rewrite_identity(root.path(), "format 1\n", "format 7\nshape unheard-of\n");
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::NewerFormat { found: 7, supported: 2, .. }), "{error}");
    assert!(error.to_string().contains("format version 7") && error.to_string().contains("up to 2"), "{error}");
}

#[test]
fn an_identity_file_with_any_damage_is_refused() {
    let root = tempfile::tempdir().unwrap();
    drop(open(root.path()).unwrap());
    let path = root.path().join(layout::IDENTITY);
    let whole = fs::read(&path).unwrap();
    let flips = (0..whole.len()).map(|position| {
        let mut damaged = whole.clone();
        damaged[position] ^= 1 << (position % 8);
        damaged
    });
    let cuts = (0..whole.len()).map(|length| whole[..length].to_vec());
    let long = std::iter::once(vec![b'x'; 1 << 20]);
    for damaged in flips.chain(cuts).chain(long) {
        fs::write(&path, &damaged).unwrap();
        let error = open(root.path()).unwrap_err();
        assert!(matches!(error, DirectoryError::IdentityDamaged { .. }), "{error}");
    }
    // The checksum is valid, but one line cannot be parsed.
    fs::write(&path, &whole).unwrap();
    rewrite_identity(root.path(), "node 1\n", "node one\n");
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::IdentityDamaged { .. }), "{error}");
}

#[test]
fn the_directory_of_another_node_or_cluster_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let cluster = open(root.path()).unwrap().identity().cluster;
    let open_as = |node, cluster| {
        DataDirectory::open(
            root.path(),
            &DirectoryOptions::new(node, cluster),
            &FixedClock,
            &Counter::default(),
        )
    };
    let error = open_as(NodeId(2), None).unwrap_err();
    assert!(matches!(error, DirectoryError::OtherNode { expected: NodeId(2), found: NODE, .. }), "{error}");
    let random = Counter(AtomicU64::new(100));
    let other = ClusterId::draw(&random);
    let error = open_as(NODE, Some(other)).unwrap_err();
    assert!(matches!(error, DirectoryError::OtherCluster { .. }), "{error}");
    assert!(error.to_string().contains(&other.to_string()) && error.to_string().contains(&cluster.to_string()));
    open_as(NODE, Some(cluster)).unwrap();
}

/// Calls `run` on a new thread. If the tests run as root, the thread switches to the user `nobody`, because
/// permissions do not restrict root.
fn as_nobody<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    let run = || {
        if rustix::process::geteuid().is_root() {
            let nobody = rustix::process::Uid::from_raw(65534);
            rustix::thread::set_thread_res_uid(nobody, nobody, nobody).unwrap();
        }
        run()
    };
    std::thread::scope(|scope| scope.spawn(run).join().unwrap())
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_read_only_directory_is_refused_but_its_identity_can_be_read() {
    let parent = tempfile::tempdir().unwrap();
    set_mode(parent.path(), 0o755);
    let empty = parent.path().join("empty");
    let used = parent.path().join("used");
    fs::create_dir(&empty).unwrap();
    let identity = open(&used).unwrap().identity();
    set_mode(&used.join(layout::IDENTITY), 0o444);
    set_mode(&used.join(layout::LOCK), 0o444);
    for directory in [&empty, &used] {
        set_mode(directory, 0o555);
        let error = as_nobody(|| open(directory)).unwrap_err();
        assert!(matches!(error, DirectoryError::NotWritable { .. }), "{error}");
        assert!(error.to_string().contains("write permission"), "{error}");
    }
    let disk = RealDisk::new(used.clone());
    let read = as_nobody(|| Identity::read(&disk, &used));
    assert_eq!(read.unwrap(), Some(identity));
    let below = as_nobody(|| open(&empty.join("below"))).unwrap_err();
    assert!(matches!(below, DirectoryError::NotWritable { .. }), "{below}");
    set_mode(&used, 0o755);
}
