//! Helpers for running commands to completion.

use std::io::Write as _;
use std::process::{Command, Output, Stdio};

use crate::TestError;

/// Runs a command that must succeed, and returns its standard output.
///
/// # Errors
/// Returns an error if the command cannot be started, or if it fails.
pub fn run(command: &mut Command) -> Result<String, TestError> {
    let line = format!("{command:?}");
    let output = command.stdin(Stdio::null()).output().map_err(TestError::io(line.clone()))?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(stdout);
    }
    let output_text = format!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    Err(TestError::Command { command: line, status: output.status.to_string(), output: output_text })
}

/// Runs a command with `input` on its standard input. If the command runs but fails, this function succeeds,
/// and the returned output contains the exit status.
///
/// # Errors
/// Returns an error if the command cannot be started.
pub fn run_with_input(command: &mut Command, input: &str) -> Result<Output, TestError> {
    let line = format!("{command:?}");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().map_err(TestError::io(line.clone()))?;
    if let Some(mut stdin) = process.stdin.take() {
        // Ignore write errors, because the command may exit before reading all of its input.
        let _ = stdin.write_all(input.as_bytes());
    }
    process.wait_with_output().map_err(TestError::io(line))
}
