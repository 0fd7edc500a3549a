//! Sends signals to a node that was started by another process. The node's process id is found through the lock
//! on its data directory.

use highwater_cli::error::CliError;
use highwater_storage::directory::locked_by;
use highwater_storage::layout;
use highwater_system::os::{self, ProcessSignal};

use super::layout::Layout;

/// Sends a signal to a node's process, and returns the process id.
pub(crate) fn send_signal(cluster: &Layout, node: u8, signal: ProcessSignal) -> Result<u32, CliError> {
    let folder = cluster.folder(node);
    let not_running = || CliError::NodeNotRunning { node, data: cluster.data().to_path_buf() };
    let pid = locked_by(&folder).filter(|pid| *pid > 0).ok_or_else(not_running)?;
    let was_sent = os::signal_holder(pid, &folder.join(layout::LOCK), signal)
        .map_err(|cause| CliError::Signal { node, pid, cause })?;
    was_sent.then_some(pid).ok_or_else(not_running)
}
