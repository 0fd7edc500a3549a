//! What the fault tests add to a [`TestNode`]: a client, commands for its data, and waits that let the load go on.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::time::Duration;

use highwater_client::Client;
use highwater_harness::{LOG_LINES, ProcessError, TestNode, Wait, free_address};
use tokio::time::timeout;

use crate::TestError;
use crate::binary::binary;
use crate::command::{run, run_with_input};

/// Timeout for one request to a starting node.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A node that may or may not be running. It has all methods of its [`TestNode`].
pub struct Node {
    process: TestNode,
    data: PathBuf,
    address: String,
}

impl Node {
    /// Prepares `highwater dev` on a free port.
    ///
    /// # Errors
    /// Returns an error if the binary cannot be built.
    pub fn new(data: PathBuf) -> Result<Self, TestError> {
        let grpc = free_address();
        let dev = TestNode::dev(binary()?).args(["--grpc-port", &grpc.port().to_string(), "--http-port", "0"]);
        Ok(Self::run_by(dev.option("--data", &data), data, grpc.to_string()))
    }

    /// Prepares a node that keeps its data in `data` and serves clients at `address`. Its log is next to its data.
    pub fn run_by(mut process: TestNode, data: PathBuf, address: String) -> Self {
        process.set_log(data.with_extension("log"));
        Self { process, data, address }
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the address for clients.
    pub fn address(&self) -> String {
        self.address.clone()
    }

    /// Starts the node and waits until it responds to a client. It may still reject records, for example on a
    /// full disk.
    ///
    /// # Errors
    /// Returns an error if the node exits or does not respond in time.
    pub async fn start(&mut self) -> Result<Client, TestError> {
        const RESPONDS: &str = "the node responds";
        self.spawn()?;
        let client = Client::connect([self.address()])?;
        let admin = client.admin();
        let wait = Wait::new(RESPONDS).every(POLL_INTERVAL);
        loop {
            // Leave the exit status for `wait_until_ended`.
            if let Some(status) = self.exit_status().map_err(TestError::io("watching the node"))? {
                let what = RESPONDS.to_owned();
                return Err(ProcessError::Ended { what, status, log: self.log_tail() }.into());
            }
            if matches!(timeout(ANSWER_TIMEOUT, admin.describe_cluster()).await, Ok(Ok(_))) {
                return Ok(client);
            }
            wait.pause().await.map_err(|source| ProcessError::TimedOut { source, log: self.log_tail() })?;
        }
    }

    /// Stops the node with SIGINT, and waits until it has exited.
    ///
    /// # Errors
    /// Returns an error if the node does not exit in time.
    pub async fn stop(&mut self) -> Result<ExitStatus, TestError> {
        self.signal("INT")?;
        self.wait_until_ended().await
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Returns an error if the process does not exit in time.
    pub async fn wait_until_ended(&mut self) -> Result<ExitStatus, TestError> {
        let wait = Wait::new("the node ends").every(POLL_INTERVAL);
        loop {
            self.process_id()?;
            if let Some(status) = self.take_exit_status()? {
                return Ok(status);
            }
            wait.pause().await.map_err(|source| ProcessError::TimedOut { source, log: self.log_tail() })?;
        }
    }

    /// Runs `highwater inspect` on the data directory. The node must not be running.
    ///
    /// # Errors
    /// Returns an error if the inspection finds a problem.
    pub fn inspect(&self) -> Result<String, TestError> {
        run(Command::new(binary()?).arg("inspect").arg(&self.data))
    }

    /// Like [`Node::inspect`], with `--output json`.
    pub fn inspect_as_json(&self) -> Result<String, TestError> {
        run(Command::new(binary()?).args(["inspect", "--output=json"]).arg(&self.data))
    }

    /// Runs a subcommand of the binary against this node, with `input` on its standard input. If the command
    /// runs but fails, this function succeeds, and the returned output contains the exit status.
    ///
    /// # Errors
    /// Returns an error if the command cannot be started.
    pub fn command(&self, arguments: &[&str], input: &str) -> Result<Output, TestError> {
        let mut command = Command::new(binary()?);
        command.args(arguments).args(["--server", &self.address()]);
        run_with_input(&mut command, input)
    }

    /// Returns the last lines of the node's log file.
    pub fn log_tail(&self) -> String {
        self.process.log_tail(LOG_LINES)
    }
}

impl Deref for Node {
    type Target = TestNode;

    fn deref(&self) -> &TestNode {
        &self.process
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut TestNode {
        &mut self.process
    }
}
