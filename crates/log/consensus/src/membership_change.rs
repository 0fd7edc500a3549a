//! Changes the members of a group to those in the metadata, one safe step at a time.
//!
//! ```text
//! a replica lost its data         ─▶ the old member is removed
//! a wanted member is missing      ─▶ it is added as a learner
//! all new voters have caught up   ─▶ the voters change in one joint step
//! unwanted members remain         ─▶ they are removed
//! ```
//!
//! Each step is a single committed change, and fails if the membership has changed since the step was chosen. After a
//! crash, the next leader takes the next step. `replica_move_steps.rs` chooses the steps so that:
//! - A replica is added only after it has reported its incarnation to the leader.
//! - A move never leaves fewer copies than desired: new replicas have the log before an old replica is removed.
//!   A replica that has lost its data or is rejoining as a new member does not count as a copy.
//! - A learner becomes a voter only once it keeps up with the leader; see [`crate::replica_lag`].
//! - A change that keeps a voter which is not in sync waits for it, unless the group tolerates as many failures as before.

mod replica_move_steps;

use std::collections::{BTreeMap, BTreeSet};

use highwater_types::{Gather as _, NodeId, RaftIndex};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{Precondition, Raft};

use crate::error::ConsensusError;
use crate::message::Member;
use crate::openraft_adapter::convert::{self, fatal_error, write_error};
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::raft_group::RaftGroup;
use replica_move_steps::{Actual, Step, Wanted, next_step_of_leader};

/// The desired members of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DesiredMembers {
    /// The voters.
    pub voters: BTreeSet<Member>,
    /// The non-voting members.
    pub learners: BTreeSet<Member>,
}

impl DesiredMembers {
    fn all(&self) -> impl Iterator<Item = &Member> {
        self.voters.iter().chain(&self.learners)
    }
}

/// Outcome of [`RaftGroup::reconcile`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReconcileOutcome {
    /// The members already match the desired ones. Nothing was changed.
    Done,
    /// One step was taken. More steps may follow.
    Stepped,
    /// Some members must catch up before the next step. Maps each of them to the number of entries it is
    /// behind, or to `u64::MAX` if it does not respond. Empty if only this node remains
    /// to be removed or demoted. In that case, it must first transfer its leadership.
    CatchingUp(BTreeMap<NodeId, u64>),
}

impl RaftGroup {
    /// Takes the next step toward the desired members. The leader repeats this call until it returns
    /// [`ReconcileOutcome::Done`].
    ///
    /// Cancel-safe: a step in progress either completes or is retried by a later call.
    ///
    /// # Errors
    /// Returns an error if this node is not serving the group, or if the step could not be committed. The
    /// next call retries the step.
    pub async fn reconcile(&self, desired: &DesiredMembers) -> Result<ReconcileOutcome, ConsensusError> {
        let status = self.status();
        let Some(raft) = self.raft().filter(|_| status.is_serving) else {
            return Err(ConsensusError::NotLeader { leader: status.leader.filter(|_| !status.is_leader) });
        };
        let (actual, based_on) = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            let members = membership.nodes().map(|(node, info)| (*node, *info)).gather();
            (
                Actual { configs: membership.get_joint_config().clone(), members },
                *metrics.membership_config.log_id(),
            )
        };
        // The entries in flight to a member that keeps up do not count.
        let mut lag = self.lag(raft);
        lag.extend(self.keeping_up(raft).into_iter().map(|node| (node, 0)));
        lag.extend(self.never_heard(raft).into_iter().map(|node| (node, u64::MAX)));
        // In an idle group, even a dead or quarantined member lacks no entry.
        for (node, lag) in lag.iter_mut().filter(|(node, _)| **node != self.shared.node.0) {
            if !self.is_followed_by(NodeId(*node)) || !self.shared.acks.failing_for(NodeId(*node)).is_zero() {
                *lag = u64::MAX;
            }
        }
        let is_missing = |member: &&Member| !actual.members.contains_key(&member.node.0);
        let joining = desired.all().filter(is_missing).filter(|member| !self.is_silent(member.node));
        let known = self.identify(joining.copied().collect()).await;
        let rejoin_requests = &self.shared.rejoin_requests;
        let wanted = Wanted::new(desired, |member| match actual.members.get(&member.node.0) {
            Some(info) => Some(rejoin_requests.wanted(*member, info)),
            None => known.get(&member.node).copied(),
        });
        match next_step_of_leader(self.shared.node.0, &actual, wanted, &lag) {
            Step::Nothing => Ok(ReconcileOutcome::Done),
            Step::Wait(lag) => {
                self.shared.driver.wake(self.id());
                Ok(ReconcileOutcome::CatchingUp(lag))
            }
            Step::Change(changes, retain) => {
                self.unpark(raft, None).await?;
                let _turn = self.shared.membership_lock.lock().await;
                for change in changes {
                    let base = Precondition::LastMembershipLogId { last_membership_log_id: based_on };
                    let changed = raft.change_membership_if(change, retain, [base]).await;
                    changed.map_err(|error| change_error(&error))?;
                }
                Ok(ReconcileOutcome::Stepped)
            }
        }
    }

    /// Returns the members that have never acknowledged anything. Such a member might be dead. It must not
    /// become a voter, even if the log is so short that it is only a few entries behind: a joint membership
    /// that needs the vote of a dead member can be neither completed nor undone.
    pub(crate) fn never_heard(&self, raft: &Raft<Types, StateMachine>) -> Vec<u64> {
        let metrics = raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.iter().flatten();
        let silent = replication.filter(|(node, matching)| matching.is_none() && **node != self.shared.node.0);
        silent.map(|(node, _)| *node).collect()
    }

    /// Returns how many entries each member is behind.
    pub(crate) fn lag(&self, raft: &Raft<Types, StateMachine>) -> BTreeMap<u64, u64> {
        let metrics = raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let end = |id: Option<RaftIndex>| id.map_or(0, |index| index.0 + 1);
        let last = end(metrics.last_log.as_ref().map(|id| convert::log_id(id).index));
        let replication = metrics.replication.iter().flatten();
        let mut lag: BTreeMap<u64, u64> = replication
            .map(|(node, matching)| {
                let stored = end(matching.as_ref().map(|id| convert::log_id(id).index));
                (*node, last.saturating_sub(stored))
            })
            .gather();
        lag.insert(self.shared.node.0, 0);
        lag
    }
}

fn change_error(error: &RaftError<Types, ClientWriteError<Types>>) -> ConsensusError {
    match error {
        RaftError::Fatal(fatal) => fatal_error(fatal),
        RaftError::APIError(error) => write_error(error),
    }
}
