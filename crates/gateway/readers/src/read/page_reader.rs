//! Reads partitions page by page, with as few fetches as possible.
//!
//! The partitions stand in a line. A page asks the leader of the first one for as many bytes as it still needs, judging
//! by the size of earlier records. A partition goes to the back when it has given records, has none, or fails. With
//! a backlog, one fetch therefore fills a page, and yet every partition gets its turn. If leaders have too little,
//! twice as many are asked in the next round. Only when none has anything does the page wait, at all of them.
//!
//! Invariant: a position passes a record only if that record is in the returned page, or does not match.
//!
//! Invariant: a partition is at its end only if a leader with an exact high watermark has said so during the page.
//! Only a reader of followers does without that, and nobody asks whether it is at the end.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all, select_all};
use highwater_access::Transfer;
use highwater_broker::{BrokerError, FollowerRead, LeaderHint, OutboundBytes, PartitionRef, TopicRef};
use highwater_proto::v1;
use highwater_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::lost_records::{Reliance, epoch_or_0};
use super::page::{PAGE_BYTES, Page, PageOptions, Survey, too_large};
use crate::ReadSession;
use highwater_gateway::convert::record_format::FetchedRecords;
use highwater_gateway::convert::{self, encoded_records};
use highwater_gateway::forward::{LeaderPart, missing_result};
use highwater_gateway::leader_calls::FetchFormat;
use highwater_gateway::to;

/// A search reports its progress this often. The client stops it by not asking again.
pub(super) const SEARCH_TIME: Duration = Duration::from_millis(500);
/// The leader decodes a fetch in one go, on a thread that other clients need too. A batch of the default
/// `max.message.bytes` fits, although its records grow.
pub(super) const FETCH_BYTES_MAX: usize = 5 << 18;
/// Least size of a page's second fetch. It then doubles, to get past what is aborted or does not match.
const REFETCH_BYTES_MIN: usize = 16 << 10;
/// Assumed size of a record until one has been seen. All that is fetched counts toward the client's quota.
pub(super) const RECORD_BYTES_DEFAULT: usize = 256;
/// How long a slow leader can hold up the others. It doubles while they have nothing either.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
const DOUBLINGS_MAX: u32 = 5;
/// Keeps a leader that ends its long polls early from causing a busy loop.
const EMPTY_ANSWER_PAUSE: Duration = Duration::from_millis(20);
/// How often a page looks whether a follower has caught up with its reader, and how many times. Reading from the leader at
/// once would keep the reader ahead of that follower for good.
const CATCH_UP_CHECKS: (Duration, u32) = (Duration::from_millis(5), 40);

/// Reads partitions of any topics, with the rights and the quota of a session.
pub(crate) struct PageReader {
    pub(crate) session: ReadSession,
    pub(crate) topics: Vec<Topic>,
    /// In the order of their turns.
    pub(crate) positions: Vec<Position>,
    /// Average size of the latest records, or 0.
    pub(crate) record_bytes: u32,
    /// Whether pages have `encoded` instead of `records`. No judge applies then.
    pub(crate) is_encoded: bool,
    /// The size at which pages end, if it is below the client's limit. A larger record gets a page of its own.
    pub(crate) bytes_wanted: Option<usize>,
    pub(crate) on_loss: OnLoss,
    /// Whether this node's followers serve the partitions that they can.
    pub(crate) reads_followers: bool,
    /// Number of pages in a row with nothing but errors.
    failed_pages: u32,
}

/// What happens if a log has lost records that a position has passed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnLoss {
    Ignore,
    /// Only for a single topic.
    FailPage,
    /// The partition has the error `OFFSET_OUT_OF_RANGE` in the page.
    FailPartition,
}

/// A topic, as it also stands in a token.
#[derive(Clone, prost::Message)]
pub(crate) struct Topic {
    #[prost(string, tag = 1)]
    pub(crate) name: String,
    #[prost(string, tag = 2)]
    pub(crate) id: String,
}

/// Where a reader stands in a partition.
#[derive(Default)]
pub(crate) struct Position {
    /// Index into the reader's topics.
    pub(crate) topic: usize,
    pub(crate) partition: u32,
    /// The next offset to read.
    pub(crate) offset: i64,
    /// Offset of the partition's first record in the latest page.
    pub(crate) first_in_page: Option<i64>,
    /// The epoch in which `offset` was last valid, or 0.
    pub(crate) leader_epoch: u32,
    state: State,
    has_had_turn: bool,
    remaining: u64,
    held_back: u64,
}

/// What the current page knows of a partition.
#[derive(Default, PartialEq, Eq)]
enum State {
    #[default]
    MayHaveRecords,
    AtEnd,
    Failed(BrokerError),
}

/// The outcome of a fetch from one leader.
struct Answer {
    /// Each with the index of its position.
    results: Vec<(usize, Result<FetchedRecords, BrokerError>)>,
    memory: OutboundBytes,
}

/// A page that is being filled.
struct Draft<'a> {
    page: Page,
    options: &'a PageOptions,
    /// Until when the page waits for its first record.
    waits_until: Instant,
    /// When the page ends although it makes progress.
    deadline: Instant,
    leaders_at_once: usize,
    fetch_bytes_min: usize,
}

impl Topic {
    pub(super) fn to_ref(&self) -> Result<TopicRef, BrokerError> {
        convert::topic_ref(self.name.clone(), &self.id)
    }

    pub(super) fn partition(&self, index: u32) -> Result<PartitionRef, BrokerError> {
        Ok(PartitionRef { topic: self.to_ref()?, index: PartitionIndex(index) })
    }
}

impl Position {
    pub(crate) fn new(topic: usize, partition: u32, offset: i64) -> Self {
        Self { topic, partition, offset, ..Self::default() }
    }

    pub(super) fn reliance(&self) -> Reliance {
        Reliance { partition: self.partition, offset: self.offset, leader_epoch: self.leader_epoch }
    }
}

impl PageReader {
    pub(crate) fn new(session: ReadSession, topics: Vec<Topic>, record_bytes: u32) -> Self {
        Self {
            session,
            topics,
            positions: Vec::new(),
            record_bytes,
            is_encoded: false,
            bytes_wanted: None,
            on_loss: OnLoss::Ignore,
            reads_followers: false,
            failed_pages: 0,
        }
    }

    /// Waits for at most `wait` if no record matches yet and no partition has failed. Fails only without the right to
    /// read, and as `on_loss` says. The positions are then of no use, and neither are they if the future is dropped.
    pub(crate) async fn next_page(
        &mut self,
        options: &PageOptions,
        wait: Duration,
    ) -> Result<Page, BrokerError> {
        self.authorize()?;
        for at in &mut self.positions {
            *at =
                Position { leader_epoch: at.leader_epoch, ..Position::new(at.topic, at.partition, at.offset) };
        }
        self.let_followers_catch_up().await;
        let (mut meter, budget) = (self.session.meter(Transfer::Consume), self.session.outbound().clone());
        let mut draft = Draft::new(options, wait);
        draft.page.bytes_wanted = self.bytes_wanted;
        loop {
            meter.ready().await;
            let answers = tokio::select! {
                biased;
                answers = self.next_round(&draft) => answers,
                () = budget.wanted_back(), if draft.page.bytes > 0 => Vec::new(),
            };
            if answers.is_empty() {
                break;
            }
            let mut has_advanced = false;
            for mut answer in answers {
                meter.count(answer.memory.bytes());
                match self.on_loss {
                    OnLoss::Ignore => {}
                    OnLoss::FailPage => self.check_logs(&mut answer).await?,
                    OnLoss::FailPartition => self.check_each_log(&mut answer).await,
                }
                has_advanced |= self.add(&mut draft, answer).await;
            }
            self.end_turns();
            draft.page._memory = Some(budget.count(draft.page.bytes + size_of_val(&draft.page.records[..])));
            let would_wait = draft.page.bytes > 0 && (budget.is_exhausted() || !meter.is_ready());
            if has_advanced {
                draft.note_progress();
            }
            if draft.is_full_enough() || would_wait || (has_advanced && Instant::now() >= draft.deadline) {
                break;
            }
            tokio::task::yield_now().await;
        }
        // The client might have lost access while the page was waiting for records.
        self.authorize()?;
        Ok(self.finish(draft.page))
    }

    fn authorize(&self) -> Result<(), BrokerError> {
        let mut is_checked = vec![false; self.topics.len()];
        for at in &self.positions {
            if !std::mem::replace(&mut is_checked[at.topic], true) {
                self.session.rights().require(to::Consume, &self.topics[at.topic].name)?;
            }
        }
        Ok(())
    }

    /// Returns no answer if the page is complete.
    async fn next_round(&self, draft: &Draft<'_>) -> Vec<Answer> {
        let mut parts = self.by_leader(&State::MayHaveRecords);
        let mut calls: Vec<BoxFuture<'_, Answer>> = Vec::new();
        let bytes = draft.missing_bytes(self.record_bytes);
        if !parts.is_empty() {
            let limit = (parts[0].indexes.len() < self.positions.len() && self.has_several_leaders())
                .then_some(LEADER_TIMEOUT * (1 << self.failed_pages));
            parts.truncate(draft.leaders_at_once);
            // Together, the leaders return at most twice of what is missing.
            let bytes = bytes * 2 / parts.len().max(2);
            calls.extend(parts.into_iter().map(|part| self.fetch(part, bytes, Duration::ZERO, limit)));
            return join_all(calls).await;
        }
        let wait = draft.waits_until.saturating_duration_since(Instant::now());
        if wait.is_zero() || draft.page.bytes > 0 || !self.is_at_end() {
            return Vec::new();
        }
        calls.extend(self.by_leader(&State::AtEnd).into_iter().map(|part| self.fetch(part, bytes, wait, None)));
        if calls.is_empty() {
            sleep(wait).await;
            return Vec::new();
        }
        let retry_at = Instant::now() + EMPTY_ANSWER_PAUSE.min(wait);
        let answer = select_all(calls).await.0;
        if !self.has_news(&answer) {
            sleep_until(retry_at).await;
        }
        vec![answer]
    }

    fn leader_of(&self, at: &Position) -> Option<LeaderHint> {
        let leader = self.session.leader_to_read(&self.topics[at.topic], at.partition);
        leader.filter(|_| self.follower_read(at) != FollowerRead::Possible)
    }

    fn follower_read(&self, at: &Position) -> FollowerRead {
        match self.reads_followers.then(|| self.topics[at.topic].partition(at.partition)) {
            Some(Ok(partition)) => {
                let epoch = LeaderEpoch(at.leader_epoch.try_into().unwrap_or(i32::MAX));
                self.session.broker.partitions().follower_read(&partition, Offset(at.offset), epoch)
            }
            _ => FollowerRead::Impossible,
        }
    }

    async fn let_followers_catch_up(&self) {
        let (interval, checks) = CATCH_UP_CHECKS;
        for _ in 0..checks {
            if !self.positions.iter().any(|at| self.follower_read(at) == FollowerRead::Behind) {
                return;
            }
            sleep(interval).await;
        }
    }

    fn has_several_leaders(&self) -> bool {
        let mut leaders = self.positions.iter().map(|at| self.leader_of(at));
        leaders.next().is_some_and(|first| leaders.any(|other| other != first))
    }

    /// Returns the partitions in a state. The leader whose turn it is comes first.
    fn by_leader(&self, state: &State) -> Vec<LeaderPart> {
        let mut parts: Vec<LeaderPart> = Vec::new();
        for (index, at) in self.positions.iter().enumerate().filter(|(_, at)| at.state == *state) {
            let leader = self.leader_of(at);
            match parts.iter_mut().find(|part| part.leader == leader) {
                Some(part) => part.indexes.push(index),
                None => parts.push(LeaderPart { leader, indexes: vec![index] }),
            }
        }
        parts
    }

    fn fetch(
        &self,
        part: LeaderPart,
        bytes: usize,
        wait: Duration,
        limit: Option<Duration>,
    ) -> BoxFuture<'_, Answer> {
        let (LeaderPart { leader, indexes }, session) = (part, &self.session);
        let wanted = |index: &usize| {
            let Position { topic, partition, offset, .. } = self.positions[*index];
            Ok((self.topics[topic].partition(partition)?, convert::offset(offset)?))
        };
        let wanted: Result<Vec<_>, BrokerError> = indexes.iter().map(wanted).collect();
        let format = if self.is_encoded { FetchFormat::Page } else { FetchFormat::Records };
        Box::pin(async move {
            let call = async {
                let calls = session.leader_calls().reading_followers(self.reads_followers);
                calls.fetch_from(leader.as_ref(), wanted?, wait, bytes, format).await
            };
            let fetched = match limit {
                Some(limit) => timeout(limit, call).await.unwrap_or_else(|_| {
                    Err(BrokerError::new(ErrorCode::Unavailable, "the leader did not read the records in time"))
                }),
                None => call.await,
            };
            let results = fetched.unwrap_or_else(|error| vec![Err(error); indexes.len()]);
            let bytes = results.iter().flatten().map(|fetched| fetched.size_bytes).sum();
            assert_eq!(results.len(), indexes.len(), "a fetch has a result for each partition");
            Answer {
                results: indexes.into_iter().zip(results).collect(),
                memory: session.outbound().count(bytes),
            }
        })
    }

    /// Replaces the results of the partitions whose logs have lost records, or cannot be checked now.
    async fn check_each_log(&self, answer: &mut Answer) {
        let mut checks = Vec::new();
        for (index, result) in &mut answer.results {
            let (at, topic) = (self.positions[*index].reliance(), &self.topics[self.positions[*index].topic]);
            if result.as_ref().is_ok_and(|data| at.is_in_doubt(Ok(data.leader_epoch))) {
                checks.push(async move {
                    if let Err(error) = self.session.require_logs(topic, vec![at]).await {
                        *result = Err(error);
                    }
                });
            }
        }
        join_all(checks).await;
    }

    /// Replaces the results of the partitions that need a check, but cannot get it now.
    async fn check_logs(&self, answer: &mut Answer) -> Result<(), BrokerError> {
        let mut in_doubt = Vec::new();
        for (index, result) in &answer.results {
            let at = self.positions[*index].reliance();
            if at.is_in_doubt(result.as_ref().map(|data| data.leader_epoch)) {
                in_doubt.push(at);
            }
        }
        if in_doubt.is_empty() {
            return Ok(());
        }
        let unchecked = self.session.check_logs(&self.topics[0], in_doubt).await?;
        for (index, result) in &mut answer.results {
            if let Some(error) = unchecked.get(&self.positions[*index].partition) {
                *result = Err(error.clone());
            }
        }
        Ok(())
    }

    fn has_news(&self, answer: &Answer) -> bool {
        answer.results.iter().any(|(index, result)| match result {
            Ok(data) => data.next_offset.0 > self.positions[*index].offset,
            Err(_) => true,
        })
    }

    /// Returns whether a position has advanced.
    async fn add(&mut self, draft: &mut Draft<'_>, answer: Answer) -> bool {
        let has_news = self.has_news(&answer);
        let (mut has_advanced, mut has_more, mut records) = (false, false, 0);
        let (count_before, bytes_before) = (draft.page.count, draft.page.bytes);
        for (index, result) in answer.results {
            let at = &mut self.positions[index];
            let (topic, before) = (&self.topics[at.topic], at.offset);
            let knows_end = result.as_ref().is_ok_and(|data| data.is_end_exact || self.reads_followers);
            match result {
                Ok(data) => {
                    records += data.records.len();
                    draft.add(&topic.name, at, data).await;
                }
                Err(error) => at.state = State::Failed(self.session.read_error(topic, at.partition, error)),
            }
            if !has_news {
                at.state = State::AtEnd;
            }
            // An error makes the callers pause and ask again, as they do while there is no leader at all.
            if at.state == State::AtEnd && !knows_end {
                let message =
                    "the leader cannot tell yet where the partition ends, because of an election; try again";
                let error = BrokerError::new(ErrorCode::LeaderNotAvailable, message);
                at.state = State::Failed(self.session.read_error(topic, at.partition, error));
            }
            at.has_had_turn = at.offset > before || at.state != State::MayHaveRecords;
            has_advanced |= at.offset > before;
            has_more |= at.state == State::MayHaveRecords;
        }
        // Encoded records are counted only as the page takes them, because that means walking through them.
        let of_page = || (draft.page.bytes - bytes_before).checked_div(draft.page.count - count_before);
        if let Some(average) = answer.memory.bytes().checked_div(records).or_else(of_page) {
            self.record_bytes = average.try_into().unwrap_or(u32::MAX);
        }
        if !has_more {
            draft.leaders_at_once = draft.leaders_at_once.saturating_add(1);
        }
        has_advanced
    }

    fn end_turns(&mut self) {
        let served: Vec<_> = self.positions.extract_if(.., |at| std::mem::take(&mut at.has_had_turn)).collect();
        self.positions.extend(served);
    }

    fn is_at_end(&self) -> bool {
        self.positions.iter().all(|at| at.state == State::AtEnd)
    }

    fn finish(&mut self, mut page: Page) -> Page {
        page.is_at_end = self.is_at_end();
        for at in &self.positions {
            page.remaining = page.remaining.saturating_add(at.remaining);
            page.held_back = page.held_back.saturating_add(at.held_back);
            if let State::Failed(error) = &at.state {
                page.errors.push(error.clone());
            }
        }
        let has_failed = !page.has_advanced && !page.errors.is_empty();
        self.failed_pages = if has_failed { DOUBLINGS_MAX.min(self.failed_pages + 1) } else { 0 };
        page
    }
}

impl<'a> Draft<'a> {
    fn new(options: &'a PageOptions, wait: Duration) -> Self {
        let now = Instant::now();
        Self {
            page: Page::default(),
            options,
            waits_until: now + wait,
            deadline: now + wait.max(SEARCH_TIME),
            leaders_at_once: if options.survey == Survey::AllLeaders { usize::MAX } else { 1 },
            fetch_bytes_min: 0,
        }
    }

    /// Adds an eighth, because a few records too many cost less than another fetch.
    fn missing_bytes(&self, record_bytes: u32) -> usize {
        let records = (self.options.records_max as usize).saturating_sub(self.page.count);
        let bytes = records.saturating_mul(convert::bytes_or(record_bytes, RECORD_BYTES_DEFAULT));
        let room = self.page.room(self.options);
        bytes.saturating_add(bytes / 8).min(room).clamp(self.fetch_bytes_min, FETCH_BYTES_MAX)
    }

    /// The last quarter of a page is not worth another fetch, which would end in the middle of a batch.
    fn is_full_enough(&self) -> bool {
        self.page.is_full || self.page.bytes >= self.page.bytes_wanted.unwrap_or(PAGE_BYTES) / 4 * 3
    }

    fn note_progress(&mut self) {
        self.page.has_advanced = true;
        self.fetch_bytes_min = (self.fetch_bytes_min * 2).clamp(REFETCH_BYTES_MIN, FETCH_BYTES_MAX);
        if self.page.bytes > 0 {
            self.deadline = self.deadline.min(Instant::now() + SEARCH_TIME);
        }
    }

    async fn add(&mut self, topic: &str, at: &mut Position, data: FetchedRecords) {
        at.state = State::MayHaveRecords;
        let left_at = if data.encoded.is_empty() {
            self.add_records(topic, at, data.records).await
        } else {
            self.add_encoded(at, data.encoded)
        };
        at.offset = at.offset.max(left_at.unwrap_or(data.next_offset.0));
        at.leader_epoch = epoch_or_0(data.leader_epoch);
        at.remaining = data.end.0.saturating_sub(at.offset).try_into().unwrap_or(0);
        at.held_back = data.held_back;
        if at.remaining == 0 && at.state == State::MayHaveRecords {
            at.state = State::AtEnd;
        }
    }

    /// Returns the offset of the first record for which there was no room.
    fn add_encoded(&mut self, at: &mut Position, mut encoded: Bytes) -> Option<i64> {
        let (first, before) = (encoded_records::first(&encoded), encoded.len());
        self.page.take_encoded(&mut encoded, self.options);
        if encoded.len() < before {
            at.first_in_page = at.first_in_page.or(first.map(|(record, _)| record.offset));
        }
        if encoded.is_empty() {
            return None;
        }
        let Some((next, bytes)) = encoded_records::first(&encoded) else {
            at.state = State::Failed(missing_result());
            return Some(at.offset);
        };
        let offset = next.offset;
        if !self.page.is_full {
            at.state = State::Failed(too_large(next, bytes, self.options));
        }
        Some(offset)
    }

    /// Returns the offset of the first record for which there was no room or no time.
    async fn add_records(&mut self, topic: &str, at: &mut Position, records: Vec<v1::Record>) -> Option<i64> {
        let before = self.page.records.len();
        let left = self.page.take_records((topic, at.partition), records, self.options, self.deadline).await;
        at.first_in_page = at.first_in_page.or(self.page.records.get(before).map(|first| first.offset));
        let (offset, error) = left?;
        if let Some(error) = error {
            at.state = State::Failed(error);
        }
        Some(offset)
    }
}
