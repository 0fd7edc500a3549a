//! `highwater reassign apply`: applies a plan and waits until all partitions have moved.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_json, print_text, say};
use highwater_client::{Client, v1};
use serde_json::json;

use super::{list_reassignments, plan_file};
use crate::views::{Plan, ReassignmentView};
use crate::wait::{PollResult, Wait, WaitArgs};

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// File written by `reassign plan --file`. `-` means stdin
    #[arg(value_name = "FILE")]
    plan: PathBuf,
    /// Only check whether the cluster would accept the plan
    #[arg(long)]
    validate_only: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(args: &ApplyArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let plan = plan_file::read(&args.plan)?;
    let count = counted(plan.moves.len() as u64, "partition");
    if plan.moves.is_empty() {
        say("the plan has no moves");
        return print_outcome(&plan, format, true, "");
    }
    let validate_only = args.validate_only;
    let request = v1::ApplyReassignmentRequest { plan: Some((&plan).into()), validate_only };
    let hint = "the cluster continues: `highwater reassign status` shows the progress, `highwater reassign cancel` restores \
                the previous replicas";
    let wait = Wait::new(&args.wait, "the plan is not complete".to_owned(), hint.to_owned());
    wait.call(async { Ok(client.admin().apply_reassignment(request).await?) }).await?;
    if validate_only {
        return print_outcome(&plan, format, false, &format!("would move {count}\n"));
    }
    if !args.wait.is_wanted() {
        let text = format!("moving {count}; `highwater reassign status` shows the progress\n");
        return print_outcome(&plan, format, false, &text);
    }
    wait.until(async || poll(&plan, client).await).await?;
    let rest = plan.remaining_moves().map(|rest| format!("{rest}\n")).unwrap_or_default();
    print_outcome(&plan, format, true, &format!("moved {count}\n{rest}"))
}

async fn poll(plan: &Plan, client: &Client) -> Result<PollResult<()>, CliError> {
    let moving: Vec<ReassignmentView> = list_reassignments(client)
        .await?
        .into_iter()
        .filter(|moved| plan.moves_partition(&moved.topic, moved.partition))
        .collect();
    if moving.is_empty() {
        check_placement(plan, client).await?;
        return Ok(PollResult::Done(()));
    }
    let total = plan.moves.len();
    let mut state =
        format!("{} of {} moved", total.saturating_sub(moving.len()), counted(total as u64, "partition"));
    let first = moving.iter().find(|moved| !moved.behind().is_empty()).or(moving.first());
    if let Some(first) = first {
        let behind = first.behind();
        let waits = match (behind.as_str(), first.waits_for.as_str()) {
            ("", "") => String::new(),
            ("", waits_for) => format!(": {waits_for}"),
            (behind, _) => format!(" is {behind} behind"),
        };
        state.push_str(&format!("; {}{waits}", first.name()));
    }
    Ok(PollResult::Pending(state))
}

/// Returns an error if any partition is not on its planned nodes. This happens if its move was cancelled or
/// changed after the plan was applied.
async fn check_placement(plan: &Plan, client: &Client) -> Result<(), CliError> {
    let topics: BTreeSet<&str> = plan.moves.iter().map(|moved| moved.topic.as_str()).collect();
    let mut placed = BTreeMap::new();
    for topic in topics {
        for partition in client.admin().describe_topic(topic, false).await?.partitions {
            placed.insert((topic, partition.partition), partition.replica_node_ids);
        }
    }
    for moved in &plan.moves {
        if placed.get(&(moved.topic.as_str(), moved.partition)) != Some(&moved.replica_node_ids) {
            return Err(CliError::NotPlacedAsPlanned { partition: moved.name() });
        }
    }
    Ok(())
}

fn print_outcome(plan: &Plan, format: OutputFormat, is_done: bool, text: &str) -> Result<(), CliError> {
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "partitions": plan.moves.len(), "more": plan.more, "is_done": is_done }))
        }
        OutputFormat::Table => print_text(text),
    }
}
