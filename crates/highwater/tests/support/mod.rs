//! Runs `highwater dev --nodes 3` for tests.

pub(crate) mod load;
pub(crate) mod node;
pub(crate) mod released;
pub(crate) mod secure_cluster;
pub(crate) mod slow_link;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use highwater_harness::{Folder, Process, wait_for};
use highwater_storage::directory::locked_by;

/// The program under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_highwater");

/// A cluster in a temporary directory, stopped on drop.
pub(crate) struct Cluster {
    /// The `dev --nodes` process. Its nodes exit with it.
    pub(crate) parent: Process,
    pub(crate) data: PathBuf,
    _folder: Folder,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        let folder = Folder::new();
        // This path is too long for a Unix socket. `dev` must work anyway.
        let data = folder.path().join("a-long-name-".repeat(12));
        let parent = run_nodes(&data, &["--port", "0"]);
        Self { parent, data, _folder: folder }
    }

    /// Runs `dev kill`, `pause`, `resume` or `start` for a node.
    pub(crate) fn command(&self, fault: &str, node: u8) -> Output {
        let mut command = Command::new(BINARY);
        command.args(["dev", fault, &node.to_string(), "--data"]).arg(&self.data);
        command.output().expect("the binary runs")
    }

    /// Runs a fault command that must succeed, and returns its stdout.
    pub(crate) fn play(&self, fault: &str, node: u8) -> String {
        let output = self.command(fault, node);
        assert!(output.status.success(), "{fault} {node}: {}", text(&output.stderr));
        text(&output.stdout)
    }

    /// Returns the process id of a node, or `None` if it is not running.
    pub(crate) fn pid_of(&self, node: u8) -> Option<u32> {
        locked_by(&self.data.join(format!("node-{node}")))
    }

    pub(crate) fn wait_until_none_runs(&self) {
        wait_for("no node runs", || (1..=3).all(|node| self.pid_of(node).is_none()));
    }
}

/// Starts the nodes of a cluster and waits until they are ready.
pub(crate) fn run_nodes(data: &Path, more: &[&str]) -> Process {
    let mut command = Command::new(BINARY);
    command.args(["dev", "--nodes", "3", "--data"]).arg(data).args(more);
    // `dev` must not pass these variables on to its nodes.
    command.env("HIGHWATER_NODE_ID", "77").env("HIGHWATER_NO_SUCH_SETTING", "1");
    let mut parent = Process::capture(&mut command).expect("the binary runs");
    parent.wait_until_printed("runs 3 nodes").expect("the nodes start");
    parent
}

/// Converts a command's output to text.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
