//! Repairs corrupt segments with data from other replicas. The scrub, readers and the startup checks find the
//! corruption. Repairs share one bandwidth limit with replicas that are catching up.
//!
//! A replica with corrupt segments remains a voter, because its journal and its vote are intact. It only
//! rejects reads of the corrupt offsets.

use std::sync::Arc;
use std::time::Duration;

use highwater_consensus::{RaftGroup, RepairError};
use highwater_storage::segment::DamagedSegment;
use highwater_types::{Gather as _, PartitionId};
use tokio::time::timeout;

use super::DiskFailure;
use crate::replicas::{LocalReplicas, damaged_segments};

/// Maximum time between two checks for corrupt segments. Each check also retries failed repairs. Newly found
/// corruption triggers a check immediately.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// Repairs all corrupt segments on this node.
pub(super) async fn repair(replicas: Arc<LocalReplicas>, disk_failure: Arc<DiskFailure>) {
    loop {
        let damaged: Vec<_> = replicas.groups_with_damage().collect();
        replicas.damage().retain_failures(&damaged.iter().map(|(id, _)| *id).gather());
        for (id, group) in damaged {
            repair_partition(&replicas, &disk_failure, id, &group).await;
        }
        // Ignore a timeout, because the next check starts either way.
        let _ = timeout(LOOK_AGAIN, replicas.damage().wait_for_found()).await;
    }
}

/// Repairs the corrupt segments of a partition until none remain or a repair fails.
async fn repair_partition(
    replicas: &LocalReplicas,
    disk_failure: &DiskFailure,
    id: PartitionId,
    group: &RaftGroup,
) {
    if group.status().quarantined.is_some() {
        return;
    }
    loop {
        let Some(first) = damaged_segments(group).into_iter().next() else { return };
        match replicas.host().repair_segment(group).await {
            Ok(Some(repaired)) => {
                let DamagedSegment { base, next, size_bytes, .. } = repaired.damaged;
                let fetched_bytes = repaired.fetched_bytes;
                tracing::warn!(
                    partition = %id, from = %base, below = %next, size_bytes, fetched_bytes,
                    "a damaged segment was repaired from other replicas"
                );
                replicas.damage().add_repaired(id, base, size_bytes, fetched_bytes);
            }
            Ok(None) => return,
            Err(error) => return report_failure(replicas, disk_failure, id, &first, &error),
        }
    }
}

fn report_failure(
    replicas: &LocalReplicas,
    disk_failure: &DiskFailure,
    id: PartitionId,
    segment: &DamagedSegment,
    error: &RepairError,
) {
    if let RepairError::Adopting(error) = error {
        tracing::error!(partition = %id, %error, "a repaired segment could not be put in its place: the node must end");
        return disk_failure.report(error.to_string());
    }
    let (base, next) = (segment.base, segment.next);
    let reason = error.to_string();
    if replicas.damage().add_failed_repair(id, base, &reason) {
        tracing::error!(
            partition = %id, from = %base, below = %next, file = %segment.file.display(), damage = %segment.damage, reason,
            "offsets of the partition are out of service here: their segment is damaged and could not be repaired yet"
        );
    }
}
