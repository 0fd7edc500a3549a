//! `highwater node may-stop`: asks whether the cluster can do without a node now. Changes nothing.

use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_client::Client;
use highwater_types::time_text::parse_duration;
use serde::Serialize;
use tokio::time::Instant;

use super::fetch_node;
use crate::views::StopCheck;
use crate::wait::{PollResult, Wait};

/// Time for which a command without `--timeout` asks again. While a partition changes its leader, no replica is in sync.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct MayStopArgs {
    /// Id of the node [default: the node that --server names]
    #[arg(value_name = "NODE")]
    node: Option<u64>,
    /// Wait up to this time until the node may stop, such as 90s or 5m [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

#[derive(Debug, Serialize)]
struct Answer<'a> {
    node_id: u64,
    #[serde(flatten)]
    check: &'a StopCheck,
}

pub(super) async fn run(args: &MayStopArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let node = match args.node {
        Some(node) => node,
        None => client.admin().describe_cluster().await?.answering_node_id,
    };
    let give_up_at = Instant::now() + args.timeout.unwrap_or(DEFAULT_TIMEOUT);
    let check = until_safe(node, give_up_at, client).await?;
    match format {
        OutputFormat::Json => print_json(&Answer { node_id: node, check: &check })?,
        OutputFormat::Table if check.may_stop => print_text(&format!(
            "node {node} may stop: the metadata and all replicated partitions keep a majority in sync\n"
        ))?,
        OutputFormat::Table => {}
    }
    match check.may_stop {
        true => Ok(()),
        false => Err(CliError::MustNotStop { node, dangers: check.dangers(), is_in_maintenance: false }),
    }
}

/// Asks until a node may stop, or until the given time. Returns the last answer.
pub(super) async fn until_safe(node: u64, give_up_at: Instant, client: &Client) -> Result<StopCheck, CliError> {
    let hint = format!("`highwater node may-stop {node}` asks again");
    let wait = Wait::within(None, format!("node {node} must not stop"), hint);
    wait.until(async || {
        Ok(match fetch_node(node, client).await?.stop_check {
            check if !check.may_stop && Instant::now() < give_up_at => {
                PollResult::Pending(format!("node {node} must not stop yet: {}", check.summary()))
            }
            check => PollResult::Done(check),
        })
    })
    .await
}
