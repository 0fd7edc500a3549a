//! Retries committed entries that could not be applied because the disk is full or no file descriptors are
//! left.
//!
//! This is rare in a running group, which reserves space before it proposes an entry. After a crash, however,
//! entries that are in the journal but not yet in the segments have no reservation, and other data may have
//! filled the disk since.
//!
//! [`ApplyRetry::failed`] decides by the phase of the group:
//! - If the error occurs while the group is starting, startup fails and can be retried. [`ApplyRetry::failure`]
//!   returns the cause.
//! - A running group retries the entry until it succeeds. A committed entry can be neither rejected nor
//!   skipped.
//!
//! Invariant: a group starts once, and it is waiting exactly while it retries an entry.

use std::time::Duration;

use highwater_storage::LogError;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Interval between attempts to apply an entry.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Running,
    /// Running, but retrying a committed entry that could not be applied.
    Waiting,
    Stopped,
}

/// Retry state, shared by a group's handles and its state machine.
pub(crate) struct ApplyRetry {
    phase: watch::Sender<Phase>,
    failure: Mutex<Option<LogError>>,
}

impl ApplyRetry {
    /// Creates the state for a group that is starting.
    pub(crate) fn new() -> Self {
        Self { phase: watch::Sender::new(Phase::Starting), failure: Mutex::new(None) }
    }

    /// Marks the group as running.
    pub(crate) fn started(&self) {
        let has_moved = self.move_from(Phase::Starting, Phase::Running);
        assert!(has_moved, "a group starts that is {:?}", *self.phase.borrow());
    }

    /// Marks the group as stopped. A waiting entry is no longer retried, but stays in the journal.
    pub(crate) fn stop(&self) {
        self.phase.send_replace(Phase::Stopped);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        *self.phase.borrow() == Phase::Stopped
    }

    /// Returns whether the group is retrying a committed entry that could not be applied.
    pub(crate) fn is_waiting(&self) -> bool {
        *self.phase.borrow() == Phase::Waiting
    }

    /// Waits until the group is retrying a committed entry. Cancel-safe.
    pub(crate) async fn until_waiting(&self) {
        // Cannot fail: `self` holds the sender.
        let _ = self.phase.subscribe().wait_for(|phase| *phase == Phase::Waiting).await;
    }

    /// Returns the first error that stopped the group, whether during startup or later.
    pub(crate) fn failure(&self) -> Option<LogError> {
        self.failure.lock().clone()
    }

    /// Waits before the next attempt to apply an entry that has failed with `error`. `is_first` is true after
    /// the first attempt.
    ///
    /// # Errors
    /// Returns `error` if the entry must not be retried.
    pub(crate) async fn failed(&self, error: LogError, is_first: bool) -> Result<(), LogError> {
        assert!(!is_first || !self.is_waiting(), "an entry is applied while an earlier one waits: {error}");
        let mut phase = self.phase.subscribe();
        let may_wait = matches!(*phase.borrow_and_update(), Phase::Running | Phase::Waiting);
        if !may_wait || !error.is_transient() {
            self.failure.lock().get_or_insert_with(|| error.clone());
            return Err(error);
        }
        if is_first {
            tracing::warn!(%error, "a committed entry cannot be applied; it is retried every second until the cause is gone");
        }
        self.move_from(Phase::Running, Phase::Waiting);
        tokio::select! {
            _ = phase.wait_for(|phase| *phase == Phase::Stopped) => Err(error),
            () = tokio::time::sleep(RETRY_INTERVAL) => Ok(()),
        }
    }

    /// Marks the group as running again after the waiting entry has been applied.
    pub(crate) fn resumed(&self) {
        if self.move_from(Phase::Waiting, Phase::Running) {
            tracing::info!("the committed entry that waited is applied");
        } else {
            assert!(self.is_stopped(), "a group resumes that is {:?}", *self.phase.borrow());
        }
    }

    fn move_from(&self, from: Phase, to: Phase) -> bool {
        self.phase.send_if_modified(|phase| {
            let moves = *phase == from;
            if moves {
                *phase = to;
            }
            moves
        })
    }
}
