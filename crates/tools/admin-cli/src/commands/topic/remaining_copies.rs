//! Finds the places that can still have a topic's old values after it was compacted, and says until when.
//!
//! A place that cannot be checked is reported too, because silence would mean that it has no copy.

use std::collections::BTreeSet;

use highwater_cli::output::{counted, say};
use highwater_client::{Admin, ClientError, Clock as _, PartitionIndex, SystemClock, TimestampMs, v1};
use highwater_types::dynamic_settings::BACKUP_RETENTION;
use highwater_types::limits::PACK_REUSE_MS_MAX;
use serde::Serialize;

use crate::views::cluster_label;

/// The first restore point without the values is one interval away, and old points expire only when another is taken.
const EXPIRY_INTERVALS: u64 = 2;

#[derive(Debug, Serialize)]
pub(super) struct RemainingCopy {
    kind: Kind,
    place: String,
    /// A time or an event.
    until: String,
    until_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    ProtectedRecords,
    DeletedRecords,
    UnreachableNode,
    MovedReplica,
    DeletedTopic,
    Bucket,
    Unchecked,
}

impl RemainingCopy {
    pub(super) fn protected(records: u64) -> Option<Self> {
        let place = format!(
            "the topic, where min.compaction.lag.ms or an open transaction protects {}",
            counted(records, "record")
        );
        (records > 0)
            .then(|| Self::new(Kind::ProtectedRecords, place, "you run the command again after that has ended"))
    }

    pub(super) fn say(&self) {
        // Most topics of a large cluster get this line, and it needs no action.
        let label = if self.kind == Kind::MovedReplica { "note" } else { "warning" };
        say(&format!("{label}: old values can remain in {}, until {}", self.place, self.until));
    }

    fn new(kind: Kind, place: String, until: &str) -> Self {
        Self { kind, place, until: until.to_owned(), until_ms: None }
    }

    fn dated(kind: Kind, place: String, until: TimestampMs) -> Self {
        Self { kind, place, until: format!("about {}", until.date()), until_ms: Some(until.0) }
    }

    fn unchecked(places: &str, error: &ClientError) -> Vec<Self> {
        vec![Self::new(
            Kind::Unchecked,
            format!("{places}, which could not be checked ({error})"),
            "an unknown time",
        )]
    }
}

/// Only a pass removes deleted records from a file that also has others, and only a new record causes a pass. Call this
/// before the compaction starts.
pub(super) async fn below_log_start(
    admin: &Admin,
    topic: &v1::TopicDescription,
) -> Result<Vec<RemainingCopy>, ClientError> {
    let mut copies = Vec::new();
    for partition in &topic.partitions {
        let Some(offsets) = partition.offsets.filter(|offsets| offsets.log_start_offset > 0) else { continue };
        let index = PartitionIndex(partition.partition);
        let replicas = admin.describe_compaction(&topic.name, index).await?.replicas;
        if replicas.iter().any(|replica| replica.clean_below_offset >= offsets.high_watermark) {
            let place =
                format!("records that were deleted from {}-{index} since its last compaction", topic.name);
            copies.push(RemainingCopy::new(
                Kind::DeletedRecords,
                place,
                "you run the command again after its next record",
            ));
        }
    }
    Ok(copies)
}

/// Returns the copies outside of the running replicas. `absent` are the nodes whose replicas have not answered.
pub(super) async fn elsewhere(
    admin: &Admin,
    topic: &v1::TopicDescription,
    absent: &BTreeSet<u64>,
) -> Vec<RemainingCopy> {
    let mut copies: Vec<_> = absent.iter().copied().map(on_unreachable_node).collect();
    let deleted = in_deleted_topics(admin, &topic.name).await;
    copies.extend(deleted.unwrap_or_else(|error| RemainingCopy::unchecked("deleted topics", &error)));
    match admin.cluster_status().await {
        Ok(status) => {
            // A replica that has moved away during the compaction was not waited for, although `topic` lists it.
            copies.extend(match admin.describe_topic(&topic.name, false).await {
                Ok(now) => in_moved_replicas(&now, &status.nodes, absent),
                Err(error) => RemainingCopy::unchecked("moved replicas", &error),
            });
            let uploaded = in_bucket(admin, &status).await;
            copies.extend(uploaded.unwrap_or_else(|error| RemainingCopy::unchecked("restore points", &error)));
        }
        Err(error) => copies.extend(RemainingCopy::unchecked("moved replicas and restore points", &error)),
    }
    copies
}

fn on_unreachable_node(node: u64) -> RemainingCopy {
    RemainingCopy::new(
        Kind::UnreachableNode,
        format!("the files of node {node}, which is not reachable"),
        "it returns",
    )
}

async fn in_deleted_topics(admin: &Admin, name: &str) -> Result<Vec<RemainingCopy>, ClientError> {
    let copy = |deleted: v1::DeletedTopic| {
        let place = format!("the deleted topic {name} with id {}", deleted.topic_id);
        RemainingCopy::dated(Kind::DeletedTopic, place, TimestampMs(deleted.kept_until_ms))
    };
    Ok(admin
        .list_deleted_topics()
        .await?
        .into_iter()
        .filter(|deleted| deleted.name == name)
        .map(copy)
        .collect())
}

/// The cluster does not remember where a partition has been, so every node without a replica of it may have had one.
fn in_moved_replicas(
    topic: &v1::TopicDescription,
    nodes: &[v1::NodeStatus],
    absent: &BTreeSet<u64>,
) -> Vec<RemainingCopy> {
    let has_all =
        |node: u64| topic.partitions.iter().all(|partition| partition.replica_node_ids.contains(&node));
    let (mut copies, mut running) = (Vec::new(), Vec::new());
    for node in nodes.iter().filter(|node| !has_all(node.node_id) && !absent.contains(&node.node_id)) {
        match node.report {
            Some(_) => running.push(node.node_id.to_string()),
            None => copies.push(on_unreachable_node(node.node_id)),
        }
    }
    if !running.is_empty() {
        let place = format!("any replica that has just moved away from node {}", running.join(" or "));
        copies.push(RemainingCopy::new(Kind::MovedReplica, place, "a minute after its move"));
    }
    copies
}

async fn in_bucket(
    admin: &Admin,
    status: &v1::GetClusterStatusResponse,
) -> Result<Vec<RemainingCopy>, ClientError> {
    let Some(backup) = &status.backup else { return Ok(Vec::new()) };
    let points = admin.list_restore_points(&v1::ListRestorePointsRequest::default()).await?.points;
    let settings = admin.cluster_settings().await?;
    let retention = settings.iter().find(|setting| setting.name == BACKUP_RETENTION);
    let retention_ms = retention.and_then(|setting| setting.value.parse::<u64>().ok());
    Ok(in_restore_points(backup, points, &status.cluster_id, retention_ms, SystemClock.now()))
}

fn in_restore_points(
    backup: &v1::BackupStatus,
    points: Vec<v1::RestorePoint>,
    cluster_id: &str,
    retention_ms: Option<u64>,
    now: TimestampMs,
) -> Vec<RemainingCopy> {
    let (own, foreign): (Vec<_>, Vec<_>) = points.into_iter().partition(|point| point.cluster_id == cluster_id);
    let place =
        format!("the uploaded records and {} in {}", counted(own.len() as u64, "restore point"), backup.bucket);
    let mut copies = Vec::new();
    if let Some((interval_ms, retention_ms)) = backup.interval_ms.zip(retention_ms) {
        let kept_ms = interval_ms
            .saturating_mul(EXPIRY_INTERVALS)
            .saturating_add(retention_ms)
            .saturating_add(retention_ms.min(PACK_REUSE_MS_MAX));
        let until = TimestampMs(now.0.saturating_add_unsigned(kept_ms));
        copies.push(RemainingCopy::dated(Kind::Bucket, place, until));
    } else if !own.is_empty() {
        copies.push(RemainingCopy::new(Kind::Bucket, place, "they expire after backup.retention.ms"));
    } else if backup.cold_bytes > 0 {
        let place = format!("the replaced objects of tiered topics in {}", backup.bucket);
        copies.push(RemainingCopy::new(Kind::Bucket, place, "backup.interval.ms has passed twice"));
    }
    for cluster in foreign
        .into_iter()
        .map(|point| cluster_label(&point.cluster_name, &point.cluster_id))
        .collect::<BTreeSet<_>>()
    {
        let place = format!("the restore points of cluster {cluster}, if the topic was restored from there");
        copies.push(RemainingCopy::new(Kind::Bucket, place, "they expire there, or you delete its folder"));
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_that_may_have_had_a_replica_is_named_once() {
        let on = |replica_node_ids| v1::PartitionDescription { replica_node_ids, ..Default::default() };
        let topic =
            v1::TopicDescription { partitions: vec![on(vec![1, 2]), on(vec![1, 5])], ..Default::default() };
        let down = |node_id| v1::NodeStatus { node_id, ..Default::default() };
        let up = |node_id| v1::NodeStatus { report: Some(Default::default()), ..down(node_id) };

        let copies = in_moved_replicas(&topic, &[up(1), up(2), up(3), down(4), down(5)], &BTreeSet::from([5]));

        let places: Vec<_> = copies.iter().map(|copy| copy.place.as_str()).collect();
        assert_eq!(
            places,
            [
                "the files of node 4, which is not reachable",
                "any replica that has just moved away from node 2 or 3"
            ]
        );
    }

    #[test]
    fn restore_points_are_named_and_have_a_date_only_if_this_cluster_expires_them() {
        let dates = |interval_ms, clusters: &[&str]| {
            let backup = v1::BackupStatus { interval_ms, ..Default::default() };
            let point = |id: &str| v1::RestorePoint { cluster_id: id.to_owned(), ..Default::default() };
            let points = clusters.iter().copied().map(point).collect();
            let copies = in_restore_points(&backup, points, "own", Some(500), TimestampMs(1000));
            copies.into_iter().map(|copy| copy.until_ms).collect::<Vec<_>>()
        };
        assert_eq!(dates(Some(10), &["own", "other", "other"]), [Some(2020), None]);
        assert_eq!(dates(Some(10), &[]), [Some(2020)], "records are uploaded before the first point");
        assert_eq!(dates(None, &["own"]), [None]);
        assert!(dates(None, &[]).is_empty());
    }
}
