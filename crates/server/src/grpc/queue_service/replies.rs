//! Direct replies: `ReceiveReplies`, and `PutMessages` to an address from it. They are sent from client to client, and never
//! stored.

use highwater_broker::{BrokerError, ReplyMailbox};
use highwater_proto::v1;
use highwater_types::ErrorCode;
use prost::Message as _;

use super::QueueCalls;
use crate::grpc::convert::broker_error::{shutting_down, status};
use crate::grpc::response_stream::{ResponseSender, StreamEnd};
use crate::queues::api_messages::{content, new_record};
use crate::quotas::Meter;

impl QueueCalls {
    /// Sends replies to the client that waits for them.
    pub(super) async fn reply(&self, request: v1::PutMessagesRequest) -> Result<(), BrokerError> {
        if request.delay_ms > 0 {
            return Err(BrokerError::invalid_request(
                "a direct reply cannot be delayed, because it is not stored",
            ));
        }
        for message in request.messages {
            let record = new_record(&request.queue, message)?;
            if !self.engine.reply(&request.queue, Some(record)).await {
                let message = "the client that waited for this reply is gone, or does not receive its replies";
                return Err(BrokerError::new(ErrorCode::UnknownQueue, message));
            }
        }
        Ok(())
    }

    /// Passes replies to a client until it ends the stream.
    pub(super) async fn pass_on_replies(
        self,
        mailbox: ReplyMailbox,
        meter: Meter,
        responses: ResponseSender<v1::ReceiveRepliesResponse>,
    ) {
        let end = tokio::select! {
            end = self.pass_on(mailbox, meter, &responses) => end,
            () = responses.closed() => StreamEnd::ClientGone,
        };
        responses.end(end).await;
    }

    async fn pass_on(
        &self,
        mut mailbox: ReplyMailbox,
        mut meter: Meter,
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
            let reply = Some(v1::DirectReply { body, headers });
            response = v1::ReceiveRepliesResponse { address: String::new(), reply };
        }
    }
}
