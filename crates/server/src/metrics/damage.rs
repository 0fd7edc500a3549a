//! Metrics for data corruption: the scrub that detects it, quarantined data, and repairs.

use highwater_broker::{DamageMetrics, DamagedPartition};

use super::family::Family;

pub(super) fn families(figures: &DamageMetrics, damaged: &[DamagedPartition]) -> Vec<Family> {
    let DamageMetrics {
        scrubbed_bytes,
        scrub_rounds,
        scrub_findings,
        scrub_age_seconds,
        quarantined_partitions,
        quarantined_segments,
        quarantined_bytes,
        repaired_segments,
        repaired_bytes,
        fetched_bytes,
        failed_repairs,
        caught_up_bytes,
    } = *figures;
    let (counter, gauge) = (Family::counter::<&str>, Family::gauge::<&str>);
    let mut families = vec![
        counter("highwater_scrub_bytes_total", "Total number of bytes read by the scrub.")
            .value(scrubbed_bytes),
        counter("highwater_scrub_rounds_total", "Total number of complete scrub passes over all segments.")
            .value(scrub_rounds),
        counter("highwater_scrub_findings_total", "Total number of corrupt segments found by the scrub.")
            .value(scrub_findings),
        gauge(
            "highwater_scrub_age_seconds",
            "Time since the last complete scrub pass, also across restarts. 0 if the scrub is off.",
        )
        .value(scrub_age_seconds),
        gauge(
            "highwater_quarantined_partitions",
            "Number of replicas on this node that are out of service because of corrupt data.",
        )
        .value(quarantined_partitions),
        gauge("highwater_quarantined_segments", "Number of segments currently known to be corrupt.")
            .value(quarantined_segments),
        gauge(
            "highwater_quarantined_bytes",
            "Total size of the segments currently known to be corrupt, in bytes.",
        )
        .value(quarantined_bytes),
        counter("highwater_repaired_segments_total", "Total number of repaired segments.")
            .value(repaired_segments),
        counter("highwater_repaired_bytes_total", "Total size of the repaired segments, in bytes.")
            .value(repaired_bytes),
        counter(
            "highwater_repaired_fetched_bytes_total",
            "Total number of bytes fetched from other replicas for repairs.",
        )
        .value(fetched_bytes),
        counter("highwater_repair_failures_total", "Total number of failed attempts to repair a segment.")
            .value(failed_repairs),
        counter(
            "highwater_catch_up_bytes_total",
            "Total number of bytes transferred to repair corrupt segments and to bring lagging replicas up to \
             date. The rate is limited by replication.catch_up_rate.",
        )
        .value(caught_up_bytes),
    ];
    let by_replica = gauge(
        "highwater_quarantined_replica_segments",
        "Number of corrupt segments in each corrupt replica on this node, by topic and partition. 0 if the \
         whole replica is out of service and its corrupt segments are unknown.",
    );
    families.push(damaged.iter().fold(
        by_replica,
        |family, DamagedPartition { topic, index, segments, .. }| {
            family.with(vec![("topic", topic.clone()), ("partition", index.to_string())], *segments)
        },
    ));
    families.push(
        gauge(
            "highwater_quarantined_only_replicas",
            "Number of corrupt replicas on this node whose partition has no other replica to repair them from.",
        )
        .value(damaged.iter().filter(|partition| partition.is_only_replica).count() as u64),
    );
    families
}
