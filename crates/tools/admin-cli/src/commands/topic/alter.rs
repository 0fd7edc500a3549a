//! `highwater topic alter`: sets a topic's configs or resets them to their defaults.

use clap::Args;
use highwater_cli::args::{OutputFormat, config};
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use super::warn_of_expiring_keys;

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
}

pub(super) async fn run(args: AlterArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    warn_of_expiring_keys(&args.set);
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
