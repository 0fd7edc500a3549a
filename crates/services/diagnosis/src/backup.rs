//! The cluster's use of its bucket, and what is wrong with it.
//!
//! A bucket that fails gives a notice, because the cluster goes on serving and may still be restarted node by node.

use std::time::Duration;

use highwater_proto::v1;
use highwater_types::wording::{bytes, counted, name_list, span};
use serde::{Deserialize, Serialize};

use crate::findings::{NAMED_MAX, cluster_finding};
use crate::{Finding, FindingKind};

/// A point may miss one turn, and take a minute.
const OVERDUE_INTERVALS: u64 = 2;
const OVERDUE_MARGIN_MS: u64 = 60_000;
/// More than a busy cluster writes between two rounds of uploads.
const BACKLOG_NOTICE_BYTES: u64 = 4 << 30;

/// See [`v1::BackupStatus`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are those of the message")]
pub struct Backup {
    pub bucket: String,
    pub interval_ms: Option<u64>,
    pub age_ms: Option<u64>,
    pub stale_partitions: u32,
    pub backlog_bytes: u64,
    pub cold_bytes: u64,
    pub borrowed_bytes: u64,
    #[serde(default)]
    pub returning_bytes: u64,
    #[serde(default)]
    pub returning_replicas: u32,
    pub needs_source: bool,
    #[serde(default)]
    pub deleted_topics_with_source: Vec<String>,
    #[serde(default)]
    pub standby_interval_ms: Option<u64>,
    #[serde(default)]
    pub standby_age_ms: Option<u64>,
    pub problems: Vec<String>,
    pub lost_objects: Vec<String>,
}

impl From<v1::BackupStatus> for Backup {
    fn from(status: v1::BackupStatus) -> Self {
        Self {
            bucket: status.bucket,
            interval_ms: status.interval_ms,
            age_ms: status.age_ms,
            stale_partitions: status.stale_partitions,
            backlog_bytes: status.backlog_bytes,
            cold_bytes: status.cold_bytes,
            borrowed_bytes: status.borrowed_bytes,
            returning_bytes: status.returning_bytes,
            returning_replicas: status.returning_replicas,
            needs_source: status.needs_source,
            deleted_topics_with_source: status.deleted_topics_with_source,
            standby_interval_ms: status.standby_interval_ms,
            standby_age_ms: status.standby_age_ms,
            problems: status.problems,
            lost_objects: status.lost_objects,
        }
    }
}

impl Backup {
    /// Says how old the backup is.
    pub fn summary(&self) -> String {
        match (self.interval_ms, self.age_ms) {
            _ if self.standby_interval_ms.is_some() => match self.standby_age_ms.map(Duration::from_millis) {
                Some(age) => format!("this standby could restore a point that is {} old", span(age)),
                None => "this standby has found no complete restore point".to_owned(),
            },
            (None, _) => "off: `highwater cluster set backup.enable=true` turns it on".to_owned(),
            (_, None) => "there is no restore point yet".to_owned(),
            (_, Some(age_ms)) => {
                format!("the newest restore point is {} old", span(Duration::from_millis(age_ms)))
            }
        }
    }

    pub(crate) fn losses(&self) -> impl Iterator<Item = Finding> {
        let next = "`highwater backup verify` names the records. Put the object back; or, if the nodes still have its \
                    records, run `highwater backup create --full`";
        self.lost_objects.iter().map(|loss| cluster_finding(FindingKind::ObjectLost, loss, next))
    }

    pub(crate) fn notices(&self) -> Vec<Finding> {
        let mut found = self.bucket_notices();
        found.extend(self.overdue_notice());
        found.extend(self.stale_notice());
        found.extend(self.source_notice());
        found.extend(self.return_notice());
        found
    }

    /// A backlog is only mentioned if no failure explains it.
    fn bucket_notices(&self) -> Vec<Finding> {
        let next = "producers are not affected, and records stay on the nodes until they are uploaded: watch \
                    the free disk space";
        if self.problems.is_empty() && self.backlog_bytes >= BACKLOG_NOTICE_BYTES {
            let backlog = bytes(self.backlog_bytes);
            let message =
                format!("the bucket is {backlog} behind: it is slow, or gets old records for the first time");
            return vec![cluster_finding(FindingKind::BucketFails, &message, next)];
        }
        self.problems.iter().map(|problem| cluster_finding(FindingKind::BucketFails, problem, next)).collect()
    }

    fn overdue_notice(&self) -> Option<Finding> {
        let (interval_ms, age_ms, next) = match self.standby_interval_ms {
            Some(interval_ms) => (
                interval_ms,
                self.standby_age_ms,
                "check the backup of the first site, and `highwater backup copy`",
            ),
            None => (self.interval_ms?, self.age_ms, "`highwater backup create` shows what it waits for"),
        };
        let is_overdue =
            age_ms.is_none_or(|age_ms| age_ms > OVERDUE_INTERVALS * interval_ms + OVERDUE_MARGIN_MS);
        is_overdue.then(|| cluster_finding(FindingKind::BackupOverdue, &self.summary(), next))
    }

    fn stale_notice(&self) -> Option<Finding> {
        if self.stale_partitions == 0 {
            return None;
        }
        let partitions = counted(self.stale_partitions.into(), "partition");
        let message = format!("the newest restore point has an older state of {partitions}");
        let next = "only a partition with a leader and readable records is backed up";
        Some(cluster_finding(FindingKind::BackupOverdue, &message, next))
    }

    fn source_notice(&self) -> Option<Finding> {
        if !self.needs_source {
            return None;
        }
        let deleted = &self.deleted_topics_with_source;
        if self.borrowed_bytes == 0 && !deleted.is_empty() {
            let names = name_list(deleted, deleted.len(), NAMED_MAX);
            let message =
                format!("a restore needs its source while these deleted topics can be brought back: {names}");
            let next =
                "keep the source's folder in the bucket until they have left `highwater topic list --deleted`";
            return Some(cluster_finding(FindingKind::RestoreCopying, &message, next));
        }
        let message = match self.borrowed_bytes {
            0 => "a restore needs its source until the next restore point".to_owned(),
            left => format!("a restore has yet to copy {} from its source", bytes(left)),
        };
        let next = "all records can be read already; keep the source's folder in the bucket";
        Some(cluster_finding(FindingKind::RestoreCopying, &message, next))
    }

    fn return_notice(&self) -> Option<Finding> {
        let message = match (self.returning_replicas, self.returning_bytes) {
            (0, _) => return None,
            (_, 0) => "a restore waits until every node has confirmed that it has its records".to_owned(),
            (_, left) => format!("a restore has yet to bring {} back to the nodes", bytes(left)),
        };
        let next = "all records can be read already; keep the bucket, and start or remove nodes that are down";
        Some(cluster_finding(FindingKind::RestoreCopying, &message, next))
    }
}
