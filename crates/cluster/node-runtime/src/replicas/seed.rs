//! Gives the first replicas of a restored partition their state from the restore point. No record is downloaded.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_archive::{PartitionEntry, RestorePoint};
use highwater_consensus::{Member, Seed};
use highwater_consumer_groups::{CommittedOffset, GroupChange, GroupRecord};
use highwater_controller::{RestoreTime, TopicRecord};
use highwater_group_coordinator::AppliedGroups;
use highwater_partition::restored_seed;
use highwater_storage::RestoreError;
use highwater_types::topic_name::GROUPS_TOPIC;
use highwater_types::{ErrorCode, Offset, PartitionId, RaftGroupId, Term};
use tokio::time::timeout;

use super::LocalReplicas;
use super::log_options::{partition_log_options, shard_log_options};
use super::start_failure::StartFailure;

/// Other topics wait for their start meanwhile. The download goes on, and the next attempt finds it.
const DOWNLOAD_WAIT: Duration = Duration::from_secs(2);

impl LocalReplicas {
    /// Does nothing unless the partition is restored, and has no log yet.
    pub(super) async fn seed(
        &self,
        id: PartitionId,
        topic: &TopicRecord,
        voters: &BTreeSet<Member>,
    ) -> Result<(), StartFailure> {
        let group = RaftGroupId::Partition(id);
        let Some(source) =
            topic.restored_from.filter(|source| id.index.0 < source.partitions && !self.host.has_log(group))
        else {
            return Ok(());
        };
        let failed = |reason: String| StartFailure {
            code: ErrorCode::Unavailable,
            reason: format!("its restore waits: {reason}"),
        };
        let point = timeout(DOWNLOAD_WAIT, async { self.archive()?.point(source.point).await }).await;
        let point = point
            .map_err(|_| failed("the restore point is being downloaded".to_owned()))?
            .map_err(|error| failed(error.to_string()))?;
        // A queue's ledger may know an epoch of a partition that has no entry.
        let empty = PartitionEntry {
            term: point.partitions.iter().map(|entry| entry.term).max().unwrap_or(Term::ZERO),
            ..PartitionEntry::new(id)
        };
        let entry = point.entry(PartitionId { topic: source.topic, ..id }).unwrap_or(&empty);
        let (options, seed) = match topic.name.as_str() {
            GROUPS_TOPIC => (shard_log_options(), shard_seed(&point, entry, source.with_cluster)),
            _ => (partition_log_options(&topic.config), restored_seed(entry, source.term_after(entry.term))),
        };
        let seed = seed.map_err(|error| failed(error.to_string()))?;
        self.host.seed_group(group, options, voters, seed).await.map_err(|error| StartFailure::new(&error))
    }
}

/// Lowers the offsets beyond the end of a stale partition, because their groups would skip new records. Queues notice this by
/// themselves, from the leader epoch.
fn shard_seed(
    point: &RestorePoint,
    entry: &PartitionEntry,
    time: Option<RestoreTime>,
) -> Result<Seed, RestoreError> {
    let applied = AppliedGroups::default();
    applied.applier().restore(&entry.state)?;
    let saved = applied.now();
    let mut groups = applied.now();
    if let Some(RestoreTime(at)) = time {
        // A member that still runs would keep its position among the lost records, and commit it.
        groups.remove_all_members(at);
    }
    for (name, group) in saved.groups() {
        for (partition, committed) in group.offsets() {
            let end = point.entry(partition).map_or(Offset::ZERO, |entry| entry.end);
            if committed.offset > end {
                let offset = CommittedOffset { offset: end, leader_epoch: None, ..committed.clone() };
                let lowered =
                    GroupRecord { group: name.clone(), change: GroupChange::Offset { partition, offset } };
                groups.apply(&lowered).map_err(|error| RestoreError(error.to_string()))?;
            }
        }
    }
    Ok(Seed { term: Term(1), next_offset: Offset::ZERO, state: AppliedGroups::snapshot_of(groups) })
}
