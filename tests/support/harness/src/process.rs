//! A node or a command as a child process, and waiting for what it does. No wait outlasts the process or
//! [`PATIENCE`](crate::PATIENCE).

use std::ffi::OsStr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::{fs, io};

use highwater_launcher::{NodeProcess, remove_inherited_settings};

use crate::waiting::GLANCE_INTERVAL;
use crate::{Folder, LOG_LINES, TimedOut, Wait};

/// A child process, killed on drop. It adds waits to a [`NodeProcess`], and has all of its methods.
#[derive(Debug)]
pub struct Process {
    process: NodeProcess,
    stdout: PathBuf,
    /// Holds the output, unless the caller has chosen a log file.
    _folder: Option<Folder>,
}

/// Reason why a process did not do what the caller waited for.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// The process could not be started, watched or signalled.
    #[error("{doing}: {source}")]
    Io {
        /// The operation that failed.
        doing: String,
        /// The system's error.
        source: io::Error,
    },
    /// The node has not been started, or has ended.
    #[error("the node is not running")]
    NotRunning,
    /// The process exited too early.
    #[error("the process ended ({status}) before {what}; its log ends with:\n{log}")]
    Ended {
        /// What the caller waited for.
        what: String,
        /// How the process exited.
        status: ExitStatus,
        /// The last lines of its log.
        log: String,
    },
    /// The process still ran at the time limit.
    #[error("{source}; the log ends with:\n{log}")]
    TimedOut {
        /// What the caller waited for, and for how long.
        source: TimedOut,
        /// The last lines of its log.
        log: String,
    },
}

impl Process {
    /// Starts a process that appends all of its output to `log`. A failed test shows the log if it lies in a [`Folder`].
    ///
    /// # Errors
    /// Returns an error if the log cannot be opened or the program cannot be run.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self, ProcessError> {
        let process = NodeProcess::start(command, log).map_err(starting(command))?;
        Ok(Self { process, stdout: log.to_owned(), _folder: None })
    }

    /// Starts a process whose standard output and standard error are kept apart, in a [`Folder`] of its own. The
    /// standard error is its log.
    ///
    /// # Errors
    /// Returns an error if the program cannot be run.
    pub fn capture(command: &mut Command) -> Result<Self, ProcessError> {
        let folder = Folder::new();
        let stdout = folder.path().join("stdout.log");
        let started = NodeProcess::start_with_output(command, &stdout, folder.path().join("stderr.log"));
        let process = started.map_err(starting(command))?;
        Ok(Self { process, stdout, _folder: Some(folder) })
    }

    /// Returns what the process has written to its standard output so far.
    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&read(&self.stdout)).into_owned()
    }

    /// Returns what the process has written to its standard error so far.
    pub fn stderr(&self) -> String {
        String::from_utf8_lossy(&read(self.process.log())).into_owned()
    }

    /// Returns the rest of the first complete line of the standard output that starts with `label`, such as the
    /// address after `gRPC`.
    pub fn printed_after(&self, label: &str) -> Option<String> {
        let stdout = self.stdout();
        let mut lines = stdout.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.find_map(|line| line.trim().strip_prefix(label)).map(|rest| rest.trim().to_owned())
    }

    /// Blocks until `look` finds a value.
    ///
    /// # Errors
    /// Returns an error if the process exits first, or at the time limit.
    pub fn wait_for<T>(
        &mut self,
        what: &str,
        mut look: impl FnMut(&Self) -> Option<T>,
    ) -> Result<T, ProcessError> {
        let wait = Wait::new(what).every(GLANCE_INTERVAL);
        loop {
            // The status comes first, so that the last look sees all that the process did before it exited.
            let status = self.process.exit_status().map_err(failed("watching a process".to_owned()))?;
            if let Some(found) = look(self) {
                return Ok(found);
            }
            if let Some(status) = status {
                let log = self.process.log_tail(LOG_LINES);
                return Err(ProcessError::Ended { what: what.to_owned(), status, log });
            }
            if let Err(source) = wait.pause_thread() {
                return Err(ProcessError::TimedOut { source, log: self.process.log_tail(LOG_LINES) });
            }
        }
    }

    /// Blocks until the standard output contains `text`.
    ///
    /// # Errors
    /// See [`Process::wait_for`].
    pub fn wait_until_printed(&mut self, text: &str) -> Result<(), ProcessError> {
        self.wait_for(&format!("it prints {text:?}"), |process| process.stdout().contains(text).then_some(()))
    }

    /// Blocks until the process exits.
    ///
    /// # Errors
    /// Returns an error at the time limit.
    pub fn wait_until_ended(&mut self) -> Result<ExitStatus, ProcessError> {
        match self.wait_for("the process ends", |_| None::<ExitStatus>) {
            Err(ProcessError::Ended { status, .. }) => Ok(status),
            outcome => outcome,
        }
    }

    /// Sends a signal, such as `TERM`, and blocks until the process exits.
    ///
    /// # Errors
    /// Returns an error if the signal cannot be sent, or at the time limit.
    pub fn stop(&mut self, signal: &str) -> Result<ExitStatus, ProcessError> {
        self.process.signal(signal).map_err(failed(format!("sending SIG{signal}")))?;
        self.wait_until_ended()
    }
}

impl Deref for Process {
    type Target = NodeProcess;

    fn deref(&self) -> &NodeProcess {
        &self.process
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut NodeProcess {
        &mut self.process
    }
}

/// Returns a command without the `HIGHWATER_*` variables of the test, which `serve` would take for misspelt settings.
pub fn program(binary: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    remove_inherited_settings(&mut command);
    command
}

/// Runs a command without input, and returns its output. Unlike [`Command::output`], it does not hang if a node starts
/// that should have been refused.
///
/// # Errors
/// Returns an error if the program cannot be run, or at the time limit. The process is then killed.
pub fn run_to_end(command: &mut Command) -> Result<Output, ProcessError> {
    let mut process = Process::capture(command)?;
    process.close_input();
    let status = process.wait_until_ended()?;
    Ok(Output { status, stdout: read(&process.stdout), stderr: read(process.log()) })
}

fn read(output: &Path) -> Vec<u8> {
    fs::read(output).unwrap_or_else(|error| panic!("{}: {error}", output.display()))
}

pub(crate) fn failed(doing: String) -> impl FnOnce(io::Error) -> ProcessError {
    move |source| ProcessError::Io { doing, source }
}

fn starting(command: &Command) -> impl FnOnce(io::Error) -> ProcessError + use<> {
    failed(format!("starting {} (is it built?)", Path::new(command.get_program()).display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn the_two_outputs_of_a_command_are_kept_apart() {
        let output = run_to_end(&mut shell("echo out; echo err >&2; exit 3")).unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert_eq!(output.stdout, b"out\n");
        assert_eq!(output.stderr, b"err\n");
    }

    #[test]
    fn a_wait_ends_with_the_process_and_quotes_its_log() {
        let mut process = Process::capture(&mut shell("echo no disk >&2")).unwrap();
        let error = process.wait_until_printed("ready").unwrap_err().to_string();
        assert!(error.ends_with("its log ends with:\nno disk"), "{error}");
    }
}
