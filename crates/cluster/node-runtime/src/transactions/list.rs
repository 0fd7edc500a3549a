//! Lists the transactions of several shards.

use futures_util::future::{BoxFuture, join_all};
use highwater_transactions::{
    Call, List, Listing, Transaction, TransactionFilter, TransactionKey, shard_of_producer,
};
use highwater_types::{PartitionIndex, ProducerId};

use super::Transactions;
use crate::error::BrokerError;

/// The transactions of the shards that have answered.
#[derive(Debug, Default)]
pub struct TransactionList {
    /// The transactions are ordered by id, and lack their participants.
    pub transactions: Vec<Transaction>,
    /// One error for each shard that is missing.
    pub errors: Vec<BrokerError>,
}

impl Transactions {
    /// Lists the transactions of the whole cluster. Cancel-safe.
    pub fn list(&self, filter: TransactionFilter) -> BoxFuture<'_, TransactionList> {
        Box::pin(self.list_shards((0..self.shard_count()).map(PartitionIndex).collect(), filter))
    }

    /// Lists the transactions that this node coordinates. Cancel-safe.
    pub fn list_local(&self, filter: TransactionFilter) -> BoxFuture<'_, TransactionList> {
        let shards = (0..self.shard_count()).flat_map(|index| self.shard(PartitionIndex(index)));
        let led =
            shards.filter(|shard| self.replicas.group(*shard).is_some_and(|group| group.status().is_leader));
        Box::pin(self.list_shards(led.map(|shard| shard.index).collect(), filter))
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
            let unfinished = self.list_unfinished(shard_of_producer(producer)).await?.transactions;
            Ok(unfinished.into_iter().find(|transaction| transaction.status.writer.id() == producer))
        })
    }

    /// Lists the decided transactions whose marker an existing partition may lack.
    pub async fn list_unmarked(&self) -> Result<Vec<TransactionKey>, BrokerError> {
        let asked = (0..self.shard_count()).map(|shard| self.list_unfinished(PartitionIndex(shard)));
        let listings = join_all(asked).await;
        let image = self.cluster.image();
        let mut unmarked = Vec::new();
        for listing in listings {
            let Listing { transactions, mut owed } = listing?;
            let ending = transactions.iter().filter(|listed| listed.status.phase.is_ending());
            unmarked.extend(ending.map(|listed| listed.status.transaction()));
            owed.retain(|owed| {
                owed.participants.iter().any(|participant| image.partition(*participant).is_some())
            });
            unmarked.extend(owed.iter().map(|owed| owed.transaction()));
        }
        Ok(unmarked)
    }

    /// Lists the unfinished transactions of one shard, and the markers that it owes.
    pub(super) async fn list_unfinished(&self, shard: PartitionIndex) -> Result<Listing, BrokerError> {
        self.list_shard(shard, TransactionFilter::Unfinished).await
    }

    async fn list_shards(&self, shards: Vec<PartitionIndex>, filter: TransactionFilter) -> TransactionList {
        let mut list = TransactionList::default();
        for listing in join_all(shards.into_iter().map(|shard| self.list_shard(shard, filter))).await {
            match listing {
                Ok(listing) => list.transactions.extend(listing.transactions),
                Err(error) => list.errors.push(error),
            }
        }
        list.transactions.sort_by(|one, other| one.id.cmp(&other.id));
        list
    }

    async fn list_shard(
        &self,
        shard: PartitionIndex,
        filter: TransactionFilter,
    ) -> Result<Listing, BrokerError> {
        let call = Call { shard, id: String::new(), request: List { filter } };
        self.route(self.shard(shard)?, call).await
    }
}
