//! Publishes the status reported by a group's openraft core, and reports core failures.
//!
//! [`RaftGroup::status`](crate::raft_group::RaftGroup::status) also checks that a majority still supports the
//! leader.
//!
//! Invariant: the published term never goes back.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_types::{Gather as _, NodeId, RaftGroupId, Term, mutant};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{Raft, ServerState};
use tokio::sync::watch;

use crate::apply_retry::ApplyRetry;
use crate::driver::Driver;
use crate::election_metrics::ElectionMetrics;
use crate::group_changes::GroupChanges;
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::raft_group::RaftGroupStatus;

/// Publishes the status of one running group.
pub(crate) struct StatusPublisher {
    pub(crate) raft: Raft<Types, StateMachine>,
    pub(crate) applied_term: watch::Receiver<Term>,
    pub(crate) status: watch::Sender<RaftGroupStatus>,
    pub(crate) id: RaftGroupId,
    pub(crate) failure: watch::Sender<Option<String>>,
    pub(crate) apply_retry: Arc<ApplyRetry>,
    pub(crate) driver: Arc<Driver>,
    pub(crate) changes: watch::Sender<GroupChanges>,
    pub(crate) elections: Arc<ElectionMetrics>,
}

impl StatusPublisher {
    /// Publishes the status until the core shuts down.
    pub(crate) async fn run(self) {
        let Self { raft, mut applied_term, status, id, failure, apply_retry, driver, changes, elections } =
            self;
        let mut server = raft.server_metrics();
        let mut metrics = raft.metrics();
        drop(raft);
        let mut led = None;
        loop {
            let next = status_of(&server.borrow_and_update(), *applied_term.borrow_and_update());
            elections.observe(&next, &mut led);
            let is_new = status.send_if_modified(|current| {
                assert!(
                    current.term <= next.term,
                    "group {id} goes from term {} to {}",
                    current.term,
                    next.term
                );
                let changed = *current != next;
                *current = next;
                changed
            });
            if is_new {
                driver.wake(id);
                changes.send_modify(|changes| changes.note(id));
            }
            let changed = tokio::select! {
                changed = server.changed() => changed.is_ok(),
                changed = applied_term.changed() => changed.is_ok(),
            };
            if !changed {
                break;
            }
        }
        // The state machine can end before the core has noticed. The core may then take that for an orderly stop, so only
        // `apply_retry` knows whether somebody has asked for one.
        while metrics.borrow_and_update().running_state.is_ok() && metrics.changed().await.is_ok() {}
        let ended = metrics.borrow_watched().running_state.clone();
        if let Err(fatal) = ended
            && !apply_retry.is_stopped()
        {
            let cause = apply_retry.failure().map_or(fatal.to_string(), |error| error.to_string());
            let reason = format!("the core of group {id} failed: {cause}");
            tracing::error!(
                reason,
                "a Raft group failed, so the node must end; its restart applies the group's log again"
            );
            failure.send_if_modified(|first| {
                let is_first = first.is_none();
                first.get_or_insert(reason);
                is_first
            });
        }
    }
}

fn status_of(metrics: &RaftServerMetrics<Types>, applied_term: Term) -> RaftGroupStatus {
    let is_leader = metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id);
    let term = Term(metrics.vote.leader_id().term);
    let membership = metrics.membership_config.membership();
    let set = |nodes: &BTreeSet<u64>| nodes.iter().copied().map(NodeId).gather();
    RaftGroupStatus {
        leader: metrics.current_leader.map(NodeId),
        term,
        is_leader,
        is_serving: is_leader && (applied_term == term || mutant!(EarlyLeader)),
        quarantined: None,
        voters: membership.get_joint_config().iter().map(set).collect(),
        learners: Arc::new(membership.non_write_voter_ids().map(NodeId).gather()),
    }
}
