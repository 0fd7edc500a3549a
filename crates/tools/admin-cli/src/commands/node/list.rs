//! `highwater node list`: lists all nodes with their state, disk space, and number of leaders and replicas.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::Client;

use crate::views::{ClusterStatus, node_table};

pub(super) async fn run(client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let status = ClusterStatus::from(client.admin().cluster_status().await?);
    match format {
        OutputFormat::Json => print_json(&status.nodes),
        OutputFormat::Table => print_text(&node_table(&status.nodes).render_on(&Screen::stdout())),
    }
}
