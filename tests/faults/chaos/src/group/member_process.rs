//! A process in which group members run. It runs this same program in a separate network namespace. If the
//! process is killed, a new one replaces it.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use highwater_crash::TestError;
use highwater_crash::command::run;
use tokio::time::{Instant, sleep};

use super::events::{Event, EventPipe};
use super::member;
use crate::network::{Network, Party};

pub(super) struct MemberProcess {
    number: u8,
    /// Number of earlier processes with the same member number.
    restarts: u32,
    seed: u64,
    /// Profile with which the member logs in. `None` in a run without TLS.
    profile: Option<PathBuf>,
    log: PathBuf,
    /// The process, or `None` once it has been killed.
    child: Option<Child>,
}

impl MemberProcess {
    /// Starts the member's first process, which sends its events to `pipe` and writes its log to `directory`.
    pub(super) fn start(
        number: u8,
        seed: u64,
        profile: Option<PathBuf>,
        directory: &Path,
        pipe: &EventPipe,
    ) -> Result<Self, TestError> {
        let log = directory.join(format!("member-{number}.log"));
        let mut process = Self { number, restarts: 0, seed, profile, log, child: None };
        process.child = Some(process.spawn(pipe)?);
        Ok(process)
    }

    /// Returns the process name, which is the prefix of the names of all members that run in the process.
    pub(super) fn name(&self) -> String {
        process_name(self.number, self.restarts)
    }

    /// Kills the process and waits until it has exited, then sends [`Event::Ended`].
    pub(super) fn kill(&mut self, pipe: &EventPipe) -> Result<(), TestError> {
        if let Some(mut child) = self.child.take() {
            child.kill().map_err(TestError::io("killing a member"))?;
            child.wait().map_err(TestError::io("waiting for a killed member"))?;
        }
        pipe.send(&self.name(), Event::Ended)
    }

    /// Starts a replacement for an exited process.
    pub(super) fn restart(&mut self, pipe: &EventPipe) -> Result<(), TestError> {
        self.restarts += 1;
        self.child = Some(self.spawn(pipe)?);
        Ok(())
    }

    pub(super) fn signal(&self, name: &str) -> Result<(), TestError> {
        let Some(child) = &self.child else { return Ok(()) };
        run(Command::new("kill").args([&format!("-{name}"), &child.id().to_string()])).map(drop)
    }

    /// If the process exited without being killed, returns a description of its exit.
    pub(super) fn ended(&mut self) -> Result<Option<String>, TestError> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.try_wait().map_err(TestError::io("watching a member"))?;
        Ok(status
            .map(|status| format!("member {} ended with {status}; see {}", self.name(), self.log.display())))
    }

    /// Makes the member leave the group, and waits until the process has exited.
    pub(super) async fn leave(mut self, within: Duration) -> Result<(), String> {
        let name = self.name();
        let Some(child) = &mut self.child else { return Ok(()) };
        // Closing standard input makes the member leave.
        drop(child.stdin.take());
        let deadline = Instant::now() + within;
        loop {
            match child.try_wait() {
                Ok(Some(status)) if status.success() => return Ok(()),
                Ok(Some(status)) => return Err(format!("member {name} left and ended with {status}")),
                Ok(None) if Instant::now() < deadline => sleep(Duration::from_millis(20)).await,
                // Dropping `self` kills the process.
                Ok(None) => return Err(format!("member {name} did not leave within {within:?}")),
                Err(error) => return Err(format!("watching member {name}: {error}")),
            }
        }
    }

    fn spawn(&self, pipe: &EventPipe) -> Result<Child, TestError> {
        let program = std::env::current_exe().map_err(TestError::io("finding this program"))?;
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(TestError::io("opening a member's log"))?;
        let wrapper = Network::run_as(Party::Member(self.number));
        // Every process of a run gets a different seed.
        let own_seed = self.seed ^ (u64::from(self.number) << 32) ^ u64::from(self.restarts);
        Command::new(&wrapper[0])
            .args(&wrapper[1..])
            .arg(program)
            .env(member::NAME, self.name())
            .env(member::SEED, own_seed.to_string())
            .envs(self.profile.iter().map(|profile| (member::PROFILE, profile)))
            .stdin(Stdio::piped())
            .stdout(pipe.try_clone()?)
            .stderr(OwnedFd::from(log))
            .spawn()
            .map_err(TestError::io("starting a member"))
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Ignore errors, because the process may already have exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn process_name(number: u8, restarts: u32) -> String {
    format!("{number}.{restarts}")
}
