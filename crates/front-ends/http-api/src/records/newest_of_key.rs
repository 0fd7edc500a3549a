//! Reads the records of one key through the index, the newest first.
//!
//! The index is read only forward, so this reads windows of offsets that end at the reader's position. The first window
//! is the whole log, which is enough for most keys. If one read does not cover a window, the next ones start small and
//! grow, but never go more than halfway back to where that read has stopped. The number of reads for a page therefore
//! grows with the logarithm of the log's length, wherever the key's records are.
//!
//! Invariant: the position passes a record only if that record is in the returned page, or does not match.

use std::time::Duration;

use highwater_gateway::{BrokerError, StartAt};
use highwater_readers::ReadSession;
use highwater_readers::read::{KeyFilter, Page, PageOptions, Start, TopicReader};
use highwater_types::{ErrorCode, Offset};
use prost::Message as _;
use tokio::time::Instant;

/// Stands between `held_back` and a forward cursor. No other cursor has it, and a URL needs no escape for it.
const CURSOR_SEPARATOR: char = '~';
/// Each window is this many times as wide as the one before.
const GROWTH: i64 = 8;
/// A page reads no further window once it has this size. One window can add a whole page of the gateway.
const FULL_PAGE_BYTES: usize = 1 << 20;
/// A page ends this long after its first progress, like that of any search.
const PAGE_TIME: Duration = Duration::from_millis(500);

pub(super) struct NewestOfKey {
    session: ReadSession,
    topic: String,
    key: KeyFilter,
    /// Stands behind the unread records. It only keeps the position, and never reads.
    position: TopicReader,
    /// The reader never returns to what was held back, so each later page must report it too.
    held_back: u64,
}

impl NewestOfKey {
    /// Reads the records before the position of a forward reader of this key.
    pub(super) fn before(
        session: ReadSession,
        topic: &str,
        key: KeyFilter,
        position: TopicReader,
        held_back: u64,
    ) -> Self {
        Self { session, topic: topic.to_owned(), key, position, held_back }
    }

    pub(super) fn cursor(&self) -> String {
        format!("{}{CURSOR_SEPARATOR}{}", self.held_back, self.position.cursor())
    }

    /// If [`NewestOfKey::cursor`] has made this cursor, returns that of the position, and `held_back`.
    pub(super) fn parse_cursor(cursor: &str) -> Option<(&str, u64)> {
        let (held_back, position) = cursor.split_once(CURSOR_SEPARATOR)?;
        Some((position, held_back.parse().ok()?))
    }

    /// Returns the next older records. Cancel-safe.
    pub(super) async fn next_page(&mut self, options: &PageOptions) -> Result<Page, BrokerError> {
        let (mut page, limit) = (Page::default(), options.records_max as usize);
        self.position.check_logs().await?;
        let (readable_end, held_back) = self.find_end(options).await?;
        page.held_back = held_back.max(self.held_back);
        let log_start = offset_of(&self.reader_near(0).await?);
        let mut end = offset_of(&self.position).min(readable_end);
        let (mut width, mut bytes) = (i64::from(options.records_max), 0);
        let (mut stopped_at, mut deadline) = (None::<i64>, None);
        while end > log_start && page.records.len() < limit && bytes < FULL_PAGE_BYTES {
            let start = match stopped_at.filter(|stopped_at| *stopped_at < end) {
                Some(stopped_at) => stopped_at.midpoint(end).max(end - width),
                None => log_start,
            };
            let mut reader = self.reader_near(start).await?;
            let mut window = reader.next_page(options, Duration::ZERO).await?;
            page.scanned += window.scanned;
            let reached = offset_of(&reader);
            if reached < end && !window.is_at_end {
                if reached <= start {
                    return Err(BrokerError::new(
                        ErrorCode::Unavailable,
                        "the leader has just changed: try again",
                    ));
                }
                stopped_at = Some(reached);
                continue;
            }
            window.records.retain(|record| record.offset < end);
            let older = window.records.len().saturating_sub(limit - page.records.len());
            end = if older == 0 { start } else { window.records[older].offset };
            bytes += window.records[older..].iter().map(|record| record.encoded_len()).sum::<usize>();
            page.records.extend(window.records.drain(older..).rev());
            width = width.saturating_mul(GROWTH);
            if Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + PAGE_TIME) {
                break;
            }
        }
        page.remaining = u64::try_from(end.saturating_sub(log_start)).unwrap_or(0);
        page.is_at_end = page.remaining == 0;
        self.position = self.reader_near(end).await?;
        self.held_back = page.held_back;
        Ok(page)
    }

    /// Returns where the readable records of the key end, and how many offsets are held back there.
    async fn find_end(&self, options: &PageOptions) -> Result<(i64, u64), BrokerError> {
        // With this filter, one page reaches the end, however much has been written meanwhile.
        let latest = KeyFilter { only_latest: true, ..self.key.clone() };
        let mut reader = self.reader_at(latest, Start::Near(StartAt::Latest)).await?;
        let held_back = reader.next_page(options, Duration::ZERO).await?.held_back;
        Ok((offset_of(&reader), held_back))
    }

    /// Retention can move the start of the log at any time, so an offset before it is no error.
    async fn reader_near(&self, offset: i64) -> Result<TopicReader, BrokerError> {
        self.reader_at(self.key.clone(), Start::Near(StartAt::Offset(Offset(offset)))).await
    }

    async fn reader_at(&self, key: KeyFilter, start: Start) -> Result<TopicReader, BrokerError> {
        TopicReader::start_of_key(&self.session, &self.topic, key, start).await
    }
}

fn offset_of(reader: &TopicReader) -> i64 {
    reader.next_offsets().next().expect("a key has a partition").1
}
