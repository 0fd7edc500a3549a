//! A member of a group that copies each batch in a transaction with its offset. The copy must have each record once.

use highwater_client::{
    Client, ClientError, CommitMode, GroupConsumer, GroupConsumerConfig, ProducerRecord, Transaction,
};
use rand::RngExt as _;
use tokio::time::sleep;

use crate::{Actor, COPIES, PARTITIONS, RETRY_INTERVAL, TOPIC, call};

const GROUP: &str = "ledger-copiers";

impl Actor {
    pub(crate) async fn copy(mut self) {
        let id = self.new_id("copier");
        loop {
            let _ = self.copy_as_one_member(&id).await;
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn copy_as_one_member(&mut self, id: &str) -> Result<(), ClientError> {
        let mut producer = self.producer(id).await?;
        let config =
            GroupConsumerConfig { commit: CommitMode::ByHand, ..GroupConsumerConfig::new(GROUP, [TOPIC]) };
        let mut consumer = self.client.group_consumer(config, ())?;
        loop {
            let mut transaction = producer.begin().await?;
            self.copy_batch(&mut consumer, &mut transaction).await?;
            if self.random.random_ratio(1, 10) && !self.ledger.is_settling() {
                // The next owner of the partition must wait for the outcome.
                consumer.close().await?;
                self.pause(5).await;
                return if self.random.random() {
                    transaction.commit().await
                } else {
                    transaction.abort().await
                };
            }
            transaction.commit().await?;
        }
    }

    async fn copy_batch(
        &self,
        consumer: &mut GroupConsumer,
        transaction: &mut Transaction<'_>,
    ) -> Result<(), ClientError> {
        let batch = consumer.next_batch().await?;
        self.ledger.read(&batch.records);
        for value in batch.records.into_iter().filter_map(|record| record.value) {
            drop(transaction.send(COPIES, ProducerRecord::key_value(value.clone(), value)).await?);
        }
        transaction.send_offset(consumer).await
    }
}

pub(crate) async fn has_caught_up(client: &Client) -> Result<(), String> {
    let include_lag = true;
    let group = call(client.admin().describe_group(GROUP, include_lag)).await?;
    let lags: Vec<_> = group.partitions.iter().map(|partition| partition.lag).collect();
    if lags == [Some(0); PARTITIONS as usize] { Ok(()) } else { Err(format!("the copiers lag by {lags:?}")) }
}
