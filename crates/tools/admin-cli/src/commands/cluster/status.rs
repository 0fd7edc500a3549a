//! `highwater cluster status`: shows the cluster's health on one screen and sets the exit code accordingly.

use std::time::Duration;

use clap::{Args, ValueEnum};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::Client;
use highwater_types::time_text::parse_duration;

use crate::views::{ClusterStatus, render_status};
use crate::wait::{PollResult, Wait};

/// The status must not be slow just when a node hangs.
const TRANSACTIONS_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater cluster status",
    "highwater cluster status --wait healthy --timeout 10m    # in a script, after a restart",
))]
pub struct StatusArgs {
    /// Wait until the cluster is in this state, then show its status
    #[arg(long, value_enum, value_name = "STATE")]
    wait: Option<AwaitedState>,
    /// How long to wait for an answer, or for the state given with --wait
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AwaitedState {
    /// Every node answers, all planned voters vote in the metadata group, every partition has a leader, and
    /// all replicas are in sync
    Healthy,
    /// The cluster is healthy, and its balancer is on and has nothing left to do
    Balanced,
}

pub async fn run(args: StatusArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match args.wait {
        None => {
            let (unfinished, hint) = (
                "the cluster's health is unknown",
                "name more servers with --server, or set a longer --timeout",
            );
            let wait = Wait::within(Some(args.timeout), unfinished.to_owned(), hint.to_owned());
            show(&wait.call(fetch(client)).await?, format)
        }
        Some(state) => wait_until(state, args.timeout, client, format).await,
    }
}

async fn fetch(client: &Client) -> Result<ClusterStatus, CliError> {
    let admin = client.admin();
    let (status, listed) = tokio::join!(
        admin.cluster_status(),
        tokio::time::timeout(TRANSACTIONS_WAIT, admin.list_transactions(false))
    );
    let mut status = ClusterStatus::from(status?);
    // A coordinator that does not answer is among the problems.
    if let Ok(Ok(listed)) = listed {
        status.note_transactions(listed.transactions);
    }
    Ok(status)
}

async fn wait_until(
    state: AwaitedState,
    timeout: Duration,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let unfinished = match state {
        AwaitedState::Healthy => "the cluster is not healthy",
        AwaitedState::Balanced => "the cluster is not balanced",
    };
    let hint = "`highwater cluster status` shows what to do about it";
    let wait = Wait::within(Some(timeout), unfinished.to_owned(), hint.to_owned());
    let mut last = None;
    let outcome = wait
        .until(async || {
            let status = fetch(client).await?;
            let pending = match state {
                _ if !status.is_healthy => Some(status.summary()),
                AwaitedState::Healthy => None,
                AwaitedState::Balanced => status.why_unbalanced(),
            };
            last = Some(status);
            Ok(pending.map_or(PollResult::Done(()), PollResult::Pending))
        })
        .await;
    if let Some(status) = &last {
        print(status, format)?;
    }
    outcome
}

fn show(status: &ClusterStatus, format: OutputFormat) -> Result<(), CliError> {
    print(status, format)?;
    match status.problems.len() {
        0 => Ok(()),
        problems => Err(CliError::Unhealthy { problems }),
    }
}

fn print(status: &ClusterStatus, format: OutputFormat) -> Result<(), CliError> {
    match format {
        OutputFormat::Json => print_json(status),
        OutputFormat::Table => print_text(&render_status(status, &Screen::stdout())),
    }
}
