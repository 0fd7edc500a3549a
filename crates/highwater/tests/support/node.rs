//! Starts a node for a test, and runs commands against it.

#![allow(clippy::print_stderr, reason = "a failed test shows the node's log")]

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use highwater_launcher::NodeProcess;
use tempfile::TempPath;

/// The program under test.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_highwater");
/// Timeout for a node to start or stop.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns a command without inherited `HIGHWATER_*` variables. `serve` rejects variables that do not
/// correspond to a setting.
pub(crate) fn program(binary: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    let settings = std::env::vars_os()
        .map(|(name, _)| name)
        .filter(|name| name.as_encoded_bytes().starts_with(b"HIGHWATER_"));
    settings.for_each(|name| _ = command.env_remove(name));
    command
}

/// A running node, killed on drop.
pub(crate) struct Node {
    pub(crate) process: NodeProcess,
    /// Address of the gRPC listener, as `host:port`.
    pub(crate) address: String,
    /// Address of the HTTP listener, as `host:port`.
    pub(crate) http: String,
    /// Address of the Kafka listener, as `host:port`. Empty if there is none.
    pub(crate) kafka: String,
    _log: TempPath,
}

impl Node {
    /// Runs `highwater dev` on a data directory. It uses none of the well-known ports, which another program may have.
    pub(crate) fn start(data: &Path, grpc_port: &str) -> Self {
        Self::run_by(
            Command::new(BINARY).args(["dev", "--port", "0", "--grpc-port", grpc_port, "--data"]).arg(data),
        )
    }

    /// Starts a node with the given command, and waits until it prints its addresses.
    pub(crate) fn run_by(command: &mut Command) -> Self {
        let log = tempfile::NamedTempFile::new().expect("a temporary file").into_temp_path();
        let mut process = NodeProcess::start(command, log.to_path_buf()).expect("the binary runs");
        let deadline = Instant::now() + TIMEOUT;
        let (address, http, kafka) = loop {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            if let (Some(grpc), Some(url)) = (value_of(&text, "gRPC"), value_of(&text, "HTTP")) {
                let http = url.trim_start_matches("http://").split('/').next().expect("an address");
                let kafka = value_of(&text, "Kafka").unwrap_or_default();
                break (grpc.to_owned(), http.to_owned(), kafka.to_owned());
            }
            let ended = process.exit_status().expect("the node can be watched");
            assert!(
                ended.is_none() && Instant::now() < deadline,
                "the node does not start ({ended:?}):\n{text}"
            );
            std::thread::sleep(Duration::from_millis(5));
        };
        Self { process, address, http, kafka, _log: log }
    }

    /// Returns the gRPC port.
    pub(crate) fn port(&self) -> String {
        self.address.rsplit(':').next().expect("host:port").to_owned()
    }

    /// Waits until the node exits.
    pub(crate) fn wait_until_ended(&mut self) -> ExitStatus {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.process.exit_status().expect("the node can be watched") {
                return status;
            }
            assert!(Instant::now() < deadline, "the node does not end:\n{}", self.process.log_tail(40));
            std::thread::sleep(Duration::from_millis(5));
        }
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

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the end of the node's log:\n{}", self.process.log_tail(40));
        }
    }
}

/// Returns the rest of the line that starts with `label`. Ignores incomplete lines.
fn value_of<'a>(text: &'a str, label: &str) -> Option<&'a str> {
    let mut lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.find_map(|line| line.trim().strip_prefix(label)).map(str::trim)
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
