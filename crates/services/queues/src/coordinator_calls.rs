//! Sends calls to share group coordinators. If another node coordinates the group, the call is sent to that
//! node.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, BrokerError, LeaderHint};
use highwater_consumer_groups::share::{
    LeaseGrant, LeaseId, LeaseUpdate, PartitionLog, ShareBacklog, ShareCopies, ShareDelivery, ShareDescription,
    ShareJoin, ShareSettle, ShareTake, Unfinished,
};
use highwater_consumer_groups::{GroupName, MemberId};
use highwater_gateway::forward::Forwarding;
use highwater_gateway::leader_calls::{Effect, LeaderCalls, Place};
use highwater_proto::UnaryCall;
use highwater_proto::internal::v1;
use highwater_types::limits::ELECTION_PATIENCE_LONG;
use highwater_types::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionId, TopicName};

use crate::QueueTopic;
use crate::coordinator_service::{leases, share_groups as messages};
use crate::leader_calls::{Extent, end_of_epoch, find_extent};
use crate::ordered::is_ordered_for;

/// Another node, which coordinates a group.
struct Coordinator {
    node: LeaderHint,
    group: GroupName,
}

/// Sends calls to share group coordinators. Clones share the connections.
#[derive(Clone)]
pub(crate) struct CoordinatorCalls {
    pub(crate) broker: Arc<Broker>,
    pub(crate) forwarding: Forwarding,
}

impl CoordinatorCalls {
    pub(crate) fn new(broker: Arc<Broker>, forwarding: Forwarding) -> Self {
        Self { broker, forwarding }
    }

    /// Makes a request that contains the start and end of logs. If one of them has a new leader, it may have lost
    /// records that the group knows. The coordinator then refuses the request, and gets what it needs to find out.
    pub(crate) async fn with_logs<T, F>(
        &self,
        group: &GroupName,
        logs: &[PartitionLog],
        mut request: impl FnMut() -> F,
    ) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        match request().await {
            Err(error) if error.code == ErrorCode::UnknownLeaderEpoch => {}
            outcome => return outcome,
        }
        for log in logs {
            self.log_of_group_grew(group, *log).await?;
        }
        request().await
    }

    /// Adds a consumer to a group, and returns its first records. This is a use of the group's queue.
    pub(crate) async fn join(&self, request: ShareJoin) -> Result<Vec<ShareDelivery>, BrokerError> {
        let (group, logs) = (request.group.clone(), request.logs.clone());
        let deliveries = self.with_logs(&group, &logs, move || self.send_join(request.clone())).await?;
        for log in &logs {
            self.broker.queues().cancel_deletion(log.partition.topic).await?;
        }
        Ok(deliveries)
    }

    async fn send_join(&self, request: ShareJoin) -> Result<Vec<ShareDelivery>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&request.group).await? else {
            return self.join_here(request).await;
        };
        let partition = request.logs.first().map(|log| log.partition);
        let is_ordered = self.joins_ordered(&request);
        let joined = self.call(&coordinator, Duration::ZERO, messages::write_join(request, is_ordered)).await?;
        Ok(messages::read_deliveries(partition, joined))
    }

    /// Returns whether this node knows the group as that of an ordered queue.
    pub(crate) fn joins_ordered(&self, request: &ShareJoin) -> bool {
        request.logs.iter().any(|log| is_ordered_for(&self.broker, log.partition.topic, &request.group))
    }

    /// Adds a consumer to a group that this node coordinates.
    pub(crate) async fn join_here(&self, request: ShareJoin) -> Result<Vec<ShareDelivery>, BrokerError> {
        // A new consumer must not get messages above the queue's limit. One that holds messages must claim them quickly.
        if let Some(log) = request.logs.first()
            && request.held.is_empty()
            && let Some(found) = self.broker.queues().queue_of_topic(log.partition.topic)
            && found.queue.properties.options.messages_max.is_some()
        {
            self.finish_gaps(&request.group, *log).await;
        }
        self.broker.groups().join_share(request).await
    }

    /// Returns the next records for a consumer. Waits up to `wait_max` while there are none.
    pub(crate) async fn take(
        &self,
        partition: PartitionId,
        request: ShareTake,
        wait_max: Duration,
    ) -> Result<Vec<ShareDelivery>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&request.group).await? else {
            return self.broker.groups().take(request, wait_max, Some(self.broker.cluster().node())).await;
        };
        let taken = self.call(&coordinator, wait_max, messages::write_take(request, wait_max)).await?;
        Ok(messages::read_deliveries(Some(partition), taken))
    }

    /// Reports what a consumer has done with its records. All of them must be from `partition`.
    pub(crate) async fn settle(&self, partition: PartitionId, settle: ShareSettle) -> Result<(), BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&settle.group).await? else {
            return self.broker.groups().settle(settle).await;
        };
        let request = messages::write_settle(partition, &settle);
        self.call(&coordinator, Duration::ZERO, request).await.map(drop)
    }

    /// Reports what a consumer has done with its records, and returns its next records.
    pub(crate) async fn settle_and_take(
        &self,
        partition: PartitionId,
        settle: ShareSettle,
        take: ShareTake,
    ) -> Result<Vec<ShareDelivery>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&take.group).await? else {
            return self.broker.groups().settle_and_take(settle, take).await;
        };
        let mut request = messages::write_settle(partition, &settle);
        (request.capacity, request.received) = (Some(take.capacity), take.received);
        let v1::SettleResponse { records } = self.call(&coordinator, Duration::ZERO, request).await?;
        Ok(messages::read_deliveries(Some(partition), v1::Deliveries { records }))
    }

    /// Leases records that a consumer holds, and removes the consumer. Returns the records that have the lease.
    pub(crate) async fn grant_leases(&self, grant: &LeaseGrant) -> Result<Vec<Offset>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&grant.group).await? else {
            return self.broker.groups().grant_leases(grant.clone()).await;
        };
        let granted = self.call(&coordinator, Duration::ZERO, leases::write_grant(grant)).await?;
        Ok(granted.offsets.into_iter().map(Offset).collect())
    }

    /// Extends or ends leases. Returns those that had ended before.
    pub(crate) async fn update_leases(
        &self,
        update: &LeaseUpdate,
    ) -> Result<Vec<(Offset, LeaseId)>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&update.group).await? else {
            return self.broker.groups().update_leases(update.clone()).await;
        };
        let updated = self.call(&coordinator, Duration::ZERO, leases::write_update(update)).await?;
        leases::read_leases(&updated.ended)
    }

    /// Removes a consumer from a group. `received` is the number of the last delivery that its client has received, if known.
    pub(crate) async fn leave(
        &self,
        group: &GroupName,
        consumer: &MemberId,
        received: Option<u64>,
    ) -> Result<(), BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(group).await? else {
            return self.broker.groups().leave_share(group.clone(), consumer.clone(), received).await;
        };
        let (group, consumer) = (group.as_str().to_owned(), consumer.as_str().to_owned());
        let request = v1::LeaveRequest { group, consumer, received };
        self.call(&coordinator, Duration::ZERO, request).await.map(|v1::LeaveResponse {}| ())
    }

    /// Returns the current start and end of a queue's log, and counts its messages like [`CoordinatorCalls::count`].
    pub(crate) async fn measure(
        &self,
        queue: &QueueTopic,
        asker: Option<MemberId>,
    ) -> Result<(PartitionLog, ShareBacklog), BrokerError> {
        let Extent { log, blocked } = find_extent(self.leader_calls(), queue).await?;
        let backlog = self.count(&queue.name, log, asker).await?;
        Ok((log, ShareBacklog { blocked, ..backlog }))
    }

    /// Counts the records and consumers of a queue. `asker` is set if a member of the queue's share group asks for this.
    /// Counting then does not wake it.
    pub(crate) async fn count(
        &self,
        queue: &TopicName,
        log: PartitionLog,
        asker: Option<MemberId>,
    ) -> Result<ShareBacklog, BrokerError> {
        let group = &GroupName::new(queue.as_str())?;
        self.with_logs(group, &[log], move || self.send_count(group, log, asker.clone())).await
    }

    async fn send_count(
        &self,
        group: &GroupName,
        log: PartitionLog,
        asker: Option<MemberId>,
    ) -> Result<ShareBacklog, BrokerError> {
        // Only the upkeep is an asker, and it runs on the coordinator's node.
        let Some(coordinator) = self.coordinator_elsewhere(group).await? else {
            return self.count_here(group, log, asker).await;
        };
        let group = group.as_str().to_owned();
        let request = v1::CountRequest { group, log: Some(messages::write_log(log)) };
        let counted = self.call(&coordinator, Duration::ZERO, request).await?;
        Ok(ShareBacklog {
            waiting: counted.waiting,
            held: counted.held,
            stranded: counted.stranded,
            blocked: 0,
            consumers: counted.consumers as usize,
            floor: counted.floor.map(Offset),
            unused: counted.unused_ms.map(Duration::from_millis),
            had_consumers: counted.had_consumers,
            was_consumed: counted.was_consumed,
            awaits_consumers: counted.awaits_consumers,
        })
    }

    /// Counts the messages and consumers of a queue that this node coordinates.
    pub(crate) async fn count_here(
        &self,
        group: &GroupName,
        log: PartitionLog,
        asker: Option<MemberId>,
    ) -> Result<ShareBacklog, BrokerError> {
        self.finish_gaps(group, log).await;
        self.broker.groups().backlog(group.clone(), vec![log], asker).await
    }

    /// Describes the consumers of a queue, and the records that they hold or have returned.
    pub(crate) async fn describe(
        &self,
        queue: &TopicName,
        log: PartitionLog,
    ) -> Result<ShareDescription, BrokerError> {
        let group = GroupName::new(queue.as_str())?;
        let Some(coordinator) = self.coordinator_elsewhere(&group).await? else {
            return self.broker.groups().describe_shared_log(group, log).await;
        };
        let request = v1::DescribeRequest { group: queue.to_string(), log: Some(messages::write_log(log)) };
        let described = self.call(&coordinator, Duration::ZERO, request).await?;
        messages::read_description(described)
    }

    /// Marks all records that no consumer holds as finished, and returns their number.
    pub(crate) async fn purge(&self, queue: &TopicName, log: PartitionLog) -> Result<u64, BrokerError> {
        let group = &GroupName::new(queue.as_str())?;
        self.with_logs(group, &[log], move || self.send_purge(group, log)).await
    }

    async fn send_purge(&self, group: &GroupName, log: PartitionLog) -> Result<u64, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(group).await? else {
            return self.purge_here(group, log).await;
        };
        let group = group.as_str().to_owned();
        let request = v1::PurgeRequest { group, log: Some(messages::write_log(log)) };
        Ok(self.call(&coordinator, Duration::ZERO, request).await?.purged)
    }

    /// Purges a queue that this node coordinates.
    pub(crate) async fn purge_here(&self, group: &GroupName, log: PartitionLog) -> Result<u64, BrokerError> {
        self.finish_gaps(group, log).await;
        self.broker.groups().purge(group.clone(), vec![log]).await
    }

    /// Returns the unfinished records of a group within a range, and where their copies are.
    pub(crate) async fn unfinished(
        &self,
        group: &GroupName,
        partition: PartitionId,
        offsets: Range<Offset>,
    ) -> Result<Unfinished, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(group).await? else {
            return self.broker.groups().unfinished(group.clone(), partition, offsets).await;
        };
        let request = messages::write_list_unfinished(group, partition, &offsets);
        messages::read_unfinished(self.call(&coordinator, Duration::ZERO, request).await?)
    }

    /// Returns those of the records that are not finished, in the same order. Sends no request for an empty list.
    pub(crate) async fn unfinished_among(
        &self,
        group: &GroupName,
        partition: PartitionId,
        offsets: &[Offset],
    ) -> Result<Vec<Offset>, BrokerError> {
        let Some((first, last)) = offsets.iter().min().zip(offsets.iter().max()) else { return Ok(Vec::new()) };
        let unfinished = self.unfinished(group, partition, *first..last.next()).await?;
        Ok(offsets.iter().copied().filter(|offset| unfinished.contains(*offset)).collect())
    }

    /// Stores where the copies of unfinished records are. On return, the originals can be deleted.
    pub(crate) async fn store_copies(&self, request: &ShareCopies) -> Result<(), BrokerError> {
        self.with_logs(&request.group, &[request.log], || self.send_copies(request)).await
    }

    async fn send_copies(&self, request: &ShareCopies) -> Result<(), BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(&request.group).await? else {
            return self.broker.groups().store_copies(request.clone()).await;
        };
        self.call(&coordinator, Duration::ZERO, messages::write_copies(request)).await.map(drop)
    }

    /// Reports that the log of a queue has grown.
    pub(crate) async fn log_grew(&self, queue: &TopicName, log: PartitionLog) -> Result<(), BrokerError> {
        self.log_of_group_grew(&GroupName::new(queue.as_str())?, log).await
    }

    /// Reports that the log of a partition has grown, or has got a new leader. The group reads this partition.
    pub(crate) async fn log_of_group_grew(
        &self,
        group: &GroupName,
        log: PartitionLog,
    ) -> Result<(), BrokerError> {
        let mut ended = None;
        while let Some(epoch) = self.send_log(group, log, ended).await? {
            let end = end_of_epoch(self.leader_calls(), log.partition, epoch).await?;
            ended = Some((epoch, end));
        }
        Ok(())
    }

    /// Returns a leader epoch if the coordinator first has to know where its records end in the log.
    async fn send_log(
        &self,
        group: &GroupName,
        log: PartitionLog,
        ended: Option<(LeaderEpoch, Offset)>,
    ) -> Result<Option<LeaderEpoch>, BrokerError> {
        let Some(coordinator) = self.coordinator_elsewhere(group).await? else {
            return self.broker.groups().log_grew(group.clone(), log, ended).await;
        };
        let ended = ended.map(|(epoch, end)| v1::EpochEnd { epoch: epoch.0, end: end.0 });
        let group = group.as_str().to_owned();
        let request = v1::LogGrewRequest { group, log: Some(messages::write_log(log)), ended };
        let v1::LogGrewResponse { ended_epoch } = self.call(&coordinator, Duration::ZERO, request).await?;
        Ok(ended_epoch.map(LeaderEpoch))
    }

    /// Returns the node that coordinates a group.
    pub(crate) async fn coordinator_of(&self, group: &GroupName) -> Result<NodeId, BrokerError> {
        let elsewhere = self.coordinator_elsewhere(group).await?;
        Ok(elsewhere.map_or(self.broker.cluster().node(), |coordinator| coordinator.node.node))
    }

    /// Returns the coordinator of a group if it is another node. First creates the shards for groups if the
    /// cluster has none yet.
    async fn coordinator_elsewhere(&self, group: &GroupName) -> Result<Option<Coordinator>, BrokerError> {
        self.broker.groups().ensure_shards().await?;
        let found = self.leader_calls().leader(Place::Group(group)).await?;
        Ok(found.map(|node| Coordinator { node, group: group.clone() }))
    }

    async fn call<R: UnaryCall>(
        &self,
        Coordinator { node, group }: &Coordinator,
        wait: Duration,
        request: R,
    ) -> Result<R::Response, BrokerError> {
        // A coordinator that has lost its power never answers. Its successor waits only for a short time until the
        // consumers report which records they hold, so no call waits for the old one. The callers repeat what they may.
        let answer = self.leader_calls().ask_coordinator(node, Effect::Idempotent, request, wait);
        self.leader_calls().while_leading(Place::Group(group), Some(node), Effect::Idempotent, answer).await
    }

    pub(crate) fn leader_calls(&self) -> LeaderCalls<'_> {
        LeaderCalls::of_node(&self.broker, &self.forwarding)
    }

    /// Repeats work for a client through an election, because its failure could cost the client its connection.
    pub(crate) async fn patiently<T, F>(&self, attempt: impl FnMut() -> F) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        self.leader_calls().repeat(ELECTION_PATIENCE_LONG, attempt).await
    }
}
