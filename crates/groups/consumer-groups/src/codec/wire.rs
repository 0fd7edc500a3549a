//! Protobuf messages. Field numbers and enum values are never changed or reused. Messages with an unknown
//! version are rejected.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// The records in a decision or a snapshot chunk.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Records {
    /// Format version. Set only in the log, because snapshots have it in their header.
    #[prost(uint32, tag = "1")]
    pub(super) version: u32,
    #[prost(message, repeated, tag = "2")]
    pub(super) records: Vec<Record>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    pub(super) group: String,
    #[prost(oneof = "Change", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16")]
    pub(super) change: Option<Change>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Change {
    #[prost(message, tag = "2")]
    Group(Group),
    #[prost(message, tag = "3")]
    Deleted(Deleted),
    #[prost(message, tag = "4")]
    Member(Member),
    /// Member id.
    #[prost(string, tag = "5")]
    MemberRemoved(String),
    #[prost(message, tag = "6")]
    Target(Target),
    /// Assignment epoch.
    #[prost(uint32, tag = "7")]
    Assigned(u32),
    #[prost(message, tag = "8")]
    Current(Current),
    #[prost(message, tag = "9")]
    Offset(Offset),
    #[prost(message, tag = "10")]
    OffsetDeleted(Partition),
    /// Topic id.
    #[prost(bytes, tag = "11")]
    TopicForgotten(Vec<u8>),
    /// Requires format version 2.
    #[prost(message, tag = "12")]
    TopicBegun(TopicBegun),
    /// Requires format version 3.
    #[prost(message, tag = "13")]
    Generation(Generation),
    /// Requires format version 3.
    #[prost(message, tag = "14")]
    ClassicAssignment(ClassicAssignment),
    /// Requires format version 4.
    #[prost(message, tag = "15")]
    Ledger(Ledger),
    /// Topic id. Requires format version 4.
    #[prost(bytes, tag = "16")]
    SharedTopicForgotten(Vec<u8>),
}

/// A change to a share group's ledger.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Ledger {
    #[prost(message, optional, tag = "1")]
    pub(super) partition: Option<Partition>,
    #[prost(oneof = "LedgerChange", tags = "2, 3, 4, 5, 7, 8, 9, 10, 11, 12")]
    pub(super) change: Option<LedgerChange>,
    /// If set, `change` is empty.
    #[prost(message, optional, tag = "6")]
    pub(super) epoch: Option<EpochStart>,
}

/// The log has a new leader epoch.
#[derive(Clone, PartialEq, Message)]
pub(super) struct EpochStart {
    #[prost(int32, tag = "1")]
    pub(super) epoch: i32,
    #[prost(int64, tag = "2")]
    pub(super) first: i64,
}

#[derive(Clone, PartialEq, Oneof)]
pub(super) enum LedgerChange {
    /// First offset that the group reads.
    #[prost(int64, tag = "2")]
    Started(i64),
    /// End of the records that may have been delivered (exclusive).
    #[prost(int64, tag = "3")]
    Reached(i64),
    #[prost(message, tag = "4")]
    Finished(Ranges),
    #[prost(message, tag = "5")]
    Returned(ReturnedRecords),
    /// Written only from feature level 12 on.
    #[prost(message, tag = "7")]
    Copied(Copies),
    /// Written only from feature level 19 on.
    #[prost(message, tag = "8")]
    Leased(Leases),
    /// Written only from feature level 19 on.
    #[prost(message, tag = "9")]
    Unleased(Offsets),
    /// Written only from feature level 19 on.
    #[prost(message, tag = "10")]
    Assigned(Assignments),
    /// Written only from feature level 20 on.
    #[prost(message, tag = "11")]
    Stranded(StrandedRecords),
    /// Written only from feature level 20 on.
    #[prost(message, tag = "12")]
    Consumed(()),
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct StrandedRecords {
    #[prost(int64, repeated, tag = "1")]
    pub(super) offset: Vec<i64>,
    #[prost(uint32, tag = "2")]
    pub(super) death: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Assignments {
    #[prost(message, repeated, tag = "1")]
    pub(super) consumers: Vec<AssignedRecords>,
    #[prost(uint64, tag = "2")]
    pub(super) last: u64,
}

/// Deliveries to one consumer, as parallel lists.
#[derive(Clone, PartialEq, Message)]
pub(super) struct AssignedRecords {
    #[prost(string, tag = "1")]
    pub(super) consumer: String,
    #[prost(int64, repeated, tag = "2")]
    pub(super) offset: Vec<i64>,
    #[prost(uint64, repeated, tag = "3")]
    pub(super) number: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Leases {
    #[prost(message, repeated, tag = "1")]
    pub(super) runs: Vec<LeasedRecords>,
}

/// Records with equal leases.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LeasedRecords {
    #[prost(int64, repeated, tag = "1")]
    pub(super) offset: Vec<i64>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) id: Vec<u8>,
    #[prost(string, tag = "3")]
    pub(super) worker: String,
    #[prost(int64, tag = "4")]
    pub(super) since_ms: i64,
    #[prost(uint64, tag = "5")]
    pub(super) duration_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Offsets {
    #[prost(int64, repeated, tag = "1")]
    pub(super) offset: Vec<i64>,
}

/// Copies of records, as parallel lists.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Copies {
    #[prost(int64, repeated, tag = "1")]
    pub(super) original: Vec<i64>,
    #[prost(int64, repeated, tag = "2")]
    pub(super) copy: Vec<i64>,
}

/// A list of offset ranges.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Ranges {
    #[prost(int64, repeated, tag = "1")]
    pub(super) first: Vec<i64>,
    /// Length of each range.
    #[prost(uint64, repeated, tag = "2")]
    pub(super) count: Vec<u64>,
}

/// Returned records, as parallel lists: the values at the same index belong to the same record.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ReturnedRecords {
    #[prost(int64, repeated, tag = "1")]
    pub(super) offset: Vec<i64>,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) times: Vec<u32>,
    #[prost(int64, repeated, tag = "3")]
    pub(super) ready_at_ms: Vec<i64>,
    #[prost(uint64, repeated, tag = "4")]
    pub(super) delay_ms: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Generation {
    #[prost(string, tag = "1")]
    pub(super) protocol_type: String,
    #[prost(string, tag = "2")]
    pub(super) protocol: String,
    /// Member id.
    #[prost(string, tag = "3")]
    pub(super) leader: String,
    /// Number of members at the start of the generation.
    #[prost(uint32, tag = "4")]
    pub(super) size: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ClassicAssignment {
    #[prost(string, tag = "1")]
    pub(super) member: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) assignment: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TopicBegun {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) topic: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(super) count: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Deleted {}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum Kind {
    Unspecified = 0,
    Consumer = 1,
    /// Requires format version 3.
    Classic = 2,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Group {
    #[prost(enumeration = "Kind", tag = "1")]
    pub(super) kind: i32,
    #[prost(uint32, tag = "2")]
    pub(super) epoch: u32,
    #[prost(message, repeated, tag = "3")]
    pub(super) topics: Vec<NamedTopic>,
    #[prost(int64, optional, tag = "4")]
    pub(super) empty_since_ms: Option<i64>,
    /// Needs no newer format version, because it only describes the group.
    #[prost(string, optional, tag = "5")]
    pub(super) protocol_type: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct NamedTopic {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) topic: Vec<u8>,
    #[prost(uint32, tag = "3")]
    pub(super) count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum Assignor {
    Unspecified = 0,
    Uniform = 1,
    Range = 2,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Member {
    #[prost(string, tag = "1")]
    pub(super) member: String,
    #[prost(string, optional, tag = "2")]
    pub(super) instance: Option<String>,
    #[prost(string, tag = "3")]
    pub(super) client_id: String,
    #[prost(string, tag = "4")]
    pub(super) client_host: String,
    #[prost(string, repeated, tag = "5")]
    pub(super) topics: Vec<String>,
    /// Preferred assignor, or `Unspecified` if the member has no preference.
    #[prost(enumeration = "Assignor", tag = "6")]
    pub(super) assignor: i32,
    #[prost(uint64, tag = "7")]
    pub(super) rebalance_timeout_ms: u64,
    /// Requires format version 3.
    #[prost(message, optional, tag = "8")]
    pub(super) classic: Option<ClassicMember>,
    /// Requires format version 5.
    #[prost(uint64, optional, tag = "9")]
    pub(super) session_timeout_ms: Option<u64>,
    /// Requires format version 6.
    #[prost(bool, tag = "10")]
    pub(super) uses_transactions: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ClassicMember {
    #[prost(uint64, tag = "1")]
    pub(super) session_timeout_ms: u64,
    #[prost(message, repeated, tag = "2")]
    pub(super) protocols: Vec<ClassicProtocol>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ClassicProtocol {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) metadata: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Target {
    #[prost(string, tag = "1")]
    pub(super) member: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) topics: Vec<Topic>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Topic {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) topic: Vec<u8>,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) indexes: Vec<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub(super) enum State {
    Unspecified = 0,
    Stable = 1,
    Unrevoked = 2,
    Unreleased = 3,
    Away = 4,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Current {
    #[prost(string, tag = "1")]
    pub(super) member: String,
    #[prost(uint32, tag = "2")]
    pub(super) epoch: u32,
    #[prost(uint32, tag = "3")]
    pub(super) stated_epoch: u32,
    #[prost(uint32, tag = "4")]
    pub(super) revision: u32,
    #[prost(enumeration = "State", tag = "5")]
    pub(super) state: i32,
    #[prost(message, repeated, tag = "6")]
    pub(super) held: Vec<TopicHeld>,
    #[prost(message, repeated, tag = "7")]
    pub(super) revoking: Vec<TopicHeld>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TopicHeld {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) topic: Vec<u8>,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) indexes: Vec<u32>,
    /// For each partition in `indexes`, the epoch in which the member received it.
    #[prost(uint32, repeated, tag = "3")]
    pub(super) since: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Partition {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) topic: Vec<u8>,
    #[prost(uint32, tag = "2")]
    pub(super) index: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Offset {
    #[prost(message, optional, tag = "1")]
    pub(super) partition: Option<Partition>,
    #[prost(int64, tag = "2")]
    pub(super) offset: i64,
    #[prost(int32, optional, tag = "3")]
    pub(super) leader_epoch: Option<i32>,
    #[prost(string, tag = "4")]
    pub(super) metadata: String,
    #[prost(int64, tag = "5")]
    pub(super) committed_at_ms: i64,
    /// Needs no feature level: a node that ignores it lets all offsets expire as in Kafka.
    #[prost(bool, tag = "6")]
    pub(super) is_of_kafka_member: bool,
}
