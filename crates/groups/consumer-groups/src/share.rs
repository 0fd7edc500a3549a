//! Share groups (KIP-932): consumers receive individual records and acknowledge each one, like workers on a job
//! queue. Unlike in a consumer group, several consumers can process records from the same partition.
//!
//! ```text
//! offsets     floor                        reach              log end
//! ─────────────┼────────────────────────────┼────────────────────┼──▶
//!   finished   │ finished, held or returned │   never delivered  │
//! ```
//!
//! A consumer *holds* a record from its delivery until the record is *finished* or *returned*. Finished and
//! returned records are tracked in the replicated [`Ledger`]. Only the coordinator knows which consumer holds
//! which record. A new coordinator therefore waits for the consumers to report the records that they hold
//! before it redelivers any record below `reach`.
//!
//! A worker holds records without a session, under a [`Lease`] in the ledger. The ledger of a queue that is
//! ordered by key also names all other holders ([`Assignment`]).
//!
//! With `durability=memory`, a log can lose its end, and other records get the same offsets. The ledger therefore
//! contains the log's leader epochs ([`EpochStart`]).
//!
//! A record that is deleted from the log counts as finished, unless it has a [`RecordCopy`].
//!
//! The model check of queues in `tests/` verifies these guarantees, and `holdings.rs` asserts the second one:
//! - A finished record is never delivered again.
//! - A record is held by at most one consumer.
//! - Every record that was ever delivered is below `reach`. A delivery is therefore reported as a first
//!   delivery only if no consumer can have seen the record before.

mod dispatcher;
mod free_consumers;
mod key_order;
mod lease;
mod ledger;
mod offset_ranges;
mod ranking;
mod stranded;

use std::ops::Range;
use std::time::Duration;

use highwater_types::{LeaderEpoch, Offset, PartitionId};

pub(crate) use dispatcher::Dispatcher;
pub use dispatcher::{HeldRecord, QueueLength, QueueState, ReturnedRecord, ShareConsumer, ShareDescription};
pub use key_order::{CrowdingKey, KeyHash};
pub use lease::{Lease, LeaseAction, LeaseGrant, LeaseId, LeaseUpdate};
pub use ledger::{Assignment, EpochStart, Ledger, LedgerChange, RecordCopy, Returned, ShareGroup};
pub use offset_ranges::OffsetRanges;
pub(crate) use offset_ranges::runs;
pub use stranded::{Death, Stranded, stranded_member};

use crate::ids::{GroupName, MemberId};

/// The part of a partition's log that currently exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionLog {
    /// The partition.
    pub partition: PartitionId,
    /// Offset of the first record.
    pub start: Offset,
    /// End of the committed records (exclusive).
    pub end: Offset,
    /// Leader epoch in which the log had this start and end. `None` if it is unknown.
    pub epoch: Option<LeaderEpoch>,
    /// Whether some of these offsets may have no message.
    pub gaps: Gaps,
}

/// Whether a log has offsets without a message: markers, aborted records, and what compaction has removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gaps {
    /// Each offset has a message.
    Absent,
    /// Only reading the log can tell.
    Possible,
}

/// A part of a log that was read to find its gaps.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CheckedOffsets {
    /// The offsets that were read.
    pub offsets: Range<Offset>,
    /// Those without a message, in ascending order.
    pub gaps: Vec<Range<Offset>>,
}

/// Consecutive records that were delivered to a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveredRecords {
    /// Partition of the records.
    pub partition: PartitionId,
    /// Offsets of the records.
    pub offsets: Range<Offset>,
    /// [`ShareDelivery::epoch`] of all these records. `None` if it is unknown.
    pub epoch: Option<LeaderEpoch>,
}

/// Request to add a consumer to a share group. A consumer repeats it if the response is lost, and whenever the
/// coordinator no longer knows the consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareJoin {
    /// Group name.
    pub group: GroupName,
    /// Id of the consumer.
    pub consumer: MemberId,
    /// Maximum number of records that the consumer can hold at a time.
    pub capacity: u32,
    /// Consumers with a higher priority receive records first, as long as they have capacity.
    pub priority: i32,
    /// Whether the consumer requires exclusive access to the group.
    pub is_exclusive: bool,
    /// Whether the consumer wants only a single record. If no record is available, the consumer is not added to
    /// the group.
    pub takes_one: bool,
    /// Whether this client only takes single records, or moves them to another queue. It then does not count as a
    /// consumer: an auto-delete queue is deleted with the last consumer without this flag.
    pub keeps_queue: bool,
    /// Whether the client sees records only after a [`LeaseGrant`]. Until then, nothing counts as delivered. An
    /// auto-delete queue stays when such a consumer leaves, because it leaves after each request.
    pub is_worker: bool,
    /// The partitions that the consumer reads. The consumers of a group can read different partitions.
    pub logs: Vec<PartitionLog>,
    /// The records that the consumer still holds.
    pub held: Vec<DeliveredRecords>,
}

impl ShareJoin {
    /// Returns whether the client takes an answer without records to mean that the queue has none for it.
    pub(crate) fn asks_once(&self) -> bool {
        self.is_worker || (self.takes_one && self.capacity > 0)
    }

    /// Returns whether the client only says that it has declared the queue.
    pub(crate) fn is_declaration(&self) -> bool {
        self.keeps_queue && self.takes_one && self.capacity == 0
    }
}

/// Request for the next records. Also extends the consumer's session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareTake {
    /// Group name.
    pub group: GroupName,
    /// Id of the consumer.
    pub consumer: MemberId,
    /// Maximum number of records that the consumer can hold at a time.
    pub capacity: u32,
    /// Whether the consumer has no capacity now, but will take more records later. If only one consumer at a time
    /// receives records, no other one takes over as long as this one holds some.
    pub is_paused: bool,
    /// Number of the last delivery that the consumer has received since it joined, or 0. The response continues
    /// with the next delivery, so a lost response loses no records.
    pub received: u64,
}

/// A record delivered to a consumer, which now holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareDelivery {
    /// Sequence number of this delivery among all deliveries to the consumer. Starts at 1 when the consumer
    /// joins. In an ordered queue, it is [`Assignment::number`], which a further join does not reset.
    pub number: u64,
    /// Partition of the record.
    pub partition: PartitionId,
    /// Offset of the record.
    pub offset: Offset,
    /// Number of times that the record has been returned.
    pub returns: u32,
    /// Whether a consumer might have received the record before. False only if it is certain that none has.
    pub is_redelivered: bool,
    /// Latest leader epoch of the log that the coordinator knew at the delivery. If the log loses the record later,
    /// this distinguishes the record from the next one with the same offset.
    pub epoch: Option<LeaderEpoch>,
}

/// Outcome that a consumer reports for a record that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The record was processed or discarded, and must not be delivered again.
    Finished,
    /// No client has received the record. Its next delivery does not count as a redelivery.
    Unseen,
    /// The record must be delivered again, to any consumer, after a delay.
    Returned {
        /// Minimum time until the next delivery.
        delay: Duration,
    },
    /// The record's dead letter has no route yet; see [`Stranded`]. All nodes must support this.
    Stranded(Death),
}

/// Request to report the outcomes of records. Safe to retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettle {
    /// Group name.
    pub group: GroupName,
    /// Id of the consumer.
    pub consumer: MemberId,
    /// Outcomes by record.
    pub outcomes: Vec<(DeliveredRecords, Outcome)>,
    /// In an ordered queue, the numbers of the deliveries that these outcomes end, in ascending order. A repeated request
    /// then cannot end a later delivery. Empty if no client has got the records.
    pub deliveries: Vec<u64>,
}

/// How a queue treats its records, in addition to what every share group does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct QueueRules {
    /// Maximum number of records that wait for a consumer. If there are more, the oldest ones are withdrawn.
    pub waiting_max: Option<u64>,
    /// Whether the upkeep enforces a limit that needs the log: a total size, or the length of a compacted queue.
    pub is_limited_by_upkeep: bool,
    /// Whether withdrawn records become dead letters. If not, they are finished immediately.
    pub has_dead_letters: bool,
    /// Whether only one consumer at a time receives records. When it leaves, another one takes over.
    pub has_single_consumer: bool,
    /// Whether records with a higher priority are delivered first. The queue's upkeep reads the priorities.
    pub has_priorities: bool,
    /// Whether only the oldest unfinished record of each key is delivered. Excludes priorities.
    pub is_ordered: bool,
    /// Maximum number of returns. One more strands a record, or finishes it if the queue has no dead letters.
    pub returns_max: Option<u32>,
    /// Whether the ledger notes the first consumer; see [`ShareBacklog::was_consumed`].
    pub logs_first_consumer: bool,
}

/// Request of a queue's upkeep to withdraw records: expired ones, and the oldest ones above a limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareWithdraw {
    /// Group name.
    pub group: GroupName,
    /// All partitions that the group reads.
    pub logs: Vec<PartitionLog>,
    /// Partitions with expired records. All waiting records below the offset have expired.
    pub expired: Vec<(PartitionId, Offset)>,
    /// Maximum number of records below the given offset that may remain waiting. Later records had not been measured
    /// when the limit was determined. Applies in addition to [`QueueRules::waiting_max`].
    pub waiting_max: Option<(u64, Offset)>,
}

/// Request of a queue's upkeep that sets the priorities or keys of new records, so that they can be delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareRank {
    /// Group name.
    pub group: GroupName,
    /// The partition that the group reads.
    pub log: PartitionLog,
    /// Offset of the first of these records.
    pub first: Offset,
    /// Priorities of consecutive records.
    pub priorities: Vec<u8>,
    /// Their keys instead, if the queue is ordered.
    pub keys: Vec<Option<KeyHash>>,
}

/// Request to store where the copies of unfinished records are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareCopies {
    /// Group name.
    pub group: GroupName,
    /// The log of the records, before they were read.
    pub log: PartitionLog,
    /// The copies, which must be durable.
    pub copies: Vec<RecordCopy>,
}

/// The unfinished records of a share group within a range of offsets.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Unfinished {
    /// The records, in ascending order.
    pub ranges: Vec<Range<Offset>>,
    /// The latest copies of those that have one, in ascending order of the originals.
    pub copies: Vec<RecordCopy>,
    /// Number of further records in the partition that can get a copy.
    pub copies_left: usize,
}

impl Unfinished {
    /// Returns whether a record is among these.
    pub fn contains(&self, offset: Offset) -> bool {
        let next = self.ranges.partition_point(|range| range.end <= offset);
        self.ranges.get(next).is_some_and(|range| range.contains(&offset))
    }

    /// Returns the offset of a record's latest copy.
    pub fn copy_of(&self, original: Offset) -> Option<Offset> {
        let found = self.copies.binary_search_by_key(&original, |copy| copy.original).ok()?;
        Some(self.copies[found].copy)
    }
}

/// Records withdrawn from a queue. No consumer receives them any more.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Withdrawn {
    /// Records that must be dead-lettered and then be reported as finished by [`upkeep_member`]. The next request
    /// returns them again until this has happened.
    pub dead_letters: Vec<(PartitionId, Range<Offset>)>,
    /// The oldest waiting record of each partition that has one.
    pub oldest: Vec<(PartitionId, Offset)>,
}

/// Returns the id under which a queue's upkeep holds withdrawn records. Consumers have random ids, so none has this
/// one.
pub fn upkeep_member() -> MemberId {
    MemberId::new("upkeep").expect("a valid id")
}

/// Returns the id that is woken when the keys of an ordered queue's new records are needed.
pub fn key_reader_member() -> MemberId {
    MemberId::new("keys").expect("a valid id")
}

/// Unfinished records and consumers of a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ShareBacklog {
    /// Number of unfinished records that no consumer holds.
    pub waiting: u64,
    /// Number of records that consumers hold, or that are stranded.
    pub held: u64,
    /// Number of the latter.
    pub stranded: u64,
    /// Upper bound of the confirmed messages that wait for an open transaction to end. 0 if there are none. The
    /// partition's leader knows this, and the coordinator leaves it at 0.
    pub blocked: u64,
    /// Number of consumers in the group, without those with [`ShareJoin::keeps_queue`] and those that want no more
    /// records.
    pub consumers: usize,
    /// Offset of the first unfinished record. Set only if the group reads a single partition and has started
    /// reading it.
    pub floor: Option<Offset>,
    /// Time since a client last joined, took records or left, even if it wanted only a single record. A new
    /// coordinator counts its takeover as a use. `None` if there was none.
    pub unused: Option<Duration>,
    /// Whether the current coordinator has seen a consumer without [`ShareJoin::keeps_queue`] since the last declaration.
    pub had_consumers: bool,
    /// Whether any coordinator has seen one. Known only with [`QueueRules::logs_first_consumer`].
    pub was_consumed: bool,
    /// Whether the coordinator is new, and consumers of its predecessor may still have to join it. `consumers`
    /// and `held` can then be too low.
    pub awaits_consumers: bool,
}

impl ShareBacklog {
    /// Returns whether the last consumer has ended. An auto-delete queue is then deleted.
    pub fn has_lost_consumers(&self) -> bool {
        self.had_consumers && self.consumers == 0 && !self.awaits_consumers
    }

    /// Returns whether the group has consumers, or may have some. A group with records that a client holds counts too,
    /// and so does one with messages that no consumer could receive yet.
    pub fn is_used(&self) -> bool {
        self.consumers > 0 || self.held > 0 || self.blocked > 0 || self.awaits_consumers
    }
}
