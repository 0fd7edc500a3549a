//! `highwater topic list`: lists topics with their sizes.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, bytes, print_json, print_text, say};
use highwater_client::{Client, v1};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

/// The list needs only the metadata, so it does not wait long for the leaders, which know the sizes.
const SIZES_WAIT: Duration = Duration::from_secs(3);
/// The sizes of earlier calls are shown even if a later call is too slow.
const TOPICS_PER_CALL: usize = 100;

#[derive(Debug, Args)]
#[command(after_help = examples!("highwater topic list", "highwater topic ls orders -o json"))]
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
    let described = describe(&topics, client).await;
    let size = |topic: &v1::TopicSummary| -> Option<u64> {
        let partitions = described.get(&topic.name)?.partitions.iter();
        partitions.map(|partition| Some(partition.offsets.as_ref()?.size_bytes)).sum()
    };
    if format == OutputFormat::Json {
        let topic = |topic: &v1::TopicSummary| {
            json!({
                "name": topic.name,
                "topic_id": topic.topic_id,
                "partitions": topic.partitions,
                "replication_factor": topic.replication_factor,
                "internal": topic.internal,
                "size_bytes": size(topic),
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
    let mut table = Table::new(&["NAME", "PARTITIONS", "REPLICAS", "ID", "SIZE"]);
    for topic in topics {
        let (partitions, replicas) = (topic.partitions.to_string(), topic.replication_factor.to_string());
        let size = size(&topic).map_or_else(|| "?".to_owned(), bytes);
        table.row(vec![topic.name, partitions, replicas, topic.topic_id, size]);
    }
    print_text(&table.render())
}

/// Leaves out the topics whose leaders are not heard from in time.
async fn describe(topics: &[v1::TopicSummary], client: &Client) -> BTreeMap<String, v1::TopicDescription> {
    let (admin, deadline, mut all) = (client.admin(), Instant::now() + SIZES_WAIT, BTreeMap::new());
    for topics in topics.chunks(TOPICS_PER_CALL) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        match timeout_at(deadline, admin.describe_topics_with_offsets(&names)).await {
            Ok(Ok(described)) => all.extend(described.into_iter().map(|topic| (topic.name.clone(), topic))),
            Ok(Err(error)) => tracing::debug!(%error, "the sizes of some topics are unknown"),
            Err(_) => break,
        }
    }
    all
}
