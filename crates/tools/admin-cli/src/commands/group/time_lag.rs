//! Measures a group's lag as a duration: for each partition, the age of the first record that the group has not
//! committed.

use std::sync::Arc;

use highwater_cli::error::CliError;
use highwater_client::{Admin, Client, GroupPartition};
use highwater_types::{Clock as _, SystemClock, TimestampMs};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::views::GroupView;

/// Maximum number of partitions read concurrently.
const READS_AT_ONCE_MAX: usize = 16;

pub(super) async fn describe_with_time_lag(group: &str, client: &Client) -> Result<GroupView, CliError> {
    let admin = client.admin();
    let described = admin.describe_group(group, true).await?;
    let since = first_uncommitted_timestamps(&described.partitions, &admin).await;
    let stalls = admin.stalled_partitions(group).await?;
    Ok(GroupView::new(described, &stalls, &since, SystemClock.now()))
}

/// For each partition, returns the timestamp of the first record that the group has not committed. The
/// timestamp is `None` if there is no such record or it cannot be read.
async fn first_uncommitted_timestamps(
    partitions: &[GroupPartition],
    admin: &Admin,
) -> Vec<Option<TimestampMs>> {
    let permits = Arc::new(Semaphore::new(READS_AT_ONCE_MAX));
    let mut reads = JoinSet::new();
    let waiting =
        partitions.iter().enumerate().filter(|(_, partition)| partition.lag.is_some_and(|lag| lag > 0));
    for (place, partition) in waiting {
        // Retention may have deleted the record at the committed offset. The group's next record is then the
        // first record in the log.
        let Some(first) = partition.committed.max(partition.log_start) else { continue };
        let (admin, permits, of) = (admin.clone(), Arc::clone(&permits), partition.partition.clone());
        reads.spawn(async move {
            let _permit = permits.acquire().await;
            let timestamp = admin.timestamp_at(&of.topic, of.partition, first).await;
            (
                place,
                timestamp.unwrap_or_else(|error| {
                    tracing::debug!(%error, partition = %of, "cannot read the first uncommitted record");
                    None
                }),
            )
        });
    }
    let mut since = vec![None; partitions.len()];
    while let Some(read) = reads.join_next().await {
        if let Ok((place, timestamp)) = read {
            since[place] = timestamp;
        }
    }
    since
}
