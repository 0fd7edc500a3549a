//! Translates between the HTTP API's messages and the gateway's readers of topics.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt as _, TryFutureExt as _};
use highwater_gateway::calls::read::{
    Judge, NewestFirstReader, PAGE_RECORDS_MAX, Page, PageOptions, Survey, TopicReader,
};
use highwater_gateway::convert::broker_error::detail;
use highwater_gateway::forward::Origin;
use highwater_proto::v1;
use tokio::sync::Semaphore;

use super::filter::Filter;
use super::start::start_reader;
use crate::binding::at_most;
use crate::caller::{Caller, FETCH};
use crate::content::record_to_json;
use crate::failure::Failure;

const PAGE_RECORDS_DEFAULT: u32 = 100;

/// Reads forward, for one page or for a tail.
pub(super) struct Reader {
    pub(super) caller: Caller,
    pub(super) topic: TopicReader,
    options: PageOptions,
}

impl Reader {
    pub(super) async fn open(caller: Caller, request: v1::ReadRecordsRequest) -> Result<Self, Failure> {
        let options = page_options(&caller, &request).await?;
        let session = caller.api.gateway.session(caller.rights.clone(), Origin::Client);
        let topic = match request.cursor.as_str() {
            "" => start_reader(&session, &request, caller.api.gateway.clock().now()).await?,
            cursor => TopicReader::resume(&session, &request.topic, cursor).await?,
        };
        Ok(Self { caller, topic, options })
    }

    /// Waits for at most `wait` if no record matches yet. Fails only if there is no record to return. Not cancel-safe.
    pub(super) async fn next_page(&mut self, wait: Duration) -> Result<v1::RecordPage, Failure> {
        let read = self.topic.next_page(&self.options, wait).err_into::<Failure>().boxed();
        let page = self.caller.counted_as(FETCH, read).await?;
        Ok(page_to_json(page, self.topic.cursor()))
    }
}

pub(super) async fn read_newest_first(
    caller: &Caller,
    request: v1::ReadRecordsRequest,
) -> Result<v1::RecordPage, Failure> {
    if request.wait_ms > 0 {
        return Err(Failure::invalid(
            "'newest_first' reads towards older records, so there are none to wait for: leave out 'wait_ms'",
        ));
    }
    let options = page_options(caller, &request).await?;
    let session = caller.api.gateway.session(caller.rights.clone(), Origin::Client);
    let mut reader = match request.cursor.as_str() {
        "" => {
            let forward = start_reader(&session, &request, caller.api.gateway.clock().now()).await?;
            NewestFirstReader::before(&session, &forward)
        }
        cursor => NewestFirstReader::resume(&session, &request.topic, cursor).await?,
    };
    let page = caller.counted_as(FETCH, reader.next_page(&options).err_into::<Failure>().boxed()).await?;
    Ok(page_to_json(page, reader.cursor()))
}

async fn page_options(caller: &Caller, request: &v1::ReadRecordsRequest) -> Result<PageOptions, Failure> {
    let judge = Filter::of(request).await?.map(|filter| judge_by(filter, Arc::clone(&caller.api.searches)));
    let records_max = match request.limit {
        0 => PAGE_RECORDS_DEFAULT,
        limit => at_most("limit", limit, PAGE_RECORDS_MAX)?,
    };
    Ok(PageOptions { records_max, bytes_max: usize::MAX, survey: Survey::AllLeaders, judge })
}

fn judge_by(filter: Arc<Filter>, threads: Arc<Semaphore>) -> Judge {
    Box::new(move |records, deadline| {
        let filter = Arc::clone(&filter);
        let threads = Arc::clone(&threads);
        async move { filter.judge(records, &threads, deadline).await }.boxed()
    })
}

fn page_to_json(page: Page, cursor: String) -> v1::RecordPage {
    let records =
        page.records.into_iter().map(|record| v1::HttpRecord { topic: None, ..record_to_json(record) });
    v1::RecordPage {
        records: records.collect(),
        cursor,
        scanned: page.scanned,
        remaining: page.remaining,
        is_at_end: page.is_at_end,
        errors: page.errors.into_iter().map(detail).collect(),
        held_back: page.held_back,
    }
}
