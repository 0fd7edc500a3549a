//! Keeps the newest warnings and errors of this process in memory, for `highwater debug bundle`.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, fmt};

use super::filter::full_filter;

/// Together at most a megabyte.
const LINES_MAX: usize = 500;
const LINE_BYTES_MAX: usize = 2 << 10;

static LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Returns the lines, oldest first.
pub fn recent_problems() -> Vec<String> {
    lines().iter().cloned().collect()
}

pub(super) fn layer<S: tracing::Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    // The audit log stays out: the user's name in a failed login can be a password in the wrong field.
    let filter = EnvFilter::new(full_filter("warn,highwater::audit=off"));
    fmt::layer().with_ansi(false).with_writer(|| Line).with_filter(filter)
}

fn lines() -> MutexGuard<'static, VecDeque<String>> {
    LINES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The layer writes each event with one call.
struct Line;

impl io::Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line = String::from_utf8_lossy(&bytes[..bytes.len().min(LINE_BYTES_MAX)]).trim_end().to_owned();
        let mut lines = lines();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
