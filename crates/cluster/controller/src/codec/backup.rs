//! Encoding of the records and commands about the bucket.

use highwater_types::{PointNumber, RestorePointId, Stamp, TimestampMs, TopicId};

use super::command::{read_placement, write_placement};
use super::wire::{self, BackupKind};
use super::{Reader, decode_snapshot, encode_snapshot};
use crate::backup::Erasure;
use crate::{
    BackupChange, BackupRecords, ClaimId, MetadataError, MetadataVersion, Pin, RestoreTime, RestoredFrom,
};

/// Returns `None` for a cluster without a bucket.
pub(super) fn write_records(records: &BackupRecords) -> Option<wire::Backup> {
    let key_of = |point: Option<RestorePointId>| point.map(|point| point.to_string());
    let pins = records.pins.iter().map(|(topic, pin)| wire::Pin {
        topic: write_topic(topic),
        source: write_source(pin.source),
        since: pin.since.0,
    });
    let erasures = records.erasures.iter().map(|(topic, erasure)| wire::Erasure {
        topic: write_topic(topic),
        version: erasure.version.0,
        point: erasure.point.0,
    });
    let backup = wire::Backup {
        erasures: erasures.collect(),
        claim: records.claim.map(|claim| claim.0),
        stamp: records.stamp.map(|Stamp { number, nonce }| wire::Stamp { number, nonce }),
        newest: key_of(records.newest),
        stale_partitions: records.stale_partitions,
        oldest: key_of(records.oldest),
        pins: pins.collect(),
        full_at_ms: records.full_at.map(|at| at.0),
        borrows_since: records.borrows_since.map(|since| since.0),
        restored_from: key_of(records.restored_from),
    };
    (backup != wire::Backup::default()).then_some(backup)
}

pub(super) fn read_records(reader: Reader, backup: wire::Backup) -> Result<BackupRecords, MetadataError> {
    let point = |key: Option<String>| key.map(|key| read_point(reader, &key)).transpose();
    let mut records = BackupRecords {
        claim: backup.claim.map(ClaimId),
        stamp: backup.stamp.map(|wire::Stamp { number, nonce }| Stamp { number, nonce }),
        full_at: backup.full_at_ms.map(TimestampMs),
        borrows_since: backup.borrows_since.map(MetadataVersion),
        newest: point(backup.newest)?,
        stale_partitions: backup.stale_partitions,
        oldest: point(backup.oldest)?,
        restored_from: point(backup.restored_from)?,
        ..BackupRecords::default()
    };
    for wire::Erasure { topic, version, point } in backup.erasures {
        let erasure = Erasure { version: MetadataVersion(version), point: PointNumber(point) };
        records.erasures.insert(reader.topic(&topic)?, erasure);
    }
    for pin in backup.pins {
        records.pins.insert(
            reader.topic(&pin.topic)?,
            Pin { source: read_source(reader, &pin.source)?, since: MetadataVersion(pin.since) },
        );
    }
    Ok(records)
}

pub(super) fn write_source(source: RestoredFrom) -> wire::RestoredFrom {
    wire::RestoredFrom {
        point: source.point.to_string(),
        topic: write_topic(&source.topic),
        partitions: source.partitions,
        with_cluster_at_ms: source.with_cluster.map(|RestoreTime(at)| at.0),
    }
}

pub(super) fn read_source(reader: Reader, source: &wire::RestoredFrom) -> Result<RestoredFrom, MetadataError> {
    Ok(RestoredFrom {
        point: read_point(reader, &source.point)?,
        topic: reader.topic(&source.topic)?,
        partitions: source.partitions,
        with_cluster: source.with_cluster_at_ms.map(|at| RestoreTime(TimestampMs(at))),
    })
}

pub(super) fn write_change(change: &BackupChange) -> wire::ChangeBackup {
    let kind = match change.clone() {
        BackupChange::Claim { claim, replaces } => {
            BackupKind::Claim(wire::Claim { claim: claim.0, replaces: replaces.map(|replaced| replaced.0) })
        }
        BackupChange::Stamp(Stamp { number, nonce }) => BackupKind::Stamp(wire::Stamp { number, nonce }),
        BackupChange::RecordPoint { point, stale_partitions, is_full, self_contained_at } => {
            BackupKind::RecordPoint(wire::RecordPoint {
                point: point.to_string(),
                stale_partitions,
                is_full,
                self_contained_at: self_contained_at.map(|version| version.0),
            })
        }
        BackupChange::NoteErasure(topic) => BackupKind::NoteErasure(write_topic(&topic)),
        BackupChange::Expire { oldest, unpinned } => BackupKind::Expire(wire::Expire {
            oldest: oldest.to_string(),
            unpinned: unpinned.iter().map(write_topic).collect(),
        }),
        BackupChange::RestoreTopic {
            topic,
            name,
            placement,
            overrides,
            at,
            source,
            earlier_partition_counts,
        } => {
            let topic = write_topic(&topic);
            let placement = write_placement(&placement);
            let create =
                wire::CreateTopic { topic, name, placement, overrides, at_ms: at.0, ..Default::default() };
            let source = write_source(source);
            BackupKind::RestoreTopic(wire::RestoreTopic { create, source, earlier_partition_counts })
        }
        BackupChange::RestoreCluster(planned) => BackupKind::RestoreCluster(encode_snapshot(&planned).into()),
    };
    wire::ChangeBackup { kind: Some(kind) }
}

pub(super) fn read_change(reader: Reader, change: wire::ChangeBackup) -> Result<BackupChange, MetadataError> {
    Ok(match reader.present(change.kind, "kind that this build knows")? {
        BackupKind::Claim(wire::Claim { claim, replaces }) => {
            BackupChange::Claim { claim: ClaimId(claim), replaces: replaces.map(ClaimId) }
        }
        BackupKind::Stamp(wire::Stamp { number, nonce }) => BackupChange::Stamp(Stamp { number, nonce }),
        BackupKind::RecordPoint(wire::RecordPoint { point, stale_partitions, is_full, self_contained_at }) => {
            BackupChange::RecordPoint {
                point: read_point(reader, &point)?,
                stale_partitions,
                is_full,
                self_contained_at: self_contained_at.map(MetadataVersion),
            }
        }
        BackupKind::NoteErasure(topic) => BackupChange::NoteErasure(reader.topic(&topic)?),
        BackupKind::Expire(wire::Expire { oldest, unpinned }) => BackupChange::Expire {
            oldest: read_point(reader, &oldest)?,
            unpinned: unpinned.iter().map(|topic| reader.topic(topic)).collect::<Result<_, _>>()?,
        },
        BackupKind::RestoreTopic(wire::RestoreTopic { create, source, earlier_partition_counts }) => {
            BackupChange::RestoreTopic {
                topic: reader.topic(&create.topic)?,
                name: create.name,
                placement: read_placement(&create.placement),
                overrides: create.overrides,
                at: TimestampMs(create.at_ms),
                source: read_source(reader, &source)?,
                earlier_partition_counts,
            }
        }
        BackupKind::RestoreCluster(planned) => {
            BackupChange::RestoreCluster(Box::new(decode_snapshot(&planned)?))
        }
    })
}

fn write_topic(topic: &TopicId) -> Vec<u8> {
    topic.0.as_bytes().to_vec()
}

fn read_point(reader: Reader, key: &str) -> Result<RestorePointId, MetadataError> {
    reader.present(RestorePointId::parse(key), "valid name of a restore point")
}
