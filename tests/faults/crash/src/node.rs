//! A node that a test can start, stop and kill repeatedly. The node runs `highwater dev` or another
//! subcommand of the binary.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::time::Duration;

use highwater_client::Client;
use highwater_harness::{LOG_LINES, Process, ProcessError, Wait, free_address};
use highwater_launcher::log_tail;
use tokio::time::timeout;

use crate::TestError;
use crate::binary::binary;
use crate::command::{run, run_with_input};

/// Timeout for one request to a starting node.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Launch settings of a node, apart from its environment.
pub struct Launch {
    /// Command that execs the node, such as `nsenter` and its flags. May be empty.
    pub wrapper: Vec<OsString>,
    /// Arguments for the binary.
    pub arguments: Vec<OsString>,
    /// Address for clients, as `host:port`.
    pub address: String,
}

/// A node's data directory and launch settings. The node may or may not be running.
pub struct Node {
    data: PathBuf,
    log: PathBuf,
    launch: Launch,
    environment: Vec<(OsString, OsString)>,
    process: Option<Process>,
}

impl Node {
    /// Creates a node without starting it. The node runs `highwater dev` on a free port, and its log file is
    /// next to the `data` directory.
    pub fn new(data: PathBuf) -> Self {
        let grpc = free_address();
        let flags = ["dev", "--grpc-port", &grpc.port().to_string(), "--http-port", "0", "--data"];
        let arguments = flags.into_iter().map(OsString::from).chain([data.clone().into()]).collect();
        Self::with_launch(data, Launch { wrapper: Vec::new(), arguments, address: grpc.to_string() })
    }

    /// Creates a node with the given launch settings, without starting it.
    pub fn with_launch(data: PathBuf, launch: Launch) -> Self {
        Self { log: data.with_extension("log"), data, launch, environment: Vec::new(), process: None }
    }

    /// Sets the command that execs the node. Takes effect at the next start.
    pub fn set_wrapper<const N: usize>(&mut self, command: [&str; N]) {
        self.launch.wrapper = command.map(OsString::from).into();
    }

    /// Sets the log file. Takes effect at the next start.
    pub fn set_log(&mut self, log: PathBuf) {
        self.log = log;
    }

    /// Sets an environment variable of the process. Takes effect at the next start.
    pub fn set_environment(&mut self, name: impl Into<OsString>, value: impl Into<OsString>) {
        self.environment.push((name.into(), value.into()));
    }

    /// Returns the data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the address for clients.
    pub fn address(&self) -> String {
        self.launch.address.clone()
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
            if let Some(status) = self.exit_status()? {
                let what = RESPONDS.to_owned();
                return Err(ProcessError::Ended { what, status, log: self.log_tail() }.into());
            }
            if matches!(timeout(ANSWER_TIMEOUT, admin.describe_cluster()).await, Ok(Ok(_))) {
                return Ok(client);
            }
            wait.pause().await.map_err(|source| ProcessError::TimedOut { source, log: self.log_tail() })?;
        }
    }

    /// Starts the node without waiting for it to respond.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn spawn(&mut self) -> Result<(), TestError> {
        let mut line = self.launch.wrapper.iter().map(OsString::as_os_str).chain([binary()?.as_os_str()]);
        let mut command = Command::new(line.next().unwrap_or_default());
        command.args(line).args(&self.launch.arguments);
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.process = Some(Process::start(&mut command, &self.log)?);
        Ok(())
    }

    /// Kills the process with SIGKILL. Does nothing if the node is not running.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed.
    pub fn kill(&mut self) -> Result<(), TestError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.kill().map(drop).map_err(TestError::io("killing the node"))
    }

    /// Stops the node with SIGINT, and waits until it has exited.
    ///
    /// # Errors
    /// Returns an error if the node does not exit in time.
    pub async fn stop(&mut self) -> Result<ExitStatus, TestError> {
        self.signal("INT")?;
        self.wait_until_ended().await
    }

    /// Returns the process ID.
    ///
    /// # Errors
    /// Returns an error if the node is not running.
    pub fn process_id(&self) -> Result<u32, TestError> {
        Ok(self.running()?.id())
    }

    /// Sends a signal to the process. `name` is the signal's name without the `SIG` prefix, such as `TERM`.
    ///
    /// # Errors
    /// Returns an error if the node is not running.
    pub fn signal(&self, name: &str) -> Result<(), TestError> {
        self.running()?.signal(name).map_err(TestError::io("signalling the node"))
    }

    fn running(&self) -> Result<&Process, TestError> {
        self.process.as_ref().ok_or_else(|| TestError::Broken("the node is not running".to_owned()))
    }

    fn exit_status(&mut self) -> Result<Option<ExitStatus>, TestError> {
        let Some(process) = &mut self.process else { return Ok(None) };
        process.exit_status().map_err(TestError::io("watching the node"))
    }

    /// Returns the exit status if the process has exited on its own since the previous call.
    ///
    /// # Errors
    /// Returns an error if the process cannot be monitored.
    pub fn take_exit_status(&mut self) -> Result<Option<ExitStatus>, TestError> {
        let status = self.exit_status()?;
        if status.is_some() {
            self.process = None;
        }
        Ok(status)
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// Returns an error if the process does not exit in time.
    pub async fn wait_until_ended(&mut self) -> Result<ExitStatus, TestError> {
        let wait = Wait::new("the node ends").every(POLL_INTERVAL);
        loop {
            self.running()?;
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
        log_tail(&self.log, LOG_LINES)
    }
}
