//! Reads the records of one key page by page, and waits for new ones.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::v1::{ReadRequest, ReadResponse, StoredRecord};
use highwater_records::{Header, Record};
use highwater_types::limits::GRPC_MESSAGE_BYTES_MAX;
use highwater_types::{Offset, PartitionIndex, TimestampMs};

use super::KeyedTopic;
use crate::connections::Server;
use crate::consumer::StartPosition;
use crate::error::ClientError;

/// How long a node waits for the key's next record. Well below the time after which proxies cut a quiet call.
const RECORD_WAIT_MS: u32 = 5_000;
/// Pause of a reader that cannot get to the end. The abort of a transaction brings no record that would end a longer
/// wait.
const BLOCKED_WAIT_MS: u32 = 100;

/// The records of a key that a watch returns.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wanted {
    From(StartPosition),
    Latest,
}

/// Follows one key: see [`KeyedTopic::watch`]. It reads only while you wait for it, and can go on after an error.
#[derive(Debug)]
pub struct KeyWatch {
    topic: KeyedTopic,
    partition: PartitionIndex,
    /// For the page after `unread`.
    request: ReadRequest,
    /// The latest page without its records, until [`KeyWatch::next_page`] returns it.
    page: Option<KeyPage>,
    unread: VecDeque<Record>,
    next_offset: Option<Offset>,
}

/// Consecutive records of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyPage {
    /// Oldest first. There may be none, also before the end.
    pub records: Vec<Record>,
    /// Offset up to which the key has been read (exclusive).
    pub next_offset: Offset,
    /// Whether the watch has got all records that were acknowledged before it asked, unless they are held back.
    pub is_at_end: bool,
    /// Number of offsets that cannot be read until an open transaction ends. 0 unless the key has a record there.
    pub held_back: u64,
}

impl KeyWatch {
    /// Returns the cursor after the last page that has arrived.
    pub(super) fn into_cursor(self) -> String {
        self.request.cursor
    }

    /// Reads the first page, so that a start at the latest record is fixed on return.
    pub(super) async fn start(topic: KeyedTopic, key: &[u8], wanted: Wanted) -> Result<Self, ClientError> {
        let request = ReadRequest {
            topic: topic.shared.topic.name.to_string(),
            partition_of_key: Some(Bytes::copy_from_slice(key)),
            only_key: true,
            only_latest: matches!(wanted, Wanted::Latest),
            start: match wanted {
                Wanted::From(start) => Some(start.to_proto()),
                Wanted::Latest => None,
            },
            max_message_bytes: u32::try_from(GRPC_MESSAGE_BYTES_MAX).unwrap_or(u32::MAX),
            ..ReadRequest::default()
        };
        let partition = topic.partition(key);
        let mut watch =
            Self { topic, partition, request, page: None, unread: VecDeque::new(), next_offset: None };
        watch.page = Some(watch.read().await?);
        Ok(watch)
    }

    /// Waits for the key's next record. Cancel-safe.
    ///
    /// # Errors
    /// Returns the same errors as [`KeyWatch::next_page`].
    pub async fn next_record(&mut self) -> Result<Record, ClientError> {
        loop {
            if let Some(record) = self.unread.pop_front() {
                return Ok(record);
            }
            self.page = Some(self.read().await?);
        }
    }

    /// Returns the next records, and whether they are the last. After the end, waits up to five seconds for a new one.
    /// Cancel-safe.
    ///
    /// # Errors
    /// Returns an error if the topic is not keyed or was deleted, if the position is outside the log or among
    /// records that a restore has lost, or if the partition stays unavailable.
    pub async fn next_page(&mut self) -> Result<KeyPage, ClientError> {
        let page = match self.page.take() {
            Some(page) => page,
            None => self.read().await?,
        };
        Ok(KeyPage { records: std::mem::take(&mut self.unread).into(), ..page })
    }

    /// Adds the records of the next page to `unread`, and returns the rest of it.
    async fn read(&mut self) -> Result<KeyPage, ClientError> {
        let call = |server: Server| {
            let request = self.request.clone();
            async move { server.records().read(request).await }
        };
        let wait = Duration::from_millis(self.request.wait_ms.into());
        let ReadResponse { records, cursor, is_at_end, next_offsets, held_back, .. } =
            self.topic.call(self.partition, wait, call).await.result?;
        let next_offset = next_offsets.into_values().next().map(Offset);
        let next_offset =
            next_offset.ok_or_else(|| self.topic.shared.cluster.protocol("a page without a position"))?;
        let has_moved = self.next_offset.replace(next_offset) != Some(next_offset);
        self.request.cursor = cursor;
        self.request.wait_ms = match is_at_end {
            true if held_back == 0 => RECORD_WAIT_MS,
            false if has_moved => 0,
            _ => BLOCKED_WAIT_MS,
        };
        self.unread.extend(records.into_iter().map(record));
        Ok(KeyPage { records: Vec::new(), next_offset, is_at_end, held_back })
    }
}

fn record(stored: StoredRecord) -> Record {
    Record {
        offset: Offset(stored.offset),
        timestamp: stored.timestamp_ms.map_or(TimestampMs::NONE, TimestampMs),
        key: stored.key,
        value: stored.value,
        headers: stored.headers.into_iter().map(|header| Header::new(header.key, header.value)).collect(),
    }
}
