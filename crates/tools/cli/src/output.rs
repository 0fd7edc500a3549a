//! Prints results to stdout, as text or JSON, and everything else to stderr.

mod abbreviate;
mod json;
mod live_line;
mod progress_bar;
mod screen;
mod status_line;
mod stdout_watch;
mod table;

use std::io::{self, Write};

use serde::Serialize;

use crate::error::CliError;

pub use abbreviate::abbreviated;
pub use highwater_types::wording::{bytes, counted, escaped, escaped_bytes, escaped_lines, name_list, span};
pub use json::write_json;
pub use live_line::{StderrAboveLiveLine, clear_live_line, print_above};
pub use progress_bar::ProgressBar;
pub use screen::{Screen, Tone};
pub use status_line::StatusLine;
pub use stdout_watch::StdoutWatch;
pub use table::{Cell, Table};

/// Prints a result as indented JSON, followed by a newline.
pub fn print_json(value: &impl Serialize) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    json::write_indented_json(&mut out, value)?;
    out.write_all(b"\n")?;
    Ok(out.flush()?)
}

/// Prints text that may contain colors. User-supplied names must first go through [`escaped`].
pub fn print_text(text: &str) -> Result<(), CliError> {
    let written = print_above(|| {
        let mut out = io::stdout().lock();
        out.write_all(text.as_bytes())?;
        out.flush()
    });
    Ok(written?)
}

/// Prints a message to stderr, with control characters escaped. Does nothing if stderr is closed.
pub fn say(text: &str) {
    let _ = print_above(|| writeln!(io::stderr().lock(), "{}", escaped_lines(text)));
}

/// Tells the user how many offsets readers cannot get yet, unless there are none.
pub fn warn_of_held_back(offsets: u64) {
    if offsets > 0 {
        let offsets = counted(offsets, "offset");
        say(&format!("warning: an open transaction holds back {offsets}: see `highwater transaction list`"));
    }
}
