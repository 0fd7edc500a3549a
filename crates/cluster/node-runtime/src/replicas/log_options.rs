//! Converts topic settings to the storage options of partition logs.

use highwater_storage::{Durability as LogDurability, RaftLogOptions, SegmentOptions};
use highwater_types::{Durability, TopicConfig};

/// Local retention deletes whole segments, and a new replica copies whole segments.
const TIERED_SEGMENT_BYTES_MAX: u64 = 128 << 20;

/// A very short retention would otherwise give each batch a segment of its own.
const SEGMENT_MS_MIN: i64 = 60_000;

/// Returns the log options for partitions other than consumer group shards.
pub(super) fn partition_log_options(config: &TopicConfig) -> RaftLogOptions {
    RaftLogOptions {
        durability: match config.durability {
            Durability::Fsync => LogDurability::Fsync,
            Durability::Memory => LogDurability::Memory,
        },
        segments: Some(segment_options(config)),
    }
}

/// Returns the log options for a consumer group shard. Shards have no segments: their log exists only in the
/// journal, and checkpoints contain their state.
pub(super) fn shard_log_options() -> RaftLogOptions {
    RaftLogOptions { durability: LogDurability::Fsync, segments: None }
}

/// Returns the segment options: when to start a new segment, and how densely to index it.
fn segment_options(config: &TopicConfig) -> SegmentOptions {
    let bytes_max = if config.is_tiered() { TIERED_SEGMENT_BYTES_MAX } else { u64::MAX };
    let retention_ms = config.retention_ms.filter(|_| config.cleanup_policy.deletes_segments());
    // Expired records leave the disk with their segment, which therefore covers at most one retention.
    let segment_ms_max = retention_ms.map_or(i64::MAX, |retention_ms| retention_ms.max(SEGMENT_MS_MIN));
    SegmentOptions {
        segment_bytes: config.segment_bytes.min(bytes_max),
        segment_ms: config.segment_ms.min(segment_ms_max),
        retention_ms: retention_ms.or(config.local_retention_ms.filter(|_| config.is_tiered())),
        index_interval_bytes: config.index_interval_bytes,
    }
}
