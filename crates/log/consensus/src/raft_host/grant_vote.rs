//! Decides whether a replica votes for a candidate.
//!
//! openraft checks the candidate's term and log. In addition, a replica on this node denies its vote in these
//! cases:
//! - The replica follows a leader that this node supports, or is itself a leader with majority support (R14).
//! - The replica has acknowledged its leader within the lease.
//! - The replica may have lost acknowledged entries in a power loss, and they may be missing from the
//!   candidate's log too (R20).
//! - The replica has no log (R16).
//!
//! Invariant: the core judges a candidate by the whole log, and the log has each vote that is granted.

use highwater_storage::Vote;
use highwater_types::{NodeId, RaftGroupId, Term, mutant};

use super::RaftHost;
use crate::error::RefusedRequest;
use crate::message::{PeerReply, PeerRequest, VoteReply, VoteRequest};
use crate::openraft_adapter::convert::{self, raft_error};
use crate::raft_group::RaftGroup;

impl RaftHost {
    /// Responds to a candidate's vote request.
    pub(super) async fn vote(
        &self,
        group: &RaftGroup,

        candidate: NodeId,
        request: VoteRequest,
    ) -> Result<PeerReply, RefusedRequest> {
        // No append may be acknowledged between the check and the vote.
        let _turn = group.shared.inbound.lock().await;
        let core = group.informed_core().await?;
        let is_promised = !request.is_leadership_transfer && self.is_promised(group, candidate);
        if is_promised || !group.shared.identity.may_vote_for(request.last) {
            return Ok(not_granted(group));
        }
        let (id, asked, stored) = (group.id(), request.vote, group.log().bounds().1);
        let reply =
            core.vote(convert::raft_vote_request(request, group.log().vote())).await.map_err(raft_error)?;
        let (reply, saved) = (convert::vote_reply(&reply), group.log().vote());
        assert!(reply.last >= stored, "group {id} votes by {:?}, but has stored {stored:?}", reply.last);
        assert!(
            !reply.is_granted || saved.is_some_and(|saved| saved.supersedes(&asked)),
            "group {id} grants {asked:?}, but has saved {saved:?}"
        );
        Ok(PeerReply::Vote(reply))
    }

    /// Responds to the pre-vote request that a replica sends before it starts an election.
    pub(super) async fn pre_vote(
        &self,
        group: &RaftGroup,

        candidate: NodeId,
        request: VoteRequest,
    ) -> Result<PeerReply, RefusedRequest> {
        let core = group.informed_core().await?;
        if self.is_promised(group, candidate) || !group.shared.identity.may_vote_for(request.last) {
            return Ok(not_granted(group));
        }
        let reply =
            core.pre_vote(convert::raft_vote_request(request, group.log().vote())).await.map_err(raft_error)?;
        Ok(PeerReply::Vote(convert::vote_reply(&reply)))
    }

    /// Returns whether a promise to the current leader prevents a vote for `candidate` (R14). Always `false`
    /// for the metadata group, where openraft's own lease has the same effect.
    fn is_promised(&self, group: &RaftGroup, candidate: NodeId) -> bool {
        if group.id() == RaftGroupId::Metadata || mutant!(PromiseIgnored) {
            return false;
        }
        let status = group.status();
        let leads = status.is_leader && status.is_serving;
        let follows = status.leader != Some(candidate) && group.has_live_leader(&status);
        leads || follows || group.has_granted_lease() || !self.liveness().may_vote()
    }
}

/// Rejects vote and leadership transfer requests if the replica has no log. Such a replica must not vote (R16)
/// until a leader has sent it a log and made it a voter. Returns `None` for all other requests, and for
/// replicas with a log.
pub(super) fn answer_without_log(group: &RaftGroup, request: &PeerRequest) -> Option<PeerReply> {
    if group.log().bounds() != (None, None) {
        return None;
    }
    match request {
        PeerRequest::Vote(_) | PeerRequest::PreVote(_) => Some(not_granted(group)),
        PeerRequest::TransferLeader(_) => Some(PeerReply::TransferLeader(false)),
        _ => None,
    }
}

/// Returns the response that denies a vote.
fn not_granted(group: &RaftGroup) -> PeerReply {
    let vote = group.log().vote().unwrap_or(Vote { term: Term::ZERO, node: NodeId(0), committed: false });
    PeerReply::Vote(VoteReply { vote, is_granted: false, last: group.log().bounds().1 })
}
