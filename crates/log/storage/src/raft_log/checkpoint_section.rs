//! Persisted form of a Raft group's section in a checkpoint.

use bytes::Bytes;
use highwater_types::{NodeId, RaftIndex, Term};
use prost::Message;

use crate::entry::{Entry, LogId, Payload, Vote};
use crate::history::HistoryManifest;
use crate::segment::SegmentManifest;

/// A Raft group's section of a checkpoint. It contains the group's state as of the entry `applied`, and
/// everything else that a replay of the journal would not restore.
#[derive(Clone, PartialEq, Message)]
pub struct RaftLogSection {
    /// Encoded [`RaftGroupId`](highwater_types::RaftGroupId).
    #[prost(bytes = "vec", tag = "1")]
    pub group: Vec<u8>,
    /// Encoded [`RaftLogOptions`](super::RaftLogOptions).
    #[prost(bytes = "bytes", tag = "2")]
    pub options: Bytes,
    /// Newest vote.
    #[prost(message, optional, tag = "3")]
    pub vote: Option<VoteMessage>,
    /// Last entry known to be committed.
    #[prost(message, optional, tag = "4")]
    pub committed: Option<LogIdMessage>,
    /// Last applied entry. `state`, `segments` and `membership` include its effects.
    #[prost(message, optional, tag = "5")]
    pub applied: Option<LogIdMessage>,
    /// Last purged entry.
    #[prost(message, optional, tag = "6")]
    pub purged: Option<LogIdMessage>,
    /// Last applied membership entry.
    #[prost(message, optional, tag = "7")]
    pub membership: Option<EntryMessage>,
    /// Applied entries after `purged`, other than record batches.
    #[prost(message, repeated, tag = "8")]
    pub kept: Vec<EntryMessage>,
    /// Segments, if the group stores record batches.
    #[prost(message, optional, tag = "9")]
    pub segments: Option<SegmentManifest>,
    /// Log start offset: the first readable offset.
    #[prost(int64, tag = "10")]
    pub log_start: i64,
    /// Encoded state of the state machine.
    #[prost(bytes = "bytes", tag = "11")]
    pub state: Bytes,
    /// LSN from which this group must be replayed. Earlier frames are already included in the section.
    #[prost(uint64, tag = "12")]
    pub replay_from_lsn: u64,
    /// Description of any corruption in the log outside its segments. If set, the group stays quarantined.
    #[prost(string, optional, tag = "13")]
    pub broken: Option<String>,
    /// Retained snapshots, in log order.
    #[prost(message, repeated, tag = "14")]
    pub snapshots: Vec<SnapshotRecord>,
    /// The replica's own incarnation. Absent if it uses the node's incarnation.
    #[prost(fixed64, optional, tag = "15")]
    pub incarnation: Option<u64>,
    /// Whether the replica might lack entries that it has acknowledged.
    #[prost(bool, tag = "16")]
    pub may_lack_acked_entries: bool,
    /// Absent unless the log has been compacted.
    #[prost(message, optional, tag = "17")]
    pub history: Option<HistoryManifest>,
    /// A log start that the replica has raised early, and that may not be committed (R29). From feature level 21.
    #[prost(int64, optional, tag = "18")]
    pub unconfirmed_start: Option<i64>,
}

/// A retained snapshot and its file.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SnapshotRecord {
    /// Last entry included in the snapshot.
    #[prost(message, required, tag = "1")]
    pub last: LogIdMessage,
    /// Base offset of the first batch after the snapshot.
    #[prost(int64, tag = "2")]
    pub offset: i64,
    /// Length of the file, in bytes.
    #[prost(uint64, tag = "3")]
    pub length: u64,
    /// CRC32C of the whole file.
    #[prost(uint32, tag = "4")]
    pub crc: u32,
}

/// Persisted form of a [`Vote`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct VoteMessage {
    /// See [`Vote::term`].
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// See [`Vote::node`].
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// See [`Vote::committed`].
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

/// Persisted form of a [`LogId`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogIdMessage {
    /// See [`LogId::term`].
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// See [`LogId::index`].
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// Persisted form of an entry other than a record batch.
#[derive(Clone, PartialEq, Message)]
pub struct EntryMessage {
    /// Term and index of the entry.
    #[prost(message, required, tag = "1")]
    pub id: LogIdMessage,
    /// Kind of the entry: 0 for blank, 1 for membership, 2 for control.
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    /// Payload of the entry. Empty for a blank entry.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
}

impl From<Vote> for VoteMessage {
    fn from(vote: Vote) -> Self {
        Self { term: vote.term.0, node: vote.node.0, committed: vote.committed }
    }
}

impl From<VoteMessage> for Vote {
    fn from(message: VoteMessage) -> Self {
        Self { term: Term(message.term), node: NodeId(message.node), committed: message.committed }
    }
}

impl From<LogId> for LogIdMessage {
    fn from(id: LogId) -> Self {
        Self { term: id.term.0, index: id.index.0 }
    }
}

impl From<LogIdMessage> for LogId {
    fn from(message: LogIdMessage) -> Self {
        Self { term: Term(message.term), index: RaftIndex(message.index) }
    }
}

impl EntryMessage {
    /// Encodes an entry. Returns `None` for a record batch, which is stored in a segment.
    pub fn new(entry: &Entry) -> Option<Self> {
        let (kind, payload) = match &entry.payload {
            Payload::Blank => (0, Bytes::new()),
            Payload::Membership(bytes) => (1, bytes.clone()),
            Payload::Control(bytes) => (2, bytes.clone()),
            Payload::Batch(_) => return None,
        };
        Some(Self { id: entry.id.into(), kind, payload })
    }

    /// Decodes the entry. Returns `None` if its kind is unknown.
    pub fn entry(self) -> Option<Entry> {
        let payload = match self.kind {
            0 => Payload::Blank,
            1 => Payload::Membership(self.payload),
            2 => Payload::Control(self.payload),
            _ => return None,
        };
        Some(Entry { id: self.id.into(), payload })
    }
}
