//! `GroupSession`: a complete consumer in one stream. The node acts as a group member on behalf of the
//! client. Each session is served by one task.
//!
//! ```text
//! client ─▶ commits, releases ─▶ CommitQueue ─▶ coordinator
//! client ◀─ assigned, revoked ◀─ ClientAssignment ◀─ SessionMember ◀─▶ coordinator
//! client ◀─ records ◀─ Reader ◀─ leaders of the partitions
//! ```
//!
//! Invariants:
//! - The client is notified that a partition is assigned before it receives any of the partition's records.
//!   After the partition has been revoked, the client receives no more of its records.
//! - A partition is returned to the group only after the client has released it and received the results of
//!   all earlier commits. If the client was never notified of the assignment, the partition is returned
//!   immediately.
//! - Records are read only while the client has credit. A session holds at most one fetch response per leader,
//!   plus three messages with records on their way to the client: one in HTTP/2, one in the channel, and one
//!   waiting for the channel.
//! - A client leaves the group only by half-closing the stream, or by letting its lease expire. If the stream
//!   ends in any other way, the member remains in the group until its session timeout.

mod client_assignment;
mod commit_queue;
mod first_commit;
mod leader_fetches;
mod member;
mod options;
mod pacing;
mod partition_cursor;
mod partition_cursors;
mod reader;
mod session;
mod start_offset;
mod topic_names;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, Stream, StreamExt as _};
use highwater_gateway::calls::authorize::Authorize as _;
use highwater_gateway::convert::broker_error::shutting_down;
use highwater_gateway::inbound_body::RequestAborted;
use highwater_gateway::{BrokerError, Session};
use highwater_proto::v1;
use highwater_proto::v1::group_session_request::Message as RequestMessage;
use highwater_types::{ErrorCode, Random};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use self::commit_queue::CommitQueue;
use self::member::SessionMember;
use self::options::SessionOptions;
use self::pacing::Pacing;
use self::reader::{Reader, Sources};
use self::session::SessionState;
use crate::response_stream::{ResponseSender, StreamEnd};

/// Minimum and maximum delay before a request to the group's coordinator is retried.
const COORDINATOR_RETRY: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

/// Stream of one session.
pub(crate) struct GroupSession<S> {
    pub(crate) caller: Session,
    pub(crate) random: Arc<dyn Random>,
    /// Address of the client.
    pub(crate) host: Option<SocketAddr>,
    pub(crate) requests: S,
    /// Whether the client aborted the request instead of half-closing the stream.
    pub(crate) aborted: RequestAborted,
    pub(crate) responses: ResponseSender<v1::GroupSessionResponse>,
    pub(crate) stopping: CancellationToken,
}

/// Why a client leaves its group.
enum Departure {
    HalfClosed,
    LeaseExpired,
}

impl<S> GroupSession<S>
where
    S: Stream<Item = Result<v1::GroupSessionRequest, Status>> + Send + Unpin,
{
    /// Serves the stream until the client leaves the group or disconnects.
    pub(crate) async fn run(mut self) {
        let responses = self.responses.clone();
        let (mut session, lease) = match self.start().await {
            Ok(started) => started,
            Err(end) => return responses.end(end).await,
        };
        let end = tokio::select! {
            biased;
            end = self.serve(&mut session, lease) => end,
            () = responses.closed() => Err(StreamEnd::ClientGone),
        };
        let end = match end {
            Err(StreamEnd::ClientGone) => self.read_remaining_messages(&mut session),
            end => end,
        };
        let end = match end {
            Ok(Departure::HalfClosed) => session.leave().await,
            Ok(Departure::LeaseExpired) => {
                tracing::info!(client = ?self.host, "a member leaves its group, because its lease has expired");
                session.leave().await;
                let message = "the client sent nothing for lease_ms, and has lost its partitions: start a session \
                               without member_id, and send a credit of 0 bytes while there is nothing else to send";
                BrokerError::new(ErrorCode::FencedMember, message).into()
            }
            Err(end) => end,
        };
        responses.end(end).await;
    }

    /// Processes the messages that the client sent before it disconnected. Returns `Ok` if the client
    /// half-closed the stream, which means that it leaves the group.
    fn read_remaining_messages(&mut self, session: &mut SessionState) -> Result<Departure, StreamEnd> {
        while let Some(request) = self.requests.next().now_or_never() {
            match request {
                Some(request) => session.on_message(request.map_err(|_| StreamEnd::ClientGone)?)?,
                None if self.aborted.is_set() => break,
                None => return Ok(Departure::HalfClosed),
            }
        }
        Err(StreamEnd::ClientGone)
    }

    /// Reads the first message of the stream and creates the session. Also returns its lease.
    async fn start(&mut self) -> Result<(SessionState, Option<Duration>), StreamEnd> {
        let start = match self.requests.next().await {
            Some(Ok(v1::GroupSessionRequest { message: Some(RequestMessage::Start(start)) })) => start,
            Some(Ok(_)) => {
                return Err(StreamEnd::invalid_request("the first message of a session must be 'start'"));
            }
            Some(Err(broken)) => return Err(StreamEnd::Failed(broken)),
            None => return Err(StreamEnd::Ok),
        };
        let options = SessionOptions::parse(start)?;
        let SessionOptions { join, rebalance_timeout, read_options, credit_bytes, lease, reports } = options;
        join.authorize(&self.caller)?;
        let (caller, random, group) = (&self.caller, &self.random, join.group.clone());
        let reader = Reader::new(Sources { caller: caller.clone(), group: group.clone() }, read_options);
        let member = SessionMember::new(caller.clone(), self.host, join, rebalance_timeout, Arc::clone(random));
        let commits = CommitQueue::new(caller.clone(), group, Arc::clone(random));
        let (responses, pacing) =
            (self.responses.clone(), Pacing::new(rebalance_timeout, reports, Instant::now()));
        Ok((SessionState::new(caller.clone(), responses, member, reader, commits, credit_bytes, pacing), lease))
    }

    /// Serves the client until it leaves the group.
    async fn serve(
        &mut self,
        session: &mut SessionState,
        lease: Option<Duration>,
    ) -> Result<Departure, StreamEnd> {
        let mut heard_at = Instant::now();
        loop {
            // The client is not to blame while the node does not read its messages.
            let can_expire = lease.is_some() && session.has_room();
            let expires_at = heard_at + lease.unwrap_or_default();
            let request = tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Err(shutting_down().into()),
                request = self.requests.next(), if session.has_room() => request,
                () = sleep_until(expires_at), if can_expire => return Ok(Departure::LeaseExpired),
                worked = session.work() => {
                    worked?;
                    continue;
                }
            };
            heard_at = Instant::now();
            match request {
                Some(Ok(request)) => session.on_message(request)?,
                Some(Err(error)) if !self.aborted.is_set() => return Err(StreamEnd::Failed(error)),
                None if !self.aborted.is_set() => return Ok(Departure::HalfClosed),
                Some(Err(_)) | None => return Err(StreamEnd::ClientGone),
            }
        }
    }
}
