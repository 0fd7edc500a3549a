//! Determines where a member starts to read a newly assigned partition. This is the group's committed offset
//! or, if there is none, the configured start position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_proto::v1::{FetchOffsetsRequest, FetchOffsetsResponse, TopicPartitions};
use highwater_types::{Offset, PartitionId};
use tokio::time::Instant;

use crate::cluster::LeaderLocation;
use crate::connections::Server;
use crate::consumer::StartPosition;
use crate::error::ClientError;
use crate::group::member::Member;
use crate::topic::PartitionKey;

/// Committed offset of each partition, or `None` if the group has not committed one. If some offsets cannot
/// be fetched, their partitions are omitted, and the second field contains the error.
pub(super) type StartOffsets = (BTreeMap<PartitionId, Option<Committed>>, Option<ClientError>);
/// An offset, and the leader epoch that was committed with it.
pub(super) type Committed = (Offset, Option<u64>);

impl Member {
    /// Returns the position from which to read a partition with this committed offset.
    pub(super) fn start_position(&self, committed: Option<Offset>) -> StartPosition {
        committed.map_or(self.config.start, StartPosition::Offset)
    }

    /// Fetches the committed offsets of these partitions. Some may be unavailable, for example because the
    /// coordinator does not know a new topic yet.
    pub(super) async fn fetch_start_offsets(
        &self,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<StartOffsets, ClientError> {
        let listed: Vec<PartitionId> = partitions.iter().copied().collect();
        let mut unplaced: BTreeSet<Arc<str>> = BTreeSet::new();
        let topics: Vec<TopicPartitions> = {
            let state = self.state();
            let keys = listed.iter().map(|partition| state.key(*partition));
            let is_unplaced =
                |key: &PartitionKey| !matches!(self.cluster.leader_location(key), LeaderLocation::At(_));
            unplaced.extend(keys.filter(is_unplaced).map(|key| key.topic));
            state.topic_partitions(&listed)
        };
        // Look up unknown leaders, so that the first reads go directly to them. Ignore failed lookups: without
        // a known leader, the reads go to any node, which forwards them.
        for topic in &unplaced {
            let _ = self.cluster.topic(topic).await;
        }
        // A member that has lost a partition can get it back while its last commit is still on its way. It would then
        // start before that offset, and process committed records again.
        drop(self.commit_lock.lock().await);
        let request = FetchOffsetsRequest { group: self.config.group.clone(), topics };
        let call = |server: Server| {
            let request = request.clone();
            async move { server.groups().fetch_offsets(request).await }
        };
        let deadline = Instant::now() + self.cluster.config.request_timeout;
        let FetchOffsetsResponse { offsets } = self.calls.call_until(deadline, call).await?;
        if offsets.len() != listed.len() {
            return Err(self.cluster.protocol("not one offset for each partition"));
        }
        let mut failed = None;
        let mut starts = BTreeMap::new();
        for (partition, told) in listed.into_iter().zip(offsets) {
            match told.error {
                None => {
                    _ = starts.insert(partition, told.offset.map(|offset| (Offset(offset), told.leader_epoch)))
                }
                Some(detail) => failed = Some(ClientError::from(detail)),
            }
        }
        Ok((starts, failed))
    }
}
