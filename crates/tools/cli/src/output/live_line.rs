//! The last line of the terminal, which a progress bar redraws in place. All other output is printed above it.
//!
//! The line is stored in a global variable, because the code that writes log messages has no access to the
//! command's progress bar.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use indicatif::ProgressBar;

static LINE: Mutex<Option<ProgressBar>> = Mutex::new(None);

pub(super) fn set_live_line(bar: ProgressBar) {
    *line() = Some(bar);
}

/// Erases the line that is updated in place, if there is one.
pub fn clear_live_line() {
    if let Some(bar) = line().take() {
        bar.finish_and_clear();
    }
}

/// Hides the live line while `write` runs, so that the output of `write` appears above the line.
pub fn print_above<T>(write: impl FnOnce() -> T) -> T {
    let bar = line().clone();
    match bar {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}

fn line() -> MutexGuard<'static, Option<ProgressBar>> {
    // A panic cannot leave the `Option` partially written, so poisoning is harmless.
    LINE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes to stderr above the live line. For code that writes whole lines, such as the logger.
#[derive(Debug, Clone, Copy)]
pub struct StderrAboveLiveLine;

impl Write for StderrAboveLiveLine {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        print_above(|| io::stderr().lock().write(bytes))
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        print_above(|| io::stderr().lock().write_all(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
