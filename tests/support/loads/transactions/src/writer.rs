//! A producer that commits, aborts, stalls, crashes, and goes on after a successor has taken its id.

use highwater_client::{ClientError, Delivery, PartitionIndex, ProducerRecord, Transaction};
use highwater_histories::TransactionOutcome;
use rand::RngExt as _;
use tokio::time::sleep;

use crate::{Actor, PARTITIONS, RETRY_INTERVAL, TOPIC, TRANSACTION_TIMEOUT};

impl Actor {
    pub(crate) async fn write(mut self) {
        let mut id = self.new_id("writer");
        loop {
            match self.write_until_crash(&id).await {
                // Only the timeout can end its transaction now.
                Ok(()) => id = self.new_id("writer"),
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn write_until_crash(&mut self, id: &str) -> Result<(), ClientError> {
        let mut producer = self.producer(id).await?;
        loop {
            self.pause(1).await;
            let mut transaction = producer.begin().await?;
            let number = self.ledger.begin();
            self.send(&mut transaction, number).await?.await?;
            match self.random.random_range(0..80) {
                // The producer crashes, so nothing aborts its transaction.
                0 => {
                    std::mem::forget(transaction);
                    return Ok(());
                }
                // It stalls until its transaction has timed out.
                1 => sleep(TRANSACTION_TIMEOUT + RETRY_INTERVAL).await,
                // A successor takes its id.
                2..5 => drop(self.producer(id).await),
                _ => {}
            }
            for _ in 0..self.random.random_range(0..4) {
                drop(self.send(&mut transaction, number).await?);
            }
            self.pause(1).await;
            match self.random.random_range(0..6) {
                0 => drop(transaction),
                1 => transaction.abort().await?,
                _ => self.commit(transaction, number).await,
            }
        }
    }

    async fn send(
        &mut self,
        transaction: &mut Transaction<'_>,
        number: usize,
    ) -> Result<Delivery, ClientError> {
        let partition = Some(PartitionIndex(self.random.random_range(0..PARTITIONS)));
        transaction
            .send(TOPIC, ProducerRecord { partition, ..ProducerRecord::value(self.ledger.value(number)) })
            .await
    }

    async fn commit(&self, transaction: Transaction<'_>, number: usize) {
        self.ledger.set_outcome(number, TransactionOutcome::Unknown);
        let outcome = match transaction.commit().await {
            Ok(()) => TransactionOutcome::Committed,
            Err(ClientError::CommitUnknown(_)) => TransactionOutcome::Unknown,
            Err(_) => TransactionOutcome::Uncommitted,
        };
        self.ledger.set_outcome(number, outcome);
    }
}
