//! `highwater topic add-partitions`: adds partitions to a topic.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{print_json, print_text};
use highwater_client::{Client, v1};
use serde_json::json;

use super::pending_note;

pub(super) async fn run(
    name: String,
    total: u32,
    client: &Client,
    format: OutputFormat,
) -> Result<(), CliError> {
    let request = v1::AddPartitionsRequest {
        topic: name.clone(),
        topic_id: String::new(),
        total_partitions: total,
        validate_only: false,
    };
    let pending = client.admin().add_partitions(request).await?.partitions_pending;
    match format {
        OutputFormat::Json => {
            print_json(&json!({ "name": name, "partitions": total, "partitions_pending": pending }))
        }
        OutputFormat::Table => {
            print_text(&format!("topic {name} has {total} partitions\n{}", pending_note(pending)))
        }
    }
}
