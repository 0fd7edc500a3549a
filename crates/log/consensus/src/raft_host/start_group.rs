//! Starts a Raft group from its log. A group with corrupt data is quarantined and runs without a core.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_storage::{Applier, LogId, RaftLog, RaftLogOptions};
use highwater_types::{Gather as _, RaftGroupId, Term};
use openraft::Raft;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{RaftHost, stop};
use crate::apply_retry::ApplyRetry;
use crate::catch_up_throttle::LateStatus;
use crate::driver::WriteActivity;
use crate::error::ConsensusError;
use crate::follower_acks::FollowerAcks;
use crate::follower_reservations::FollowerReservations;
use crate::membership::MemberInfo;
use crate::message::Member;
use crate::openraft_adapter::config::core_config;
use crate::openraft_adapter::convert::fatal_error;
use crate::openraft_adapter::log_store::LogStore;
use crate::openraft_adapter::network::GroupNetwork;
use crate::openraft_adapter::runtime::with_random;
use crate::openraft_adapter::state_machine::StateMachine;
use crate::openraft_adapter::type_config::Types;
use crate::proposal_order::ProposalOrder;
use crate::raft_group::{RaftGroup, RaftGroupStatus, Shared};
use crate::rejoin_as_new_member::RejoinRequests;
use crate::replica_identity::ReplicaIdentity;
use crate::replica_lag::ReplicaLag;
use crate::status_publisher::StatusPublisher;

/// Timeout for a newly started group to publish its first status.
const STATUS_DEADLINE: Duration = Duration::from_secs(10);

/// Whether a group is newly created or already exists in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InitialState {
    /// This replica is a first member. The group starts with these voters, which must be the same on every
    /// replica. If the replica already has a log, the voters are ignored.
    New(BTreeSet<Member>),
    /// The group already exists, and the replica continues from its log. If there is no log, the replica starts
    /// as a new member, even if its node hosted a replica of the group before (R20). It must not vote until a
    /// leader has added it (R16).
    Existing,
}

/// State that a group's handle shares with the log store, state machine and network of its core.
struct GroupParts {
    apply_retry: Arc<ApplyRetry>,
    reservations: Arc<FollowerReservations>,
    acks: Arc<FollowerAcks>,
    activity: Arc<WriteActivity>,
    lag: Arc<ReplicaLag>,
    status: LateStatus,
    proposal_order: Arc<ProposalOrder>,
    rejoin_requests: Arc<RejoinRequests>,
    purges: watch::Sender<Option<LogId>>,
}

/// A group's core and the channels that publish its state.
struct Core {
    raft: Option<Raft<Types, StateMachine>>,
    status: watch::Receiver<RaftGroupStatus>,
    applied_term: watch::Receiver<Term>,
}

impl RaftHost {
    /// Starts a group from its log, or creates the log if there is none. Pass [`InitialState::New`] only
    /// if this node cannot have removed an earlier log of the group (R16).
    ///
    /// The group is running on return. Use [`RaftGroup::wait_serving`] to wait until this node serves it. If
    /// the group's data is corrupt, the returned group is quarantined and has the state of the last
    /// checkpoint.
    ///
    /// # Errors
    /// Returns an error if the log or the state cannot be set up, for example because the disk is full
    /// ([`ConsensusError::is_no_space`]). Retry once the cause is resolved. Entries applied before the
    /// failure stay applied.
    pub async fn start_group(
        &self,
        id: RaftGroupId,
        options: RaftLogOptions,
        initial: InitialState,
        applier: Box<dyn Applier>,
    ) -> Result<RaftGroup, ConsensusError> {
        let store = &self.parts.store;
        let log = match (store.group(id), &initial) {
            (Some(log), _) => log,
            (None, InitialState::New(_)) => store.create_group(id, options)?,
            (None, InitialState::Existing) => {
                store.create_group_as(id, options, self.incarnations.next(None)).await?
            }
        };
        log.install(applier)?;
        let quarantine = match log.quarantine() {
            Some(reason) => Some(reason.to_owned()),
            None => self.await_or_give_up_lost_batches(&log).await?,
        };
        let group = match quarantine {
            Some(reason) => self.quarantined(log, reason),
            None => {
                log.set_options(options);
                match self.run(log.clone(), initial).await {
                    Ok(group) => group,
                    // The core found the corruption while reading the log.
                    Err(error) if error.is_damage() => {
                        let reason = match error {
                            ConsensusError::Quarantined { reason } => reason,
                            other => other.to_string(),
                        };
                        tracing::error!(group = %id, reason, "the group's log is damaged; it is quarantined");
                        self.quarantined(log, reason)
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        self.groups.write().insert(id, group.clone());
        // Wake the group after the insert, because the driver drops groups that it cannot find.
        self.driver.wake(id);
        Ok(group)
    }

    /// Returns a boxed future, so that the openraft code is compiled only in this crate and not in every crate
    /// that awaits the future.
    fn run(
        &self,
        log: Arc<RaftLog>,
        initial: InitialState,
    ) -> BoxFuture<'_, Result<RaftGroup, ConsensusError>> {
        async move {
            let id = log.id();
            let parts = self.new_parts(id);
            let (apply_retry, reservations) = (parts.apply_retry.clone(), parts.reservations.clone());
            let applied_term = log.applied().0.map_or(Term::ZERO, |applied| applied.term);
            let (term_sender, applied_term) = watch::channel(applied_term);
            let clock = self.clock();
            let machine = StateMachine::new(log.clone(), clock, term_sender, apply_retry.clone(), reservations);
            let log_store = LogStore::new(
                log.clone(),
                parts.proposal_order.clone(),
                parts.activity.clone(),
                apply_retry.clone(),
            );
            // `Raft::new` completes once the core has applied all entries known to be committed.
            let raft = Raft::new(
                self.node().0,
                core_config(id)?,
                self.network(&log, &parts),
                log_store.clone(),
                machine,
            );
            let raft = with_random(self.parts.random.clone(), raft).await.map_err(|error| {
                match (log_store.damage(), apply_retry.failure()) {
                    (Some(damage), _) => ConsensusError::Quarantined { reason: damage.to_owned() },
                    (None, Some(failure)) => ConsensusError::Log(failure),
                    (None, None) => ConsensusError::Failed { reason: error.to_string() },
                }
            })?;
            apply_retry.started();
            let (status_sender, status) = watch::channel(RaftGroupStatus::default());
            let publisher = StatusPublisher {
                raft: raft.clone(),
                applied_term: applied_term.clone(),
                status: status_sender,
                id,
                failure: self.failure.clone(),
                apply_retry,
                driver: self.driver.clone(),
                changes: self.changes.clone(),
                elections: self.elections.clone(),
            };
            tokio::spawn(publisher.run());
            let group = self.handle(log, parts, Core { raft: Some(raft.clone()), status, applied_term });
            if let Err(error) = self.begin(&group, &raft, initial).await {
                stop(&group).await;
                return Err(error);
            }
            // Another task publishes the status. Wait for it, so that callers never see a group without
            // members.
            if raft.voter_ids().next().is_some() {
                let mut published = group.watch();
                let members = published.wait_for(|status| !status.voters.is_empty());
                // Ignore the result, because `StatusPublisher` reports if the core has shut down.
                let _ = tokio::time::timeout(STATUS_DEADLINE, members).await;
            }
            Ok(group)
        }
        .boxed()
    }

    fn new_parts(&self, id: RaftGroupId) -> GroupParts {
        GroupParts {
            apply_retry: Arc::new(ApplyRetry::new()),
            reservations: Arc::default(),
            acks: Arc::default(),
            activity: Arc::default(),
            lag: Arc::default(),
            status: Arc::default(),
            proposal_order: Arc::default(),
            rejoin_requests: Arc::new(RejoinRequests::new(id, self.driver.clone(), self.changes.clone())),
            purges: watch::Sender::new(None),
        }
    }

    fn network(&self, log: &Arc<RaftLog>, parts: &GroupParts) -> GroupNetwork {
        GroupNetwork {
            node: self.node(),
            group: log.id(),
            transport: self.parts.transport.clone(),
            acks: parts.acks.clone(),
            activity: parts.activity.clone(),
            campaign_pause: Arc::default(),
            lag: parts.lag.clone(),
            status: parts.status.clone(),
            liveness: self.liveness.clone(),
            purges: parts.purges.subscribe(),
            log: log.clone(),
            catch_up: self.catch_up.clone(),
            catch_up_memory: self.catch_up_memory.clone(),
            rejoin_requests: parts.rejoin_requests.clone(),
            driver: self.driver.clone(),
        }
    }

    fn handle(&self, log: Arc<RaftLog>, parts: GroupParts, core: Core) -> RaftGroup {
        let Core { raft, status, applied_term } = core;
        parts.status.get_or_init(|| status.clone());
        let GroupParts {
            apply_retry, reservations, acks, lag, proposal_order, rejoin_requests, purges, ..
        } = parts;
        let shared = Shared {
            identity: ReplicaIdentity::new(self.member().incarnation, self.incarnations.clone(), log.clone()),
            log,
            raft,
            status,
            apply_retry,
            reservations,
            acks,
            lag,
            proposal_order,
            node: self.node(),
            liveness: self.liveness.clone(),
            activity: parts.activity,
            driver: self.driver.clone(),
            heard_leader: Mutex::new(None),
            has_caught_up: AtomicBool::new(false),
            inbound: Arc::default(),
            fast_path: tokio::sync::Mutex::default(),
            history_copy: Arc::default(),
            is_transferring: watch::Sender::new(false),
            successor_due: Mutex::default(),
            membership_lock: Arc::default(),
            transport: self.parts.transport.clone(),
            first_candidate: OnceLock::new(),
            was_supported: AtomicBool::new(false),
            applied_term,
            purges,
            rejoin_requests,
        };
        RaftGroup { shared: Arc::new(shared) }
    }

    /// Creates the handle for a quarantined group, which has no core.
    fn quarantined(&self, log: Arc<RaftLog>, reason: String) -> RaftGroup {
        let (sender, status) =
            watch::channel(RaftGroupStatus { quarantined: Some(reason), ..RaftGroupStatus::default() });
        // The status never changes, but waiters must not see a closed channel, so leak the sender. This costs
        // one small allocation per corrupt group.
        std::mem::forget(sender);
        let (_, applied_term) = watch::channel(Term::ZERO);
        let parts = self.new_parts(log.id());
        self.handle(log, parts, Core { raft: None, status, applied_term })
    }

    /// Initializes a new group. In an existing group, starts an election if this replica is the only voter.
    async fn begin(
        &self,
        group: &RaftGroup,
        raft: &Raft<Types, StateMachine>,
        initial: InitialState,
    ) -> Result<(), ConsensusError> {
        let id = group.id();
        if raft.is_initialized().await.map_err(|fatal| fatal_error(&fatal))? {
            // A sole voter can campaign immediately. With several voters, the driver starts the elections.
            if raft.voter_ids().eq([self.node().0]) && group.is_listed() {
                // This replica may have lost entries, but no other replica has them either. Barring this
                // replica from voting would not bring the entries back.
                group.log().confirm_acked_entries();
                raft.trigger().elect(false).await.map_err(|fatal| fatal_error(&fatal))?;
            }
            return Ok(());
        }
        match initial {
            InitialState::New(voters) => {
                let info = |voter: &Member| (voter.node.0, MemberInfo::of_node(voter.incarnation));
                let members: BTreeMap<u64, MemberInfo> = voters.iter().map(info).gather();
                let initialized = raft.initialize(members).await;
                initialized.map_err(|error| ConsensusError::Failed { reason: error.to_string() })
            }
            InitialState::Existing => {
                tracing::info!(group = %id, "this node has no data of an existing Raft group, as on a new disk; its replica has no vote until a leader adds it");
                Ok(())
            }
        }
    }
}
