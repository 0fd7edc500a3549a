//! `highwater node replace`: consents that an empty data directory takes the place of a node's, even if records are lost.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use super::fetch_node;
use crate::confirm::confirm;

#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// Id of the node
    #[arg(value_name = "NODE")]
    node: u64,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: &ReplaceArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let (node, found) = (args.node, fetch_node(args.node, client).await?);
    let mut what =
        format!("Once node {node} joins with an empty data directory, its old one can never be used again.");
    what.push_str("\nDeleted topics that have no majority without it can no longer be brought back.");
    if found.node.only_replicas > 0 {
        let partitions = counted(found.node.only_replicas.into(), "partition");
        what.push_str(&format!("\nIt has the only replica of {partitions}: these records are lost."));
    }
    if !found.stop_check.may_stop {
        what.push_str(&format!(
            "\nSome partitions have no majority without it: {}.\nThey continue from a replica that has all acknowledged \
             records. If none is sure to have them, `highwater cluster status` says what to do.",
            found.stop_check.summary()
        ));
    }
    // The cluster refuses to replace a node that answers, and says so.
    confirm(&what, args.yes || found.node.is_reachable)?;
    let incarnation = found.node.incarnation;
    client
        .admin()
        .replace_node(v1::ReplaceNodeRequest { node_id: node, incarnation: incarnation.clone() })
        .await?;
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "node_id": node, "incarnation": incarnation, "may_be_replaced": true }))
        }
        OutputFormat::Table => print_text(&format!("node {node} may now join with an empty data directory\n")),
    }
}
