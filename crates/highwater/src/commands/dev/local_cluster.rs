//! Runs the nodes started by `dev --nodes` and by the tour as child processes.
//!
//! Each node stops when its standard input is closed, so no node outlives this process, even if this process is
//! killed. A paused node cannot detect that its input is closed. The kernel terminates it instead, by sending
//! SIGHUP and SIGCONT to its orphaned process group.
//!
//! Each node has its own process group. Ctrl-C in a terminal therefore reaches only this process, which then
//! stops the nodes gracefully.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_launcher::{NodeProcess, is_ready, log_tail};
use highwater_storage::directory::locked_by;
use highwater_system::os::ProcessSignal;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::layout::Layout;
use super::node_signal::send_signal;

/// Timeout for a node to become ready. Also the timeout for a node left over from an earlier `dev` run to
/// release its data directory.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks of a node's state.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node whose process has exited.
#[derive(Debug)]
pub(crate) struct EndedNode {
    pub(crate) node: u8,
    pub(crate) status: ExitStatus,
}

/// Runs the nodes of a cluster and keeps the cluster's directory locked. Dropping this value kills the nodes.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    layout: Layout,
    program: PathBuf,
    /// Processes of running nodes, and of exited nodes that [`LocalCluster::ended`] has not reported yet. A
    /// restarted node may therefore be listed twice.
    nodes: Vec<(u8, NodeProcess)>,
    /// Kafka listener address of each node that has one.
    kafka: BTreeMap<u8, SocketAddr>,
    amqp: BTreeMap<u8, SocketAddr>,
    /// Receives SIGCHLD when a child process exits.
    child_ended: Signal,
    _lock: File,
}

impl LocalCluster {
    /// Locks the cluster's directory without starting any nodes.
    pub(crate) fn lock(layout: Layout) -> Result<Self, CliError> {
        let path = layout.data().join("lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let lock = lock.map_err(|cause| layout.failed("open", path.clone(), cause))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(CliError::ClusterInUse { data: layout.data().to_path_buf() });
            }
            Err(TryLockError::Error(cause)) => return Err(layout.failed("lock", path, cause)),
        }
        let program = std::env::current_exe().map_err(CliError::Start)?;
        let child_ended = signal(SignalKind::child()).map_err(CliError::Start)?;
        Ok(Self {
            layout,
            program,
            nodes: Vec::new(),
            kafka: BTreeMap::new(),
            amqp: BTreeMap::new(),
            child_ended,
            _lock: lock,
        })
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the Kafka listener address of each node that has one.
    pub(super) fn kafka(&self) -> &BTreeMap<u8, SocketAddr> {
        &self.kafka
    }

    /// Returns the AMQP listener address of each node that has one.
    pub(super) fn amqp(&self) -> &BTreeMap<u8, SocketAddr> {
        &self.amqp
    }

    /// Starts a node and returns its process id. If a process left over from an earlier `dev` run still uses
    /// the node's data directory, waits until the directory is free.
    pub(crate) async fn start(&mut self, node: u8) -> Result<u32, CliError> {
        self.layout.check(node)?;
        let folder = self.layout.folder(node);
        let runs_here = self.nodes.iter().any(|(running, _)| *running == node);
        let deadline = Instant::now() + if runs_here { Duration::ZERO } else { NODE_TIMEOUT };
        while let Some(pid) = locked_by(&folder) {
            if Instant::now() >= deadline {
                return Err(CliError::NodeRuns { node, pid });
            }
            sleep(POLL_INTERVAL).await;
        }
        let mut command = Command::new(&self.program);
        let (kafka, amqp) = (self.layout.free_kafka_address(node), self.layout.free_amqp_address(node));
        command.args(self.layout.arguments(node, kafka, amqp)).process_group(0);
        let process = NodeProcess::start(&mut command, self.layout.log(node)).map_err(CliError::Start)?;
        let pid = process.id();
        for (addresses, address) in [(&mut self.kafka, kafka), (&mut self.amqp, amqp)] {
            match address {
                Some(address) => drop(addresses.insert(node, address)),
                None => drop(addresses.remove(&node)),
            }
        }
        self.nodes.push((node, process));
        Ok(pid)
    }

    /// Starts all nodes and waits until they are ready.
    pub(crate) async fn start_all(&mut self) -> Result<(), CliError> {
        for node in self.layout.ids() {
            self.start(node).await?;
        }
        let layout = self.layout.clone();
        tokio::select! {
            ready = async {
                for node in layout.ids() {
                    wait_until_ready(&layout, node).await?;
                }
                Ok(())
            } => ready,
            ended = self.ended() => Err(self.explain(&ended)),
        }
    }

    /// Waits until the process of any node exits, and returns the node. Cancel-safe.
    pub(crate) async fn ended(&mut self) -> EndedNode {
        loop {
            for index in 0..self.nodes.len() {
                let (node, process) = &mut self.nodes[index];
                if let Ok(Some(status)) = process.exit_status() {
                    let node = *node;
                    self.nodes.remove(index);
                    return EndedNode { node, status };
                }
            }
            self.child_ended.recv().await;
        }
    }

    /// Returns an error that describes how a node's process exited, including the error with which the
    /// node's log ends.
    pub(crate) fn explain(&self, ended: &EndedNode) -> CliError {
        let log = self.layout.log(ended.node);
        // A killed node had no chance to log the reason, so do not quote its log.
        let last = ended.status.code().map(|_| final_error(&log)).unwrap_or_default();
        CliError::NodeEnded { node: ended.node, status: ended.status, last, log }
    }

    /// Stops all nodes gracefully and waits until their processes have exited.
    pub(crate) async fn stop(&mut self) {
        self.nodes.iter_mut().for_each(|(_, process)| process.close_input());
        for node in self.layout.ids() {
            // A paused node cannot stop, so resume it. Ignore errors, because the process may already have
            // exited.
            let _ = send_signal(&self.layout, node, ProcessSignal::Resume);
        }
        while !self.nodes.is_empty() {
            self.ended().await;
        }
    }

    /// Kills all nodes and waits until their processes have exited.
    pub(crate) fn kill(&mut self) {
        self.nodes.clear();
    }
}

async fn wait_until_ready(layout: &Layout, node: u8) -> Result<(), CliError> {
    let (http, deadline) = (layout.http(node), Instant::now() + NODE_TIMEOUT);
    while !spawn_blocking(move || is_ready(http)).await.unwrap_or(false) {
        if Instant::now() >= deadline {
            return Err(CliError::NodeNotReady {
                node,
                seconds: NODE_TIMEOUT.as_secs(),
                log: layout.log(node),
            });
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the error with which a node's log ends, with its hints. If the log ends with something else, returns the last
/// line, which is empty if there is no log.
pub(super) fn final_error(log: &Path) -> String {
    // A refused definitions file has a line for each problem.
    const LINES_MAX: usize = 1000;
    let end = log_tail(log, LINES_MAX);
    let lines: Vec<&str> = end.lines().collect();
    let error = lines.iter().rposition(|line| line.starts_with("error: "));
    lines[error.unwrap_or(lines.len().saturating_sub(1))..].join("\n  ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_error_includes_its_hints() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let log = folder.path().join("node-1.log");
        assert_eq!(final_error(&log), "");
        std::fs::write(&log, "INFO starting\nerror: port 7400 is in use\nhint: choose another\n")
            .expect("written");
        assert_eq!(final_error(&log), "error: port 7400 is in use\n  hint: choose another");
        std::fs::write(&log, "INFO starting\nINFO ready\n").expect("written");
        assert_eq!(final_error(&log), "INFO ready");
    }
}
