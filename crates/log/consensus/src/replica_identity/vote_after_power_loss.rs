//! Decides whether a replica may vote after a power loss (R20).
//!
//! With `durability=memory`, a power loss destroys the newest entries of a replica's log, possibly including
//! entries that the replica has acknowledged. Such a replica is **in doubt**. It can become a voting member
//! again in two ways:
//!
//! ```text
//!              power loss
//!   member ───────────────▶ in doubt ──▶ a leader adds it as a new member ───────────────▶ member
//!                              │
//!                              └───────▶ all voters have responded: it gets a vote floor
//!                                        and applies all entries up to the floor ────────▶ member
//! ```
//!
//! [`ReplicaIdentity::is_barred`] and [`ReplicaIdentity::may_vote_for`] enforce two rules:
//! - A replica in doubt does not vote, campaign or accept entries as the old member. Its vote could elect a
//!   leader whose log is missing a committed entry.
//! - A replica with a vote floor never votes for a candidate whose log ends before the floor. The floor is the
//!   end of the most up-to-date log among all voters, which contains every surviving entry that this replica
//!   acknowledged.

use highwater_storage::LogId;

use super::ReplicaIdentity;

impl ReplicaIdentity {
    /// Returns whether the replica might have lost acknowledged entries and has no vote floor yet. Such a
    /// replica neither votes nor campaigns, and does not count as a member.
    pub(crate) fn is_barred(&self) -> bool {
        self.log.may_lack_acked_entries() && self.state.lock().vote_floor.is_none()
    }

    /// Returns whether the replica may vote for a candidate whose log ends at `last`.
    pub(crate) fn may_vote_for(&self, last: Option<LogId>) -> bool {
        !self.log.may_lack_acked_entries() || self.state.lock().vote_floor.is_some_and(|floor| last >= floor)
    }

    /// Raises the vote floor to `floor`, which is the last entry of the most up-to-date log among all voters.
    /// If this replica's own log extends beyond `floor`, returns `false` and changes nothing.
    pub(crate) fn set_vote_floor(&self, floor: Option<LogId>) -> bool {
        if floor < self.log.bounds().1 {
            return false;
        }
        let mut state = self.state.lock();
        state.vote_floor = state.vote_floor.max(Some(floor));
        true
    }

    /// Removes the vote floor once the replica has applied all entries up to it.
    pub(crate) fn end_doubt_if_caught_up(&self) {
        if !self.log.may_lack_acked_entries() {
            return;
        }
        let floor = self.state.lock().vote_floor;
        if floor.is_some_and(|floor| self.log.applied_id() >= floor) {
            self.log.confirm_acked_entries();
            tracing::info!(group = %self.log.id(), "the replica has every surviving entry of its group's log and votes again");
        }
    }
}
