//! `highwater group describe`: shows a group's members, partitions and lag.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::Client;

use super::time_lag::describe_with_time_lag;

pub(super) async fn run(group: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let view = describe_with_time_lag(group, client).await?;
    match format {
        OutputFormat::Json => print_json(&view),
        OutputFormat::Table => print_text(&view.render(&Screen::stdout())),
    }
}
