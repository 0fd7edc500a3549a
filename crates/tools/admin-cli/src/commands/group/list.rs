//! `highwater group list`: lists groups with their states, coordinators and stalls.

use clap::{Args, ValueEnum};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::examples;
use highwater_cli::output::{Cell, Screen, Table, print_json, print_text, say};
use highwater_client::{Client, ClientError, ErrorCode, GroupStall, GroupState, GroupSummary};
use serde::Serialize;

use super::{check_complete, say_no_groups};
use crate::views::{GroupProtocolView, GroupStateView, StallView};

/// Each call is answered from the memory of a coordinator.
const CALLS_AT_ONCE: usize = 16;

#[derive(Debug, Args)]
#[command(after_help = examples!(
    "highwater group list --topic orders                      # the groups that read a topic",
    "highwater group list billing --state empty",
))]
pub struct ListArgs {
    /// List only groups whose names start with this text
    #[arg(default_value = "")]
    prefix: String,
    /// List only groups in this state; may be repeated
    #[arg(long, value_enum, value_delimiter = ',', ignore_case = true)]
    state: Vec<State>,
    /// List only groups that read this topic, or have an offset for it
    #[arg(long)]
    topic: Option<String>,
    /// List only groups that have stopped committing although they lag
    #[arg(long)]
    stalled: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum State {
    Empty,
    Assigning,
    Reconciling,
    Stable,
}

impl From<State> for GroupState {
    fn from(state: State) -> Self {
        match state {
            State::Empty => Self::Empty,
            State::Assigning => Self::Assigning,
            State::Reconciling => Self::Reconciling,
            State::Stable => Self::Stable,
        }
    }
}

/// Entry in the output of `group list --output json`.
#[derive(Debug, Serialize)]
struct ListedGroup<'a> {
    group: &'a str,
    state: GroupStateView,
    protocol: GroupProtocolView,
    members: u32,
    coordinator_node_id: u64,
    stall: Option<StallView>,
}

pub(super) async fn run(args: &ListArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let mut list = client.admin().list_groups(&args.prefix).await?;
    let stalls = client.admin().stalled_groups(&args.prefix).await?;
    let has_any = !list.groups.is_empty();
    list.groups.retain(|group| {
        let has_state =
            args.state.is_empty() || args.state.iter().any(|state| GroupState::from(*state) == group.state);
        has_state && (!args.stalled || stalls.contains_key(&group.group))
    });
    if let Some(topic) = &args.topic {
        list.groups = readers_of(topic, list.groups, client).await?;
    }
    let groups: Vec<_> =
        list.groups.iter().map(|group| ListedGroup::new(group, stalls.get(&group.group).copied())).collect();
    match format {
        OutputFormat::Json => print_json(&groups)?,
        // The groups may all be on the coordinators that did not answer.
        OutputFormat::Table if groups.is_empty() && !list.errors.is_empty() => {}
        OutputFormat::Table if groups.is_empty() && has_any => say("no group fits these filters"),
        OutputFormat::Table if groups.is_empty() => say_no_groups(&args.prefix),
        OutputFormat::Table => {
            let mut table = Table::new(&["GROUP", "STATE", "PROTOCOL", "MEMBERS", "COORDINATOR", "STALL"])
                .optional(&["PROTOCOL", "STALL"]);
            for group in groups {
                table.row(vec![
                    Cell::from(group.group.to_owned()),
                    group.state.cell(),
                    group.protocol.name().to_owned().into(),
                    group.members.to_string().into(),
                    group.coordinator_node_id.to_string().into(),
                    StallView::cell(group.stall),
                ]);
            }
            print_text(&table.render_on(&Screen::stdout()))?;
        }
    }
    check_complete(list.errors)
}

async fn readers_of(
    topic: &str,
    groups: Vec<GroupSummary>,
    client: &Client,
) -> Result<Vec<GroupSummary>, ClientError> {
    let checked = stream::iter(groups).map(async |group| {
        match client.admin().describe_group(&group.group, false).await {
            Ok(found) => Ok(found.partitions.iter().any(|of| &*of.partition.topic == topic).then_some(group)),
            // The group was deleted after it was listed.
            Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => Ok(None),
            Err(error) => Err(error),
        }
    });
    let checked: Vec<_> = checked.buffered(CALLS_AT_ONCE).try_collect().await?;
    Ok(checked.into_iter().flatten().collect())
}

impl<'a> ListedGroup<'a> {
    fn new(group: &'a GroupSummary, stall: Option<GroupStall>) -> Self {
        Self {
            group: &group.group,
            state: group.state.into(),
            protocol: group.protocol.into(),
            members: group.members,
            coordinator_node_id: group.coordinator.0,
            stall: stall.map(StallView::from),
        }
    }
}
