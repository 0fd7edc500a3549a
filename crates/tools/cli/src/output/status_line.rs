//! Shows the progress of a waiting command on stderr. On a terminal, a single line is redrawn. Otherwise,
//! state changes are printed as new lines, at most once every 5 seconds.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use tokio::time::Instant;

use super::escaped_lines;
use super::progress_bar::ProgressBar;

const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Status line on stderr for a command that is waiting. On a terminal, dropping this value clears the line.
#[derive(Debug)]
pub struct StatusLine {
    /// `None` if stderr is not a terminal.
    line: Option<ProgressBar>,
    printed: String,
    printed_at: Option<Instant>,
}

impl StatusLine {
    /// Shows nothing until the first update.
    pub fn start() -> Self {
        let line = io::stderr().is_terminal().then(|| ProgressBar::new(None));
        Self { line, printed: String::new(), printed_at: None }
    }

    /// Shows the current state. Does nothing if stderr is closed.
    pub fn show(&mut self, state: &str) {
        if let Some(line) = &self.line {
            return line.show(0, state);
        }
        let now = Instant::now();
        if self.printed != state && self.printed_at.is_none_or(|at| now >= at + LINE_INTERVAL) {
            let _ = writeln!(io::stderr().lock(), "{}", escaped_lines(state));
            state.clone_into(&mut self.printed);
            self.printed_at = Some(now);
        }
    }
}
