//! `CommitStream`: the client commits offsets without waiting for the responses to earlier commits. One task
//! serves each stream. The coordinator accepts or rejects each commit separately. Commits that are stored in
//! the same log entry get their responses at the same time.

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _};
use highwater_gateway::convert::broker_error::{detail, shutting_down, status};
use highwater_gateway::{BrokerError, Session};
use highwater_proto::v1;
use highwater_proto::v1::commit_stream_response::Result as Outcome;
use prost::Message as _;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::response_stream::{ResponseSender, StreamEnd};

/// Maximum number of commits per stream that wait for the coordinator. `BYTES_WAITING_MAX` limits their total
/// size. At either limit, the node stops reading the stream until a commit completes. A message that arrives in
/// the meantime still counts toward the inbound budget.
const COMMITS_WAITING_MAX: usize = 1024;
const BYTES_WAITING_MAX: usize = 64 << 10;
/// Maximum number of responses waiting to be sent. Each response uses a few dozen bytes per offset.
pub(crate) const ANSWERS_WAITING_MAX: usize = 64;

/// Serves a stream until the client ends it. On shutdown, rejects new commits immediately, responds to all
/// earlier ones, and then ends the stream.
pub(crate) async fn serve<S>(
    caller: Session,
    mut requests: S,
    responses: ResponseSender<v1::CommitStreamResponse>,
    stopping: CancellationToken,
) where
    S: Stream<Item = Result<v1::CommitStreamRequest, Status>> + Send + Unpin,
{
    let (mut commits, mut bytes) = (FuturesUnordered::new(), 0);
    let mut end = None;
    while !commits.is_empty() || (end.is_none() && !stopping.is_cancelled()) {
        let has_room = commits.len() < COMMITS_WAITING_MAX && bytes < BYTES_WAITING_MAX;
        tokio::select! {
            biased;
            Some((answer, taken)) = commits.next() => {
                bytes -= taken;
                if responses.send(answer, 0).await.is_err() {
                    return;
                }
            }
            request = requests.next(), if end.is_none() && has_room => match request {
                Some(Ok(request)) => {
                    let taken = request.encoded_len();
                    bytes += taken;
                    end = caller.rights().check_login().err().map(|error| StreamEnd::Failed(status(error)));
                    let answer = answer(&caller, request, stopping.is_cancelled());
                    commits.push(async move { (answer.await, taken) });
                }
                Some(Err(broken)) => end = Some(StreamEnd::Failed(broken)),
                None => end = Some(StreamEnd::Ok),
            },
            () = stopping.cancelled(), if !stopping.is_cancelled() => {}
            () = responses.closed() => return,
        }
    }
    responses.end(end.unwrap_or_else(|| StreamEnd::Failed(status(shutting_down())))).await;
}

async fn answer(
    caller: &Session,
    asked: v1::CommitStreamRequest,
    is_stopping: bool,
) -> v1::CommitStreamResponse {
    let outcome = match asked.request {
        _ if is_stopping => Err(shutting_down()),
        Some(request) => caller.commit_offsets(request).await,
        None => Err(BrokerError::invalid_request("the field 'request' is not set")),
    };
    let result = match outcome {
        Ok(committed) => Outcome::Committed(committed),
        Err(error) => Outcome::Error(detail(error)),
    };
    v1::CommitStreamResponse { correlation_id: asked.correlation_id, result: Some(result) }
}
