//! Table of the topic settings that take effect.

use super::kafka_settings::ON_OR_OFF;
use super::setting::{Setting, SettingType};
use super::{CleanupPolicy, CompressionType, Durability, TimestampType};
use crate::limits::BATCH_BYTES_MAX;

/// As in Kafka 3. Tests of compaction use segments that hold a single batch.
const SEGMENT_BYTES_MIN: i64 = 14;
/// Maximum segment size. Same as in Kafka, which uses 31 bits for positions in a segment.
const SEGMENT_BYTES_LARGEST: i64 = i32::MAX as i64;

/// Name of the setting that protects a topic from deletion.
pub const DELETION_PROTECTION: &str = "deletion.protection";
/// Name of the setting for the time that a deleted topic's data stays.
pub const FILE_DELETE_DELAY: &str = "file.delete.delay.ms";

/// Name of the setting that moves a topic's old records to the bucket.
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";

/// Is not among [`SETTINGS`], because it has no default that could be changed, and is shown only where it is set.
pub const KEYED: &Setting = &Setting {
    name: "keyed",
    kind: ON_OR_OFF,
    default: "false",
    documentation: "Whether the records of one key can be read, and written only if that key is unchanged. \
                    Such a topic keeps its number of partitions, and by default all its records. Can only be \
                    set when the topic is created.",
    store: |config, value| config.is_keyed = value.word() == "true",
};

/// The topic settings that take effect, except [`KEYED`] and those for schemas, ordered by name.
pub const SETTINGS: &[Setting] = &[
    Setting {
        name: "cleanup.policy",
        kind: SettingType::Choice {
            supported: &["delete", "compact", "compact,delete", "delete,compact", ""],
            unsupported: &[],
        },
        default: "delete",
        documentation: "What happens to old records. 'delete' removes old segments by retention.ms \
                        and retention.bytes. 'compact' accepts only records with a key, and keeps \
                        the newest record of each key. With both, retention also removes those. \
                        With neither, all records are kept.",
        store: |config, value| {
            config.cleanup_policy = match value.word() {
                "delete" => CleanupPolicy::Delete,
                "compact" => CleanupPolicy::Compact,
                "" => CleanupPolicy::Keep,
                _ => CleanupPolicy::CompactAndDelete,
            };
        },
    },
    Setting {
        name: "compression.gzip.level",
        // Kafka rejects 0, but stored topics can have it.
        kind: SettingType::Number { min: -1, max: 9 },
        default: "-1",
        documentation: "With compression.type=gzip: the level at which the leader compresses, from 1 \
                        (fastest) to 9 (smallest). -1 and 0 mean level 6.",
        store: |config, value| {
            config.gzip_level = i32::try_from(value.number()).ok().filter(|level| *level > 0);
        },
    },
    Setting {
        name: "compression.type",
        kind: SettingType::Choice {
            supported: &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"],
            unsupported: &[],
        },
        default: "producer",
        documentation: "How batches are compressed in the log. 'producer' stores each batch as it was \
                        sent. With any other value, the leader encodes a new batch again if it has \
                        another codec. max.message.bytes applies before and after that.",
        store: |config, value| {
            config.compression_type = match value.word() {
                "uncompressed" => CompressionType::Uncompressed,
                "gzip" => CompressionType::Gzip,
                "snappy" => CompressionType::Snappy,
                "lz4" => CompressionType::Lz4,
                "zstd" => CompressionType::Zstd,
                _ => CompressionType::Producer,
            };
        },
    },
    Setting {
        name: "compression.zstd.level",
        kind: SettingType::Number { min: -131_072, max: 22 },
        default: "3",
        documentation: "With compression.type=zstd: the level at which the leader compresses. Higher \
                        levels are slower and give smaller batches. 0 means level 3.",
        store: |config, value| {
            config.zstd_level = i32::try_from(value.number()).ok().filter(|level| !matches!(*level, 0 | 3));
        },
    },
    Setting {
        name: "delete.retention.ms",
        kind: SettingType::Number { min: 0, max: i64::MAX },
        default: "86400000",
        documentation: "Minimum time for which a tombstone stays after compaction has removed its \
                        values. A reader must reach the end of the topic within this time.",
        store: |config, value| config.delete_retention_ms = value.number(),
    },
    Setting::without_field(
        DELETION_PROTECTION,
        SettingType::Choice { supported: &["true", "false"], unsupported: &[] },
        "false",
        "While this is true, nobody can delete the topic, not even the administrator.",
    ),
    Setting {
        name: "durability",
        kind: SettingType::Choice { supported: &["fsync", "memory"], unsupported: &[] },
        default: "fsync",
        documentation: "When a batch is acknowledged. 'fsync': when a majority of replicas has it on \
                        disk. 'memory': when a majority has it in memory, so that a simultaneous power \
                        cut of a majority loses the newest batches.",
        store: |config, value| {
            config.durability = match value.word() {
                "memory" => Durability::Memory,
                _ => Durability::Fsync,
            };
        },
    },
    Setting {
        name: FILE_DELETE_DELAY,
        kind: SettingType::Number { min: 0, max: i64::MAX },
        default: "60000",
        documentation: "How long the data of a deleted topic stays on disk. Unless the topic sets this, the \
                        cluster's topic.undelete.ms applies instead.",
        store: |config, value| config.file_delete_delay_ms = value.number(),
    },
    Setting {
        name: "index.interval.bytes",
        kind: SettingType::Number { min: 0, max: i32::MAX as i64 },
        default: "4096",
        documentation: "Bytes of log between two entries of the offset index. A smaller value \
                        finds offsets faster but makes the index larger.",
        store: |config, value| config.index_interval_bytes = value.unsigned(),
    },
    Setting {
        name: "local.retention.bytes",
        kind: SettingType::Number { min: -2, max: i64::MAX },
        default: "-2",
        documentation: "With remote.storage.enable: size of a partition on a node above which its \
                        oldest records stay only in the bucket. -2 and -1 mean no limit of its own.",
        store: |config, value| config.local_retention_bytes = u64::try_from(value.number()).ok(),
    },
    Setting {
        name: "local.retention.ms",
        kind: SettingType::Number { min: -2, max: i64::MAX },
        default: "-2",
        documentation: "With remote.storage.enable: age above which records stay only in the bucket. \
                        -2 and -1 mean no limit of its own.",
        store: |config, value| config.local_retention_ms = Some(value.number()).filter(|ms| *ms >= 0),
    },
    Setting {
        name: "max.compaction.lag.ms",
        kind: SettingType::Number { min: 1, max: i64::MAX },
        default: "9223372036854775807",
        documentation: "Age at which a record is compacted, whatever the dirty ratio, and even in \
                        the newest segment.",
        store: |config, value| config.max_compaction_lag_ms = value.number(),
    },
    Setting {
        name: "max.message.bytes",
        kind: SettingType::Number { min: 0, max: i32::MAX as i64 },
        default: "1048588",
        documentation: "Size of the largest batch, after compression, in bytes. A batch never has more \
                        than 16 MiB, even if this value is higher.",
        store: |config, value| {
            config.max_message_bytes =
                usize::try_from(value.number()).expect("31 bits fit").min(BATCH_BYTES_MAX);
        },
    },
    Setting {
        name: "message.timestamp.after.max.ms",
        kind: SettingType::Number { min: 0, max: i64::MAX },
        default: "3600000",
        documentation: "How far a record's timestamp may lie in the future of the leader's clock. \
                        Has no effect with message.timestamp.type=LogAppendTime.",
        store: |config, value| config.message_timestamp_after_max_ms = value.number(),
    },
    Setting {
        name: "message.timestamp.before.max.ms",
        kind: SettingType::Number { min: 0, max: i64::MAX },
        default: "9223372036854775807",
        documentation: "How far a record's timestamp may lie in the past of the leader's clock. Has \
                        no effect with message.timestamp.type=LogAppendTime.",
        store: |config, value| config.message_timestamp_before_max_ms = value.number(),
    },
    Setting {
        name: "message.timestamp.type",
        kind: SettingType::Choice { supported: &["CreateTime", "LogAppendTime"], unsupported: &[] },
        default: "CreateTime",
        documentation: "Who sets a record's timestamp: the producer (CreateTime), or the leader when \
                        it appends the record (LogAppendTime).",
        store: |config, value| {
            config.message_timestamp_type = match value.word() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            };
        },
    },
    Setting {
        name: "min.cleanable.dirty.ratio",
        kind: SettingType::Ratio,
        default: "0.5",
        documentation: "Share of a partition, without its newest segment, that must be new before \
                        the partition is compacted again.",
        store: |config, value| config.dirty_millionths_min = value.millionths(),
    },
    Setting {
        name: "min.compaction.lag.ms",
        kind: SettingType::Number { min: 0, max: i64::MAX },
        default: "0",
        documentation: "Age that a record must have before compaction looks at it.",
        store: |config, value| config.min_compaction_lag_ms = value.number(),
    },
    Setting {
        name: "min.insync.replicas",
        kind: SettingType::Number { min: 1, max: i32::MAX as i64 },
        default: "1",
        documentation: "Replicas that must have a batch before it is acknowledged. Every write waits \
                        for a majority of the replicas anyway, so a larger value is refused. A value up to that \
                        majority stops writes while the majority is smaller, until a replaced disk has caught up.",
        store: |config, value| {
            config.min_insync_replicas =
                u32::try_from(value.number()).expect("the setting's largest value fits 31 bits");
        },
    },
    Setting {
        name: "remote.log.copy.disable",
        kind: ON_OR_OFF,
        default: "false",
        documentation: "Pauses remote.storage.enable: new records stay on the nodes.",
        store: |config, value| config.is_remote_copy_disabled = value.word() == "true",
    },
    Setting {
        name: REMOTE_STORAGE_ENABLE,
        kind: ON_OR_OFF,
        default: "false",
        documentation: "Whether records are uploaded to the bucket in storage.url, and leave the nodes \
                        after local.retention.ms or local.retention.bytes.",
        store: |config, value| config.is_remote_storage_enabled = value.word() == "true",
    },
    Setting {
        name: "retention.bytes",
        kind: SettingType::Number { min: -1, max: i64::MAX },
        default: "-1",
        documentation: "Size of a partition above which its oldest segments are removed; -1 means no \
                        limit. The newest segment always stays.",
        store: |config, value| config.retention_bytes = value.optional().map(i64::unsigned_abs),
    },
    Setting {
        name: "retention.ms",
        kind: SettingType::Number { min: -1, max: i64::MAX },
        default: "604800000",
        documentation: "Time for which a record is kept, counted from its arrival or from its timestamp, whichever \
                        is later; -1 keeps records forever.",
        store: |config, value| config.retention_ms = value.optional(),
    },
    Setting {
        name: "segment.bytes",
        kind: SettingType::Number { min: SEGMENT_BYTES_MIN, max: SEGMENT_BYTES_LARGEST },
        default: "1073741824",
        documentation: "Size at which a new segment is started. Retention removes whole segments.",
        store: |config, value| config.segment_bytes = value.unsigned(),
    },
    Setting {
        name: "segment.ms",
        kind: SettingType::Number { min: 1, max: i64::MAX },
        default: "604800000",
        documentation: "Age at which a new segment is started even if the old one is not full, so that \
                        retention can remove the old one. A shorter retention.ms lowers it.",
        store: |config, value| config.segment_ms = value.number(),
    },
];
