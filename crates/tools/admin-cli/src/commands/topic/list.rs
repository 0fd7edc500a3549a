//! `highwater topic list`: lists topics.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Table, print_json, print_text, say};
use highwater_client::{Client, v1};
use serde_json::json;

#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only topics whose names start with this text
    #[arg(default_value = "")]
    prefix: String,
    /// Include the cluster's internal topics
    #[arg(long)]
    internal: bool,
    /// List the deleted topics that can be brought back instead
    #[arg(long, conflicts_with = "internal")]
    deleted: bool,
}

pub(super) async fn run(args: ListArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    if args.deleted {
        return super::undelete::list(&args.prefix, client, format).await;
    }
    let topics = client.admin().list_topics(&args.prefix, args.internal).await?;
    if format == OutputFormat::Json {
        let topic = |topic: &v1::TopicSummary| {
            json!({
                "name": topic.name,
                "topic_id": topic.topic_id,
                "partitions": topic.partitions,
                "replication_factor": topic.replication_factor,
                "internal": topic.internal,
            })
        };
        return print_json(&topics.iter().map(topic).collect::<Vec<_>>());
    }
    if topics.is_empty() {
        match args.prefix.as_str() {
            "" => say("no topics; create one with `highwater topic create NAME`"),
            prefix => say(&format!("no topic's name begins with '{prefix}'; `highwater topic list` shows all")),
        }
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "PARTITIONS", "REPLICAS", "ID"]);
    for topic in topics {
        let (partitions, replicas) = (topic.partitions.to_string(), topic.replication_factor.to_string());
        table.row(vec![topic.name, partitions, replicas, topic.topic_id]);
    }
    print_text(&table.render())
}
