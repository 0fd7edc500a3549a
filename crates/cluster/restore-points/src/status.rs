//! Tells operators how old the backup is, what waits for the bucket, and what fails.

use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use highwater_archive::{BucketReport, Call, Transfers};
use highwater_types::dynamic_settings::BACKUP_INTERVAL;
use highwater_types::{NodeId, RestorePointId};
use tokio::time::timeout;

use super::check_bucket::is_needed;
use super::take_point::deleted_topics_with_source;
use super::{Backups, Standby, Work};

/// An operator gets the status at once, without the nodes that hang.
const REPORT_WAIT: Duration = Duration::from_secs(1);
/// Keeps the status short. `highwater backup verify` names all lost objects of a point.
const LOSSES_NAMED_MAX: usize = 3;

/// The cluster's use of its bucket.
#[derive(Debug, Clone)]
pub struct BackupStatus {
    /// The name under which other clusters find its restore points.
    pub cluster_name: String,
    /// The address of this node's bucket. Empty if it has none.
    pub bucket: String,
    /// The time between two restore points. `None` while backup is off.
    pub interval: Option<Duration>,
    /// The newest restore point, and its age.
    pub newest: Option<(RestorePointId, Duration)>,
    /// Number of partitions that did not answer for the newest point.
    pub stale_partitions: u32,
    /// Whether the folder of another cluster may still be needed.
    pub needs_source: bool,
    /// The deleted topics that keep it so.
    pub deleted_topics_with_source: Vec<String>,
    /// What the cluster would restore if it is a standby, and the age of that point.
    pub standby: Option<(Standby, Option<Duration>)>,
    /// This node's traffic with the bucket.
    pub transfers: Transfers,
    /// This node's report comes first.
    pub reports: Vec<(NodeId, BucketReport)>,
}

impl Backups {
    /// Has only this node's report. Returns `None` if it neither has a bucket nor needs one.
    pub fn local_status(&self) -> Option<BackupStatus> {
        let image = self.cluster.image();
        let archive = self.archive().ok();
        let records = image.backup();
        let settings = image.settings();
        if archive.is_none() && records.claim.is_none() && !is_needed(&image) {
            return None;
        }
        let age = |point: RestorePointId| {
            Duration::from_millis(self.clock.now().0.saturating_sub(point.at.0).max(0).unsigned_abs())
        };
        Some(BackupStatus {
            cluster_name: self.own_name(),
            bucket: archive.map(|archive| archive.address()).unwrap_or_default(),
            interval: settings.is_backup_enabled().then(|| settings.duration_of_cluster(BACKUP_INTERVAL)),
            newest: records.newest.filter(|point| point.is_restorable).map(|point| (point, age(point))),
            stale_partitions: records.stale_partitions,
            needs_source: records.borrows_since.is_some(),
            deleted_topics_with_source: deleted_topics_with_source(&image)
                .filter(|_| records.borrows_since.is_some())
                .collect(),
            standby: self.standby().map(|standby| (standby, standby.newest.map(age))),
            transfers: archive.map(|archive| archive.transfers()).unwrap_or_default(),
            reports: vec![(self.cluster.node(), self.report())],
        })
    }

    /// Like [`Backups::local_status`], with the reports of all nodes that answer.
    pub fn backup_status(&self) -> BoxFuture<'_, Option<BackupStatus>> {
        Box::pin(async move {
            let mut status = self.local_status()?;
            let image = self.cluster.image();
            let mut others: Vec<_> = image.nodes().map(|node| node.id).collect();
            others.retain(|node| *node != self.cluster.node());
            let reports = join_all(others.into_iter().map(|node| self.report_of(node))).await;
            status.reports.extend(reports.into_iter().flatten());
            Some(status)
        })
    }

    async fn report_of(&self, node: NodeId) -> Option<(NodeId, BucketReport)> {
        let answer = timeout(REPORT_WAIT, self.call::<BucketReport>(node, Call::Report)).await.ok()?;
        Some((node, answer.ok()?))
    }

    pub(crate) fn report(&self) -> BucketReport {
        let mut report = BucketReport::default();
        let is_point_due = self.cluster.settings().is_backup_enabled() && self.time_to_next_point().is_zero();
        for archiver in self.archivers() {
            report.backlog_bytes +=
                archiver.backlog_bytes().max(if is_point_due { archiver.unsaved_bytes() } else { 0 });
            if let Some(manifest) = archiver.partition().manifest() {
                report.borrowed_bytes += archiver.borrowed_bytes();
                report.cold_bytes += manifest
                    .objects
                    .iter()
                    .map(|object| object.file.info().bytes_in(manifest.bounds.cold()))
                    .sum::<u64>();
            }
        }
        for partition in self.returning() {
            report.returning_bytes += partition.returning_bytes();
            report.returning_replicas += 1;
        }
        let mut problems = self.problems.lock().clone();
        report.problems = match problems.remove(&Work::Access) {
            // Without access, all other work fails for the same reason.
            Some(problem) => vec![problem],
            None => problems.into_values().collect(),
        };
        match self.archive() {
            Ok(archive) => {
                report.lost_objects =
                    archive.losses().iter().take(LOSSES_NAMED_MAX).map(ToString::to_string).collect()
            }
            Err(error) if report.cold_bytes > 0 || is_needed(&self.cluster.image()) => {
                report.problems = vec![error.to_string()]
            }
            Err(_) => {}
        }
        report
    }
}
