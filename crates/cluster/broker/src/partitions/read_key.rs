//! Reads the records of one key, with long polling.

use std::time::Duration;

use highwater_node_runtime::error::BrokerError;
use highwater_node_runtime::request::TopicRef;
use highwater_partition::{KeyQuery, KeyRecords, PartitionError};
use highwater_types::PartitionIndex;
use tokio::time::{Instant, sleep_until};

use super::Partitions;
use super::request_metrics::Operation;

impl Partitions {
    /// Reads a key from a partition that this node leads. Waits for at most `wait` if it has no record there yet.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic is not keyed, or if this node cannot serve the partition now.
    pub async fn read_key(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
        mut query: KeyQuery,
        wait: Duration,
    ) -> Result<KeyRecords, BrokerError> {
        let (deadline, bytes_max, mut examined_bytes) = (Instant::now() + wait, query.bytes_max, 0);
        loop {
            let route = self.route(topic, index)?;
            let watch = (Instant::now() < deadline).then(|| route.partition.watch_key(&query.key));
            let memory = self.outbound.admit(bytes_max).await;
            query.bytes_max = memory.bytes().max(1);
            let read = route.partition.read_key(&query).await.map_err(|error| {
                if matches!(error, PartitionError::Damaged { .. }) {
                    self.replicas.damage().notify_found();
                }
                self.explain(&error, &route)
            });
            let read = read.inspect_err(|error| self.counters.failed(Operation::Fetch, error))?;
            drop(memory);
            route.partition.traffic().read(read.records.len() as u64, read.examined_bytes as u64);
            examined_bytes += read.examined_bytes;
            let Some(watch) = watch.filter(|_| read.records.is_empty() && read.next_offset == read.end) else {
                return Ok(KeyRecords { examined_bytes, ..read });
            };
            tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Err(BrokerError::stopping()),
                () = watch.changed_after(&read) => {}
                () = sleep_until(deadline) => {}
            }
            query.from = query.from.and(Some(read.next_offset));
        }
    }
}
