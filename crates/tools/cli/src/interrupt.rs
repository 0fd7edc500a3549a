//! Handles Ctrl-C (SIGINT) and SIGTERM. The first signal stops the command gracefully. The second terminates
//! the process immediately, even if the command is blocked on its output.
//!
//! Signals within 100 ms of the first one are ignored as duplicates, because the `timeout` command signals
//! both the process and its process group.

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::CliError;

/// Signals within this time after the first one count as duplicates. Nobody presses a key twice that fast.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);

/// How to respond to a signal, given the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopRequest {
    /// The first request to stop.
    First,
    /// A duplicate of the first signal.
    Duplicate,
    /// A later signal that is not a duplicate. The process must exit immediately.
    Repeated,
}

/// Tells a repeated request to stop from one signal that arrives twice.
#[derive(Debug, Default)]
pub struct SignalDebouncer {
    first: Option<Instant>,
}

/// Notifies a command of the first signal. All clones are notified.
#[derive(Debug, Clone)]
pub struct Interrupt {
    received: watch::Receiver<bool>,
}

impl SignalDebouncer {
    /// Classifies a signal that was just received.
    pub fn observe(&mut self) -> StopRequest {
        match self.first {
            None => {
                self.first = Some(Instant::now());
                StopRequest::First
            }
            Some(first) if first.elapsed() <= DUPLICATE_WINDOW => StopRequest::Duplicate,
            Some(_) => StopRequest::Repeated,
        }
    }
}

impl Interrupt {
    /// Replaces the default handlers for SIGINT and SIGTERM. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the signal handlers cannot be installed.
    pub fn start() -> Result<Self, CliError> {
        let mut interrupt = signal(SignalKind::interrupt()).map_err(CliError::Start)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(CliError::Start)?;
        let (sender, received) = watch::channel(false);
        tokio::spawn(async move {
            let mut signals = SignalDebouncer::default();
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                match signals.observe() {
                    StopRequest::First => _ = sender.send_replace(true),
                    StopRequest::Duplicate => {}
                    StopRequest::Repeated => std::process::exit(highwater_types::exit_code::INTERRUPTED),
                }
            }
        });
        Ok(Self { received })
    }

    /// Waits for the first signal. Cancel-safe.
    pub async fn wait(&mut self) {
        // Cannot fail, because the sender lives as long as the runtime.
        let _ = self.received.wait_for(|received| *received).await;
    }

    /// Returns whether the command was asked to stop.
    pub fn is_received(&self) -> bool {
        *self.received.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn signals_within_100_ms_count_as_one_request() {
        let mut signals = SignalDebouncer::default();
        assert_eq!([signals.observe(), signals.observe()], [StopRequest::First, StopRequest::Duplicate]);
        tokio::time::advance(DUPLICATE_WINDOW + Duration::from_millis(1)).await;
        assert_eq!(signals.observe(), StopRequest::Repeated);
    }
}
