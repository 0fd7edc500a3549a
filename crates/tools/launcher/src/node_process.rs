//! A node running as a child process.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

/// Prefix of the environment variables that configure nodes and tests.
const SETTING_PREFIX: &[u8] = b"HIGHWATER_";
const LOG_TAIL_BYTES_MAX: usize = 64 << 10;

/// Handle for a node's process. Dropping it kills the process.
#[derive(Debug)]
pub struct NodeProcess {
    child: Child,
    log: PathBuf,
}

impl NodeProcess {
    /// Starts a node by running `command`, and appends its output to the file `log`.
    ///
    /// The node does not inherit `HIGHWATER_*` variables from this process. To pass one, set it on `command`.
    ///
    /// The node's standard input closes when [`NodeProcess::close_input`] is called or when this process exits
    /// for any reason. A node running `serve --stop-with-input` then shuts down.
    ///
    /// # Errors
    /// Returns an error if the log file cannot be opened or the program cannot be run.
    pub fn start(command: &mut Command, log: impl Into<PathBuf>) -> io::Result<Self> {
        let log = log.into();
        Self::start_with_output(command, &log, log.clone())
    }

    /// Like [`NodeProcess::start`], but appends the standard output to the file `output`.
    ///
    /// # Errors
    /// Returns an error if one of the files cannot be opened or the program cannot be run.
    pub fn start_with_output(command: &mut Command, output: &Path, log: PathBuf) -> io::Result<Self> {
        let open = |path: &Path| File::options().create(true).append(true).open(path);
        remove_inherited_settings(command);
        let child = command.stdin(Stdio::piped()).stdout(open(output)?).stderr(open(&log)?).spawn()?;
        Ok(Self { child, log })
    }

    /// Returns the process id, which is not reused while this value exists.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, or `None` if the process is still running.
    ///
    /// # Errors
    /// Returns an error if the status is unavailable.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Closes the node's standard input. A node running `serve --stop-with-input` then shuts down gracefully.
    pub fn close_input(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Sends the signal `name`, such as `TERM`, to the process.
    ///
    /// # Errors
    /// Returns an error if the signal cannot be sent.
    pub fn signal(&self, name: &str) -> io::Result<()> {
        // Every shell has `kill` built in, but minimal systems lack the program of that name.
        let status = Command::new("sh").arg("-c").arg(format!("kill -s {name} {}", self.id())).status()?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(format!("kill -s {name} failed with {status}")))
        }
    }

    /// Kills the process with `SIGKILL` and waits until it has exited.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }

    /// Returns the path of the node's log file.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the last lines of the node's log file. See [`log_tail`].
    pub fn log_tail(&self, lines_max: usize) -> String {
        log_tail(&self.log, lines_max)
    }
}

/// Keeps `command` from inheriting the `HIGHWATER_*` variables of this process. Those that are set on `command` stay.
pub fn remove_inherited_settings(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let is_setting = name.as_encoded_bytes().starts_with(SETTING_PREFIX);
        if is_setting && !command.get_envs().any(|(set, _)| set == name) {
            command.env_remove(name);
        }
    }
}

/// Returns the last `lines_max` non-empty lines of a log file, or an empty string if the file does not exist.
/// Ignores everything before the last 64 KiB.
pub fn log_tail(log: &Path, lines_max: usize) -> String {
    let bytes = fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(LOG_TAIL_BYTES_MAX)..]);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(lines_max)..].join("\n")
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // Ignore errors, because `drop` cannot report them.
        let _ = self.kill();
    }
}
