//! `highwater group remove-member`: frees the partitions of a member that has crashed.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{escaped, print_json, print_text};
use highwater_client::Client;
use serde_json::json;

use crate::views::group_member::{MemberView, member_name};

pub(super) async fn run(
    group: &str,
    member: &str,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let members = client.admin().describe_group(group, false).await?.members;
    let members: Vec<_> = members.into_iter().map(MemberView::from).collect();
    // `group describe` abbreviates the ids.
    let shown = members.iter().find(|view| member_name(&view.member_id, &members) == member);
    let id = shown.map_or(member, |view| &view.member_id);
    client.admin().remove_group_member(group, id).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "group": group, "member_id": id, "removed": true })),
        OutputFormat::Table => {
            print_text(&format!("removed member {} from group {}\n", escaped(member), escaped(group)))
        }
    }
}
