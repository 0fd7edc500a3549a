//! Lists the transactions of several shards.

use futures_util::future::{BoxFuture, join_all};
use highwater_controller::FeatureLevel;
use highwater_transactions::{Action, Answer, Call, Transaction, shard_of_producer};
use highwater_types::{PartitionIndex, ProducerId, TransactionNumber};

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
            let unfinished = self.list_shard(shard_of_producer(producer), true).await?.transactions;
            Ok(unfinished.into_iter().find(|transaction| transaction.status.writer.id() == producer))
        })
    }

    /// Lists the decided transactions whose marker an existing partition may lack.
    pub(crate) async fn list_unmarked(&self) -> Result<Vec<(ProducerId, TransactionNumber)>, BrokerError> {
        let asked = (0..self.shard_count()).map(|shard| self.list_shard(PartitionIndex(shard), true));
        let answers = join_all(asked).await;
        let (image, mut unmarked) = (self.cluster.image(), Vec::new());
        for answer in answers {
            let Answer { transactions, mut owed, .. } = answer?;
            let ending =
                transactions.iter().map(|listed| listed.status).filter(|status| status.phase().is_ending());
            unmarked.extend(ending.map(|status| (status.writer.id(), TransactionNumber(status.number))));
            owed.retain(|owed| owed.participants.iter().any(|to| image.partition((*to).into()).is_some()));
            unmarked.extend(owed.iter().map(|owed| (owed.marker().producer, owed.marker().number)));
        }
        Ok(unmarked)
    }

    async fn list_shards(&self, shards: Vec<PartitionIndex>, only_unfinished: bool) -> TransactionList {
        let (mut transactions, mut errors) = TransactionList::default();
        // Older nodes do not know the call.
        if self.cluster.image().has_level(FeatureLevel::TRANSACTIONS) {
            for listed in
                join_all(shards.into_iter().map(|shard| self.list_shard(shard, only_unfinished))).await
            {
                errors.extend(listed.map(|listed| transactions.extend(listed.transactions)).err());
            }
        }
        transactions.sort_by(|one, other| one.id.cmp(&other.id));
        (transactions, errors)
    }

    pub(super) async fn list_shard(
        &self,
        shard: PartitionIndex,
        only_unfinished: bool,
    ) -> Result<Answer, BrokerError> {
        let call = Call { shard: shard.0, id: String::new(), action: Some(Action::List(only_unfinished)) };
        self.route(self.shard(shard)?, call).await
    }
}
