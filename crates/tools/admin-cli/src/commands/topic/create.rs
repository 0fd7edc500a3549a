//! `highwater topic create`: creates a topic.

use clap::Args;
use highwater_cli::args::{OutputFormat, config};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, v1};
use highwater_types::ErrorCode;
use serde_json::json;

use super::{pending_note, warn_of_expiring_keys, warn_of_two_replicas};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic create orders --partitions 12 --replication-factor 3",
    "highwater topic create clicks --config retention.ms=1h --config durability=memory",
))]
pub struct CreateArgs {
    /// Name of the topic: ASCII letters, digits, '.', '_' and '-'
    name: String,
    /// Number of partitions [default: the cluster's default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    partitions: Option<u32>,
    /// Number of replicas of each partition [default: the cluster's default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replication_factor: Option<u32>,
    /// Set a config, such as retention.ms=7d or segment.bytes=64MiB; may be repeated
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = config::parse)]
    configs: Vec<(String, String)>,
    /// Succeed if the topic exists, and leave it as it is
    #[arg(long)]
    if_not_exists: bool,
    /// Only check whether the topic could be created
    #[arg(long)]
    validate_only: bool,
}

pub(super) async fn run(args: CreateArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    warn_of_expiring_keys(&args.configs);
    let request = v1::CreateTopicRequest {
        name: args.name.clone(),
        partitions: args.partitions.unwrap_or(0),
        replication_factor: args.replication_factor.unwrap_or(0),
        configs: args.configs.into_iter().collect(),
        validate_only: args.validate_only,
    };
    let created = match client.admin().create_topic(request).await {
        Err(error) if args.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            return report_existing(&args.name, args.validate_only, client, format).await;
        }
        created => created?,
    };
    warn_of_two_replicas(&args.name, created.replication_factor);
    if format == OutputFormat::Json {
        return print_json(&json!({
            "name": args.name,
            "topic_id": created.topic_id,
            "partitions": created.partitions,
            "replication_factor": created.replication_factor,
            "partitions_pending": created.partitions_pending,
            "validate_only": args.validate_only,
            "is_new": true,
        }));
    }
    let did = if args.validate_only { "would create" } else { "created" };
    print_text(&format!(
        "{did} topic {} with {}, replication factor {}\n{}",
        args.name,
        counted(created.partitions.into(), "partition"),
        created.replication_factor,
        pending_note(created.partitions_pending)
    ))
}

async fn report_existing(
    name: &str,
    validate_only: bool,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    // A right to create a topic does not include the right to describe it, which only the fields of JSON need.
    if format == OutputFormat::Table {
        return print_text(&format!("topic {name} already exists, and stays as it is\n"));
    }
    let topic = client.admin().describe_topic(name, false).await?;
    print_json(&json!({
        "name": name,
        "topic_id": topic.topic_id,
        "partitions": topic.partitions.len(),
        "replication_factor": topic.replication_factor,
        "partitions_pending": topic.partitions.iter().filter(|partition| partition.leader_node_id.is_none()).count(),
        "validate_only": validate_only,
        "is_new": false,
    }))
}
