//! Reads entire topics and compares them with the acknowledged records.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_checker::{History, ReadBatch, Reader};
use highwater_client::v1::OffsetPlace;
use highwater_client::{Client, ConsumerConfig, StartPosition};
use highwater_types::{Offset, PartitionIndex};

use crate::TestError;
use crate::producers::Ledger;
use crate::record::read_batch;
use crate::topics::{PARTITIONS, TopicPartition};

const READER: Reader = Reader { name: "consumer", number: 0 };
/// Timeout for the next batch.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads the topics from start to end, and checks that they contain every acknowledged record exactly once,
/// in order and unchanged. Unacknowledged records may or may not be present. Returns the number of records.
///
/// Producers may still be running, so `ledger` is called twice. Records that were acknowledged before reading
/// started must be present. Records that were sent by the time reading ended may be present.
///
/// # Errors
/// Returns an error if a promise is broken.
pub async fn verify(
    client: &Client,
    topics: &[&'static str],
    ledger: impl Fn() -> Ledger,
    seed: u64,
) -> Result<u64, TestError> {
    let acknowledged = ledger().acknowledged;
    let mut batches = Vec::new();
    for topic in topics {
        read_topic(client, topic, seed, &mut batches).await?;
    }
    let mut history = History::default();
    for (record, partition) in ledger().sent {
        history.sending(record, &partition, true);
    }
    for (record, offset) in acknowledged {
        history.acknowledged(record, offset);
    }
    for (partition, batch) in &batches {
        history.read(READER, partition, batch);
    }
    for topic in topics {
        (0..PARTITIONS)
            .for_each(|partition| history.check_complete_read(READER, &TopicPartition { topic, partition }));
    }
    history.finish();
    match history.report().is_empty() {
        true => Ok(batches.iter().map(|(_, batch)| batch.records.len() as u64).sum()),
        false => Err(TestError::Broken(history.report().to_string())),
    }
}

/// Reads all records that a topic contains at the time of the call.
async fn read_topic(
    client: &Client,
    topic: &'static str,
    seed: u64,
    batches: &mut Vec<(TopicPartition, ReadBatch)>,
) -> Result<(), TestError> {
    let partitions: Vec<PartitionIndex> = (0..PARTITIONS).map(PartitionIndex).collect();
    let ends = client.admin().offsets(topic, &partitions, OffsetPlace::Latest).await?;
    let mut unread: BTreeMap<PartitionIndex, Offset> =
        partitions.into_iter().zip(ends.into_iter().flatten()).filter(|(_, end)| *end > Offset::ZERO).collect();
    if unread.is_empty() {
        return Ok(());
    }
    let partitions: Vec<PartitionIndex> = unread.keys().copied().collect();
    let mut consumer =
        client.consumer(topic, &partitions, ConsumerConfig::starting_at(StartPosition::Earliest)).await?;
    while !unread.is_empty() {
        let next = tokio::time::timeout(BATCH_TIMEOUT, consumer.next_batch()).await;
        let batch = next.map_err(|_| {
            TestError::Broken(format!("{topic}: no more records, but the ends are {unread:?}"))
        })??;
        let batch =
            batch.ok_or_else(|| TestError::Broken(format!("{topic}: the consumer ended before {unread:?}")))?;
        if unread.get(&batch.partition).is_some_and(|end| batch.next_offset >= *end) {
            unread.remove(&batch.partition);
        }
        batches.push((TopicPartition { topic, partition: batch.partition.0 }, read_batch(&batch, seed)));
    }
    Ok(())
}
