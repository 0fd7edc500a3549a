//! Interface through which the rest of the node uses a shard of the cluster's consumer groups.

use std::sync::Arc;

use highwater_consumer_groups::classic::{
    ClassicHeartbeat, ClassicJoin, ClassicJoinAnswer, ClassicLeave, ClassicSync, SyncAnswer,
};
use highwater_consumer_groups::{
    CommitRequest, Coordinator, Decision, GroupName, GroupsConfig, GroupsError, GroupsState, HeartbeatRequest,
    JoinRequest, LeaveRequest, MemberAnswer, MemberId, Now, TopicCatalog, Wake,
};
use highwater_transactions::StagedOffsets;
use highwater_types::{Clock, Offset, PartitionId};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::applier::AppliedGroups;
use crate::error::CoordinatorError;
use crate::heartbeat_wakeups::{HeartbeatWakeup, Wakeups};
use crate::leader_task::LeaderTask;
use crate::replica::Replica;
use crate::request_queue::{DecisionContext, Job, QUEUE_MAX, job};
use crate::topics::Topics;
use crate::transactions::MarkerSink;

/// Dependencies of a shard.
pub struct ShardParts<R> {
    /// This node's replica of the shard.
    pub replica: Arc<R>,
    /// State of the groups, reflecting all entries that this replica has applied so far.
    pub applied: AppliedGroups,
    /// The cluster's topics.
    pub topics: Arc<dyn Topics>,
    /// Wall clock, for offset retention.
    pub clock: Arc<dyn Clock>,
    /// Operator settings.
    pub config: GroupsConfig,
    /// Takes the outcomes of transactions to their participants.
    pub markers: MarkerSink,
    /// Token whose cancellation stops the shard.
    pub stopping: CancellationToken,
}

/// A shard of the cluster's consumer groups. The leader processes requests. Any other node rejects them and
/// returns the leader's id. Clones refer to the same shard.
pub struct Shard<R> {
    replica: Arc<R>,
    jobs: mpsc::Sender<Job>,
    wakes: Arc<Wakeups>,
}

impl<R> Clone for Shard<R> {
    fn clone(&self) -> Self {
        Self { replica: Arc::clone(&self.replica), jobs: self.jobs.clone(), wakes: Arc::clone(&self.wakes) }
    }
}

impl<R: Replica> Shard<R> {
    /// Starts the task that processes requests while this node is the leader. The task runs until it is
    /// cancelled or the Raft group stops.
    pub fn start(parts: ShardParts<R>) -> Self {
        let (sender, jobs) = mpsc::channel(QUEUE_MAX);
        let wakes = Arc::<Wakeups>::default();
        let shard = Self { replica: Arc::clone(&parts.replica), jobs: sender, wakes: Arc::clone(&wakes) };
        let stopping = parts.stopping.clone();
        let leader = LeaderTask::new(parts, jobs, wakes);
        tokio::spawn(async move { stopping.run_until_cancelled(leader.run()).await });
        shard
    }

    /// Adds a member to a group. Members retry this request if they get no response.
    ///
    /// Like every request to a shard, this one is durable on a majority on return, and can safely be retried.
    /// If the future is dropped, the request may or may not take effect.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn join(&self, request: JoinRequest) -> Result<MemberAnswer, CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.join(now, topics, &request)).await
    }

    /// Handles a member's heartbeat.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn heartbeat(&self, request: HeartbeatRequest) -> Result<MemberAnswer, CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.heartbeat(now, topics, &request)).await
    }

    /// Handles the permanent or temporary departure of a member.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn leave(&self, request: LeaveRequest) -> Result<(), CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.leave(now, topics, &request)).await
    }

    /// Handles a request to join a classic group. Returns [`ClassicJoinAnswer::Pending`] if other members still
    /// have to join.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn join_classic(&self, request: ClassicJoin) -> Result<ClassicJoinAnswer, CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.join_classic(now, topics, &request)).await
    }

    /// Handles a classic group member's request for its assignment. Returns [`SyncAnswer::Pending`] if the
    /// group's leader has not sent the assignments yet.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn sync_classic(&self, request: ClassicSync) -> Result<SyncAnswer, CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.sync_classic(now, topics, &request)).await
    }

    /// Handles a heartbeat from a member of a classic group.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn heartbeat_classic(&self, request: ClassicHeartbeat) -> Result<(), CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.heartbeat_classic(now, topics, &request)).await
    }

    /// Removes members from a classic group. Returns one result per member, in order.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn leave_classic(
        &self,
        request: ClassicLeave,
    ) -> Result<Vec<Result<(), GroupsError>>, CoordinatorError> {
        self.submit(move |coordinator, now, topics| coordinator.leave_classic(now, topics, &request)).await
    }

    /// Commits offsets. Returns one result per offset, in order.
    ///
    /// # Errors
    /// See [`CoordinatorError`]. On error, either no offset was committed or the outcome is unknown.
    pub async fn commit(
        &self,
        request: CommitRequest,
    ) -> Result<Vec<Result<(), GroupsError>>, CoordinatorError> {
        self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let decision = coordinator.commit(now, topics, &request);
            // Where the last commit wins, a marker that is still on its way must not undo this one.
            for commit in accepted(&request.offsets, &decision).filter(|commit| commit.may_rewind) {
                transactions.supersede_offsets(request.group.as_str(), commit.partition);
            }
            decision
        })
        .await
    }

    /// Sets committed offsets. Allowed only while the group has no members. Returns one result per offset, in
    /// order.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn reset_offsets(
        &self,
        group: GroupName,
        offsets: Vec<(PartitionId, Offset)>,
    ) -> Result<Vec<Result<(), GroupsError>>, CoordinatorError> {
        self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let decision = coordinator.reset_offsets(now, topics, &group, &offsets);
            for (partition, _) in accepted(&offsets, &decision) {
                transactions.supersede_offsets(group.as_str(), *partition);
            }
            decision
        })
        .await
    }

    /// Deletes committed offsets. Returns one result per partition, in order.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn delete_offsets(
        &self,
        group: GroupName,
        partitions: Vec<PartitionId>,
    ) -> Result<Vec<Result<(), GroupsError>>, CoordinatorError> {
        self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let decision = coordinator.delete_offsets(now, topics, &group, &partitions);
            for partition in accepted(&partitions, &decision) {
                transactions.supersede_offsets(group.as_str(), *partition);
            }
            decision
        })
        .await
    }

    /// Deletes a group and its offsets. Allowed only while the group has no members.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn delete_group(&self, group: GroupName) -> Result<(), CoordinatorError> {
        self.decide(move |DecisionContext { coordinator, transactions, now, topics }| {
            let decision = coordinator.delete_group(now, topics, &group);
            if decision.answer.is_ok() {
                transactions.supersede_group(group.as_str());
            }
            decision
        })
        .await
    }

    /// Reads the durable state of the groups. It reflects all requests that were answered before this call.
    ///
    /// # Errors
    /// See [`CoordinatorError`]. A failed read has no side effects.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&GroupsState) -> Result<T, GroupsError> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.read_coordinator(move |coordinator| read(coordinator.state())).await
    }

    /// Like [`Shard::read`], but also provides the state that is not replicated, such as whether the members of
    /// a classic group are currently rejoining.
    ///
    /// # Errors
    /// See [`CoordinatorError`]. A failed read has no side effects.
    pub async fn read_coordinator<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Coordinator) -> Result<T, GroupsError> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.submit(move |coordinator, _, _| Decision::without_records(read(coordinator))).await
    }

    /// Like [`Shard::read`], but also provides the offsets of unfinished transactions.
    ///
    /// # Errors
    /// See [`CoordinatorError`]. A failed read has no side effects.
    pub async fn read_offsets<T: Send + 'static>(
        &self,
        read: impl FnOnce(&GroupsState, &StagedOffsets) -> T + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.decide(|context| {
            Decision::without_records(Ok(read(
                context.coordinator.state(),
                context.transactions.staged_offsets(),
            )))
        })
        .await
    }

    /// Registers a task to be woken when there is an update for this member.
    pub fn wait_for(&self, group: GroupName, member: MemberId) -> HeartbeatWakeup {
        self.wakes.wait_for(Wake { group, member })
    }

    /// Lets the coordinator make any decision, and returns the answer once the decision is durable on a majority.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn submit<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&mut Coordinator, Now, &dyn TopicCatalog) -> Decision<T> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.decide(|context| decide(context.coordinator, context.now, context.topics)).await
    }

    pub(crate) async fn decide<T: Send + 'static>(
        &self,
        decide: impl FnOnce(DecisionContext<'_>) -> Decision<T> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        let status = self.replica.status();
        if !status.is_leader {
            return Err(CoordinatorError::NotLeader { leader: status.leader });
        }
        let (answers, answer) = oneshot::channel();
        self.jobs.try_send(job(decide, answers)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => CoordinatorError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => CoordinatorError::NotLeader { leader: None },
        })?;
        let stopped = || CoordinatorError::OutcomeUnknown { reason: "the node is being stopped".to_owned() };
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }
}

/// Returns the items of a request whose result is `Ok`.
fn accepted<'a, T>(
    items: &'a [T],
    decision: &'a Decision<Vec<Result<(), GroupsError>>>,
) -> impl Iterator<Item = &'a T> {
    items
        .iter()
        .zip(decision.answer.iter().flatten())
        .filter(|(_, result)| result.is_ok())
        .map(|(item, _)| item)
}
