//! The trace of a run, with one line per event. Runs with the same seed must produce the same trace. After a
//! failure, the last lines are printed.

use std::fmt::Display;
use std::time::Duration;

use parking_lot::Mutex;

use crate::process::simulated_time;

/// Recorded events.
#[derive(Default)]
pub(crate) struct Trace {
    lines: Mutex<Vec<String>>,
    is_printed: bool,
}

impl Trace {
    /// Creates an empty trace. If `is_printed` is true, each new line is also printed.
    pub(crate) fn new(is_printed: bool) -> Self {
        Self { lines: Mutex::default(), is_printed }
    }

    /// Adds a line with the current simulated time. Must be called from a simulated host.
    pub(crate) fn note(&self, what: impl Display) {
        self.note_at(simulated_time().unwrap_or_default(), what);
    }

    /// Adds a line with the given simulated time.
    #[allow(clippy::print_stderr, reason = "a program for the terminal")]
    pub(crate) fn note_at(&self, at: Duration, what: impl Display) {
        let line = format!("{:>9.3} {what}", at.as_secs_f64());
        if self.is_printed {
            eprintln!("{line}");
        }
        self.lines.lock().push(line);
    }

    /// Returns the last `count` lines.
    pub(crate) fn tail(&self, count: usize) -> Vec<String> {
        let lines = self.lines.lock();
        lines[lines.len().saturating_sub(count)..].to_vec()
    }

    /// Returns an FNV-1a hash of all lines, for comparing traces.
    pub(crate) fn hash(&self) -> u64 {
        let lines = self.lines.lock();
        let bytes = lines.iter().flat_map(|line| line.bytes().chain(*b"\n"));
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        })
    }
}
