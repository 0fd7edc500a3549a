//! Reads the pages of one key, with one `ReadKey` call to its leader for each. That call is never forwarded.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use highwater_access::Transfer;
use highwater_broker::{Broker, BrokerError, KeyQuery, LeaderHint};
use highwater_proto::internal::v1::{ReadKeyRequest, ReadKeyResponse};
use highwater_proto::v1;
use highwater_types::PartitionIndex;
use tokio::time::Instant;

use super::lost_records::epoch_or_0;
use super::page::Offer;
use super::page_reader::{FETCH_BYTES_MAX, SEARCH_TIME};
use super::{PAGE_RECORDS_MAX, Page, PageOptions, Position, Topic, wait_time};
use crate::ReadSession;
use highwater_gateway::convert::record_format::{size_bytes, structured};
use highwater_gateway::forward::{deadline_after, missing_result};
use highwater_gateway::{convert, to};

/// The position of a reader that begins wherever the log does. It saves asking the leader for that offset.
pub(super) const AT_LOG_START: i64 = -1;
/// A cursor holds its key, and must fit into the head of an HTTP request.
const KEY_BYTES_MAX: usize = 16 << 10;
/// What a leader may take beyond the wait, without an index or with a slow bucket.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(10);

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
            read_here(&self.broker, request).await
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
        let request = ReadKeyRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partition: at.partition,
            key: self.key.clone(),
            offset: Some(at.offset).filter(|offset| *offset != AT_LOG_START),
            only_latest: self.only_latest,
            knows_value,
            max_records: options.records_max,
            max_wait_ms: wait.as_micros().div_ceil(1000).try_into().unwrap_or(u32::MAX),
        };
        let leader = session.leader_to_read(topic, at.partition);
        let call = Box::pin(read_at(session, leader.as_ref(), request));
        let read = session.while_leading(leader.as_ref(), topic, at.partition, call).await;
        let reliance = at.reliance();
        if reliance.is_in_doubt(read.as_ref().map(|read| read.data.as_ref()?.leader_epoch)) {
            session.require_logs(topic, vec![reliance]).await?;
        }
        let ReadKeyResponse { data, examined_bytes } =
            read.map_err(|error| session.read_error(topic, at.partition, error))?;
        let data = data.ok_or_else(missing_result)?;
        meter.count(usize::try_from(examined_bytes).unwrap_or(usize::MAX));
        // The client might have lost access while the leader was waiting for records.
        session.rights().require(to::Consume, &topic.name)?;

        let mut page = Page { _memory: Some(session.outbound().count(size_bytes(&data))), ..Page::default() };
        let left_at = fill(&mut page, &topic.name, at.partition, data.records, options).await;
        let next = left_at.unwrap_or(data.next_offset);
        page.has_advanced = page.scanned > 0 || page.errors.is_empty();
        page.remaining = data.high_watermark.abs_diff(next);
        (page.held_back, page.is_at_end) = (data.held_back, page.remaining == 0);
        at.offset = next;
        at.leader_epoch = epoch_or_0(data.leader_epoch);
        Ok(page)
    }
}

/// Returns the offset of the first record for which there was no room or no time.
async fn fill(
    page: &mut Page,
    topic: &str,
    partition: u32,
    records: Vec<v1::Record>,
    options: &PageOptions,
) -> Option<i64> {
    let count = records.len();
    let (records, verdicts) = match &options.judge {
        Some(judge) if count > 0 => judge(records, Instant::now() + SEARCH_TIME).await,
        _ => (records, vec![true; count]),
    };
    let mut verdicts = verdicts.into_iter();
    for record in records {
        let offset = record.offset();
        let Some(matches) = verdicts.next().filter(|_| !page.is_full) else { return Some(offset) };
        if matches {
            let v1::Record { key, value, headers, timestamp_ms, .. } = record;
            let topic = topic.to_owned();
            match page.offer(
                v1::StoredRecord { key, value, headers, timestamp_ms, offset, partition, topic },
                options,
            ) {
                Offer::Taken => {}
                Offer::NoRoom => return Some(offset),
                Offer::TooLarge(error) => {
                    page.errors.push(error);
                    return Some(offset);
                }
            }
        }
        page.scanned += 1;
    }
    None
}

async fn read_at(
    session: &ReadSession,
    leader: Option<&LeaderHint>,
    request: ReadKeyRequest,
) -> Result<ReadKeyResponse, BrokerError> {
    let Some(leader) = leader else { return read_here(&session.broker, request).await };
    let wait = Duration::from_millis(request.max_wait_ms.into());
    session.forwarding.read_key(leader, request, deadline_after(wait + SEARCH_TIME_MAX)).await
}

async fn read_here(broker: &Broker, request: ReadKeyRequest) -> Result<ReadKeyResponse, BrokerError> {
    let topic = convert::topic_ref(request.topic, &request.topic_id)?;
    let query = KeyQuery {
        key: request.key,
        from: request.offset.map(convert::offset).transpose()?,
        only_latest: request.only_latest,
        knows_value: request.knows_value,
        records_max: request.max_records.clamp(1, PAGE_RECORDS_MAX) as usize,
        bytes_max: FETCH_BYTES_MAX,
    };
    let (partition, wait) = (PartitionIndex(request.partition), wait_time(request.max_wait_ms)?);
    let read = broker.partitions().read_key(&topic, partition, query, wait).await?;
    let data = v1::RecordData {
        records: read.records.into_iter().map(structured).collect(),
        next_offset: read.next_offset.0,
        high_watermark: read.end.0,
        high_watermark_is_exact: true,
        held_back: read.held_back,
        log_start_offset: read.log_start.0,
        leader_epoch: convert::write_epoch(read.leader_epoch),
        ..Default::default()
    };
    Ok(ReadKeyResponse { data: Some(data), examined_bytes: read.examined_bytes as u64 })
}
