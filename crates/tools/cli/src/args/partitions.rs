//! Resolves a command's `--partition` options.

use highwater_client::{Client, ClientError};
use highwater_types::PartitionIndex;

use crate::error::CliError;

/// Returns the partitions in `wanted`, or all partitions of the topic if `wanted` is empty.
///
/// # Errors
/// Returns an error if the topic or one of the partitions does not exist.
pub async fn selected_partitions(
    topic: &str,
    wanted: &[u32],
    client: &Client,
) -> Result<Vec<PartitionIndex>, CliError> {
    let described = client.admin().describe_topic(topic, false).await?;
    let count = u32::try_from(described.partitions.len()).unwrap_or(u32::MAX);
    if let Some(partition) = wanted.iter().copied().find(|partition| *partition >= count) {
        let topic = topic.to_owned();
        return Err(ClientError::NoSuchPartition { topic, partition, partitions: count }.into());
    }
    let is_wanted = |partition: &u32| wanted.is_empty() || wanted.contains(partition);
    Ok((0..count).filter(is_wanted).map(PartitionIndex).collect())
}
