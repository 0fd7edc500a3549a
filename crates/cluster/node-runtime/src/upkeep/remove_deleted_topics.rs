//! Removes the data of deleted topics from this node, once their grace period is over. The period ends early
//! if the disk runs short.

use futures_util::{StreamExt as _, stream};
use highwater_controller::{DeletedTopic, MetadataCommand};
use highwater_types::TimestampMs;
use highwater_types::dynamic_settings::DISK_NEARLY_FULL;
use highwater_types::limits::RESTORABLE_PARTITIONS_MAX;

use super::erase_journal::JournalErasure;
use crate::cluster::Cluster;
use crate::replicas::LocalReplicas;

/// On a disk that is only nearly full, deleted topics may keep this fraction. Erasing less would not relieve it.
const NEGLIGIBLE_DIVISOR: u64 = 100;
/// Each removal waits for the journal and for the metadata. Concurrent ones share these syncs.
const CONCURRENT_REMOVALS: usize = 32;

/// Removes the data of deleted topics after their grace period, and reports the removal to the metadata
/// group (R10).
pub(super) async fn remove_deleted_topics(
    cluster: &Cluster,
    replicas: &LocalReplicas,
    now: TimestampMs,
    erasure: &mut JournalErasure,
) {
    end_grace_periods(cluster, replicas, now).await;
    let node = cluster.node();
    let image = cluster.image();
    let due = image.deleted_topics().filter(|tombstone| {
        tombstone.restorable.is_none() && tombstone.data_kept_until <= now && tombstone.holders.contains(&node)
    });
    let due: Vec<&DeletedTopic> = due.collect();
    // That is every purged topic, but no queue with the default delay. Some programs delete queues all day, and each
    // erasure costs a busy node its recycled journal files.
    if due.iter().any(|tombstone| tombstone.data_kept_until == tombstone.deleted_at) {
        erasure.schedule().await;
    }
    let removals: Vec<_> = due.into_iter().map(|tombstone| remove(cluster, replicas, tombstone, now)).collect();
    stream::iter(removals).buffer_unordered(CONCURRENT_REMOVALS).collect::<()>().await;
}

async fn remove(cluster: &Cluster, replicas: &LocalReplicas, tombstone: &DeletedTopic, now: TimestampMs) {
    let (topic, name) = (tombstone.topic, &tombstone.name);
    if let Err(error) = replicas.remove_data(topic, tombstone.partition_count).await {
        tracing::warn!(%topic, %name, %error, "a deleted topic's data could not be removed and will be tried again");
        return;
    }
    let forget = MetadataCommand::ForgetTopic { topic, node: cluster.node(), at: now };
    match cluster.propose(&forget).await {
        Ok(_) => tracing::info!(%topic, %name, "removed a deleted topic's data"),
        Err(error) => {
            tracing::warn!(%topic, %name, %error, "the removal of a deleted topic's data could not be recorded and will be tried again")
        }
    }
}

/// Purges the topics on this node that are no longer worth keeping, the oldest ones first.
async fn end_grace_periods(cluster: &Cluster, replicas: &LocalReplicas, now: TimestampMs) {
    let image = cluster.image();
    let is_kept =
        |deleted: &&DeletedTopic| deleted.restorable.is_some() && deleted.holders.contains(&cluster.node());

    let mut kept: Vec<_> = image
        .deleted_topics()
        .filter(is_kept)
        .map(|deleted| (deleted, replicas.stored_bytes(deleted.topic, deleted.partition_count)))
        .collect();
    if kept.is_empty() {
        return;
    }
    kept.sort_by_key(|(deleted, _)| deleted.deleted_at);
    let (mut disk, limit) = (replicas.disk_use().await, image.settings().number_of_cluster(DISK_NEARLY_FULL));
    let mut bytes: u64 = kept.iter().map(|(_, size)| size).sum();
    let mut partitions: u64 = kept.iter().map(|(deleted, _)| u64::from(deleted.partition_count)).sum();
    for (deleted, size) in kept {
        let (topic, name) = (deleted.topic, &deleted.name);
        let is_short = disk.is_full || (disk.reaches(limit) && bytes >= disk.total_bytes / NEGLIGIBLE_DIVISOR);
        let early = match deleted.data_kept_until <= now {
            true => None,
            false if is_short && size > 0 => Some("the disk is running short"),
            false if partitions > u64::from(RESTORABLE_PARTITIONS_MAX) => {
                Some("too many partitions were deleted since")
            }
            false => continue,
        };
        if let Err(error) =
            cluster.propose(&MetadataCommand::PurgeTopic { topic, deleted_at: deleted.deleted_at }).await
        {
            return tracing::warn!(%topic, %name, %error, "a deleted topic could not be purged and will be tried again");
        }
        if let Some(reason) = early {
            tracing::warn!(%topic, %name, reason, "a deleted topic is erased early, and can no longer be brought back");
        }
        disk.used_bytes = disk.used_bytes.saturating_sub(size);
        bytes -= size;
        partitions -= u64::from(deleted.partition_count);
    }
}
