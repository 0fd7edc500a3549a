//! `highwater reassign`: moves replicas between nodes according to a plan, which the operator can review
//! before applying it.

mod apply;
mod cancel;
mod plan;
mod plan_file;
mod status;
mod unpin;

use clap::Subcommand;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_client::Client;

use crate::views::ReassignmentView;

#[derive(Debug, Subcommand)]
pub enum ReassignCommand {
    /// Plan moves and show their cost, without changing anything
    Plan(plan::PlanArgs),
    /// Apply a plan and wait until it has been carried out. Safe to repeat
    #[command(after_help = examples!("highwater reassign apply plan.json"))]
    Apply(apply::ApplyArgs),
    /// Show the moves in progress
    Status,
    /// Cancel moves and restore the previous replicas
    #[command(after_help = examples!(
        "highwater reassign cancel orders-0",
        "highwater reassign cancel --all",
    ))]
    Cancel(cancel::CancelArgs),
    /// Let the balancer move partitions again that an operator has placed
    #[command(after_help = examples!(
        "highwater reassign unpin orders",
        "highwater reassign unpin --all",
    ))]
    Unpin(unpin::UnpinArgs),
}

pub async fn run(command: ReassignCommand, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    match command {
        ReassignCommand::Plan(args) => plan::run(args, client, format).await,
        ReassignCommand::Apply(args) => apply::run(&args, client, format).await,
        ReassignCommand::Unpin(args) => unpin::run(args, client, format).await,
        ReassignCommand::Status => status::run(client, format).await,
        ReassignCommand::Cancel(args) => cancel::run(args, client, format).await,
    }
}

async fn list_reassignments(client: &Client) -> Result<Vec<ReassignmentView>, CliError> {
    let listed = client.admin().list_reassignments().await?;
    Ok(listed.reassignments.into_iter().map(ReassignmentView::from).collect())
}
