//! Lets a follower store the usual append without waking openraft's core.
//!
//! Most requests to a busy follower come from the same leader as the last one, continue the log, and commit nothing new
//! (`commit_steps.rs`). The core would have nothing to decide, so such entries go straight to the log. The core learns
//! their ids with the next request that it has to see.
//!
//! ```text
//!   log   … 7 8 9 │ 10 11 12      all are stored and acknowledged
//!   core  … 7 8 9 │               later gets 10 to 12 as blank entries, which `LogStore::append` skips
//! ```
//!
//! Invariant: the core knows the whole log whenever it votes, campaigns, truncates or installs a snapshot.
//! 1. The path opens only when the core has just accepted an append, which also ends any campaign of its own.
//! 2. A partition's core has no timer, so it then follows that leader until somebody calls it.
//! 3. Each such call goes through [`RaftGroup::append`] or an [`InformedCore`].
//!
//! Invariant: while the path is open, no [`InformedCore`] exists, and the log has the vote and the last entry of the
//! series.

use std::ops::Deref;
use std::sync::Arc;

use highwater_storage::{Entry, LogId, NewEntry, NewPayload, Payload, Vote};
use highwater_types::{RaftGroupId, RaftIndex, mutant};
use openraft::Raft;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{ConsensusError, RefusedRequest};
use crate::leader_lease::LEASE;
use crate::message::{AppendEntries, AppendReply, TransferLeader};
use crate::openraft_adapter::convert::{self, fatal_error, raft_error};
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::raft_group::RaftGroup;

type Core = Raft<Types, StateMachine>;

/// What a follower's core has missed. Locked for the duration of each append.
#[derive(Default)]
pub(crate) struct FastPath {
    /// `None` while the path is closed.
    open: Option<Series>,
    /// The highest commit index that the core has been given.
    committed: Option<LogId>,
    /// The core starts a leader's lease when it learns of the entries. This is the time at which it should end.
    late_lease: Option<(Vote, Instant)>,
    /// Each [`InformedCore`] has a clone.
    callers: Arc<()>,
}

/// Consecutive entries of one leader's own term. `committed ≤ known_to_core ≤ last`.
#[derive(Clone, Copy)]
struct Series {
    vote: Vote,
    committed: Option<LogId>,
    known_to_core: LogId,
    last: LogId,
    heard_at: Instant,
}

/// A core that knows the whole log. The fast path stays closed while this value exists.
pub(crate) struct InformedCore<'a> {
    core: &'a Core,
    _caller: Arc<()>,
}

impl RaftGroup {
    /// Stores a leader's entries, which the caller has validated. Not cancel-safe.
    pub(crate) async fn append(&self, append: AppendEntries) -> Result<AppendReply, RefusedRequest> {
        debug_assert!(self.shared.inbound.try_lock().is_err(), "group {} appends out of turn", self.id());
        let mut path = self.shared.fast_path.lock().await;
        let is_running = !self.shared.apply_retry.is_stopped();
        let callers = Arc::strong_count(&path.callers) - 1;
        let series = path.open.as_mut().filter(|series| is_running && series.admits(&append));
        let (Some(series), Some(last)) = (series, append.entries.last()) else {
            return Box::pin(self.append_in_core(&mut path, append)).await;
        };
        assert_eq!(callers, 0, "group {} bypasses a core that may be voting", self.id());
        let end = RaftIndex(series.last.index.0 + append.entries.len() as u64);
        assert_eq!(
            last.id,
            LogId { term: series.vote.term, index: end },
            "group {} leaves its series",
            self.id()
        );
        let continued = Series { last: last.id, heard_at: Instant::now(), ..*series };
        let entries = append
            .entries
            .into_iter()
            .map(|entry| NewEntry { id: entry.id, payload: NewPayload::Ready(entry.payload) });
        let (done, stored) = oneshot::channel();
        self.log()
            .append(entries, move |result| drop(done.send(result)))
            .map_err(|error| ConsensusError::Failed { reason: error.to_string() })?;
        if !matches!(stored.await, Ok(Ok(()))) {
            // The journal has failed or is closed. Stop the core, so that it cannot acknowledge these entries later.
            path.open = None;
            self.shared.apply_retry.stop();
            let _ = self.core()?.shutdown().await;
            return Err(ConsensusError::Stopped.into());
        }
        debug_assert_eq!(
            (self.log().vote(), self.log().bounds().1),
            (Some(continued.vote), Some(continued.last)),
            "the log of group {} has changed behind the fast path",
            self.id()
        );
        *series = continued;
        Ok(AppendReply::Stored)
    }

    async fn append_in_core(
        &self,
        path: &mut FastPath,
        mut append: AppendEntries,
    ) -> Result<AppendReply, RefusedRequest> {
        let core = self.core()?;
        self.check_sole_leader(append.vote)?;
        let may_open = self.id() != RaftGroupId::Metadata && Arc::strong_count(&path.callers) == 1;
        match path.open.filter(|series| series.is_continued_by(&append)) {
            Some(series) => append = series.before(append),
            None => path.close(core).await?,
        }
        let AppendEntries { vote, committed, .. } = append;
        let last = append.entries.last().map(|entry| entry.id).or(append.previous);
        let reply = call(core, append).await?;
        path.open = None;
        if !matches!(reply, AppendReply::HigherVote(_)) {
            path.late_lease = None;
        }
        // A commit index can overtake its entries. The leader does not send it again, so the core must see those entries.
        path.committed = path.committed.max(committed);
        let (is_stored, end) = (matches!(reply, AppendReply::Stored), self.log().bounds().1);
        assert!(
            !is_stored || last.map(|id| id.index) <= end.map(|id| id.index),
            "group {} acknowledges {last:?}, but its log ends at {end:?}",
            self.id()
        );
        if may_open && is_stored && path.committed <= last && last == end {
            path.open = last.filter(|last| last.term == vote.term).map(|last| Series {
                vote,
                committed,
                known_to_core: last,
                last,
                heard_at: Instant::now(),
            });
        }
        Ok(reply)
    }

    /// Refuses another leader of a term that this replica has led (R23). A restarted core has forgotten its victory, so
    /// it would accept that leader and try to replace a committed vote.
    pub(crate) fn check_sole_leader(&self, leader: Vote) -> Result<(), RefusedRequest> {
        let led = Vote { node: self.shared.node, committed: true, ..leader };
        if self.log().vote() != Some(led) || self.shared.status.borrow().is_leader {
            return Ok(());
        }
        let reason = format!(
            "this replica has led term {} itself, so a node must have voted with an old copy of its disk",
            leader.term
        );
        Err(RefusedRequest::Malformed { reason })
    }

    /// Returns the core for a call that can change its vote or its log. Waits for an append in progress. Cancel-safe.
    pub(crate) async fn informed_core(&self) -> Result<InformedCore<'_>, RefusedRequest> {
        self.shared.fast_path.lock().await.inform(self.core()?).await
    }

    /// Like [`RaftGroup::informed_core`], but returns `None` instead of waiting for the disk.
    pub(crate) async fn informed_core_if_idle(&self) -> Option<InformedCore<'_>> {
        self.shared.fast_path.try_lock().ok()?.inform(self.raft()?).await.ok()
    }

    fn core(&self) -> Result<&Core, ConsensusError> {
        self.raft().ok_or(ConsensusError::Stopped)
    }
}

impl FastPath {
    async fn inform<'a>(&mut self, core: &'a Core) -> Result<InformedCore<'a>, RefusedRequest> {
        if !mutant!(CoreUninformed) {
            self.close(core).await?;
        }
        if let Some((vote, _)) = self.late_lease.take_if(|(_, end)| *end <= Instant::now()) {
            // The lease would delay the election. A transfer from the leader to itself switches the core's lease off
            // for this term, and `RaftGroup::has_granted_lease` takes its place.
            let transfer = convert::raft_transfer_leader(&TransferLeader { vote, to: vote.node, last: None });
            let _ = core.handle_transfer_leader(transfer).await.map_err(|fatal| fatal_error(&fatal))?;
        }
        Ok(InformedCore { core, _caller: Arc::clone(&self.callers) })
    }

    /// Tells the core what it has missed. Cancel-safe, because the core ignores entries that it already knows.
    async fn close(&mut self, core: &Core) -> Result<(), RefusedRequest> {
        if let Some(series) = self.open.filter(|series| series.known_to_core != series.last) {
            let Series { vote, committed, last, heard_at, .. } = series;
            let heartbeat = AppendEntries { vote, previous: Some(last), entries: Vec::new(), committed };
            let reply = call(core, series.before(heartbeat)).await?;
            assert!(
                matches!(reply, AppendReply::Stored),
                "the core left {vote:?} without knowing of {last}: {reply:?}"
            );
            self.late_lease = Some((vote, heard_at + LEASE));
        }
        self.open = None;
        Ok(())
    }
}

impl Series {
    fn is_continued_by(&self, append: &AppendEntries) -> bool {
        append.vote == self.vote && append.previous == Some(self.last)
    }

    /// Returns whether the core would do nothing but store the entries.
    fn admits(&self, append: &AppendEntries) -> bool {
        self.is_continued_by(append)
            && append.committed <= self.committed
            && append.entries.iter().all(|entry| matches!(entry.payload, Payload::Batch(_)))
    }

    /// Puts the ids that the core has missed in front of a request that continues the series.
    fn before(self, mut append: AppendEntries) -> AppendEntries {
        let Self { committed, known_to_core: known, last, .. } = self;
        assert!(
            committed <= Some(known) && known <= last && known.term == last.term,
            "committed {committed:?} ≤ known {known} ≤ last {last} of one term is broken"
        );
        let blank =
            |index| Entry { id: LogId { index: RaftIndex(index), ..self.last }, payload: Payload::Blank };
        append.entries.splice(..0, (self.known_to_core.index.next().0..=self.last.index.0).map(blank));
        AppendEntries { previous: Some(self.known_to_core), ..append }
    }
}

impl Deref for InformedCore<'_> {
    type Target = Core;

    fn deref(&self) -> &Core {
        self.core
    }
}

async fn call(core: &Core, append: AppendEntries) -> Result<AppendReply, RefusedRequest> {
    let request = convert::raft_append(append)
        .map_err(|error| RefusedRequest::Malformed { reason: error.to_string() })?;
    Ok(convert::append_reply(core.append_entries(request).await.map_err(raft_error)?))
}
