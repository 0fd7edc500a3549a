//! `ReceiveReplies`: direct replies are sent from client to client, and never stored.

use highwater_gateway::convert::broker_error::{detail, shutting_down, status};
use highwater_gateway::quotas::Meter;
use highwater_gateway::{BrokerError, MessageLimit, ReplyMailbox};
use highwater_proto::{VIRTUAL_HOST_KEY, v1};
use highwater_queues::api_messages::content;
use prost::Message as _;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::Api;
use crate::response_stream::{ResponseSender, StreamEnd};

impl Api {
    /// Passes replies to a client until it ends the stream.
    pub(super) async fn pass_on_replies(
        self,
        mailbox: ReplyMailbox,
        meter: Meter,
        limit: MessageLimit,
        responses: ResponseSender<v1::ReceiveRepliesResponse>,
    ) {
        let end = tokio::select! {
            end = self.pass_on(mailbox, meter, limit, &responses) => end,
            () = responses.closed() => StreamEnd::ClientGone,
        };
        responses.end(end).await;
    }

    async fn pass_on(
        &self,
        mut mailbox: ReplyMailbox,
        mut meter: Meter,
        limit: MessageLimit,
        responses: &ResponseSender<v1::ReceiveRepliesResponse>,
    ) -> StreamEnd {
        let address = mailbox.address().to_owned();
        let mut response = v1::ReceiveRepliesResponse { address, reply: None };
        loop {
            let bytes = if response.reply.is_some() { response.encoded_len() } else { 0 };
            meter.count(bytes);
            if let Err(end) = responses.send(response, bytes).await {
                return end;
            }
            meter.ready().await;
            let encoded = tokio::select! {
                biased;
                () = self.stopping.cancelled() => return StreamEnd::Failed(status(shutting_down())),
                encoded = mailbox.next() => encoded,
            };
            // A node encoded the record, so this never fails.
            let (body, headers) = content(v1::Record::decode(encoded).unwrap_or_default());
            let reply = Some(v1::DirectReply { body, headers, error: None });
            response = v1::ReceiveRepliesResponse { address: String::new(), reply };
            if let Some(error) = limit.refusal(response.encoded_len(), || "the reply".to_owned()) {
                let headers = response.reply.take().unwrap_or_default().headers;
                let headers = Vec::from_iter(headers.into_iter().find(is_correlation_id));
                response.reply =
                    Some(v1::DirectReply { headers, error: Some(detail(error)), ..Default::default() });
            }
        }
    }
}

/// Returns the virtual host from which a client expects its replies.
pub(super) fn host_of(metadata: &MetadataMap) -> Result<String, Status> {
    let Some(value) = metadata.get_bin(VIRTUAL_HOST_KEY) else { return Ok(String::new()) };
    let name = value.to_bytes().ok().and_then(|name| String::from_utf8(name.into()).ok());
    name.ok_or_else(|| {
        status(BrokerError::invalid_request(format!("'{VIRTUAL_HOST_KEY}' must be a name in UTF-8")))
    })
}

/// A real id is a short string of AMQP. A longer header with this name could break the stream by itself.
fn is_correlation_id(header: &v1::Header) -> bool {
    header.key == "correlation-id" && header.value().len() <= usize::from(u8::MAX)
}
