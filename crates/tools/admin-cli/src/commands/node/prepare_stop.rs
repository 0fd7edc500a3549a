//! `highwater node prepare-stop`: the hook of a supervisor that stops the node afterwards, whatever the result.

use std::time::Duration;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, ClientConfig};
use highwater_types::time_text::parse_duration;
use serde_json::json;
use tokio::time::Instant;

use crate::views::StopCheck;
use crate::wait::{PollResult, Wait};

/// A leadership that nobody has taken by then stays. Its partition holds an election when the node stops.
const HAND_OVER_TIME: Duration = Duration::from_secs(20);

#[derive(Debug, Args)]
pub struct PrepareStopArgs {
    /// Give up after this time, such as 90s or 5m
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
}

pub(super) async fn run(
    args: &PrepareStopArgs,
    client: &Client,
    config: &ClientConfig,
    format: OutputFormat,
) -> Result<(), CliError> {
    if config.servers.len() > 1 {
        return Err(CliError::Options { reason: "name the one node that is about to stop with --server" });
    }
    let hint = "`highwater cluster status` says what to do about the other nodes".to_owned();
    let wait = Wait::within(Some(args.timeout), "the cluster still needs the node".to_owned(), hint);
    let mut spared_since = None;
    let prepared = wait.until(async || {
        // A node that does not answer has nothing to hand over, so an error ends the wait.
        let progress = match client.admin().prepare_stop().await {
            Ok(progress) => progress,
            failed => return Ok(PollResult::Done(failed)),
        };
        let (node, check) =
            (progress.node_id, StopCheck::from(progress.stop_check.clone().unwrap_or_default()));
        if !check.may_stop {
            spared_since = None;
            return Ok(PollResult::Pending(format!("node {node} must not stop yet: {}", check.summary())));
        }
        if progress.leaders_left > 0 && spared_since.get_or_insert_with(Instant::now).elapsed() < HAND_OVER_TIME
        {
            let left = counted(progress.leaders_left.into(), "leadership");
            return Ok(PollResult::Pending(format!("node {node} hands over {left}")));
        }
        Ok(PollResult::Done(Ok(progress)))
    });
    let progress = prepared.await??;
    let (node, left) = (progress.node_id, progress.leaders_left);
    match format {
        OutputFormat::Json => print_json(
            &json!({ "node_id": node, "is_cluster_stopping": progress.is_cluster_stopping, "leaders_left": left }),
        ),
        OutputFormat::Table if progress.is_cluster_stopping => {
            print_text(&format!("stop node {node} now: all nodes that answer are stopping\n"))
        }
        OutputFormat::Table if left > 0 => print_text(&format!(
            "stop node {node} now: nobody has taken {}\n",
            counted(left.into(), "leadership")
        )),
        OutputFormat::Table => {
            print_text(&format!("stop node {node} now: it leads nothing that others can lead\n"))
        }
    }
}
