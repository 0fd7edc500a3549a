//! `highwater reassign unpin`: hands partitions that an operator has placed back to the balancer.

use clap::{ArgGroup, Args};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").required(true))]
pub struct UnpinArgs {
    /// Unpin the partitions of this topic
    #[arg(group = "which", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    topic: Option<String>,
    /// Unpin all partitions
    #[arg(long, group = "which")]
    all: bool,
}

pub(super) async fn run(args: UnpinArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let request = v1::UnpinPartitionsRequest { topic: args.topic.unwrap_or_default() };
    let partitions = client.admin().unpin_partitions(request).await?.partitions;
    match format {
        OutputFormat::Json => print_json(&json!({ "unpinned": partitions })),
        OutputFormat::Table => print_text(&format!("unpinned {}\n", counted(partitions.into(), "partition"))),
    }
}
