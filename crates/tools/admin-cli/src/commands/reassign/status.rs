//! `highwater reassign status`: shows the moves in progress.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text, say};
use highwater_client::Client;

use super::list_reassignments;
use crate::views::reassignment_table;

pub(super) async fn run(client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let moves = list_reassignments(client).await?;
    if format == OutputFormat::Json {
        return print_json(&moves);
    }
    if moves.is_empty() {
        say("nothing is moving");
        return Ok(());
    }
    print_text(&reassignment_table(&moves).render_on(&Screen::stdout()))
}
