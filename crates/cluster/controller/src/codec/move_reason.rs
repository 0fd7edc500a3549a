//! Encodes and decodes the reason for a move, for both commands and snapshots.

use super::{Reader, wire};
use crate::error::MetadataError;
use crate::partition_move::MoveReason;

pub(super) fn write_reason(reason: Option<MoveReason>) -> i32 {
    let reason = match reason {
        None => wire::MoveReason::Operator,
        Some(MoveReason::Drain) => wire::MoveReason::Drain,
        Some(MoveReason::DeadNode) => wire::MoveReason::DeadNode,
        Some(MoveReason::Growth) => wire::MoveReason::InternalTopic,
        Some(MoveReason::FullDisk) => wire::MoveReason::FullDisk,
        Some(MoveReason::Racks) => wire::MoveReason::Racks,
        Some(MoveReason::ReplicaCount) => wire::MoveReason::ReplicaCount,
        Some(MoveReason::LeaderCount) => wire::MoveReason::LeaderCount,
    };
    reason.into()
}

pub(super) fn read_reason(reader: Reader, reason: i32) -> Result<Option<MoveReason>, MetadataError> {
    Ok(match wire::MoveReason::try_from(reason) {
        Ok(wire::MoveReason::Operator) => None,
        Ok(wire::MoveReason::Drain) => Some(MoveReason::Drain),
        Ok(wire::MoveReason::DeadNode) => Some(MoveReason::DeadNode),
        Ok(wire::MoveReason::InternalTopic) => Some(MoveReason::Growth),
        Ok(wire::MoveReason::FullDisk) => Some(MoveReason::FullDisk),
        Ok(wire::MoveReason::Racks) => Some(MoveReason::Racks),
        Ok(wire::MoveReason::ReplicaCount) => Some(MoveReason::ReplicaCount),
        Ok(wire::MoveReason::LeaderCount) => Some(MoveReason::LeaderCount),
        Err(_) => return Err(reader.malformed(format!("a move has the unknown reason {reason}"))),
    })
}
