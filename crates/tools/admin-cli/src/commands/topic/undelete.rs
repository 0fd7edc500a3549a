//! `highwater topic undelete` and `topic list --deleted`: deleted topics that can be brought back.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Table, escaped, print_json, print_text, say};
use highwater_client::{Client, v1};
use highwater_types::TimestampMs;
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic list --deleted",
    "highwater topic undelete orders",
    "highwater topic undelete orders --as orders-old          # if a new topic has taken the name",
))]
pub struct UndeleteArgs {
    /// Name that the topic had
    name: String,
    /// Bring the topic back under this name
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Id of the topic, if several deleted ones had the name [default: the one that was deleted last]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
}

pub(super) async fn run(args: UndeleteArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let name = args.new_name.clone().unwrap_or_else(|| args.name.clone());
    let request = v1::UndeleteTopicRequest {
        topic: args.name,
        topic_id: args.id.unwrap_or_default(),
        new_name: args.new_name.unwrap_or_default(),
    };
    let back = client.admin().undelete_topic(request).await?;
    match format {
        OutputFormat::Json => print_json(
            &json!({ "name": name, "topic_id": back.topic_id, "metadata_version": back.metadata_version }),
        ),
        OutputFormat::Table => print_text(&format!("topic {} is back\n", escaped(&name))),
    }
}

pub(super) async fn list(prefix: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let mut topics = client.admin().list_deleted_topics().await?;
    topics.retain(|topic| topic.name.starts_with(prefix));
    if format == OutputFormat::Json {
        let topic = |topic: &v1::DeletedTopic| {
            json!({
                "name": topic.name,
                "topic_id": topic.topic_id,
                "partitions": topic.partitions,
                "deleted_at_ms": topic.deleted_at_ms,
                "kept_until_ms": topic.kept_until_ms,
            })
        };
        return print_json(&topics.iter().map(topic).collect::<Vec<_>>());
    }
    if topics.is_empty() {
        say("no deleted topic can be brought back");
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "PARTITIONS", "DELETED", "KEPT UNTIL", "ID"]);
    for topic in topics {
        let [deleted, kept] =
            [topic.deleted_at_ms, topic.kept_until_ms].map(|time| TimestampMs(time).date().to_string());
        table.row(vec![topic.name, topic.partitions.to_string(), deleted, kept, topic.topic_id]);
    }
    print_text(&table.render())
}
