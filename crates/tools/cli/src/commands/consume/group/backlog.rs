//! The backlog: records that the group had not read when this consumer started. With `--until-end`, the
//! consumer runs until the backlog has been read.
//!
//! In partitions owned by other members, records count as read once their offsets are committed.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client::v1::OffsetPlace;
use highwater_client::{Admin, ClientError, LogEnds, StartPosition, TopicPartition};
use highwater_types::{Offset, PartitionIndex};
use tokio::time::sleep;

use super::rebalance_reporter::PrintedOffsets;
use crate::output::warn_of_held_back;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) struct Backlog {
    admin: Admin,
    group: String,
    topic: String,
    /// End offset (exclusive) of the backlog in each partition that still has unread records.
    ends: BTreeMap<PartitionIndex, Offset>,
}

impl Backlog {
    /// Determines the backlog, up to the current end of each partition. `start` is the group's start position
    /// in partitions without a committed offset.
    pub(super) async fn measure(
        admin: Admin,
        group: String,
        topic: String,
        start: StartPosition,
    ) -> Result<Self, ClientError> {
        let described = admin.describe_topic(&topic, false).await?;
        let partitions: Vec<_> = described.partitions.iter().map(|of| PartitionIndex(of.partition)).collect();
        let latest = admin.log_ends(&topic, &partitions).await?;
        warn_of_held_back(latest.iter().map(|ends| ends.held_back()).sum());
        let starts = match start {
            StartPosition::Earliest => vec![None; partitions.len()],
            StartPosition::Latest => latest.iter().map(|ends| Some(ends.last_stable.offset())).collect(),
            StartPosition::Offset(offset) => vec![Some(offset); partitions.len()],
            StartPosition::Time(time) => {
                let found = admin.offsets_for_time(&topic, &partitions, time).await?;
                found
                    .into_iter()
                    .zip(&latest)
                    .map(|(found, ends)| found.or(Some(ends.high_watermark.offset())))
                    .collect()
            }
        };
        let starts: BTreeMap<_, _> = partitions.iter().copied().zip(starts).collect();
        // Other members may never commit the markers after the last record.
        let ends = partitions.into_iter().zip(latest.into_iter().map(LogEnds::readable_records_end)).collect();
        let mut backlog = Self { admin, group, topic, ends };
        backlog.remove_committed(&starts).await?;
        Ok(backlog)
    }

    pub(super) fn is_read(&self) -> bool {
        self.ends.is_empty()
    }

    /// Waits until the whole backlog has been printed by this consumer or committed by other members. Retries
    /// while nodes are unreachable.
    pub(super) async fn wait_until_read(mut self, printed: &PrintedOffsets) {
        loop {
            self.ends.retain(|partition, end| {
                printed
                    .next(&TopicPartition::new(self.topic.as_str(), *partition))
                    .is_none_or(|next| next < *end)
            });
            if self.is_read() {
                return;
            }
            if let Err(error) = self.remove_committed(&BTreeMap::new()).await {
                tracing::debug!(%error, "cannot fetch the group's progress; trying again");
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops tracking partitions whose backlog has been committed completely. Deleted records count only before the
    /// group's first commit. Afterwards they are a loss, which the consumer must report.
    async fn remove_committed(
        &mut self,
        starts: &BTreeMap<PartitionIndex, Option<Offset>>,
    ) -> Result<(), ClientError> {
        let partitions: Vec<PartitionIndex> = self.ends.keys().copied().collect();
        let named: Vec<_> =
            partitions.iter().map(|partition| TopicPartition::new(self.topic.as_str(), *partition)).collect();
        if named.is_empty() {
            return Ok(());
        }
        let committed = self.admin.fetch_offsets(&self.group, &named).await?;
        let log_starts = self.admin.offsets(&self.topic, &partitions, OffsetPlace::Earliest).await?;
        for ((partition, committed), log_start) in partitions.into_iter().zip(committed).zip(log_starts) {
            let next = committed.offset.or(starts.get(&partition).copied().flatten().max(log_start));
            if next >= self.ends.get(&partition).copied() {
                self.ends.remove(&partition);
            }
        }
        Ok(())
    }
}
