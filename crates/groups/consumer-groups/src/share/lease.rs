//! Leases, with which a worker holds records for a time, whatever happens to connections and coordinators.

use std::time::Duration;

use highwater_types::{LeaderEpoch, Offset, PartitionId, TimestampMs};

use super::Outcome;
use crate::ids::{GroupName, MemberId};

/// Tells a lease from all earlier and later ones of the same record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LeaseId(pub [u8; 16]);

/// The lease of a record. It has no wall-clock deadline, because a wrong clock would end it early.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lease {
    /// Required to extend or end the lease.
    pub id: LeaseId,
    /// The consumer that has taken the record. Only for descriptions.
    pub worker: MemberId,
    /// Time of the delivery. Only for descriptions.
    pub since: TimestampMs,
    /// Counts from the grant or the latest extension, and again when a new coordinator takes over.
    pub duration: Duration,
}

/// Request to lease records that a consumer holds, and to remove that consumer. Safe to retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseGrant {
    /// Group name.
    pub group: GroupName,
    /// Id of the consumer.
    pub worker: MemberId,
    /// Partition of the records.
    pub partition: PartitionId,
    /// The records, each with the leader epoch of its delivery.
    pub records: Vec<(Offset, Option<LeaderEpoch>)>,
    /// Id of all these leases.
    pub id: LeaseId,
    /// In whole milliseconds, which is what the log stores.
    pub duration: Duration,
}

/// Request to extend or end leases. It changes nothing for those that have ended, so it is harmless if it comes late.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseUpdate {
    /// Group name.
    pub group: GroupName,
    /// Partition of the records.
    pub partition: PartitionId,
    /// The records, each with the id of its lease.
    pub leases: Vec<(Offset, LeaseId)>,
    /// What happens to all of them.
    pub action: LeaseAction,
}

/// What happens to a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseAction {
    /// It lasts at least this many whole milliseconds from now. A late request must not undo a longer extension.
    Extend(Duration),
    /// It ends with an outcome for its record.
    End(Outcome),
}
