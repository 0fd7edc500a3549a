//! Prompts the user to confirm irreversible actions. The prompt is printed to stderr, because stdout is
//! reserved for results.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::time::Duration;

use highwater_cli::error::CliError;
use highwater_cli::output::{escaped_lines, say};

/// Enough to read two lines and press Ctrl-C.
const READING_TIME: Duration = Duration::from_secs(10);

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
/// Returns an error if the user types something else, or if stdin is not a terminal.
pub fn confirm_by_word(what: &str, word: &str, yes: bool) -> Result<(), CliError> {
    if yes || ask(what, &format!("Type \"{word}\" to continue: "))? == word {
        return Ok(());
    }
    Err(CliError::NotConfirmed)
}

/// Warns of a loss, and on a terminal leaves time to cancel. For commands that were released without a prompt, which
/// would make a script on a terminal wait forever.
pub(crate) async fn warn_before(loss: &str) {
    say(&format!("warning: {loss}"));
    if is_typed() {
        say(&format!("continuing in {} seconds; Ctrl-C cancels", READING_TIME.as_secs()));
        tokio::time::sleep(READING_TIME).await;
    }
}

/// A script that was started from a terminal inherits it, but usually redirects at least one of the three streams.
pub(crate) fn is_typed() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && io::stderr().is_terminal()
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
