//! `highwater partition describe`: shows a partition with its leader, offsets and replicas.

use highwater_cli::args::OutputFormat;
use highwater_cli::error::CliError;
use highwater_cli::output::{Screen, print_json, print_text};
use highwater_client::{Client, ClientError};
use serde::Serialize;

use crate::views::{PartitionName, PartitionView};

/// Output of `partition describe --output json`.
#[derive(Debug, Serialize)]
struct DescribedPartition {
    topic: String,
    topic_id: String,
    #[serde(flatten)]
    partition: PartitionView,
    /// What the partition's reassignment is waiting for, if one is in progress.
    waits_for: Option<String>,
}

pub(super) async fn run(name: &PartitionName, client: &Client, format: OutputFormat) -> Result<(), CliError> {
    let topic = client.admin().describe_topic(&name.topic, true).await?;
    let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    let Some(partition) = topic.partitions.into_iter().find(|found| found.partition == name.partition) else {
        let (topic, partition) = (name.topic.clone(), name.partition);
        return Err(ClientError::NoSuchPartition { topic, partition, partitions }.into());
    };
    let moves = client.admin().list_reassignments().await?.reassignments;
    let waits_for = moves
        .into_iter()
        .find(|moved| moved.topic_id == topic.topic_id && moved.partition == name.partition)
        .map(|moved| moved.waits_for);
    let partition = PartitionView::from(partition);
    match format {
        OutputFormat::Json => print_json(&DescribedPartition {
            topic: topic.name,
            topic_id: topic.topic_id,
            partition,
            waits_for,
        }),
        OutputFormat::Table => {
            print_text(&partition.render(&name.to_string(), waits_for.as_deref(), &Screen::stdout()))
        }
    }
}
