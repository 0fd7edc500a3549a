//! Metrics for journal commits and checkpoints.

use highwater_broker::StoreMetrics;

use super::family::{Family, MICROS_PER_SECOND};

pub(super) fn families(figures: StoreMetrics) -> Vec<Family> {
    let histogram = Family::histogram::<&str>;
    vec![
        histogram(
            "highwater_journal_sync_duration_seconds",
            "Time to sync a journal commit to disk (fdatasync).",
        )
        .distribution(Vec::new(), figures.sync_us, MICROS_PER_SECOND),
        histogram(
            "highwater_journal_commit_changes",
            "Number of changes in a journal commit, such as log entries and votes.",
        )
        .distribution(Vec::new(), figures.commit_changes, 1),
        histogram("highwater_journal_commit_bytes", "Size of a journal commit, in bytes.").distribution(
            Vec::new(),
            figures.commit_bytes,
            1,
        ),
        Family::counter(
            "highwater_journal_saved_bytes_total",
            "Bytes of journal commits that compression kept from the disk.",
        )
        .value(figures.saved_bytes),
        Family::counter(
            "highwater_journal_direct_bytes_total",
            "Bytes of journal commits that were written only to their segments.",
        )
        .value(figures.direct_bytes),
        Family::gauge(
            "highwater_journal_bytes",
            "Size of the journal files in use, plus direct writes since the last checkpoint.",
        )
        .value(figures.journal_bytes),
        Family::gauge(
            "highwater_journal_bytes_max",
            "Journal size at which producers have to wait for a checkpoint, in bytes.",
        )
        .value(figures.journal_bytes_max),
        histogram("highwater_checkpoint_duration_seconds", "Duration of a checkpoint.").distribution(
            Vec::new(),
            figures.checkpoint_us,
            MICROS_PER_SECOND,
        ),
    ]
}
