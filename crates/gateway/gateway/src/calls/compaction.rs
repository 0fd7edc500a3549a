//! `CompactPartition` and `DescribeCompaction`, which the partition's leader answers.

use highwater_broker::{BrokerError, TopicRef};
use highwater_proto::v1;
use highwater_types::PartitionIndex;

use super::authorize::Authorize as _;
use crate::leader_calls::{Effect, Place};
use crate::{Session, convert};

impl Session {
    /// Lets all replicas of a partition compact and erase now.
    pub async fn compact_partition(
        &self,
        request: v1::CompactPartitionRequest,
    ) -> Result<v1::CompactPartitionResponse, BrokerError> {
        request.authorize(self)?;
        let (topic, index) =
            (&convert::topic_ref(request.topic.clone(), &request.topic_id)?, PartitionIndex(request.partition));
        let here = || async move {
            let below = self.broker.partitions().compact_now(topic, index).await?;
            Ok(v1::CompactPartitionResponse { below_offset: below.0 })
        };
        self.administer(Place::Partition(&topic.name, index.0), Effect::Idempotent, &request, here).await
    }

    /// Reports how far each replica of a partition has compacted.
    pub async fn describe_compaction(
        &self,
        request: v1::DescribeCompactionRequest,
    ) -> Result<v1::DescribeCompactionResponse, BrokerError> {
        request.authorize(self)?;
        let (topic, index) =
            (&convert::topic_ref(request.topic.clone(), &request.topic_id)?, PartitionIndex(request.partition));
        let here = || self.describe_compaction_here(topic, index);
        self.administer(Place::Partition(&topic.name, index.0), Effect::Read, &request, here).await
    }

    async fn describe_compaction_here(
        &self,
        topic: &TopicRef,
        index: PartitionIndex,
    ) -> Result<v1::DescribeCompactionResponse, BrokerError> {
        let described = self.broker.partitions().describe_compaction(topic, index).await?;
        let replicas = described.replicas.into_iter().map(|(node, status)| {
            let (is_reachable, status) = (status.is_some(), status.unwrap_or_default());
            v1::ReplicaCompaction {
                node_id: node.0,
                is_reachable,
                clean_below_offset: status.clean_below.0,
                erased_below_offset: status.erased_below.0,
                keys_erased_below_offset: status.keys_erased_below.0,
                pass_percent: status.pass_percent,
                failure: status.failure.unwrap_or_default(),
            }
        });
        let (dirty_bytes, reclaimable_bytes) = (described.dirty_bytes, described.reclaimable_bytes);
        Ok(v1::DescribeCompactionResponse { dirty_bytes, reclaimable_bytes, replicas: replicas.collect() })
    }
}
