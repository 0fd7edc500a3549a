//! Starts a node for a test, and runs commands against it.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use highwater_harness::{Process, TestNode};

pub(crate) use super::BINARY;

/// A running node, killed on drop.
pub(crate) struct Node {
    pub(crate) process: TestNode,
    /// Address of the gRPC listener, as `host:port`.
    pub(crate) address: String,
    /// Address of the HTTP listener, as `host:port`.
    pub(crate) http: String,
    /// Address of the Kafka listener, as `host:port`. Empty if there is none.
    pub(crate) kafka: String,
}

impl Node {
    /// Runs `highwater dev` on a data directory. It uses none of the well-known ports, which another program may have.
    pub(crate) fn start(data: &Path, grpc_port: &str) -> Self {
        Self::run_by(
            TestNode::dev(BINARY).args(["--port", "0", "--grpc-port", grpc_port]).option("--data", data),
        )
    }

    /// Starts a node, and waits until it prints its addresses.
    pub(crate) fn run_by(node: TestNode) -> Self {
        let mut process = node.spawned();
        let addresses = |process: &Process| process.printed_after("gRPC").zip(process.printed_after("HTTP"));
        let (address, url) = process.wait_for("the node prints its addresses", addresses).expect("it starts");
        let http = url.trim_start_matches("http://").split('/').next().expect("an address").to_owned();
        let kafka = process.printed_after("Kafka").unwrap_or_default();
        Self { process, address, http, kafka }
    }

    /// Returns the gRPC port.
    pub(crate) fn port(&self) -> String {
        self.address.rsplit(':').next().expect("host:port").to_owned()
    }

    /// Returns a command that connects to this node.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(BINARY);
        command.args(args).env("HIGHWATER_SERVER", &self.address).stdin(Stdio::null());
        command
    }

    /// Runs a command to completion.
    pub(crate) fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().expect("the binary runs")
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub(crate) fn stdout(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(output.status.success(), "{args:?}: {}", stderr(&output));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// Runs a command with `input` on stdin.
    pub(crate) fn feed(&self, args: &[&str], input: &[u8]) -> Output {
        let mut command = self.command(args);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        // Ignore errors, because the command may fail before reading all of its input.
        let _ = child.stdin.take().expect("stdin is piped").write_all(input);
        child.wait_with_output().expect("the binary ends")
    }
}

/// Returns a command's stderr as text.
pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Starts a new node without topics.
pub(crate) fn started() -> (tempfile::TempDir, Node) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let node = Node::start(&folder.path().join("data"), "0");
    (folder, node)
}
