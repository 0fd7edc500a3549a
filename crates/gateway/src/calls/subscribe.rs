//! `Subscribe`: follows the partitions of a topic, whichever nodes lead them.

mod sources;
mod upstreams;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, StartAt, Subscribe};
use highwater_proto::v1;
use highwater_types::{Offset, PartitionIndex, TimestampMs, limits};

use self::sources::{Next, Sources};
use super::authorize::Authorize as _;
use crate::convert::broker_error::detail;
use crate::convert::record_format::RecordFormat;
use crate::quotas::meter::Meter;
use crate::{Session, convert};

/// A client's subscription to one topic.
pub struct TopicSubscription {
    session: Session,
    meter: Meter,
    /// The topic, as specified by the client. Used to check before each push that the client still has access.
    topic: v1::SubscribeStart,
    push_bytes_max: usize,
    format: RecordFormat,
    sources: Sources,
    /// Outlives a cancelled call of [`TopicSubscription::next`], which every grant of credit causes.
    converting: Option<(PartitionIndex, BoxFuture<'static, Rendered>)>,
}

/// Records in the client's format, and their size.
type Rendered = Result<(v1::RecordData, usize), BrokerError>;

impl Session {
    /// Starts a subscription. Its caller keeps track of the client's credit.
    pub fn subscribe(
        &self,
        start: v1::SubscribeStart,
    ) -> BoxFuture<'_, Result<TopicSubscription, BrokerError>> {
        Box::pin(async move {
            start.authorize(self)?;
            let topic = v1::SubscribeStart {
                topic: start.topic.clone(),
                topic_id: start.topic_id.clone(),
                ..Default::default()
            };
            let push_bytes_max =
                convert::bytes_or(start.max_push_bytes, limits::PUSH_BYTES_DEFAULT).min(limits::PUSH_BYTES_MAX);
            let (format, meter) = (RecordFormat::parse(start.format)?, self.meter(Transfer::Consume));
            let push_bytes_max = format.limit(push_bytes_max);
            let sources =
                Sources::start(&self.broker, &self.forwarding, self.origin, start, push_bytes_max).await?;
            Ok(TopicSubscription {
                session: self.clone(),
                meter,
                topic,
                push_bytes_max,
                format,
                sources,
                converting: None,
            })
        })
    }
}

impl TopicSubscription {
    /// Reports the start offset of the next partition that this node leads, without waiting for the other leaders.
    pub fn next_start(&mut self) -> Option<v1::SubscribeResponse> {
        let local = self.sources.local.as_mut()?;
        Some(match local.next_start()? {
            (partition, Ok(fetched)) => {
                push(partition, &local.topic_id().to_string(), convert::batches(fetched), 0)
            }
            (_, Err(error)) => failed_partition(error),
        })
    }

    /// Returns whether messages without records might still arrive. Such messages need no credit.
    pub fn has_notice(&self) -> bool {
        self.sources.has_notice()
    }

    /// Returns the next message and the size of its records, or `None` once all partitions have ended. Without credit,
    /// returns only messages without records. Cancel-safe.
    pub fn next(
        &mut self,
        has_credit: bool,
    ) -> BoxFuture<'_, Result<Option<(v1::SubscribeResponse, usize)>, BrokerError>> {
        Box::pin(async move {
            self.meter.ready().await;
            let next = self.next_response(has_credit).await;
            // The client might have lost access while it was waiting for records.
            self.topic.authorize(&self.session)?;
            let Some(response) = next else { return Ok(None) };
            let bytes = match &response.message {
                Some(v1::subscribe_response::Message::Push(push)) => {
                    usize::try_from(push.charged_bytes).unwrap_or(usize::MAX)
                }
                _ => 0,
            };
            self.meter.count(bytes);
            Ok(Some((response, bytes)))
        })
    }

    async fn next_response(&mut self, has_credit: bool) -> Option<v1::SubscribeResponse> {
        let (format, max_bytes) = (self.format, self.push_bytes_max);
        loop {
            if let Some((partition, converting)) = &mut self.converting {
                let (partition, rendered) = (*partition, converting.await);
                self.converting = None;
                return Some(self.respond(partition, rendered));
            }
            let next = self.sources.next(max_bytes, has_credit).await;
            match next {
                Next::Local((partition, from, Ok(fetched))) if format.converts(&fetched) => {
                    let (budget, stored_bytes) =
                        (self.session.broker.partitions().outbound().clone(), fetched.size_bytes());
                    let render = move |max_bytes| format.render(fetched, from, max_bytes);
                    let converting =
                        async move { format.convert_within(&budget, stored_bytes, max_bytes, render).await };
                    self.converting = Some((partition, converting.boxed()));
                }
                Next::Local((partition, from, read)) => {
                    let rendered = read.and_then(|fetched| format.render(fetched, from, max_bytes));
                    return Some(self.respond(partition, rendered));
                }
                Next::Remote(response) => return Some(response),
                Next::Done => return None,
            }
        }
    }

    fn respond(&mut self, partition: PartitionIndex, rendered: Rendered) -> v1::SubscribeResponse {
        let local = self.sources.local.as_mut().expect("the records have come from it");
        match rendered {
            Ok((data, bytes)) => {
                local.advance(partition, Offset(data.next_offset));
                push(partition, &local.topic_id().to_string(), data, bytes)
            }
            Err(error) => {
                local.end(partition);
                failed_partition(error.with_partition(partition))
            }
        }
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

/// Converts a start position. The default is the earliest record.
pub fn position(position: Option<v1::StartPosition>) -> Result<StartAt, BrokerError> {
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
