//! `highwater group delete-offsets`: deletes a group's committed offsets for a topic.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, escaped, print_json, print_text};
use highwater_client::{Client, TopicPartition};
use serde_json::json;

use super::check_outcomes;

#[derive(Debug, Args)]
pub struct DeleteOffsetsArgs {
    /// Name of the group
    group: String,
    /// Delete the offsets for this topic
    #[arg(long)]
    topic: String,
    /// Delete only the offset for this partition; may be repeated
    #[arg(long = "partition", value_name = "N")]
    partitions: Vec<u32>,
}

pub(super) async fn run(
    args: DeleteOffsetsArgs,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let DeleteOffsetsArgs { group, topic, partitions: wanted } = args;
    let partitions = client.admin().describe_group(&group, false).await?.partitions;
    let meant: Vec<TopicPartition> = partitions
        .into_iter()
        .filter(|partition| partition.committed.is_some())
        .map(|partition| partition.partition)
        .filter(|of| *of.topic == *topic && (wanted.is_empty() || wanted.contains(&of.partition.0)))
        .collect();
    if !meant.is_empty() {
        check_outcomes("forgotten", client.admin().delete_offsets(&group, &meant).await?)?;
    }
    let count = counted(meant.len() as u64, "offset");
    match format {
        OutputFormat::Json => {
            let partitions: Vec<u32> = meant.iter().map(|of| of.partition.0).collect();
            print_json(&json!({ "group": group, "topic": topic, "partitions": partitions }))
        }
        OutputFormat::Table => {
            print_text(&format!("deleted {count} of topic {topic} from group {}\n", escaped(&group)))
        }
    }
}
