//! Protobuf messages exchanged between nodes. Each message is the `meta` of a frame (see `frame.rs`).
//!
//! Field numbers and enum values are never changed or reused. A node sends only fields and kinds that exist
//! in the negotiated protocol version. A receiver ignores unknown fields and rejects unknown kinds of
//! requests.
//!
//! | frame | meta | payload |
//! | --- | --- | --- |
//! | hello, welcome, refusal | [`Hello`], [`Welcome`], [`Refusal`] | none |
//! | keep-alive, abandon | none | none |
//! | request | [`Request`] | for entries: their concatenated payloads, without the first 16 bytes of each batch; for a snapshot: the first bytes of its state |
//! | chunk | [`Chunk`] | the next bytes of the snapshot's state |
//! | reply | [`Reply`] | batches, encoded as in a request |
//! | error | [`Failure`] | none |
//! | ping, pong | [`Ping`], [`Pong`] | none |

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// Oldest protocol version supported by this build: that of the last release.
pub(crate) const VERSION_MIN: u32 = 2;
/// Newest protocol version supported by this build. Each release has its own, so that a later one can shut it out.
pub(crate) const VERSION_MAX: u32 = 3;

/// Opens a connection. Identical in all protocol versions.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Hello {
    #[prost(uint32, tag = "1")]
    pub(crate) version_min: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) version_max: u32,
    #[prost(message, optional, tag = "3")]
    pub(crate) identity: Option<Identity>,
    /// Id of the target node.
    #[prost(uint64, tag = "4")]
    pub(crate) to: u64,
    /// Number of the [`Lane`](crate::Lane).
    #[prost(uint32, tag = "5")]
    pub(crate) lane: u32,
}

/// Identity of a node.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Identity {
    /// Id of the cluster, a 16-byte UUID.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) cluster: Bytes,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) incarnation: u64,
    #[prost(fixed64, tag = "4")]
    pub(crate) process: u64,
    #[prost(uint64, optional, tag = "5")]
    pub(crate) recovered_lsn: Option<u64>,
}

/// Accepts a connection.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Welcome {
    /// Protocol version used on this connection.
    #[prost(uint32, tag = "1")]
    pub(crate) version: u32,
    #[prost(message, optional, tag = "2")]
    pub(crate) identity: Option<Identity>,
}

/// Rejects a connection. Identical in all protocol versions.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Refusal {
    #[prost(uint32, tag = "1")]
    pub(crate) code: u32,
    #[prost(string, tag = "2")]
    pub(crate) reason: String,
}

/// A request to a replica of a Raft group.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    /// Id of the group, encoded in 20 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) group: Bytes,
    /// How long the sender waits for the reply.
    #[prost(uint32, tag = "2")]
    pub(crate) deadline_ms: u32,
    /// Incarnation of the replica that the request is addressed to.
    #[prost(fixed64, tag = "8")]
    pub(crate) to_incarnation: u64,
    #[prost(oneof = "RequestKind", tags = "3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 16")]
    pub(crate) kind: Option<RequestKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum RequestKind {
    #[prost(message, tag = "3")]
    AppendEntries(AppendEntries),
    #[prost(message, tag = "4")]
    Vote(VoteRequest),
    #[prost(message, tag = "5")]
    PreVote(VoteRequest),
    #[prost(message, tag = "6")]
    Snapshot(Snapshot),
    #[prost(message, tag = "7")]
    TransferLeader(TransferLeader),
    #[prost(message, tag = "9")]
    Rejoin(Rejoin),
    #[prost(message, tag = "10")]
    GetLogStatus(GetLogStatus),
    #[prost(message, tag = "11")]
    SetVoteFloor(SetVoteFloor),
    #[prost(message, tag = "12")]
    FetchBatches(FetchBatches),
    #[prost(message, tag = "13")]
    Identify(Identify),
    #[prost(int64, tag = "14")]
    FetchHistory(i64),
    #[prost(message, tag = "15")]
    GetCleanerStatus(()),
    #[prost(int64, tag = "16")]
    GetLogStarts(i64),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Vote {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) node: u64,
    #[prost(bool, tag = "3")]
    pub(crate) committed: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LogId {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct AppendEntries {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub(crate) previous: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub(crate) committed: Option<LogId>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(enumeration = "EntryKind", tag = "3")]
    pub(crate) kind: i32,
    /// Number of payload bytes that belong to this entry.
    #[prost(uint32, tag = "4")]
    pub(crate) len: u32,
    /// CRC32C of the entry's bytes. 0 for a batch, which has its own checksum.
    #[prost(fixed32, tag = "5")]
    pub(crate) crc: u32,
    /// If the entry is a batch, its first 8 bytes as a big-endian integer.
    #[prost(fixed64, tag = "6")]
    pub(crate) head_first: u64,
    /// If the entry is a batch, bytes 8 to 15 as a big-endian integer. The payload contains the rest of the
    /// batch.
    #[prost(fixed64, tag = "7")]
    pub(crate) head_second: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
pub(crate) enum EntryKind {
    /// A kind unknown to this build.
    Unknown = 0,
    Blank = 1,
    Membership = 2,
    Control = 3,
    Batch = 4,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogId>,
    #[prost(bool, tag = "3")]
    pub(crate) is_leadership_transfer: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Snapshot {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<Vote>,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogId>,
    #[prost(message, optional, tag = "3")]
    pub(crate) membership: Option<Membership>,
    /// Total length of the state in bytes. The payload of this frame contains the first bytes of the state.
    /// Chunks carry the rest.
    #[prost(uint64, tag = "4")]
    pub(crate) state_len: u64,
    /// CRC32C of the frame's payload.
    #[prost(fixed32, tag = "5")]
    pub(crate) crc: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Membership {
    #[prost(message, optional, tag = "1")]
    pub(crate) id: Option<LogId>,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) encoded: Bytes,
}

/// The next bytes of a snapshot's state. The frame has the same correlation as the snapshot request.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Chunk {
    /// Position of the payload within the state. Equals the end of the previous chunk.
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// CRC32C of the frame's payload.
    #[prost(fixed32, tag = "2")]
    pub(crate) crc: u32,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct TransferLeader {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<Vote>,
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogId>,
}

/// Asks the leader to add the sender's replica as a new member.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Rejoin {
    /// Incarnation of the sender's node.
    #[prost(fixed64, tag = "1")]
    pub(crate) node_incarnation: u64,
    /// New incarnation of the sender's replica.
    #[prost(fixed64, tag = "2")]
    pub(crate) replica_incarnation: u64,
}

/// Asks for the receiver's [`MemberInfo`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Identify {}

/// Asks for the receiver's [`LogStatus`].
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct GetLogStatus {}

/// Sets the receiver's vote floor, which is the last entry of the most up-to-date log among all voters. While
/// the receiver might be missing acknowledged entries, it votes only for candidates whose logs end at or after
/// the vote floor.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct SetVoteFloor {
    #[prost(message, optional, tag = "1")]
    pub(crate) floor: Option<LogId>,
}

/// Asks for a range of committed batches.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct FetchBatches {
    /// Start index of the range, inclusive.
    #[prost(uint64, tag = "1")]
    pub(crate) from: u64,
    /// End index of the range, exclusive.
    #[prost(uint64, tag = "2")]
    pub(crate) below: u64,
    /// Maximum size of the reply in bytes. The first batch is returned even if it is larger.
    #[prost(uint32, tag = "3")]
    pub(crate) bytes_max: u32,
}

/// Reply to a request. It has the same kind as the request, except that any request can be answered with
/// `Identity`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reply {
    #[prost(oneof = "ReplyKind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12")]
    pub(crate) kind: Option<ReplyKind>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum ReplyKind {
    #[prost(message, tag = "1")]
    AppendEntries(AppendReply),
    #[prost(message, tag = "2")]
    Vote(VoteReply),
    #[prost(message, tag = "3")]
    Snapshot(Vote),
    #[prost(bool, tag = "4")]
    TransferLeader(bool),
    #[prost(bool, tag = "5")]
    Rejoin(bool),
    #[prost(message, tag = "6")]
    LogStatus(LogStatus),
    #[prost(bool, tag = "7")]
    SetVoteFloor(bool),
    #[prost(message, tag = "8")]
    Batches(Batches),
    #[prost(message, tag = "9")]
    Identity(MemberInfo),
    #[prost(message, tag = "10")]
    History(History),
    #[prost(message, tag = "11")]
    CleanerStatus(CleanerStatus),
    #[prost(message, tag = "12")]
    LogStarts(LogStarts),
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LogStarts {
    #[prost(int64, tag = "1")]
    pub(crate) committed: i64,
    #[prost(int64, tag = "2")]
    pub(crate) announced: i64,
}

/// The batches are the frame's payload.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct History {
    #[prost(int64, tag = "1")]
    pub(crate) next: i64,
    #[prost(int64, tag = "2")]
    pub(crate) clean_below: i64,
    #[prost(int64, tag = "3")]
    pub(crate) tombstones_from: i64,
    /// CRC32C of the payload. The batches' own checksums leave out their offsets.
    #[prost(fixed32, tag = "4")]
    pub(crate) crc: u32,
    #[prost(int64, tag = "20")]
    pub(crate) lacks_below: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CleanerStatus {
    #[prost(int64, tag = "1")]
    pub(crate) clean_below: i64,
    #[prost(int64, tag = "2")]
    pub(crate) erased_below: i64,
    #[prost(uint32, tag = "3")]
    pub(crate) pass_percent: u32,
    #[prost(string, optional, tag = "4")]
    pub(crate) failure: Option<String>,
    #[prost(int64, tag = "5")]
    pub(crate) keys_removed_below: i64,
    #[prost(int64, tag = "6")]
    pub(crate) keys_erased_below: i64,
}

/// Incarnations that identify a replica as a member of its group.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct MemberInfo {
    /// Incarnation of the replica's node.
    #[prost(fixed64, tag = "1")]
    pub(crate) node_incarnation: u64,
    /// Incarnation of the replica itself, if it has one.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) replica_incarnation: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct LogStatus {
    #[prost(message, optional, tag = "1")]
    pub(crate) last: Option<LogId>,
    #[prost(bool, tag = "2")]
    pub(crate) may_lack_acked_entries: bool,
    #[prost(bool, tag = "3")]
    pub(crate) has_leader: bool,
}

/// Committed batches. Their bytes are in the frame's payload.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Batches {
    #[prost(message, repeated, tag = "1")]
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AppendReply {
    #[prost(enumeration = "AppendOutcome", tag = "1")]
    pub(crate) outcome: i32,
    /// Last stored entry, if any. Set only with [`AppendOutcome::StoredUpTo`].
    #[prost(message, optional, tag = "2")]
    pub(crate) stored: Option<LogId>,
    /// The higher vote. Set only with [`AppendOutcome::HigherVote`].
    #[prost(message, optional, tag = "3")]
    pub(crate) vote: Option<Vote>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
pub(crate) enum AppendOutcome {
    /// An outcome unknown to this build.
    Unknown = 0,
    Stored = 1,
    StoredUpTo = 2,
    Conflict = 3,
    HigherVote = 4,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct VoteReply {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote: Option<Vote>,
    #[prost(bool, tag = "2")]
    pub(crate) is_granted: bool,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogId>,
}

/// Reports that a request was rejected. No part of the request was applied.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failure {
    #[prost(string, tag = "1")]
    pub(crate) reason: String,
}

/// Asks for a promise of support: for a short time, the receiver neither votes against the sender nor campaigns
/// in any group that the sender leads.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Ping {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) sent_at_us: u64,
    #[prost(bool, tag = "3")]
    pub(crate) is_heard: bool,
    #[prost(message, optional, tag = "4")]
    pub(crate) vitals: Option<Vitals>,
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) padding: Bytes,
}

/// Reply to a ping.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Pong {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) sent_at_us: u64,
    #[prost(uint64, optional, tag = "3")]
    pub(crate) run: Option<u64>,
    #[prost(message, optional, tag = "4")]
    pub(crate) vitals: Option<Vitals>,
}

/// What a node says about its disk, its clock and its links.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Vitals {
    #[prost(fixed64, tag = "1")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) durable_lsn: u64,
    #[prost(int64, tag = "3")]
    pub(crate) machine_time_ms: i64,
    #[prost(int64, optional, tag = "4")]
    pub(crate) agreed_time_ms: Option<i64>,
    #[prost(uint64, tag = "5")]
    pub(crate) disk_wait_ms: u64,
    /// 0: fit, 1: on probation, 2: impaired, anything else: unfit.
    #[prost(uint32, tag = "6")]
    pub(crate) fitness: u32,
    #[prost(uint64, repeated, tag = "7")]
    pub(crate) reached: Vec<u64>,
    #[prost(uint64, repeated, tag = "8")]
    pub(crate) unreached: Vec<u64>,
    #[prost(uint64, tag = "9")]
    pub(crate) replication_wait_ms: u64,
    #[prost(message, repeated, tag = "10")]
    pub(crate) unreached_ports: Vec<ClientPort>,
}

/// A port on which a node serves clients.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClientPort {
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) number: u32,
}
