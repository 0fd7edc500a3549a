//! Readers of committed records: one that runs during the faults, and one for the final check.

use std::collections::BTreeMap;

use highwater_client::{
    Client, ClientError, ConsumerConfig, PartitionIndex, ProducerConfig, ProducerRecord, Record, StartPosition,
};
use rand::RngExt as _;
use tokio::time::sleep;

use crate::{Actor, PARTITIONS, RETRY_INTERVAL, TOPIC, call};

impl Actor {
    pub(crate) async fn read(mut self) {
        loop {
            let _ = call(self.read_from_start()).await;
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Small responses end between a batch and its marker, so the node must remember the abort.
    async fn read_from_start(&mut self) -> Result<(), ClientError> {
        let config = ConsumerConfig {
            push_bytes_max: self.random.random_range(500..3000),
            ..ConsumerConfig::starting_at(StartPosition::Earliest)
        };
        let mut consumer = self.client.consumer(TOPIC, &[], config).await?;
        while let Some(batch) = consumer.next_batch().await? {
            self.ledger.read(&batch.records);
        }
        Ok(())
    }
}

/// Reads up to a new record in each partition. A transaction that hangs there keeps the reader from reaching it.
pub(crate) async fn read_all(client: &Client, topic: &str) -> Result<Vec<Record>, String> {
    let producer = client.producer(ProducerConfig::default()).expect("the settings are valid");
    let mut ends = BTreeMap::new();
    for partition in (0..PARTITIONS).map(PartitionIndex) {
        let end = ProducerRecord { partition: Some(partition), ..ProducerRecord::tombstone("end") };
        ends.insert(partition, call(async { producer.send(topic, end).await?.await }).await?.offset);
    }
    let mut consumer =
        call(client.consumer(topic, &[], ConsumerConfig::starting_at(StartPosition::Earliest))).await?;
    let mut records = Vec::new();
    while !ends.is_empty() {
        let batch = call(async { consumer.next_batch().await?.ok_or(ClientError::Closed) }).await;
        let batch = batch.map_err(|error| format!("a reader of {topic} does not reach {ends:?}: {error}"))?;
        ends.retain(|partition, end| *partition != batch.partition || batch.next_offset <= *end);
        records.extend(batch.records);
    }
    Ok(records)
}
