//! `highwater topic delete`: deletes topics and all their records.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{bytes, counted, escaped, say};
use highwater_client::{Client, v1};

use crate::confirm::{confirm, is_typed};
use crate::delete_by_name::delete_by_name;

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Names of the topics
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: DeleteArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    if is_typed() && !args.yes {
        let mut lines = Vec::new();
        for name in &args.names {
            // If a topic cannot be described, its deletion reports why.
            lines.extend(client.admin().describe_topic(name, true).await.ok().as_ref().map(contents));
        }
        confirm(&format!("This deletes\n{}", lines.join("\n")), lines.is_empty())?;
    }
    let first = args.names[0].clone();
    delete_by_name("topic", "name", args.names, format, async |name| {
        let request = v1::DeleteTopicRequest { topic: name.to_owned(), topic_id: String::new() };
        let queue =
            client.admin().describe_topic(name, false).await.map(|topic| topic.queue).unwrap_or_default();
        client.admin().delete_topic(request).await?;
        if !queue.is_empty() {
            say(&format!("warning: the queue {} is deleted with its topic", escaped(&queue)));
        }
        Ok(())
    })
    .await?;
    if is_typed()
        && client
            .admin()
            .list_deleted_topics()
            .await
            .is_ok_and(|kept| kept.iter().any(|topic| topic.name == first))
    {
        say(&format!("for a while, `highwater topic undelete {first}` brings it back"));
    }
    Ok(())
}

fn contents(topic: &v1::TopicDescription) -> String {
    let known: Vec<_> = topic.partitions.iter().filter_map(|partition| partition.offsets).collect();
    let records =
        known.iter().map(|offsets| (offsets.high_watermark - offsets.log_start_offset).unsigned_abs()).sum();
    let has_open = known.iter().any(|offsets| offsets.held_back > 0);
    let transaction = if has_open { ", and an open transaction" } else { "" };
    let unknown =
        if known.len() < topic.partitions.len() { ", plus those of unavailable partitions" } else { "" };
    let queue = match topic.queue.as_str() {
        "" => String::new(),
        queue => format!(", and the queue {}", escaped(queue)),
    };
    format!(
        "  {}: {} with up to {} ({}){unknown}{transaction}{queue}",
        topic.name,
        counted(topic.partitions.len() as u64, "partition"),
        counted(records, "record"),
        bytes(known.iter().map(|offsets| offsets.size_bytes).sum())
    )
}
