//! `Read`, and the page reader that it shares with `Poll` and the HTTP API.

mod cursor;
mod key_reader;
mod leaders;
mod lost_records;
mod newest_first;
mod page;
mod page_reader;
mod topic_reader;

use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_broker::{BrokerError, StartAt};
use highwater_proto::{EncodedFields, v1};
use highwater_types::ErrorCode;
use highwater_types::limits::ELECTION_PATIENCE;
use prost::Message as _;
use tokio::time::Instant;

pub use self::key_reader::KeyFilter;
pub(crate) use self::lost_records::{Reliance, epoch_or_0};
pub use self::newest_first::NewestFirstReader;
pub(crate) use self::page::PageLimit;
pub use self::page::{Judge, Page, PageOptions, Survey};
pub(crate) use self::page_reader::{OnLoss, PageReader, Position, Topic};
pub use self::topic_reader::{Start, TopicReader};
use crate::ReadSession;
use crate::subscribe::position;
use highwater_gateway::calls::added_partitions::only_partition_of;
use highwater_gateway::to;

/// Most records in a page.
pub const PAGE_RECORDS_MAX: u32 = 10_000;
pub(crate) const PAGE_RECORDS_DEFAULT: u32 = 500;
/// Proxies usually give up on a silent request after a minute.
const WAIT_MS_MAX: u32 = 60_000;
/// Most that a cursor takes without its partitions.
const CURSOR_BYTES: usize = 128;
/// Most that a partition takes in the cursor and in `next_offsets`.
const POSITION_BYTES: usize = 48;

/// A response, and records that belong in front of its own.
type Read = (v1::ReadResponse, EncodedFields);

impl ReadSession {
    /// Reads a page of a topic. The caller must count the response toward the outbound budget. Cancel-safe.
    pub fn read(&self, request: v1::ReadRequest) -> BoxFuture<'_, Result<v1::ReadResponse, BrokerError>> {
        Box::pin(async move { Ok(self.read_as(request, false).await?.0) })
    }

    /// Like [`ReadSession::read`], but builds no struct for each record. The caller must send both parts of the result
    /// as one message.
    pub fn read_encoded(&self, request: v1::ReadRequest) -> BoxFuture<'_, Result<Read, BrokerError>> {
        self.read_as(request, true)
    }

    fn read_as(&self, request: v1::ReadRequest, is_encoded: bool) -> BoxFuture<'_, Result<Read, BrokerError>> {
        Box::pin(async move {
            self.rights().require(to::Consume, &request.topic)?;
            let waits_until = Instant::now() + wait_time(request.wait_ms)?;
            let (mut reader, mut patience) = (None, None);
            loop {
                let error = match self.try_read(&request, is_encoded, &mut reader, waits_until).await {
                    Err(error) if may_pass(&error) => error,
                    outcome => return outcome,
                };
                // An expired login looks transient too, but needs a new request.
                self.rights().check_login()?;
                let until = waits_until.max(Instant::now() + ELECTION_PATIENCE);
                if !patience.get_or_insert_with(|| self.leader_calls().patience_until(until)).pause().await {
                    return Err(error);
                }
            }
        })
    }

    /// Keeps the reader for the next attempt, because a start at the latest record would otherwise move on.
    async fn try_read(
        &self,
        request: &v1::ReadRequest,
        is_encoded: bool,
        kept: &mut Option<TopicReader>,
        waits_until: Instant,
    ) -> Result<Read, BrokerError> {
        let reader = match kept.take() {
            Some(reader) => reader,
            None => self.open_reader(request).await?.encoded(is_encoded),
        };
        let reader = kept.insert(reader);
        let limit = PageLimit::of(request.max_message_bytes);
        // In base64, a key takes a third more.
        let key_bytes = reader.key().map_or(0, |filter| 2 * filter.key.len());
        let other_bytes = CURSOR_BYTES + key_bytes + reader.positions().len() * POSITION_BYTES;
        let options = limit.page_options(request.max_records, other_bytes)?;
        let page = reader.next_page(&options, waits_until.saturating_duration_since(Instant::now())).await?;
        let mut response = v1::ReadResponse {
            records: page.records,
            cursor: reader.cursor(),
            is_at_end: page.is_at_end,
            errors: Vec::new(),
            next_offsets: reader.next_offsets().collect(),
            held_back: page.held_back,
            only_key: reader.key().is_some(),
        };
        response.errors =
            limit.errors_that_fit(page.errors, || response.encoded_len() + page.encoded.size_bytes());
        Ok((response, page.encoded))
    }

    async fn open_reader(&self, request: &v1::ReadRequest) -> Result<TopicReader, BrokerError> {
        if !request.cursor.is_empty() {
            return TopicReader::resume(self, &request.topic, &request.cursor).await;
        }
        let start = match position(request.start)? {
            StartAt::Offset(offset) => Start::Exactly(offset),
            other => Start::Near(other),
        };
        if request.only_key || request.only_latest {
            let key =
                request.partition_of_key.clone().filter(|_| request.only_key && request.partitions.is_empty());
            let message =
                "to read one key, give it as 'partition_of_key', set 'only_key', and leave out 'partitions'";
            let key = key.ok_or_else(|| BrokerError::invalid_request(message))?;
            let filter = KeyFilter { key, only_latest: request.only_latest };
            return TopicReader::start_of_key(self, &request.topic, filter, start).await;
        }
        let partitions = match &request.partition_of_key {
            None => &request.partitions,
            Some(key) if request.partitions.is_empty() => {
                let count = self.topic_to_read(&request.topic, None, 0).await?.count;
                let partitions = [only_partition_of(&self.broker, &request.topic, key, count)?];
                return TopicReader::start(self, &request.topic, &partitions, start).await;
            }
            Some(_) => {
                let message = "give either 'partitions' or 'partition_of_key', not both";
                return Err(BrokerError::invalid_request(message));
            }
        };
        TopicReader::start(self, &request.topic, partitions, start).await
    }
}

/// Returns whether waiting can end an error. A quarantined replica is repaired if there is another one.
pub(crate) fn may_pass(error: &BrokerError) -> bool {
    error.code.is_retriable() || error.code == ErrorCode::Quarantined
}

pub(crate) fn wait_time(wait_ms: u32) -> Result<Duration, BrokerError> {
    Ok(Duration::from_millis(at_most("wait_ms", wait_ms, WAIT_MS_MAX)?.into()))
}

fn at_most(field: &str, value: u32, max: u32) -> Result<u32, BrokerError> {
    if value > max {
        return Err(BrokerError::invalid_request(format!("'{field}' is {value}, but must be at most {max}")));
    }
    Ok(value)
}

/// Returns whether a text is a cursor. For fuzzers.
pub fn is_cursor(text: &str) -> bool {
    cursor::Cursor::parse(text).is_ok() || cursor::BackwardCursor::parse(text).is_ok()
}
