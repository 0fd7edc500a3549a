//! `highwater queue list`: lists queues with their lengths.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, counted, print_json, print_text, say};
use highwater_client::{Client, Clock as _, SystemClock};
use highwater_types::topic_name::DELAYED_TOPIC;

use super::command_in;
use crate::views::{QueueSummaryView, queue_table};

pub(super) async fn run(
    prefix: &str,
    all_vhosts: bool,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let queues = match all_vhosts {
        true => client.admin().list_queues_of_all_hosts(prefix).await?,
        false => client.admin().list_queues(prefix).await?,
    };
    let now = SystemClock.now();
    let queues: Vec<_> = queues.into_iter().map(|queue| QueueSummaryView::new(queue, now)).collect();
    match (format, prefix) {
        (OutputFormat::Json, _) => return print_json(&queues),
        (OutputFormat::Table, "") if queues.is_empty() => {
            say(&format!("no queues; create one with `{} create NAME`", command_in(client)));
        }
        (OutputFormat::Table, prefix) if queues.is_empty() => {
            say(&format!("no queue's name begins with '{prefix}'; `{} list` shows all", command_in(client)));
        }
        (OutputFormat::Table, _) => print_text(&queue_table(&queues).render_on(&Screen::stdout()))?,
    }
    if queues.is_empty() && !all_vhosts {
        say("`highwater queue list --all-vhosts` also looks in other virtual hosts");
    }
    for queue in queues {
        if let Some(error) = queue.error {
            say(&format!("the length of queue {} is unknown: {error}", queue.queue));
        }
    }
    let delayed = count_delayed(client).await;
    if delayed > 0 {
        let scope = if client.virtual_host().is_some() { ", in all virtual hosts" } else { "" };
        say(&format!("not in a queue yet{scope}: {}", counted(delayed, "delayed message")));
    }
    Ok(())
}

/// Counts the delayed messages of all queues. Returns 0 if the user has no right to see them.
async fn count_delayed(client: &Client) -> u64 {
    let Ok(levels) = client.admin().describe_topic(DELAYED_TOPIC, true).await else { return 0 };
    let offsets = levels.partitions.iter().filter_map(|level| level.offsets);
    offsets.map(|offsets| offsets.high_watermark.abs_diff(offsets.log_start_offset)).sum()
}
