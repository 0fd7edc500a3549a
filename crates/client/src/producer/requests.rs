//! The requests that append a batch or obtain a producer id.

use std::time::Duration;

use highwater_proto::v1::{
    InitProducerRequest, ProduceRequest, ProduceStreamRequest, TransactionHandle, produce_request,
};
use highwater_types::{ProducerEpoch, ProducerId};

use crate::cluster::Cluster;
use crate::connections::Server;
use crate::error::ClientError;
use crate::producer::identity::Identity;
use crate::producer::partition_queue::{CorrelationId, ToSend};
use crate::topic::PartitionKey;

/// Builds the request to append a batch. The request shares the memory of the records, unless they are compressed or
/// the batch has been sent before. A compressed batch is compressed again for each attempt, because keeping both forms
/// would take more memory.
pub(crate) fn produce(
    key: &PartitionKey,
    correlation: CorrelationId,
    to_send: ToSend<'_>,
    transaction: Option<&TransactionHandle>,
    timeout: Duration,
) -> Result<ProduceStreamRequest, ClientError> {
    let Identity { id, epoch } = to_send.identity;
    let batch = to_send.batch.records.build_smallest_as(id, epoch, to_send.sequence);
    let batch = batch.map_err(ClientError::InvalidRecords)?;
    Ok(ProduceStreamRequest {
        correlation_id: correlation.0,
        request: Some(ProduceRequest {
            topic: key.topic.to_string(),
            topic_id: key.topic_id.to_string(),
            partition: key.partition.0,
            transactional_id: transaction.map(|handle| handle.transactional_id.clone()).unwrap_or_default(),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            data: Some(produce_request::Data::Batch(batch.into_bytes())),
        }),
    })
}

/// Obtains a unique producer id from any server. Cancel-safe, because unused ids cost nothing.
pub(crate) async fn init_producer(cluster: &Cluster) -> Result<Identity, ClientError> {
    let call = |server: Server| async move { server.log().init_producer(InitProducerRequest {}).await };
    // Like a read, because a second id is harmless, and all records wait while a dead node does not answer.
    let response = cluster.connections.read_any(call).await?;
    let epoch = i16::try_from(response.producer_epoch).ok().filter(|epoch| *epoch >= 0);
    match epoch {
        Some(epoch) if response.producer_id >= 0 => {
            Ok(Identity { id: ProducerId(response.producer_id), epoch: ProducerEpoch(epoch) })
        }
        _ => Err(cluster.protocol("a producer id or epoch that is out of range")),
    }
}
