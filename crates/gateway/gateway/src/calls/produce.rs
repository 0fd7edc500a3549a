//! `Produce`: appends one batch.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use highwater_broker::{Broker, BrokerError, LeaderHint, ProduceData, REPLY_ADDRESS_PREFIX};
use highwater_proto::v1;
use highwater_types::{ErrorCode, PartitionIndex};
use prost::Message as _;
use tokio::time::Instant;

use super::added_partitions::catch_up;
use super::authorize::Authorize as _;
use crate::Session;
use crate::convert::{self, broker_error};
use crate::forward::{Forwarding, Origin, PooledClient, await_response, deadline_after};
use crate::leader_calls::Effect;

impl Session {
    /// Appends a batch, on whichever node leads the partition. Returns once the batch is committed.
    pub async fn produce(&self, request: v1::ProduceRequest) -> Result<v1::ProduceResponse, BrokerError> {
        request.authorize(self)?;
        self.count_or_reject(convert::produce_size(&request))?;
        catch_up(&self.broker, &request.topic, request.partition).await?;
        produce(&self.broker, &self.forwarding, self.origin, request).await
    }
}

/// Returns the batch or the records in a request.
pub(crate) fn parse_data(request: v1::ProduceRequest) -> Result<ProduceData, BrokerError> {
    convert::produce_data(request.data, request.transactional_id)
        .map_err(|error| error.with_topic(request.topic).with_partition(PartitionIndex(request.partition)))
}

/// Appends a batch if this node leads the partition, or forwards it to the leader. Returns once the batch is
/// committed. A direct reply to a client of this node has an address instead of a topic, and is not stored.
pub fn produce<'a>(
    broker: &'a Arc<Broker>,
    forwarding: &'a Forwarding,
    origin: Origin,
    request: v1::ProduceRequest,
) -> BoxFuture<'a, Result<v1::ProduceResponse, BrokerError>> {
    Box::pin(async move {
        if origin == Origin::Node && request.topic.starts_with(REPLY_ADDRESS_PREFIX) {
            return accept_reply(broker, request);
        }
        let deadline = convert::produce_deadline(request.timeout_ms);
        let memory = Arc::new(broker.partitions().admit(convert::produce_size(&request), deadline).await?);
        let location = Forwarding::locate(broker, origin, &request);
        match &location.leader_elsewhere {
            Some(leader) => forward(forwarding, leader, request, deadline).await,
            None => {
                let submission =
                    broker.partitions().submit(location, parse_data(request)?, Some(memory), deadline)?;
                let produced = submission.queued().await?.await?;
                Ok(convert::produced(&produced))
            }
        }
    })
}

pub(super) async fn forward(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    mut request: v1::ProduceRequest,
    deadline: Instant,
) -> Result<v1::ProduceResponse, BrokerError> {
    let PooledClient { mut client, slot: _slot } = forwarding.log(leader)?;
    let left = deadline.saturating_duration_since(Instant::now());
    request.timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
    let call = client.produce(forwarding.request(request));
    let produced = await_response(leader, Effect::Once, deadline_after(left), call).await?;
    Ok(v1::ProduceResponse { leader: Some(broker_error::hint(leader.clone())), ..produced })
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
