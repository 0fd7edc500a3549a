//! Repairs a replica whose start has found batches of its tail damaged (R26).
//!
//! Until then, the replica is quarantined, so it neither votes nor acknowledges. Its vote and the ids of all its entries
//! are intact, so it goes on as the same member afterwards. The repair needs no leader: entries with the same term and
//! index are equal on all replicas, committed or not. Two damaged replicas can therefore repair each other.
//!
//! | who has the batch | what happens |
//! | --- | --- |
//! | another replica | it is copied |
//! | nobody, because this is the only voter | the group runs, and only these offsets cannot be read |
//! | nobody: all voters answer, and a majority has it damaged | the same |
//! | nobody, because the log of each other voter ends before it | it was never committed, and is truncated |
//! | no replica that answers | the replica stays quarantined |

use std::sync::Arc;

use highwater_storage::disk::blocking;
use highwater_storage::{Entry, LogError, LogId, LostBatch, Payload, RaftLog};
use highwater_types::{NodeId, Offset, RaftIndex, mutant};

use crate::error::ConsensusError;
use crate::membership;
use crate::message::{FetchBatches, Member, PeerReply, PeerRequest};
use crate::raft_group::RaftGroup;
use crate::raft_host::RaftHost;
use crate::segment_repair::ANSWER_DEADLINE;

/// Why a quarantined replica is not whole yet.
#[derive(Debug, thiserror::Error)]
pub enum TailRepairError {
    /// The damage is of another kind, so the replica has to be rebuilt.
    #[error("it must be copied anew from the other replicas")]
    NeedsRebuild,
    /// A later attempt may succeed.
    #[error("no other replica that answers has offset {0}")]
    NoSource(Offset),
    /// This node's own log failed.
    #[error(transparent)]
    Log(#[from] ConsensusError),
}

/// The other voters in the newest membership of a log.
struct OtherVoters {
    voters: Vec<Member>,
    /// The entry of that membership.
    since: LogId,
}

/// The outcome of asking the other voters for a batch.
enum Fetched {
    /// The voter at this place has supplied it.
    From(usize),
    /// No intact copy exists. A majority has the entry, so the group can go on without copying it.
    LostEverywhere,
    NotNow,
}

impl RaftHost {
    /// Returns the reason for a quarantine if the log has lost batches that other replicas may have. A sole voter
    /// gives them up instead.
    pub(crate) async fn await_or_give_up_lost_batches(
        &self,
        log: &Arc<RaftLog>,
    ) -> Result<Option<String>, ConsensusError> {
        let lost = log.lost_batches();
        let (Some(first), Some(last)) = (lost.first(), lost.last()) else { return Ok(None) };
        if self.other_voters(log).await?.is_some_and(|others| others.voters.is_empty()) {
            log.give_up_lost_batches();
            return Ok(None);
        }
        let (first, last) = (first.offsets.start, last.offsets.end.plus(-1));
        Ok(Some(format!("records from offset {first} to {last} are damaged")))
    }

    /// Gets the lost batches of a quarantined replica back. On success, start the group again. Cancel-safe.
    ///
    /// # Errors
    /// Returns why the replica is not whole. The batches that it has got so far stay.
    pub async fn repair_tail(&self, group: &RaftGroup) -> Result<(), TailRepairError> {
        let (log, lost_batches) = (group.log(), group.log().lost_batches());
        if log.quarantine().is_some() || lost_batches.is_empty() || mutant!(BatchNotFetched) {
            return Err(TailRepairError::NeedsRebuild);
        }
        assert!(group.is_quarantined(), "the tail of group {} would change under its core", group.id());
        let mut others = self.other_voters(log).await?.ok_or(TailRepairError::NeedsRebuild)?;
        for lost in lost_batches {
            match self.fetch(log, &lost, &others.voters).await {
                Fetched::From(source) => {
                    // A source whose disk hangs must not delay each further batch.
                    others.voters.swap(0, source);
                    continue;
                }
                Fetched::LostEverywhere => continue,
                Fetched::NotNow => {}
            }
            if !is_uncommitted(group, lost.id, &others).await {
                return Err(TailRepairError::NoSource(lost.offsets.start));
            }
            log.truncate_after(lost.id.index.0.checked_sub(1).map(RaftIndex));
            log.give_up_lost_batches();
            log.sync().await.map_err(|error| ConsensusError::Log(LogError::Journal(error)))?;
            break;
        }
        log.give_up_lost_batches();
        Ok(())
    }

    /// Returns whether the replica on `node` runs, and has every committed entry of this quarantined one. Cancel-safe.
    pub async fn is_superseded_by(&self, group: &RaftGroup, node: NodeId) -> bool {
        let Ok(Some(others)) = self.other_voters(group.log()).await else { return false };
        let Some(voter) = others.voters.into_iter().find(|voter| voter.node == node) else { return false };
        // The end of a log with other damage than lost batches is not known.
        let knows_its_end = group.log().quarantine().is_none();
        match group.query(voter, PeerRequest::GetLogStatus).await {
            Ok(PeerReply::LogStatus(status)) => knows_its_end && status.last >= group.log().bounds().1,
            _ => false,
        }
    }

    async fn fetch(&self, log: &RaftLog, lost: &LostBatch, sources: &[Member]) -> Fetched {
        let (mut answers, mut damaged_copies) = (0, 1);
        let wanted = FetchBatches { from: lost.id.index, below: lost.id.index.next(), bytes_max: u32::MAX };
        for (place, source) in sources.iter().enumerate().filter(|(_, source)| self.is_reachable(source.node)) {
            let request = PeerRequest::FetchBatches(wanted);
            let reply = self.transport().call(*source, log.id(), request, ANSWER_DEADLINE).await;
            let Ok(PeerReply::Batches(entries)) = reply else { continue };
            match entries.into_iter().next() {
                Some(entry) if entry.id != lost.id => {}
                Some(Entry { payload: Payload::Blank, .. }) => damaged_copies += 1,
                Some(entry) if log.supply_lost_batch(entry.clone()) => return Fetched::From(place),
                // It was damaged on its way, or the source does not say whether it has a copy.
                Some(_) | None => continue,
            }
            answers += 1;
        }
        let is_lost = answers == sources.len() && 2 * damaged_copies > sources.len() + 1;
        if is_lost { Fetched::LostEverywhere } else { Fetched::NotNow }
    }

    async fn other_voters(&self, log: &Arc<RaftLog>) -> Result<Option<OtherVoters>, ConsensusError> {
        let read = Arc::clone(log);
        let newest = blocking(log.disk(), move || read.newest_membership()).await?;
        let Some(Entry { id, payload: Payload::Membership(encoded) }) = newest else { return Ok(None) };
        let members = membership::decode(&encoded)
            .map_err(|error| ConsensusError::Failed { reason: error.to_string() })?;
        // While a new replica catches up, its membership may list an earlier one on this node (R16).
        let own =
            Member { node: self.node(), incarnation: log.incarnation().unwrap_or(self.member().incarnation) };
        let member =
            |node| Some(Member { node: NodeId(node), incarnation: members.get_node(&node)?.incarnation() });
        let voters = members.voter_ids().filter_map(member).filter(|voter| *voter != own).collect();
        Ok(Some(OtherVoters { voters, since: id }))
    }
}

/// Returns true only if the entry has not been committed, and nobody can still count this replica's acknowledgement of it.
/// The leader that could is one of the voters, and has the entry for as long as it leads.
async fn is_uncommitted(group: &RaftGroup, id: LogId, others: &OtherVoters) -> bool {
    if Some(id) <= group.log().committed() || id < others.since {
        return false;
    }
    for voter in &others.voters {
        match group.query(*voter, PeerRequest::GetLogStatus).await {
            Ok(PeerReply::LogStatus(status)) if status.last < Some(id) && !status.may_lack_acked_entries => {}
            _ => return false,
        }
    }
    true
}
