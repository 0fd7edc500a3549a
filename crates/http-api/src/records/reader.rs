//! Translates between the HTTP API's messages and the gateway's reader of topics.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::{FutureExt as _, TryFutureExt as _};
use highwater_gateway::StartAt;
use highwater_gateway::calls::read::{Judge, PAGE_RECORDS_MAX, PageOptions, Start, Survey, TopicReader};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use highwater_types::{Offset, TimestampMs};
use tokio::sync::Semaphore;

use super::filter::Filter;
use crate::binding::at_most;
use crate::caller::{Caller, FETCH};
use crate::content::record_to_json;
use crate::failure::Failure;

const PAGE_RECORDS_DEFAULT: u32 = 100;

pub(super) struct Reader {
    pub(super) caller: Caller,
    pub(super) topic: TopicReader,
    options: PageOptions,
}

impl Reader {
    pub(super) async fn open(caller: Caller, request: v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let judge =
            Filter::of(&request).await?.map(|filter| judge_by(filter, Arc::clone(&caller.api.searches)));
        let v1::ReadRecordsRequest { topic, partitions, from, cursor, limit, .. } = request;
        let limit = if limit == 0 { PAGE_RECORDS_DEFAULT } else { at_most("limit", limit, PAGE_RECORDS_MAX)? };
        let session = caller.api.gateway.session(caller.rights.clone(), Origin::Client);
        let topic = match cursor.as_str() {
            "" => TopicReader::start(&session, &topic, &partitions, parse_start(&from)?).await?,
            text => TopicReader::resume(&session, &topic, text).await?,
        };
        let options =
            PageOptions { records_max: limit, bytes_max: usize::MAX, survey: Survey::AllLeaders, judge };
        Ok(Self { caller, topic, options })
    }

    /// Waits for at most `wait` if no record matches yet. Fails only if there is no record to return. Not cancel-safe.
    pub(super) async fn next_page(&mut self, wait: Duration) -> Result<v1::RecordPage, Failure> {
        let read = self.topic.next_page(&self.options, wait).err_into::<Failure>().boxed();
        let page = self.caller.counted_as(FETCH, read).await?;
        let records =
            page.records.into_iter().map(|record| v1::HttpRecord { topic: None, ..record_to_json(record) });
        Ok(v1::RecordPage {
            records: records.collect(),
            cursor: self.topic.cursor(),
            scanned: page.scanned,
            remaining: page.remaining,
            is_at_end: page.is_at_end,
            errors: page.errors.into_iter().map(detail).collect(),
            held_back: page.held_back,
        })
    }
}

fn judge_by(filter: Arc<Filter>, threads: Arc<Semaphore>) -> Judge {
    Box::new(move |records, deadline| {
        let filter = Arc::clone(&filter);
        let threads = Arc::clone(&threads);
        async move { filter.judge(records, &threads, deadline).await }.boxed()
    })
}

fn parse_start(text: &str) -> Result<Start, Failure> {
    let time_ms = || -> Option<i64> {
        humantime::parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
    };
    match (text, text.parse::<i64>()) {
        ("" | "earliest", _) => Ok(Start::Near(StartAt::Earliest)),
        ("latest", _) => Ok(Start::Near(StartAt::Latest)),
        (_, Ok(number)) if text.starts_with('-') => Ok(Start::BeforeEnd(number.unsigned_abs())),
        (_, Ok(offset)) => Ok(Start::Near(StartAt::Offset(Offset(offset)))),
        _ => time_ms().map(|time| Start::Near(StartAt::Time(TimestampMs(time)))).ok_or_else(|| {
            Failure::invalid(format!(
                "'from' must be earliest, latest, an offset, -10 for the last ten, or a time in UTC such as \
                 2026-05-01T12:00:00Z, not '{text}'"
            ))
        }),
    }
}
