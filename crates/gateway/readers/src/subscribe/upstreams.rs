//! Streams to the other nodes that lead partitions of a subscription. An unresponsive leader delays only its
//! own partitions.
//!
//! This node grants each leader credit for about one push, regardless of the client's credit. It renews the
//! credit as it forwards the leader's messages to the client. This limits the memory used per leader.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use highwater_broker::{BrokerError, LeaderHint};
use highwater_proto::v1;
use highwater_proto::v1::subscribe_request::Message as RequestMessage;
use highwater_proto::v1::subscribe_response::Message as ResponseMessage;
use highwater_types::{ErrorCode, PartitionIndex};
use tokio::sync::mpsc;
use tokio::time::timeout_at;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::forward::{
    CallSlot, Forwarding, PooledClient, await_response, call_error, deadline_after,
};
use highwater_gateway::leader_calls::Effect;

/// Timeout for a leader to report the start offsets of its partitions.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of credit messages queued for a leader. Each one renews at least half of the leader's
/// credit.
const CREDITS_WAITING_MAX: usize = 4;

/// Request to one leader.
pub(super) struct LeaderRequest {
    pub(super) leader: LeaderHint,
    pub(super) start: v1::SubscribeStart,
}

/// Streams to all other nodes that lead subscribed partitions.
#[derive(Default)]
pub(super) struct Upstreams {
    /// Streams being opened. Their leaders have not reported the start offsets of all partitions yet.
    beginning: Vec<(LeaderHint, BeginFuture)>,
    open: Vec<Upstream>,
    /// Index in `open` of the stream to poll first. Advances, so that the leaders are polled round-robin.
    turn: usize,
    /// Messages for the client that have not been forwarded yet. Each reports the start or end of the
    /// subscription to a partition.
    notices: VecDeque<v1::SubscribeResponse>,
}

/// Result of opening a stream: the stream (`None` if it could not be opened) and the first messages for the
/// client. These messages contain the start offset or error of each partition.
type Begun = (Option<Upstream>, Vec<v1::SubscribeResponse>);

type BeginFuture = Pin<Box<dyn Future<Output = Begun> + Send>>;

struct Upstream {
    leader: LeaderHint,
    topic: String,
    /// Partitions on this stream whose subscription has not ended yet.
    partitions: BTreeSet<u32>,
    requests: mpsc::Sender<v1::SubscribeRequest>,
    pushes: Streaming<v1::SubscribeResponse>,
    credit_bytes: u64,
    /// Number of bytes forwarded to the client since the leader's credit was last renewed.
    spent_credit_bytes: u64,
    _slot: CallSlot,
}

impl Upstreams {
    /// Prepares a stream. It is opened on the next poll.
    pub(super) fn begin(&mut self, forwarding: &Forwarding, wanted: LeaderRequest) {
        let (leader, credit_bytes) = (wanted.leader.clone(), u64::from(wanted.start.max_push_bytes));
        let begun: BeginFuture = Box::pin(begin(forwarding.clone(), wanted, credit_bytes));
        self.beginning.push((leader, begun));
    }

    /// Cancels the stream to a leader.
    pub(super) fn close(&mut self, leader: &LeaderHint) {
        self.beginning.retain(|(other, _)| other != leader);
        self.open.retain(|upstream| upstream.leader != *leader);
    }

    /// Like [`Self::next_notice`], without waiting.
    pub(super) fn take_notice(&mut self) -> Option<v1::SubscribeResponse> {
        self.notices.pop_front()
    }

    /// Returns the next message that reports the start or end of the subscription to a partition. Waits forever
    /// if there is none. Cancel-safe.
    pub(super) async fn next_notice(&mut self) -> v1::SubscribeResponse {
        poll_fn(|context| self.poll_notice(context)).await
    }

    /// Returns the next message from any leader. Waits forever if there is no leader to read from. Cancel-safe.
    pub(super) async fn next(&mut self) -> v1::SubscribeResponse {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_notice(&mut self, context: &mut Context<'_>) -> Poll<v1::SubscribeResponse> {
        loop {
            if let Some(message) = self.notices.pop_front() {
                return Poll::Ready(message);
            }
            let begun = self.beginning.iter_mut().enumerate().find_map(|(place, (_, begun))| {
                match begun.as_mut().poll(context) {
                    Poll::Ready(begun) => Some((place, begun)),
                    Poll::Pending => None,
                }
            });
            let Some((place, (upstream, said))) = begun else { return Poll::Pending };
            drop(self.beginning.remove(place));
            self.notices.extend(said);
            self.open.extend(upstream.filter(|upstream| !upstream.partitions.is_empty()));
        }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<v1::SubscribeResponse> {
        loop {
            if let Poll::Ready(message) = self.poll_notice(context) {
                return Poll::Ready(message);
            }
            let count = self.open.len();
            let ready = (0..count).map(|step| (self.turn + step) % count).find_map(|place| {
                match self.open[place].pushes.poll_next_unpin(context) {
                    Poll::Ready(message) => Some((place, message)),
                    Poll::Pending => None,
                }
            });
            let Some((place, message)) = ready else { return Poll::Pending };
            self.turn = place + 1;
            if let Some(Ok(message)) = message {
                let upstream = &mut self.open[place];
                upstream.on_message(&message);
                if upstream.partitions.is_empty() {
                    self.open.remove(place);
                }
                return Poll::Ready(message);
            }
            let gone = self.open.remove(place);
            let error = gone.end_error(message.and_then(Result::err));
            self.notices.extend(
                gone.partitions.iter().map(|&partition| partition_error(&gone.topic, partition, &error)),
            );
        }
    }
}

impl Upstream {
    /// Handles a message from the leader. An error ends the subscription to one partition or to all of them.
    /// Pushed records use up the leader's credit, which is renewed as needed.
    fn on_message(&mut self, message: &v1::SubscribeResponse) {
        match &message.message {
            Some(ResponseMessage::Error(error)) => match error.partition {
                Some(partition) => drop(self.partitions.remove(&partition)),
                None => self.partitions.clear(),
            },
            Some(ResponseMessage::Push(push)) => {
                self.spent_credit_bytes += push.charged_bytes;
                if self.spent_credit_bytes > self.credit_bytes / 2 {
                    let bytes = std::mem::take(&mut self.spent_credit_bytes);
                    let credit = v1::SubscribeCredit { bytes };
                    // Ignore the error. The channel always has room, so this fails only if the stream has
                    // ended. The next poll then returns the reason.
                    let _ = self
                        .requests
                        .try_send(v1::SubscribeRequest { message: Some(RequestMessage::Credit(credit)) });
                }
            }
            None => {}
        }
    }

    fn end_error(&self, status: Option<Status>) -> BrokerError {
        match status {
            Some(status) => call_error(&self.leader, Effect::Read, &status),
            None => {
                let LeaderHint { node, address } = &self.leader;
                let message = format!("the leader, node {node} at {address}, ended the subscription");
                BrokerError::new(ErrorCode::Unavailable, message)
            }
        }
    }
}

/// Opens the stream to a leader and waits until the leader has reported the start offset of each partition.
async fn begin(forwarding: Forwarding, wanted: LeaderRequest, credit_bytes: u64) -> Begun {
    let LeaderRequest { leader, start } = wanted;
    let partitions: BTreeSet<u32> = start.partitions.iter().map(|wanted| wanted.partition).collect();
    let topic = start.topic.clone();
    let start = v1::SubscribeStart { credit_bytes, ..start };
    let mut said = Vec::with_capacity(partitions.len());
    let begun = open(&forwarding, &leader, start).await;
    let (requests, pushes, slot) = match begun {
        Ok(open) => open,
        Err(error) => {
            said.extend(partitions.iter().map(|&partition| partition_error(&topic, partition, &error)));
            return (None, said);
        }
    };
    let count = partitions.len();
    let mut upstream = Upstream {
        leader,
        topic,
        partitions,
        requests,
        pushes,
        credit_bytes,
        spent_credit_bytes: 0,
        _slot: slot,
    };
    let deadline = deadline_after(START_TIMEOUT);
    for _ in 0..count {
        let error = match timeout_at(deadline, upstream.pushes.message()).await {
            Ok(Ok(Some(start))) => {
                upstream.on_message(&start);
                said.push(start);
                continue;
            }
            Ok(Ok(None)) => upstream.end_error(None),
            Ok(Err(status)) => upstream.end_error(Some(status)),
            Err(_) => upstream.end_error(Some(Status::unavailable("it did not answer in time"))),
        };
        said.extend(
            upstream.partitions.iter().map(|&partition| partition_error(&upstream.topic, partition, &error)),
        );
        return (None, said);
    }
    (Some(upstream), said)
}

type Opened = (mpsc::Sender<v1::SubscribeRequest>, Streaming<v1::SubscribeResponse>, CallSlot);

async fn open(
    forwarding: &Forwarding,
    leader: &LeaderHint,
    start: v1::SubscribeStart,
) -> Result<Opened, BrokerError> {
    let PooledClient { mut client, slot } = forwarding.subscriber(leader)?;
    let (requests, receiver) = mpsc::channel(CREDITS_WAITING_MAX);
    // Ignore the result, because a new channel always has room.
    let _ = requests.try_send(v1::SubscribeRequest { message: Some(RequestMessage::Start(start)) });
    let call = client.subscribe(forwarding.request(ReceiverStream::new(receiver)));
    let pushes = await_response(leader, Effect::Read, deadline_after(START_TIMEOUT), call).await?;
    Ok((requests, pushes, slot))
}

/// Builds the message that tells the client that its subscription to a partition ended with an error.
pub(super) fn partition_error(topic: &str, partition: u32, error: &BrokerError) -> v1::SubscribeResponse {
    let error = error.clone().with_topic(topic).with_partition(PartitionIndex(partition));
    v1::SubscribeResponse { message: Some(ResponseMessage::Error(detail(error))) }
}
