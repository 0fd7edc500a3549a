//! Gives a new Raft group a state and a first offset, for a restore.
//!
//! Each initial member installs the same snapshot, which also has the membership. For Raft, the group has then existed before.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_storage::{Entry, LogId, Payload, RaftLog, RaftLogOptions, RaftLogSnapshot, Vote};
use highwater_types::{Gather as _, Offset, RaftGroupId, RaftIndex, Term};
use openraft::Membership;

use crate::membership::{self, MemberInfo};
use crate::{ConsensusError, Member, RaftHost};

/// What a new group starts from. Must be the same on all its members.
#[derive(Debug, Clone)]
pub struct Seed {
    /// All leaders have a higher term.
    pub term: Term,
    /// Offset of the first new record.
    pub next_offset: Offset,
    /// A snapshot of the state machine.
    pub state: Bytes,
}

impl RaftHost {
    /// Returns whether this node has an entry or a snapshot of a group.
    pub fn has_log(&self, id: RaftGroupId) -> bool {
        self.store().group(id).is_some_and(|log| log.bounds().1.is_some() || log.quarantine().is_some())
    }

    /// Creates the log of a group that has not been started. It is durable on return. Call this only for a first member
    /// that may still initialize the group (R16).
    ///
    /// # Errors
    /// Returns an error if the disk is full or fails. The call may be repeated.
    pub async fn seed_group(
        &self,
        id: RaftGroupId,
        options: RaftLogOptions,
        voters: &BTreeSet<Member>,
        seed: Seed,
    ) -> Result<(), ConsensusError> {
        assert!(!self.has_log(id), "a seed replaces no entry");
        let log = self.store().create_group(id, options)?;
        let nodes: BTreeMap<_, _> =
            voters.iter().map(|voter| (voter.node.0, MemberInfo::of_node(voter.incarnation))).gather();
        let members = Membership::new(vec![nodes.keys().copied().gather()], nodes)
            .map_err(|error| ConsensusError::Failed { reason: error.to_string() })?;
        let Seed { term, next_offset, state } = seed;
        let last = LogId { term, index: RaftIndex::ZERO };
        let membership = Some(Entry { id: last, payload: Payload::Membership(membership::encode(&members)) });
        // The sync of the snapshot covers the vote too.
        log.save_vote(Vote { term: term.next(), node: self.node(), committed: false }, drop);
        let snapshot =
            RaftLogSnapshot { last, membership, next_offset, log_start: next_offset, state, history: None };
        log.install_snapshot(snapshot.encode()).await?;
        assert_eq!(
            founding_term(&log),
            term.next(),
            "group {id} would elect in another term than it has voted in"
        );
        Ok(())
    }
}

/// Returns the term in which each initial voter votes for itself, so that only a sole voter can win it. It follows the
/// seed's term. It is 1 without a seed, and once the log has been purged beyond the seed.
pub(crate) fn founding_term(log: &RaftLog) -> Term {
    let seed = log.bounds().0.filter(|purged| purged.index == RaftIndex::ZERO);
    seed.map_or(Term::ZERO, |seed| seed.term).next()
}
