//! Reads the pages of one key, with one `ReadKey` call to its leader for each. That call is never forwarded.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{BrokerError, KeyQuery};
use highwater_proto::internal::v1::{ReadKeyRequest, ReadKeyResponse};
use tokio::time::Instant;

use super::lost_records::epoch_or_0;
use super::page_reader::{FETCH_BYTES_MAX, SEARCH_TIME};
use super::{PAGE_RECORDS_MAX, Page, PageOptions, Position, Topic, wait_time};
use crate::ReadSession;
use highwater_gateway::leader_calls::KeyRead;
use highwater_gateway::{convert, to};

/// The position of a reader that begins wherever the log does. It saves asking the leader for that offset.
pub(super) const AT_LOG_START: i64 = -1;
/// A cursor holds its key, and must fit into the head of an HTTP request.
const KEY_BYTES_MAX: usize = 16 << 10;

/// The records of a keyed topic that a reader wants.
#[derive(Debug, Clone)]
pub struct KeyFilter {
    /// Their key.
    pub key: Bytes,
    /// Whether each page has only the newest of them.
    pub only_latest: bool,
}

impl ReadSession {
    /// Reads a key for the sender of another node.
    pub fn read_key(&self, request: ReadKeyRequest) -> BoxFuture<'_, Result<ReadKeyResponse, BrokerError>> {
        Box::pin(async move {
            self.rights().require(to::Consume, &request.topic)?;
            let partition = convert::partition_ref(request.topic, &request.topic_id, request.partition)?;
            let filter = KeyFilter { key: request.key, only_latest: request.only_latest };
            let query = filter.query(request.offset, request.knows_value, request.max_records)?;
            let read = self.leader_calls().read_key(&partition, query, wait_time(request.max_wait_ms)?).await?;
            Ok(ReadKeyResponse { data: Some(read.fetched.into()), examined_bytes: read.examined_bytes as u64 })
        })
    }
}

impl KeyFilter {
    pub(super) fn check(&self) -> Result<(), BrokerError> {
        match self.key.len() {
            ..=KEY_BYTES_MAX => Ok(()),
            bytes => Err(BrokerError::invalid_request(format!(
                "the key has {bytes} bytes, but only keys of up to {KEY_BYTES_MAX} can be read by themselves"
            ))),
        }
    }

    fn query(&self, from: Option<i64>, knows_value: bool, records_max: u32) -> Result<KeyQuery, BrokerError> {
        Ok(KeyQuery {
            key: self.key.clone(),
            from: from.map(convert::offset).transpose()?,
            only_latest: self.only_latest,
            knows_value,
            records_max: records_max.clamp(1, PAGE_RECORDS_MAX) as usize,
            bytes_max: FETCH_BYTES_MAX,
        })
    }

    /// Returns the page at a position, and moves the position behind it. Cancel-safe.
    pub(super) async fn next_page(
        &self,
        session: &ReadSession,
        topic: &Topic,
        at: &mut Position,
        knows_value: bool,
        options: &PageOptions,
        wait: Duration,
    ) -> Result<Page, BrokerError> {
        session.rights().require(to::Consume, &topic.name)?;
        let mut meter = session.meter(Transfer::Consume);
        meter.ready().await;
        let query = self.query(
            Some(at.offset).filter(|offset| *offset != AT_LOG_START),
            knows_value,
            options.records_max,
        )?;
        let read = session.leader_calls().read_key(&topic.partition(at.partition)?, query, wait).await;
        let reliance = at.reliance();
        if reliance.is_in_doubt(read.as_ref().map(|read| read.fetched.leader_epoch)) {
            session.require_logs(topic, vec![reliance]).await?;
        }
        let KeyRead { fetched: data, examined_bytes } =
            read.map_err(|error| session.read_error(topic, at.partition, error))?;
        meter.count(examined_bytes);
        // The client might have lost access while the leader was waiting for records.
        session.rights().require(to::Consume, &topic.name)?;

        let mut page = Page { _memory: Some(session.outbound().count(data.size_bytes)), ..Page::default() };
        let left = page
            .take_records((&topic.name, at.partition), data.records, options, Instant::now() + SEARCH_TIME)
            .await;
        let (next, error) = left.unwrap_or((data.next_offset.0, None));
        page.errors.extend(error);
        page.has_advanced = page.scanned > 0 || page.errors.is_empty();
        page.remaining = data.end.0.abs_diff(next);
        (page.held_back, page.is_at_end) = (data.held_back, page.remaining == 0);
        at.offset = next;
        at.leader_epoch = epoch_or_0(data.leader_epoch);
        Ok(page)
    }
}
