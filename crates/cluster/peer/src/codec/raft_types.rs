//! Conversions for the Raft types used by most messages: votes, log ids and group ids.

use bytes::Bytes;
use highwater_consensus::{LogId, Vote, VoteRequest};
use highwater_types::{NodeId, RaftGroupId, RaftIndex, Term};

use super::malformed;
use crate::error::PeerError;
use crate::wire;

impl From<Vote> for wire::Vote {
    fn from(vote: Vote) -> Self {
        Self { term: vote.term.0, node: vote.node.0, committed: vote.committed }
    }
}

impl From<wire::Vote> for Vote {
    fn from(vote: wire::Vote) -> Self {
        Self { term: Term(vote.term), node: NodeId(vote.node), committed: vote.committed }
    }
}

impl From<LogId> for wire::LogId {
    fn from(id: LogId) -> Self {
        Self { term: id.term.0, index: id.index.0 }
    }
}

impl From<wire::LogId> for LogId {
    fn from(id: wire::LogId) -> Self {
        Self { term: Term(id.term), index: RaftIndex(id.index) }
    }
}

impl From<VoteRequest> for wire::VoteRequest {
    fn from(vote_request: VoteRequest) -> Self {
        Self {
            vote: Some(vote_request.vote.into()),
            last: vote_request.last.map(Into::into),
            is_leadership_transfer: vote_request.is_leadership_transfer,
        }
    }
}

impl TryFrom<wire::VoteRequest> for VoteRequest {
    type Error = PeerError;

    fn try_from(vote_request: wire::VoteRequest) -> Result<Self, PeerError> {
        let (vote, last) = (vote(vote_request.vote)?, vote_request.last.map(Into::into));
        Ok(Self { vote, last, is_leadership_transfer: vote_request.is_leadership_transfer })
    }
}

/// Converts the vote in a message. Returns an error if the message does not contain one.
pub(super) fn vote(vote: Option<wire::Vote>) -> Result<Vote, PeerError> {
    vote.map(Into::into).ok_or_else(|| malformed("it has no vote"))
}

/// Decodes the group id from a request.
pub(super) fn group(bytes: &Bytes) -> Result<RaftGroupId, PeerError> {
    let bytes = <[u8; RaftGroupId::ENCODED_LEN]>::try_from(bytes.as_ref());
    bytes.map(RaftGroupId::from_bytes).map_err(|_| malformed("its group is no group's id"))
}
