//! Sends signals to a node that was started by another process. The node's process id is found through the lock
//! on its data directory.
//!
//! Process ids are reused, so they do not identify a node reliably. Signals are therefore sent through a pidfd,
//! and only if the process has the lock file open.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use highwater_cli::error::CliError;
use highwater_storage::directory::locked_by;
use highwater_storage::layout;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::layout::Layout;

/// Signal to send to a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeSignal {
    /// Kills the process immediately, like `kill -9`.
    Kill,
    /// Stops all threads of the process. Its connections stay open.
    Pause,
    /// Resumes a paused process.
    Resume,
}

/// Sends a signal to a node's process, and returns the process id.
pub(crate) fn send_signal(cluster: &Layout, node: u8, node_signal: NodeSignal) -> Result<u32, CliError> {
    let folder = cluster.folder(node);
    let not_running = || CliError::NodeNotRunning { node, data: cluster.data().to_path_buf() };
    let number = locked_by(&folder).filter(|pid| *pid > 0).ok_or_else(not_running)?;
    let pid = i32::try_from(number).ok().and_then(Pid::from_raw).ok_or_else(not_running)?;
    let failed = |cause: rustix::io::Errno| CliError::Signal { node, pid: number, cause: cause.into() };
    let process = pidfd_open(pid, PidfdFlags::empty()).map_err(failed)?;
    // The process id may have been reused before the pidfd was opened, so check that the process is the node.
    // From now on, the pidfd always refers to the same process.
    if !has_open(number, &folder.join(layout::LOCK)) {
        return Err(not_running());
    }
    let signal = match node_signal {
        NodeSignal::Kill => Signal::KILL,
        NodeSignal::Pause => Signal::STOP,
        NodeSignal::Resume => Signal::CONT,
    };
    pidfd_send_signal(process, signal).map_err(failed)?;
    Ok(number)
}

/// Returns whether a process has `file` open.
fn has_open(pid: u32, file: &Path) -> bool {
    let (Ok(wanted), Ok(open)) = (fs::metadata(file), fs::read_dir(format!("/proc/{pid}/fd"))) else {
        return false;
    };
    let is_it = |file: fs::Metadata| (file.dev(), file.ino()) == (wanted.dev(), wanted.ino());
    open.flatten().any(|entry| fs::metadata(entry.path()).is_ok_and(is_it))
}

/// Returns whether all threads of a process are stopped. Also true if the process has exited.
pub(super) fn is_paused(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return true };
    threads.flatten().all(|thread| {
        let text = fs::read_to_string(thread.path().join("stat"));
        // The state follows the thread name, which is in parentheses and can itself contain parentheses.
        text.is_ok_and(|text| text.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('T')))
    })
}
