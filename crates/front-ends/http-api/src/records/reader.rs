//! Translates between the HTTP API's messages and the gateway's readers of topics.
//!
//! Only decoding shows how many records fit into a page. If too many were read, the reader returns to its cursor and
//! reads fewer. Invariant: the cursor moves only with a page that is returned.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, TryFutureExt as _};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use highwater_readers::read::{NewestFirstReader, PAGE_RECORDS_MAX, Page, PageOptions, Survey, TopicReader};

use super::decoder::decode_page;
use super::decoder_choice::Choices;
use super::key::WantedKey;
use super::newest_of_key::NewestOfKey;
use super::search::Search;
use super::start::start_reader;
use crate::binding::at_most;
use crate::caller::{Caller, FETCH};
use crate::content::record_to_json;
use crate::failure::Failure;

const PAGE_RECORDS_DEFAULT: u32 = 100;

/// Reads one page, or the pages of a tail.
pub(super) struct Reader {
    pub(super) caller: Caller,
    /// Its cursor is the position after the last returned page.
    request: v1::ReadRecordsRequest,
    decoders: Option<Choices>,
    search: Option<Arc<Search>>,
    /// `None` after a page was discarded.
    source: Option<Source>,
}

enum Source {
    Forward(Box<TopicReader>),
    Backward(Box<NewestFirstReader>),
    BackwardInKey(Box<NewestOfKey>),
}

impl Reader {
    pub(super) async fn open(caller: Caller, mut request: v1::ReadRecordsRequest) -> Result<Self, Failure> {
        if request.newest_first && request.wait_ms > 0 {
            return Err(Failure::invalid(
                "'newest_first' reads towards older records, so there are none to wait for: leave out 'wait_ms'",
            ));
        }
        request.limit = match request.limit {
            0 => PAGE_RECORDS_DEFAULT,
            limit => at_most("limit", limit, PAGE_RECORDS_MAX)?,
        };
        let decoders = Choices::of(&request)?;
        let source = Source::open(&caller, &request).await?;
        request.cursor = source.cursor();
        if source.has_key() {
            // The cursor keeps the key, and no search has to compare it again.
            (request.key, request.key_base64) = (None, None);
            (request.only_key, request.only_latest) = (false, false);
        }
        let search = Search::of(&caller, &request, decoders).await?;
        Ok(Self { caller, request, decoders, search, source: Some(source) })
    }

    pub(super) fn cursor(&self) -> String {
        self.request.cursor.clone()
    }

    /// Checks that the topic is still the same, and adds its new partitions.
    pub(super) async fn refresh(&mut self) -> Result<(), Failure> {
        if let Some(Source::Forward(reader)) = &mut self.source {
            reader.refresh().await?;
        }
        Ok(())
    }

    /// Waits for at most `wait` if no record matches yet. Fails only if there is no record to return. Not cancel-safe.
    pub(super) async fn next_page(&mut self, wait: Duration) -> Result<v1::RecordPage, Failure> {
        let mut records_max = self.request.limit;
        loop {
            let read = self.read(records_max, wait).await;
            let searched = self.search.as_deref().map_or(Ok(None), Search::end_page);
            let decode_warning = searched.inspect_err(|_| self.source = None)?;
            let (mut page, cursor) = read?;
            let stored = std::mem::take(&mut page.records);
            let count = stored.len();
            let records = match self.decoders {
                Some(choices) => decode_page(&self.caller, choices, stored).await,
                None => stored.into_iter().map(record_to_json).collect(),
            };
            if records.len() == count {
                self.request.cursor.clone_from(&cursor);
                let next_offset = self.source.as_ref().and_then(Source::next_offset);
                return Ok(v1::RecordPage {
                    decode_warning,
                    next_offset,
                    ..page_to_json(page, records, cursor)
                });
            }
            // The next attempt can get other records. Halving bounds the attempts, because one record always fits.
            records_max = records.len().min(count / 2) as u32;
            self.source = None;
        }
    }

    /// Returns a page, and the cursor after it.
    async fn read(&mut self, records_max: u32, wait: Duration) -> Result<(Page, String), Failure> {
        let source = match &mut self.source {
            Some(source) => source,
            none => none.insert(Source::open(&self.caller, &self.request).await?),
        };
        let judge = self.search.clone().map(Search::into_judge);
        let options = PageOptions { records_max, bytes_max: usize::MAX, survey: Survey::AllLeaders, judge };
        let read = match source {
            Source::Forward(reader) => reader.next_page(&options, wait),
            Source::Backward(reader) => reader.next_page(&options),
            Source::BackwardInKey(reader) => reader.next_page(&options).boxed(),
        };
        let page = self.caller.counted_as(FETCH, read.err_into::<Failure>().boxed()).await?;
        Ok((page, source.cursor()))
    }
}

impl Source {
    async fn open(caller: &Caller, request: &v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let session =
            caller.api.readers.session(caller.api.gateway.session(caller.rights.clone(), Origin::Client));
        let v1::ReadRecordsRequest { topic, cursor, newest_first, .. } = request;
        let wanted = WantedKey::of(request)?;
        let (forward, held_back) = if cursor.is_empty() {
            (start_reader(&session, request, &wanted, caller.api.gateway.clock().now()).await?, 0)
        } else if !newest_first {
            (TopicReader::resume(&session, topic, cursor).await?, 0)
        } else if let Some((cursor, held_back)) = NewestOfKey::parse_cursor(cursor) {
            (TopicReader::resume(&session, topic, cursor).await?, held_back)
        } else {
            wanted.check_cursor(None)?;
            return Ok(Self::Backward(NewestFirstReader::resume(&session, topic, cursor).await?.into()));
        };
        wanted.check_cursor(forward.key())?;
        Ok(match (newest_first, forward.key().cloned()) {
            (true, Some(key)) => {
                Self::BackwardInKey(NewestOfKey::before(session, topic, key, forward, held_back).into())
            }
            (true, None) => Self::Backward(NewestFirstReader::before(&session, &forward).into()),
            (false, _) => Self::Forward(forward.into()),
        })
    }

    /// Returns whether it reads one key through the index.
    fn has_key(&self) -> bool {
        match self {
            Self::Forward(reader) => reader.key().is_some(),
            Self::Backward(_) => false,
            Self::BackwardInKey(_) => true,
        }
    }

    fn next_offset(&self) -> Option<i64> {
        let Self::Forward(reader) = self else { return None };
        let mut offsets = reader.next_offsets();
        offsets.next().filter(|_| offsets.next().is_none()).map(|(_, offset)| offset)
    }

    fn cursor(&self) -> String {
        match self {
            Self::Forward(reader) => reader.cursor(),
            Self::Backward(reader) => reader.cursor(),
            Self::BackwardInKey(reader) => reader.cursor(),
        }
    }
}

fn page_to_json(page: Page, records: Vec<v1::HttpRecord>, cursor: String) -> v1::RecordPage {
    v1::RecordPage {
        records: records.into_iter().map(|record| v1::HttpRecord { topic: None, ..record }).collect(),
        cursor,
        scanned: page.scanned,
        remaining: page.remaining,
        is_at_end: page.is_at_end,
        errors: page.errors.into_iter().map(detail).collect(),
        held_back: page.held_back,
        decode_warning: None,
        next_offset: None,
    }
}
