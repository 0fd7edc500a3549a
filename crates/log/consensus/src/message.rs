//! Messages between the replicas of a group.
//!
//! Transports treat these messages as opaque. Every request is idempotent, so it may be delivered more than
//! once. A transport must never deliver a request that was not sent.

use bytes::Bytes;
use highwater_storage::history::{CleanerStatus, HistoryChunk};
use highwater_storage::{Entry, LogId, LogStarts, Vote};
use highwater_types::{Incarnation, NodeId, Offset, ProcessEpoch, RaftIndex};

use crate::membership::MemberInfo;

/// A node and the incarnation of its data. A node whose disk was wiped gets a new incarnation. It then counts
/// as a different member, and must not act as the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Member {
    /// The node's id.
    pub node: NodeId,
    /// Incarnation of the node's data directory.
    pub incarnation: Incarnation,
}

/// A node's process, identified by its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeProcess {
    /// The node's id.
    pub node: NodeId,
    /// Epoch of the process.
    pub epoch: ProcessEpoch,
}

/// A request from one replica to another.
#[derive(Debug, Clone)]
pub enum PeerRequest {
    /// Appends entries. A heartbeat is a request without entries.
    AppendEntries(AppendEntries),
    /// Requests a vote.
    Vote(VoteRequest),
    /// Checks whether the receiver would grant its vote. Does not change the receiver's state.
    PreVote(VoteRequest),
    /// Transfers a snapshot to a replica whose next entries the leader has already purged.
    Snapshot(SnapshotTransfer),
    /// Instructs the receiver to start an election immediately and take over. Sent by the leader.
    TransferLeader(TransferLeader),
    /// Asks the receiver to add the sender's replica as a new member. Any incarnation of the receiver accepts
    /// this request.
    Rejoin(Rejoin),
    /// Asks for the incarnations that identify the receiver as a member of the group. If the receiver is not a
    /// member yet, it returns the incarnations under which it would be added. Any incarnation of the receiver
    /// accepts this request. Changes nothing that other replicas can see.
    Identify,
    /// Asks a voter for its last log entry, and whether it may have lost acknowledged entries. Does not change
    /// the receiver's state.
    GetLogStatus,
    /// Sets the receiver's vote floor to the last entry of the most up-to-date log among all voters. A receiver
    /// that may have lost acknowledged entries can then vote again, but only for candidates whose logs end at
    /// or after this entry.
    SetVoteFloor(Option<LogId>),
    /// Fetches committed batches to replace corrupt ones. Can be sent by any member to any other.
    FetchBatches(FetchBatches),
    /// Fetches committed records from this offset on, whether or not they are compacted. Any incarnation answers.
    FetchHistory(Offset),
    /// Asks how far the receiver has compacted, and wakes its cleaner. Any incarnation answers.
    GetCleanerStatus,
    /// Asks the leader where the log starts. Has the sender's unconfirmed start, or 0, which the leader then commits
    /// (R29). Any incarnation answers. From feature level 21.
    GetLogStarts(Offset),
}

/// Response to a [`PeerRequest`]. The variant matches the request, except for [`PeerReply::Identity`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerReply {
    /// Response to [`PeerRequest::AppendEntries`].
    AppendEntries(AppendReply),
    /// Response to [`PeerRequest::Vote`] and [`PeerRequest::PreVote`].
    Vote(VoteReply),
    /// Response to [`PeerRequest::Snapshot`]: the receiver's vote. If it equals the sender's vote, the
    /// snapshot is installed and durable.
    Snapshot(Vote),
    /// Response to [`PeerRequest::TransferLeader`]: true if the receiver starts an election.
    TransferLeader(bool),
    /// Response to [`PeerRequest::Rejoin`]: true if the receiver leads the group and will add the sender.
    Rejoin(bool),
    /// Response to [`PeerRequest::Identify`]. Also sent in response to entries or a snapshot that a leader
    /// addressed to a different incarnation of the receiver. In that case, the receiver has stored nothing.
    Identity(MemberInfo),
    /// Response to [`PeerRequest::GetLogStatus`].
    LogStatus(LogStatus),
    /// Response to [`PeerRequest::SetVoteFloor`]: true if the receiver accepts the vote floor.
    SetVoteFloor(bool),
    /// Response to [`PeerRequest::FetchBatches`]: consecutive batches, starting with the first requested one.
    /// One may be uncommitted, so compare its term. A receiver without an intact first batch sends a blank entry instead,
    /// with the term that its log has at this index, or else term 0. An empty list proves nothing.
    Batches(Vec<Entry>),
    /// Response to [`PeerRequest::FetchHistory`].
    History(HistoryChunk),
    /// Response to [`PeerRequest::GetCleanerStatus`].
    CleanerStatus(CleanerStatus),
    /// Response to [`PeerRequest::GetLogStarts`].
    LogStarts(LogStarts),
}

/// A range of committed batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchBatches {
    /// Raft index of the first batch.
    pub from: RaftIndex,
    /// End of the range, exclusive.
    pub below: RaftIndex,
    /// Maximum size of the response in bytes. The first batch is sent even if it is larger.
    pub bytes_max: u32,
}

/// Entries sent by a leader.
#[derive(Debug, Clone)]
pub struct AppendEntries {
    /// The leader's vote, which contains its term.
    pub vote: Vote,
    /// The entry immediately before `entries`.
    pub previous: Option<LogId>,
    /// Consecutive entries. Batches are already stamped with their offset and leader epoch.
    pub entries: Vec<Entry>,
    /// The leader's last committed entry.
    pub committed: Option<LogId>,
}

impl AppendEntries {
    /// Returns the total payload size of the entries in bytes.
    pub fn size_bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.payload.size_bytes()).sum()
    }
}

/// Response to [`AppendEntries`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendReply {
    /// All entries are stored, as durably as the group's options require.
    Stored,
    /// Only the entries up to and including this one are stored. The leader must resend the rest.
    StoredUpTo(Option<LogId>),
    /// The receiver does not have the `previous` entry. The leader must retry from an earlier position in its
    /// log.
    Conflict,
    /// The receiver has this higher vote, so the sender is no longer the leader.
    HigherVote(Vote),
}

/// A candidate's request for a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteRequest {
    /// The candidate's vote for itself.
    pub vote: Vote,
    /// Last entry in the candidate's log.
    pub last: Option<LogId>,
    /// Whether the old leader requested this election. If so, its lease does not prevent the receiver from
    /// voting.
    pub is_leadership_transfer: bool,
}

/// Response to a [`VoteRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteReply {
    /// The receiver's vote after handling the request.
    pub vote: Vote,
    /// Whether the vote is granted or, for a pre-vote, would be granted.
    pub is_granted: bool,
    /// Last entry in the receiver's log.
    pub last: Option<LogId>,
}

/// A snapshot of a group's state, sent by the leader.
#[derive(Debug, Clone)]
pub struct SnapshotTransfer {
    /// The leader's vote.
    pub vote: Vote,
    /// Last entry included in the state.
    pub last: Option<LogId>,
    /// The membership as of `last`, and the id of the log entry that set it. `None` if the group had no
    /// membership yet.
    pub membership: Option<(LogId, Bytes)>,
    /// The state, as encoded by the storage layer.
    pub state: Bytes,
}

/// A replica's request to be added to its group as a new member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rejoin {
    /// Incarnation of the sender's node.
    pub node_incarnation: Incarnation,
    /// New incarnation of the sender's replica.
    pub replica_incarnation: Incarnation,
}

/// Status of a voter's log, used to recover from a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogStatus {
    /// Last entry in the voter's log.
    pub last: Option<LogId>,
    /// Whether the voter may have lost entries that it acknowledged.
    pub may_lack_acked_entries: bool,
    /// Whether the voter follows a live leader, or is itself the leader and serves the group.
    pub has_leader: bool,
}

/// A leader's request that a follower take over the leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransferLeader {
    /// The leader's vote.
    pub vote: Vote,
    /// The follower that takes over.
    pub to: NodeId,
    /// Last entry in the leader's log. The follower must have it.
    pub last: Option<LogId>,
}
