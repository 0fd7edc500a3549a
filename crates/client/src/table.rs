//! The newest record of each key of a topic, in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_records::{Header, Record};
use highwater_types::{PartitionIndex, TimestampMs};

use crate::{ClientError, ConsumedBatch, ConsumedRecord, Consumer};

/// A topic as a table: a record sets its key, and a tombstone deletes it. Records without a key are ignored. Partitions have no
/// common order, so if a key is in several, as after partitions were added, its record with the latest timestamp counts.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use highwater_client::{Client, NewTopic, ProducerConfig, ProducerRecord};
/// # let node = highwater_server::EmbeddedNode::in_memory().await?;
/// # let client = Client::in_process(node.dial())?;
/// # client.admin().create_topic(NewTopic::new("prices")).await?;
/// # let producer = client.producer(ProducerConfig::default())?;
/// producer.send("prices", ProducerRecord::key_value("tea", "3.50")).await?.wait().await?;
/// let mut prices = client.table("prices").await?;
/// assert_eq!(prices.get("tea"), Some(&"3.50".into()));
///
/// producer.send("prices", ProducerRecord::tombstone("tea")).await?;
/// while prices.get("tea").is_some() {
///     prices.update().await?;
/// }
/// # node.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// The table changes only within [`Table::update`]. If it falls behind by more than the topic's `delete.retention.ms`, it may
/// miss tombstones.
#[derive(Debug)]
pub struct Table {
    consumer: Consumer,
    rows: BTreeMap<Bytes, ConsumedRecord>,
    held_back: u64,
    /// While the table loads: the last tombstone of each deleted key, which outdates older values in other partitions.
    tombstones: Option<BTreeMap<Bytes, Stamp>>,
}

/// Orders a key's records in different partitions. At the same time, the added partition wins.
type Stamp = (TimestampMs, PartitionIndex);

impl Table {
    /// Reads until the consumer has been at the end of each of its partitions. [`Client::table`](crate::Client::table) does this
    /// for a whole topic.
    ///
    /// # Errors
    /// Returns the same errors as [`Consumer::next_batch`].
    pub async fn load(consumer: Consumer) -> Result<Self, ClientError> {
        // These ends alone would not do, because compaction may remove a record in favor of a later one.
        let mut behind = consumer.log_ends().await?;
        let held_back = behind.iter().map(|(_, ends)| ends.held_back()).sum();
        let tombstones = (behind.len() > 1).then(BTreeMap::new);
        let mut table = Self { consumer, rows: BTreeMap::new(), held_back, tombstones };
        while !behind.is_empty() {
            let batch = table.update().await?;
            if batch.next_offset >= batch.high_watermark {
                behind.retain(|(partition, ends)| {
                    *partition != batch.partition || batch.next_offset < ends.last_stable.offset()
                });
            }
        }
        table.tombstones = None;
        Ok(table)
    }

    /// Waits for the next batch, applies it and returns it. It may be empty. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`Consumer::next_batch`]. The table is then no longer complete.
    pub async fn update(&mut self) -> Result<ConsumedBatch, ClientError> {
        let batch = self.consumer.next_batch().await?.ok_or(ClientError::Closed)?;
        batch.records.iter().for_each(|record| self.apply(batch.partition, record));
        Ok(batch)
    }

    /// Returns how many offsets an open transaction held back when the table was loaded. Unless this is 0, the table
    /// may have lacked acknowledged records.
    pub fn held_back(&self) -> u64 {
        self.held_back
    }

    /// Returns the current value of a key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&Bytes> {
        self.rows.get(key.as_ref())?.record.value.as_ref()
    }

    /// Returns the newest record of each key, ordered by key.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &ConsumedRecord> {
        self.rows.values()
    }

    fn apply(&mut self, partition: PartitionIndex, record: &Record) {
        let Some(key) = &record.key else { return };
        // A slice would keep its whole batch in memory.
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        if let Some(tombstones) = &mut self.tombstones {
            let row = self.rows.get(key).map(|row| (row.record.timestamp, row.partition));
            let (known, stamp) = (row.or(tombstones.get(key).copied()), (record.timestamp, partition));
            if known.is_some_and(|known| known.1 != partition && known > stamp) {
                return;
            }
            match record.value {
                Some(_) => tombstones.remove(key),
                None => tombstones.insert(copy(key), stamp),
            };
        }
        let Some(value) = &record.value else { return drop(self.rows.remove(key)) };
        let headers =
            record.headers.iter().map(|header| Header::new(copy(&header.key), header.value.as_ref().map(copy)));
        let key = copy(key);
        let record =
            Record { key: Some(key.clone()), value: Some(copy(value)), headers: headers.collect(), ..*record };
        self.rows.insert(key, ConsumedRecord { partition, record });
    }
}
