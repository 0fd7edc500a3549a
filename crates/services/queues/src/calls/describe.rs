//! `ListQueues`, `ListQueueSettings` and `DescribeQueue`: how long queues are, who holds which message, and why messages
//! failed.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker::{BrokerError, QueueOnTopic};
use highwater_consumer_groups::share::{CrowdingKey, ShareDescription};
use highwater_gateway::admin::{AdminCall, AnyUser, Call, Reply, Scope};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::convert::bytes_or;
use highwater_gateway::leader_calls::RETRY_INTERVAL;
use highwater_gateway::to;
use highwater_proto::v1;
use highwater_routing::HostName;
use highwater_types::limits::QUEUES_PER_PAGE_MAX;
use highwater_types::{ErrorCode, NamePart, Offset};
use tokio::time::{Instant, sleep, timeout_at};

use super::settings;
use crate::api_messages::last_removal;
use crate::ordered::key_of;
use crate::rights::{OnQueue, any_queue_of};
use crate::{Inspected, QueueSession, QueueTopic, consumer_timeout, read_records, stored};

/// Maximum time to wait for the leader and the coordinator of a queue. Their data is then missing.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);
/// With the longest names, so many fit into a response of 4 MiB.
const SETTINGS_PER_PAGE_MAX: usize = 2000;
/// Maximum number of dead letters in a description.
const DEAD_LETTERS_MAX: usize = 20;
/// Maximum size of the messages that are read at a time to find dead letters, and maximum number of such reads.
const READ_BYTES: u32 = 256 << 10;
const READS_MAX: usize = 8;
/// The key of a record can be as large as the record.
const SHOWN_KEY_BYTES_MAX: usize = 255;

/// Queues, each with the session in its host.
type Page<'a> = Vec<(&'a QueueSession, QueueOnTopic)>;

/// Returns a page of the queues that the client may see.
impl AdminCall<QueueSession> for v1::ListQueuesRequest {
    type Right = AnyUser;

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let limit = bytes_or(self.page_size, QUEUES_PER_PAGE_MAX).min(QUEUES_PER_PAGE_MAX);
        let hosts = queues.in_listed_hosts(self.all_virtual_hosts);
        let (page, next_page_token) = queues.page(&hosts, &self, limit)?;
        let summaries = join_all(page.iter().map(|(host, queue)| host.summarize(queue))).await;
        let queues = summaries.into_iter().map(|(queue, _)| queue).collect();
        Ok(v1::ListQueuesResponse { queues, next_page_token, virtual_host: self.virtual_host })
    }
}

/// Returns a page of the own settings of the queues that the client may see, in all hosts.
impl AdminCall<QueueSession> for v1::ListQueueSettingsRequest {
    type Right = AnyUser;

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let all = v1::ListQueuesRequest {
            page_token: self.page_token,
            all_virtual_hosts: true,
            ..Default::default()
        };
        let hosts = queues.in_listed_hosts(true);
        let (page, next_page_token) = queues.page(&hosts, &all, SETTINGS_PER_PAGE_MAX)?;
        let queues = page.iter().map(|(host, found)| settings::own(found, |target| host.lists_queue(target)));
        Ok(v1::ListQueueSettingsResponse { queues: queues.collect(), next_page_token })
    }
}

/// Describes a queue and, on request, its consumers and failed messages.
impl AdminCall<QueueSession> for v1::DescribeQueueRequest {
    type Right = OnQueue<to::DescribeTopic>;

    fn scope(&self) -> Scope<'_> {
        Scope::Named(&self.name)
    }

    fn virtual_host(&self) -> &str {
        &self.virtual_host
    }

    async fn run(self, call: &Call<'_, Self::Right, QueueSession>) -> Reply<Self> {
        let queues = call.service;
        let found = any_queue_of(call).await?;
        let (queue, inspected) = queues.summarize(&found).await;
        let mut answer = v1::DescribeQueueResponse {
            queue: Some(queue),
            actions: queues.actions_on(&found),
            ..Default::default()
        };
        let Some(inspected) = inspected.filter(|_| self.include_messages) else { return Ok(answer) };
        let described = queues.engine.describe(&QueueTopic::from(found.clone()), &inspected).await?;
        answer.dead_letters = queues.dead_letters(&found, &described).await?;
        if let Some(crowding) = described.crowding_key {
            answer.crowding_key = Some(queues.name_key(&found, crowding).await);
        }
        let ShareDescription { consumers, held, returned, .. } = described;
        let consumers = consumers.into_iter().map(|found| v1::QueueConsumer {
            consumer_id: found.consumer.as_str().to_owned(),
            client: found.consumer.client().to_owned(),
            held: found.held,
            capacity: found.capacity,
        });
        let held = held.into_iter().map(|record| v1::HeldQueueMessage {
            offset: record.offset.0,
            consumer_id: record.consumer.as_str().to_owned(),
            client: record.consumer.client().to_owned(),
            since_ms: record.since.map(|since| since.0),
            returns: record.returns,
        });
        let returned = returned.into_iter().map(|record| v1::ReturnedQueueMessage {
            offset: record.offset.0,
            returns: record.returns,
            ready_ms: record.ready_at.0,
        });
        (answer.consumers, answer.held) = (consumers.collect(), held.collect());
        answer.returned = returned.collect();
        Ok(answer)
    }
}

impl QueueSession {
    /// Returns up to `limit` queues, and the token of the next page.
    fn page<'a>(
        &self,
        hosts: &'a [Self],
        request: &v1::ListQueuesRequest,
        limit: usize,
    ) -> Result<(Page<'a>, String), BrokerError> {
        let part = NamePart::new(&request.name_contains);
        let (last_host, last_name) = self.page_start(request)?;
        let mut page = Page::new();
        for host in hosts.iter().filter(|host| last_host.as_ref() <= Some(host.host())) {
            let is_listed = |found: &QueueOnTopic| {
                let name = &*found.queue.name;
                name.starts_with(&request.name_prefix)
                    && part.is_in(name)
                    && (Some(host.host()), name) > (last_host.as_ref(), last_name)
                    && host.may_queue(to::DescribeTopic, found)
            };
            let listed = host.queues().queues().into_iter().filter(is_listed).take(limit + 1 - page.len());
            page.extend(listed.map(|found| (host, found)));
        }
        let has_more = page.len() > limit;
        page.truncate(limit);
        let next_page_token = match page.last().filter(|_| has_more).map(|(_, last)| &last.queue) {
            Some(last) if request.all_virtual_hosts => {
                format!("{}:{}{}", last.host.as_str().len(), last.host, last.name)
            }
            Some(last) => last.name.to_string(),
            None => String::new(),
        };
        Ok((page, next_page_token))
    }

    /// Returns the host and the name of the last queue on the previous page. Across hosts, a token is `4:shopjobs`.
    fn page_start<'a>(
        &self,
        request: &'a v1::ListQueuesRequest,
    ) -> Result<(Option<HostName>, &'a str), BrokerError> {
        match (request.all_virtual_hosts, request.page_token.as_str()) {
            (false, name) => Ok((Some(self.host().clone()), name)),
            _ if !request.virtual_host.is_empty() => {
                Err(BrokerError::invalid_request("set either 'virtual_host' or 'all_virtual_hosts'"))
            }
            (true, "") => Ok((None, "")),
            (true, token) => token
                .split_once(':')
                .and_then(|(length, names)| names.split_at_checked(length.parse().ok()?))
                .map(|(host, name)| (Some(host.into()), name))
                .ok_or_else(|| BrokerError::invalid_request("'page_token' must come from the previous page")),
        }
    }

    fn actions_on(&self, found: &QueueOnTopic) -> Vec<String> {
        let actions = [
            ("Produce", self.may_queue(to::Produce, found)),
            ("Consume", self.may_queue(to::Consume, found)),
            ("DeleteRecords", self.may_queue(to::DeleteRecords, found)),
            ("DeleteTopic", self.may_queue(to::DeleteTopic, found)),
        ];
        actions.into_iter().filter(|(_, is_allowed)| *is_allowed).map(|(action, _)| action.to_owned()).collect()
    }

    /// Returns the settings and the length of a queue. If the length is unknown, the summary contains the error.
    async fn summarize(&self, found: &QueueOnTopic) -> (v1::Queue, Option<Inspected>) {
        let topic = QueueTopic::from(found.clone());
        let inspected = self.inspect(&topic).await;
        let properties = &found.queue.properties;
        let options = &properties.options;
        // A hidden exchange loses only its name, because an absent one means that dead letters are deleted.
        let shown = |name: &str| if self.lists_exchange(name) { name.to_owned() } else { String::new() };
        let mut queue = v1::Queue {
            name: found.queue.name.to_string(),
            virtual_host: self.host_in_response(),
            topic: found.topic_name.to_string(),
            dead_letter_queues: self
                .dead_letter_queues(found)
                .iter()
                .map(|to| to.queue.name.to_string())
                .collect(),
            dead_letter_exchange: options.dead_letter_exchange.as_deref().map(shown),
            source_partition: options.source.as_ref().map(|source| source.partition.0),
            is_exclusive: properties.exclusive_to.is_some(),
            ..v1::Queue::default()
        };
        settings::describe(options, &mut queue);
        queue.consumer_timeout_ms =
            consumer_timeout(&found.queue, None).and_then(|timeout| timeout.as_millis().try_into().ok());
        queue.policy = found.queue.policy().map(|policy| policy.name.to_string()).unwrap_or_default();
        match inspected {
            Ok(inspected) => {
                let backlog = inspected.backlog;
                (queue.waiting, queue.held) = (backlog.waiting, backlog.held);
                queue.blocked = backlog.blocked;
                queue.consumers = u32::try_from(backlog.consumers).unwrap_or(u32::MAX);
                queue.oldest_ms = inspected.oldest.map(|oldest| oldest.0);
                (queue, Some(inspected))
            }
            Err(error) => {
                queue.error = Some(detail(error));
                (queue, None)
            }
        }
    }

    /// Counts the messages of a queue. Retries while the queue has no leader or coordinator.
    pub(super) async fn inspect(&self, topic: &QueueTopic) -> Result<Inspected, BrokerError> {
        let deadline = Instant::now() + INSPECT_TIMEOUT;
        loop {
            let inspected = timeout_at(deadline, self.engine.inspect(topic)).await.unwrap_or_else(|_| {
                let message = "the queue's leader or coordinator did not answer in time; try again";
                Err(BrokerError::new(ErrorCode::LeaderNotAvailable, message))
            });
            match inspected {
                Err(error) if error.code.is_retriable() && Instant::now() + RETRY_INTERVAL < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                inspected => return inspected,
            }
        }
    }

    /// The coordinator knows only a hash, so this reads the key from its oldest message.
    async fn name_key(&self, found: &QueueOnTopic, crowding: CrowdingKey) -> v1::CrowdingKey {
        let read = self.engine.read_at_most(&QueueTopic::from(found.clone()), crowding.head, 1).await;
        let record = read
            .into_iter()
            .flatten()
            .next()
            .filter(|_| self.check_queue(to::Consume, &found.queue.name).is_ok());
        let key = record
            .and_then(|record| key_of(found.queue.properties.options.order_by.as_ref()?, &stored(record)))
            .unwrap_or_default();
        let key = String::from_utf8_lossy(&key[..key.len().min(SHOWN_KEY_BYTES_MAX)]).into_owned();
        v1::CrowdingKey { key, offset: crowding.head.0, messages: crowding.records }
    }

    /// Returns the visible queues that receive the dead letters of a queue.
    fn dead_letter_queues(&self, found: &QueueOnTopic) -> Vec<QueueOnTopic> {
        let options = &found.queue.properties.options;
        let routing_key = options.dead_letter_routing_key.as_ref().unwrap_or(&found.queue.name);
        let route = |exchange| Some(self.queues().route(exchange, [routing_key], &|_| None).ok()?.queues);
        let targets = options.dead_letter_exchange.as_deref().and_then(route).into_iter().flatten();
        targets.filter(|target| self.may_queue(to::DescribeTopic, target)).collect()
    }

    /// Returns the newest dead letters of a queue: those in its dead-letter queues, and those in the queue itself.
    async fn dead_letters(
        &self,

        found: &QueueOnTopic,
        described: &ShareDescription,
    ) -> Result<Vec<v1::DeadLetter>, BrokerError> {
        let mut letters = self.dead_letters_in(found, &described.newest).await?;
        // A client that may read the messages finds their origin in their headers anyway.
        if !self.may_queue(to::Consume, found) {
            letters.retain(|letter| self.lists_queue(&letter.from_queue));
        }
        for target in self.dead_letter_queues(found) {
            let topic = QueueTopic::from(target.clone());
            let inspected = self.inspect(&topic).await?;
            let newest = self.engine.describe(&topic, &inspected).await?.newest;
            let there = self.dead_letters_in(&target, &newest).await?;
            letters.extend(there.into_iter().filter(|letter| letter.from_queue == *found.queue.name));
        }
        letters.sort_by_key(|letter| Reverse((letter.removed_ms, letter.offset)));
        letters.truncate(DEAD_LETTERS_MAX);
        Ok(letters)
    }

    /// Returns the dead letters among the newest messages of a queue. `open` contains the messages that are not
    /// finished.
    async fn dead_letters_in(
        &self,
        queue: &QueueOnTopic,
        open: &[Range<Offset>],
    ) -> Result<Vec<v1::DeadLetter>, BrokerError> {
        let (Some(first), Some(last)) = (open.first(), open.last()) else { return Ok(Vec::new()) };
        let topic = QueueTopic::from(queue.clone());
        let mut next = first.start.max(Offset(last.end.0.saturating_sub_unsigned(DEAD_LETTERS_MAX as u64)));
        let mut letters = Vec::new();
        for _ in 0..READS_MAX {
            if next >= last.end {
                break;
            }
            let records = read_records(self.engine.0.calls.leader_calls(), &topic, next, READ_BYTES).await?;
            let Some(end) = records.last().and_then(|record| record.offset) else { break };
            next = Offset(end).next();
            for record in records {
                let offset = record.offset.unwrap_or_default();
                if !open.iter().any(|range| range.contains(&Offset(offset))) {
                    continue;
                }
                letters.extend(dead_letter(&queue.queue.name, &record));
            }
        }
        Ok(letters)
    }
}

/// Describes a message of a queue, if it is a dead letter.
pub(super) fn dead_letter(queue: &str, record: &v1::Record) -> Option<v1::DeadLetter> {
    last_removal(record).map(|removal| v1::DeadLetter {
        queue: queue.to_owned(),
        offset: record.offset.unwrap_or_default(),
        from_queue: removal.queue,
        reason: removal.reason,
        error: removal.error,
        count: removal.count,
        removed_ms: removal.at.0,
    })
}
