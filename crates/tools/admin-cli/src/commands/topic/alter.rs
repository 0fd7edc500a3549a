//! `highwater topic alter`: sets a topic's configs or resets them to their defaults.

use clap::Args;
use highwater_cli::args::{OutputFormat, config};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use super::{is_keyed, warn_of_expiring_keys};
use crate::confirm::{is_typed, warn_before};
use crate::shorter_retention::{SettingChanges, confirm_for_topic};

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater topic alter orders --set retention.ms=1d --reset segment.bytes",
    "highwater topic describe orders                          # shows all configs",
))]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct AlterArgs {
    /// Name of the topic
    name: String,
    /// Set a config, such as retention.ms=7d or segment.bytes=64MiB; may be repeated
    #[arg(long, alias = "config", group = "change", value_name = "NAME=VALUE", value_parser = config::parse)]
    set: Vec<(String, String)>,
    /// Reset a config to its default; may be repeated
    #[arg(long, group = "change", value_name = "NAME")]
    reset: Vec<String>,
    /// Do not ask for confirmation if a shorter retention deletes records
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: AlterArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    warn_of_expiring_keys(&args.set);
    let changes = SettingChanges { set: &args.set, reset: &args.reset };
    let is_confirmed =
        args.yes || (is_typed() && confirm_for_topic(&client.admin(), &args.name, changes).await?);
    if let Some(loss) = loss_of_history(&args).filter(|_| !is_confirmed) {
        // A released script must still run, also if its user may not describe the topic.
        let topic = client.admin().describe_topic(&args.name, false).await;
        if topic.is_ok_and(|topic| is_keyed(&topic)) {
            warn_before(&format!("{} is a keyed topic, and {loss}", args.name)).await;
        }
    }
    let request = v1::AlterTopicConfigsRequest {
        topic: args.name.clone(),
        topic_id: String::new(),
        set: args.set.into_iter().collect(),
        reset: args.reset,
        validate_only: false,
    };
    let altered = client.admin().alter_topic_configs(request).await?;
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "name": args.name, "metadata_version": altered.metadata_version }))
        }
        OutputFormat::Table => print_text(&format!("changed topic {}\n", args.name)),
    }
}

/// Says how a change would shorten the histories of a keyed topic.
fn loss_of_history(args: &AlterArgs) -> Option<&'static str> {
    let sets = |wanted: &str, is_loss: fn(&str) -> bool| {
        args.set.iter().any(|(name, value)| name == wanted && is_loss(value))
    };
    let is_limit = |value: &str| value != "-1";
    if sets("cleanup.policy", |policy| policy.contains("compact")) {
        Some("compaction shortens the history of every key to its newest record")
    } else if sets("retention.ms", is_limit)
        || sets("retention.bytes", is_limit)
        || args.reset.iter().any(|name| name == "retention.ms")
    {
        Some("a limited retention deletes the oldest records from the history of every key")
    } else {
        None
    }
}
