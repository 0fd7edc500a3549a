//! `highwater group list`: lists groups with their states, coordinators and stalls.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Cell, Screen, Table, print_json, print_text};
use highwater_client::{Client, GroupStall, GroupSummary};
use serde::Serialize;

use super::{check_complete, say_no_groups};
use crate::views::{GroupProtocolView, GroupStateView, StallView};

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

pub(super) async fn run(prefix: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let list = client.admin().list_groups(prefix).await?;
    let stalls = client.admin().stalled_groups(prefix).await?;
    let groups: Vec<_> =
        list.groups.iter().map(|group| ListedGroup::new(group, stalls.get(&group.group).copied())).collect();
    match format {
        OutputFormat::Json => print_json(&groups)?,
        // The groups may all be on the coordinators that did not answer.
        OutputFormat::Table if groups.is_empty() && !list.errors.is_empty() => {}
        OutputFormat::Table if groups.is_empty() => say_no_groups(prefix),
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
