//! Starts the compaction of a partition, and reports its progress. Any node passes these calls on to the leader.

use highwater_proto::v1::{CompactPartitionRequest, DescribeCompactionRequest, DescribeCompactionResponse};
use highwater_types::{Offset, PartitionIndex};

use super::Admin;
use crate::connections::Server;
use crate::error::ClientError;

impl Admin {
    /// Lets all replicas of a partition compact it now, and erase the superseded records from all their files. Returns the
    /// offset below which they will, without waiting for them. May be repeated.
    ///
    /// # Errors
    /// Returns an error if the topic's `cleanup.policy` lacks `compact`, or if the partition has no leader.
    pub async fn compact_partition(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Offset, ClientError> {
        let call = |server: Server| {
            let request = CompactPartitionRequest {
                topic: topic.to_owned(),
                topic_id: String::new(),
                partition: partition.0,
            };
            async move { server.admin().compact_partition(request).await }
        };
        Ok(Offset(self.cluster.connections.read_any(call).await?.below_offset))
    }

    /// Reports what a pass would free, and how far each replica has compacted and erased. Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the partition has no leader.
    pub async fn describe_compaction(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<DescribeCompactionResponse, ClientError> {
        let call = |server: Server| {
            let request = DescribeCompactionRequest {
                topic: topic.to_owned(),
                topic_id: String::new(),
                partition: partition.0,
            };
            async move { server.admin().describe_compaction(request).await }
        };
        self.cluster.connections.read_any(call).await
    }
}
