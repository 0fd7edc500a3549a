//! `Subscribe`: follows the partitions of a topic, whichever nodes lead them.

mod positions;
mod sources;
mod upstreams;

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, StartAt, Subscribe};
use highwater_proto::v1;
use highwater_proto::v1::subscribe_response::Message;
use highwater_types::{ErrorCode, Offset, PartitionIndex, TimestampMs};

use self::positions::Positions;
use self::sources::{Next, Sources};
use self::upstreams::partition_error;
use crate::ReadSession;
use crate::push_limit::{Oversized, POSTPONED_FOR, PushLimit};
use crate::read::Topic;
use crate::stream_warnings::{WarningLog, no_credit};
use highwater_gateway::calls::authorize::Authorize as _;
use highwater_gateway::convert;
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::convert::known_epoch;
use highwater_gateway::convert::record_format::{FetchedRecords, RecordFormat};
use highwater_gateway::forward::Origin;
use highwater_gateway::quotas::meter::Meter;

/// A node that is out of touch sends its client away after an outage of this length. A hand-over takes less.
const CUT_OFF_AFTER: Duration = Duration::from_secs(2);
/// The client is warned of an outage of this length. An election takes less.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// A client's subscription to one topic.
pub struct TopicSubscription {
    session: ReadSession,
    meter: Meter,
    /// The request for a leader, without its partitions. Also used to check before each push that the client still
    /// has access.
    start: v1::SubscribeStart,
    push_bytes_max: usize,
    limit: PushLimit,
    format: RecordFormat,
    sources: Sources,
    positions: Positions,
    /// Outlives a cancelled call of [`TopicSubscription::next`], which every grant of credit causes.
    converting: Option<(PartitionIndex, BoxFuture<'static, Rendered>)>,
    /// A push from a new leader epoch, until it is sure that the log still has what the client has got before.
    checking: Option<(v1::SubscribePush, BoxFuture<'static, Result<(), BrokerError>>)>,
    /// Messages for the client, or the error that ends the stream. Nothing is read while one waits.
    ready: VecDeque<Result<v1::SubscribeResponse, BrokerError>>,
    /// Goes out with the first push.
    first_warning: Option<v1::StreamWarning>,
    log: WarningLog,
}

/// Records in the client's format, and their size.
type Rendered = Result<FetchedRecords, BrokerError>;

impl ReadSession {
    /// Starts a subscription. Its caller keeps track of the client's credit.
    pub fn subscribe(
        &self,
        mut start: v1::SubscribeStart,
    ) -> BoxFuture<'_, Result<TopicSubscription, BrokerError>> {
        Box::pin(async move {
            start.authorize(self)?;
            let follows_leaders = self.origin() != Origin::Node && start.follows_leaders.unwrap_or(true);
            start.follows_leaders = Some(follows_leaders);
            // This node enforces the message limit, because it merges the pushes of several leaders.
            let mut limit = PushLimit::parse(start.max_push_bytes, start.max_message_bytes)?;
            if !follows_leaders {
                limit.assume_raised();
            }
            let (format, meter) = (RecordFormat::parse(start.format)?, self.meter(Transfer::Consume));
            let push_bytes_max = format.limit(convert::bytes_or(limit.push_bytes_max(), 1));
            start.max_push_bytes = u32::try_from(push_bytes_max).unwrap_or(u32::MAX);
            start.max_message_bytes = 0;
            let (sources, leaders) = Sources::start(self, &start).await?;
            Ok(TopicSubscription {
                session: self.clone(),
                meter,
                positions: Positions::new(&start, leaders),
                first_warning: (follows_leaders && start.credit_bytes == 0).then(no_credit),
                start: v1::SubscribeStart { partitions: Vec::new(), ..start },
                push_bytes_max,
                limit,
                format,
                sources,
                converting: None,
                checking: None,
                ready: VecDeque::new(),
                log: WarningLog::default(),
            })
        })
    }
}

impl TopicSubscription {
    /// Lets the subscription end once it has used up the credit, or has returned the records that exist now.
    pub fn finish(&mut self) {
        self.positions.finish();
    }

    /// Reacts to a long silence: prepares a heartbeat, or gives up what a finishing subscription still waits for.
    pub fn on_silence(&mut self, has_credit: bool) {
        if self.positions.is_finishing() && self.meter.is_ready() {
            let message = "the partition was not read to its end, because its leader did not answer in time";
            let error = BrokerError::new(ErrorCode::Unavailable, message);
            for partition in self.positions.end_all() {
                self.ready.push_back(Ok(partition_error(&self.start.topic, partition, &error)));
            }
        } else if self.start.follows_leaders() {
            self.push_without_records((!has_credit).then(no_credit));
        }
    }

    /// Returns the next message and the size of its records, or `None` once all partitions have ended. Without credit,
    /// returns only messages without records. Cancel-safe.
    pub fn next(
        &mut self,
        has_credit: bool,
    ) -> BoxFuture<'_, Result<Option<(v1::SubscribeResponse, usize)>, BrokerError>> {
        Box::pin(async move {
            while self.ready.is_empty() && !self.positions.is_done(has_credit) {
                if let Some((_, check)) = &mut self.checking {
                    let checked = check.await;
                    self.on_checked(checked);
                    continue;
                }
                let received = self.receive(has_credit).await;
                match received.message {
                    Some(Message::Push(push)) => self.check_or_accept(push),
                    Some(Message::Error(error)) => self.on_error(error),
                    None => {}
                }
            }
            // The client might have lost access while it was waiting for records.
            self.start.authorize(&self.session)?;
            let Some(response) = self.ready.pop_front().transpose()? else { return Ok(None) };
            let bytes = match &response.message {
                Some(Message::Push(push)) => usize::try_from(push.charged_bytes).unwrap_or(usize::MAX),
                _ => 0,
            };
            self.meter.count(bytes);
            Ok(Some((response, bytes)))
        })
    }

    /// Returns the next message of any source, and replaces outdated sources meanwhile. Cancel-safe.
    async fn receive(&mut self, has_credit: bool) -> v1::SubscribeResponse {
        let (format, max_bytes) = (self.format, self.push_bytes_max);
        loop {
            if let Some((partition, converting)) = &mut self.converting {
                let (partition, rendered) = (*partition, converting.await);
                self.converting = None;
                return self.respond(partition, rendered);
            }
            if let Some(notice) = self.sources.take_notice(&self.session).await {
                return notice;
            }
            self.meter.ready().await;
            let (cluster, topic) = (self.session.cluster(), self.start.topic.as_str());
            let leader_of = move |partition: u32| cluster.leader_elsewhere(topic, PartitionIndex(partition));
            let next = tokio::select! {
                // An outdated source must not be read again: it may be past a record that was held back.
                biased;
                outdated = self.positions.next_outdated(leader_of) => {
                    for leader in outdated {
                        let partitions = self.positions.wanted_of(&leader);
                        let start = v1::SubscribeStart { partitions, ..self.start.clone() };
                        self.sources.reopen(&self.session, leader, start);
                    }
                    continue;
                }
                next = self.sources.next(max_bytes, has_credit) => next,
            };
            let cache = self.session.broker.partitions().batch_cache().clone();
            match next {
                Next::Local((partition, from, Ok(fetched))) if format.converts(&fetched) => {
                    let (budget, stored_bytes) =
                        (self.session.broker.partitions().outbound().clone(), fetched.size_bytes());
                    let render = move |max_bytes| format.render(&cache, fetched, from, max_bytes);
                    let converting =
                        async move { format.convert_within(&budget, stored_bytes, max_bytes, render).await };
                    self.converting = Some((partition, converting.boxed()));
                }
                Next::Local((partition, from, read)) => {
                    let rendered = read.and_then(|fetched| format.render(&cache, fetched, from, max_bytes));
                    return self.respond(partition, rendered);
                }
                Next::Remote(response) => return response,
            }
        }
    }

    /// A client that does not let the node follow leaders sees each change, and checks the log by itself.
    fn check_or_accept(&mut self, push: v1::SubscribePush) {
        let epoch = push.data.as_ref().and_then(|data| data.leader_epoch);
        let at = self.positions.reliance(push.partition);
        let Some(at) = at.filter(|at| self.start.follows_leaders() && at.is_in_doubt(Ok(known_epoch(epoch))))
        else {
            return self.on_push(push);
        };
        let session = self.session.clone();
        let topic = Topic { name: self.start.topic.clone(), id: self.start.topic_id.clone() };
        self.checking = Some((push, async move { session.require_logs(&topic, vec![at]).await }.boxed()));
    }

    fn on_checked(&mut self, checked: Result<(), BrokerError>) {
        let (push, _) = self.checking.take().expect("the check is of a push");
        let Err(error) = checked else { return self.on_push(push) };
        // The source is past the push that is dropped here.
        self.positions.suspend(push.partition, Duration::ZERO);
        self.on_error(detail(error.with_partition(PartitionIndex(push.partition))));
    }

    fn on_push(&mut self, mut push: v1::SubscribePush) {
        let Some(data) = &push.data else { return };
        if self.start.topic_id.is_empty() {
            // A reopened source must not continue in a new topic with the same name.
            self.start.topic_id.clone_from(&push.topic_id);
        }
        let partition = push.partition;
        let from = self.positions.next_offset(partition).unwrap_or(Offset::ZERO);
        let Some(oversized) = self.limit.check(&self.start.topic, PartitionIndex(partition), from, data) else {
            if self.positions.advance(partition, data) {
                push.warnings.extend(self.first_warning.take());
                self.queue(Message::Push(push));
            }
            if self.positions.lacks_goal(partition) {
                self.ask_for_end_again(partition);
            }
            return;
        };
        self.positions.suspend(partition, POSTPONED_FOR);
        match oversized {
            Oversized::Postpone(warning) => self.push_without_records(Some(warning)),
            Oversized::Refuse(warning) => {
                let error = BrokerError::new(ErrorCode::MessageTooLarge, warning.message.clone());
                self.push_without_records(Some(warning));
                self.positions.end(partition);
                self.ready.push_back(Ok(partition_error(&self.start.topic, partition, &error)));
            }
        }
    }

    /// A leader pushes nothing when it has learned where the log ends, so its source must be reopened.
    fn ask_for_end_again(&mut self, partition: u32) {
        if self.start.follows_leaders() {
            return self.positions.suspend(partition, Duration::ZERO);
        }
        let message = "the partition's leader does not know yet where the log ends; subscribe again";
        let error = BrokerError::new(ErrorCode::OffsetNotAvailable, message);
        self.positions.end(partition);
        self.ready.push_back(Ok(partition_error(&self.start.topic, partition, &error)));
    }

    fn on_error(&mut self, error: v1::ErrorDetail) {
        match error.partition {
            Some(partition) if error.retriable && self.start.follows_leaders() => {
                return self.retry(partition, error);
            }
            Some(partition) => self.positions.end(partition),
            None => drop(self.positions.end_all()),
        }
        self.queue(Message::Error(error));
    }

    /// Schedules another attempt to read a partition. Tells the client only of an outage that lasts.
    fn retry(&mut self, partition: u32, error: v1::ErrorDetail) {
        let Some(outage) = self.positions.fail(partition) else { return };
        let lasted = outage.since.elapsed();
        let must_warn = lasted >= WARN_AFTER && !std::mem::replace(&mut outage.is_reported, true);
        let is_cut_off = lasted >= CUT_OFF_AFTER && self.session.cluster().is_out_of_touch();
        let topic = self.start.topic.clone();
        let message = format!("{topic}-{partition} cannot be read for now: {}", error.message);
        // A warning needs a push to carry it.
        if is_cut_off || (lasted >= WARN_AFTER && self.positions.any_reported().is_none()) {
            self.queue(Message::Error(error));
            let message = format!("{message}; subscribe again through another node");
            self.ready.push_back(Err(BrokerError::new(ErrorCode::Unavailable, message)));
        } else if must_warn {
            let (code, partition) = (ErrorCode::LeaderNotAvailable.name().to_owned(), Some(partition));
            self.push_without_records(Some(v1::StreamWarning {
                code,
                message,
                topic,
                partition,
                ..Default::default()
            }));
        }
    }

    fn push_without_records(&mut self, warning: Option<v1::StreamWarning>) {
        if let Some(warning) = &warning {
            self.log.note(&self.start.topic, warning);
        }
        let Some((partition, data)) = self.positions.any_reported() else { return };
        let (topic_id, warnings) = (self.start.topic_id.clone(), Vec::from_iter(warning));
        self.queue(Message::Push(v1::SubscribePush {
            partition,
            topic_id,
            data: Some(data),
            charged_bytes: 0,
            warnings,
        }));
    }

    fn queue(&mut self, message: Message) {
        self.ready.push_back(Ok(v1::SubscribeResponse { message: Some(message) }));
    }

    fn respond(&mut self, partition: PartitionIndex, rendered: Rendered) -> v1::SubscribeResponse {
        let local = self.sources.local.as_mut().expect("the records have come from it");
        match rendered {
            Ok(fetched) => {
                local.advance(partition, fetched.next_offset);
                let bytes = fetched.size_bytes;
                push(partition, &local.topic_id().to_string(), fetched.into(), bytes)
            }
            Err(error) => {
                local.end(partition);
                partition_error(&self.start.topic, partition.0, &error)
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
pub(crate) fn position(position: Option<v1::StartPosition>) -> Result<StartAt, BrokerError> {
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
        warnings: Vec::new(),
    };
    v1::SubscribeResponse { message: Some(Message::Push(push)) }
}
