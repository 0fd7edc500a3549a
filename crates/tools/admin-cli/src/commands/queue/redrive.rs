//! `highwater queue redrive`: moves failed messages back to the queues that they came from.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, escaped, print_json, print_text, say};
use highwater_client::Client;
use serde_json::json;

use super::command_in;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater queue describe emails                          # shows where its failed messages are",
    "highwater queue redrive emails.failed",
))]
pub(crate) struct RedriveArgs {
    /// Name of the queue that contains the failed messages
    queue: String,
}

pub(super) async fn run(args: RedriveArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let RedriveArgs { queue } = args;
    let redriven = client.admin().redrive_queue(&queue).await?;
    let (moved, kept) = (redriven.moved, redriven.kept);
    if format == OutputFormat::Json {
        return print_json(&json!({ "queue": queue, "moved": moved, "kept": kept }));
    }
    print_text(&format!("moved {} from queue {}\n", counted(moved, "message"), escaped(&queue)))?;
    if kept > 0 {
        let kept = counted(kept, "message");
        say(&format!(
            "{kept} stay in queue {queue}: they have not failed in another queue, or it was deleted, or it refuses their \
             size or schema"
        ));
        let described = client.admin().describe_queue(&queue).await?.queue.unwrap_or_default();
        for failed in described.dead_letter_queues {
            say(&format!(
                "the failed messages of queue {queue} are in {failed}: `{} redrive {failed}`",
                command_in(client)
            ));
        }
    }
    Ok(())
}
