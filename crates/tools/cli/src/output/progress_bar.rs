//! Shows the progress of a long task on the last line of the terminal: a bar if the total is known, otherwise
//! the elapsed time. Shows nothing if stderr is not a terminal. Only one progress bar can be shown at a time.

use std::io;

use indicatif::{ProgressDrawTarget, ProgressStyle};

use super::escaped;
use super::live_line;
use super::screen::width_of;

/// Template for a known total, and the number of columns before the message.
const BAR: (&str, usize) = ("[{bar:30}] {percent:>3}%  {msg}", 39);
/// Template for an unknown total, and the number of columns before the message.
const LINE: (&str, usize) = ("{elapsed:>4}  {msg}", 6);
/// Columns reserved for the `^C` that the terminal echoes. Without them, the echo could wrap onto a new line.
const CTRL_C_ECHO_COLUMNS: usize = "^C".len() + 1;
/// Width assumed if the terminal does not report one.
const DEFAULT_WIDTH: usize = 80;
const REDRAWS_PER_SECOND: u8 = 10;

/// A progress bar on the last line of the terminal. Dropping this value clears the line.
#[derive(Debug)]
pub struct ProgressBar {
    bar: indicatif::ProgressBar,
    /// Number of columns used by the bar itself, plus those reserved for the `^C` echo.
    taken: usize,
}

impl ProgressBar {
    /// Creates a hidden bar, which appears on the first call to [`ProgressBar::show`].
    pub fn new(total: Option<u64>) -> Self {
        let bar = indicatif::ProgressBar::with_draw_target(
            total,
            ProgressDrawTarget::stderr_with_hz(REDRAWS_PER_SECOND),
        );
        let (template, before) = if total.is_some() { BAR } else { LINE };
        let style = ProgressStyle::with_template(template).expect("the template is valid");
        bar.set_style(style.progress_chars("=> "));
        live_line::set_live_line(bar.clone());
        Self { bar, taken: before + CTRL_C_ECHO_COLUMNS }
    }

    /// Shows the current progress and a message.
    pub fn show(&self, done: u64, state: &str) {
        let room = width_of(&io::stderr()).unwrap_or(DEFAULT_WIDTH).saturating_sub(self.taken);
        self.bar.set_message(escaped(state).chars().take(room).collect::<String>());
        self.bar.set_position(done);
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        live_line::clear_live_line();
    }
}
