//! `dev kill`, `pause`, `resume` and `start`: inject faults into the nodes of a running `dev --nodes`, and undo
//! them.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Instant;

use clap::{Args, Subcommand};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::print_text;
use highwater_launcher::is_ready;
use highwater_storage::directory::locked_by;
use highwater_system::os::{ProcessSignal, is_paused, process_exists};

use super::layout::Layout;
use super::local_cluster::{NODE_TIMEOUT, POLL_INTERVAL, final_error};
use super::node_signal::send_signal;
use super::{CLUSTER_DATA, start_socket};

/// Command that changes the state of a node in a running `dev --nodes`.
#[derive(Debug, Subcommand)]
pub(crate) enum FaultCommand {
    /// Kill a node in a running `dev --nodes` immediately, like kill -9
    #[command(after_help = examples!("highwater dev kill 3"))]
    Kill(FaultArgs),
    /// Pause a node, which then keeps its connections open but does not answer
    #[command(after_help = examples!("highwater dev pause 3"))]
    Pause(FaultArgs),
    /// Resume a paused node
    #[command(after_help = examples!("highwater dev resume 3"))]
    Resume(FaultArgs),
    /// Start a node that has exited, and wait until it is ready
    #[command(after_help = examples!("highwater dev start 3"))]
    Start(FaultArgs),
}

/// Target of a fault command.
#[derive(Debug, Args)]
pub(crate) struct FaultArgs {
    /// The node's number
    #[arg(value_name = "N")]
    node: u8,
    /// The cluster's directory
    #[arg(long, value_name = "DIR", default_value = CLUSTER_DATA)]
    data: PathBuf,
}

impl FaultCommand {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        let (Self::Kill(args) | Self::Pause(args) | Self::Resume(args) | Self::Start(args)) = self;
        let node = args.node;
        let layout =
            Layout::read(&args.data)?.ok_or_else(|| CliError::NoCluster { data: args.data.clone() })?;
        layout.check(node)?;
        let done = match self {
            Self::Kill(_) => {
                let pid = send_signal(&layout, node, ProcessSignal::Kill)?;
                // The kernel releases the lock on the data directory once the process has exited.
                wait_until(|| locked_by(&layout.folder(node)) != Some(pid));
                format!("killed node {node} (process {pid})")
            }
            Self::Pause(_) => {
                let pid = send_signal(&layout, node, ProcessSignal::Pause)?;
                // Wait until all threads of the node have stopped. If `dev --nodes` exited before that, the
                // kernel would not terminate the paused node.
                wait_until(|| is_paused(pid));
                format!("paused node {node} (process {pid})")
            }
            Self::Resume(_) => {
                format!("resumed node {node} (process {})", send_signal(&layout, node, ProcessSignal::Resume)?)
            }
            Self::Start(_) => match start(&layout, node)? {
                true => format!("node {node} is ready on {}", layout.grpc(node)),
                false => {
                    format!("started node {node}; it becomes ready once a majority of the nodes is running")
                }
            },
        };
        print_text(&format!("{done}\n"))
    }
}

/// Waits up to `NODE_TIMEOUT` for `condition` to become true.
fn wait_until(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + NODE_TIMEOUT;
    while !condition() && Instant::now() < deadline {
        sleep(POLL_INTERVAL);
    }
}

/// Tells the running `dev --nodes` process to start a node, and waits until the node is ready. Returns `false` if it
/// has started but cannot become ready, because too few nodes are running.
fn start(layout: &Layout, node: u8) -> Result<bool, CliError> {
    if let Some(pid) = locked_by(&layout.folder(node)) {
        return Err(CliError::NodeRuns { node, pid });
    }
    let no_answer = |_| CliError::ClusterNotRun { data: layout.data().to_path_buf(), nodes: layout.nodes() };
    let started = start_socket::request_start(layout.data(), node).map_err(no_answer)?;
    let pid = started.map_err(|refusal| CliError::NodeNotStarted { node, refusal })?;
    let deadline = Instant::now() + NODE_TIMEOUT;
    // Without a majority, the node cannot become ready. It has started once it has locked its data directory.
    let running = layout.ids().filter(|other| *other == node || locked_by(&layout.folder(*other)).is_some());
    let has_majority = running.count() > usize::from(layout.nodes() / 2);
    let has_started = || match has_majority {
        true => is_ready(layout.http(node)),
        false => locked_by(&layout.folder(node)).is_some(),
    };
    while !has_started() {
        if Instant::now() >= deadline {
            return Err(CliError::NodeNotReady {
                node,
                seconds: NODE_TIMEOUT.as_secs(),
                log: layout.log(node),
            });
        }
        // The parent process reaps the node, so its process id is gone as soon as it exits.
        if !process_exists(pid) {
            let log = layout.log(node);
            return Err(CliError::NodeGone { node, last: final_error(&log), log });
        }
        sleep(POLL_INTERVAL);
    }
    Ok(has_majority)
}
