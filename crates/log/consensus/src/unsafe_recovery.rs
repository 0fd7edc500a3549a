//! Lets a group continue from one replica after the group has permanently lost a majority of its voters. Works
//! on the log of a stopped replica.
//!
//! This breaks Raft's rules and is safe only if the other replicas never form a majority again. This file does not
//! enforce that. A recovered cluster gets a new cluster id, and its nodes reject nodes with the old one. For a single
//! partition, see `survivors.rs`.
//!
//! The resulting log is valid. It looks as if this replica had been elected in a term higher than all known
//! ones, and had crashed after appending a membership entry with itself as the only voter.
//!
//! If all voters are still there, but each has lost its newest entries, [`crate::put_in_doubt`] keeps more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::journal::JournalError;
use highwater_storage::{LogId, NewEntry, NewPayload, Payload, RaftLog, Vote};
use highwater_types::{Gather as _, NodeId, RaftIndex, Term};
use openraft::Membership;
use tokio::sync::oneshot;

use crate::error::ConsensusError;
use crate::membership::{self, MemberInfo};
use crate::message::Member;
use crate::openraft_adapter::append_request_size::READ_BYTES_MAX;

/// Lost replicas may have reached later terms than any that is left. If a new leader used one of them again, a client
/// would take its records for those that it has read before.
pub(crate) const TERMS_SKIPPED: u64 = 10_000;

/// Summary of a stopped replica's log.
#[derive(Debug, Clone, Default)]
pub struct LogSummary {
    /// Last entry. `None` if the group was never started.
    pub last: Option<LogId>,
    /// Last entry known to be committed.
    pub committed: Option<LogId>,
    /// Last applied entry.
    pub applied: Option<LogId>,
    /// Highest known term.
    pub term: Term,
    /// Voters in the newest membership. For a joint membership, the union of both voter sets.
    pub voters: BTreeSet<Member>,
    /// Non-voting members in the newest membership.
    pub learners: BTreeSet<Member>,
    /// Commands after the last applied entry. Empty for a group whose entries are batches.
    pub commands: Vec<Bytes>,
}

/// Reads and summarizes the log of a stopped replica.
///
/// # Errors
/// Returns an error if the log cannot be read.
pub fn summarize_log(log: &RaftLog) -> Result<LogSummary, ConsensusError> {
    read_log(log).map(|(summary, _)| summary)
}

/// Like [`summarize_log`], with the newest membership. Blocks on disk I/O.
pub(crate) fn read_log(log: &RaftLog) -> Result<(LogSummary, Membership<u64, MemberInfo>), ConsensusError> {
    let (applied, in_force) = log.applied();
    let (_, last) = log.bounds();
    let mut summary = LogSummary {
        last,
        committed: log.committed().max(applied),
        applied,
        term: log.vote().map_or(Term::ZERO, |vote| vote.term).max(last.map_or(Term::ZERO, |last| last.term)),
        ..LogSummary::default()
    };
    let mut membership = in_force.map(|entry| entry.payload);
    let mut next = applied.map_or(RaftIndex::ZERO, |applied| applied.index.next());
    let end = last.map_or(RaftIndex::ZERO, |last| last.index.next());
    while next < end {
        for entry in log.entries(next, end, READ_BYTES_MAX)? {
            next = entry.id.index.next();
            match entry.payload {
                Payload::Membership(_) => membership = Some(entry.payload),
                Payload::Control(command) => summary.commands.push(command),
                Payload::Blank | Payload::Batch(_) => {}
            }
        }
    }
    let membership = match membership {
        Some(Payload::Membership(encoded)) => membership::decode(&encoded).map_err(failed)?,
        _ => Membership::default(),
    };
    let voters: BTreeSet<u64> = membership.voter_ids().gather();
    for (node, info) in membership.nodes() {
        let member = Member { node: NodeId(*node), incarnation: info.node_incarnation };
        let set = if voters.contains(node) { &mut summary.voters } else { &mut summary.learners };
        set.insert(member);
    }
    Ok((summary, membership))
}

/// Makes `member`, the owner of this log, the only voter of the group, and then appends `commands`. At the next
/// start, all entries in the log count as committed. The changes are durable on return. Safe to repeat.
///
/// # Errors
/// Returns an error if the log is empty, is quarantined, or cannot be written.
pub async fn make_sole_voter(
    log: &Arc<RaftLog>,
    member: Member,
    commands: Vec<Bytes>,
) -> Result<LogId, ConsensusError> {
    if let Some(reason) = log.quarantine() {
        return Err(ConsensusError::Quarantined { reason: reason.to_owned() });
    }
    let reader = Arc::clone(log);
    let summary = log.reading(move || summarize_log(&reader)).await?;
    let Some(last) = summary.last else {
        return Err(ConsensusError::Failed { reason: "the group has no log here".to_owned() });
    };
    let term = Term(summary.term.0 + TERMS_SKIPPED);
    save_vote(log, Vote { term, node: member.node, committed: true }).await?;

    let info = MemberInfo { node_incarnation: member.incarnation, replica_incarnation: log.incarnation() };
    let nodes = BTreeMap::from([(member.node.0, info)]);
    let alone: Membership<u64, MemberInfo> =
        Membership::new(vec![BTreeSet::from([member.node.0])], nodes).map_err(failed)?;
    let payloads = std::iter::once(Payload::Membership(membership::encode(&alone)))
        .chain(commands.into_iter().map(Payload::Control));
    let mut end = last;
    let entries: Vec<NewEntry> = payloads
        .map(|payload| {
            end = LogId { term, index: end.index.next() };
            NewEntry { id: end, payload: NewPayload::Ready(payload) }
        })
        .collect();
    let (appended, append) = oneshot::channel();
    log.append(entries, move |result| drop(appended.send(result)))?;
    durable(append).await?;
    assert_eq!(log.bounds().1, Some(end), "group {} was written to during its recovery", log.id());
    Ok(end)
}

pub(crate) async fn save_vote(log: &Arc<RaftLog>, vote: Vote) -> Result<(), ConsensusError> {
    let (saved, outcome) = oneshot::channel();
    log.save_vote(vote, move |result| drop(saved.send(result)));
    durable(outcome).await
}

async fn durable(done: oneshot::Receiver<Result<(), JournalError>>) -> Result<(), ConsensusError> {
    match done.await {
        Ok(result) => result.map_err(failed),
        Err(_) => Err(failed("the journal closed before the entries were durable")),
    }
}

fn failed(reason: impl ToString) -> ConsensusError {
    ConsensusError::Failed { reason: reason.to_string() }
}
