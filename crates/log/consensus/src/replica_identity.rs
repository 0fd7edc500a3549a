//! Tracks a replica's incarnation, which identifies the replica as a member of its group. A replica that can
//! no longer act as the same member requests to be added under a new incarnation.
//!
//! Invariant: a replica's own incarnation only grows, so it never acts as an old member again.
//!
//! It accepts entries as a new member only after the new incarnation is durable.

mod vote_after_power_loss;

use std::sync::Arc;
use std::time::Duration;

use highwater_storage::{LogError, LogId, RaftLog};
use highwater_types::Incarnation;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::{ConsensusError, RefusedRequest};
use crate::incarnation_generator::IncarnationGenerator;
use crate::membership::MemberInfo;

/// Minimum interval between warnings that the partition is waiting for its voters.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How long a leader's request counts as proof of membership.
const LEADER_CONTACT_LASTS: Duration = Duration::from_secs(2);

/// A replica's incarnation, and whether the replica is allowed to act as the member with that incarnation.
pub(crate) struct ReplicaIdentity {
    node: Incarnation,
    incarnations: Arc<IncarnationGenerator>,
    log: Arc<RaftLog>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The incarnation under which the replica has requested to be added.
    offered: Option<Incarnation>,
    /// Last entry of the most up-to-date log among all voters. `None` until every voter has been queried.
    /// `Some(None)` if all logs are empty.
    vote_floor: Option<Option<LogId>>,
    /// Whether the last request from a leader was for a different incarnation.
    is_mistaken: bool,
    /// Time at which a leader last sent a request to the current incarnation.
    leader_contact_at: Option<Instant>,
    warned_at: Option<Instant>,
}

impl ReplicaIdentity {
    /// Creates the identity of the replica that owns `log`, on a node with incarnation `node`.
    pub(crate) fn new(node: Incarnation, incarnations: Arc<IncarnationGenerator>, log: Arc<RaftLog>) -> Self {
        Self { node, incarnations, log, state: Mutex::default() }
    }

    /// Returns the incarnation of the node's data directory.
    pub(crate) fn node_incarnation(&self) -> Incarnation {
        self.node
    }

    /// Returns the incarnation that requests to this replica must specify.
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.log.incarnation().unwrap_or(self.node)
    }

    /// Returns whether the replica must rejoin as a new member. Can be `true` even if the replica's own log
    /// lists it as a member.
    pub(crate) fn must_rejoin(&self) -> bool {
        self.is_barred() || self.state.lock().is_mistaken
    }

    /// Returns the incarnation under which the replica requests to be added. This is a new incarnation if the
    /// replica must rejoin or does not have an incarnation yet. Repeated calls return the same incarnation
    /// until the replica has adopted it.
    pub(crate) fn offered_incarnation(&self) -> Incarnation {
        let own = self.log.incarnation();
        if let Some(own) = own.filter(|_| !self.must_rejoin()) {
            return own;
        }
        let mut state = self.state.lock();
        match state.offered.filter(|offered| Some(*offered) > own) {
            Some(offered) => offered,
            None => *state.offered.insert(self.incarnations.next(own)),
        }
    }

    /// Returns the [`MemberInfo`] for this replica.
    pub(crate) fn member_info(&self) -> MemberInfo {
        let is_node_member = self.log.incarnation().is_none() && !self.must_rejoin();
        MemberInfo {
            node_incarnation: self.node,
            replica_incarnation: (!is_node_member).then(|| self.offered_incarnation()),
        }
    }

    /// Returns whether a leader has sent a request to the replica's current incarnation within the last 2 s.
    /// This proves that the replica has been added.
    pub(crate) fn has_leader_contact(&self) -> bool {
        self.state.lock().leader_contact_at.is_some_and(|at| at.elapsed() <= LEADER_CONTACT_LASTS)
    }

    /// Checks that `to` is this replica's incarnation.
    ///
    /// # Errors
    /// Returns [`RefusedRequest::OtherIncarnation`] if the incarnations differ.
    pub(crate) fn check_incarnation(&self, to: Incarnation) -> Result<(), RefusedRequest> {
        let here = self.incarnation();
        match to == here {
            true => Ok(()),
            false => Err(RefusedRequest::OtherIncarnation { wanted: to, here }),
        }
    }

    /// Checks that `to` is this replica's incarnation, and that the replica is allowed to act as a member.
    ///
    /// # Errors
    /// Returns [`RefusedRequest::OtherIncarnation`] if the incarnations differ, or [`RefusedRequest::InDoubt`]
    /// if the replica is not allowed to act as a member (see [`ReplicaIdentity::is_barred`]).
    pub(crate) fn admit(&self, to: Incarnation) -> Result<(), RefusedRequest> {
        self.check_incarnation(to)?;
        match self.is_barred() {
            true => Err(RefusedRequest::InDoubt),
            false => Ok(()),
        }
    }

    /// Checks that the replica may accept entries or a snapshot that a leader sent to incarnation `to`. If the
    /// replica had asked to be added as `to`, the leader's message proves that it has been added. The replica
    /// then durably adopts `to` as its incarnation.
    ///
    /// Must not run concurrently for the same replica.
    ///
    /// # Errors
    /// Returns an error under the same conditions as [`ReplicaIdentity::admit`], or if the journal fails.
    pub(crate) async fn admit_leader(&self, to: Incarnation) -> Result<(), RefusedRequest> {
        let is_offered = to != self.incarnation() && self.state.lock().offered == Some(to);
        if is_offered {
            let own = self.log.incarnation();
            assert!(Some(to) > own, "group {} would go back from incarnation {own:?} to {to}", self.log.id());
            let (sender, receiver) = oneshot::channel();
            self.log.set_incarnation(to, move |result| drop(sender.send(result)));
            match receiver.await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(ConsensusError::Log(LogError::Journal(error)).into()),
                Err(_) => return Err(ConsensusError::Stopped.into()),
            }
            assert_eq!(self.incarnation(), to, "group {} has adopted another incarnation", self.log.id());
            assert!(
                !self.log.may_lack_acked_entries(),
                "new member {to} of group {} is in doubt",
                self.log.id()
            );
            tracing::info!(group = %self.log.id(), "the replica rejoined its group as a new member and catches up");
        }
        let admitted = self.admit(to);
        let mut state = self.state.lock();
        match &admitted {
            Ok(()) => (state.is_mistaken, state.leader_contact_at) = (false, Some(Instant::now())),
            Err(RefusedRequest::OtherIncarnation { .. }) => {
                (state.is_mistaken, state.leader_contact_at) = (true, None);
            }
            Err(_) => {}
        }
        drop(state);
        admitted
    }

    /// Returns whether the caller should warn that the partition is waiting for its voters. Returns `true` at
    /// most once per [`WARNING_INTERVAL`].
    pub(crate) fn is_warning_due(&self) -> bool {
        let mut state = self.state.lock();
        let is_due = state.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            state.warned_at = Some(Instant::now());
        }
        is_due
    }
}
