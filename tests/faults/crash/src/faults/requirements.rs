//! Checks whether this machine supports a fault. If not, the error contains the reason.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use crate::TestError;
use crate::command::run;
use crate::loop_disk::{FileSystem, LoopDisk};

/// Creates a separate file system for a node.
pub fn loop_disk(directory: &Path, mib: u64) -> Result<LoopDisk, String> {
    LoopDisk::with_size(directory, mib).map_err(|error| no_loop_disk(&error))
}

/// Creates a file system for a node that has room for the load of this many power cuts.
pub fn loop_disk_for_cuts(directory: &Path, cuts: u32) -> Result<LoopDisk, String> {
    LoopDisk::create(directory, cuts).map_err(|error| no_loop_disk(&error))
}

/// Like [`loop_disk`], with XFS.
///
/// # Errors
/// Returns the reason to skip the test.
pub fn xfs_disk(directory: &Path, mib: u64) -> Result<LoopDisk, String> {
    LoopDisk::formatted_as(FileSystem::Xfs, directory, mib)
        .map_err(|error| format!("an XFS disk needs root, loop devices and mkfs.xfs: {error}"))
}

fn no_loop_disk(error: &TestError) -> String {
    format!("a loop disk needs root, loop devices, mkfs.ext4 and python3: {error}")
}

/// Checks that strace can attach to a node and inject errors into its system calls.
pub fn strace() -> Result<(), String> {
    let is_root = fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    let is_restricted =
        fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").is_ok_and(|scope| scope.trim() != "0");
    if is_restricted && !is_root {
        return Err("kernel.yama.ptrace_scope keeps strace from attaching to a node: run as root".to_owned());
    }
    run(Command::new("strace").args(["-f", "-o", "/dev/null", "-e", "inject=sync:error=EIO", "true"]))
        .map(drop)
        .map_err(|error| format!("no strace that can inject errors here (Debian's package is strace): {error}"))
}

/// Checks that a process can be run as another user.
pub fn other_user() -> Result<(), String> {
    run(Command::new("setpriv").args(["--reuid=65534", "--regid=65534", "--clear-groups", "true"]))
        .map(drop)
        .map_err(|error| format!("running a process as another user needs root and setpriv: {error}"))
}

/// Finds the library that fakes the clock of a process.
pub fn faketime() -> Result<String, String> {
    let library = |architecture: &str| format!("/usr/lib/{architecture}/faketime/libfaketimeMT.so.1");
    let mut libraries = ["x86_64-linux-gnu", "aarch64-linux-gnu"].map(library).into_iter();
    libraries
        .find(|library| Path::new(library).exists())
        .ok_or_else(|| "no libfaketime here (Debian's package is faketime)".to_owned())
}
