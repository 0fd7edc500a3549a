//! Assigns records to partitions. Keys are hashed in the same way as in Kafka's default partitioner. All
//! records with the same key therefore go to the same partition, even if Kafka's producers write to the topic
//! too.

use std::fmt;

use highwater_records::partition_for_key;
use highwater_types::PartitionIndex;

use crate::producer::ProducerRecord;

/// Chooses the partition for each record that does not specify one. Set it in
/// [`crate::ProducerConfig::partitioner`].
///
/// Any function that takes the topic name, the record and the number of partitions is a partitioner:
///
/// ```
/// use std::sync::Arc;
///
/// use highwater_client::{PartitionIndex, ProducerConfig, ProducerRecord};
///
/// // Partition 0 is reserved for audit records.
/// let audit_first = |_topic: &str, record: &ProducerRecord, partitions: u32| {
///     let key = record.key.as_deref()?;
///     let others = partitions.max(2) - 1;
///     let shared = 1 + highwater_client::partition_for_key(key, others).0;
///     Some(PartitionIndex(if key == b"audit" { 0 } else { shared.min(partitions - 1) }))
/// };
/// let config = ProducerConfig { partitioner: Arc::new(audit_first), ..ProducerConfig::default() };
/// # drop(config);
/// ```
pub trait Partitioner: Send + Sync + 'static {
    /// Returns the partition for a record. `partitions` is the topic's partition count, at least 1. `None`
    /// leaves the choice to the producer, which fills a batch for one partition before it moves on to another.
    /// This results in fewer and larger batches.
    ///
    /// Called for every record before it is buffered, so it must be fast. If the returned partition does not
    /// exist, the record fails.
    fn partition(&self, topic: &str, record: &ProducerRecord, partitions: u32) -> Option<PartitionIndex>;
}

impl<F> Partitioner for F
where
    F: Fn(&str, &ProducerRecord, u32) -> Option<PartitionIndex> + Send + Sync + 'static,
{
    fn partition(&self, topic: &str, record: &ProducerRecord, partitions: u32) -> Option<PartitionIndex> {
        self(topic, record, partitions)
    }
}

impl fmt::Debug for dyn Partitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Partitioner")
    }
}

/// Default partitioner. A keyed record goes to the partition that Kafka's clients would choose. A key always
/// maps to the same partition unless the number of partitions changes. A record without a key can go to any
/// partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeyPartitioner;

impl Partitioner for KeyPartitioner {
    fn partition(&self, _: &str, record: &ProducerRecord, partitions: u32) -> Option<PartitionIndex> {
        record.key.as_deref().map(|key| partition_for_key(key, partitions))
    }
}
