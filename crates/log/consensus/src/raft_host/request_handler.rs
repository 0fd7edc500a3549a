//! Handles requests from other nodes to this node's replicas.
//!
//! Peers are assumed to follow the protocol, but their requests may be corrupt. Requests that would make
//! openraft or the log fail are rejected here, with a reason.

use std::sync::Arc;

use highwater_storage::{LogId, Payload};
use highwater_types::{Incarnation, NodeId, ProcessEpoch, RaftGroupId, RaftIndex, Term};
use tokio::time::Instant;

use crate::error::{ConsensusError, RefusedRequest};
use crate::history_transfer::read_chunk;
use crate::message::{
    AppendEntries, AppendReply, NodeProcess, PeerReply, PeerRequest, SnapshotTransfer, TransferLeader,
};
use crate::openraft_adapter::convert::{self, fatal_error};
use crate::raft_group::{HeardLeader, RaftGroup};
use crate::raft_host::RaftHost;
use crate::raft_host::grant_vote::answer_without_log;
use crate::rejoin_as_new_member::ANY_INCARNATION;
use crate::run_to_end::run_to_end;
use crate::segment_repair::read_batches;

impl RaftHost {
    /// Handles a request that `from` sent to incarnation `to` of this node's replica of `group`.
    ///
    /// On return, everything reported in the response is as durable as the group's options require. A granted
    /// vote is always synced to disk. Cancel-safe: if the call is dropped, the request may or may not take
    /// effect.
    ///
    /// # Errors
    /// Returns an error if the replica is not running, is quarantined or has no disk space, or if the request
    /// is malformed or for a different incarnation. In all these cases, no part of the request has been
    /// applied.
    pub async fn receive(
        &self,
        from: NodeProcess,
        to: Incarnation,
        group: RaftGroupId,
        request: PeerRequest,
    ) -> Result<PeerReply, RefusedRequest> {
        let group = self.group(group).ok_or(ConsensusError::Unknown { group })?;
        if group.raft().is_none() && !matches!(request, PeerRequest::FetchBatches(_)) {
            // A quarantined replica still supplies batches with valid checksums, but nothing else.
            let reason = group.status().quarantined.unwrap_or_default();
            return Err(ConsensusError::Quarantined { reason }.into());
        }
        check_addressee(&group, to, &request)?;
        let (from, epoch) = (from.node, from.epoch);
        if let Some(reply) = answer_without_log(&group, &request) {
            return Ok(reply);
        }
        // Rare requests have boxed futures, so that each append does not have to move their memory.
        match request {
            PeerRequest::AppendEntries(append) => {
                let handle =
                    move |group: RaftGroup| async move { receive_append(&group, from, epoch, append).await };
                in_turn(group, to, handle).await
            }
            PeerRequest::Vote(vote_request) => {
                sent_by(from, vote_request.vote.node)?;
                Box::pin(self.vote(&group, from, vote_request)).await
            }
            PeerRequest::PreVote(vote_request) => {
                sent_by(from, vote_request.vote.node)?;
                Box::pin(self.pre_vote(&group, from, vote_request)).await
            }
            PeerRequest::Snapshot(transfer) => {
                // Heartbeats must not wait for the copy, so it comes before the turn.
                let staged = Box::pin(self.stage_history(&group, from, &transfer)).await?;
                let handle = move |group: RaftGroup| async move {
                    let _staged = staged;
                    receive_snapshot(&group, from, transfer).await
                };
                in_turn(group, to, handle).await
            }
            PeerRequest::TransferLeader(message) => Box::pin(receive_transfer(&group, from, message)).await,
            PeerRequest::Rejoin(rejoin) => {
                group.shared.rejoin_requests.add(from, rejoin);
                Ok(PeerReply::Rejoin(group.status().is_serving))
            }
            PeerRequest::Identify => Ok(PeerReply::Identity(group.shared.identity.member_info())),
            PeerRequest::GetLogStatus => Ok(PeerReply::LogStatus(group.log_status())),
            PeerRequest::SetVoteFloor(floor) => {
                let is_accepted = group.shared.identity.set_vote_floor(floor);
                self.driver().wake(group.id());
                Ok(PeerReply::SetVoteFloor(is_accepted))
            }
            PeerRequest::FetchHistory(offset) => Ok(PeerReply::History(read_chunk(group.log(), offset).await?)),
            PeerRequest::GetCleanerStatus => {
                self.cleaner_wanted().notify_one();
                Ok(PeerReply::CleanerStatus(group.log().history().status()))
            }
            PeerRequest::GetLogStarts(unconfirmed) => {
                Ok(PeerReply::LogStarts(group.tell_log_starts(unconfirmed).await?))
            }
            PeerRequest::FetchBatches(wanted) => {
                Ok(PeerReply::Batches(read_batches(group.log(), wanted).await?))
            }
        }
    }
}

/// Checks that `to` is this replica's incarnation, and that the replica may act on the request. Always accepts
/// requests that do not depend on the incarnation, and requests that can change it.
fn check_addressee(group: &RaftGroup, to: Incarnation, request: &PeerRequest) -> Result<(), RefusedRequest> {
    match request {
        // None of these requests is checked here. `admit_leader` checks entries and snapshots, because they may
        // give this replica a new incarnation. `Rejoin` and `Identify` are sent before the receiver's
        // incarnation is known. Committed batches are the same in every incarnation.
        PeerRequest::AppendEntries(_)
        | PeerRequest::Snapshot(_)
        | PeerRequest::Rejoin(_)
        | PeerRequest::Identify
        | PeerRequest::FetchBatches(_)
        | PeerRequest::FetchHistory(_)
        | PeerRequest::GetLogStarts(_)
        | PeerRequest::GetCleanerStatus => Ok(()),
        PeerRequest::GetLogStatus if to == ANY_INCARNATION => Ok(()),
        PeerRequest::GetLogStatus | PeerRequest::SetVoteFloor(_) => group.shared.identity.check_incarnation(to),
        PeerRequest::Vote(_) | PeerRequest::PreVote(_) | PeerRequest::TransferLeader(_) => {
            group.shared.identity.admit(to)
        }
    }
}

/// Passes entries or a snapshot from a leader to `handle`, one request at a time.
///
/// If the leader has added this replica as a new member, the replica first adopts its new incarnation. If the
/// request is for any other incarnation, `handle` is not called, and the response contains the replica's
/// current identity. `handle` runs to completion even if the connection breaks, because the core must finish
/// one request before the next one starts.
async fn in_turn<F>(
    group: RaftGroup,
    to: Incarnation,
    handle: impl FnOnce(RaftGroup) -> F + Send + 'static,
) -> Result<PeerReply, RefusedRequest>
where
    F: Future<Output = Result<PeerReply, RefusedRequest>> + Send + 'static,
{
    // A request that times out while it waits is dropped. Behind a hung disk, they would otherwise pile up without end.
    let turn = Arc::clone(&group.shared.inbound).lock_owned().await;
    let work = async move {
        let _turn = turn;
        match group.shared.identity.admit_leader(to).await {
            Ok(()) => handle(group.clone()).await,
            Err(RefusedRequest::OtherIncarnation { .. }) => {
                Ok(PeerReply::Identity(group.shared.identity.member_info()))
            }
            Err(refused) => Err(refused),
        }
    };
    run_to_end(work).await
}

async fn receive_append(
    group: &RaftGroup,
    from: NodeId,
    epoch: ProcessEpoch,
    append: AppendEntries,
) -> Result<PeerReply, RefusedRequest> {
    sent_by(from, append.vote.node)?;
    // This replica would otherwise commit entries that were overwritten.
    if let Some(committed) = append.committed.filter(|committed| committed.term > append.vote.term) {
        return Err(malformed(format!("it commits {committed}, which is of a later term than its leader")));
    }
    let batches = append.entries.iter().filter(|entry| matches!(entry.payload, Payload::Batch(_)));
    group.log().make_room(batches.map(|entry| entry.payload.size_bytes()).sum()).await;
    check_entries(group, &append)?;
    check_keeps_committed(group, &append)?;
    group.shared.reservations.reserve(group.log(), &append)?;
    let (term, committed) = (append.vote.term, append.committed);
    let [first, last] = [append.entries.first(), append.entries.last()].map(|entry| Some(entry?.id));
    let reply = group.append(append).await?;
    // The append has truncated any conflicting entries from an earlier leader, so release their reservations.
    group.shared.reservations.release_after(group.log().bounds().1.max(last));
    if let (AppendReply::Stored, Some(first), Some(last)) = (&reply, first, last) {
        group.shared.reservations.journaled(first.index, last.index);
    }
    if !matches!(reply, AppendReply::HigherVote(_)) {
        *group.shared.heard_leader.lock() = Some(HeardLeader { term, epoch, at: Instant::now() });
        group.note_leaders_commit(committed);
    }
    Ok(PeerReply::AppendEntries(reply))
}

async fn receive_transfer(
    group: &RaftGroup,
    from: NodeId,
    message: TransferLeader,
) -> Result<PeerReply, RefusedRequest> {
    sent_by(from, message.vote.node)?;
    let status = group.status();
    if !group.may_stand() || group.shared.liveness.judge.read().gives_way(|| Some(status)) {
        return Ok(PeerReply::TransferLeader(false));
    }
    let core = group.informed_core().await?;
    let answer = core.handle_transfer_leader(convert::raft_transfer_leader(&message)).await;
    Ok(PeerReply::TransferLeader(answer.map_err(|fatal| fatal_error(&fatal))?.is_ok()))
}

async fn receive_snapshot(
    group: &RaftGroup,
    from: NodeId,
    transfer: SnapshotTransfer,
) -> Result<PeerReply, RefusedRequest> {
    sent_by(from, transfer.vote.node)?;
    let is_beyond = transfer.last.is_some_and(|last| last.term > transfer.vote.term);
    if is_beyond || !transfer.vote.committed {
        return Err(malformed("its last entry is of a later term than its leader".to_owned()));
    }
    group.check_sole_leader(transfer.vote)?;
    // openraft would panic if a snapshot contradicted entries committed on this replica, so reject such a
    // snapshot. Its last entry has a later term than `committed` but no higher index, or an earlier term but a
    // higher index.
    let committed = group.log().committed();
    if let (Some(last), Some(committed)) = (transfer.last, committed)
        && (last > committed) != (last.index > committed.index)
    {
        return Err(malformed(format!("it ends at {last}, which contradicts {committed}, committed here")));
    }
    let (vote, snapshot) = convert::raft_snapshot(transfer).map_err(|error| malformed(error.to_string()))?;
    let core = group.informed_core().await?;
    let reply = core.install_full_snapshot(vote, snapshot).await.map_err(|fatal| fatal_error(&fatal))?;
    Ok(PeerReply::Snapshot(convert::vote(&reply.vote)))
}

/// Checks that the entries continue the log without a gap and that no batch is corrupt (R5). Appending other
/// entries would fail, and a failed append stops the group.
fn check_entries(group: &RaftGroup, append: &AppendEntries) -> Result<(), RefusedRequest> {
    let applied = group.log().applied_id();
    let mut previous = append.previous;
    let mut offset = group.log().offset_after(append.previous);
    for entry in &append.entries {
        let expected = previous.map_or(RaftIndex::ZERO, |id| id.index.next());
        let earliest = previous.map_or(Term::ZERO, |id| id.term);
        if entry.id.index != expected || entry.id.term < earliest || entry.id.term > append.vote.term {
            return Err(does_not_follow(entry.id, previous));
        }
        previous = Some(entry.id);
        if let Payload::Batch(batch) = &entry.payload {
            batch.verify().map_err(|error| malformed(format!("the batch of entry {}: {error}", entry.id)))?;
            let is_new = Some(entry.id) > applied;
            let at_wrong_offset = is_new && offset.is_some_and(|offset| batch.base_offset() != offset);
            if at_wrong_offset || batch.partition_leader_epoch() != entry.id.term.into() {
                let (base, epoch) = (batch.base_offset(), batch.partition_leader_epoch());
                return Err(malformed(format!(
                    "the batch of entry {} has offset {base} and epoch {epoch}, the log goes on at {offset:?}",
                    entry.id
                )));
            }
            offset = Some(batch.next_offset());
        }
        if Some(entry.id) == applied {
            offset = group.log().offset_after(applied);
        }
    }
    Ok(())
}

/// Refuses a leader that would overwrite committed entries. It was elected with the vote of an old copy of a disk,
/// while every node that knew better was down (R23). This replica may be the last one with these records.
fn check_keeps_committed(group: &RaftGroup, append: &AppendEntries) -> Result<(), RefusedRequest> {
    let Some(committed) = group.log().committed() else { return Ok(()) };
    let ids = append.previous.into_iter().chain(append.entries.iter().map(|entry| entry.id));
    let differs = |id: &LogId| {
        id.term > committed.term
            || (*id != committed && group.log().entry_id(id.index).is_some_and(|own| own != *id))
    };
    let Some(other) = ids.take_while(|id| id.index <= committed.index).find(differs) else {
        return Ok(());
    };
    // A deposed leader may have other entries. The core tells it of the later term.
    if group.log().vote().is_some_and(|vote| vote.term > append.vote.term) {
        return Ok(());
    }
    if group.shared.identity.is_warning_due() {
        tracing::error!(
            group = %group.id(), leader = %append.vote.node, %committed,
            "the leader lacks committed entries, so a node must have voted with an old copy of its disk; this \
             replica keeps its records and does not follow: copy its data directory, then either empty it, or \
             continue from it with `highwater recover`"
        );
    }
    Err(malformed(format!("its entry {other} contradicts {committed}, committed here")))
}

fn does_not_follow(id: LogId, previous: Option<LogId>) -> RefusedRequest {
    let before = previous.map_or("the start of the log".to_owned(), |id| id.to_string());
    malformed(format!("entry {id} does not follow {before}"))
}

/// Rejects a request that claims to come from a node other than its actual sender.
fn sent_by(from: NodeId, node: NodeId) -> Result<(), RefusedRequest> {
    if from == node {
        return Ok(());
    }
    Err(malformed(format!("node {from} sent it in the name of node {node}")))
}

fn malformed(reason: String) -> RefusedRequest {
    RefusedRequest::Malformed { reason }
}
