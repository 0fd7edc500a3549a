//! `highwater queue describe`: shows a queue's length, consumers, held messages and failed messages.

use std::collections::BTreeSet;

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text, say};
use highwater_client::{Client, Clock as _, SystemClock};

use super::command_in;
use crate::views::QueueView;

pub(super) async fn run(queue: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let described = client.admin().describe_queue(queue).await?;
    let view = QueueView::new(described, SystemClock.now());
    if format == OutputFormat::Json {
        return print_json(&view);
    }
    print_text(&view.render(&Screen::stdout()))?;
    let failed_in: BTreeSet<&str> = view.dead_letters.iter().map(|letter| letter.queue.as_str()).collect();
    for queue in failed_in {
        say(&format!("`{} redrive {queue}` moves failed messages back to their queues", command_in(client)));
    }
    Ok(())
}
