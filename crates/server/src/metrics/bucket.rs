//! Metrics of backup and tiered storage. They have no values on a node without a bucket.

use highwater_broker::{BackupStatus, BucketReport};

use super::family::Family;

type Value = fn(&BackupStatus, &BucketReport) -> Option<u64>;

struct Metric(Family, Value);

pub(super) fn families(status: Option<&BackupStatus>) -> Vec<Family> {
    let read = |value: Value| status.and_then(|status| value(status, &status.reports.first()?.1));
    let metrics = of_backup().into_iter().chain(of_bucket());
    metrics
        .map(|Metric(family, value)| match read(value) {
            Some(value) => family.value(value),
            None => family,
        })
        .collect()
}

fn of_backup() -> Vec<Metric> {
    vec![
        Metric(
            Family::gauge(
                "highwater_backup_age_seconds",
                "Age of the newest restore point. Only while backup is on, and there is one.",
            ),
            |status, _| status.interval.and(status.newest).map(|(_, age)| age.as_secs()),
        ),
        Metric(
            Family::gauge(
                "highwater_backup_interval_seconds",
                "Time between two restore points. Only while backup is on.",
            ),
            |status, _| status.interval.map(|interval| interval.as_secs()),
        ),
        Metric(
            Family::gauge(
                "highwater_backup_stale_partitions",
                "Number of partitions that were unavailable for the newest restore point.",
            ),
            |status, _| Some(status.stale_partitions.into()),
        ),
        Metric(
            Family::gauge(
                "highwater_standby_age_seconds",
                "Age of the newest consistent and complete point that a standby could restore, if there is one.",
            ),
            |status, _| status.standby?.1.map(|age| age.as_secs()),
        ),
        Metric(
            Family::gauge(
                "highwater_standby_interval_seconds",
                "Time between two restore points of a standby's source. Only in a standby.",
            ),
            |status, _| status.standby.map(|(standby, _)| standby.interval.as_secs()),
        ),
    ]
}

fn of_bucket() -> Vec<Metric> {
    vec![
        Metric(
            Family::gauge(
                "highwater_bucket_backlog_bytes",
                "Size of the records whose upload by this node is due.",
            ),
            |_, report| Some(report.backlog_bytes),
        ),
        Metric(
            Family::gauge(
                "highwater_bucket_cold_bytes",
                "Size of the records that only the bucket has, in the partitions that this node leads.",
            ),
            |_, report| Some(report.cold_bytes),
        ),
        Metric(
            Family::counter(
                "highwater_bucket_downloaded_bytes_total",
                "Bytes that this node has read from the bucket.",
            ),
            |status, _| Some(status.transfers.downloaded_bytes),
        ),
        Metric(
            Family::counter(
                "highwater_bucket_failures_total",
                "Requests to the bucket that failed even after retries.",
            ),
            |status, _| Some(status.transfers.failures),
        ),
        Metric(
            Family::gauge(
                "highwater_bucket_problems",
                "Number of failing tasks and lost objects that this node reports in `highwater cluster status`.",
            ),
            |_, report| Some((report.problems.len() + report.lost_objects.len()) as u64),
        ),
        Metric(
            Family::counter(
                "highwater_bucket_uploaded_bytes_total",
                "Bytes that this node has written to the bucket.",
            ),
            |status, _| Some(status.transfers.uploaded_bytes),
        ),
    ]
}
