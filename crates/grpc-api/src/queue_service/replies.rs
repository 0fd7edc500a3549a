//! `ReceiveReplies`: direct replies are sent from client to client, and never stored.

use highwater_gateway::ReplyMailbox;
use highwater_gateway::convert::broker_error::{shutting_down, status};
use highwater_gateway::quotas::Meter;
use highwater_proto::v1;
use highwater_queues::api_messages::content;
use prost::Message as _;

use crate::Api;
use crate::response_stream::{ResponseSender, StreamEnd};

impl Api {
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
