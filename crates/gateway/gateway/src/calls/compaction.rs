//! `CompactPartition` and `DescribeCompaction`, which the partition's leader answers.

use std::time::Duration;

use highwater_broker::BrokerError;
use highwater_proto::v1;
use highwater_types::{PartitionIndex, limits};

use super::authorize::Authorize as _;
use crate::forward::{CallKind, Forwarding, PooledClient, await_response, deadline_after};
use crate::{Session, convert};

const FORWARD_TIMEOUT: Duration = Duration::from_millis(limits::ADMIN_TIMEOUT_MS);

impl Session {
    /// Lets all replicas of a partition compact and erase now.
    pub async fn compact_partition(
        &self,
        request: v1::CompactPartitionRequest,
    ) -> Result<v1::CompactPartitionResponse, BrokerError> {
        request.authorize(self)?;
        if let Some(leader) = Forwarding::target(&self.broker, self.origin, &request.topic, request.partition) {
            let PooledClient { mut client, slot: _slot } = self.forwarding.admin(&leader)?;
            let call = client.compact_partition(self.forwarding.request(request));
            return await_response(&leader, CallKind::Write, deadline_after(FORWARD_TIMEOUT), call).await;
        }
        let topic = convert::topic_ref(request.topic, &request.topic_id)?;
        let below = self.broker.partitions().compact_now(&topic, PartitionIndex(request.partition)).await?;
        Ok(v1::CompactPartitionResponse { below_offset: below.0 })
    }

    /// Reports how far each replica of a partition has compacted.
    pub async fn describe_compaction(
        &self,
        request: v1::DescribeCompactionRequest,
    ) -> Result<v1::DescribeCompactionResponse, BrokerError> {
        request.authorize(self)?;
        if let Some(leader) = Forwarding::target(&self.broker, self.origin, &request.topic, request.partition) {
            let PooledClient { mut client, slot: _slot } = self.forwarding.admin(&leader)?;
            let call = client.describe_compaction(self.forwarding.request(request));
            return await_response(&leader, CallKind::Read, deadline_after(FORWARD_TIMEOUT), call).await;
        }
        let topic = convert::topic_ref(request.topic, &request.topic_id)?;
        let described =
            self.broker.partitions().describe_compaction(&topic, PartitionIndex(request.partition)).await?;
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
