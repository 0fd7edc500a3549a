//! Detects when the reader of stdout closes the pipe, even if there is nothing to write. For example,
//! `consume | head -1` exits as soon as `head` exits.

use std::future::pending;
use std::io;
use std::os::fd::AsFd as _;
use std::time::Duration;

use highwater_system::os;
use tokio::net::unix::pipe::Sender;
use tokio::time::{Instant, timeout};

/// No event tells that a pipe is empty. A reader that waits needs some microseconds, and a timer takes a millisecond.
const EAGER_TIME: Duration = Duration::from_micros(300);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);

/// Notices that the reader of stdout is gone, even while nothing is written.
#[derive(Debug)]
pub struct StdoutWatch {
    /// Duplicate of stdout, used only to watch its reader. `None` if stdout is a file, because files have no
    /// reader.
    stdout: Option<Sender>,
}

impl StdoutWatch {
    /// Starts watching stdout. Must be called within a Tokio runtime.
    pub fn start() -> Self {
        let stdout = io::stdout().as_fd().try_clone_to_owned();
        // Use the unchecked constructor, because the checked one would make stdout non-blocking for all
        // processes that share it.
        Self { stdout: stdout.and_then(Sender::from_owned_fd_unchecked).ok() }
    }

    /// Waits until the reader of a pipe has read all that was written. Returns `false` if it closes the pipe before
    /// that. Cancel-safe.
    pub async fn drained(&self) -> bool {
        let is_drained = || os::unread_in_pipe(io::stdout().as_fd()).is_none_or(|unread| unread == 0);
        let began = Instant::now();
        while !is_drained() {
            if began.elapsed() < EAGER_TIME {
                std::thread::yield_now();
            } else if timeout((began.elapsed() / 10).min(POLL_INTERVAL_MAX), self.closed()).await.is_ok() {
                return is_drained();
            }
        }
        true
    }

    /// Waits until the reader closes the pipe. Cancel-safe.
    pub async fn closed(&self) {
        if let Some(stdout) = &self.stdout
            && os::reader_gone(stdout).await.is_ok()
        {
            return;
        }
        pending().await
    }
}
