//! Converts between openraft's types and those of this crate and the store. Does no I/O.

use std::io;

use bytes::Bytes;
use highwater_storage::{Entry, LogError, LogId, NewEntry, NewPayload, Payload, RaftLogSnapshot, Vote};
use highwater_types::{NodeId, RaftIndex, Term};
use openraft::alias::{EntryOf, LogIdOf, SnapshotOf, VoteOf};
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest as RaftVoteRequest,
    VoteResponse,
};
use openraft::{EntryPayload, Snapshot, SnapshotMeta, StoredMembership};

use crate::error::ConsensusError;
use crate::membership;
use crate::message::{AppendEntries, AppendReply, SnapshotTransfer, TransferLeader, VoteReply, VoteRequest};
use crate::openraft_adapter::type_config::{Command, Types};
use crate::proposal_order::ProposalOrder;

pub(crate) fn log_id(id: &LogIdOf<Types>) -> LogId {
    LogId { term: Term(id.committed_leader_id().term), index: RaftIndex(id.index()) }
}

pub(crate) fn raft_log_id(id: LogId) -> LogIdOf<Types> {
    LogIdOf::<Types>::new_term_index(id.term.0, id.index.0)
}

pub(crate) fn vote(vote: &VoteOf<Types>) -> Vote {
    let leader = vote.leader_id();
    Vote { term: Term(leader.term), node: NodeId(leader.voted_for), committed: vote.is_committed() }
}

pub(crate) fn raft_vote(vote: Vote) -> VoteOf<Types> {
    if vote.committed {
        VoteOf::<Types>::new_committed(vote.term.0, vote.node.0)
    } else {
        VoteOf::<Types>::new(vote.term.0, vote.node.0)
    }
}

/// Converts an entry that is about to be appended. An entry that `proposal_order` rejects is replaced by a
/// blank one.
pub(crate) fn new_entry(entry: EntryOf<Types>, proposal_order: &ProposalOrder) -> NewEntry {
    let payload = match entry.payload {
        EntryPayload::Blank => NewPayload::Ready(Payload::Blank),
        EntryPayload::Membership(members) => {
            NewPayload::Ready(Payload::Membership(membership::encode(&members)))
        }
        EntryPayload::Normal(Command::Proposed(batch, ticket)) => match proposal_order.admit(ticket) {
            true => NewPayload::Proposed(batch),
            false => NewPayload::Ready(Payload::Blank),
        },
        EntryPayload::Normal(Command::InOrder(bytes, ticket)) => {
            NewPayload::Ready(match proposal_order.admit(ticket) {
                true => Payload::Control(bytes),
                false => Payload::Blank,
            })
        }
        EntryPayload::Normal(Command::Stamped(batch)) => NewPayload::Ready(Payload::Batch(batch)),
        EntryPayload::Normal(Command::Control(bytes)) => NewPayload::Ready(Payload::Control(bytes)),
    };
    NewEntry { id: log_id(&entry.log_id), payload }
}

/// Converts an entry read from the log.
///
/// # Errors
/// Returns an error if the entry's membership cannot be decoded.
pub(crate) fn raft_entry(entry: Entry) -> Result<EntryOf<Types>, io::Error> {
    let payload = match entry.payload {
        Payload::Blank => EntryPayload::Blank,
        Payload::Membership(bytes) => EntryPayload::Membership(membership::decode(&bytes)?),
        Payload::Control(bytes) => EntryPayload::Normal(Command::Control(bytes)),
        Payload::Batch(batch) => EntryPayload::Normal(Command::Stamped(batch)),
    };
    Ok(EntryOf::<Types> { log_id: raft_log_id(entry.id), payload })
}

/// Converts an openraft entry to its stored form, so that it can be applied or sent to a peer.
///
/// # Errors
/// Returns an error if the log has not yet set the base offset and leader epoch of the entry's batch.
pub(crate) fn stored_entry(entry: EntryOf<Types>) -> Result<Entry, io::Error> {
    let id = log_id(&entry.log_id);
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Membership(members) => Payload::Membership(membership::encode(&members)),
        EntryPayload::Normal(Command::Stamped(batch)) => Payload::Batch(batch),
        EntryPayload::Normal(Command::Control(bytes)) => Payload::Control(bytes),
        EntryPayload::Normal(Command::Proposed(..) | Command::InOrder(..)) => {
            return Err(io::Error::other(format!("entry {id} is used before the log took it in")));
        }
    };
    Ok(Entry { id, payload })
}

/// Converts a leader's append request to the form sent to peers.
///
/// # Errors
/// Returns an error if the log has not yet set the base offset and leader epoch of a batch. The log always sets
/// them before the batch is sent.
pub(crate) fn append(request: AppendEntriesRequest<Types>) -> Result<AppendEntries, io::Error> {
    let first = request.prev_log_id.map_or(0, |previous| previous.index.saturating_add(1));
    debug_assert!(
        request.entries.iter().zip(first..).all(|(entry, index)| entry.log_id.index == index),
        "the entries of a request from index {first} have a gap"
    );
    Ok(AppendEntries {
        vote: vote(&request.vote),
        previous: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.into_iter().map(stored_entry).collect::<Result<_, _>>()?,
        committed: request.leader_commit.as_ref().map(log_id),
    })
}

/// The inverse of [`append`].
///
/// # Errors
/// Returns an error if a membership cannot be decoded.
pub(crate) fn raft_append(append: AppendEntries) -> Result<AppendEntriesRequest<Types>, io::Error> {
    Ok(AppendEntriesRequest {
        vote: raft_vote(append.vote),
        prev_log_id: append.previous.map(raft_log_id),
        entries: append.entries.into_iter().map(raft_entry).collect::<Result<_, _>>()?,
        leader_commit: append.committed.map(raft_log_id),
    })
}

/// Converts the core's answer to an append. The core stores all entries of a request, or none.
pub(crate) fn append_reply(result: AppendResult<Types>) -> AppendReply {
    match result {
        Ok(_) => AppendReply::Stored,
        Err(AppendError::Conflict { .. }) => AppendReply::Conflict,
        Err(AppendError::HigherVote(newer)) => AppendReply::HigherVote(vote(&newer)),
    }
}

/// Converts a follower's reply to a request whose entries follow `previous` and end with `last`. Returns `None` for a
/// conflict with the start of the log, which no correct follower reports.
pub(crate) fn raft_append_result(
    reply: AppendReply,
    previous: Option<LogId>,
    last: Option<LogId>,
) -> Option<AppendResult<Types>> {
    Some(match reply {
        AppendReply::Stored => Ok(last.map(raft_log_id)),
        // openraft would count entries as replicated that were never sent.
        AppendReply::StoredUpTo(id) if id > last.max(previous) => return None,
        AppendReply::StoredUpTo(id) => Ok(id.map(raft_log_id)),
        AppendReply::Conflict => Err(AppendError::Conflict { log_id: raft_log_id(previous?), hint: None }),
        AppendReply::HigherVote(newer) => Err(AppendError::HigherVote(raft_vote(newer))),
    })
}

pub(crate) fn vote_request(request: &RaftVoteRequest<Types>) -> VoteRequest {
    VoteRequest {
        vote: vote(&request.vote),
        last: request.last_log_id.as_ref().map(log_id),
        is_leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// The inverse of [`vote_request`], on a replica whose own vote is `own`.
///
/// openraft ignores a leader's lease only for that leader's successor, and a request does not name the leader. But a
/// successor campaigns in the term after its leader's, and a term has at most one leader.
pub(crate) fn raft_vote_request(request: VoteRequest, own: Option<Vote>) -> RaftVoteRequest<Types> {
    let is_predecessor = |own: &Vote| request.vote.term.0.checked_sub(1) == Some(own.term.0);
    RaftVoteRequest {
        vote: raft_vote(request.vote),
        last_log_id: request.last.map(raft_log_id),
        leadership_transfer_from: own
            .filter(|own| request.is_leadership_transfer && is_predecessor(own))
            .map(raft_vote),
    }
}

pub(crate) fn vote_reply(reply: &VoteResponse<Types>) -> VoteReply {
    VoteReply {
        vote: vote(&reply.vote),
        is_granted: reply.vote_granted,
        last: reply.last_log_id.as_ref().map(log_id),
    }
}

pub(crate) fn raft_vote_reply(reply: VoteReply) -> VoteResponse<Types> {
    VoteResponse::new(raft_vote(reply.vote), reply.last.map(raft_log_id), reply.is_granted)
}

pub(crate) fn snapshot_transfer(
    leader: &VoteOf<Types>,
    snapshot: SnapshotOf<Types, Bytes>,
) -> SnapshotTransfer {
    let members = snapshot.meta.last_membership;
    SnapshotTransfer {
        vote: vote(leader),
        last: snapshot.meta.last_log_id.as_ref().map(log_id),
        membership: members.log_id().as_ref().map(|id| (log_id(id), membership::encode(members.membership()))),
        state: snapshot.snapshot,
    }
}

/// The inverse of [`snapshot_transfer`].
///
/// # Errors
/// Returns an error if the membership or the state cannot be decoded, or if the state does not match the
/// transfer's other fields.
pub(crate) fn raft_snapshot(
    transfer: SnapshotTransfer,
) -> Result<(VoteOf<Types>, SnapshotOf<Types, Bytes>), io::Error> {
    let state = RaftLogSnapshot::decode(&transfer.state).map_err(io::Error::other)?;
    let members = state.membership.as_ref().map(|entry| entry.id);
    if Some(state.last) != transfer.last || members != transfer.membership.as_ref().map(|(id, _)| *id) {
        let (last, stated) = (state.last, transfer.last);
        return Err(io::Error::other(format!("a state as of {last} was sent as one as of {stated:?}")));
    }
    let last_membership = match transfer.membership {
        None => StoredMembership::default(),
        Some((id, bytes)) => StoredMembership::new(Some(raft_log_id(id)), membership::decode(&bytes)?),
    };
    let meta = SnapshotMeta { last_log_id: transfer.last.map(raft_log_id), last_membership };
    Ok((raft_vote(transfer.vote), Snapshot { meta, snapshot: transfer.state }))
}

pub(crate) fn raft_transfer_leader(message: &TransferLeader) -> TransferLeaderRequest<Types> {
    TransferLeaderRequest::new(raft_vote(message.vote), message.to.0, message.last.map(raft_log_id))
}

pub(crate) fn fatal_error(fatal: &Fatal<Types>) -> ConsensusError {
    match fatal {
        Fatal::Stopped => ConsensusError::Stopped,
        other => ConsensusError::Failed { reason: other.to_string() },
    }
}

pub(crate) fn write_error(error: &ClientWriteError<Types>) -> ConsensusError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ConsensusError::NotLeader { leader: forward.leader_id.map(NodeId) }
        }
        ClientWriteError::LogEntryDiscarded(_) => ConsensusError::Discarded,
        error => ConsensusError::Failed { reason: error.to_string() },
    }
}

pub(crate) fn io_error(error: LogError) -> io::Error {
    io::Error::other(error)
}

pub(crate) fn raft_error(error: RaftError<Types>) -> ConsensusError {
    match error {
        RaftError::Fatal(fatal) => fatal_error(&fatal),
        RaftError::APIError(never) => match never {},
    }
}
