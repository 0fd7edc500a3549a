//! Implements openraft's network on top of a [`Transport`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use highwater_storage::{LogId, RaftLog};
use highwater_types::{NodeId, RaftGroupId, Term, mutant};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest as RaftVoteRequest, VoteResponse,
};
use openraft::{AnyError, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::catch_up_memory::CatchUpMemory;
use crate::catch_up_throttle::{CatchUpThrottle, LateStatus};
use crate::driver::{Driver, WriteActivity};
use crate::follower_acks::{Ack, FollowerAcks};
use crate::leader_lease::LEASE;
use crate::liveness::Liveness;
use crate::membership::MemberInfo;
use crate::message::{AppendReply, Member, PeerReply, PeerRequest, TransferLeader, VoteRequest};
use crate::openraft_adapter::commit_steps::CommitSteps;
use crate::openraft_adapter::convert;
use crate::openraft_adapter::replication_stream::{Appended, ReplicationStream};
use crate::openraft_adapter::type_config::Types;
use crate::rejoin_as_new_member::RejoinRequests;
use crate::replica_lag::ReplicaLag;
use crate::slow_majority::CampaignPause;
use crate::throttle::Throttle;
use crate::transport::{Transport, TransportError};

/// Timeout for a request that is answered after a sync: an append or a vote. The receiver's disk may be slow, and other
/// requests may be queued ahead of this one.
const SYNC_DEADLINE: Duration = Duration::from_secs(10);
/// Timeout for sending and installing a snapshot. The largest snapshot contains the metadata of a whole
/// cluster.
const SNAPSHOT_DEADLINE: Duration = Duration::from_secs(300);

/// The network of one group. Creates a [`Peer`] for every other member.
#[derive(Clone)]
pub(crate) struct GroupNetwork {
    pub(crate) node: NodeId,
    pub(crate) group: RaftGroupId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) acks: Arc<FollowerAcks>,
    pub(crate) lag: Arc<ReplicaLag>,
    pub(crate) status: LateStatus,
    pub(crate) liveness: Arc<Liveness>,
    /// Notified when the start of the log is purged.
    pub(crate) purges: watch::Receiver<Option<LogId>>,
    pub(crate) log: Arc<RaftLog>,
    /// Limits the bandwidth used for replication to lagging followers.
    pub(crate) catch_up: Arc<Throttle>,
    pub(crate) catch_up_memory: Arc<CatchUpMemory>,
    pub(crate) rejoin_requests: Arc<RejoinRequests>,
    /// Sends the commit index in a heartbeat if no request with entries carries it.
    pub(crate) driver: Arc<Driver>,
    pub(crate) activity: Arc<WriteActivity>,
    pub(crate) campaign_pause: Arc<CampaignPause>,
}

impl RaftNetworkFactory<Types> for GroupNetwork {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        self.peer(target, info, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        self.peer(target, info, true)
    }
}

impl GroupNetwork {
    /// Waits until the group's last handle is dropped, which owns the sender of `purges`. Cancel-safe.
    pub(super) async fn until_group_is_dropped(&self) {
        let mut purges = self.purges.clone();
        while purges.changed().await.is_ok() {}
    }

    fn peer(&self, target: u64, info: &MemberInfo, is_for_heartbeats: bool) -> Peer {
        let target = Member { node: NodeId(target), incarnation: info.incarnation() };
        if self.acks.meet(target) {
            self.lag.forget(target.node);
        }
        let replica =
            RemoteReplica { network: self.clone(), target, is_for_heartbeats, commit_steps: Mutex::default() };
        Peer { replica, throttle: CatchUpThrottle::default() }
    }
}

/// openraft's client for one other member.
pub(crate) struct Peer {
    replica: RemoteReplica,
    throttle: CatchUpThrottle,
}

/// A replica of the group on another node. Several requests to it can be in flight.
pub(super) struct RemoteReplica {
    pub(super) network: GroupNetwork,
    pub(super) target: Member,
    /// Whether openraft uses this peer only for heartbeats. Heartbeats are sent even while the node is
    /// unreachable.
    pub(super) is_for_heartbeats: bool,
    commit_steps: Mutex<CommitSteps>,
}

impl RemoteReplica {
    /// Sends a request to the follower. If the request is a heartbeat that contains nothing new, it is not
    /// sent. Instead, this method returns a successful response on the follower's behalf. A commit index is not
    /// new if an in-flight request already carries it.
    ///
    /// Such a response renews the leader's lease, so it needs a recent promise of the follower's node (R14).
    pub(super) async fn append_entries(
        &self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Appended {
        let mut request = convert::append(request)
            .map_err(|error| RPCError::Unreachable(Unreachable::new(&AnyError::new(&error))))?;
        let is_heartbeat = request.entries.is_empty();
        if let Some(committed) = request.committed.as_mut().filter(|_| !is_heartbeat) {
            let bytes = request.entries.iter().map(|entry| entry.payload.size_bytes()).sum();
            *committed = self.commit_steps.lock().next(*committed, bytes, self.network.activity.is_busy());
        }
        // Look up the current period of support before sending the request. The acknowledgement counts only if
        // the follower's node has supported this node without interruption since this point.
        let run = self.network.liveness.support_from(self.target.node, Duration::ZERO);
        let previous = request.previous;
        let last = request.entries.last().map(|entry| entry.id).or(previous);
        let mut ack = Ack { vote: request.vote, stored: last, committed: request.committed, run };
        let wanted =
            || Ack { committed: ack.committed.filter(|_| !self.network.activity.is_renewing_lease()), ..ack };
        if is_heartbeat && self.is_acknowledged(wanted()) {
            return Ok(Ok(last.map(convert::raft_log_id)));
        }
        let _in_flight =
            (!is_heartbeat).then(|| self.network.acks.send_commit(self.target.node, request.committed));
        let deadline = if is_heartbeat { self.prompt_deadline(&option) } else { self.sync_deadline() };
        let called = self.call(RPCTypes::AppendEntries, PeerRequest::AppendEntries(request), deadline).await;
        self.check_still_leads(ack.vote.term)?;
        let reply = match called.inspect_err(|error| self.note_failure(is_heartbeat, error)) {
            Ok(PeerReply::AppendEntries(reply)) => reply,
            Err(_) if mutant!(AckBeforeMajority) => AppendReply::Stored,
            Err(error) => return Err(error),
            Ok(_) => return Err(self.mismatch()),
        };
        let result = convert::raft_append_result(reply, previous, last).ok_or_else(|| self.mismatch())?;
        match reply {
            AppendReply::Stored => {}
            AppendReply::StoredUpTo(upto) => ack.stored = upto,
            AppendReply::Conflict => (ack.stored, ack.committed) = (None, None),
            AppendReply::HigherVote(_) => {
                self.network.acks.forget(self.target.node);
                return Ok(result);
            }
        }
        self.network.activity.flush.release(ack.stored);
        self.network.acks.record(self.target, ack);
        Ok(result)
    }

    async fn call(
        &self,
        action: RPCTypes,
        request: PeerRequest,
        deadline: Duration,
    ) -> Result<PeerReply, RPCError<Types>> {
        if self.must_keep_silent() {
            let reason = format!("this node cannot lead node {} now", self.target.node);
            return Err(RPCError::Unreachable(Unreachable::new(&AnyError::error(reason))));
        }
        let pending = match &request {
            PeerRequest::AppendEntries(append) if !append.entries.is_empty() => {
                self.network.liveness.judge.read().begin_append(self.target.node)
            }
            _ => None,
        };
        let called = self.network.transport.call(self.target, self.network.group, request, deadline).await;
        if let (Some(pending), Ok(_) | Err(TransportError::Refused { .. })) = (pending, &called) {
            pending.answered();
        }
        if let Ok(PeerReply::Identity(identity)) = &called {
            self.network.rejoin_requests.add_identity(self.target.node, *identity);
            let reason = format!("the replica on node {} has another incarnation", self.target.node);
            return Err(RPCError::Unreachable(Unreachable::new(&AnyError::error(reason))));
        }
        called.map_err(|error| match error {
            TransportError::Unreachable { .. } | TransportError::Refused { .. } => {
                RPCError::Unreachable(Unreachable::new(&AnyError::new(&error)))
            }
            TransportError::Timeout { .. } => RPCError::Timeout(Timeout {
                action,
                id: self.network.node.0,
                target: self.target.node.0,
                timeout: deadline,
            }),
            TransportError::Broken { .. } => RPCError::Network(NetworkError::new(&AnyError::new(&error))),
        })
    }

    /// Each request that arrives renews a lease or begins a term. From a node that cannot serve the group, it would
    /// only keep the others from electing one that can (R25).
    fn must_keep_silent(&self) -> bool {
        let (network, target) = (&self.network, self.target.node);
        let judge = network.liveness.judge.read();
        let (is_unreached, gives_way) =
            (judge.is_unreached(target), judge.gives_way(|| Some(network.status.get()?.borrow().clone())));
        drop(judge);
        // A follower elects nobody else while it supports this leader, so the leader must go on serving it.
        let is_followed = || {
            let support = network.log.vote().zip(network.liveness.support_from(target, Duration::ZERO));
            support.is_some_and(|(vote, run)| network.acks.supports(target, vote, run))
        };
        is_unreached || (gives_way && !is_followed())
    }

    /// Returns an error if this node has entered a later term since it sent a request.
    ///
    /// openraft lets the requests of a closed stream run to their end. A late reply must not replace what the follower
    /// has acknowledged in the later term.
    fn check_still_leads(&self, term: Term) -> Result<(), RPCError<Types>> {
        if self.network.log.vote().is_none_or(|vote| vote.term <= term) {
            return Ok(());
        }
        Err(RPCError::Network(NetworkError::new(&AnyError::error(format!("term {term} is over")))))
    }

    /// Records that a request failed, and wakes the group so that the leader sends another one. The group may
    /// already be parked if a newer request has succeeded.
    fn note_failure(&self, is_heartbeat: bool, error: &RPCError<Types>) {
        let (acks, node) = (&self.network.acks, self.target.node);
        // A heartbeat waits behind the sync of an append, whose own outcome says whether the follower works.
        let has_waited =
            is_heartbeat && matches!(error, RPCError::Timeout(_)) && acks.has_append_in_flight(node);
        if !has_waited {
            acks.failed(node);
        }
        self.network.driver.wake(self.network.group);
    }

    /// Returns true if a request for `wanted` can be skipped. The member must already have acknowledged
    /// everything in it, and the promise made by the member's node must outlast a new lease, less the time
    /// on the link. Always `false` for the metadata group, whose followers have their own
    /// timers and need real heartbeats.
    pub(super) fn is_acknowledged(&self, wanted: Ack) -> bool {
        // Over a long link, no promise arrives that young. A lease that outlasts it only lets the core take proposals,
        // because the promise itself decides whether the leader serves.
        let remaining = LEASE.saturating_sub(self.network.liveness.travel_time(self.target.node));
        let lasts = self.network.group != RaftGroupId::Metadata
            && self.network.liveness.support_from(self.target.node, remaining) == wanted.run;
        lasts && self.network.acks.will_cover(self.target.node, wanted)
    }

    /// The first append of a term needs a sync for the vote and one for the entries, and each may wait for another.
    fn sync_deadline(&self) -> Duration {
        SYNC_DEADLINE + 2 * self.network.liveness.delay_of(self.target.node).unwrap_or_default()
    }

    /// Returns the timeout for a request that needs no sync.
    fn prompt_deadline(&self, option: &RPCOption) -> Duration {
        option.soft_ttl() + self.network.liveness.travel_time(self.target.node)
    }

    fn mismatch(&self) -> RPCError<Types> {
        let reason = format!("the answer of node {} does not match the request", self.target.node);
        RPCError::Unreachable(Unreachable::new(&AnyError::error(reason)))
    }

    async fn ask_for_vote(
        &self,
        request: RaftVoteRequest<Types>,
        kind: fn(VoteRequest) -> PeerRequest,
        deadline: Duration,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = kind(convert::vote_request(&request));
        match self.call(RPCTypes::Vote, request, deadline).await? {
            PeerReply::Vote(reply) => Ok(convert::raft_vote_reply(reply)),
            _ => Err(self.mismatch()),
        }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(&mut self, request: AppendEntriesRequest<Types>, option: RPCOption) -> Appended {
        self.replica.append_entries(request, option).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Appended>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let replication = ReplicationStream::new(&self.replica, &mut self.throttle, input, option);
        let responses = stream::unfold(Box::new(replication), |mut replication| async move {
            Some((replication.next().await?, replication))
        });
        Box::pin(async move { Ok(Box::pin(responses) as BoxStream<'s, Appended>) })
    }

    async fn vote(
        &mut self,
        request: RaftVoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.replica.ask_for_vote(request, PeerRequest::Vote, self.replica.sync_deadline()).await
    }

    async fn pre_vote(
        &mut self,
        request: RaftVoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        // Both the driver and openraft's own timer begin each campaign here.
        if self.replica.network.pauses_campaign(option.hard_ttl()) {
            return Err(RPCError::Unreachable(Unreachable::new(&AnyError::error(
                "slow voters need more time",
            ))));
        }
        self.replica.ask_for_vote(request, PeerRequest::PreVote, self.replica.prompt_deadline(&option)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Bytes>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let request = PeerRequest::Snapshot(convert::snapshot_transfer(&vote, snapshot));
        let reply = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            reply = self.replica.call(RPCTypes::InstallSnapshot, request, SNAPSHOT_DEADLINE) => reply?,
        };
        match reply {
            PeerReply::Snapshot(vote) => Ok(SnapshotResponse::new(convert::raft_vote(vote))),
            _ => Err(self.replica.mismatch().into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let message = TransferLeader {
            vote: convert::vote(request.from_leader()),
            to: NodeId(*request.to_node_id()),
            last: request.last_log_id().map(convert::log_id),
        };
        // openraft itself starts a leadership transfer only if this leader is no longer a voter. The leader
        // then accepts no proposals for the rest of its term.
        self.replica.network.acks.begin_transfer(message.vote);
        match self
            .replica
            .call(
                RPCTypes::TransferLeader,
                PeerRequest::TransferLeader(message),
                self.replica.prompt_deadline(&option),
            )
            .await?
        {
            PeerReply::TransferLeader(true) => Ok(Ok(())),
            PeerReply::TransferLeader(false) => Ok(Err(openraft::raft::TransferLeaderError::LogNotFlushed {
                expected: request.last_log_id().copied(),
                actual: None,
            })),
            _ => Err(self.replica.mismatch()),
        }
    }
}
