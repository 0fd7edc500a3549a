//! Deletes and compacts the records of partitions, moves their leaders, and recovers them.

use crate::convert::broker_error::detail;
use bytes::Bytes;
use highwater_broker::{BrokerError, DeleteRecords, Recovery, TopicRef};
use highwater_proto::v1;
use highwater_proto::v1::delete_records_result::Result as Deleted;
use highwater_types::{NodeId, Offset, PartitionIndex};

use super::{AdminCall, Call, Reply, Route, Scope};
use crate::leader_calls::Effect;
use crate::{Session, convert, to};

/// The partitions can have different leaders, so the handler splits the call.
impl AdminCall for v1::DeleteRecordsRequest {
    type Right = to::DeleteRecords;

    fn scope(&self) -> Scope<'_> {
        Scope::Topic(&self.topic, &self.topic_id)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let topic = convert::topic_ref(self.topic, &self.topic_id)?;
        let deletes = self.partitions.into_iter().map(read_deletion).collect::<Result<Vec<_>, _>>()?;
        let starts = call.session.leader_calls().delete_records(&topic, &deletes).await?;
        let results = deletes.iter().zip(starts).map(|(delete, start)| {
            let result = start
                .map_or_else(|error| Deleted::Error(detail(error)), |start| Deleted::LogStartOffset(start.0));
            v1::DeleteRecordsResult { partition: delete.partition.0, result: Some(result) }
        });
        Ok(v1::DeleteRecordsResponse { results: results.collect() })
    }
}

impl AdminCall for v1::EraseKeyRequest {
    type Right = to::DeleteRecords;

    fn scope(&self) -> Scope<'_> {
        Scope::Topic(&self.topic, &self.topic_id)
    }

    fn route(&self, session: &Session) -> Result<Route<'_>, BrokerError> {
        let (_, index, _) = home_of_key(session, self)?;
        // Without a condition, an attempt that arrives late would erase newer records.
        let effect = if self.expected_offset.is_some() { Effect::Idempotent } else { Effect::Once };
        Ok(Route::Partition(&self.topic, index.0, effect))
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let (topic, index, key) = home_of_key(call.session, &self)?;
        let since = self.expected_offset.map(convert::offset).transpose()?;
        let erased = call.broker().partitions().erase_key(&topic, index, key, since).await?;
        let offset = erased.eraser.map(|offset| offset.0);
        Ok(v1::EraseKeyResponse { partition: index.0, offset, had_records: erased.had_records })
    }
}

impl AdminCall for v1::CompactPartitionRequest {
    type Right = to::DeleteRecords;

    fn scope(&self) -> Scope<'_> {
        Scope::Topic(&self.topic, &self.topic_id)
    }

    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        Ok(Route::Partition(&self.topic, self.partition, Effect::Idempotent))
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let topic = convert::topic_ref(self.topic, &self.topic_id)?;
        let below = call.broker().partitions().compact_now(&topic, PartitionIndex(self.partition)).await?;
        Ok(v1::CompactPartitionResponse { below_offset: below.0 })
    }
}

impl AdminCall for v1::DescribeCompactionRequest {
    type Right = to::DescribeTopic;

    fn scope(&self) -> Scope<'_> {
        Scope::Topic(&self.topic, &self.topic_id)
    }

    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        Ok(Route::Partition(&self.topic, self.partition, Effect::Read))
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let topic = convert::topic_ref(self.topic, &self.topic_id)?;
        let described =
            call.broker().partitions().describe_compaction(&topic, PartitionIndex(self.partition)).await?;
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

impl AdminCall for v1::TransferLeaderRequest {
    type Right = to::AlterCluster;

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let partition = convert::partition_ref(self.topic, &self.topic_id, self.partition)?;
        let metadata_version =
            call.broker().admin().transfer_leader(&partition, NodeId(self.to_node_id)).await?;
        Ok(v1::TransferLeaderResponse { metadata_version })
    }
}

impl AdminCall for v1::RecoverPartitionRequest {
    type Right = to::AlterCluster;

    fn route(&self, _: &Session) -> Result<Route<'_>, BrokerError> {
        // The node with the best replica answers.
        Ok(Route::Hinted)
    }

    async fn run(self, call: &Call<'_, Self::Right>) -> Reply<Self> {
        let partition = convert::partition_ref(self.topic, &self.topic_id, self.partition)?;
        call.broker()
            .admin()
            .recover_partition(&partition, self.accepted_end_offset.map(Offset))
            .await
            .map(write_recovery)
    }
}

fn home_of_key(
    session: &Session,
    request: &v1::EraseKeyRequest,
) -> Result<(TopicRef, PartitionIndex, Bytes), BrokerError> {
    let key =
        request.key.clone().ok_or_else(|| BrokerError::invalid_request("name the key to erase in 'key'"))?;
    let topic = convert::topic_ref(request.topic.clone(), &request.topic_id)?;
    let index = session.broker.partitions().home_of_key(&topic, &key)?;
    Ok((topic, index, key))
}

/// Converts the request for one partition. Offset −1 means the high watermark.
fn read_deletion(partition: v1::DeleteRecordsPartition) -> Result<DeleteRecords, BrokerError> {
    let before = match partition.before_offset {
        -1 => None,
        offset => Some(convert::offset(offset)?),
    };
    Ok(DeleteRecords { partition: PartitionIndex(partition.partition), before })
}

fn write_recovery(Recovery { node, survivor, metadata_version }: Recovery) -> v1::RecoverPartitionResponse {
    let found = v1::RecoverPartitionResponse { node_id: node.0, metadata_version, ..Default::default() };
    match survivor {
        None => v1::RecoverPartitionResponse { has_leader: true, ..found },
        Some(survivor) => v1::RecoverPartitionResponse {
            lost_node_ids: survivor.lost.iter().map(|node| node.0).collect(),
            end_offset: survivor.log_end.0,
            may_lack_acknowledged: survivor.may_lack_acked_entries,
            ..found
        },
    }
}
