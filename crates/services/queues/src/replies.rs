//! Direct replies: sends a message to the node of a single client, without storing it. Between nodes, a reply is a
//! produce request whose topic is the client's address.

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, LeaderHint};
use highwater_gateway::calls::produce::deliver_reply;
use highwater_gateway::forward::Within;
use highwater_gateway::leader_calls::Effect;
use highwater_proto::v1;

use crate::QueueEngine;

/// Maximum time in which another node has to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

impl QueueEngine {
    /// Sends a direct reply. Without a record, only checks whether there is a client with this address. Returns false
    /// if the client is gone or does not receive its replies.
    pub(crate) fn reply<'a>(&'a self, address: &'a str, record: Option<v1::Record>) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(node) = self.0.broker.queues().reply_elsewhere(address) else {
                return deliver_reply(&self.0.broker, address, record.as_slice());
            };
            let sent = self.send_reply(&node, address, record).await;
            if let Err(error) = &sent {
                tracing::debug!(%error, "a direct reply was not delivered");
            }
            sent.is_ok()
        })
    }

    async fn send_reply(
        &self,
        node: &LeaderHint,
        address: &str,
        record: Option<v1::Record>,
    ) -> Result<(), BrokerError> {
        let records = v1::RecordList { records: record.into_iter().collect() };
        let request = v1::ProduceRequest {
            topic: address.to_owned(),
            data: Some(v1::produce_request::Data::Records(records)),
            ..v1::ProduceRequest::default()
        };
        self.0.forwarding.call(node, Effect::Once, request, Within::work(TIMEOUT)).await.map(drop)
    }
}
