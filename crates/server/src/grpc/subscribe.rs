//! `Subscribe`: pushes records to the client while the client has credit. Each subscription is served by one
//! task.
//!
//! Invariant: records are read only while the client has credit and no push is waiting for room in the response
//! channel. A stream therefore holds at most three pushes (one in HTTP/2, one in the channel, and one waiting
//! for the channel) and the messages from other leaders in [`upstreams`].

mod sources;
mod upstreams;

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use highwater_broker::{Broker, BrokerError, StartAt, Subscribe, SubscriptionRead};
use highwater_proto::v1;
use highwater_types::{Offset, PartitionIndex, TimestampMs, limits};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use self::sources::{Next, Sources};
use super::convert;
use super::forward::{Forwarding, Origin};
use super::record_format::RecordFormat;
use super::response_stream::{ResponseSender, StreamEnd};
use crate::access::Rights;
use crate::grpc::authorize::Authorize as _;
use crate::grpc::convert::broker_error::{detail, shutting_down, status};
use crate::quotas::Meter;

/// Stream of one subscription.
pub(crate) struct SubscribeStream<S> {
    pub(crate) broker: Arc<Broker>,
    pub(crate) forwarding: Forwarding,
    pub(crate) rights: Rights,
    pub(crate) meter: Meter,
    pub(crate) origin: Origin,
    pub(crate) requests: S,
    pub(crate) responses: ResponseSender<v1::SubscribeResponse>,
    pub(crate) stopping: CancellationToken,
}

/// The client's credit and options.
struct SubscribeOptions {
    /// The topic, as specified by the client. Used to check before each push that the client still has access.
    topic: v1::SubscribeStart,
    credit: i128,
    push_bytes_max: usize,
    format: RecordFormat,
}

impl<S> SubscribeStream<S>
where
    S: Stream<Item = Result<v1::SubscribeRequest, Status>> + Send + Unpin,
{
    /// Serves the stream until the client ends it.
    pub(crate) async fn run(mut self) {
        let responses = self.responses.clone();
        let end = tokio::select! {
            end = self.serve() => end,
            () = responses.closed() => StreamEnd::ClientGone,
        };
        responses.end(end).await;
    }

    async fn serve(&mut self) -> StreamEnd {
        match self.start().await {
            Ok((sources, options)) => match self.push_all(sources, options).await {
                Ok(()) => StreamEnd::Ok,
                Err(end) => end,
            },
            Err(end) => end,
        }
    }

    /// Reads the first message and starts the subscription.
    async fn start(&mut self) -> Result<(Sources, SubscribeOptions), StreamEnd> {
        let start = match self.requests.next().await {
            Some(Ok(v1::SubscribeRequest { message: Some(v1::subscribe_request::Message::Start(start)) })) => {
                start
            }
            Some(Ok(_)) => return Err(protocol("the first message of a subscription must be 'start'")),
            Some(Err(broken)) => return Err(StreamEnd::Failed(broken)),
            None => return Err(StreamEnd::Ok),
        };
        let failed = |error| StreamEnd::Failed(status(error));
        start.authorize(&self.rights, &self.broker).map_err(failed)?;
        let topic = v1::SubscribeStart {
            topic: start.topic.clone(),
            topic_id: start.topic_id.clone(),
            ..Default::default()
        };
        let options = SubscribeOptions {
            topic,
            credit: i128::from(start.credit_bytes),
            push_bytes_max: convert::bytes_or(start.max_push_bytes, limits::PUSH_BYTES_DEFAULT)
                .min(limits::PUSH_BYTES_MAX),
            format: RecordFormat::parse(start.format).map_err(failed)?,
        };
        let (forwarding, origin, max) = (&self.forwarding, self.origin, options.push_bytes_max);
        let started = Sources::start(&self.broker, forwarding, origin, start, max).await;
        Ok((started.map_err(failed)?, options))
    }

    /// Reports the start offset of each partition led by this node, without waiting for the other leaders.
    /// Then pushes records while the client has credit.
    async fn push_all(&mut self, mut sources: Sources, mut options: SubscribeOptions) -> Result<(), StreamEnd> {
        if let Some(subscription) = &mut sources.local {
            let topic_id = subscription.topic_id().to_string();
            while let Some((partition, started)) = subscription.next_start() {
                let message = match started {
                    Ok(fetched) => push(partition, &topic_id, convert::batches(fetched), 0),
                    Err(error) => failed_partition(error),
                };
                self.responses.send(message, 0).await?;
            }
        }
        loop {
            let has_credit = options.credit > 0;
            tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Err(StreamEnd::Failed(status(shutting_down()))),
                request = self.requests.next() => match request {
                    Some(request) => options.credit += i128::from(credit(request)?),
                    None => return Ok(()),
                },
                next = async {
                    self.meter.ready().await;
                    sources.next(options.push_bytes_max, has_credit).await
                }, if has_credit || sources.has_notice() => {
                    // The client might have lost access while it was waiting for records.
                    let allowed = options.topic.authorize(&self.rights, &self.broker);
                    allowed.map_err(|error| StreamEnd::Failed(status(error)))?;
                    match next {
                        Next::Local(pushed) => self.push_records(&mut sources, &mut options, pushed).await?,
                        Next::Remote(message) => self.forward_message(&mut options, message).await?,
                        Next::Done => return Ok(()),
                    }
                }
            }
        }
    }

    /// Pushes the records from one partition and deducts their size from the credit.
    async fn push_records(
        &mut self,
        sources: &mut Sources,
        options: &mut SubscribeOptions,
        (partition, from, result): SubscriptionRead,
    ) -> Result<(), StreamEnd> {
        let Some(subscription) = &mut sources.local else { return Ok(()) };
        let topic_id = subscription.topic_id().to_string();
        let rendered = result.and_then(|fetched| options.format.render(fetched, from, options.push_bytes_max));
        match rendered {
            Ok((data, bytes)) => {
                subscription.advance(partition, Offset(data.next_offset));
                options.credit -= i128::try_from(bytes).unwrap_or(i128::MAX);
                self.meter.count(bytes);
                self.responses.send(push(partition, &topic_id, data, bytes), bytes).await
            }
            Err(error) => {
                subscription.end(partition);
                self.responses.send(failed_partition(error.with_partition(partition)), 0).await
            }
        }
    }

    /// Forwards a message from another leader and deducts its size from the credit.
    async fn forward_message(
        &mut self,
        options: &mut SubscribeOptions,
        message: v1::SubscribeResponse,
    ) -> Result<(), StreamEnd> {
        let charged = match &message.message {
            Some(v1::subscribe_response::Message::Push(push)) => push.charged_bytes,
            _ => 0,
        };
        options.credit -= i128::from(charged);
        let bytes = usize::try_from(charged).unwrap_or(usize::MAX);
        self.meter.count(bytes);
        self.responses.send(message, bytes).await
    }
}

fn parse(start: v1::SubscribeStart) -> Result<Subscribe, BrokerError> {
    let topic = convert::topic_ref(start.topic, &start.topic_id)?;
    let default = position(start.position)?;
    let partitions = start.partitions.into_iter().map(|partition| {
        let at = match partition.position {
            Some(own) => position(Some(own))?,
            None => default,
        };
        Ok((PartitionIndex(partition.partition), at))
    });
    let partitions = partitions.collect::<Result<Vec<_>, BrokerError>>()?;
    Ok(Subscribe { topic, partitions, default })
}

pub(super) fn position(position: Option<v1::StartPosition>) -> Result<StartAt, BrokerError> {
    use v1::start_position::Position;
    match position.and_then(|position| position.position) {
        None => Ok(StartAt::Earliest),
        Some(Position::Offset(offset)) => Ok(StartAt::Offset(convert::offset(offset)?)),
        Some(Position::TimestampMs(time)) => Ok(StartAt::Time(TimestampMs(time))),
        Some(Position::Named(named)) => match v1::NamedPosition::try_from(named) {
            Ok(v1::NamedPosition::Unspecified | v1::NamedPosition::Earliest) => Ok(StartAt::Earliest),
            Ok(v1::NamedPosition::Latest) => Ok(StartAt::Latest),
            Err(_) => Err(BrokerError::invalid_request(format!("{named} is not a valid start position"))),
        },
    }
}

/// Returns the credit added by a message.
fn credit(request: Result<v1::SubscribeRequest, Status>) -> Result<u64, StreamEnd> {
    match request.map_err(StreamEnd::Failed)?.message {
        Some(v1::subscribe_request::Message::Credit(credit)) => Ok(credit.bytes),
        _ => Err(protocol("every message after the first must be 'credit'")),
    }
}

fn protocol(message: &str) -> StreamEnd {
    StreamEnd::Failed(status(BrokerError::invalid_request(message)))
}

fn push(
    partition: PartitionIndex,
    topic_id: &str,
    data: v1::RecordData,
    bytes: usize,
) -> v1::SubscribeResponse {
    let push = v1::SubscribePush {
        partition: partition.0,
        topic_id: topic_id.to_owned(),
        data: Some(data),
        charged_bytes: u64::try_from(bytes).unwrap_or(u64::MAX),
    };
    v1::SubscribeResponse { message: Some(v1::subscribe_response::Message::Push(push)) }
}

fn failed_partition(error: BrokerError) -> v1::SubscribeResponse {
    let message = v1::subscribe_response::Message::Error(detail(error));
    v1::SubscribeResponse { message: Some(message) }
}
