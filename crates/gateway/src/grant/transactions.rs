//! What the grants for a transactional id allow. A call without a connection goes to the coordinator, wherever that is.

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, ClientConnection, LeaderHint, PartitionRef};
use highwater_consumer_groups::GroupName;
use highwater_transactions::{Action, Answer, End, Enlist, Init, Participant, Producer, Transaction};
use highwater_types::{ErrorCode, NodeId, PartitionId, PartitionIndex, TransactionNumber};

use crate::forward::missing_result;
use crate::{Grant, to};

type Outcome<'a, T> = BoxFuture<'a, Result<T, BrokerError>>;

/// A partition or group that the client may add to its transaction.
pub struct Addition(Participant);

impl<A: Sync> Grant<'_, A> {
    fn ask(&self, action: Action, connection: Option<ClientConnection>) -> Outcome<'_, Answer> {
        Box::pin(async move {
            self.broker().groups().ensure_shards().await?;
            self.broker().transactions().call(&self.name, action, connection).await
        })
    }
}

impl Grant<'_, to::Transact> {
    /// See [`Init`].
    pub async fn init(
        &self,
        init: Init,
        connection: Option<ClientConnection>,
    ) -> Result<Producer, BrokerError> {
        Ok(self.ask(Action::Init(init), connection).await?.producer)
    }

    /// Checks that the partition exists, and that the client may write to it.
    pub fn check_partition(&self, partition: &PartitionRef) -> Result<Addition, BrokerError> {
        self.session.rights.require(to::Produce, &partition.topic.name)?;
        Ok(Addition(self.broker().transactions().participant(partition)?.into()))
    }

    /// Checks that the client may commit offsets for the group.
    pub fn check_group(&self, group: &str) -> Result<Addition, BrokerError> {
        self.session.rights.require(to::SetOffsets, group)?;
        Ok(Addition(self.broker().groups().shard_id(&GroupName::new(group)?)?.into()))
    }

    /// See [`Enlist`].
    pub async fn add(
        &self,
        producer: Producer,
        additions: Vec<Addition>,
        connection: ClientConnection,
    ) -> Result<(), BrokerError> {
        let participants = additions.into_iter().map(|addition| addition.0).collect();
        self.ask(Action::Enlist(Enlist { producer, participants, only_verifies: false }), Some(connection))
            .await
            .map(drop)
    }

    /// See [`End`].
    pub fn end(&self, end: End, connection: Option<ClientConnection>) -> Outcome<'_, Answer> {
        self.ask(Action::End(end), connection)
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
        self.ask(Action::Abort(number.0), None).await.map(drop)
    }
}

impl Grant<'_, to::DescribeTransaction> {
    /// Returns the node that coordinates the id, which need not be in use.
    pub fn coordinator(&self) -> Outcome<'_, NodeId> {
        Box::pin(async {
            self.broker().groups().ensure_shards().await?;
            self.broker().transactions().coordinator(&self.name)
        })
    }

    /// Returns the latest transaction, and its visible partitions in order.
    pub async fn describe(&self) -> Result<(Transaction, Vec<(String, PartitionIndex)>), BrokerError> {
        let mut transaction =
            self.ask(Action::Describe(()), None).await?.transactions.pop().ok_or_else(missing_result)?;
        let named = transaction.participants.drain(..).map(PartitionId::from).filter_map(|id| {
            Some((
                self.broker()
                    .cluster()
                    .topic_name(id.topic)
                    .filter(|name| self.session.rights.lists_topic(name))?,
                id.index,
            ))
        });
        let mut partitions: Vec<_> = named.collect();
        partitions.sort_unstable();
        Ok((transaction, partitions))
    }
}

impl Grant<'_, to::AlterCluster> {
    /// Aborts a producer's open transaction in all its partitions. Kafka would tear it, and abort only those that are named.
    pub fn abort_transaction_of(&self, producer: Producer) -> Outcome<'_, ()> {
        Box::pin(async move {
            let transactions = self.broker().transactions();
            match transactions.unfinished_of(producer.id()).await? {
                Some(open) if open.status.writer == producer => {
                    transactions.call(&open.id, Action::Abort(open.status.number), None).await.map(drop)
                }
                Some(_) => Err(BrokerError::new(
                    ErrorCode::InvalidProducerEpoch,
                    "the open transaction has another epoch",
                )),
                None => Ok(()),
            }
        })
    }
}
