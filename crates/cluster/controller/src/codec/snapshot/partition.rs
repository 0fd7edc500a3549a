//! Encoding of partitions in snapshots. Decoding also verifies their invariants.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::{Gather as _, Incarnation, NodeId, TimestampMs};

use super::READER;
use crate::cluster::{FeatureLevel, MetadataVersion};
use crate::codec::move_reason::{read_reason, write_reason};
use crate::codec::nodes::{read_member, write_member};
use crate::codec::{read_ids, wire, write_ids};
use crate::error::MetadataError;
use crate::image::MetadataImage;
use crate::partition::{PartitionPhase, PartitionRecord, Reassignment};

/// Encodes a partition. Below feature level 2, omits the initial members. At these levels, each node has only
/// one incarnation, so the initial members can be derived from the replicas.
pub(super) fn write_partition(partition: &PartitionRecord, level: FeatureLevel) -> wire::Partition {
    let phase = match partition.phase {
        PartitionPhase::Creating => wire::Phase::Creating,
        PartitionPhase::Ready => wire::Phase::Ready,
    };
    let initial = match &partition.initial {
        Some(initial) if level >= FeatureLevel::SEVERAL_NODES => {
            initial.iter().copied().map(write_member).collect()
        }
        Some(_) | None => Vec::new(),
    };
    let reassignment = partition.reassignment.as_ref().map(|moving| wire::Reassignment {
        before: write_ids(&moving.before),
        leaving: write_ids(&moving.leaving),
        since: moving.since.0,
        started_at_ms: moving.started_at.0,
        reason: write_reason(moving.reason),
    });
    wire::Partition {
        replicas: write_ids(&partition.replicas),
        phase: phase.into(),
        initial,
        reassignment,
        is_pinned: partition.is_pinned,
    }
}

/// Decodes a partition. The image must already contain the partition's nodes. Rejects unknown phases, because
/// mistaking one for `Creating` could initialize the partition's Raft group twice.
pub(super) fn read_partition(
    image: &MetadataImage,
    level: FeatureLevel,
    partition: &wire::Partition,
) -> Result<PartitionRecord, MetadataError> {
    let replicas: Arc<[NodeId]> = read_ids(&partition.replicas).into();
    if replicas.is_empty() {
        return Err(READER.malformed("a partition has no replicas"));
    }
    let stated: Arc<[(NodeId, Incarnation)]> = partition.initial.iter().map(read_member).collect();
    let (phase, initial) = match wire::Phase::try_from(partition.phase) {
        Ok(wire::Phase::Creating) if level < FeatureLevel::SEVERAL_NODES => {
            (PartitionPhase::Creating, Some(image.members(&replicas)?))
        }
        Ok(wire::Phase::Creating) => (PartitionPhase::Creating, Some(Arc::clone(&stated))),
        Ok(wire::Phase::Ready) => {
            let kept_from = match partition.reassignment {
                Some(_) => FeatureLevel::FOUNDERS_DURING_MOVE,
                None => FeatureLevel::LATE_FOUNDERS,
            };
            let is_unmoved = level >= kept_from && !stated.is_empty();
            (PartitionPhase::Ready, is_unmoved.then(|| Arc::clone(&stated)))
        }
        Ok(wire::Phase::Unspecified) | Err(_) => {
            let phase = partition.phase;
            return Err(READER.malformed(format!("a partition has the unknown phase {phase}")));
        }
    };
    let initial_members = initial.iter().flat_map(|initial| initial.iter()).map(|(node, _)| node);
    if phase == PartitionPhase::Creating && !initial_members.eq(replicas.iter()) {
        return Err(READER.malformed("the initial members of a new partition are not its replicas"));
    }
    if !stated.is_empty() && initial.as_ref() != Some(&stated) {
        return Err(READER.malformed("a partition has the wrong initial members"));
    }
    let reassignment = match &partition.reassignment {
        Some(_) if phase == PartitionPhase::Creating => {
            return Err(READER.malformed("a partition is moved while it is still being created"));
        }
        Some(moving) => Some(Arc::new(read_reassignment(moving, &replicas)?)),
        None => None,
    };
    let record = PartitionRecord { replicas, phase, initial, reassignment, is_pinned: partition.is_pinned };
    let mut holders = BTreeSet::new();
    for node in record.holders() {
        if !holders.insert(node) {
            return Err(READER.malformed(format!("a partition names node {node} twice")));
        }
        if image.node(node).is_none() {
            return Err(READER.malformed(format!("a partition names node {node}, which is not registered")));
        }
    }
    Ok(record)
}

fn read_reassignment(moving: &wire::Reassignment, replicas: &[NodeId]) -> Result<Reassignment, MetadataError> {
    let (before, leaving) = (read_ids(&moving.before), read_ids(&moving.leaving));
    if before.is_empty() || before.iter().any(|node| !replicas.contains(node) && !leaving.contains(node)) {
        return Err(READER.malformed("the previous replicas of a moving partition are missing"));
    }
    if before.iter().gather::<BTreeSet<_>>().len() != before.len() {
        return Err(READER.malformed("a previous replica of a moving partition is listed twice"));
    }
    if !leaving.is_sorted() {
        return Err(READER.malformed("the nodes that leave a partition are not sorted"));
    }
    Ok(Reassignment {
        before: before.into(),
        leaving: leaving.into(),
        since: MetadataVersion(moving.since),
        started_at: TimestampMs(moving.started_at_ms),
        reason: read_reason(READER, moving.reason)?,
    })
}
