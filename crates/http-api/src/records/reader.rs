//! Reads a topic page by page.
//!
//! Invariant: the cursor passes a record only if that record is in a returned page, or does not match.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1;
use highwater_proto::v1::fetch_result::Result as Fetched;
use prost::Message as _;
use tokio::time::Instant;

use super::cursor::Cursor;
use super::filter::Filter;
use crate::binding::at_most;
use crate::caller::Caller;
use crate::content::{headers_to_json, to_json};
use crate::failure::Failure;

const PAGE_RECORDS_DEFAULT: u32 = 100;
const PAGE_RECORDS_MAX: u32 = 10_000;
/// A page ends with the record that reaches this size.
const PAGE_BYTES: usize = 4 << 20;
/// A search reports its progress this often. The client stops it by not asking again.
const SEARCH_TIME: Duration = Duration::from_millis(500);
/// The node decodes a fetch in one go, on a thread that other clients need too.
const FETCH_BYTES_MAX: u32 = 1 << 20;
/// All that is fetched counts toward the client's quota, so a page starts with a small fetch, and doubles it.
const FIRST_FETCH_BYTES_PER_RECORD: u32 = 256;

pub(super) struct Reader {
    pub(super) caller: Caller,
    pub(super) cursor: Cursor,
    topic: String,
    filter: Option<Arc<Filter>>,
    limit: u32,
}

/// A page that is being filled.
struct Draft {
    page: v1::RecordPage,
    records_left: u32,
    bytes: usize,
    deadline: Instant,
}

impl Reader {
    pub(super) async fn open(caller: Caller, request: v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let filter = Filter::of(&request).await?;
        let v1::ReadRecordsRequest { topic, partitions, from, cursor, limit, .. } = request;
        let limit = if limit == 0 { PAGE_RECORDS_DEFAULT } else { at_most("limit", limit, PAGE_RECORDS_MAX)? };
        let cursor = match cursor.as_str() {
            "" => Cursor::start(&caller, &topic, &partitions, &from).await?,
            text => Cursor::parse(text)?,
        };
        let mut reader = Self { caller, cursor, topic, filter, limit };
        reader.refresh().await?;
        Ok(reader)
    }

    pub(super) async fn refresh(&mut self) -> Result<(), Failure> {
        self.cursor.refresh(&self.caller, &self.topic).await
    }

    /// Waits for at most `wait` if no record matches yet. Fails only if there is no record to return. Not cancel-safe.
    pub(super) async fn next_page(&mut self, wait: Duration) -> Result<v1::RecordPage, Failure> {
        let (waits_until, deadline) = (Instant::now() + wait, Instant::now() + wait.max(SEARCH_TIME));
        let mut draft = Draft { page: v1::RecordPage::default(), records_left: self.limit, bytes: 0, deadline };
        let mut fetch_bytes = (self.limit * FIRST_FETCH_BYTES_PER_RECORD).min(FETCH_BYTES_MAX);
        let mut wait = wait;
        let budget = self.caller.api.budgets.outbound.clone();
        loop {
            let _drafted = budget.count(draft.bytes);
            let fetched = tokio::select! {
                biased;
                fetched = self.fetch(fetch_bytes, wait) => fetched,
                () = budget.wanted_back(), if draft.bytes > 0 => break,
            };
            let has_advanced = match fetched {
                Ok(results) => {
                    // A search keeps the records while it waits for a thread.
                    let _fetched = budget.count(results.iter().map(memory_bytes).sum());
                    self.add(&mut draft, results).await
                }
                Err(failure) if draft.page.records.is_empty() => return Err(failure),
                // The next page meets the failure again.
                Err(_) => break,
            };
            // An open transaction stops a reader before the high watermark.
            draft.page.is_at_end = draft.page.errors.is_empty() && (!has_advanced || draft.page.remaining == 0);
            wait = waits_until.saturating_duration_since(Instant::now());
            if !draft.page.records.is_empty() {
                (wait, draft.deadline) = (Duration::ZERO, draft.deadline.min(Instant::now() + SEARCH_TIME));
            }
            if !has_advanced
                || draft.is_full()
                || (draft.bytes > 0 && budget.is_exhausted())
                || Instant::now() >= draft.deadline
                || (draft.page.is_at_end && wait.is_zero())
            {
                break;
            }
            fetch_bytes = (fetch_bytes * 2).min(FETCH_BYTES_MAX);
            tokio::task::yield_now().await;
        }
        let failures = draft.page.errors.iter().cloned().map(Failure::from);
        match failures.min_by_key(Failure::is_transient).filter(|_| draft.page.scanned == 0) {
            Some(failure) => Err(failure),
            None => Ok(v1::RecordPage { cursor: self.cursor.to_text(), ..draft.page }),
        }
    }

    async fn fetch(&self, max_bytes: u32, wait: Duration) -> Result<Vec<v1::FetchResult>, Failure> {
        let Cursor { topic_id, partitions, offsets, .. } = &self.cursor;
        let position = |(&partition, &offset)| {
            let (topic, topic_id) = (self.topic.clone(), topic_id.clone());
            v1::FetchPartition { topic, topic_id, partition, offset, max_bytes }
        };
        let request = v1::FetchRequest {
            partitions: partitions.iter().zip(offsets).map(position).collect(),
            max_wait_ms: wait.as_millis().try_into().unwrap_or(u32::MAX),
            min_bytes: 1,
            max_bytes,
            format: v1::RecordFormat::Records.into(),
        };
        Ok(self.caller.log().fetch(request).await?.into_inner().results)
    }

    /// Returns whether the cursor has advanced.
    async fn add(&mut self, draft: &mut Draft, results: Vec<v1::FetchResult>) -> bool {
        (draft.page.remaining, draft.page.held_back, draft.page.errors) = (0, 0, Vec::new());
        let mut served = 0;
        for (turn, v1::FetchResult { partition, result, .. }) in results.into_iter().enumerate() {
            assert_eq!(partition, self.cursor.partitions[turn], "results are in the order of the request");
            match result {
                Some(Fetched::Data(data)) => {
                    let next =
                        self.add_records(draft, partition, data.records).await.unwrap_or(data.next_offset);
                    if next > self.cursor.offsets[turn] {
                        (self.cursor.offsets[turn], served) = (next, turn + 1);
                    }
                    draft.page.held_back += data.held_back;
                    draft.page.remaining +=
                        u64::try_from(data.high_watermark.saturating_sub(self.cursor.offsets[turn]))
                            .unwrap_or(0);
                }
                Some(Fetched::Error(error)) => draft.page.errors.push(error),
                None => draft.page.errors.push(*Failure::incomplete_response().detail),
            }
        }
        self.cursor.end_turns(served);
        served > 0
    }

    /// Returns the offset of the first record for which there was no room or no time.
    async fn add_records(
        &self,
        draft: &mut Draft,
        partition: u32,
        mut records: Vec<v1::Record>,
    ) -> Option<i64> {
        let mut verdicts = vec![true; records.len()];
        if let Some(filter) = self.filter.clone().filter(|_| !records.is_empty() && !draft.is_full()) {
            (records, verdicts) = filter.judge(records, &self.caller.api.searches, draft.deadline).await;
        }
        let mut verdicts = verdicts.into_iter();
        for record in records {
            let Some(matches) = verdicts.next().filter(|_| !draft.is_full()) else { return record.offset };
            draft.page.scanned += 1;
            if matches {
                draft.push(partition, record);
            }
        }
        None
    }
}

fn memory_bytes(result: &v1::FetchResult) -> usize {
    match &result.result {
        Some(Fetched::Data(data)) => data.encoded_len() + size_of_val(data.records.as_slice()),
        _ => 0,
    }
}

impl Draft {
    fn is_full(&self) -> bool {
        self.records_left == 0 || self.bytes >= PAGE_BYTES
    }

    fn push(&mut self, partition: u32, record: v1::Record) {
        self.records_left -= 1;
        self.bytes += record.encoded_len();
        let v1::Record { key, value, headers, timestamp_ms, offset } = record;
        let ((key, key_base64), (value, value_base64)) = (to_json(key), to_json(value));
        let (partition, headers) = (Some(partition), headers_to_json(headers));
        self.page.records.push(v1::HttpRecord {
            partition,
            offset,
            timestamp_ms,
            key,
            key_base64,
            value,
            value_base64,
            headers,
        });
    }
}
