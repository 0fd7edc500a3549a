//! `highwater node remove`: permanently removes a node from the cluster. Succeeds even if the node has already
//! been removed.

use clap::Args;
use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{counted, print_json, print_text};
use highwater_client::{Client, ClientError, v1};
use highwater_types::ErrorCode;
use serde_json::json;

use super::fetch_node;
use crate::confirm::{confirm, warn_before};

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Id of the node
    #[arg(value_name = "NODE")]
    node: u64,
    /// Remove a running node without `node drain`. The node must have no replicas even so
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: &RemoveArgs, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let node = args.node;
    // The request contains the incarnation of the node that the user wants to remove. If a new node takes over
    // the id in the meantime, the new node is not removed.
    let seen = match fetch_node(node, client).await {
        Ok(found) => found.node,
        Err(CliError::Client(ClientError::Api(detail))) if detail.code == ErrorCode::InvalidRequest.name() => {
            return confirm_already_removed(node, client, format).await;
        }
        Err(error) => return Err(error),
    };
    warn_of_deleted_topics(node, client).await;
    if args.force {
        let alive = if seen.is_reachable { "answers" } else { "does not answer" };
        let what = format!(
            "Node {node} ({}, {alive}) will be removed from the cluster permanently. Its data directory can never be used again.",
            seen.address
        );
        confirm(&what, args.yes)?;
    }
    let request =
        v1::RemoveNodeRequest { node_id: node, incarnation: seen.incarnation.clone(), force: args.force };
    client.admin().remove_node(request).await?;
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "node_id": node, "incarnation": seen.incarnation, "removed": true }))
        }
        OutputFormat::Table => {
            let running = if seen.is_reachable { "; its process will exit" } else { "" };
            print_text(&format!("removed node {node}{running}\n"))
        }
    }
}

/// A drain does not move the replicas of deleted topics, and the API does not say where they are.
async fn warn_of_deleted_topics(node: u64, client: &Client) {
    // Only a warning, so the removal does not depend on it.
    let deleted = client.admin().list_deleted_topics().await.unwrap_or_default();
    if deleted.is_empty() {
        return;
    }
    let topics = counted(deleted.len() as u64, "deleted topic");
    warn_before(&format!(
        "{topics} can still be brought back (`highwater topic list --deleted`). The removal erases those that had a \
         replica on node {node}. To keep one, undelete it and drain the node again"
    ))
    .await;
}

/// Requests the removal of a node that the cluster does not list. Succeeds if the node has already been
/// removed. The request does not set `force`, so it cannot remove a node that is currently joining.
async fn confirm_already_removed(node: u64, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    client.admin().remove_node(v1::RemoveNodeRequest { node_id: node, ..Default::default() }).await?;
    match format {
        OutputFormat::Json => print_json(&json!({ "node_id": node, "incarnation": null, "removed": true })),
        OutputFormat::Table => print_text(&format!("node {node} has already been removed\n")),
    }
}
