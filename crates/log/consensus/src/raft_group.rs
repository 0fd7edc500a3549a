//! A handle to a running Raft group, and the group's status.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_storage::history::HistoryCopy;
use highwater_storage::{LogId, RaftLog};
use highwater_types::{Gather as _, NodeId, ProcessEpoch, RaftGroupId, Term};
use openraft::Raft;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::apply_retry::ApplyRetry;
use crate::driver::{Driver, WriteActivity};
use crate::error::ConsensusError;
use crate::follower_acks::FollowerAcks;
use crate::follower_fast_path::FastPath;
use crate::follower_reservations::FollowerReservations;
use crate::liveness::Liveness;
use crate::message::{Member, PeerReply, PeerRequest};
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::proposal_order::ProposalOrder;
use crate::rejoin_as_new_member::RejoinRequests;
use crate::replica_identity::ReplicaIdentity;
use crate::replica_lag::ReplicaLag;
use crate::transport::{Transport, TransportError};

/// Timeout for a query to a nearby replica. The caller repeats it.
const QUERY_DEADLINE: Duration = Duration::from_millis(400);

/// Status of a group, as seen by this node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftGroupStatus {
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: Term,
    /// Whether this node leads the group.
    pub is_leader: bool,
    /// Whether this node is serving the group. A serving node:
    /// - leads the group
    /// - has applied an entry from its own term, so its high watermark is up to date (R18)
    /// - is supported by a majority, so no other leader can have been elected (R14)
    pub is_serving: bool,
    /// Reason for the quarantine, if the group is quarantined.
    pub quarantined: Option<String>,
    /// The voters: one set, or two during a joint membership change. Each set needs its own majority.
    pub voters: Arc<[BTreeSet<NodeId>]>,
    /// The non-voting members.
    pub learners: Arc<BTreeSet<NodeId>>,
}

impl RaftGroupStatus {
    /// Returns whether `agrees` holds for a majority of the voters. In a joint membership, both sets need a
    /// majority.
    pub(crate) fn has_majority(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        self.voters.iter().all(|set| set.iter().filter(|voter| agrees(**voter)).count() * 2 > set.len())
    }

    /// Returns whether a node is in one of the voter sets.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }

    /// Returns the union of the voter sets.
    pub fn all_voters(&self) -> BTreeSet<NodeId> {
        self.voters.iter().flatten().copied().gather()
    }
}

/// State shared by a group's handles and its driver.
pub(crate) struct Shared {
    pub(crate) log: Arc<RaftLog>,
    /// `None` if the group is quarantined.
    pub(crate) raft: Option<Raft<Types, StateMachine>>,
    /// Status reported by the core. [`RaftGroup::status`] also checks that a majority supports the leader.
    pub(crate) status: watch::Receiver<RaftGroupStatus>,
    pub(crate) apply_retry: Arc<ApplyRetry>,
    pub(crate) reservations: Arc<FollowerReservations>,
    pub(crate) acks: Arc<FollowerAcks>,
    pub(crate) lag: Arc<ReplicaLag>,
    pub(crate) proposal_order: Arc<ProposalOrder>,
    pub(crate) node: NodeId,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) driver: Arc<Driver>,
    pub(crate) activity: Arc<WriteActivity>,
    /// The leader that most recently contacted this replica.
    pub(crate) heard_leader: Mutex<Option<HeardLeader>>,
    /// See [`RaftGroup::has_caught_up`].
    pub(crate) has_caught_up: AtomicBool,
    /// Serializes requests from leaders. openraft must not receive entries and a snapshot concurrently
    /// (openraft issue 2116).
    pub(crate) inbound: Arc<tokio::sync::Mutex<()>>,
    pub(crate) fast_path: tokio::sync::Mutex<FastPath>,
    /// An unfinished copy of the records before a snapshot. Locked until that snapshot is installed or refused.
    pub(crate) history_copy: Arc<tokio::sync::Mutex<Option<Box<HistoryCopy>>>>,
    /// True during a leadership transfer, while proposals are paused.
    pub(crate) is_transferring: watch::Sender<bool>,
    /// The term that the latest transfer ends, and the time by which the successor should be elected.
    pub(crate) successor_due: Mutex<Option<(Term, Instant)>>,
    /// Prevents membership changes during the last step of a leadership transfer. A new membership entry could
    /// make the successor lose the election, because its log does not contain the entry yet. It could also
    /// remove this node from the voters.
    pub(crate) membership_lock: Arc<tokio::sync::Mutex<()>>,
    pub(crate) transport: Arc<dyn Transport>,
    /// The entry up to which a purge was last requested. Each request ends the replication streams to unreachable nodes,
    /// because openraft does not purge entries that a stream might still send.
    pub(crate) purges: watch::Sender<Option<LogId>>,
    pub(crate) identity: ReplicaIdentity,
    pub(crate) rejoin_requests: Arc<RejoinRequests>,
    /// The voter that campaigns first if the group has never had a leader.
    pub(crate) first_candidate: OnceLock<NodeId>,
    /// Whether this replica led with majority support at the driver's last check.
    pub(crate) was_supported: AtomicBool,
    /// Closed once the state machine has stopped applying entries. openraft's own shutdown does not wait for
    /// the state machine.
    pub(crate) applied_term: watch::Receiver<Term>,
}

impl Drop for Shared {
    /// The core stops when its last handle is dropped. That is no failure.
    fn drop(&mut self) {
        self.apply_retry.stop();
    }
}

/// A leader that has contacted this replica.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeardLeader {
    pub(crate) term: Term,
    /// Epoch of the leader's process.
    pub(crate) epoch: ProcessEpoch,
    /// Time of the leader's last request.
    pub(crate) at: Instant,
}

/// A handle to a Raft group on this node. Cheap to clone.
#[derive(Clone)]
pub struct RaftGroup {
    pub(crate) shared: Arc<Shared>,
}

impl RaftGroup {
    /// Lets a voter campaign before the others if the group has never had a leader. Pass the preferred leader on all nodes.
    /// Otherwise, the first leader would hand over a moment later, which interrupts the first clients.
    pub fn set_first_candidate(&self, node: NodeId) {
        self.shared.first_candidate.get_or_init(|| node);
    }

    /// Makes this leader tell its followers of each commit within a tenth of a second, because consumers read there.
    pub fn expect_follower_readers(&self) {
        self.shared.activity.expect_follower_readers();
        self.shared.driver.wake(self.id());
    }

    /// Returns the group's id.
    pub fn id(&self) -> RaftGroupId {
        self.shared.log.id()
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Returns the group's log on this node.
    pub fn log(&self) -> &Arc<RaftLog> {
        &self.shared.log
    }

    /// Returns whether the group is quarantined. Unlike [`RaftGroup::status`], this takes no lock.
    pub fn is_quarantined(&self) -> bool {
        self.shared.raft.is_none()
    }

    /// Returns the current status.
    pub fn status(&self) -> RaftGroupStatus {
        let mut status = self.shared.status.borrow().clone();
        status.is_serving = status.is_serving && self.has_support(&status);
        status
    }

    /// Returns a receiver for the status reported by the core.
    ///
    /// Unlike in [`RaftGroup::status`], `is_serving` does not change when a leader loses or regains majority
    /// support. Use [`RaftGroup::until_settled`] to wait for that, or
    /// [`RaftHost::changes`](crate::RaftHost::changes) to be notified.
    pub fn watch(&self) -> watch::Receiver<RaftGroupStatus> {
        self.shared.status.clone()
    }

    /// Returns whether this replica is the only voter. Returns `false` if the membership lists an earlier
    /// incarnation of this node, because the data of that incarnation is lost.
    pub fn is_sole_voter(&self) -> bool {
        let voters = self.status().voters;
        !voters.is_empty() && voters.iter().all(|set| set.iter().eq([&self.shared.node])) && self.is_listed()
    }

    /// If this node leads a partition's group, waits until it serves the group or has lost leadership. Returns
    /// early if the group is quarantined or stopped. Cancel-safe.
    pub async fn until_settled(&self) {
        let shared = &*self.shared;
        let (mut status, mut supported, mut acked) =
            (self.watch(), shared.liveness.gains(), shared.acks.gains());
        loop {
            let now = self.status();
            if now.is_serving || !now.is_leader || now.quarantined.is_some() {
                return;
            }
            // A parked leader sends no heartbeats, so it would never receive acknowledgements.
            shared.driver.wake(self.id());
            tokio::select! {
                changed = status.changed() => match changed {
                    Ok(()) => {}
                    Err(_) => return,
                },
                // Cannot fail: both senders live as long as the group.
                _ = supported.changed() => {}
                _ = acked.changed() => {}
            }
        }
    }

    /// Waits until this node serves the group.
    ///
    /// # Errors
    /// Returns an error if the group is quarantined or stopped, or if this node is not serving it within
    /// `deadline`.
    pub async fn wait_serving(&self, deadline: Duration) -> Result<(), ConsensusError> {
        let mut status = self.watch();
        let served = status.wait_for(|status| status.is_serving || status.quarantined.is_some());
        match tokio::time::timeout(deadline, served).await {
            Ok(Ok(status)) => match &status.quarantined {
                None => Ok(()),
                Some(reason) => Err(ConsensusError::Quarantined { reason: reason.clone() }),
            },
            Ok(Err(_)) => Err(ConsensusError::Stopped),
            Err(_) => Err(ConsensusError::NoLeader { group: self.id(), waited_ms: deadline.as_millis() }),
        }
    }

    /// Waits until a committed entry cannot be applied because the disk is full or no file descriptors are
    /// left. The group resumes automatically once the problem is resolved. Cancel-safe.
    pub async fn wait_for_full_disk(&self) {
        self.shared.apply_retry.until_waiting().await;
    }

    /// Sends another replica a request that it answers without its disk.
    pub(crate) async fn query(&self, to: Member, request: PeerRequest) -> Result<PeerReply, TransportError> {
        let deadline = QUERY_DEADLINE + self.shared.liveness.travel_time(to.node);
        self.shared.transport.call(to, self.id(), request, deadline).await
    }

    pub(crate) fn raft(&self) -> Option<&Raft<Types, StateMachine>> {
        self.shared.raft.as_ref()
    }
}
