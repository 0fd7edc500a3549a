//! Restore points and restores. A restore can reveal any record and create any user, so it needs the highest right.

use std::collections::BTreeMap;

use highwater_broker::{BackupStatus, PointChoice, PointKind, RestoreMode, RestoreTopic, Restored};
use highwater_proto::v1;
use highwater_types::{Gather as _, PointNumber, RestorePointId, TimestampMs};

use super::{AdminCall, Call, Reply};
use crate::to;

impl AdminCall for v1::CreateRestorePointRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        if self.takes_over {
            call.broker().backups().take_over().await?;
            return Ok(v1::CreateRestorePointResponse::default());
        }
        let kind = if self.is_full { PointKind::Full } else { PointKind::Incremental };
        let requested = call.broker().backups().create_point(self.since_ms.map(TimestampMs), kind).await?;
        let status = call.broker().backups().backup_status().await.map(backup_status);
        let taken = requested.point.map(|id| point(id, &call.broker().backups().own_name()));
        Ok(v1::CreateRestorePointResponse { since_ms: requested.since.0, point: taken, status })
    }
}

impl AdminCall for v1::ListRestorePointsRequest {
    type Right = to::DescribeCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let clusters = call.broker().backups().saved_clusters(cluster(self.cluster_id)).await?;
        let points = clusters
            .iter()
            .flat_map(|saved| saved.points.iter().map(move |id| point(*id, &saved.name)))
            .collect();
        Ok(v1::ListRestorePointsResponse { points })
    }
}

impl AdminCall for v1::VerifyRestorePointRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let verified =
            call.broker().backups().verify(choice(self.choice), self.checked_objects as usize).await?;
        Ok(v1::VerifyRestorePointResponse {
            point: Some(point(verified.point, &verified.cluster_name)),
            objects: verified.objects as u64,
            size_bytes: verified.bytes,
            checked_objects: verified.checked_objects as u64,
            problems: verified.problems,
        })
    }
}

impl AdminCall for v1::RestoreClusterRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let mode = if self.validate_only { RestoreMode::ValidateOnly } else { RestoreMode::Apply };
        let restored = call.broker().backups().restore_cluster(choice(self.choice), mode).await?;
        Ok(v1::RestoreClusterResponse { restore: Some(restore(&restored)) })
    }
}

impl AdminCall for v1::RestoreTopicRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let new_name = if self.new_name.is_empty() { self.topic.clone() } else { self.new_name };
        let point = choice(self.choice);
        let configs = self.configs.into_iter().gather();
        // Under another name, other rules apply to its records, so the client must be able to read them.
        if new_name != self.topic {
            call.session.rights.require(to::Consume, &self.topic)?;
        }
        let restored = call
            .broker()
            .backups()
            .restore_topic(RestoreTopic { point, name: self.topic, new_name, configs })
            .await?;
        Ok(v1::RestoreTopicResponse { restore: Some(restore(&restored)) })
    }
}

/// Adds up the reports of the nodes. A problem that several have is named once.
pub(super) fn backup_status(status: BackupStatus) -> v1::BackupStatus {
    let mut all = v1::BackupStatus {
        bucket: status.bucket,
        interval_ms: status.interval.map(|interval| interval.as_millis() as u64),
        newest: status.newest.map(|(newest, _)| point(newest, &status.cluster_name)),
        age_ms: status.newest.map(|(_, age)| age.as_millis() as u64),
        stale_partitions: status.stale_partitions,
        needs_source: status.needs_source,
        deleted_topics_with_source: status.deleted_topics_with_source,
        standby_interval_ms: status.standby.map(|(standby, _)| standby.interval.as_millis() as u64),
        standby_age_ms: status.standby.and_then(|(_, age)| age).map(|age| age.as_millis() as u64),
        ..v1::BackupStatus::default()
    };
    let mut problems = BTreeMap::<String, Vec<String>>::new();
    for (node, report) in status.reports.into_iter().gather::<BTreeMap<_, _>>() {
        all.backlog_bytes += report.backlog_bytes;
        all.cold_bytes += report.cold_bytes;
        all.borrowed_bytes += report.borrowed_bytes;
        all.returning_bytes += report.returning_bytes;
        all.returning_replicas += report.returning_replicas;
        all.lost_objects.extend(report.lost_objects);
        report
            .problems
            .into_iter()
            .for_each(|problem| problems.entry(problem).or_default().push(node.to_string()));
    }
    for (problem, nodes) in problems {
        all.problems.push(format!(
            "node{} {}: {problem}",
            if nodes.len() > 1 { "s" } else { "" },
            nodes.join(", ")
        ));
    }
    all.lost_objects.sort_unstable();
    all.lost_objects.dedup();
    all
}

fn cluster(name_or_id: String) -> Option<String> {
    (!name_or_id.is_empty()).then_some(name_or_id)
}

fn choice(choice: Option<v1::RestorePointChoice>) -> PointChoice {
    let v1::RestorePointChoice {
        cluster_id,
        number,
        until_ms,
        allow_incomplete,
        allow_erased_keys,
        old_access,
    } = choice.unwrap_or_default();
    PointChoice {
        allows_incomplete: allow_incomplete,
        allows_erased_keys: allow_erased_keys,
        has_old_access: old_access,
        cluster: cluster(cluster_id),
        until: until_ms.map(TimestampMs),
        number: number.map(PointNumber),
    }
}

fn point(id: RestorePointId, cluster_name: &str) -> v1::RestorePoint {
    v1::RestorePoint {
        cluster_id: id.cluster.to_string(),
        cluster_name: cluster_name.to_owned(),
        number: id.number.0,
        taken_at_ms: id.at.0,
    }
}

fn restore(restored: &Restored) -> v1::Restore {
    v1::Restore {
        point: Some(point(restored.point, &restored.cluster_name)),
        is_consistent: restored.is_consistent,
        last_consistent_point: restored.last_consistent.map(|id| point(id, &restored.cluster_name)),
        topics: restored.topics as u64,
        queues: restored.queues as u64,
        users: restored.users as u64,
        has_withdrawn_access: restored.has_withdrawn_access,
        size_bytes: restored.bytes,
        stale_partitions: restored.stale_partitions as u64,
        pending_partitions: restored.pending_partitions as u64,
        metadata_version: restored.metadata_version.map(|version| version.0),
    }
}
