//! Lists the transactions of several shards.

use futures_util::future::{BoxFuture, join_all};
use highwater_controller::FeatureLevel;
use highwater_transactions::{Action, Call, Transaction, shard_of_producer};
use highwater_types::{PartitionIndex, ProducerId};

use super::Transactions;
use crate::BrokerError;

/// Transactions without their participants, ordered by id, and the errors of the shards that are missing.
pub type TransactionList = (Vec<Transaction>, Vec<BrokerError>);

impl Transactions {
    /// Lists the transactions of the whole cluster. Cancel-safe.
    pub fn list(&self, only_unfinished: bool) -> BoxFuture<'_, TransactionList> {
        Box::pin(self.list_shards((0..self.shard_count()).map(PartitionIndex).collect(), only_unfinished))
    }

    /// Lists the transactions that this node coordinates. Cancel-safe.
    pub fn list_local(&self, only_unfinished: bool) -> BoxFuture<'_, TransactionList> {
        let shards = (0..self.shard_count()).flat_map(|index| self.shard(PartitionIndex(index)));
        let led =
            shards.filter(|shard| self.replicas.group(*shard).is_some_and(|group| group.status().is_leader));
        Box::pin(self.list_shards(led.map(|shard| shard.index).collect(), only_unfinished))
    }

    /// Finds the unfinished transaction whose records have this producer id. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if its coordinator does not answer.
    pub fn unfinished_of(
        &self,
        producer: ProducerId,
    ) -> BoxFuture<'_, Result<Option<Transaction>, BrokerError>> {
        Box::pin(async move {
            let unfinished = self.list_shard(shard_of_producer(producer), true).await?;
            Ok(unfinished.into_iter().find(|transaction| transaction.status.writer.id() == producer))
        })
    }

    async fn list_shards(&self, shards: Vec<PartitionIndex>, only_unfinished: bool) -> TransactionList {
        let (mut transactions, mut errors) = TransactionList::default();
        // Older nodes do not know the call.
        if self.cluster.image().has_level(FeatureLevel::TRANSACTIONS) {
            for listed in
                join_all(shards.into_iter().map(|shard| self.list_shard(shard, only_unfinished))).await
            {
                errors.extend(listed.map(|listed| transactions.extend(listed)).err());
            }
        }
        transactions.sort_by(|one, other| one.id.cmp(&other.id));
        (transactions, errors)
    }

    pub(super) async fn list_shard(
        &self,
        shard: PartitionIndex,
        only_unfinished: bool,
    ) -> Result<Vec<Transaction>, BrokerError> {
        let call = Call { shard: shard.0, id: String::new(), action: Some(Action::List(only_unfinished)) };
        Ok(self.route(self.shard(shard)?, call).await?.transactions)
    }
}
