//! What the grants for a transactional id allow. A call without a connection goes to the coordinator, wherever that is.

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, ClientConnection, LeaderHint, PartitionRef};
use highwater_consumer_groups::GroupName;
use highwater_transactions::{Abort, Describe, End, Ended, Enlist, Init, Producer, Request, Transaction};
use highwater_types::{ErrorCode, NodeId, PartitionId, PartitionIndex, TransactionNumber};

use crate::forward::missing_result;
use crate::{Grant, to};

type Pending<'a, T> = BoxFuture<'a, Result<T, BrokerError>>;

/// A partition or group that the client may add to its transaction.
pub struct Addition {
    participant: PartitionId,
}

impl<A: Sync> Grant<'_, A> {
    fn ask<R: Request>(&self, request: R, connection: Option<ClientConnection>) -> Pending<'_, R::Answer> {
        Box::pin(async move {
            self.broker().groups().ensure_shards().await?;
            self.broker().transactions().call(&self.name, request, connection).await
        })
    }
}

impl Grant<'_, to::Transact> {
    /// Fences the id's earlier producers, and returns the new one. See [`Init`].
    pub fn init(&self, init: Init, connection: Option<ClientConnection>) -> Pending<'_, Producer> {
        self.ask(init, connection)
    }

    /// Checks that the partition exists, and that the client may write to it.
    pub fn check_partition(&self, partition: &PartitionRef) -> Result<Addition, BrokerError> {
        self.session.rights.require(to::Produce, &partition.topic.name)?;
        Ok(Addition { participant: self.broker().transactions().participant(partition)? })
    }

    /// Checks that the client may commit offsets for the group.
    pub fn check_group(&self, group: &str) -> Result<Addition, BrokerError> {
        self.session.rights.require(to::SetOffsets, group)?;
        Ok(Addition { participant: self.broker().groups().shard_id(&GroupName::new(group)?)? })
    }

    /// Adds all participants or none, and begins a transaction if none is open.
    pub async fn add(
        &self,
        producer: Producer,
        additions: Vec<Addition>,
        connection: ClientConnection,
    ) -> Result<(), BrokerError> {
        let participants = additions.into_iter().map(|addition| addition.participant).collect();
        let enlist = Enlist { producer, participants, only_verifies: false };
        self.ask(enlist, Some(connection)).await.map(drop)
    }

    /// Commits or aborts, and returns the producer of the next transaction.
    pub fn end(&self, end: End) -> Pending<'_, Producer> {
        Box::pin(async move {
            match self.ask(end, None).await? {
                Ended::Next(next) => Ok(next),
                // The call has no connection, so no correct coordinator gives this answer.
                Ended::StaleConnection => Err(missing_result()),
            }
        })
    }

    /// Commits or aborts for a Kafka client, whose connection may have to tell which transaction it means (T3).
    pub fn end_on_connection(&self, end: End, connection: ClientConnection) -> Pending<'_, Ended> {
        self.ask(end, Some(connection))
    }

    /// Returns where the coordinator is, if this node knows.
    pub fn coordinator_hint(&self) -> Option<LeaderHint> {
        self.broker().cluster().reachable_node(self.broker().transactions().coordinator(&self.name).ok()?)
    }

    /// Aborts another producer's transaction. This needs no further right, because an [`Init`] does so too.
    pub async fn abort(&self, number: TransactionNumber) -> Result<(), BrokerError> {
        tracing::info!(
            transactional_id = self.name,
            user = self.session.rights.user(),
            "asked to abort a transaction"
        );
        self.ask(Abort { number }, None).await
    }
}

impl Grant<'_, to::DescribeTransaction> {
    /// Returns the node that coordinates the id, which need not be in use.
    pub fn coordinator(&self) -> Pending<'_, NodeId> {
        Box::pin(async {
            self.broker().groups().ensure_shards().await?;
            self.broker().transactions().coordinator(&self.name)
        })
    }

    /// Returns the latest transaction, and its visible partitions in order.
    pub async fn describe(&self) -> Result<(Transaction, Vec<(String, PartitionIndex)>), BrokerError> {
        let (calls, mut patience) = (self.session.leader_calls(), self.session.patience());
        let mut transaction = loop {
            match self.ask(Describe, None).await {
                Err(error) if calls.may_ask_coordinators_again(error.code) && patience.pause().await => {}
                described => break described?,
            }
        };
        let visible = transaction.participants.drain(..).filter_map(|partition| {
            let topic = self.broker().cluster().topic_name(partition.topic)?;
            self.session.rights.lists_topic(&topic).then_some((topic, partition.index))
        });
        let mut partitions: Vec<_> = visible.collect();
        partitions.sort_unstable();
        Ok((transaction, partitions))
    }
}

impl Grant<'_, to::AlterCluster> {
    /// Aborts a producer's open transaction in all its partitions. Kafka would tear it, and abort only those that are
    /// named.
    pub fn abort_transaction_of(&self, producer: Producer) -> Pending<'_, ()> {
        Box::pin(async move {
            let transactions = self.broker().transactions();
            let Some(open) = transactions.unfinished_of(producer.id()).await? else { return Ok(()) };
            if open.status.writer != producer {
                let message = "the open transaction has another epoch";
                return Err(BrokerError::new(ErrorCode::InvalidProducerEpoch, message));
            }
            transactions.call(&open.id, Abort { number: open.status.number }, None).await
        })
    }
}
