//! `Produce`: appends one batch.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, ProduceData, REPLY_ADDRESS_PREFIX};
use highwater_proto::v1;
use highwater_types::{ErrorCode, PartitionIndex};
use prost::Message as _;

use super::added_partitions::catch_up;
use super::authorize::Authorize as _;
use crate::Session;
use crate::convert::{self, broker_error};
use crate::forward::{Forwarding, Origin};

impl Session {
    /// Appends a batch, on whichever node leads the partition. Returns once the batch is committed. A direct reply to a
    /// client of this node has an address instead of a topic, and is not stored.
    pub fn produce(
        &self,
        request: v1::ProduceRequest,
    ) -> BoxFuture<'_, Result<v1::ProduceResponse, BrokerError>> {
        Box::pin(async move {
            request.authorize(self)?;
            let bytes = convert::produce_size(&request);
            self.count_or_reject(bytes)?;
            catch_up(&self.broker, &request.topic, request.partition).await?;
            if self.origin == Origin::Node && request.topic.starts_with(REPLY_ADDRESS_PREFIX) {
                return accept_reply(&self.broker, request);
            }
            let (partitions, deadline) =
                (self.broker.partitions(), convert::produce_deadline(request.timeout_ms));
            let memory = Arc::new(partitions.admit(bytes, deadline).await?);
            let location = Forwarding::locate(&self.broker, self.origin, &request);
            if let Some(leader) = location.leader_elsewhere {
                let produced = self.leader_calls().produce_at(&leader, request, deadline).await?;
                return Ok(v1::ProduceResponse { leader: Some(broker_error::hint(leader)), ..produced });
            }
            let submission = partitions.submit(location, parse_data(request)?, Some(memory), deadline)?;
            Ok(convert::produced(&submission.queued().await?.await?))
        })
    }
}

/// Returns the batch or the records in a request.
pub(crate) fn parse_data(request: v1::ProduceRequest) -> Result<ProduceData, BrokerError> {
    convert::produce_data(request.data, request.transactional_id)
        .map_err(|error| error.with_topic(request.topic).with_partition(PartitionIndex(request.partition)))
}

/// Delivers a direct reply from another node to a client of this node.
///
/// # Errors
/// Returns an error if the client is gone or does not receive its replies.
fn accept_reply(broker: &Broker, request: v1::ProduceRequest) -> Result<v1::ProduceResponse, BrokerError> {
    let records = match request.data {
        Some(v1::produce_request::Data::Records(list)) => list.records,
        _ => Vec::new(),
    };
    match deliver_reply(broker, &request.topic, &records) {
        true => Ok(v1::ProduceResponse::default()),
        false => {
            let message = "the client that waited for this reply is gone, or does not receive its replies";
            Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, message))
        }
    }
}

/// Passes a direct reply to a client of this node. Without a record, only checks whether the client exists.
pub fn deliver_reply(broker: &Broker, address: &str, records: &[v1::Record]) -> bool {
    let content = records.first().map(|record| record.encode_to_vec().into());
    broker.queues().deliver_reply(address, content)
}
