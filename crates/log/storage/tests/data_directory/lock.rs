//! Tests the lock that prevents a second process from opening a data directory.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use highwater_storage::directory::{DirectoryError, Identity, Shutdown};
use highwater_storage::disk::RealDisk;

use crate::data_directory::support::open;

const ROOT: &str = "HIGHWATER_TEST_DIRECTORY_ROOT";

#[test]
fn the_identity_can_be_read_while_the_directory_is_in_use() {
    let root = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(root.path().to_path_buf());
    assert_eq!(Identity::read(&disk, root.path()).unwrap(), None);
    let directory = open(root.path()).unwrap();
    assert_eq!(Identity::read(&disk, root.path()).unwrap(), Some(directory.identity()));
}

#[test]
fn a_second_open_in_the_same_process_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let first = open(root.path()).unwrap();
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::Locked { pid, .. } if pid == Some(std::process::id())), "{error}");
    drop(first);
    open(root.path()).unwrap();
}

/// Runs only in the child process: opens the directory and keeps it open until the process is killed.
#[test]
fn holder() {
    let Some(root) = std::env::var_os(ROOT) else {
        return;
    };
    let _directory = open(Path::new(&root)).unwrap();
    println!("holding");
    // Exit when the parent closes the pipe, so that the child never outlives a failed test.
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).unwrap();
}

/// Starts a child process that opens the directory, and waits until the directory is open.
fn spawn_holder(root: &Path) -> Child {
    use std::io::BufRead;
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "data_directory::lock::holder", "--nocapture", "--test-threads=1"])
        .env(ROOT, root)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = std::io::BufReader::new(child.stdout.take().unwrap()).lines();
    let mut lines = lines.map(|line| line.unwrap());
    assert!(lines.any(|line| line.ends_with("holding")), "the child did not open the directory");
    child
}

#[test]
fn a_second_process_is_refused_until_the_first_one_is_killed() {
    let root = tempfile::tempdir().unwrap();
    let mut holder = spawn_holder(root.path());
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::Locked { pid, .. } if pid == Some(holder.id())), "{error}");
    let message = error.to_string();
    assert!(message.contains(&root.path().display().to_string()), "{message}");
    assert!(message.contains(&format!("process {}", holder.id())), "{message}");
    holder.kill().unwrap();
    holder.wait().unwrap();
    // Only Linux can prove that the page cache has survived.
    let expected = if highwater_system::os::IS_PORTABLE { Shutdown::PowerLost } else { Shutdown::ProcessDied };
    assert_eq!(open(root.path()).unwrap().shutdown(), expected);
}
