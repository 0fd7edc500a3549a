//! `highwater partition transfer`: transfers leadership to another replica, which also becomes the preferred
//! leader.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use crate::views::PartitionName;

pub(super) async fn run(
    name: &PartitionName,
    to: u64,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let request = v1::TransferLeaderRequest {
        topic: name.topic.clone(),
        topic_id: String::new(),
        partition: name.partition,
        to_node_id: to,
    };
    client.admin().transfer_leader(request).await?;
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "topic": name.topic, "partition": name.partition, "leader_node_id": to }))
        }
        OutputFormat::Table => print_text(&format!("{name} is led by node {to}\n")),
    }
}
