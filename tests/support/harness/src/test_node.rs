//! The one way in which tests run a node as a process.

use std::ffi::{OsStr, OsString};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use crate::process::failed;
use crate::{Process, ProcessError, program};

/// A node's command line, which can be started again and again, and its latest process, which is killed on drop.
///
/// From its first start on, it has all methods of that [`Process`]: they wait until it is ready, stop it, and read its
/// log. It adds no argument by itself, so it can run released versions too.
#[derive(Debug, Default)]
pub struct TestNode {
    wrapper: Vec<OsString>,
    /// The binary and its arguments.
    line: Vec<OsString>,
    /// Changes to the test's environment, in their order. `None` removes a variable.
    environment: Vec<(OsString, Option<OsString>)>,
    directory: Option<PathBuf>,
    log: Option<PathBuf>,
    process: Option<Process>,
    /// True from a start until [`TestNode::kill`], or until [`TestNode::take_exit_status`] reports the end.
    is_running: bool,
}

impl TestNode {
    /// Prepares `highwater serve`.
    pub fn serve(binary: impl AsRef<OsStr>) -> Self {
        Self::default().args([binary.as_ref(), OsStr::new("serve")])
    }

    /// Prepares `highwater dev`.
    pub fn dev(binary: impl AsRef<OsStr>) -> Self {
        Self::default().args([binary.as_ref(), OsStr::new("dev")])
    }

    /// Adds arguments.
    pub fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.line.extend(arguments.into_iter().map(|argument| argument.as_ref().to_owned()));
        self
    }

    /// Adds an option with its value.
    pub fn option(self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.args([OsStr::new(name), value.as_ref()])
    }

    /// Binds listeners, such as `grpc`, to an address. Several can share one with port 0.
    pub fn listen(self, listeners: &[&str], address: &str) -> Self {
        listeners.iter().fold(self, |node, name| node.option(&format!("--listen-{name}"), address))
    }

    /// Sets the working directory.
    pub fn in_directory(self, directory: &Path) -> Self {
        Self { directory: Some(directory.to_owned()), ..self }
    }

    /// Hides variables of the test's environment from the node. It never inherits `HIGHWATER_*`.
    pub fn without_variables(mut self, names: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.environment.extend(names.into_iter().map(|name| (name.into(), None)));
        self
    }

    /// Sets an environment variable for all later starts.
    pub fn set_environment(&mut self, name: impl Into<OsString>, value: impl Into<OsString>) {
        self.environment.push((name.into(), Some(value.into())));
    }

    /// Sets a command that execs the node at all later starts, such as `nsenter` and its flags.
    pub fn set_wrapper(&mut self, command: impl IntoIterator<Item = impl Into<OsString>>) {
        self.wrapper = command.into_iter().map(Into::into).collect();
    }

    /// Sets the file to which all later starts append their output. Without one, see [`Process::capture`].
    pub fn set_log(&mut self, log: PathBuf) {
        self.log = Some(log);
    }

    /// Returns the command line, for [`run_to_end`](crate::run_to_end).
    pub fn to_command(&self) -> Command {
        let mut line = self.wrapper.iter().chain(&self.line);
        let mut command = program(line.next().expect("`serve` or `dev` has named the binary"));
        command.args(line);
        for (name, value) in &self.environment {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        command
    }

    /// Starts the node without waiting for it. If it runs, kills it first.
    ///
    /// # Errors
    /// Returns an error if the log cannot be opened or the program cannot be run.
    pub fn spawn(&mut self) -> Result<(), ProcessError> {
        self.kill()?;
        self.process = Some(match &self.log {
            Some(log) => Process::start(&mut self.to_command(), log)?,
            None => Process::capture(&mut self.to_command())?,
        });
        self.is_running = true;
        Ok(())
    }

    /// Like [`TestNode::spawn`], but panics at an error.
    pub fn spawned(mut self) -> Self {
        self.spawn().expect("the binary runs");
        self
    }

    /// Returns the process id.
    ///
    /// # Errors
    /// Returns an error if the node is not running.
    pub fn process_id(&self) -> Result<u32, ProcessError> {
        Ok(self.running()?.id())
    }

    /// Sends a signal, such as `TERM`.
    ///
    /// # Errors
    /// Returns an error if the node is not running.
    pub fn signal(&self, name: &str) -> Result<(), ProcessError> {
        self.running()?.signal(name).map_err(failed(format!("sending SIG{name}")))
    }

    /// Kills the node with `SIGKILL` if it runs, and waits until it has exited.
    ///
    /// # Errors
    /// Returns an error if the process cannot be killed.
    pub fn kill(&mut self) -> Result<(), ProcessError> {
        if std::mem::take(&mut self.is_running) {
            self.deref_mut().kill().map_err(failed("killing the node".to_owned()))?;
        }
        Ok(())
    }

    /// Returns the exit status if the node has ended by itself since the previous call.
    ///
    /// # Errors
    /// Returns an error if the process cannot be watched.
    pub fn take_exit_status(&mut self) -> Result<Option<ExitStatus>, ProcessError> {
        if !self.is_running {
            return Ok(None);
        }
        let status = self.exit_status().map_err(failed("watching the node".to_owned()))?;
        self.is_running = status.is_none();
        Ok(status)
    }

    fn running(&self) -> Result<&Process, ProcessError> {
        self.process.as_ref().filter(|_| self.is_running).ok_or(ProcessError::NotRunning)
    }
}

impl Deref for TestNode {
    type Target = Process;

    fn deref(&self) -> &Process {
        self.process.as_ref().expect("the node has been started")
    }
}

impl DerefMut for TestNode {
    fn deref_mut(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node has been started")
    }
}
