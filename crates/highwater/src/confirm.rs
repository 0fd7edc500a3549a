//! Prompts the user to confirm irreversible actions. The prompt is printed to stderr, because stdout is
//! reserved for results.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use highwater_cli::error::CliError;
use highwater_cli::output::escaped_lines;

/// Prompts the user to type "y", unless `yes` is set. `what` describes the consequences of the action.
///
/// # Errors
/// Returns an error if the user does not confirm, or if stdin is not a terminal.
pub(crate) fn confirm(what: &str, yes: bool) -> Result<(), CliError> {
    if yes {
        return Ok(());
    }
    let answer = ask(what, "Continue? [y/N] ")?;
    match answer.to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::NotConfirmed),
    }
}

/// Prompts the user to type a specific word, unless `yes` is set. Unlike "y", a whole word is never typed by
/// accident.
///
/// # Errors
/// Returns the same errors as [`confirm`].
pub(crate) fn confirm_by_word(what: &str, word: &str, yes: bool) -> Result<(), CliError> {
    if yes || ask(what, &format!("Type \"{word}\" to continue: "))? == word {
        return Ok(());
    }
    Err(CliError::NotConfirmed)
}

fn ask(what: &str, question: &str) -> Result<String, CliError> {
    if !io::stdin().is_terminal() {
        return Err(CliError::NoTerminalToConfirm { what: what.to_owned() });
    }
    let mut err = io::stderr().lock();
    // Ignore errors: if stderr is closed, the user does not see the prompt and will not confirm.
    let _ = write!(err, "{}\n{question}", escaped_lines(what)).and_then(|()| err.flush());
    let mut answer = String::new();
    io::stdin()
        .lock()
        .read_line(&mut answer)
        .map_err(|cause| CliError::Unreadable { name: "the answer".to_owned(), cause })?;
    Ok(answer.trim().to_owned())
}
