//! `highwater group list`: lists groups with their states and coordinators.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Cell, Screen, Table, print_json, print_text};
use highwater_client::{Client, GroupSummary};
use serde::Serialize;

use super::{check_complete, say_no_groups};
use crate::views::{GroupProtocolView, GroupStateView};

/// Entry in the output of `group list --output json`.
#[derive(Debug, Serialize)]
struct ListedGroup<'a> {
    group: &'a str,
    state: GroupStateView,
    protocol: GroupProtocolView,
    members: u32,
    coordinator_node_id: u64,
}

pub(super) async fn run(prefix: &str, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let list = client.admin().list_groups(prefix).await?;
    let groups: Vec<ListedGroup<'_>> = list.groups.iter().map(ListedGroup::from).collect();
    match format {
        OutputFormat::Json => print_json(&groups)?,
        OutputFormat::Table if groups.is_empty() => say_no_groups(prefix),
        OutputFormat::Table => {
            let mut table = Table::new(&["GROUP", "STATE", "PROTOCOL", "MEMBERS", "COORDINATOR"]);
            for group in groups {
                table.row(vec![
                    Cell::from(group.group.to_owned()),
                    group.state.cell(),
                    group.protocol.name().to_owned().into(),
                    group.members.to_string().into(),
                    group.coordinator_node_id.to_string().into(),
                ]);
            }
            print_text(&table.render_on(&Screen::stdout()))?;
        }
    }
    check_complete(list.errors)
}

impl<'a> From<&'a GroupSummary> for ListedGroup<'a> {
    fn from(group: &'a GroupSummary) -> Self {
        Self {
            group: &group.group,
            state: group.state.into(),
            protocol: group.protocol.into(),
            members: group.members,
            coordinator_node_id: group.coordinator.0,
        }
    }
}
