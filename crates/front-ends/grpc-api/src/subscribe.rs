//! `Subscribe`: pushes records to the client while the client has credit. Each subscription is served by one
//! task.
//!
//! Invariant: records are read only while the client has credit and no push is waiting for room in the response
//! channel. A stream therefore holds at most three pushes (one in HTTP/2, one in the channel, and one waiting
//! for the channel) and the messages from other leaders that the gateway has received.

use futures_util::{Stream, StreamExt as _};
use highwater_gateway::convert::broker_error::shutting_down;
use highwater_proto::v1;
use highwater_readers::ReadSession;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::response_stream::heartbeats::Silence;
use crate::response_stream::{ResponseSender, StreamEnd};

/// Stream of one subscription.
pub(crate) struct SubscribeStream<S> {
    pub(crate) session: ReadSession,
    pub(crate) requests: S,
    pub(crate) responses: ResponseSender<v1::SubscribeResponse>,
    pub(crate) stopping: CancellationToken,
}

impl<S> SubscribeStream<S>
where
    S: Stream<Item = Result<v1::SubscribeRequest, Status>> + Send + Unpin,
{
    /// Serves the stream until the client ends it.
    pub(crate) async fn run(mut self) {
        let responses = self.responses.clone();
        let end = tokio::select! {
            end = self.serve() => end.err().unwrap_or(StreamEnd::Ok),
            () = responses.closed() => StreamEnd::ClientGone,
        };
        responses.end(end).await;
    }

    async fn serve(&mut self) -> Result<(), StreamEnd> {
        let start = match self.requests.next().await {
            Some(Ok(v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) })) => {
                start
            }
            Some(Ok(_)) => {
                return Err(StreamEnd::invalid_request("the first message of a subscription must be 'start'"));
            }
            Some(Err(broken)) => return Err(StreamEnd::Failed(broken)),
            None => return Ok(()),
        };
        let mut credit_left = i128::from(start.credit_bytes);
        let mut subscription = self.session.subscribe(start).await?;
        let (mut silence, mut is_half_closed) = (Silence::begin(), false);
        loop {
            let has_credit = credit_left > 0;
            tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Err(shutting_down().into()),
                request = self.requests.next(), if !is_half_closed => match request {
                    Some(request) => credit_left += i128::from(credit(request)?),
                    None => {
                        is_half_closed = true;
                        subscription.finish();
                        silence.restart();
                    }
                },
                next = subscription.next(has_credit) => {
                    let Some((message, bytes)) = next? else { return Ok(()) };
                    credit_left -= i128::try_from(bytes).unwrap_or(i128::MAX);
                    self.responses.send_fetched(message, bytes, data_of).await?;
                    silence.restart();
                }
                () = silence.long() => subscription.on_silence(has_credit),
            }
        }
    }
}

/// Returns the credit added by a message.
fn credit(request: Result<v1::SubscribeRequest, Status>) -> Result<u64, StreamEnd> {
    match request.map_err(StreamEnd::Failed)?.message {
        Some(v1::subscribe_request::Message::Credit(credit)) => Ok(credit.bytes),
        _ => Err(StreamEnd::invalid_request("every message after the first must be 'credit'")),
    }
}

fn data_of(response: &mut v1::SubscribeResponse) -> Option<&mut v1::RecordData> {
    match &mut response.message {
        Some(v1::subscribe_response::Message::Push(push)) => push.data.as_mut(),
        _ => None,
    }
}
