//! Share groups coordinated by this node: consumers receive individual records and acknowledge each one.

use std::ops::Range;
use std::time::Duration;

use highwater_consensus::RaftGroup;
use highwater_consumer_groups::share::{
    CheckedOffsets, LeaseGrant, LeaseId, LeaseUpdate, PartitionLog, ShareBacklog, ShareCopies, ShareDelivery,
    ShareDescription, ShareJoin, ShareRank, ShareSettle, ShareTake, ShareWithdraw, Stranded, Unfinished,
    Withdrawn,
};
use highwater_consumer_groups::{Coordinator, Decision, GroupName, GroupsError, MemberId, Now, TopicCatalog};
use highwater_group_coordinator::{CoordinatorError, HeartbeatWakeup, Shard};
use highwater_node_runtime::error::BrokerError;
use highwater_types::{LeaderEpoch, NodeId, Offset, PartitionId};
use tokio::time::{Instant, sleep};

use super::ConsumerGroups;
use super::coordinator::no_coordinator;
use super::shard_of_group::{shard_of, shards_of};

/// All functions return `NOT_LEADER`, with a leader hint, if another node coordinates the group.
/// [`ConsumerGroups::ensure_shards`] must be called first.
impl ConsumerGroups {
    /// Adds a consumer to a share group, and returns its first records.
    ///
    /// # Errors
    /// Returns the reason why the group rejects the consumer.
    pub async fn join_share(&self, request: ShareJoin) -> Result<Vec<ShareDelivery>, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        if request.logs.iter().any(|log| self.cluster.image().topic(log.partition.topic).is_none()) {
            self.cluster.refresh().await?;
        }
        self.decide(&shard, move |coordinator, now, topics| coordinator.join_share(now, topics, &request)).await
    }

    /// Returns the next records for a consumer on the node `caller`. If there are none, waits for up to `wait_max`.
    /// The wait counts as heartbeats for as long as that node is reachable. Cancel-safe: if the consumer repeats the
    /// request, it receives the same records.
    ///
    /// # Errors
    /// Returns `UNKNOWN_MEMBER` if the consumer has to rejoin.
    pub async fn take(
        &self,
        request: ShareTake,
        wait_max: Duration,
        caller: Option<NodeId>,
    ) -> Result<Vec<ShareDelivery>, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        let woken = shard.wait_for(request.group.clone(), request.consumer.clone());
        let process = || self.cluster.process_epoch(caller?);
        let (first_process, mut deadline) = (process(), Instant::now() + wait_max);
        loop {
            let request = request.clone();
            let taken = self
                .decide(&shard, move |coordinator, now, topics| coordinator.take(now, topics, &request))
                .await?;
            let left = deadline.saturating_duration_since(Instant::now());
            if !taken.is_empty() || left.is_zero() {
                return Ok(taken);
            }
            let pause = left.min(self.config.heartbeat_interval);
            tokio::select! {
                () = woken.woken() => deadline = Instant::now(),
                () = sleep(pause) => {
                    if pause == left || first_process.is_none() || process() != first_process {
                        return Ok(taken);
                    }
                }
                () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
            }
        }
    }

    /// Stores the outcomes that a consumer reports. An outcome says whether a record was processed or must be
    /// delivered again. On return, the outcomes are durable on a majority.
    ///
    /// # Errors
    /// After an error, the outcomes may or may not have been stored. The request is safe to retry.
    pub async fn settle(&self, request: ShareSettle) -> Result<(), BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.settle(now, topics, &request)).await
    }

    /// Stores the outcomes that a consumer reports, like [`ConsumerGroups::settle`], and returns its next records.
    ///
    /// # Errors
    /// Returns `UNKNOWN_MEMBER` if the consumer has to rejoin. In this case, no outcome was stored.
    pub async fn settle_and_take(
        &self,
        settle: ShareSettle,
        take: ShareTake,
    ) -> Result<Vec<ShareDelivery>, BrokerError> {
        let shard = self.share_shard(&take.group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.settle_and_take(now, topics, &settle, &take)
        })
        .await
    }

    /// Removes a consumer. The records that it still holds are delivered to other consumers. `received` is the number of the
    /// last delivery that it has received, if known. The next delivery of later ones does not count as a redelivery.
    ///
    /// # Errors
    /// If this returns an error, the consumer might remain in the group until its session expires.
    pub async fn leave_share(
        &self,
        group: GroupName,
        consumer: MemberId,
        received: Option<u64>,
    ) -> Result<(), BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.leave_share(now, topics, &group, &consumer, received)
        })
        .await
    }

    /// See [`Coordinator::grant_leases`].
    ///
    /// # Errors
    /// After an error, the records may or may not be leased. The request is safe to retry.
    pub async fn grant_leases(&self, request: LeaseGrant) -> Result<Vec<Offset>, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.grant_leases(now, topics, &request))
            .await
    }

    /// Extends or ends leases durably. Returns those that had ended before.
    ///
    /// # Errors
    /// After an error, the leases may or may not have changed. The request is safe to retry.
    pub async fn update_leases(&self, request: LeaseUpdate) -> Result<Vec<(Offset, LeaseId)>, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.update_leases(now, topics, &request))
            .await
    }

    /// Discards all records that no consumer holds, and returns their number.
    ///
    /// # Errors
    /// If this returns an error, the records may or may not have been discarded. The request is safe to retry.
    pub async fn purge(&self, group: GroupName, logs: Vec<PartitionLog>) -> Result<u64, BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.purge(now, topics, &group, &logs)).await
    }

    /// Returns the shards whose groups this node coordinates at the moment.
    pub fn coordinated_shards(&self) -> Vec<PartitionId> {
        let is_led =
            |shard: &PartitionId| self.replicas.group(*shard).is_some_and(|replica| replica.status().is_leader);
        shards_of(&self.cluster.image()).filter(is_led).collect()
    }

    /// Returns the shard of a group, or `None` if the cluster has no shards yet.
    pub fn shard_of(&self, group: &GroupName) -> Option<PartitionId> {
        shard_of(&self.cluster.image(), group)
    }

    /// Withdraws records from a queue that this node coordinates, before any consumer receives them.
    ///
    /// # Errors
    /// If this returns an error, the records may or may not have been withdrawn. The request is safe to retry.
    pub async fn withdraw(&self, request: ShareWithdraw) -> Result<Withdrawn, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.withdraw(now, topics, &request)).await
    }

    /// See [`Coordinator::next_stranded`].
    ///
    /// # Errors
    /// Returns an error if another node coordinates the queue. The next call must then start over.
    pub async fn next_stranded(
        &self,
        group: GroupName,
        partition: PartitionId,
        starts_over: bool,
    ) -> Result<Stranded, BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.next_stranded(now, topics, &group, partition, starts_over)
        })
        .await
    }

    /// Finishes offsets without a message in a queue that this node coordinates. Returns the offset to check next.
    ///
    /// # Errors
    /// Returns an error if another node coordinates the queue, or if its log has a new leader.
    pub async fn finish_gaps(
        &self,
        group: GroupName,
        log: PartitionLog,
        checked: CheckedOffsets,
    ) -> Result<Option<Offset>, BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.finish_gaps(now, topics, &group, log, &checked)
        })
        .await
    }

    /// Sets the priorities of new records in a queue that this node coordinates, so that they can be delivered. Returns
    /// the offset of the next record whose priority is needed.
    ///
    /// # Errors
    /// Returns an error if another node coordinates the queue. The request is safe to retry.
    pub async fn rank(&self, request: ShareRank) -> Result<Option<Offset>, BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.rank(now, topics, &request)).await
    }

    /// Returns the unfinished records of a share group within a range, and where their copies are. The other records in
    /// the range are finished, durably.
    ///
    /// # Errors
    /// Returns an error if the group currently has no coordinator.
    pub async fn unfinished(
        &self,
        group: GroupName,
        partition: PartitionId,
        offsets: Range<Offset>,
    ) -> Result<Unfinished, BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.unfinished(now, topics, &group, partition, offsets)
        })
        .await
    }

    /// Stores where the copies of unfinished records are. On return, the originals can be deleted from the log.
    ///
    /// # Errors
    /// After an error, the originals are still needed. The request is safe to retry.
    pub async fn store_copies(&self, request: ShareCopies) -> Result<(), BrokerError> {
        let shard = self.share_shard(&request.group).await?;
        self.decide(&shard, move |coordinator, now, topics| coordinator.store_copies(now, topics, &request))
            .await
    }

    /// Registers a task that maintains a queue which this node coordinates: the upkeep, which is woken when records have
    /// been withdrawn or begin to wait for a consumer, the reader of keys, or the task for stranded dead letters.
    ///
    /// # Errors
    /// Returns an error if another node coordinates the queue.
    pub async fn wait_for_upkeep(
        &self,
        group: &GroupName,
        task: MemberId,
    ) -> Result<HeartbeatWakeup, BrokerError> {
        Ok(self.share_shard(group).await?.wait_for(group.clone(), task))
    }

    /// Counts the records and consumers of a share group. If one of its members asks for this, that member is not woken.
    ///
    /// # Errors
    /// Returns an error if the group currently has no coordinator.
    pub async fn backlog(
        &self,
        group: GroupName,
        logs: Vec<PartitionLog>,
        asker: Option<MemberId>,
    ) -> Result<ShareBacklog, BrokerError> {
        let shard = self.share_shard(&group).await?;
        self.decide(&shard, move |coordinator, now, topics| {
            coordinator.backlog(now, topics, &group, &logs, asker.as_ref())
        })
        .await
    }

    /// Describes the consumers of a share group, and its records in one partition.
    ///
    /// # Errors
    /// Returns an error if the group currently has no coordinator.
    pub async fn describe_shared_log(
        &self,
        group: GroupName,
        log: PartitionLog,
    ) -> Result<ShareDescription, BrokerError> {
        let shard = self.share_shard(&group).await?;
        let described =
            shard.read_coordinator(move |coordinator| Ok(coordinator.describe_share(&group, &log))).await;
        described.map_err(|error| self.explain(error))
    }

    /// See [`Coordinator::waiting_records`].
    ///
    /// # Errors
    /// Returns an error if another node coordinates the queue.
    pub async fn waiting_records(
        &self,
        group: GroupName,
        partition: PartitionId,
    ) -> Result<Vec<Range<Offset>>, BrokerError> {
        let shard = self.share_shard(&group).await?;
        let waiting =
            shard.read_coordinator(move |coordinator| Ok(coordinator.waiting_records(&group, partition))).await;
        waiting.map_err(|error| self.explain(error))
    }

    /// Delivers new records to the group's consumers. Call this after appending records to one of the group's
    /// partitions.
    ///
    /// If the log has a new leader, it may have lost records that the group knows. The result is then an earlier leader
    /// epoch, and the coordinator ignores the log until `ended` contains this epoch, with the end of its records in
    /// the log (exclusive).
    ///
    /// # Errors
    /// Returns an error if the group currently has no coordinator. The call is safe to retry.
    pub async fn log_grew(
        &self,
        group: GroupName,
        log: PartitionLog,
        ended: Option<(LeaderEpoch, Offset)>,
    ) -> Result<Option<LeaderEpoch>, BrokerError> {
        let shard = self.share_shard(&group).await?;
        if let Some((epoch, end)) = ended {
            let group = group.clone();
            self.decide(&shard, move |coordinator, now, topics| {
                coordinator.end_epoch(now, topics, &group, &log, epoch, end)
            })
            .await?;
        }
        let grown =
            shard.submit(move |coordinator, now, topics| coordinator.logs_grew(now, topics, &group, &[log]));
        match grown.await {
            Err(CoordinatorError::Refused(GroupsError::NewLeaderEpoch { known, .. })) => Ok(Some(known)),
            grown => grown.map(|()| None).map_err(|error| self.explain(error)),
        }
    }

    /// Returns the answer of a shard's coordinator once its decision is durable on a majority.
    pub(super) async fn decide<T: Send + 'static>(
        &self,
        shard: &Shard<RaftGroup>,
        decide: impl FnOnce(&mut Coordinator, Now, &dyn TopicCatalog) -> Decision<T> + Send + 'static,
    ) -> Result<T, BrokerError> {
        shard.submit(decide).await.map_err(|error| self.explain(error))
    }

    pub(super) async fn share_shard(&self, group: &GroupName) -> Result<Shard<RaftGroup>, BrokerError> {
        self.shard(group).await?.ok_or_else(|| no_coordinator(group))
    }
}
