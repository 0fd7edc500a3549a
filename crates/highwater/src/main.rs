//! The `highwater` binary, which contains both the node and the command-line client.
//!
//! `main` parses the arguments and runs one command. It exits with 0 on success, 1 on failure, and 2 for
//! invalid arguments or settings. See [`CliError`] for the other exit codes. Results are written to stdout,
//! everything else to stderr.

mod cli;
mod commands;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod released;
mod settings;

use std::io::{self, Write as _};
use std::process::ExitCode;

use highwater_cli::error::CliError;
use highwater_cli::output::escaped_lines;

fn main() -> ExitCode {
    // A huge page makes 2 MiB resident for the few bytes that an idle partition uses of its buffers. The allocator asks for
    // none, but some machines use them unasked. If the call is forbidden, the node only needs more memory.
    let _ = highwater_system::os::disable_huge_pages();
    commands::completions::answer_shell();
    match commands::run(cli::parse()) {
        // In `highwater consume … | head`, it is normal for `head` to close the pipe.
        Ok(()) | Err(CliError::OutputClosed) => ExitCode::SUCCESS,
        Err(error) => {
            // Ignore errors, because nothing can be reported if stderr is closed.
            let _ = writeln!(io::stderr().lock(), "error: {}", escaped_lines(&error.to_string()));
            if let Some(hint) = error.hint() {
                let _ = writeln!(io::stderr().lock(), "hint: {}", escaped_lines(&hint));
            }
            ExitCode::from(error.exit_code())
        }
    }
}
