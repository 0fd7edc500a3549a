//! Encodes and decodes replies.

use highwater_consensus::{
    AppendReply, CleanerStatus, Cleanliness, HistoryChunk, LogStarts, LogStatus, MemberInfo, PeerReply,
    VoteReply,
};
use highwater_types::limits::PEER_REASON_BYTES_MAX;
use highwater_types::{Incarnation, Offset};
use prost::Message;

use super::ping::decode_pong;
use super::raft_types::vote;
use super::request::{decode_entries, encode_entries};
use super::{malformed, no_payload};
use crate::error::PeerError;
use crate::frame::{Arrived, Correlation, Frame, FrameKind};
use crate::request::Reply;
use crate::wire::{self, AppendOutcome, ReplyKind};

/// Encodes a reply.
///
/// # Errors
/// Returns an error if the reply contains batches that do not fit into a frame. Other replies always fit.
pub(crate) fn reply_frame(correlation: Correlation, reply: &PeerReply) -> Result<Frame, PeerError> {
    let mut payload = Vec::new();
    let kind = match reply {
        PeerReply::AppendEntries(reply) => ReplyKind::AppendEntries(encode_append(*reply)),
        PeerReply::Vote(reply) => ReplyKind::Vote(wire::VoteReply {
            vote: Some(reply.vote.into()),
            is_granted: reply.is_granted,
            last: reply.last.map(Into::into),
        }),
        PeerReply::Snapshot(vote) => ReplyKind::Snapshot((*vote).into()),
        PeerReply::TransferLeader(stands) => ReplyKind::TransferLeader(*stands),
        PeerReply::Rejoin(leads) => ReplyKind::Rejoin(*leads),
        PeerReply::LogStatus(log_status) => ReplyKind::LogStatus(wire::LogStatus {
            last: log_status.last.map(Into::into),
            may_lack_acked_entries: log_status.may_lack_acked_entries,
            has_leader: log_status.has_leader,
        }),
        PeerReply::SetVoteFloor(is_accepted) => ReplyKind::SetVoteFloor(*is_accepted),
        PeerReply::Batches(entries) => {
            // `clone` shares the bytes instead of copying them.
            ReplyKind::Batches(wire::Batches { entries: encode_entries(entries.clone(), &mut payload)? })
        }
        PeerReply::History(HistoryChunk { batches, next, cleanliness, lacks_below }) => {
            payload.extend((!batches.is_empty()).then(|| batches.clone()));
            ReplyKind::History(wire::History {
                next: next.0,
                clean_below: cleanliness.clean_below.0,
                tombstones_from: cleanliness.tombstones_from.0,
                crc: crc32c::crc32c(batches),
                lacks_below: lacks_below.0,
            })
        }
        PeerReply::CleanerStatus(status) => ReplyKind::CleanerStatus(wire::CleanerStatus {
            clean_below: status.clean_below.0,
            erased_below: status.erased_below.0,
            keys_removed_below: status.keys_removed_below.0,
            keys_erased_below: status.keys_erased_below.0,
            pass_percent: status.pass_percent,
            failure: status.failure.as_deref().map(shortened),
        }),
        PeerReply::LogStarts(LogStarts { committed, announced }) => {
            ReplyKind::LogStarts(wire::LogStarts { committed: committed.0, announced: announced.0 })
        }
        PeerReply::Identity(identity) => ReplyKind::Identity(wire::MemberInfo {
            node_incarnation: identity.node_incarnation.0,
            replica_incarnation: identity.replica_incarnation.map(|incarnation| incarnation.0),
        }),
    };
    Frame::new(FrameKind::Reply, correlation, &wire::Reply { kind: Some(kind) }, payload)
}

/// Encodes the rejection of a request. The reason is truncated, so that it always fits into a frame.
pub(crate) fn failure_frame(correlation: Correlation, reason: &str) -> Result<Frame, PeerError> {
    let meta = wire::Failure { reason: shortened(reason) };
    Frame::new(FrameKind::Error, correlation, &meta, Vec::new())
}

/// Decodes a reply. The inner error is the peer's reason for rejecting the request.
///
/// # Errors
/// Returns an error if the frame is not a valid reply of a known kind.
pub(crate) fn decode_reply(frame: &Arrived) -> Result<Result<Reply, String>, PeerError> {
    if frame.kind != FrameKind::Reply {
        no_payload(frame)?;
    }
    match frame.kind {
        FrameKind::Error => return Ok(Err(shortened(&wire::Failure::decode(frame.meta.clone())?.reason))),
        FrameKind::Pong => return Ok(Ok(Reply::Pong(decode_pong(frame)?))),
        _ => {}
    }
    let answer = wire::Reply::decode(frame.meta.clone())?;
    let kind = answer.kind.ok_or_else(|| malformed("this build does not know the kind of reply"))?;
    if !matches!(kind, ReplyKind::Batches(_) | ReplyKind::History(_)) {
        no_payload(frame)?;
    }
    Ok(Ok(Reply::Replica(match kind {
        ReplyKind::AppendEntries(reply) => PeerReply::AppendEntries(decode_append(&reply)?),
        ReplyKind::Vote(reply) => PeerReply::Vote(VoteReply {
            vote: vote(reply.vote)?,
            is_granted: reply.is_granted,
            last: reply.last.map(Into::into),
        }),
        ReplyKind::Snapshot(vote) => PeerReply::Snapshot(vote.into()),
        ReplyKind::TransferLeader(stands) => PeerReply::TransferLeader(stands),
        ReplyKind::Rejoin(leads) => PeerReply::Rejoin(leads),
        ReplyKind::LogStatus(answer) => PeerReply::LogStatus(LogStatus {
            last: answer.last.map(Into::into),
            may_lack_acked_entries: answer.may_lack_acked_entries,
            has_leader: answer.has_leader,
        }),
        ReplyKind::SetVoteFloor(is_accepted) => PeerReply::SetVoteFloor(is_accepted),
        ReplyKind::Batches(batches) => {
            PeerReply::Batches(decode_entries(batches.entries, frame.payload.clone())?)
        }
        ReplyKind::History(chunk) if crc32c::crc32c(&frame.payload) != chunk.crc => {
            return Err(malformed("compacted records were damaged in transit"));
        }
        ReplyKind::History(chunk) => PeerReply::History(HistoryChunk {
            batches: frame.payload.clone(),
            next: Offset(chunk.next),
            lacks_below: Offset(chunk.lacks_below),
            cleanliness: Cleanliness {
                clean_below: Offset(chunk.clean_below),
                tombstones_from: Offset(chunk.tombstones_from),
            },
        }),
        ReplyKind::CleanerStatus(status) => PeerReply::CleanerStatus(CleanerStatus {
            clean_below: Offset(status.clean_below),
            erased_below: Offset(status.erased_below),
            keys_removed_below: Offset(status.keys_removed_below),
            keys_erased_below: Offset(status.keys_erased_below),
            pass_percent: status.pass_percent,
            failure: status.failure.as_deref().map(shortened),
        }),
        ReplyKind::LogStarts(wire::LogStarts { committed, announced }) => {
            PeerReply::LogStarts(LogStarts { committed: Offset(committed), announced: Offset(announced) })
        }
        ReplyKind::Identity(identity) => PeerReply::Identity(MemberInfo {
            node_incarnation: Incarnation(identity.node_incarnation),
            replica_incarnation: identity.replica_incarnation.map(Incarnation),
        }),
    })))
}

fn encode_append(reply: AppendReply) -> wire::AppendReply {
    let (outcome, stored, vote) = match reply {
        AppendReply::Stored => (AppendOutcome::Stored, None, None),
        AppendReply::StoredUpTo(last) => (AppendOutcome::StoredUpTo, last, None),
        AppendReply::Conflict => (AppendOutcome::Conflict, None, None),
        AppendReply::HigherVote(vote) => (AppendOutcome::HigherVote, None, Some(vote)),
    };
    wire::AppendReply { outcome: outcome.into(), stored: stored.map(Into::into), vote: vote.map(Into::into) }
}

fn decode_append(reply: &wire::AppendReply) -> Result<AppendReply, PeerError> {
    Ok(match reply.outcome() {
        AppendOutcome::Stored => AppendReply::Stored,
        AppendOutcome::StoredUpTo => AppendReply::StoredUpTo(reply.stored.map(Into::into)),
        AppendOutcome::Conflict => AppendReply::Conflict,
        AppendOutcome::HigherVote => AppendReply::HigherVote(vote(reply.vote)?),
        AppendOutcome::Unknown => return Err(malformed("this build does not know the outcome of an append")),
    })
}

/// Truncates `reason` to at most [`PEER_REASON_BYTES_MAX`] bytes, at a character boundary.
pub(crate) fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(PEER_REASON_BYTES_MAX)].to_owned()
}
