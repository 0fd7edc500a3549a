//! Runs a node in this process until the process receives a stop signal or the node fails.
//!
//! The first Ctrl-C or SIGTERM stops the node gracefully. A second one terminates the process immediately.
//! Even then no data is lost, because the node recovers at its next start. A node started by `dev` or `tour`
//! also stops when its standard input is closed, which happens when the parent process exits. After a disk
//! failure, the process exits with a dedicated exit code.

mod broken_invariant;

use std::io;

use highwater_cli::error::CliError;
use highwater_cli::interrupt::{SignalDebouncer, StopRequest};
use highwater_cli::output::say;
use highwater_server::{Node, NodeFailure, StartError};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Destination of notices such as "stopping".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notices {
    /// Text on standard error, for people.
    Text,
    /// The log, for programs.
    Log,
}

/// Events that stop the node gracefully.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopOn {
    /// Ctrl-C or SIGTERM.
    Signal,
    /// Ctrl-C, SIGTERM or the end of standard input.
    SignalOrInputEnd,
}

/// Runs a node until the process receives a stop signal or the node fails. Calls `announce` once the node is
/// ready, and then runs `while_serving`, which never completes.
pub(crate) async fn run(
    start: impl Future<Output = Result<Node, StartError>>,
    notices: Notices,
    stop_on: StopOn,
    announce: impl FnOnce(&Node) -> Result<(), CliError>,
    while_serving: impl AsyncFnOnce(&Node) -> !,
) -> Result<(), CliError> {
    broken_invariant::exit_on_panic_in(&broken_invariant::REPLICATION);
    let mut stop = StopSignals::new(stop_on).map_err(CliError::Start)?;
    let node = tokio::select! {
        started = start => started.map_err(start_failed)?,
        // The node has not acknowledged anything yet, so the process can simply exit.
        () = stop.received() => return Ok(()),
    };
    announce(&node)?;
    tokio::select! {
        failure = node.failed() => {
            if matches!(failure, NodeFailure::ShutOut { .. }) {
                finish_open_calls(node, &mut stop).await;
            }
            return Err(CliError::NodeFailed(failure));
        }
        () = stop.received() => {}
        never = while_serving(&node) => match never {},
    }
    notices.say("stopping; press Ctrl-C again to stop immediately");
    tokio::select! {
        ended = node.shutdown() => ended.map_err(CliError::NodeShutdown)?,
        () = stop.received() => std::process::exit(highwater_types::exit_code::INTERRUPTED),
    }
    notices.say("stopped");
    Ok(())
}

/// Converts a node's startup error to a [`CliError`]. If the node itself failed, for example because of its
/// disk, the exit code is the same as for a failure after startup.
fn start_failed(error: StartError) -> CliError {
    match error {
        StartError::Failed(failure) => CliError::NodeFailed(failure),
        error => CliError::NodeStart(error.into()),
    }
}

/// Shuts down a node that is no longer in its cluster. Unlike after a disk failure, the node first responds
/// to calls in progress, such as the call that removed it.
async fn finish_open_calls(node: Node, stop: &mut StopSignals) {
    tokio::select! {
        ended = node.shutdown() => {
            if let Err(error) = ended {
                tracing::warn!(%error, "the node did not shut down cleanly");
            }
        }
        () = stop.received() => {}
    }
}

impl Notices {
    fn say(self, text: &str) {
        match self {
            Self::Text => say(text),
            Self::Log => tracing::info!("{text}"),
        }
    }
}

/// Receives stop signals and, optionally, the end of standard input.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    signals: SignalDebouncer,
    input_end: Option<oneshot::Receiver<()>>,
}

impl StopSignals {
    pub(crate) fn new(stop_on: StopOn) -> io::Result<Self> {
        let input_end = match stop_on {
            StopOn::Signal => None,
            StopOn::SignalOrInputEnd => Some(watch_input()?),
        };
        let (interrupt, terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, signals: SignalDebouncer::default(), input_end })
    }

    /// Waits for the next stop signal. Signals in quick succession count as one. Cancel-safe.
    pub(crate) async fn received(&mut self) {
        loop {
            self.next().await;
            if self.signals.observe() != StopRequest::Duplicate {
                return;
            }
        }
    }

    async fn next(&mut self) {
        let ended = async {
            match &mut self.input_end {
                Some(end) => {
                    // An error means that the thread reading standard input has exited. Treat it as the end of
                    // the input.
                    let _ = end.await;
                }
                None => std::future::pending().await,
            }
        };
        let input_ended = tokio::select! {
            _ = self.interrupt.recv() => false,
            _ = self.terminate.recv() => false,
            () = ended => true,
        };
        if input_ended {
            // Standard input ends only once, so do not wait for its end again.
            self.input_end = None;
        }
    }
}

/// Starts a thread that reads standard input and reports when the input ends.
fn watch_input() -> io::Result<oneshot::Receiver<()>> {
    let (ended, end) = oneshot::channel();
    std::thread::Builder::new().name("input".to_owned()).spawn(move || {
        // No input is expected. A read error counts as the end of the input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        // Ignore a failure to send, because it only means that the process is already shutting down.
        let _ = ended.send(());
    })?;
    Ok(end)
}
