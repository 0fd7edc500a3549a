//! Identity of a replica within its Raft group: its incarnation and whether it might lack entries that it has
//! acknowledged.
//!
//! The initial members of a group use the incarnations of their nodes. A replica that is added later gets its
//! own incarnation, and so does an initial member that rejoins as a new member.
//!
//! With `durability=memory`, a replica might lack acknowledged entries after a power loss (R20). The consensus
//! layer decides how this affects voting and leadership.
//!
//! [`RaftLog::set_incarnation`] reports success only after a sync, so an incarnation that other nodes know never
//! reverts. Checkpoints store `may_lack_acked_entries`. The flag therefore survives every crash until the replica has
//! a new incarnation, or a checkpoint without the flag is durable.

use std::sync::Arc;

use highwater_types::Incarnation;

use super::RaftLog;
use crate::journal::JournalError;
use crate::journal::frame::{Change, Frame, NewIncarnation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ReplicaIdentity {
    /// The replica's own incarnation, or `None` if it uses the node's incarnation.
    pub(crate) incarnation: Option<Incarnation>,
    pub(crate) may_lack_acked_entries: bool,
}

impl ReplicaIdentity {
    /// Creates the identity of a new member, which has its own incarnation and has not acknowledged anything
    /// yet.
    pub(crate) fn new_member(incarnation: Incarnation) -> Self {
        Self { incarnation: Some(incarnation), may_lack_acked_entries: false }
    }
}

impl RaftLog {
    /// Returns the replica's own incarnation, or `None` if it uses the node's incarnation.
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.state.lock().identity.incarnation
    }

    /// Returns whether the replica might be missing entries that it has acknowledged. This happens only after a
    /// power loss with `durability=memory`, or a return from a snapshot. Such a replica must neither vote
    /// nor count toward a majority under its current incarnation (R20).
    pub fn may_lack_acked_entries(&self) -> bool {
        self.state.lock().identity.may_lack_acked_entries
    }

    /// Gives the replica a new incarnation. The replica keeps its log, but is no longer bound by its earlier
    /// votes and acknowledgements. `done` runs once the change is durable. Other nodes must not learn of the
    /// new incarnation before then.
    pub fn set_incarnation(
        self: &Arc<Self>,
        incarnation: Incarnation,
        done: impl FnOnce(Result<(), JournalError>) + Send + 'static,
    ) {
        let mut state = self.state.lock();
        state.identity = ReplicaIdentity::new_member(incarnation);
        let change = Change::NewIncarnation(NewIncarnation { incarnation, is_empty: false });
        self.submit(vec![Frame::new(self.id, &change)], true, Box::new(|result| done(result.map(drop))));
    }

    /// Sets [`RaftLog::may_lack_acked_entries`]. It is durable with the next checkpoint.
    pub fn doubt_acked_entries(&self) {
        self.state.lock().identity.may_lack_acked_entries = true;
    }

    /// Clears [`RaftLog::may_lack_acked_entries`]. Call this once the replica has recovered the lost entries,
    /// or once it is certain that no other replica has them either. A crash before the next checkpoint sets
    /// the flag again, which is safe.
    pub fn confirm_acked_entries(&self) {
        self.state.lock().identity.may_lack_acked_entries = false;
    }
}
