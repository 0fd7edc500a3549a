//! Lets a follower delete records before it has the entry that deletes them (R29).
//!
//! That entry can wait behind batches for which a full follower has no room. The follower therefore asks its leader where
//! the log starts, and raises its own start ahead of the log.
//!
//! ```text
//! leader     │ deleted ───┤ to be deleted ───┤ kept ───────────────│
//!                     committed          announced
//! ```
//!
//! An *announced* start is not committed, because the full followers are needed for that. A follower that has raised its
//! start to it keeps that start as *unconfirmed*, also over a restart, and tells each later leader. Until an applied entry
//! confirms it, the replica cannot serve as a leader. Clients therefore see only starts that are committed (R8).
//!
//! Invariant: `unconfirmed ≤ log_start ≤ high_watermark`. Nothing is purged by a raised start before a checkpoint has it.

use std::ops::Range;

use highwater_types::{Offset, Term};

use super::apply::StateMachine;
use super::{LogState, RaftLog};
use crate::entry::Vote;

/// Where a leader's log starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogStarts {
    /// Committed entries have made the records below this offset needless on all nodes.
    pub committed: Offset,
    /// The leader is deleting the records below this offset, or 0.
    pub announced: Offset,
}

/// What a replica knows of a log start that its applied entries have not reached.
#[derive(Debug, Default)]
pub(super) struct EarlyStart {
    /// What this replica has announced as the leader of a term.
    announced: Option<(Term, Offset)>,
    pub(super) unconfirmed: Option<Offset>,
    /// From the start that a restart would find to the raised one.
    undurable: Option<Range<Offset>>,
}

impl EarlyStart {
    pub(super) fn recovered(unconfirmed: Option<Offset>) -> Self {
        Self { unconfirmed, ..Self::default() }
    }

    /// Called when the log start is known to be committed up to `start`.
    pub(super) fn confirm(&mut self, start: Offset) {
        self.unconfirmed.take_if(|unconfirmed| *unconfirmed <= start);
    }

    /// Called when a checkpoint with this log start is durable.
    pub(super) fn checkpointed(&mut self, start: Offset) {
        let undurable = self.undurable.take().map(|raise| raise.start.max(start)..raise.end);
        self.undurable = undurable.filter(|raise| !raise.is_empty());
    }

    /// Returns the offset from which no record may be purged yet.
    pub(super) fn purge_limit(&self) -> Option<Offset> {
        self.undurable.as_ref().map(|raise| raise.start)
    }
}

impl RaftLog {
    /// Notes that this leader is deleting the records below `offset`, until it has done so or its term ends.
    pub fn announce_start(&self, offset: Offset) {
        let mut state = self.state.lock();
        let offset = offset.min(state.high_watermark).max(state.announced_start().unwrap_or(Offset::ZERO));
        state.early_start.announced = state.vote.map(|vote| (vote.term, offset));
    }

    /// Returns the start that this replica has yet to commit, if it leads.
    pub fn announced_start(&self) -> Option<Offset> {
        self.state.lock().announced_start()
    }

    /// Returns the start to which this replica has deleted records without knowing that it is committed.
    pub fn unconfirmed_start(&self) -> Option<Offset> {
        self.state.lock().early_start.unconfirmed
    }

    /// Returns what a full follower may delete. Waits while entries are being applied.
    pub fn log_starts(&self) -> LogStarts {
        let applied = self.applied.lock();
        let state = self.state.lock();
        let committed = match &applied.machine {
            StateMachine::Live(_) if state.early_start.unconfirmed.is_some() => Offset::ZERO,
            // Other replicas may have got restored records back that this one still lacks.
            StateMachine::Live(applier) => applier.returnable_from().unwrap_or(state.log_start),
            StateMachine::Encoded(_) => Offset::ZERO,
        };
        LogStarts { committed, announced: state.announced_start().unwrap_or(Offset::ZERO) }
    }

    /// Takes the answer of the leader with the vote `leader`. With `needs_room`, raises the log start as far as the answer
    /// and the applied records allow, so that the next checkpoints delete the segments below it. Returns the raised start.
    ///
    /// Must not run while a snapshot is installed.
    pub fn follow_starts(&self, leader: Vote, starts: LogStarts, needs_room: bool) -> Option<Offset> {
        let mut state = self.state.lock();
        // This replica may have become the leader since it asked.
        if state.vote != Some(leader) {
            return None;
        }
        state.early_start.confirm(starts.committed);
        let (old, new) = (state.log_start, starts.committed.max(starts.announced).min(state.high_watermark));
        if !needs_room || new <= old {
            return None;
        }
        state.log_start = new;
        let early = &mut state.early_start;
        early.undurable = Some(early.purge_limit().unwrap_or(old)..new);
        if new > starts.committed {
            let before = early.unconfirmed.replace(new);
            assert!(
                before <= Some(old),
                "group {} had an unconfirmed {before:?} above its start {old}",
                self.id
            );
        }
        Some(new)
    }
}

impl LogState {
    fn announced_start(&self) -> Option<Offset> {
        let EarlyStart { announced, unconfirmed, .. } = self.early_start;
        let is_open = |(term, offset): &(Term, Offset)| {
            self.vote.is_some_and(|vote| vote.term == *term) && *offset > self.log_start
        };
        announced.filter(is_open).map(|(_, offset)| offset).max(unconfirmed)
    }
}
